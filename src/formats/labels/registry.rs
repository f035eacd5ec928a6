//! Descriptions of purposes, namespace settings and proposals.

use refrain_proto::v1::{
    Identifier, Mark, NamespaceSettings, Pending, Purpose, RemainingOptOut, UnlinkEffect,
    identifier::Form, pending_change::Change,
};

/// Summarizes a change that is awaiting approval.
pub fn describe_pending(pending: &Pending) -> String {
    match pending.change.as_ref().and_then(|wrapper| wrapper.change.as_ref()) {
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
            format!("settings for {}: {}", change.namespace, self::settings(&settings))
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
            format!("namespace {}: unlink {}", unlink.namespace, parts.join(", "))
        }
        Some(Change::Mark(marked)) => {
            let tokens: Vec<_> = marked.identifiers.iter().map(describe_identifier).collect();
            let mark = match marked.mark() {
                Mark::Placeholder => "a placeholder",
                Mark::Shared => "shared",
                Mark::Personal => "personal",
                Mark::Unspecified => "something that this version does not know",
            };
            format!("namespace {}: mark {} as {mark}", marked.namespace, tokens.join(", "))
        }
        Some(Change::UndoImport(undo)) => {
            format!("namespace {}: undo import {}", undo.namespace, undo.import_id)
        }
        None => "unknown change type; upgrade Refrain so that you can review this change before \
            you approve it"
            .to_owned(),
    }
}

/// Rewords a line of [`change_effect`] for a change that needs no approval.
pub fn as_applied(line: &str) -> String {
    line.replace(" would ", " will ")
}

/// Describes the effect of a proposed unlink, mark or undo. Returns nothing for other changes.
pub fn change_effect(change: &Change, effect: Option<&UnlinkEffect>) -> Vec<String> {
    match change {
        Change::Mark(marked) if marked.mark() == Mark::Personal => {
            let effect = "The identifiers would pass opt-outs through their links, and their \
                          consents could count for any record that names them. An address or \
                          account would never be a crowd, so its users would be one person. Remove \
                          a recycled number from its previous owner's record first.";
            return vec![effect.to_owned()];
        }
        Change::Unlink(_) | Change::UnlinkWithOptions(_) | Change::Mark(_) => {}
        Change::UndoImport(_) => {
            return vec!["Opt-outs inherited through the import's links would end too.".to_owned()];
        }
        _ => return Vec::new(),
    }
    let Some(effect) = effect else {
        return vec!["Cannot determine which opt-outs would end.".to_owned()];
    };
    let unnamed = if matches!(change, Change::Mark(_)) { "linked" } else { "remaining" };
    let ended = effect.ended.iter().map(|one| {
        let which = if one.named { "named" } else { unnamed };
        format!(
            "In {}, a {which} {} identifier would lose its opt-out of {}.",
            one.namespace,
            one.identifier_type,
            one.purposes.join(", ")
        )
    });
    let is_separation = matches!(change, Change::UnlinkWithOptions(unlink) if unlink.together);
    let is_placeholder =
        matches!(change, Change::Mark(marked) if marked.mark() == Mark::Placeholder);
    let notes = [
        effect.ended.is_empty().then_some("No opt-outs would end."),
        is_placeholder.then_some(
            "Checks for email, texts or calls that include a real address would ignore the \
             placeholder's own opt-outs. Other checks that name it would still be denied by them.",
        ),
        effect.denies_new_address.then_some(
            "A linked identifier relies on the resubscription of a named one, and would be denied. \
             First record that consent for the linked identifier.",
        ),
        effect.truncated.then_some("More opt-outs would end."),
        effect
            .omits_namespaces
            .then_some("This excludes related namespaces that you do not manage."),
        effect.stays_linked.then_some(
            "A related namespace would still link the identifiers, so unlink them in the parent.",
        ),
        (is_separation && effect.shared_types.is_empty()).then_some(
            "If the two people share an address or a number, opt-outs can pass between them again \
             after a later request. To prevent that, mark it with `refrain identifiers mark \
             shared`.",
        ),
    ];
    let unknown = effect
        .unknown_types
        .iter()
        .map(|name| format!("A named {name} identifier has no links here; check its spelling."));
    let shared = effect.shared_types.iter().map(|name| {
        format!(
            "The {name} identifier that connected the two people would be marked as shared, and \
             would pass no opt-out to its users."
        )
    });
    unknown
        .chain(ended)
        .chain(shared)
        .chain(notes.into_iter().flatten().map(String::from))
        .collect()
}

