//! One row per purpose: the decision, its explanation, and the buttons that change it.

use maud::{Markup, html};
use refrain_api::{calls::check::Explained, status::Failure};
use refrain_domain::{Decision, Reason, Rejection};
use refrain_formats::labels::{self, ExplainedCheck};
use refrain_proto::v1::{
    ExplainRequest, GetPreferencesResponse, SetOptInRequest, SetOptOutRequest,
};

use super::{LOOK_UP, NAV_ITEM, PersonQuery, linked::Linked};
use crate::console::{
    components::table,
    titles::Titles,
    visitor::{SERVICE, Visitor},
};

/// Returns the explanation of each purpose, with the essential ones last.
pub async fn load(visitor: &Visitor, person: &PersonQuery) -> Result<Vec<Explained>, Failure> {
    let mut identifiers = person.identifiers();
    if let Some(group) = &person.group {
        let why = "this namespace has no such group type; look up the person without a group";
        group.is_group(visitor).ok_or(Rejection::IdentifierInvalid { why })?;
        identifiers.extend(group.identifiers());
    }
    let request = ExplainRequest {
        namespace: person.namespace.clone(),
        identifiers,
        purpose: "*".to_owned(),
        schema_version: visitor.schema_version().await?,
        ..Default::default()
    };
    let mut all = visitor.web.explain_all(visitor.call(LOOK_UP)?, request).await?;
    all.sort_by_key(|one| one.verdict.reason == Reason::Essential);
    Ok(all)
}

pub struct Rows<'a> {
    pub visitor: &'a Visitor,
    pub person: &'a PersonQuery,
    pub preferences: &'a GetPreferencesResponse,
    pub linked: &'a Linked,
    pub titles: &'a Titles,
}

impl Rows<'_> {
    pub fn render(&self, explained: Vec<Explained>) -> Markup {
        let rows = explained.into_iter().map(|one| {
            let name = one.purpose.as_str();
            let is_allowed = one.verdict.decision == Decision::Allow;
            let mut decisions = self.preferences.decisions.iter();
            let depends_on_region = one.verdict.reason == Reason::DefaultDeny
                && decisions.any(|own| own.purpose == name && own.depends_on_region);
            vec![
                html! {
                    div class={ "depth-" (name.matches('.').count()) } { (self.titles.list([name])) }
                },
                html! {
                    @if is_allowed { span.yes { "Yes" } }
                    @else if depends_on_region { span.warn { "Depends on region" } }
                    @else { span.no { "No" } }
                },
                self.explanation(&one),
                self.buttons(&one),
            ]
        });
        html! {
            // Pressing Enter in a field activates the form's first button. These prevent that.
            button hidden disabled form="opt-out" {}
            button hidden disabled form="opt-in" {}
            div #decisions { (table("Decisions", &["Purpose", "Allowed", "Why", "Change"], rows)) }
        }
    }

    fn explanation(&self, one: &Explained) -> Markup {
        let purpose = one.purpose.as_str();
        let mut explanation = one.explanation.clone();
        // Omit a remedy that repeats the row's button, and the console's own service name.
        explanation.remedy.take_if(|remedy| remedy.purposes == [purpose]);
        if let Some(statement) = explanation.statement.as_mut().filter(|one| one.service == SERVICE)
        {
            statement.service.clear();
        }
        let title = |name: &str| self.titles.text(name);
        let mut types = vec![&*self.person.kind];
        types.extend(self.person.group.iter().map(|group| &*group.kind));
        let check = ExplainedCheck { purpose, types: &types, title: &title };
        let sentences = check.sentences(&explanation);
        let mut decisions = self.preferences.decisions.iter();
        let ask_again_at =
            decisions.find(|own| own.purpose == purpose).and_then(|own| own.ask_again_at);
        html! {
            @if let Some((first, rest)) = sentences.split_first() {
                (first)
                small.more {
                    (rest.join(" "))
                    @if let Some(at) = ask_again_at {
                        " Do not ask for consent before " (labels::day(&at)) "."
                    }
                }
            }
            (self.linked.difference(purpose, self.person))
        }
    }

    /// Renders buttons that reload the page with the purpose selected in one of its forms. They
    /// submit that form, so that it keeps its values.
    fn buttons(&self, one: &Explained) -> Markup {
        // The second identifier is the group, which the page's forms cannot change.
        if one.explanation.identifier == Some(1) {
            return html! {};
        }
        let (visitor, namespace) = (self.visitor, &self.person.namespace);
        let name = one.purpose.as_str();
        let title = self.titles.text(name);
        let is_allowed = one.verdict.decision == Decision::Allow;
        let can_opt_out = !matches!(one.verdict.reason, Reason::Essential | Reason::OptedOut)
            || one.verdict.refused_part.is_some();
        let consent = match &one.explanation.remedy {
            Some(remedy) if !is_allowed => Some(remedy.purposes.join(" ")),
            _ => self.linked.denied.iter().find(|denied| *denied == name).cloned(),
        };
        html! {
            @if let Some(purposes) = consent && visitor.may_in::<SetOptInRequest>(namespace) {
                button.quiet type="submit" form="opt-in" formaction={ (NAV_ITEM.path) "#consent" }
                    formnovalidate name="select" value=(purposes)
                    aria-label={ "Record consent to " (title) } { "Record consent" }
            }
            @if can_opt_out && visitor.may_in::<SetOptOutRequest>(namespace) {
                button.quiet type="submit" form="opt-out" formaction={ (NAV_ITEM.path) "#record" }
                    formnovalidate name="select" value=(name)
                    aria-label={ "Opt out of " (title) } { "Opt out" }
            }
        }
    }
}
