//! Display labels and value formatting shared by the CLI and the console.

use prost_types::Timestamp;
use refrain_base::clock::DAY_MS;
use refrain_proto::v1::{
    AnomalyKind, Channel, Derivation, ErasePersonResponse, Event, EventKind, Identifier,
    MembershipAct, NamespaceSettings, Pending, Purpose, PurposeRule, Reason, Signal, UnlinkEffect,
    ViolationKind, identifier::Form, pending_change::Change,
};

/// Formats a number with thousands separators: `12,345`.
pub fn group_digits(number: u64) -> String {
    indicatif::HumanCount(number).to_string()
}

/// Formats a count with a singular or plural noun: `1 row`, `2,000 rows`.
pub fn pluralize(number: u64, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", group_digits(number))
}

/// Formats a size in bytes: `12.3 MiB`.
pub fn size(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string()
}

/// Formats a timestamp as RFC 3339, or returns an empty string for `None`.
pub fn rfc3339(time: Option<&Timestamp>) -> String {
    time.map(ToString::to_string).unwrap_or_default()
}

/// Formats a timestamp with minute precision: `2026-03-12 09:41 UTC`.
pub fn utc_minute(time: &Timestamp) -> String {
    let time = time.to_string();
    time.get(..16).unwrap_or(&time).replace('T', " ") + " UTC"
}

/// Formats the UTC date of a timestamp as `YYYY-MM-DD`.
pub fn day(time: &Timestamp) -> String {
    let time = time.to_string();
    time.split('T').next().unwrap_or_default().to_owned()
}

/// Strips the prefix from a protobuf enum value, so that `REASON_OPTED_OUT` becomes `OPTED_OUT`.
pub fn short_enum_name<'a>(name: &'a str, prefix: &str) -> &'a str {
    name.strip_prefix(prefix).unwrap_or(name)
}

/// Describes the reason for a decision.
pub fn describe_reason(reason: Reason) -> &'static str {
    match reason {
        Reason::Unspecified => "no reason given",
        Reason::OptedOut => "the person opted out",
        Reason::DefaultDeny => "no preference is recorded, and the purpose is denied by default",
        Reason::OptedIn => "the person opted in",
        Reason::DefaultAllow => "no preference is recorded, and the purpose is allowed by default",
        Reason::Essential => "the purpose is essential",
        Reason::Unconfirmed => "the person has not confirmed the opt-in yet",
        Reason::ConsentEnded => {
            "the consent has expired, or the consent text has changed; ask the person to opt in \
             again"
        }
        Reason::Overridden => {
            "the person opted out, but the opt-out is temporarily suspended by an override"
        }
    }
}

/// Returns the label for an event kind. Callers append the event's purposes, if any.
pub fn event_kind(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Unspecified => "Unknown event type",
        EventKind::Created => "Cluster created",
        EventKind::OptOut | EventKind::Preferences => "Opted out of",
        EventKind::OptIn => "Opted in to",
        EventKind::Purpose => "Purpose changed:",
        EventKind::Namespace => "Namespace added",
        EventKind::FeatureLevel => "Feature level raised",
        EventKind::NamespaceSettings => "Namespace settings changed",
        EventKind::SchemaFloor => "Schema floor set",
        EventKind::ChangeProposed => "Change proposed",
        EventKind::ChangeWithdrawn => "Proposal withdrawn",
        EventKind::OverrideBegan => "Override started for",
        EventKind::OverrideRevoked => "Override revoked for",
        EventKind::OverrideEnded => "Override ended for",
        EventKind::StampKey => "Stamp signing key changed",
        EventKind::Membership => "Node",
        EventKind::Anomaly => "Anomaly",
        EventKind::AnomalySettings => "Anomaly thresholds changed",
        EventKind::Violation => "Violation",
        EventKind::EvidenceErased => "Evidence erased",
        EventKind::EvidenceRead => "Evidence read",
        EventKind::EvidenceKeysExported => "Evidence keys exported for a backup",
        EventKind::Repeated => "Opt-out repeated for",
        EventKind::Region => "Person's region set by a point-in-time restore",
        EventKind::JournalKey => "Checkpoint signing key changed",
        EventKind::Linked => "Identifiers linked",
        EventKind::Unlinked => "Identifiers unlinked",
        EventKind::Released => "Inherited or imported opt-out removed for",
        EventKind::NamespaceRemoved => "Namespace removed",
        EventKind::ImportUndone => "Import undone",
        EventKind::Restored => "Cluster restored from a backup",
        EventKind::TimeReset => "Cluster time reset",
        EventKind::EventsRemoved => "Events of erased people removed",
    }
}

