//! The sentences that explain a decision.

use prost_types::Timestamp;
use refrain_proto::v1::{
    Change, DecisionRule as Rule, Explanation, Remedy, Signal, Statement, StatementKind as Kind,
};

use super::{date_only, day, source, utc_minute};

/// The check that an explanation is about.
pub struct ExplainedCheck<'a> {
    pub purpose: &'a str,
    /// The type of each identifier in the request.
    pub types: &'a [&'a str],
    /// Returns the name or the title of a purpose.
    pub title: &'a dyn Fn(&str) -> String,
}

/// Returns the name of an identifier type for use within a sentence.
pub fn identifier_noun(kind: &str) -> String {
    match kind {
        "email" => "email address".to_owned(),
        "phone" => "phone number".to_owned(),
        "ctv" => "connected TV ID".to_owned(),
        "account" | "device" => format!("{kind} ID"),
        _ => format!("{kind} identifier"),
    }
}

fn date(time: Option<&Timestamp>) -> String {
    time.map_or_default(|time| date_only(time).unwrap_or_else(|| utc_minute(time)))
}

fn last_stated(statement: &Statement) -> Option<(i64, i32)> {
    statement.repeated_at.or(statement.stated_at).map(|at| (at.seconds, at.nanos))
}

fn is_group(explanation: &Explanation, index: Option<u32>) -> bool {
    index.is_some_and(|index| explanation.groups.contains(&index))
}

/// Returns whether a group's opt-out decided the check.
pub fn is_veto(explanation: &Explanation) -> bool {
    is_group(explanation, explanation.identifier)
        && matches!(explanation.rule(), Rule::OptOut | Rule::DescendantOptOut | Rule::RelatedOptOut)
}

