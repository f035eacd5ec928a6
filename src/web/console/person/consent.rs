//! The form with which staff record a person's consent.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::{
    convert::responses,
    status::{Failure, Input},
};
use refrain_base::clock;
use refrain_formats::labels;
use refrain_proto::v1::{
    Decision, Evidence, GetPreferencesResponse, Purpose, Reason, SetOptInRequest, SetOptInResponse,
    Signal,
};

use super::{
    PersonQuery,
    actions::{receipt_link, selected_purposes},
    linked,
    lookup::kind_noun,
    render,
};
use crate::{
    console::{
        components::{Notice, error_message},
        titles::Titles,
        visitor::{SERVICE, Visitor},
    },
    fields::Fields,
};

pub const PATH: &str = "/console/person/opt-in";

/// Renders the form. It is open and keeps its values if `entered` comes from it.
pub fn form(
    visitor: &Visitor,
    person: &PersonQuery,
    preferences: &GetPreferencesResponse,
    (purposes, linked): (&[Purpose], &linked::Linked),
    entered: &Fields,
) -> Markup {
    let denied = denied(preferences, linked);
    if denied.is_empty() {
        return html! {};
    }
    let texts = purposes.iter().filter(|purpose| !purpose.consent_text.is_empty());
    let mut texts: Vec<&str> = texts.map(|purpose| purpose.consent_text.as_str()).collect();
    texts.sort_unstable();
    texts.dedup();
    let titles = Titles::new(visitor);
    let is_open = entered.has("last_revision");
    let selected = if is_open { selected_purposes(entered) } else { Vec::new() };
    let chosen_text = match entered.get("consent_text") {
        "" if entered.has("select") => purposes
            .iter()
            .find(|one| selected.contains(&one.name) && !one.consent_text.is_empty())
            .map_or("", |one| &one.consent_text),
        text => text,
    };
    // Use the time at which the form was first shown as the consent time, so that resubmitting it
    // does not make the consent appear newer.
    let shown_at = match entered.get("shown_at") {
        earlier if !earlier.is_empty() && !entered.has("select") => earlier.to_owned(),
        _ => responses::timestamp(visitor.web.parts().clock.now()).to_string(),
    };
    html! {
        details #consent open[is_open] {
            summary {
                @if person.is_group(visitor) { "Opt this group in" } @else { "Opt this person in" }
            }
            form #opt-in method="post" action=(PATH) {
                (person.hidden_inputs())
                // If the user resubmits this form later, `last_revision` keeps the opt-in from
                // revoking an opt-out made after the page was rendered.
                input type="hidden" name="last_revision" value=(preferences.last_revision);
                input type="hidden" name="seen" value=(preferences.revision);
                fieldset.choices {
                    legend { "Purposes" }
                    @for purpose in denied {
                        label.tick {
                            input type="checkbox" name="purpose" value=(purpose)
                                checked[selected.contains(purpose)];
                            (titles.text(purpose))
                        }
                    }
                }
                (linked.inputs(person, entered))
                label { "Evidence of consent"
                    small { "Describe the consent text that was shown to the person and how \
                        they gave consent (up to about 600 words). The description is stored \
                        in encrypted form." }
                    textarea name="statement" required maxlength="4096" { (entered.get("statement")) }
                }
                label.tick {
                    input type="checkbox" name="shown_at" value=(shown_at)
                        checked[entered.has("shown_at")];
                    "The person is giving consent now"
                }
                label { "Or enter the time of consent (UTC)"
                    small { "Opt-outs made after this time remain in effect." }
                    input type="datetime-local" name="said_at" value=(entered.get("said_at"));
                }
                @if !texts.is_empty() {
                    label { "Consent text version"
                        select name="consent_text" {
                            option value="" { "None" }
                            @for text in texts {
                                option selected[text == chosen_text] { (text) }
                            }
                        }
                    }
                }
                button type="submit" { "Record consent" }
            }
        }
    }
}

/// Returns the purposes that are denied for the identifier, alone or together with a linked one.
fn denied<'a>(own: &'a GetPreferencesResponse, linked: &linked::Linked) -> Vec<&'a String> {
    let all = own.decisions.iter();
    all.filter(|one| one.decision() != Decision::Allow || linked.denied.contains(&one.purpose))
        .map(|one| &one.purpose)
        .collect()
}

