//! A person: what her data may be used for and why, how that came about, and the changes that support makes for her.

use std::collections::HashMap;

use axum::response::Response;
use maud::{Markup, html};

use super::{
    frame::{Notice, Place, day, failed, names, sentence, table, time},
    history,
    visitor::Visitor,
};
use crate::{
    admission::Permission::Check,
    api::{
        fields::Fields,
        middleware::gate::Row,
        status::{Failure, Input},
    },
    clock,
    domain::plain,
    proto::v1::{
        Decision, EraseEvidenceRequest, Evidence, GetPreferencesRequest, GetPreferencesResponse,
        Identifier, ListNamespacesRequest, ListPurposesRequest, Preference, Purpose,
        PurposeDecision, ReadEvidenceRequest, SetOptInRequest, SetOptOutRequest, identifier::Form,
    },
    words,
};

pub const PLACE: Place = Place {
    path: "/console/person",
    name: "Person",
    permissions: &[Check],
    elsewhere: &[
        "refrain preferences --email ada@example.com",
        "refrain history --email ada@example.com",
        "refrain opt-out --email ada@example.com --all",
        "POST /v1/{namespace}/preferences:query",
        "PATCH /v1/{namespace}/preferences",
    ],
};

const LOOK_UP: Row = Row::of("PreferenceService/GetPreferences");
const PURPOSES: Row = Row::of("RegistryService/ListPurposes");
const NAMESPACES: Row = Row::of("RegistryService/ListNamespaces");
const OPT_OUT: Row = Row::of("PreferenceService/SetOptOut");
const OPT_IN: Row = Row::of("PreferenceService/SetOptIn");
pub const READ: Row = Row::of("PreferenceService/ReadEvidence");
const ERASE: Row = Row::of("PreferenceService/EraseEvidence");

/// Whom a page is about: what was typed in, which stands in bodies alone.
pub struct Who {
    pub namespace: String,
    kind: String,
    value: String,
}

impl Who {
    pub fn of(fields: &Fields) -> Self {
        let value = fields.get("who").to_owned();
        let kind = match fields.get("type") {
            "" => guessed(&value),
            kind => kind,
        };
        let namespace = match fields.get("namespace") {
            "" => "default",
            named => named,
        };
        Self {
            namespace: namespace.to_owned(),
            kind: kind.to_owned(),
            value,
        }
    }

    pub fn identifiers(&self) -> Vec<Identifier> {
        let value = self.value.clone();
        let form = if is_token(&value) {
            Form::Token(value)
        } else {
            Form::Value(value)
        };
        vec![Identifier {
            r#type: self.kind.clone(),
            form: Some(form),
        }]
    }

    /// The fields that name her again in another form of the page.
    pub fn hidden(&self) -> Markup {
        html! {
            input type="hidden" name="namespace" value=(self.namespace);
            input type="hidden" name="type" value=(self.kind);
            input type="hidden" name="who" value=(self.value);
        }
    }
}

/// What a text is, if nobody says it.
fn guessed(value: &str) -> &'static str {
    if value.contains('@') {
        "email"
    } else if looks_like_phone(value) {
        "phone"
    } else {
        "account"
    }
}

/// Whether it can be a telephone number, as people write them.
fn looks_like_phone(value: &str) -> bool {
    let digits = value.bytes().filter(u8::is_ascii_digit).count();
    digits >= 6
        && value
            .chars()
            .all(|it| it.is_ascii_digit() || "+ ()-./".contains(it))
}

/// Whether it is a token, as lists and histories show it, and no identifier.
fn is_token(value: &str) -> bool {
    let digits = value.split_once(':').map(|(_, digits)| digits);
    digits.is_some_and(|it| {
        it.len() >= 32 && it.is_char_boundary(32) && hex::decode(&it[..32]).is_ok()
    })
}

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    answer(&visitor, &fields, Notice::None).await
}

/// The page about whom the fields name, or how to look somebody up.
async fn answer(visitor: &Visitor, fields: &Fields, notice: Notice) -> Response {
    let who = Who::of(fields);
    let search = search(visitor, &who).await;
    let found = if who.value.is_empty() {
        Ok(html! {})
    } else {
        found(visitor, &who, fields.number("before")).await
    };
    // What was typed in isn't lost where it can't be looked up, nor what was done before.
    let (notice, found) = match (found, notice) {
        (Ok(found), notice) => (notice, found),
        (Err(failure), Notice::None) => (Notice::Failed(failure), html! {}),
        (Err(failure), done) => (done, failed(&failure)),
    };
    let content = html! {
        h1 {
            @if who.value.is_empty() { "Look somebody up" } @else {
                (plain(&who.value)) " " small { (named_kind(&who.kind)) }
            }
        }
        (search)
        (found)
    };
    visitor.page(&PLACE, &notice, Ok(content))
}