/// Returns whether a `LINKED` event only stores pointers between the tokens of each identifier.
pub fn links_nothing(event: &Event) -> bool {
    let sizes = event.linked.iter().map(|person| person.tokens.len());
    event.kind() == EventKind::Linked && sizes.max().is_some_and(|size| size < 2)
}

/// Like [`event_kind`], but distinguishes the causes of an event where the kind is ambiguous.
pub fn event_label(event: &Event) -> &'static str {
    let is = |derivation| event.derivation() == derivation;
    match (event.kind(), event.signal()) {
        _ if event.erasure.is_some() && event.from_parent => {
            "Erased in the parent namespace; opted out of"
        }
        _ if event.erasure.is_some() => "Person erased; opted out of",
        _ if links_nothing(event) => "Identifiers registered for inherited opt-outs",
        _ if is(Derivation::Redated) => "Import undone: opt-out date changed for",
        _ if is(Derivation::Restated) => "Earlier opt-out recorded again for",
        (EventKind::Repeated, _) if event.derivation.is_some() => {
            "Newer opt-in outranks an inherited opt-out of"
        }
        (EventKind::OptOut, _) if is(Derivation::Kept) => "Inherited opt-out kept for",
        (EventKind::Released, _) if is(Derivation::Inherited) => "Inherited opt-out removed for",
        (EventKind::Released, Signal::Import) if event.follows.is_empty() => {
            "Removed from a list for"
        }
        (EventKind::Released, Signal::Import) => "Import undone: opt-out removed for",
        (EventKind::Released, _) => "Inherited opt-out (from a linked identifier) removed for",
        (EventKind::OptOut, Signal::Unconfirmed) => "Asked to opt in to",
        (EventKind::Unlinked, _) if event.derivation() == Derivation::Split => {
            "Identifiers unlinked together"
        }
        (kind, _) => event_kind(kind),
    }
}

/// Counts identifiers by type: `1 account ID`, `2 email addresses`.
fn identifier_counts(types: &[String]) -> Vec<String> {
    let mut types: Vec<&str> = types.iter().map(String::as_str).collect();
    types.sort_unstable();
    let counts = types.chunk_by(|one, other| one == other).map(|group| {
        let count = group.len() as u64;
        match group[0] {
            "email" if count == 1 => "1 email address".to_owned(),
            "email" => format!("{count} email addresses"),
            "phone" => pluralize(count, "phone number"),
            kind @ ("account" | "device") => pluralize(count, &format!("{kind} ID")),
            kind => pluralize(count, &format!("{kind} identifier")),
        }
    });
    counts.collect()
}

/// Describes what an erasure covers, as labels and values.
pub fn erasure(erasure: &ErasePersonResponse) -> Vec<(&'static str, String)> {
    let with_rest = |covered: &[String], others: u32, noun: &str| match others {
        0 => covered.join(", "),
        _ => format!(
            "{} (not covered: {})",
            covered.join(", "),
            pluralize(others.into(), noun)
        ),
    };
    let due = utc_minute(&erasure.removed_by.unwrap_or_default());
    let (removed, kept) = match erasure.events {
        Some(counts) => (
            format!("{}, by {due}", group_digits(counts.removed)),
            match counts.kept {
                0 => "0".to_owned(),
                kept => format!(
                    "{} (shared with other identifiers or the cluster)",
                    group_digits(kept)
                ),
            },
        ),
        None => (format!("not counted; by {due}"), "not counted".to_owned()),
    };
    let mut fields = vec![
        (
            "Identifiers",
            with_rest(
                &identifier_counts(&erasure.identifier_types),
                erasure.other_identifiers,
                "linked identifier",
            ),
        ),
        (
            "Namespaces",
            with_rest(
                &erasure.namespaces,
                erasure.other_namespaces,
                "related namespace",
            ),
        ),
        ("Events to remove", removed),
        ("Events that stay", kept),
    ];
    if erasure.opted_out_devices > 0 {
        let devices = pluralize(erasure.opted_out_devices.into(), "device");
        fields.push(("Still opted out", format!("{devices} (not erased)")));
    }
    if !erasure.incomplete_namespaces.is_empty() {
        let names = erasure.incomplete_namespaces.join(", ");
        fields.push((
            "Not covered",
            format!("linked identifiers in {names}, where their link is not recorded"),
        ));
    }
    let count = |name: &str| {
        erasure
            .identifier_types
            .iter()
            .filter(|one| *one == name)
            .count()
    };
    let counts = [
        (count("account"), "accounts"),
        (count("email"), "addresses"),
    ];
    if let Some((count, noun)) = counts.iter().find(|(count, _)| *count > 1)
        && erasure.revision == 0
    {
        fields.push((
            "Warning",
            format!("these {count} {noun} may belong to different people"),
        ));
    } else if erasure.needs_several_accounts {
        let warning = "several accounts share these identifiers; also name the person's account";
        fields.push(("Warning", warning.to_owned()));
    }
    fields
}