/// Describes the opt-outs that remain after an opt-in or a link, one sentence for each kind.
pub fn remaining_opt_outs(remaining: &[RemainingOptOut]) -> Vec<String> {
    let kinds = [
        (
            false,
            true,
            "An opt-out still denies",
            "for an identifier in this request. If the person has consented since, record that for \
             each of their identifiers. Name each purpose, because an opt-in to its parent does \
             not revoke its opt-out.",
        ),
        (
            false,
            false,
            "An opt-out still denies",
            "for a linked identifier or device, so a check that includes it can be denied.",
        ),
        (
            true,
            true,
            "A check with the address and the other identifiers allows",
            "but a check of one of these identifiers alone still denies. To end that, record the \
             consent for each of them.",
        ),
        (
            true,
            false,
            "Only checks that include the consenting address allow",
            "because a linked identifier has an older opt-out.",
        ),
    ];
    let sentences = kinds.into_iter().filter_map(|(outranked, named, start, end)| {
        let matching =
            remaining.iter().filter(|one| one.outranked == outranked && one.named == named);
        let purposes: Vec<&str> = matching.map(|one| one.purpose.as_str()).collect();
        (!purposes.is_empty()).then(|| format!("{start} {} {end}", purposes.join(", ")))
    });
    sentences.collect()
}

/// Describes the purposes for which a dated opt-out has no effect, if there are any.
pub fn outranked_purposes(purposes: &[String]) -> Option<String> {
    (!purposes.is_empty()).then(|| {
        format!(
            "A consent that is newer than this opt-out still allows {}. If the person wants to opt \
             out now, record the opt-out without a date.",
            purposes.join(", ")
        )
    })
}

/// Describes the consents that a linked address lacks, if there are any.
pub fn missing_consents(purposes: &[String]) -> Option<String> {
    (!purposes.is_empty()).then(|| {
        format!(
            "The person has consented to {}, but not for every address in this link. If the \
             consent covers the new address, record an opt-in for it.",
            purposes.join(", ")
        )
    })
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

/// Describes a purpose's default decision, including regional defaults. Those from the parent come
/// first.
pub fn describe_default(purpose: &Purpose) -> String {
    let decision = |denied| if denied { "denied" } else { "allowed" };
    if purpose.essential {
        return "always allowed (essential)".to_owned();
    }
    let regions = |is_inherited| -> String {
        let entries = purpose.regions.iter().filter(|one| purpose.inherits(one) == is_inherited);
        entries.flat_map(|one| [", ", decision(one.deny), " in ", &one.region]).collect()
    };
    let general = match purpose.default_deny.map(decision) {
        None => "the same as the parent".to_owned(),
        Some(default) if purpose.follows_parent() => {
            format!("{default}{} (from the parent)", regions(true))
        }
        Some(default) => default.to_owned(),
    };
    general + &regions(false)
}

/// Describes a purpose's `also_denied_by` list, consent text, deciding type and former names.
/// Returns an empty string if none is set.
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
    let deciding = match &*purpose.deciding_type {
        "" => String::new(),
        name => format!(" (deciding type {name})"),
    };
    denied + &text + &deciding + &annotation("formerly", &purpose.former_names)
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
        family_purposes,
        devices_inherit,
        group_types,
    } = settings;
    let clauses = [
        (!gpc_purposes.is_empty()).then(|| {
            let purposes = gpc_purposes.join(", ");
            format!("Global Privacy Control applies only to {purposes}")
        }),
        (!linked_types.is_empty())
            .then(|| format!("the linked identifier types are {}", linked_types.join(", "))),
        ask_again_after_days.map(|days| {
            format!(
                "after an opt-out, {days} days must pass before the person can be asked to \
                opt in again"
            )
        }),
        match &**parent {
            "" => None,
            "-" => Some("the namespace has no parent".to_owned()),
            parent => Some(format!("opt-outs in the parent namespace {parent} also apply")),
        },
        (!phone_country.is_empty())
            .then(|| format!("the default country for phone numbers is {phone_country}")),
        match &*identifier_types.join(", ") {
            "" => None,
            "any" => Some("any identifier type is accepted".to_owned()),
            types => Some(format!("checks and opt-ins accept only the identifier types {types}")),
        },
        match &*type_aliases.join(", ") {
            "" => None,
            "none" => Some("the namespace has no type aliases".to_owned()),
            aliases => Some(format!("the type aliases are {aliases}")),
        },
        match &*group_types.join(", ") {
            "" => None,
            "none" => Some("the namespace has no group types".to_owned()),
            types => Some(format!("the group types are {types}")),
        },
        match &*family_purposes.join(", ") {
            "" => None,
            "none" => Some("an opt-out in a child namespace applies only there".to_owned()),
            purposes => Some(format!("opt-outs of {purposes} apply in the whole family")),
        },
        devices_inherit.map(|inherits| {
            let verb = if inherits { "inherit" } else { "do not inherit" };
            format!("devices {verb} the opt-outs of their users")
        }),
    ];
    let clauses = clauses.into_iter().flatten();
    clauses.collect::<Vec<_>>().join("; ")
}