/// What there is of a person.
async fn found(visitor: &Visitor, who: &Who, before: u64) -> Result<Markup, Failure> {
    let request = GetPreferencesRequest {
        namespace: who.namespace.clone(),
        identifiers: who.identifiers(),
        ..Default::default()
    };
    let standing = visitor.api.get_preferences(visitor.call(LOOK_UP)?, request);
    let standing = standing.await?;
    let purposes = visitor
        .api
        .list_purposes(visitor.call(PURPOSES)?, ListPurposesRequest {});
    let purposes = purposes.await?.purposes;
    let history = history::of(visitor, who, before).await?;
    Ok(html! {
        section aria-labelledby="decisions" {
            h2 #decisions { (summary(&standing.decisions)) }
            (decisions(visitor, who, &standing, &purposes))
        }
        @if visitor.may(OPT_IN.permissions) { (opt_in(who, &standing, &purposes)) }
        (history)
        @if visitor.may(ERASE.permissions) { (erase(who)) }
    })
}

/// The types of identifiers that people know.
const KINDS: [(&str, &str); 4] = [
    ("email", "E-mail address"),
    ("phone", "Telephone number"),
    ("account", "Account"),
    ("device", "Device"),
];

fn named_kind(kind: &str) -> &str {
    let mut known = KINDS.iter();
    let known = known.find(|(known, _)| *known == kind);
    known.map_or(kind, |(_, named)| named)
}

/// The form that everything begins with.
async fn search(visitor: &Visitor, who: &Who) -> Markup {
    let namespaces = match visitor.call(NAMESPACES) {
        Ok(call) => {
            let listed = visitor.api.list_namespaces(call, ListNamespacesRequest {});
            listed.await.map(|it| it.namespaces).unwrap_or_default()
        }
        Err(_) => Vec::new(),
    };
    // What was guessed is guessed anew for the next text.
    let chosen = if who.kind == guessed(&who.value) {
        ""
    } else {
        &who.kind
    };
    html! {
        section {
            form.row method="post" action=(PLACE.path) data-again[!who.value.is_empty()] {
                label.wide { "Address, number or account"
                    input name="who" value=(who.value) required maxlength="512" autocomplete="off" spellcheck="false" autofocus[who.value.is_empty()];
                }
                label { "Which of them"
                    select name="type" {
                        option value="" { "E-mail, telephone or account" }
                        @for (kind, named) in KINDS {
                            option value=(kind) selected[kind == chosen] { (named) }
                        }
                        @if !chosen.is_empty() && !KINDS.iter().any(|(kind, _)| *kind == chosen) {
                            option value=(chosen) selected { (chosen) }
                        }
                    }
                }
                @if namespaces.len() > 1 {
                    label { "Namespace"
                        select name="namespace" {
                            @for namespace in &namespaces {
                                option selected[*namespace == who.namespace] { (namespace) }
                            }
                        }
                    }
                } @else if namespaces.is_empty() {
                    label { "Namespace" input name="namespace" value=(who.namespace); }
                }
                button type="submit" { "Look up" }
            }
        }
    }
}

fn summary(decisions: &[PurposeDecision]) -> String {
    let denied = decisions
        .iter()
        .filter(|it| it.decision() != Decision::Allow);
    match (denied.count(), decisions.len()) {
        (0, _) => "This person's data may be used for every purpose.".to_owned(),
        (denied, all) if denied == all => {
            "This person's data may not be used for any purpose.".to_owned()
        }
        (denied, all) => {
            format!("This person's data may not be used for {denied} of {all} purposes.")
        }
    }
}