/// Describes an event in one line of plain text.
pub fn describe_event(event: &Event) -> String {
    let names = |names: &[String]| names.join(", ").replace('*', "all purposes");
    let mut text = format!("{} {}", event_label(event), names(&event.purposes));
    text.truncate(text.trim_end().len());
    let details = [
        (!event.opted_in_purposes.is_empty())
            .then(|| format!("opted in to {}", names(&event.opted_in_purposes))),
        event.violations.as_ref().map(|found| {
            let times = pluralize(found.count, "time");
            format!("{} {} ({times})", found.service, violation(found.kind()))
        }),
        event
            .anomaly
            .as_ref()
            .map(|found| anomaly(found.kind()).to_owned()),
        event
            .membership
            .as_ref()
            .map(|node| format!("{} {}", membership_action(node.act()), node.node_id)),
        event
            .schema_floor
            .as_ref()
            .map(|floor| format!("version {}", floor.version)),
        event
            .purpose_rule
            .as_ref()
            .map(|rule| purpose_rule(rule).to_owned()),
        new_parent(event),
        event.removed_events.map(|count| pluralize(count, "event")),
        event.override_terms.as_ref().map(|terms| {
            let scope = if terms.subject.is_some() {
                "one person"
            } else {
                "everyone"
            };
            format!(
                "applies to {scope} until {}",
                rfc3339(terms.expires_at.as_ref())
            )
        }),
    ];
    let parts: Vec<_> = [text]
        .into_iter()
        .chain(details.into_iter().flatten())
        .collect();
    parts.join("; ")
}

/// Describes the parent that an event sets or proposes for its namespace.
pub fn new_parent(event: &Event) -> Option<String> {
    match &*event.parent_namespace {
        "" => None,
        "-" => Some(format!("{} has no parent", event.namespace)),
        parent => Some(format!("{} is a child of {parent}", event.namespace)),
    }
}

/// Summarizes the rule of a purpose after a change.
pub fn purpose_rule(rule: &PurposeRule) -> &'static str {
    match rule {
        PurposeRule { removed: true, .. } => "removed",
        PurposeRule {
            essential: true, ..
        } => "essential",
        PurposeRule {
            default_deny: true, ..
        } => "denied by default",
        _ => "allowed by default",
    }
}

/// Returns the label for the channel through which a request reached staff.
pub fn channel(channel: Channel) -> &'static str {
    match channel {
        Channel::Email => "Email",
        Channel::Phone => "Phone",
        Channel::Letter => "Letter",
        Channel::Chat => "Chat or support form",
        Channel::InPerson => "In person",
        Channel::Agent => "Authorized agent",
        Channel::Other | Channel::Unspecified => "Other",
    }
}

/// Returns the label for the source of a change, such as `Staff: Phone`.
pub fn source(signal: Signal, through: Channel) -> String {
    let source = match signal {
        Signal::Unspecified | Signal::User => "Website or app",
        Signal::Gpc => "Global Privacy Control",
        Signal::ListUnsubscribe => "Unsubscribe link",
        Signal::Import => "Import or connector",
        Signal::Operator => "Staff",
        Signal::Probe => "Probe",
        Signal::Link => "Linked identifier",
        Signal::Unconfirmed => "Unconfirmed opt-in",
    };
    match through {
        Channel::Unspecified => source.to_owned(),
        through => format!("{source}: {}", channel(through)),
    }
}

/// Formats a delay in the largest unit that fits: `Immediate`, `45 minutes`, `2.5 days`.
pub fn delay(ms: u64) -> String {
    match ms {
        0..1_000 => "Immediate".to_owned(),
        1_000..120_000 => pluralize(ms / 1_000, "second"),
        120_000..7_200_000 => pluralize(ms / 60_000, "minute"),
        7_200_000..172_800_000 => pluralize(ms / 3_600_000, "hour"),
        _ => format!("{}.{} days", ms / DAY_MS, ms % DAY_MS * 10 / DAY_MS),
    }
}

