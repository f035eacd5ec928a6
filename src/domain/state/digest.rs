//! 16-byte request digests, which distinguish a retry from a different request that reuses the same
//! ID.

use prost::Message as _;
use refrain_proto::v1::leaf;
use sha2::{Digest as _, Sha256};

use crate::{
    change::{ChangeKind, NamespaceSettings, ProposedChange},
    command::{Body, Command, SetPreference},
    encoding::encode,
    identifier_types::TypeSettings,
    ids::{EventId, RequestId},
    names::{IdentifierType, ListName, Namespace, PurposeName},
    purpose::Purpose,
    region::Region,
    token::{SubjectToken, first_half},
};

/// A hasher that prefixes each part with its length, so that different sequences of parts never
/// produce the same input.
struct PartHasher(Sha256);

impl PartHasher {
    fn count(mut self, count: usize) -> Self {
        self.0.update((count as u64).to_be_bytes());
        self
    }

    fn part(self, part: impl AsRef<[u8]>) -> Self {
        let mut parts = self.count(part.as_ref().len());
        parts.0.update(part);
        parts
    }

    /// Adds `part` unless it is empty. This way, introducing an optional field does not change the
    /// digest of requests that omit the field.
    fn optional_part(self, part: &str) -> Self {
        if part.is_empty() { self } else { self.part(part) }
    }

    fn subject(self, namespace: &Namespace, tokens: &[SubjectToken]) -> Self {
        let parts = self.part(namespace.as_str()).count(tokens.len());
        tokens.iter().fold(parts, |parts, subject| {
            parts
                .part(subject.identifier_type.as_str())
                .part(subject.token.generation.to_be_bytes())
                .part(subject.token.bytes)
        })
    }

    fn purposes(self, purposes: &[PurposeName]) -> Self {
        let parts = self.count(purposes.len());
        purposes.iter().map(PurposeName::as_str).fold(parts, PartHasher::part)
    }

    fn definition(self, purpose: &Purpose) -> Self {
        let Purpose {
            name,
            description,
            default_deny,
            essential,
            also_denied_by,
            regions,
            consent_text,
            deciding_type,
            origin,
            schema_version: _,
            since: _,
            since_at: _,
            former_names: _,
            removed: _,
            consent_since: _,
            earlier_texts: _,
        } = purpose;
        let flags = [*default_deny, *essential].map(u8::from);
        let parts = self.part(name.as_str()).part(description).part(flags);
        let parts = match &also_denied_by[..] {
            [] => parts,
            others => parts.purposes(others),
        };
        // A consent text contains no space.
        let deciding_type = deciding_type.as_ref().map(|name| format!("type {name}"));
        let inherited = origin.regions.iter().map(Region::as_str).collect::<Vec<_>>().join(" ");
        let inherited = origin.follows_parent.then(|| format!("follows {inherited}"));
        regions
            .iter()
            .fold(parts, |parts, (region, denies)| {
                parts.part(region.as_str()).part([u8::from(*denies)])
            })
            .optional_part(consent_text)
            .optional_part(&deciding_type.unwrap_or_default())
            .optional_part(&inherited.unwrap_or_default())
    }

    fn settings(self, settings: &NamespaceSettings) -> Self {
        let NamespaceSettings {
            namespace,
            gpc_purposes,
            linked_types,
            ask_again_after_days,
            parent,
            phone_country,
            types: types @ TypeSettings { declared: _, aliases: _, groups: _ },
            family_purposes,
            devices_inherit,
        } = settings;
        let parts = self.part(namespace.as_str()).purposes(gpc_purposes);
        let days = ask_again_after_days.map(|days| days.to_string());
        let parent = parent.as_ref().map(ToString::to_string);
        let country = phone_country.map(|country| country.to_string());
        let declared = types.declared_names().into_iter();
        let aliases = types.alias_names().into_iter();
        let groups = types.group_names().into_iter();
        let family = family_purposes.entries().into_iter();
        linked_types
            .iter()
            .map(IdentifierType::as_str)
            .fold(parts, Self::part)
            .optional_part(&days.unwrap_or_default())
            .optional_part(&parent.unwrap_or_default())
            .optional_part(&country.unwrap_or_default())
            .optional_part(&declared.map(|name| name + ",").collect::<String>())
            .optional_part(&aliases.map(|alias| alias + ";").collect::<String>())
            .optional_part(&family.map(|purpose| purpose + " ").collect::<String>())
            .optional_part(&devices_inherit.map_or_default(|on| format!("devices={on}")))
            .optional_part(&groups.map(|name| name + "/").collect::<String>())
    }

    /// Adds the ID and kind of a proposed change.
    fn reference(self, id: EventId, kind: ChangeKind) -> Self {
        self.part(id.0.as_bytes()).part([u8::from(kind == ChangeKind::Override)])
    }
}

