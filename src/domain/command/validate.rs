//! Stateless validation of commands. Validation runs in the API layer and again when a command is
//! applied.

use smallvec::SmallVec;

use super::{
    BackfillLinks, Body, CompleteImport, Create, ImportChunk, ImportRow, LinkIdentifiers,
    ReportSignal, SetPreference, Signal, TokensByNamespace,
};
use crate::{
    evidence::SealedEvidence,
    feature::FEATURE_LEVEL,
    limits,
    names::{ListName, PurposeName},
    purpose::{Purpose, is_version_label},
    rejection::Rejection,
    validate::{check_purposes, check_tokens, fits},
};

impl Body {
    /// Runs all stateless checks on the command.
    pub fn validate(&self) -> Result<(), Rejection> {
        match self {
            Self::Create(create) => create.validate(),
            Self::SetPreference(set) => set.validate(),
            Self::ReportSignal(report) => report.validate(),
            Self::ImportChunk(chunk) => chunk.validate(),
            Self::AppendRows(append) => check_rows(0, &append.rows),
            Self::PutPurpose(put) => put.purpose.validate(),
            Self::ConfigureNamespace(configure) => configure.settings.validate(),
            Self::SetSchemaFloor(set) => set.floor.validate(),
            Self::Propose(propose) if propose.reason.len() > limits::MAX_REASON_BYTES => {
                Err(Rejection::ReasonRequired)
            }
            Self::Propose(propose) => propose.change.validate(),
            Self::ConfigureAnomalies(configure) => configure.validate(),
            Self::ReportUsage(report) => {
                let longest = report.services.len().max(report.lifted.len());
                fits(longest.max(report.mistakes.len()) <= limits::MAX_USAGE_ENTRIES)
            }
            Self::ReportViolations(report) => report.validate(),
            Self::EraseEvidence(erase) => check_tokens(&erase.tokens),
            Self::ErasePerson(erase) => erase.validate(),
            Self::RestateOptOuts(restate) => check_tokens(&restate.tokens),
            Self::RemoveEvents(removal) => removal.validate(),
            Self::ChangeGates(change) => change.validate(),
            Self::ReadEvidence(read) => read.validate(),
            Self::RewrapEvidence(rewrap) => rewrap.validate(),
            Self::RotateWrappingKey(rotate) => rotate.validate(),
            Self::LinkIdentifiers(link) => link.validate(),
            Self::BackfillLinks(backfill) => backfill.validate(),
            Self::RenamePurpose(rename) if rename.name.is_root() => {
                Err(Rejection::PurposeInvalid {
                    why: "`*` is reserved for the root of all non-essential purposes; choose \
                         another name",
                })
            }
            Self::RenamePurpose(_)
            | Self::BackfillTypes(_)
            | Self::AddNamespace(_)
            | Self::ExportEvidenceKeys(_)
            | Self::ResetTime(_)
            | Self::Approve(_)
            | Self::Withdraw(_)
            | Self::StampKey(_)
            | Self::JournalKey(_)
            | Self::RecordMembership(_)
            | Self::RemovePurpose(_)
            | Self::RemoveNamespace(_) => Ok(()),
            Self::RaiseFeatureLevel(raise) => check_level(raise.level),
            Self::CleanUpUndone(cleanup) => {
                fits(cleanup.tokens.len() <= limits::MAX_UNDO_IDENTIFIERS)
            }
            Self::DatePurposes(date) => {
                fits(date.purposes.len() <= limits::MAX_PURPOSES_PER_REQUEST)
            }
        }
    }
}

impl Create {
    fn validate(&self) -> Result<(), Rejection> {
        check_level(self.feature_level)?;
        let counts = [
            ("purposes", self.purposes.len(), limits::PURPOSES_AT_CREATION),
            ("namespaces", self.namespaces.len(), limits::NAMESPACES_AT_CREATION),
        ];
        for (what, count, limit) in counts {
            if count > limit {
                return Err(Rejection::RegistryFull { what, limit });
            }
        }
        // Require an empty `also_denied_by` on every initial purpose. Otherwise, the cluster
        // creation event might exceed the size limit of a journal leaf.
        fits(self.purposes.iter().all(|purpose| purpose.also_denied_by.is_empty()))?;
        self.purposes.iter().try_for_each(Purpose::validate)
    }
}