/// Formats a delay in days, rounded to two decimal places: `0.25`.
pub fn days(ms: u64) -> String {
    let hundredths = ms.saturating_add(DAY_MS / 200) / (DAY_MS / 100);
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}

/// Returns the label for an event kind in a form that needs no purposes after it.
pub fn event_type(kind: EventKind) -> &'static str {
    let label = event_kind(kind);
    [" of", " to", " for", ":"]
        .iter()
        .find_map(|suffix| label.strip_suffix(suffix))
        .unwrap_or(label)
}

/// Describes a violation as a verb phrase that can follow the service's name in a sentence.
pub fn violation(kind: ViolationKind) -> &'static str {
    match kind {
        ViolationKind::Unspecified => "violated a rule that this version does not recognize",
        ViolationKind::AfterOptOut => "used the data after the opt-out",
        ViolationKind::StaleStamp => "relied on a stamp issued before the opt-out",
        ViolationKind::ExpiredOverride => "relied on an override that had ended",
        ViolationKind::FalseProof => {
            "reported a decision ID or stamp that does not authorize this use of the data"
        }
        ViolationKind::NoCheck => "used the data without checking first",
        ViolationKind::BelowFloor => "used a schema version below the required minimum",
    }
}

/// Describes an anomaly.
pub fn anomaly(kind: AnomalyKind) -> &'static str {
    match kind {
        AnomalyKind::Unspecified => "unknown anomaly type",
        AnomalyKind::Flapping => "a person repeatedly opted out and back in",
        AnomalyKind::ManyChanges => "a person's preferences changed unusually often",
        AnomalyKind::Burst => "a caller made an unusually high number of changes",
        AnomalyKind::Repeated => "the same request was sent repeatedly",
        AnomalyKind::ImportSize => "an import was much larger or smaller than the previous one",
        AnomalyKind::SharedIdentifier => "an identifier appears to be shared by several people",
    }
}

/// Describes a membership change. Callers append the node ID.
pub fn membership_action(membership_action: MembershipAct) -> &'static str {
    match membership_action {
        MembershipAct::Unspecified => "changed",
        MembershipAct::Learner => "added as a learner:",
        MembershipAct::Voter => "became a voter:",
        MembershipAct::Removed => "removed:",
        MembershipAct::RemovedByForce => "forcibly removed:",
        MembershipAct::Founded => "founded the cluster:",
    }
}

/// Summarizes a change that is awaiting approval.
pub fn describe_pending(pending: &Pending) -> String {
    match pending
        .change
        .as_ref()
        .and_then(|wrapper| wrapper.change.as_ref())
    {
        Some(Change::Purpose(purpose)) => format!(
            "purpose {}: {}{}",
            purpose.name,
            describe_default(purpose),
            purpose_annotations(purpose)
        ),
        Some(Change::Floor(floor)) if floor.purpose.is_empty() => {
            format!("cluster schema floor: {}", floor.version)
        }
        Some(Change::Floor(floor)) => {
            format!("schema floor for {}: {}", floor.purpose, floor.version)
        }
        Some(Change::Settings(change)) => {
            let settings = change.settings.clone().unwrap_or_default();
            format!(
                "settings for {}: {}",
                change.namespace,
                self::settings(&settings)
            )
        }
        Some(Change::Unlink(unlink)) => {
            let tokens = unlink.identifiers.iter().map(describe_identifier);
            let tokens = tokens.collect::<Vec<_>>().join(", ");
            format!("namespace {}: unlink {tokens}", unlink.namespace)
        }
        Some(Change::UnlinkWithOptions(unlink)) => {
            let mut parts: Vec<_> = unlink.identifiers.iter().map(describe_identifier).collect();
            parts.extend(unlink.together.then(|| "together".to_owned()));
            parts.extend(unlink.keep_opt_outs.then(|| "keeping opt-outs".to_owned()));
            format!(
                "namespace {}: unlink {}",
                unlink.namespace,
                parts.join(", ")
            )
        }
        Some(Change::UndoImport(undo)) => {
            format!(
                "namespace {}: undo import {}",
                undo.namespace, undo.import_id
            )
        }
        None => "unknown change type; upgrade Refrain so that you can review this change before \
            you approve it"
            .to_owned(),
    }
}