/// Returns a command's request ID and content digest, or `None` if the command has no request ID.
///
/// The digest omits preconditions (the schema version and expected revisions). It also omits values
/// supplied by the node rather than the caller, such as the purposes of a signal, the maximum
/// duration of an override and the shared identifiers of an unlink.
pub fn of(command: &Command) -> Option<(RequestId, [u8; 16])> {
    let parts =
        |kind: u8| PartHasher(Sha256::new_with_prefix([kind])).part(command.principal.as_str());
    let (id, parts) = match &command.body {
        Body::SetPreference(set) => (set.request_id, preference(set, parts)),
        Body::PutPurpose(put) => (put.request_id, parts(2).definition(&put.purpose)),
        Body::AddNamespace(add) => (add.request_id, parts(3).part(add.namespace.as_str())),
        Body::ReportSignal(report) => {
            let parts = parts(5).subject(&report.namespace, &report.tokens);
            (report.request_id, parts.part([report.signal as u8]))
        }
        Body::ConfigureNamespace(configure) => {
            (configure.request_id, parts(6).settings(&configure.settings))
        }
        Body::SetSchemaFloor(set) => {
            let purpose = set.floor.purpose.as_ref().map_or("", PurposeName::as_str);
            (set.request_id, parts(7).part(purpose).part(set.floor.version.to_be_bytes()))
        }
        Body::Propose(propose) => (propose.request_id, parts(8).part(proposed(&propose.change))),
        Body::Approve(approve) => {
            (approve.request_id, parts(9).reference(approve.change_id, approve.kind))
        }
        Body::Withdraw(withdraw) => {
            (withdraw.request_id, parts(10).reference(withdraw.change_id, withdraw.kind))
        }
        Body::ConfigureAnomalies(configure) => {
            let settings = configure.settings.encode_to_vec();
            (configure.request_id, parts(11).part(settings))
        }
        Body::EraseEvidence(erase) => {
            (erase.request_id, parts(12).subject(&erase.namespace, &erase.tokens))
        }
        Body::ErasePerson(erase) => {
            let parts = parts(23).subject(&erase.namespace, &erase.tokens);
            let reach = u8::from(erase.linked)
                | u8::from(erase.several_accounts) << 1
                | u8::from(erase.whole_person) << 2;
            let options = [reach, erase.related.is_empty().into()];
            (erase.request_id, parts.part(options))
        }
        Body::ReadEvidence(read) => {
            let parts = parts(14).subject(&read.namespace, &read.tokens);
            (read.request_id, parts.part(read.revision.to_be_bytes()).part(&read.reason))
        }
        Body::ExportEvidenceKeys(export) => (export.request_id, parts(15)),
        Body::LinkIdentifiers(link) => {
            let parts = parts(13).subject(&link.namespace, &link.tokens);
            (link.request_id, parts.optional_part(link.region.as_ref().map_or("", Region::as_str)))
        }
        Body::RemovePurpose(remove) => (remove.request_id, parts(20).part(remove.purpose.as_str())),
        Body::RemoveNamespace(remove) => {
            (remove.request_id, parts(21).part(remove.namespace.as_str()))
        }
        Body::RenamePurpose(rename) => {
            (rename.request_id, parts(22).part(rename.purpose.as_str()).part(rename.name.as_str()))
        }
        Body::Create(_)
        | Body::ImportChunk(_)
        | Body::StampKey(_)
        | Body::JournalKey(_)
        | Body::RecordMembership(_)
        | Body::ReportUsage(_)
        | Body::ReportViolations(_)
        | Body::RewrapEvidence(_)
        | Body::RotateWrappingKey(_)
        | Body::RaiseFeatureLevel(_)
        | Body::BackfillLinks(_)
        | Body::DatePurposes(_)
        | Body::CleanUpUndone(_)
        | Body::ChangeGates(_)
        | Body::AppendRows(_)
        | Body::RemoveEvents(_)
        | Body::BackfillTypes(_)
        | Body::RestateOptOuts(_)
        | Body::ResetTime(_) => return None,
    };
    Some((id, first_half(&parts.0.finalize().into())))
}

/// Encodes the part of a proposed change that the caller has supplied.
fn proposed(change: &ProposedChange) -> Vec<u8> {
    let mut change = change.clone();
    if let ProposedChange::Unlink(unlink) = &mut change {
        unlink.shared.clear();
    }
    encode::<leaf::ProposedChange>(&change)
}

/// Hashes a preference change. The evidence is represented by its digest, because the ciphertext
/// differs on every retry.
fn preference(set: &SetPreference, parts: impl Fn(u8) -> PartHasher) -> PartHasher {
    let both = !set.denied.is_empty() && !set.opt_in.is_empty();
    let parts = parts(if both { 4 } else { 1 }).subject(&set.namespace, set.recorded_tokens());
    let parts = if both { parts.purposes(&set.denied) } else { parts };
    let (change, purposes) =
        if set.opt_in.is_empty() { (1, &set.denied) } else { (2, &set.opt_in) };
    let parts = parts.purposes(purposes).part([change, set.signal as u8]);
    let days = (set.valid_for_days > 0).then(|| set.valid_for_days.to_string());
    let parts = parts
        .optional_part(&days.unwrap_or_default())
        .optional_part(&set.consent_text)
        .optional_part(set.list.as_ref().map_or("", ListName::as_str));
    let parts = match set.channel {
        Some(channel) => parts.part([channel as u8]),
        None => parts,
    };
    match &set.evidence {
        Some(sealed) => parts.part(sealed.digest),
        None => parts,
    }
}