impl ExplainedCheck<'_> {
    pub fn sentences(&self, explanation: &Explanation) -> Vec<String> {
        let mut all = Vec::new();
        all.extend(self.cause(explanation));
        all.push(self.effect(explanation));
        if is_veto(explanation) {
            all.push("The group has decided, and no member's consent outranks it.".to_owned());
        } else if is_group(explanation, explanation.identifier) {
            all.push("A group can only deny, and otherwise gets the default.".to_owned());
        }
        all.extend(explanation.statement.iter().flat_map(origin));
        all.extend(explanation.other_denials.iter().map(|other| {
            format!("{} also denies it for {}.", self.noun(other), self.holder(other))
        }));
        all.extend(explanation.outranked.iter().map(|other| self.outranked(explanation, other)));
        all.extend(explanation.remedy.iter().flat_map(|remedy| self.remedies(explanation, remedy)));
        if !explanation.missing_type.is_empty() {
            let noun = identifier_noun(&explanation.missing_type);
            all.push(format!("The message goes to the {noun}, so check that too."));
        }
        all
    }

    fn title(&self, purpose: &str) -> String {
        if purpose == "*" { "all purposes".to_owned() } else { (self.title)(purpose) }
    }

    /// Names an identifier in the request. Several of one type are numbered.
    fn identifier(&self, index: Option<u32>) -> String {
        let index = index.and_then(|index| usize::try_from(index).ok()).unwrap_or(usize::MAX);
        let Some(kind) = self.types.get(index) else {
            return "the person".to_owned();
        };
        let count = |types: &[&str]| types.iter().filter(|other| *other == kind).count();
        match count(self.types) {
            1 => format!("the {}", identifier_noun(kind)),
            _ => format!("{} {}", identifier_noun(kind), count(&self.types[..=index])),
        }
    }

    fn holder(&self, statement: &Statement) -> String {
        match statement.identifier {
            None if statement.linked_type.is_empty() => "a linked identifier".to_owned(),
            Some(_) => self.identifier(statement.identifier),
            None => format!("a linked {}", identifier_noun(&statement.linked_type)),
        }
    }

    /// Names a statement, as the subject of a sentence.
    fn noun(&self, statement: &Statement) -> String {
        let kind = match statement.kind() {
            Kind::Unspecified | Kind::OptOut | Kind::Erasure => "opt-out of",
            Kind::Signal => "browser signal against",
            Kind::Bounce => "bounce for",
            Kind::Consent => "consent to",
            Kind::EndedConsent => "ended consent to",
            Kind::Unconfirmed => "unconfirmed opt-in to",
        };
        let at = date(statement.stated_at.as_ref());
        let list = match &*statement.list {
            "" => String::new(),
            list => format!(" on the list {list}"),
        };
        let whose = if statement.inferred { "Another person's" } else { "The" };
        format!("{whose} {kind} {} from {at}{list}", self.title(&statement.purpose))
    }

    /// Describes the deciding statement.
    fn cause(&self, explanation: &Explanation) -> Option<String> {
        let Some(statement) = &explanation.statement else {
            let record = match explanation.rule() {
                Rule::OptOut | Rule::DescendantOptOut => "An opt-out or a bounce",
                Rule::Unconfirmed => "An opt-in",
                Rule::Consent | Rule::ConsentExpired | Rule::ConsentTextChanged => "A consent",
                _ => return None,
            };
            return Some(format!("{record} is recorded for a purpose that you may not check."));
        };
        let purpose = self.title(&statement.purpose);
        let event = match statement.kind() {
            _ if is_veto(explanation) => format!("The group opted out of {purpose}"),
            Kind::Signal if statement.inferred => {
                format!("Another person's browser sent Global Privacy Control against {purpose}")
            }
            _ if statement.inferred => format!("Another person opted out of {purpose}"),
            Kind::Unspecified | Kind::OptOut => format!("The person opted out of {purpose}"),
            Kind::Signal => {
                format!("The person's browser sent Global Privacy Control against {purpose}")
            }
            Kind::Bounce => format!("A message for {purpose} bounced"),
            Kind::Erasure => "The person was erased, and so opted out of all purposes,".to_owned(),
            Kind::Consent | Kind::EndedConsent => format!("The person opted in to {purpose}"),
            Kind::Unconfirmed => format!("The person asked to opt in to {purpose}"),
        };
        let again = statement.repeated_at.map(|at| format!(", and again on {}", date(Some(&at))));
        let at = date(statement.stated_at.as_ref());
        Some(format!("{event} on {at}{}.", again.unwrap_or_default()))
    }

    /// Describes the rule, and the identifier that it applied to.
    fn effect(&self, explanation: &Explanation) -> String {
        let purpose = self.title(self.purpose);
        let who = self.identifier(explanation.identifier);
        let denied = format!("so {purpose} is denied for {who}");
        let expiry = explanation.statement.as_ref().and_then(|one| one.valid_until);
        let at = |word| expiry.map_or_default(|at| format!(" {word} {}", date(Some(&at))));
        let kind = explanation.statement.as_ref().map(Statement::kind);
        let index = explanation.identifier.and_then(|index| usize::try_from(index).ok());
        let is_number = index.and_then(|index| self.types.get(index)) == Some(&"phone");
        let region = match &*explanation.region {
            "" => "the person's region",
            region => region,
        };
        let no_consent = format!("No consent counts for {who}, and {purpose} is denied by default");
        let no_choice =
            format!("No preference is recorded about {purpose} for {who}, so it is allowed");
        match explanation.rule() {
            Rule::Unspecified => "Upgrade Refrain to see the rule that decided.".to_owned(),
            Rule::Essential => format!("People cannot opt out of {purpose}, which is essential."),
            Rule::OptOut if kind == Some(Kind::Bounce) && explanation.other_denials.is_empty() => {
                format!("That denies {purpose} for {who}, but not for a corrected or new one.")
            }
            Rule::OptOut if kind == Some(Kind::Erasure) && is_number => format!(
                "That denies {purpose} for {who}, even if the erasure was for someone else who \
                 used it."
            ),
            Rule::OptOut => format!("That denies {purpose} for {who}."),
            Rule::DescendantOptOut => format!("That is a part of {purpose}, {denied}."),
            Rule::RelatedOptOut => format!("Such opt-outs also apply to {purpose}, {denied}."),
            Rule::ConsentExpired => format!("That consent expired{}, {denied}.", at("on")),
            Rule::ConsentTextChanged => format!("The consent text has changed since, {denied}."),
            Rule::Unconfirmed => format!("The person has not confirmed it, {denied}."),
            Rule::DefaultDeny => format!("{no_consent}."),
            Rule::RegionalDeny => format!("{no_consent} in {region}."),
            Rule::UnknownRegion => {
                format!("{no_consent} in some regions. The person's region is unknown.")
            }
            Rule::DefaultAllow => format!("{no_choice} by default."),
            Rule::RegionalAllow => format!("{no_choice} by default in {region}."),
            Rule::Consent => format!("That allows {purpose} for {who}{}.", at("until")),
            Rule::AddressDecides => {
                format!("The message goes to {who}, which therefore decides and allows {purpose}.")
            }
            Rule::EarlierAddress => format!(
                "That consent revoked the opt-out where it was made, so {purpose} is allowed for \
                 {who} too."
            ),
            Rule::Override => format!("An override allows {purpose} for this service."),
        }
    }

    /// Explains why an outranked statement does not count.
    fn outranked(&self, explanation: &Explanation, other: &Statement) -> String {
        let deciding = explanation.statement.as_ref();
        let is_older = deciding.is_some_and(|one| last_stated(other) <= last_stated(one));
        let is_default = matches!(
            explanation.rule(),
            Rule::DefaultDeny | Rule::RegionalDeny | Rule::UnknownRegion
        );
        let requested_at = deciding.and_then(|one| one.requested_at);
        let follows_request =
            requested_at.is_some_and(|at| last_stated(other) > Some((at.seconds, at.nanos)));
        let is_hidden = deciding.is_none() && !is_default;
        let why = match other.kind() {
            Kind::Unconfirmed => "counts only once the person confirms it".to_owned(),
            Kind::EndedConsent => "no longer counts".to_owned(),
            _ if explanation.rule() == Rule::Override => "is suspended".to_owned(),
            Kind::Consent if is_veto(explanation) && other.identifier != explanation.identifier => {
                format!("was given for {}, and not for the group", self.holder(other))
            }
            Kind::Consent if !other.namespace.is_empty() => {
                format!("counts only in the namespace {}", other.namespace)
            }
            Kind::Consent if other.identifier != explanation.identifier && !is_older => {
                let who = self.identifier(explanation.identifier);
                format!("was given for {}, and does not count for {who}", self.holder(other))
            }
            _ if is_older && follows_request => {
                "follows that request, but precedes its recording".to_owned()
            }
            _ if is_older && other.identifier.is_none() => {
                format!("for {} is older, so it does not count here", self.holder(other))
            }
            _ if is_older => "is older, so it does not count here".to_owned(),
            Kind::Consent if is_hidden => "does not count here".to_owned(),
            Kind::Consent => "is too broad to count here".to_owned(),
            Kind::Unspecified | Kind::OptOut | Kind::Signal | Kind::Bounce | Kind::Erasure => {
                format!("for {} does not count in this check", self.holder(other))
            }
        };
        format!("{} {why}.", self.noun(other))
    }

    /// Describes a remedy. Each group needs its own request, which names no person.
    fn remedies(&self, explanation: &Explanation, remedy: &Remedy) -> Vec<String> {
        let is_opt_in = remedy.change() == Change::OptIn;
        let (groups, identifiers): (Vec<u32>, Vec<u32>) = remedy
            .identifiers
            .iter()
            .partition(|one| is_opt_in && explanation.groups.contains(one));
        let purposes: Vec<_> = remedy.purposes.iter().map(|name| self.title(name)).collect();
        let for_group = |index: &u32| {
            let kind = self.types.get(*index as usize).unwrap_or(&"TYPE");
            format!(
                "If the group agrees, record an opt-in to {} in a separate request that names only \
                 {}, as with `refrain opt-in --id {kind}:ID`.",
                purposes.join(" and "),
                self.identifier(Some(*index))
            )
        };
        let mut all: Vec<_> = groups.iter().map(for_group).collect();
        if groups.is_empty() || !identifiers.is_empty() {
            all.push(self.remedy(explanation, &Remedy { identifiers, ..remedy.clone() }));
        }
        all
    }

    fn remedy(&self, explanation: &Explanation, remedy: &Remedy) -> String {
        let purposes: Vec<_> = remedy.purposes.iter().map(|name| self.title(name)).collect();
        let who: Vec<_> =
            remedy.identifiers.iter().map(|one| self.identifier(Some(*one))).collect();
        let scope = format!("{} for {}", purposes.join(" and "), who.join(" and for "));
        let texts = match &remedy.consent_texts[..] {
            [] => String::new(),
            texts => format!(", under the consent text {}", texts.join(" and ")),
        };
        let mut statements = explanation.statement.iter().chain(&explanation.outranked);
        let is_unconfirmed = statements.any(|one| one.kind() == Kind::Unconfirmed);
        match (remedy.change(), remedy.end_overrides) {
            (Change::OptIn, _) if is_unconfirmed => format!(
                "Ask the person to confirm, or record their consent to {scope}{texts} if they agree."
            ),
            (Change::OptIn, _) => {
                format!("If the person agrees, record their consent to {scope}{texts}.")
            }
            (Change::OptOut, false) => format!("To deny it, record an opt-out of {scope}."),
            (Change::OptOut, true) => {
                format!("To deny it, record an opt-out of {scope}, and end the override.")
            }
            (Change::Unspecified, _) => "It is denied again once no override applies.".to_owned(),
        }
    }
}

