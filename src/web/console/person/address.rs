//! Adding or replacing an address: a preview, and then an identifier link.
//!
//! A replaced address stays linked, because [unlinking](super::unlink) needs a second approver.

use std::collections::HashSet;

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_auth::Permission;
use refrain_formats::labels;
use refrain_proto::v1::{Decision, GetPreferencesResponse, LinkIdentifiersRequest, Reason};

use super::{
    PersonQuery,
    decisions::{Choice, ChoiceKind, has_record, is_opted_out, topmost},
    identifiers::Identifiers,
    lookup::{KINDS, infer_kind, kind_noun, looks_like_name},
    other_namespaces, region, render_person,
    request_dates::RequestDates,
    typos,
};
use crate::{
    console::{
        components::{Notice, error_message, names},
        titles::Titles,
        visitor::Visitor,
    },
    fields::Fields,
};

pub const PATH: &str = "/console/person/address";

/// Renders the form, with the values in `entered`.
pub fn form(person: &PersonQuery, entered: &Fields) -> Markup {
    let chosen = entered.get("new_type");
    html! {
        details open[entered.has("new")] {
            summary { "Add or replace an address" }
            p { "Use this when the person has a new or additional email address, phone number or \
                account, so that their opt-outs cover it. A preview comes first." }
            form.row method="post" action=(PATH) {
                (person.hidden_inputs())
                label.wide { "New address"
                    input name="new" value=(entered.get("new")) required
                        maxlength="512" autocomplete="off" spellcheck="false";
                }
                label { "Address type"
                    select name="new_type" {
                        option value="" { "Automatic" }
                        @for (kind, caption) in KINDS {
                            @if kind != "device" && kind != "ctv" {
                                option value=(kind) selected[kind == chosen] { (caption) }
                            }
                        }
                    }
                }
                button.quiet type="submit" { "Preview change" }
            }
        }
    }
}

/// Previews the change, or makes it if the form comes from a preview.
pub async fn submit(visitor: Visitor, fields: Fields) -> Response {
    let old = PersonQuery::from_fields(&fields);
    let new = PersonQuery {
        namespace: old.namespace.clone(),
        kind: match fields.get("new_type") {
            "" => infer_kind(fields.get("new")).to_owned(),
            kind => kind.to_owned(),
        },
        value: fields.get("new").to_owned(),
        group: None,
    };
    let change = AddressChange { visitor: &visitor, old: &old, new: &new };
    let notice = change.handle(&fields).await.unwrap_or_else(Notice::Failed);
    let is_linked = matches!(notice, Notice::Success(_));
    let shown = if is_linked { &new } else { &old };
    render_person(&visitor, shown, &fields, notice).await
}

struct AddressChange<'a> {
    visitor: &'a Visitor,
    old: &'a PersonQuery,
    new: &'a PersonQuery,
}

