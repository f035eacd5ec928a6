//! Actions that staff perform on a person's behalf: recording opt-outs, and reading or erasing
//! evidence.

use axum::response::Response;
use maud::{Markup, html};
use prost_types::Timestamp;
use refrain_api::status::Input;
use refrain_base::limits;
use refrain_formats::{labels, receipt};
use refrain_proto::v1::{
    Channel, EraseEvidenceRequest, Evidence, Identifier, Purpose, ReadEvidenceRequest, Receipt,
    SetOptOutRequest, Signal, identifier::Form,
};
use sha2::{Digest as _, Sha256};

use super::{PersonQuery, lookup::kind_noun, render};
use crate::{
    console::{
        components::{DAY, Notice, parse_day, unix_timestamp},
        titles::Titles,
        visitor::{SERVICE, Visitor},
    },
    download::download,
    fields::Fields,
};

/// Renders a download link for the receipt of a change.
pub fn receipt_link(revision: u64, receipt: Option<&Receipt>) -> Markup {
    html! {
        @if let Some(Ok(receipt)) = receipt.map(receipt::to_json) {
            p {
                (download(
                    &format!("receipt-{revision}.json"),
                    format!("{receipt:#}\n").as_bytes(),
                    "Download the receipt"
                ))
                " for your records, or send the person a confirmation."
            }
        }
    }
}

/// Returns the channels that the form offers, each with its form value.
fn channels() -> impl Iterator<Item = (&'static str, Channel)> {
    let channels = (1..).map_while(|number| Channel::try_from(number).ok());
    channels.map(|channel| (labels::short_enum_name(channel.as_str_name(), "CHANNEL_"), channel))
}

/// Returns the purposes that are ticked in a form, and those that a row's button adds.
pub fn selected_purposes(fields: &Fields) -> Vec<String> {
    [fields.all("purpose"), fields.split_list("select")].concat()
}

/// Renders the opt-out form, with the values in `entered`.
pub fn opt_out_form(
    visitor: &Visitor,
    person: &PersonQuery,
    purposes: &[Purpose],
    entered: &Fields,
) -> Markup {
    let value = |name| entered.get(name);
    let selected = if entered.has("nonce") { selected_purposes(entered) } else { Vec::new() };
    let titles = Titles::new(visitor);
    let day = |offset: i64| labels::day(&unix_timestamp(visitor.now() + offset * DAY));
    let mut random = [0; 16];
    visitor.web.parts().entropy.fill(&mut random);
    // A failed attempt may have been recorded, so its retry keeps the nonce.
    let nonce = if entered.has("nonce") { value("nonce").to_owned() } else { hex::encode(random) };
    html! {
        section aria-labelledby="record" {
            h2 #record { "Record an opt-out" }
            form #opt-out method="post" action="/console/person/opt-out" {
                (person.hidden_inputs())
                input type="hidden" name="nonce" value=(nonce);
                label { "Received by"
                    select name="channel" required {
                        option value="" { "Select a channel" }
                        @for (name, channel) in channels() {
                            option value=(name) selected[name == value("channel")] {
                                (labels::channel(channel))
                            }
                        }
                    }
                }
                label { "Ticket reference " small { "Optional. Stored encrypted." }
                    input name="reference" value=(value("reference")) maxlength="1024"
                        autocomplete="off";
                }
                label { "Date of request " small { "Leave empty for today." }
                    input type="date" name="requested_on" value=(value("requested_on"))
                        min=(day(-366)) max=(day(1));
                }
                details open[!selected.is_empty()] {
                    summary { "Choose purposes" }
                    @for purpose in purposes.iter().filter(|purpose| !purpose.essential) {
                        label class={ "tick depth-" (purpose.name.matches('.').count()) } {
                            input type="checkbox" name="purpose" value=(purpose.name)
                                checked[selected.contains(&purpose.name)];
                            (titles.text(&purpose.name))
                        }
                    }
                    div.acts {
                        button type="submit" name="what" value="ticked" { "Opt out of selected" }
                    }
                }
                div.acts {
                    button.quiet[!selected.is_empty()] type="submit" name="what" value="all" {
                        "Opt out of all"
                    }
                }
            }
        }
    }
}

/// Returns the end of the day on which a request was made, or `None` for today.
fn requested_at(fields: &Fields, now: i64) -> Result<Option<Timestamp>, Input> {
    match parse_day(fields.get("requested_on"))? {
        // The user's local date can be up to 14 hours ahead of UTC.
        Some(day) if day.seconds > now + 14 * 3_600 || day.seconds < 0 => Err(Input::TimeInvalid),
        Some(day) if day.seconds + DAY <= now => {
            Ok(Some(Timestamp { seconds: day.seconds + DAY - 1, nanos: 999_000_000 }))
        }
        Some(_) | None => Ok(None),
    }
}

pub fn erase_form(person: &PersonQuery) -> Markup {
    html! {
        details {
            summary { "Permanently erase evidence" }
            p { "This erases consent evidence and ticket references, and cannot be undone. If you \
                have the audit permission, it covers all of this person's linked identifiers. The \
                person's opt-ins stay in force without their proof, so this does not satisfy a \
                deletion request." }
            form method="post" action="/console/person/erase" {
                (person.hidden_inputs())
                button.stop type="submit" { "Erase evidence" }
            }
        }
    }
}