impl SetPreference {
    fn validate(&self) -> Result<(), Rejection> {
        check_tokens(&self.tokens)?;
        let purposes: SmallVec<PurposeName, 2> =
            self.denied.iter().chain(&self.opt_in).cloned().collect();
        check_purposes(&purposes)?;
        let consents = !self.opt_in.is_empty() || self.awaits_confirmation();
        let why = if !consents && (self.valid_for_days > 0 || !self.consent_text.is_empty()) {
            "`valid_for_days` and `consent_text` can only be set on an opt-in"
        } else if self.valid_for_days > limits::MAX_CONSENT_DAYS {
            "`valid_for_days` must be at most 36,500 (100 years); omit the field if the consent \
             never expires"
        } else if !is_version_label(&self.consent_text) {
            "`consent_text` must be a version label of at most 64 visible ASCII characters"
        } else {
            ""
        };
        if !why.is_empty() {
            return Err(Rejection::ConsentInvalid { why });
        }
        check_tokens_by_namespace(&self.children)?;
        if self.list.is_some() && (self.opt_in.is_empty() || !self.denied.is_empty()) {
            return Err(Rejection::ConsentInvalid {
                why: "`list` can only be set on a request that contains only opt-ins; send \
                     opt-outs in a separate request",
            });
        }
        let signal = |why| Err(Rejection::SignalInvalid { why });
        let evidence = |why| Err(Rejection::EvidenceInvalid { why });
        let can_opt_in = matches!(self.signal, Signal::User | Signal::Operator | Signal::Probe);
        if self.channel.is_some() {
            if self.signal != Signal::Operator || !self.opt_in.is_empty() {
                return signal("`channel` requires the signal `operator` and only opt-outs");
            }
            return self.evidence.as_ref().map_or(Ok(()), check_sealed);
        }
        match (self.signal, &self.evidence) {
            (Signal::Import, _) => signal("the `import` signal can only be set by a bulk import"),
            (Signal::Link, _) => signal(
                "the `link` signal is reserved for opt-outs that the cluster propagates from a \
                 linked identifier or a parent namespace",
            ),
            (Signal::Unconfirmed, _) if !self.opt_in.is_empty() => {
                signal("a request with the signal `unconfirmed` cannot contain opt-ins")
            }
            (Signal::Unconfirmed, None) => Err(Rejection::EvidenceRequired),
            (Signal::Unconfirmed, Some(sealed)) => check_sealed(sealed),
            (Signal::Gpc, _) => signal(
                "the signal `gpc` (Global Privacy Control) cannot be used in an opt-out or opt-in \
                 request; call `ReportSignal` instead",
            ),
            (_, None) if self.opt_in.is_empty() => Ok(()),
            (_, Some(_)) if self.opt_in.is_empty() => {
                evidence("evidence is only accepted with an opt-in")
            }
            _ if !can_opt_in => {
                signal("an opt-in requires `signal` to be `user`, `operator` or `probe`")
            }
            (_, None) => Err(Rejection::EvidenceRequired),
            (_, Some(sealed)) => check_sealed(sealed),
        }
    }
}

fn check_sealed(sealed: &SealedEvidence) -> Result<(), Rejection> {
    if (1..=limits::MAX_SEALED_EVIDENCE_BYTES).contains(&sealed.bytes.len()) {
        return Ok(());
    }
    Err(Rejection::EvidenceInvalid { why: "the encrypted evidence is empty or too large" })
}

/// Validates the subject's tokens for other namespaces. These tokens are added by the node that
/// received the request, not by the caller.
fn check_tokens_by_namespace(by_namespace: &TokensByNamespace) -> Result<(), Rejection> {
    fits(by_namespace.len() <= limits::MAX_CHILD_NAMESPACES)?;
    by_namespace.iter().try_for_each(|(_, tokens)| check_tokens(tokens))
}

impl LinkIdentifiers {
    fn validate(&self) -> Result<(), Rejection> {
        check_tokens(&self.tokens)?;
        if self.tokens.len() == 1 && self.region.is_none() {
            return Err(Rejection::LinkInvalid { why: "at least two identifiers are required" });
        }
        check_tokens_by_namespace(&self.children)
    }
}

impl BackfillLinks {
    fn validate(&self) -> Result<(), Rejection> {
        let persons = self.persons.iter().flat_map(|(_, persons)| persons);
        fits(persons.map(Vec::len).sum::<usize>() <= limits::MAX_BACKFILL_IDENTIFIERS)
    }
}

impl ReportSignal {
    fn validate(&self) -> Result<(), Rejection> {
        check_tokens(&self.tokens)?;
        check_tokens_by_namespace(&self.children)?;
        if self.signal == Signal::Gpc {
            return Ok(());
        }
        Err(Rejection::SignalInvalid {
            why: "`gpc` (Global Privacy Control) is the only signal that can be reported; record \
                any other preference as an opt-out or an opt-in",
        })
    }
}

fn check_rows(first_row: u64, rows: &[ImportRow]) -> Result<(), Rejection> {
    if rows.is_empty() {
        return Err(Rejection::ImportRowsRequired);
    }
    let last = first_row.checked_add(rows.len() as u64);
    if rows.len() > limits::MAX_IMPORT_CHUNK_ROWS || last.is_none() {
        return Err(Rejection::ImportChunkTooLarge);
    }
    Ok(())
}

impl ImportChunk {
    fn validate(&self) -> Result<(), Rejection> {
        if self.complete.is_some()
            && self.list.as_ref().is_none_or(|list| *list == ListName::unnamed())
        {
            return Err(Rejection::ImportIncomplete { why: "the list has no name; set `list`" });
        }
        if self.baseline_purposes().is_empty() {
            return check_rows(self.first_row, &self.rows);
        }
        if !self.rows.is_empty() {
            return Err(CompleteImport::FINAL_ROWS);
        }
        check_purposes(self.baseline_purposes())
    }
}

impl CompleteImport {
    /// The error for a final chunk that has rows.
    pub const FINAL_ROWS: Rejection = Rejection::ImportIncomplete {
        why: "`baseline_purposes` must be sent in a separate request, after the last row",
    };
}

impl ImportRow {
    pub fn is_bounce(&self) -> bool {
        matches!(self, Self::OptOut { is_bounce: true, .. })
    }

    /// Runs the stateless checks for one row. This is separate from chunk validation so that an
    /// invalid row does not fail the whole chunk.
    pub fn validate(&self) -> Result<(), Rejection> {
        match self {
            Self::OptOut { tokens, purposes, children, is_bounce, expressed_at: _ } => {
                check_tokens(tokens)?;
                if *is_bounce && crate::SubjectToken::identifiers(tokens).count() > 1 {
                    let why = "a bounce must have exactly one identifier, the address that bounced";
                    return Err(Rejection::IdentifierInvalid { why });
                }
                check_tokens_by_namespace(children)?;
                check_purposes(purposes)
            }
            Self::Refused => Ok(()),
        }
    }
}

fn check_level(level: u32) -> Result<(), Rejection> {
    if (1..=FEATURE_LEVEL).contains(&level) {
        Ok(())
    } else {
        Err(Rejection::FeatureLevelUnknown { level })
    }
}