/// Describes the effect of a proposed unlink or undo in sentences. Returns none for other changes.
pub fn change_effect(change: &Change, effect: Option<&UnlinkEffect>) -> Vec<String> {
    match change {
        Change::Unlink(_) | Change::UnlinkWithOptions(_) => {}
        Change::UndoImport(_) => {
            return vec!["Opt-outs inherited through the import's links would end too.".to_owned()];
        }
        _ => return Vec::new(),
    }
    let Some(effect) = effect else {
        return vec!["Cannot determine which opt-outs would end.".to_owned()];
    };
    let ended = effect.ended.iter().map(|one| {
        let which = if one.named { "named" } else { "remaining" };
        format!(
            "In {}, a {which} {} identifier would lose its opt-out of {}.",
            one.namespace,
            one.identifier_type,
            one.purposes.join(", ")
        )
    });
    let notes = [
        effect.ended.is_empty().then_some("No opt-outs would end."),
        effect.truncated.then_some("More opt-outs would end."),
        effect
            .omits_namespaces
            .then_some("This excludes related namespaces that you do not manage."),
        effect.stays_linked.then_some(
            "A related namespace would still link the identifiers, so unlink them in the parent.",
        ),
    ];
    let unknown = effect
        .unknown_types
        .iter()
        .map(|name| format!("A named {name} identifier has no links here; check its spelling."));
    unknown
        .chain(ended)
        .chain(notes.into_iter().flatten().map(String::from))
        .collect()
}

/// Returns the warning for an override's unseen services, or `None` if there are none.
pub fn unseen_services(services: &[String]) -> Option<String> {
    (!services.is_empty()).then(|| {
        format!(
            "no service named `{}` has been seen; check the spelling, because an override applies \
             only to the exact name",
            services.join("` or `")
        )
    })
}

/// Formats an identifier as its type and subject token. Raw values are omitted.
pub fn describe_identifier(identifier: &Identifier) -> String {
    match &identifier.form {
        Some(Form::Token(token)) => format!("{} {token}", identifier.r#type),
        _ => identifier.r#type.clone(),
    }
}

/// Describes a purpose's default decision, including regional defaults.
pub fn describe_default(purpose: &Purpose) -> String {
    let decision = |denied| if denied { "denied" } else { "allowed" };
    if purpose.essential {
        return "always allowed (essential)".to_owned();
    }
    let regions = purpose.regions.iter();
    let regions =
        regions.map(|regional| format!(", {} in {}", decision(regional.deny), regional.region));
    decision(purpose.default_deny()).to_owned() + &regions.collect::<String>()
}

/// Describes a purpose's `also_denied_by` list, consent text and former names. Returns an empty
/// string if none is set.
pub fn purpose_annotations(purpose: &Purpose) -> String {
    let annotation = |prefix, names: &[String]| match names {
        [] => String::new(),
        names => format!(" ({prefix} {})", names.join(", ")),
    };
    let text = match &*purpose.consent_text {
        "" => String::new(),
        text => format!(" (consent text {text})"),
    };
    let denied = annotation("also denied by", &purpose.also_denied_by);
    denied + &text + &annotation("formerly", &purpose.former_names)
}

/// Describes namespace settings, omitting the fields that are unset.
pub fn settings(settings: &NamespaceSettings) -> String {
    let NamespaceSettings {
        gpc_purposes,
        linked_types,
        ask_again_after_days,
        parent,
        phone_country,
        identifier_types,
        type_aliases,
    } = settings;
    let clauses = [
        (!gpc_purposes.is_empty()).then(|| {
            let purposes = gpc_purposes.join(", ");
            format!("Global Privacy Control applies only to {purposes}")
        }),
        (!linked_types.is_empty()).then(|| {
            format!(
                "the following identifier types can be linked: {}",
                linked_types.join(", ")
            )
        }),
        ask_again_after_days.map(|days| {
            format!(
                "after an opt-out, {days} days must pass before the person can be asked to \
                opt in again"
            )
        }),
        match &**parent {
            "" => None,
            "-" => Some("the namespace has no parent".to_owned()),
            parent => Some(format!(
                "opt-outs in the parent namespace {parent} also apply"
            )),
        },
        (!phone_country.is_empty())
            .then(|| format!("the default country for phone numbers is {phone_country}")),
        match &*identifier_types.join(", ") {
            "" => None,
            "any" => Some("any identifier type is accepted".to_owned()),
            types => Some(format!(
                "checks and opt-ins accept only the identifier types {types}"
            )),
        },
        match &*type_aliases.join(", ") {
            "" => None,
            "none" => Some("the namespace has no type aliases".to_owned()),
            aliases => Some(format!("the type aliases are {aliases}")),
        },
    ];
    let clauses = clauses.into_iter().flatten();
    clauses.collect::<Vec<_>>().join("; ")
}