fn decisions(
    visitor: &Visitor,
    who: &Who,
    standing: &GetPreferencesResponse,
    purposes: &[Purpose],
) -> Markup {
    let may_stop = visitor.may(OPT_OUT.permissions);
    let described: HashMap<&str, &Purpose> =
        purposes.iter().map(|it| (it.name.as_str(), it)).collect();
    let records: HashMap<&str, &Preference> = (standing
        .preferences
        .iter()
        .map(|it| (it.event_id.as_str(), it)))
    .collect();
    let rows = standing.decisions.iter().map(|decided| {
        let purpose = described.get(decided.purpose.as_str());
        let record = records.get(decided.event_id.as_str());
        let allowed = decided.decision() == Decision::Allow;
        let essential = purpose.is_some_and(|it| it.essential);
        let depth = decided.purpose.matches('.').count();
        let name = html! {
            div class={ "depth-" (depth) } {
                @if may_stop && !essential {
                    label.tick {
                        input type="checkbox" name="purpose" value=(decided.purpose);
                        (named(&decided.purpose, purpose))
                    }
                } @else {
                    (named(&decided.purpose, purpose))
                }
            }
        };
        let verdict = html! {
            @if allowed { span.yes { "Yes" } } @else { span.no { "No" } }
        };
        vec![name, verdict, why(decided, record.copied())]
    });
    let table = table("Decisions", &["Purpose", "May we?", "Why"], rows);
    html! {
        @if may_stop {
            form method="post" action="/console/person/opt-out" {
                (who.hidden())
                (table)
                div.acts {
                    button type="submit" name="what" value="ticked" { "Opt out of what is ticked" }
                    button.stop type="submit" name="what" value="all" { "Opt out of everything" }
                }
            }
        } @else {
            (table)
        }
    }
}

fn named(name: &str, purpose: Option<&&Purpose>) -> Markup {
    let description = purpose
        .map(|it| it.description.as_str())
        .unwrap_or_default();
    html! {
        (name)
        @if !description.is_empty() { small.more { (plain(description)) } }
    }
}

fn why(decided: &PurposeDecision, record: Option<&Preference>) -> Markup {
    let why = words::why(decided.reason());
    html! {
        (sentence(why))
        @if let Some(record) = record {
            @if !record.list.is_empty() {
                ", by the list " code { (plain(&record.list)) }
            } @else if record.signalled {
                ", by a signal of their browser"
            }
            ", " (time(record.received_at.as_ref()))
            @if record.purpose == "*" { ", for everything" }
            @else if record.purpose != decided.purpose { ", for " code { (record.purpose) } }
        }
        @if let Some(at) = &decided.ask_again_at {
            small.more { "Don't ask them again before " (day(at)) "." }
        }
    }
}

fn opt_in(who: &Who, standing: &GetPreferencesResponse, purposes: &[Purpose]) -> Markup {
    let denied = standing.decisions.iter();
    let denied = denied.filter(|it| it.decision() != Decision::Allow);
    let denied: Vec<&str> = denied.map(|it| it.purpose.as_str()).collect();
    if denied.is_empty() {
        return html! {};
    }
    let texts = purposes.iter().filter(|it| !it.consent_text.is_empty());
    let mut texts: Vec<&str> = texts.map(|it| it.consent_text.as_str()).collect();
    texts.sort_unstable();
    texts.dedup();
    html! {
        section {
            h2 { "They want it after all" }
            details {
                summary { "Opt this person in" }
                form method="post" action="/console/person/opt-in" {
                    (who.hidden())
                    // So that getting the page again, days later, lifts no opt-out that came since.
                    input type="hidden" name="last_revision" value=(standing.last_revision);
                    fieldset {
                        legend { "To what" }
                        @for purpose in &denied {
                            label.tick { input type="checkbox" name="purpose" value=(purpose); (purpose) }
                        }
                    }
                    label { "What the person saw and said"
                        small { "It is encrypted, and proves the consent. 4,096 characters at most." }
                        textarea name="statement" required maxlength="4096" {}
                    }
                    label { "When they said it, in UTC"
                        small { "Leave it empty for now. An opt-out that is newer than this stands." }
                        input type="datetime-local" name="said_at";
                    }
                    @if !texts.is_empty() {
                        label { "Version of the text that they were shown"
                            select name="consent_text" {
                                option value="" { "None" }
                                @for text in texts { option { (text) } }
                            }
                        }
                    }
                    button type="submit" { "Opt in" }
                }
            }
        }
    }
}

fn erase(who: &Who) -> Markup {
    html! {
        section {
            h2 { "Evidence of opt-ins" }
            details {
                summary { "Erase it for good" }
                p { "Nobody can read it afterwards. The opt-ins and the history stay as they are." }
                form method="post" action="/console/person/erase" {
                    (who.hidden())
                    button.stop type="submit" { "Erase the evidence" }
                }
            }
        }
    }
}