impl AddressChange<'_> {
    async fn handle(&self, fields: &Fields) -> Result<Notice, Failure> {
        let Self { visitor, old, new } = *self;
        visitor.require_all_purposes(Permission::OptOut, &old.namespace)?;
        if new.kind.is_empty() {
            return Ok(Notice::Preview(html! {
                p { "Nothing has changed. Select the address type under "
                    a href="#more" { "Other actions" } ", and preview the change again." }
            }));
        }
        let (preferences, new_choices) = new.preferences(visitor).await?;
        let known = Identifiers::load(visitor, old).await?;
        let added = Identifiers::load(visitor, new).await?;
        if known.is_same_as(&added) {
            return Ok(Notice::Preview(html! {
                p { "Nothing has changed, because this is the address that you looked up." }
            }));
        }
        // The confirmation repeats this check, because the address may have gained a record.
        let is_linked = known.is_linked_to(&added);
        // A link also applies in the child namespaces.
        let (elsewhere, _) = other_namespaces::search(visitor, new, Some(old)).await?;
        let children = elsewhere.into_iter().filter(|found| found.is_child);
        let children: Vec<_> = children.map(|found| found.name).collect();
        let is_in_use = !children.is_empty()
            || !is_linked && (has_record(&preferences) || added.linked_count() > 0);
        let (old_preferences, old_choices) = old.preferences(visitor).await?;
        // The new address keeps a region of its own.
        let region =
            if preferences.regions.is_empty() { old_preferences.regions.first() } else { None };
        if fields.has("confirmed") && (!is_in_use || fields.has("same_person")) {
            return self.link(region).await.map(Notice::Success);
        }
        let events = RequestDates::load(visitor, old, &old_preferences).await?;
        let (erased, old_choices): (Vec<_>, Vec<_>) =
            old_choices.into_iter().partition(|choice| events.is_erasure(choice));
        let inferred = infer_kind(&new.value);
        let suggestion = typos::suggestion(&new.value).filter(|_| new.kind == "email");
        Ok(Notice::Preview(html! {
            p {
                strong { "Nothing has changed yet. " }
                "The " (kind_noun(&new.kind)) " " strong { (new.value) }
                @if is_linked { " is already" } @else { " will be" } " linked to " (old.value) "."
            }
            @if let Some(suggestion) = suggestion {
                p { strong { "The domain may be mistyped. " } "Did you mean " (suggestion) "?" }
            }
            @if looks_like_name(&new.value) { p { strong { "This looks like a name." } } }
            @if !inferred.is_empty() && inferred != new.kind {
                p.notice.warning {
                    strong { "The type may be wrong. " } "This link will not cover the "
                    (kind_noun(inferred)) " " (new.value) "."
                }
            }
            (self.consequences(&old_choices, region))
            @if !erased.is_empty() {
                p.notice.warning { "This person was erased, and that opt-out will not carry over. \
                    Look up the new address and record an opt-out for it instead." }
            }
            (self.lost_restrictions(&old_preferences, &preferences))
            form method="post" action=(PATH) {
                (old.hidden_inputs())
                input type="hidden" name="new" value=(new.value);
                input type="hidden" name="new_type" value=(new.kind);
                @if is_in_use {
                    (self.in_use_warning(&new_choices, added.linked_count(), &children))
                }
                button type="submit" name="confirmed" value="yes" { "Link address" }
            }
        }))
    }

    fn consequences(&self, old_choices: &[Choice], region: Option<&String>) -> Markup {
        let opted_out = topmost(old_choices, ChoiceKind::OptOut);
        html! {
            ul {
                li {
                    @if !opted_out.is_empty() {
                        "Opt-outs to carry over: "
                        (Titles::new(self.visitor).list(opted_out)) ". "
                    }
                    "A future opt-out recorded in " (names([&self.old.namespace]))
                    " for either address will apply to both. One recorded in an unrelated \
                     namespace may cover only one address, unless you link them there too."
                }
                li { "Consent does not carry over. Record it for the new address if the person \
                    gives it." }
                li { "Region to carry over: " (region.map_or("none", String::as_str)) "." }
                li { (self.old_address_note()) }
                li { "The result lists the namespaces in which you need to repeat the link." }
                li { "Removing the link later needs a second person's approval." }
            }
        }
    }

    /// Warns about purposes that are denied without an opt-out, and allowed for the new address.
    fn lost_restrictions(
        &self,
        old: &GetPreferencesResponse,
        new: &GetPreferencesResponse,
    ) -> Markup {
        let denied: HashSet<_> = old
            .decisions
            .iter()
            .filter(|old| old.decision() != Decision::Allow && !is_opted_out(old))
            .map(|old| &old.purpose)
            .collect();
        let lost: Vec<_> = new
            .decisions
            .iter()
            .filter(|new| new.reason() == Reason::DefaultAllow && denied.contains(&new.purpose))
            .map(|new| &new.purpose)
            .collect();
        html! {
            @if !lost.is_empty() {
                p.notice.warning {
                    strong { "Blocked for the old address, but allowed for the new one: " }
                    (Titles::new(self.visitor).list(lost))
                    ". A link does not replace a stored region, or copy consent that has ended or \
                     is unconfirmed. To keep these blocked, record an opt-out for the new address."
                }
            }
        }
    }

    fn old_address_note(&self) -> Markup {
        html! {
            (self.old.value) " stays on record with its opt-outs and any consent. If the new \
            address replaces it, also change it in the systems that send your messages. If it may \
            pass to someone else, look it up and unlink it, keeping the opt-outs."
        }
    }

    fn in_use_warning(&self, choices: &[Choice], linked: usize, children: &[String]) -> Markup {
        let titles = Titles::new(self.visitor);
        let opted_out = topmost(choices, ChoiceKind::OptOut);
        let opted_in = topmost(choices, ChoiceKind::OptIn);
        html! {
            div.notice.warning {
                p {
                    strong { "The new address already has a record. " }
                    "It may belong to someone else. "
                    @if self.old.kind == "phone" || self.new.kind == "phone" {
                        "Linking lets opt-outs pass between both records."
                    } @else {
                        "Linking treats both records as one person."
                    }
                    @if linked > 0 {
                        " This includes its "
                        (labels::pluralize(linked as u64, "linked identifier")) "."
                    }
                }
                @if !opted_out.is_empty() {
                    p { "It is opted out of " (titles.list(opted_out)) ". This will also apply to "
                        (self.old.value) ", unless that address has newer consent." }
                }
                @if !opted_in.is_empty() {
                    p { "It keeps its consent wherever that is newer than the opt-out: "
                        (titles.list(opted_in)) "." }
                }
                @if !children.is_empty() { p { "It has a record in " (names(children)) "." } }
                label.tick {
                    input type="checkbox" name="same_person" value="yes" required;
                    "Both records belong to the same person"
                }
            }
        }
    }

    async fn link(&self, region: Option<&String>) -> Result<Markup, Failure> {
        let Self { visitor, old, new } = *self;
        let request = LinkIdentifiersRequest {
            request_id: String::new(),
            namespace: old.namespace.clone(),
            identifiers: [old.identifiers(), new.identifiers()].concat(),
            region: String::new(),
        };
        let response = visitor.send(request).await?;
        // The link must succeed even if the user or the cluster cannot store the region.
        let region_failure = match region {
            Some(region) => region::store(visitor, new, region).await.err(),
            None => None,
        };
        let carried_over = self.verify().await.unwrap_or_else(|_| {
            html! { p { strong { "The opt-outs could not be verified. Look up both addresses." } } }
        });
        Ok(html! {
            p {
                "The " (kind_noun(&new.kind)) " " strong { (new.value) }
                @if response.changed { " is now" } @else { " was already" }
                " linked to " (old.value) ". Consent was not copied."
            }
            (carried_over)
            @if let Some(failure) = &region_failure {
                div.notice.warning {
                    strong { "The region was not copied." } (error_message(failure))
                }
            }
            @if response.joined_accounts {
                p { strong { "This joined two accounts, which now share their opt-outs." } }
            }
            p { (self.old_address_note()) }
        })
    }

    /// Reports whether the opt-outs carried over. Not every kind of opt-out follows a link.
    async fn verify(&self) -> Result<Markup, Failure> {
        let (old, mut choices) = self.old.preferences(self.visitor).await?;
        let (new, new_choices) = self.new.preferences(self.visitor).await?;
        let (unlinked, skipped) =
            other_namespaces::search(self.visitor, self.old, Some(self.new)).await?;
        let has_opt_outs = choices.iter().any(is_opt_out);
        choices = uncovered(choices, &new_choices);
        let missing = topmost(&choices, ChoiceKind::OptOut);
        let children = self.uncovered_children().await?;
        Ok(html! {
            @if !missing.is_empty() {
                div.notice.warning {
                    strong { "These opt-outs did not carry over: " }
                    (Titles::new(self.visitor).list(missing))
                    ". The new address has newer consent, or the opt-out came from an erasure or a \
                     hashed phone list. If the person still objects, record an opt-out below."
                }
            } @else if has_opt_outs {
                p { "In " (names([&self.old.namespace]))
                    ", all of the person's opt-outs apply to the new address." }
            }
            @if !children.is_empty() {
                p.notice.warning {
                    "Some opt-outs did not carry over in " (names(&children))
                    ". Compare both addresses there, and record the opt-outs that still apply."
                }
            }
            (self.lost_restrictions(&old, &new))
            @if !unlinked.is_empty() {
                p.notice.warning {
                    "Repeat this change in " (names(unlinked.iter().map(|found| &found.name)))
                    ", where the old address also has a record."
                }
            }
            @if skipped > 0 {
                p { "Not checked: " (labels::pluralize(skipped, "other namespace")) "." }
            }
        })
    }

    /// Returns the visible children in which the new address lacks an opt-out of the old one.
    async fn uncovered_children(&self) -> Result<Vec<String>, Failure> {
        let (records, _) = other_namespaces::search(self.visitor, self.old, None).await?;
        let mut children = Vec::new();
        for child in records.into_iter().filter(|found| found.is_child) {
            let [old, new] = [self.old, self.new].map(|person| PersonQuery {
                namespace: child.name.clone(),
                kind: person.kind.clone(),
                value: person.value.clone(),
                group: None,
            });
            let (_, old) = old.preferences(self.visitor).await?;
            let (_, new) = new.preferences(self.visitor).await?;
            if uncovered(old, &new).iter().any(is_opt_out) {
                children.push(child.name);
            }
        }
        Ok(children)
    }
}

fn is_opt_out(choice: &Choice) -> bool {
    choice.kind == ChoiceKind::OptOut
}

/// Returns the choices in `old` whose purpose has no opt-out in `new`.
fn uncovered(mut old: Vec<Choice>, new: &[Choice]) -> Vec<Choice> {
    let covered = new.iter().filter(|choice| is_opt_out(choice));
    let covered: HashSet<_> = covered.map(|choice| &choice.purpose).collect();
    old.retain(|choice| !covered.contains(&choice.purpose));
    old
}
