//! Conversions from domain types to API messages.

use refrain_domain::{
    Change, Detail, Event, IdentifierType, NamespaceSettings, OverrideTerms, Parent,
    PreferenceEffect, Preferences, ProposedChange, Purpose, PurposeName, Region, SchemaFloor,
    ServiceSeen, StoredPreference, SubjectToken, Token,
};
use refrain_proto::v1;

pub use refrain_domain::response::{decision, reason};
pub use refrain_formats::receipt::to_proto::{counts, event, event_id, linked, timestamp, token};

/// Converts an event for the audit API. Adds the reason for the change and, where applicable, the
/// override terms, schema floor or purpose rule.
///
/// Receipts omit these fields, so that a receipt is identical to the one that an earlier version
/// would have issued.
pub fn audit_event((event, terms): (Event, Option<OverrideTerms>)) -> v1::Event {
    let (mut terms, mut floor, mut rule) = (terms.as_ref().map(override_terms), None, None);
    match &event.detail {
        Detail::Purpose(purpose) => rule = Some(purpose_rule(purpose)),
        Detail::SchemaFloor(set) => floor = Some(self::floor(set)),
        Detail::Proposed(change) => match &**change {
            ProposedChange::Override(proposed) => terms = Some(override_terms(proposed)),
            ProposedChange::Purpose(purpose) => rule = Some(purpose_rule(purpose)),
            ProposedChange::SchemaFloor(proposed) => floor = Some(self::floor(proposed)),
            ProposedChange::Settings(_)
            | ProposedChange::Unlink(_)
            | ProposedChange::UndoImport(_) => {}
        },
        _ => {}
    }
    v1::Event {
        override_terms: terms,
        schema_floor: floor,
        purpose_rule: rule,
        parent_namespace: event.new_parent().map_or_else(String::new, Parent::to_string),
        reason: event.basis.as_ref().map_or_else(String::new, |basis| basis.reason.clone()),
        ..self::event(event)
    }
}

/// Redacts other people from a violation event, by removing every sample that does not match
/// `person_tokens`.
pub fn redact_other_subjects(event: &mut Event, person_tokens: &[Token]) {
    if let Detail::Violations(found) = &mut event.detail {
        found.samples.retain(|sample| person_tokens.contains(&sample.token.token));
    }
}

fn override_terms(terms: &OverrideTerms) -> v1::OverrideTerms {
    v1::OverrideTerms {
        services: terms.services.iter().map(ToString::to_string).collect(),
        subject: terms.subject.as_ref().map(|subject| token(subject, 0)),
        reason: terms.reason.clone(),
        expires_at: Some(timestamp(terms.expires_at)),
    }
}

fn purpose_rule(purpose: &Purpose) -> v1::PurposeRule {
    let regions = |denies| {
        let regions = purpose.regions.iter().filter(move |entry| entry.1 == denies);
        regions.map(|(region, _)| region.to_string()).collect()
    };
    v1::PurposeRule {
        default_deny: purpose.default_deny,
        essential: purpose.essential,
        removed: purpose.removed,
        description: purpose.description.clone(),
        also_denied_by: purpose.also_denied_by.iter().map(ToString::to_string).collect(),
        denied_in: regions(true),
        allowed_in: regions(false),
        consent_text: purpose.consent_text.clone(),
        deciding_type: deciding_type(purpose),
        follows_parent: purpose.origin.follows_parent,
        inherited_regions: purpose.origin.regions.iter().map(ToString::to_string).collect(),
    }
}

fn deciding_type(purpose: &Purpose) -> String {
    purpose.deciding_type.as_ref().map_or_else(String::new, ToString::to_string)
}

fn change(change: Change) -> v1::Change {
    match change {
        Change::OptOut => v1::Change::OptOut,
        Change::OptIn => v1::Change::OptIn,
    }
}

pub fn current_preference(stored: &StoredPreference, effect: &PreferenceEffect) -> v1::Standing {
    v1::Standing {
        namespace: stored.namespace.to_string(),
        token: stored.token.to_string(),
        purpose: stored.purpose.to_string(),
        change: change(stored.change).into(),
        event_id: stored.event_id.to_string(),
        revision: stored.revision,
        signalled: stored.from_signal,
        list: stored.list.as_ref().map_or_else(String::new, ToString::to_string),
        received_at: Some(timestamp(stored.received_at)),
        stated_at: Some(timestamp(stored.stated_at)),
        opted_out_at: effect.opted_out_at.map(timestamp),
        valid_until: stored.valid_until.map(timestamp),
        unconfirmed: stored.unconfirmed,
        inherited: stored.inherited,
        bounce: stored.is_bounce,
        ended: effect.ended,
        denies: effect.denies.iter().map(ToString::to_string).collect(),
        allows: effect.allows.iter().map(ToString::to_string).collect(),
    }
}

/// Converts a subject token to an identifier message in token form.
pub fn identifier(subject: &SubjectToken) -> v1::Identifier {
    identifier_from_tokens(std::slice::from_ref(subject))
}