pub async fn stop(visitor: Visitor, fields: Fields) -> Response {
    let who = Who::of(&fields);
    let purposes = if fields.get("what") == "all" {
        vec!["*".to_owned()]
    } else {
        fields.all("purpose")
    };
    let request = SetOptOutRequest {
        namespace: who.namespace.clone(),
        identifiers: who.identifiers(),
        purposes: purposes.clone(),
        ..Default::default()
    };
    let done = async {
        visitor
            .api
            .set_opt_out(visitor.call(OPT_OUT)?, request)
            .await
    };
    let notice = Notice::of(done.await, |done| {
        html! {
            p {
                @if done.changed { "Opted out of " } @else { "Already opted out of " }
                @if purposes == ["*"] { "everything that isn't essential" } @else { (names(&purposes)) }
                ". Every node denies it from now on."
            }
            p { (history::receipt(done.revision, &who.namespace, "Download the receipt to give to the person")) }
        }
    });
    answer(&visitor, &fields, notice).await
}

pub async fn agree(visitor: Visitor, fields: Fields) -> Response {
    let who = Who::of(&fields);
    let purposes = fields.all("purpose");
    let done = async {
        let said_at = fields.get("said_at");
        let said_at = match said_at {
            "" => None,
            // Browsers leave the seconds out where they are 0.
            at if at.len() == 16 => Some(clock::moment(&format!("{at}:00Z"))),
            at => Some(clock::moment(&format!("{at}Z"))),
        };
        let said_at = said_at.map(|it| it.ok_or(Input::TimeInvalid));
        let request = SetOptInRequest {
            namespace: who.namespace.clone(),
            identifiers: who.identifiers(),
            purposes: purposes.clone(),
            evidence: Some(Evidence {
                statement: fields.get("statement").to_owned(),
                ..Evidence::default()
            }),
            if_last_revision: Some(fields.number("last_revision")),
            expressed_at: said_at.transpose()?,
            consent_text: fields.get("consent_text").to_owned(),
            ..Default::default()
        };
        visitor.api.set_opt_in(visitor.call(OPT_IN)?, request).await
    };
    let notice = Notice::of(done.await, |done| {
        html! {
            p { "Opted in to " (names(&purposes)) "." }
            p { (history::receipt(done.revision, &who.namespace, "Download the receipt to give to the person")) }
        }
    });
    answer(&visitor, &fields, notice).await
}

pub async fn prove(visitor: Visitor, fields: Fields) -> Response {
    let who = Who::of(&fields);
    let read = async {
        let request = ReadEvidenceRequest {
            request_id: String::new(),
            namespace: who.namespace.clone(),
            identifiers: who.identifiers(),
            revision: fields.number("revision"),
            reason: fields.get("reason").to_owned(),
        };
        visitor
            .api
            .read_evidence(visitor.call(READ)?, request)
            .await
    };
    let notice = Notice::of(read.await, |read| {
        let evidence = read.evidence.unwrap_or_default();
        html! {
            p { "This came with the opt-in. That you have read it is on record." }
            blockquote { (plain(&evidence.statement)) }
            @if !evidence.ip_address.is_empty() { p.soft { "From the address " (plain(&evidence.ip_address)) } }
            @if !evidence.user_agent.is_empty() { p.soft { "With " (plain(&evidence.user_agent)) } }
        }
    });
    answer(&visitor, &fields, notice).await
}

pub async fn forget(visitor: Visitor, fields: Fields) -> Response {
    let who = Who::of(&fields);
    let erased = async {
        let mut erased = 0;
        loop {
            let request = EraseEvidenceRequest {
                namespace: who.namespace.clone(),
                identifiers: who.identifiers(),
                ..Default::default()
            };
            let done = visitor
                .api
                .erase_evidence(visitor.call(ERASE)?, request)
                .await?;
            erased += done.erased;
            if done.remaining == 0 || done.erased == 0 {
                return Ok(erased);
            }
        }
    };
    let notice = Notice::of(erased.await, |erased: u64| match erased {
        0 => html! { p { "There was no evidence to erase." } },
        1 => html! { p { "The evidence of one opt-in is erased: nobody can read it any more." } },
        many => {
            html! { p { "The evidence of " (many) " opt-ins is erased: nobody can read it any more." } }
        }
    });
    answer(&visitor, &fields, notice).await
}