/// Returns a key that is the same for every submission of one form with the same values.
///
/// An opt-out with a channel is never redundant, so without a key a double click or a reload would
/// count as a second request in reports.
fn idempotency_key(fields: &Fields) -> String {
    if !fields.has("nonce") {
        return String::new();
    }
    let form: Vec<_> = fields.pairs().collect();
    hex::encode(Sha256::digest(format!("{form:?}")))
}

pub async fn submit_opt_out(visitor: Visitor, fields: Fields) -> Response {
    let person = PersonQuery::from_fields(&fields);
    let purposes =
        if fields.get("what") == "all" { vec!["*".to_owned()] } else { fields.all("purpose") };
    let response = async {
        let channel = channels().find(|(name, _)| *name == fields.get("channel"));
        let channel = match channel {
            Some((_, channel)) => channel,
            None if fields.has("reference") => Channel::Other,
            None => Channel::Unspecified,
        };
        let request = SetOptOutRequest {
            request_id: idempotency_key(&fields),
            namespace: person.namespace.clone(),
            identifiers: person.identifiers(),
            purposes: purposes.clone(),
            signal: Signal::Operator.into(),
            channel: channel.into(),
            reference: fields.get("reference").to_owned(),
            expressed_at: requested_at(&fields, visitor.now())?,
            schema_version: visitor.schema_version().await?,
            service: SERVICE.to_owned(),
            receipt: true,
            ..Default::default()
        };
        visitor.send(request).await
    };
    let notice = Notice::from_result(response.await, |response| {
        let outranked = labels::outranked_purposes(&response.outranked_purposes);
        html! {
            p {
                @if outranked.is_some() { "Recorded an earlier opt-out of " }
                @else if response.changed { "Opted out of " } @else { "Already opted out of " }
                @if purposes == ["*"] { "all non-essential purposes" }
                @else { (Titles::new(&visitor).list(&purposes)) }
                " for the " (kind_noun(&person.kind)) " " strong { (person.value) }
                "." @if outranked.is_none() { " The opt-out is now in effect." }
                @if fields.has("requested_on") {
                    " The request is dated " (fields.get("requested_on")) "."
                }
            }
            @if let Some(sentence) = &outranked { p { strong { (sentence) } } }
            (receipt_link(response.revision, response.receipt.as_ref()))
        }
    });
    render(&visitor, &fields, notice).await
}

pub async fn read_evidence(visitor: Visitor, fields: Fields) -> Response {
    let person = PersonQuery::from_fields(&fields);
    let response = async {
        let request = ReadEvidenceRequest {
            request_id: String::new(),
            namespace: person.namespace.clone(),
            // Use the subject token from the event. A person can have several identifiers, and the
            // opt-in may have been recorded under a different one than the user searched for.
            identifiers: vec![Identifier {
                r#type: fields.get("named_type").to_owned(),
                form: Some(Form::Token(fields.get("named").to_owned())),
            }],
            revision: fields.number("revision"),
            reason: fields.get("reason").to_owned(),
        };
        visitor.send(request).await
    };
    let notice = Notice::from_result(response.await, |response| {
        html! {
            p { "This text was recorded with the request. Your access has been logged." }
            (evidence_text(&response.evidence.unwrap_or_default()))
        }
    });
    render(&visitor, &fields, notice).await
}

pub fn evidence_text(evidence: &Evidence) -> Markup {
    html! {
        blockquote { @for line in evidence.statement.lines() { (line) "\n" } }
        @if !evidence.ip_address.is_empty() {
            small.more { "IP address: " (evidence.ip_address) }
        }
        @if !evidence.user_agent.is_empty() {
            small.more { "User agent: " (evidence.user_agent) }
        }
    }
}

pub async fn erase_evidence(visitor: Visitor, fields: Fields) -> Response {
    let person = PersonQuery::from_fields(&fields);
    let erased = async {
        let mut erased = 0;
        let linked = person.linked(&visitor).await?;
        let linked = linked.chunks(limits::MAX_IDENTIFIERS).map(<[_]>::to_vec);
        for identifiers in [person.identifiers()].into_iter().chain(linked) {
            loop {
                let request = EraseEvidenceRequest {
                    namespace: person.namespace.clone(),
                    identifiers: identifiers.clone(),
                    ..Default::default()
                };
                let response = visitor.send(request).await?;
                erased += response.erased;
                if response.remaining == 0 || response.erased == 0 {
                    break;
                }
            }
        }
        Ok(erased)
    };
    let notice = Notice::from_result(erased.await, |erased: u64| match erased {
        0 => html! { p { "No evidence to erase." } },
        count => html! {
            p { "Permanently erased the evidence for " (labels::pluralize(count, "request")) "." }
            p { "The person's opt-ins stay in force, and can no longer be proven." }
        },
    });
    render(&visitor, &fields, notice).await
}