/// Describes where and how a statement was recorded.
fn origin(statement: &Statement) -> Vec<String> {
    let Statement { linked_type, namespace, list, service, .. } = statement;
    let whose = if statement.inferred { "the other person's" } else { "a linked" };
    let mut places = String::new();
    for (name, place) in [
        (linked_type, format!(" for {whose} {}", identifier_noun(linked_type))),
        (namespace, format!(" in the namespace {namespace}")),
        (list, format!(" on the list {list}")),
        (service, format!(" by the service {service}")),
    ] {
        places.extend((!name.is_empty()).then_some(place));
    }
    let mut all = Vec::new();
    if statement.inherited && !statement.inferred && linked_type.is_empty() && namespace.is_empty()
    {
        all.push("It was inherited from another identifier or a related namespace.".to_owned());
    }
    all.extend((!places.is_empty()).then(|| format!("It was recorded{places}.")));
    if list.is_empty() && !matches!(statement.signal(), Signal::Unspecified | Signal::Unconfirmed) {
        all.push(format!("Source: {}.", source(statement.signal(), statement.channel())));
    }
    all.extend(statement.requested_at.map(|at| {
        format!("The request is dated {}, but counts from when it was recorded.", day(&at))
    }));
    let notes = [
        statement
            .dated_by_import
            .then_some("The list gave no earlier date than that of its import."),
        statement.partial_match.then_some(
            "It matches only in part, such as by the last ten digits or without leading zeros.",
        ),
        statement.inferred.then_some(
            "It counts because both use the same phone number or other identifier, and this person \
             has not consented. If they are different people, mark that identifier with `refrain \
             identifiers mark shared`. If it is one person's account with more than four addresses, \
             use `mark personal` instead.",
        ),
        (statement.several_accounts && !statement.inferred).then_some(
            "The links join several accounts, so it may come from another person who shares an \
             address. In that case, unlink the two instead.",
        ),
    ];
    all.extend(notes.into_iter().flatten().map(str::to_owned));
    all
}