pub async fn submit(visitor: Visitor, fields: Fields) -> Response {
    let person = PersonQuery::from_fields(&fields);
    if fields.has("shown_at") && fields.has("said_at") {
        let message = html! {
            p { "Nothing was recorded. Either say that the person is giving consent now, or enter \
                 an earlier time, but not both." }
        };
        return render(&visitor, &fields, Notice::Warning(message)).await;
    }
    let notice = match record(&visitor, &person, &fields).await {
        Ok(response) => outcome(&visitor, &person, &fields.all("purpose"), &response).await,
        Err(failure) => Notice::Failed(failure),
    };
    render(&visitor, &fields, notice).await
}

async fn record(
    visitor: &Visitor,
    person: &PersonQuery,
    fields: &Fields,
) -> Result<SetOptInResponse, Failure> {
    let expressed_at = match fields.get("said_at") {
        "" if fields.has("shown_at") => Some(clock::moment(fields.get("shown_at"))),
        "" => None,
        // Browsers omit the seconds when they are zero.
        at if at.len() == 16 => Some(clock::moment(&format!("{at}:00Z"))),
        at => Some(clock::moment(&format!("{at}Z"))),
    };
    let expressed_at = expressed_at.map(|parsed| parsed.ok_or(Input::TimeInvalid));
    let mut request = SetOptInRequest {
        namespace: person.namespace.clone(),
        identifiers: person.identifiers(),
        purposes: fields.all("purpose"),
        schema_version: visitor.schema_version().await?,
        service: SERVICE.to_owned(),
        receipt: true,
        evidence: Some(Evidence {
            statement: fields.get("statement").to_owned(),
            ..Evidence::default()
        }),
        signal: Signal::Operator.into(),
        if_last_revision: Some(fields.number("last_revision")),
        expressed_at: expressed_at.transpose()?,
        consent_text: fields.get("consent_text").to_owned(),
        ..Default::default()
    };
    linked::include(visitor, fields, &mut request).await?;
    visitor.send(request).await
}

/// Reads the decisions again, and reports success only if the purposes are now allowed.
async fn outcome(
    visitor: &Visitor,
    person: &PersonQuery,
    purposes: &[String],
    response: &SetOptInResponse,
) -> Notice {
    let still_denied = async {
        let (mut own, _) = person.preferences(visitor).await?;
        // A group's opt-in only revokes its opt-out.
        if person.is_group(visitor) {
            own.decisions.retain(|one| one.reason() != Reason::DefaultDeny);
        }
        let with_linked = linked::load(visitor, person, &own).await?.denied;
        let alone = denied(&own, &linked::Linked::default());
        let alone: Vec<_> = purposes.iter().filter(|name| alone.contains(name)).collect();
        Ok((alone, purposes.iter().any(|name| with_linked.contains(name))))
    };
    let titles = Titles::new(visitor);
    let details = html! {
        @for sentence in labels::remaining_opt_outs(&response.remaining_opt_outs) {
            p { (sentence) }
        }
        (receipt_link(response.revision, response.receipt.as_ref()))
    };
    match still_denied.await {
        Ok((denied, _)) if !denied.is_empty() => Notice::Warning(html! {
            p {
                "The consent was recorded, but "
                strong { "checks are still denied for " (titles.list(denied)) }
                ". The table below shows the reason."
            }
            (details)
        }),
        Ok((_, true)) => Notice::Warning(html! {
            p {
                "The consent to " (titles.list(purposes)) " is in effect for this "
                (kind_noun(&person.kind)) " alone. "
                strong { "Checks of a linked identifier are still denied." }
                " If that identifier is this person's too, record the consent again and include it."
            }
            (details)
        }),
        Ok((_, false)) => {
            Notice::Success(html! { p { "Opted in to " (titles.list(purposes)) "." } (details) })
        }
        Err(failure) => Notice::Warning(html! {
            p { "The consent was recorded, but its effect could not be read." }
            (error_message(&failure)) (details)
        }),
    }
}