/// Converts all tokens of one identifier to a single identifier message.
pub fn identifier_from_tokens(tokens: &[SubjectToken]) -> v1::Identifier {
    let kind = tokens.first().map(|subject| subject.identifier_type.to_string());
    v1::Identifier {
        r#type: kind.unwrap_or_default(),
        form: Some(v1::identifier::Form::Token(SubjectToken::format_group(tokens))),
    }
}

pub fn settings(settings: &NamespaceSettings) -> v1::NamespaceSettings {
    let (purposes, types) = (settings.gpc_purposes.iter(), settings.linked_types.iter());
    let parent = settings.parent.as_ref();
    v1::NamespaceSettings {
        gpc_purposes: purposes.map(PurposeName::to_string).collect(),
        linked_types: types.map(IdentifierType::to_string).collect(),
        identifier_types: settings.types.declared_names(),
        type_aliases: settings.types.alias_names(),
        group_types: settings.types.group_names(),
        family_purposes: settings.family_purposes.entries(),
        devices_inherit: settings.devices_inherit,
        ask_again_after_days: settings.ask_again_after_days,
        parent: parent.map_or_else(String::new, Parent::to_string),
        phone_country: settings
            .phone_country
            .map_or_else(String::new, |country| country.to_string()),
    }
}

pub fn floor(floor: &SchemaFloor) -> v1::SchemaFloor {
    let purpose = floor.purpose.as_ref().map(PurposeName::to_string);
    v1::SchemaFloor { purpose: purpose.unwrap_or_default(), version: floor.version }
}

pub fn service_seen(seen: &ServiceSeen) -> v1::ServiceSeen {
    v1::ServiceSeen {
        service: seen.usage.service.to_string(),
        schema_version: seen.usage.schema_version,
        calls: seen.usage.calls,
        below_floor: seen.usage.below_floor,
        first_seen: Some(timestamp(seen.first_seen)),
        last_seen: Some(timestamp(seen.last_seen)),
    }
}

/// Converts a purpose and its schema floor to an API message. The message's `former_names` field
/// omits names that the purpose had only because one of its ancestors was named differently.
pub fn purpose(purpose: &Purpose, schema_floor: u32) -> v1::Purpose {
    let regions = purpose.regions.iter();
    let entry = |(region, deny): &(Region, bool)| v1::RegionalDefault {
        region: region.to_string(),
        deny: *deny,
    };
    let inherited = regions.clone().filter(|(region, _)| purpose.origin.regions.contains(region));
    v1::Purpose {
        inherited: purpose.origin.follows_parent.then(|| v1::InheritedDefaults {
            default_deny: purpose.default_deny,
            regions: inherited.map(entry).collect(),
        }),
        name: purpose.name.to_string(),
        description: purpose.description.clone(),
        default_deny: Some(purpose.default_deny),
        essential: purpose.essential,
        schema_version: purpose.schema_version,
        schema_floor,
        also_denied_by: purpose.also_denied_by.iter().map(PurposeName::to_string).collect(),
        since: purpose.since,
        former_names: purpose.former_names.iter().map(PurposeName::to_string).collect(),
        regions: regions.map(entry).collect(),
        consent_text: purpose.consent_text.clone(),
        deciding_type: deciding_type(purpose),
        consent_since: purpose.consent_since,
    }
}

pub fn preferences(found: Preferences) -> v1::GetPreferencesResponse {
    let records = found.records.into_iter();
    let preferences = records.map(|(identifier_type, record)| v1::Preference {
        token: record.token.to_string(),
        r#type: identifier_type.to_string(),
        purpose: record.purpose.to_string(),
        change: change(record.change).into(),
        event_id: record.event_id.to_string(),
        revision: record.revision,
        received_at: Some(timestamp(record.received_at)),
        stated_at: Some(timestamp(record.stated_at)),
        inherited: record.inherited,
        bounce: record.is_bounce,
        signalled: record.from_signal,
        valid_until: record.valid_until.map(timestamp),
        unconfirmed: record.unconfirmed,
        list: record.list.map_or_else(String::new, |list| list.to_string()),
    });
    let ask_again_at = found.ask_again_at;
    let decisions = found.decisions.into_iter();
    let decisions = decisions.map(|(purpose, decided)| v1::PurposeDecision {
        ask_again_at: ask_again_at.get(&purpose).copied().map(timestamp),
        depends_on_region: found.by_region.contains(&purpose),
        purpose: purpose.to_string(),
        decision: decision(decided.decision).into(),
        reason: reason(decided.reason).into(),
        event_id: event_id(decided.event_id),
    });
    v1::GetPreferencesResponse {
        warnings: Vec::new(),
        preferences: preferences.collect(),
        decisions: decisions.collect(),
        revision: found.revision,
        last_revision: found.last_revision,
        linked: Vec::new(),
        regions: Vec::new(),
    }
}
