//! Display labels and value formatting shared by the CLI and the console.

mod explanation;
mod purpose_change;
mod registry;
mod values;

use refrain_proto::v1::{
    AnomalyKind, Channel, Derivation, ErasePersonResponse, Event, EventKind, MembershipAct,
    PurposeRule, Reason, Signal, ViolationKind,
};

pub use explanation::{ExplainedCheck, identifier_noun, is_veto};
pub use purpose_change::{PurposeWarnings, purpose_warnings};
pub use registry::{
    as_applied, change_effect, describe_default, describe_identifier, describe_pending,
    missing_consents, outranked_purposes, purpose_annotations, remaining_opt_outs, settings,
    unseen_services,
};
pub use values::{date_only, day, days, delay, group_digits, pluralize, rfc3339, size, utc_minute};

/// Strips the prefix from a protobuf enum value, so that `REASON_OPTED_OUT` becomes `OPTED_OUT`.
pub fn short_enum_name<'a>(name: &'a str, prefix: &str) -> &'a str {
    name.strip_prefix(prefix).unwrap_or(name)
}

/// Describes the reason for a decision.
pub fn describe_reason(reason: Reason) -> &'static str {
    match reason {
        Reason::Unspecified => "no reason given",
        Reason::OptedOut => "the person opted out",
        Reason::Bounced => "a message to the address bounced",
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
        EventKind::Region => "Person's region set",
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
    event.kind() == EventKind::Linked
        && event.derivation.is_none()
        && sizes.max().is_some_and(|size| size < 2)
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
        _ if is(Derivation::Placeholder) => "Identifiers marked as placeholders",
        _ if is(Derivation::Shared) => "Identifiers marked as shared",
        _ if is(Derivation::Unmarked) => "Identifiers marked as personal",
        _ if is(Derivation::Lifted) => "Allowed by a choice under a linked identifier:",
        _ if is(Derivation::Undone) => "Import undone: identifiers unlinked",
        (EventKind::Released, _) if event.bounce => "Bounce removed for",
        _ if is(Derivation::Redated) => "Import undone: opt-out date changed for",
        _ if event.bounce => "Bounced; address blocked for",
        _ if is(Derivation::Restated) => "Earlier opt-out recorded again for",
        (EventKind::Repeated, _) if event.derivation.is_some() => {
            "Newer opt-in outranks an inherited opt-out of"
        }
        (EventKind::OptOut, _) if is(Derivation::Kept) || is(Derivation::KeptPart) => {
            "Inherited opt-out kept for"
        }
        (EventKind::Released, _) if is(Derivation::Inherited) || is(Derivation::InheritedPart) => {
            "Inherited opt-out removed for"
        }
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
        _ => format!("{} (not covered: {})", covered.join(", "), pluralize(others.into(), noun)),
    };
    let due = utc_minute(&erasure.removed_by.unwrap_or_default());
    let (removed, kept) = match erasure.events {
        Some(counts) => (
            format!("{}, by {due}", group_digits(counts.removed)),
            match counts.kept {
                0 => "0".to_owned(),
                kept => {
                    format!("{} (shared with other identifiers or the cluster)", group_digits(kept))
                }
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
            with_rest(&erasure.namespaces, erasure.other_namespaces, "related namespace"),
        ),
        ("Events to remove", removed),
        ("Events that stay", kept),
    ];
    if !erasure.unchanged_groups.is_empty() {
        let groups = identifier_counts(&erasure.unchanged_groups).join(", ");
        fields.push(("Groups", format!("{groups} (not erased with a person)")));
    }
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
    let count = |name: &str| erasure.identifier_types.iter().filter(|one| *one == name).count();
    let counts = [(count("account"), "accounts"), (count("email"), "addresses")];
    if let Some((count, noun)) = counts.iter().find(|(count, _)| *count > 1)
        && erasure.revision == 0
    {
        fields.push(("Warning", format!("these {count} {noun} may belong to different people")));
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
        event.anomaly.as_ref().map(|found| anomaly(found.kind()).to_owned()),
        event
            .membership
            .as_ref()
            .map(|node| format!("{} {}", membership_action(node.act()), node.node_id)),
        event.schema_floor.as_ref().map(|floor| format!("version {}", floor.version)),
        event.purpose_rule.as_ref().map(purpose_rule),
        new_parent(event),
        event.removed_events.map(|count| pluralize(count, "event")),
        event.override_terms.as_ref().map(|terms| {
            let scope = if terms.subject.is_some() { "one person" } else { "everyone" };
            format!("applies to {scope} until {}", rfc3339(terms.expires_at.as_ref()))
        }),
    ];
    let parts: Vec<_> = [text].into_iter().chain(details.into_iter().flatten()).collect();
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
pub fn purpose_rule(rule: &PurposeRule) -> String {
    let default = match rule {
        PurposeRule { removed: true, .. } => return "removed".to_owned(),
        PurposeRule { essential: true, .. } => "essential",
        PurposeRule { default_deny: true, .. } => "denied by default",
        _ => "allowed by default",
    };
    if !rule.follows_parent {
        return default.to_owned();
    }
    let regions = rule.denied_in.iter().chain(&rule.allowed_in);
    let own: Vec<_> =
        regions.filter(|one| !rule.inherited_regions.contains(one)).cloned().collect();
    match &*own.join(", ") {
        "" => format!("{default} (from the parent)"),
        own => format!("{default} (from the parent), with its own default in {own}"),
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
