//! Renders a person's preferences as toggle switches, and builds the consent that is recorded when
//! a switch is turned on.

use std::collections::BTreeMap;

use maud::{Markup, html};
use refrain_base::limits;
use refrain_domain::{PurposeName, RequestId};
use refrain_proto::v1::{Decision, GetPreferencesResponse, Reason};
use sha2::{Digest as _, Sha256};

use super::context::PageContext;

pub struct Switches {
    /// Sorted by name, so that child purposes follow their parent.
    items: Vec<Switch>,
    /// Descriptions of the essential purposes, which have no switch.
    essential: Vec<String>,
    last_revision: u64,
    request_id: RequestId,
}

struct Switch {
    name: String,
    title: String,
    description: String,
    consent_text: String,
    allowed: bool,
    /// Whether this purpose is denied by default but has region-specific defaults. If so, a check
    /// that specifies the person's region might return ALLOW.
    by_region: bool,
}

/// The opt-in that is recorded when a switch is turned on.
pub struct Consent {
    pub purposes: Vec<String>,
    pub text: String,
    /// The text shown to the person, which is stored as evidence.
    pub statement: String,
}

impl Switches {
    /// Builds the switches from `preferences`, which has one response for each of the person's
    /// identifiers.
    pub fn new(
        ctx: &PageContext,
        preferences: &[GetPreferencesResponse],
        request_id: RequestId,
    ) -> Self {
        let mut decisions = BTreeMap::<&str, Vec<_>>::new();
        for decision in preferences.iter().flat_map(|response| &response.decisions) {
            decisions
                .entry(&decision.purpose)
                .or_default()
                .push(decision);
        }
        let registry = ctx.web.authority().registry();
        let (mut switches, mut essential) = (Vec::new(), Vec::new());
        for (name, decisions) in decisions {
            let Some(purpose) = PurposeName::parse(name)
                .ok()
                .and_then(|parsed| registry.get(&parsed))
            else {
                continue;
            };
            let description = ctx.describe_purpose(name, &purpose.description);
            if purpose.essential {
                essential.push(description);
            } else {
                switches.push(Switch {
                    name: name.to_owned(),
                    title: ctx.pages().purpose_title(&ctx.language, name),
                    description,
                    consent_text: purpose.consent_text.clone(),
                    allowed: decisions
                        .iter()
                        .any(|decision| decision.decision() == Decision::Allow),
                    by_region: !purpose.regions.is_empty()
                        && decisions
                            .iter()
                            .any(|decision| decision.reason() == Reason::DefaultDeny),
                });
            }
        }
        let last_revision = preferences
            .iter()
            .map(|response| response.last_revision)
            .max()
            .unwrap_or_default();
        Self {
            items: switches,
            essential,
            last_revision,
            request_id,
        }
    }

    /// Returns whether the submitted form was rendered with the current wording and revision.
    pub fn match_submitted_form(&self, ctx: &PageContext) -> bool {
        let form = &ctx.form;
        form.get("shown") == self.digest(ctx) && form.number("last_revision") == self.last_revision
    }

    /// Returns the switch for a purpose, followed by those of its descendants.
    fn group<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Switch> {
        let first = self
            .items
            .binary_search_by(|switch| switch.name.as_str().cmp(name));
        self.items
            .iter()
            .skip(first.unwrap_or(usize::MAX))
            .take_while(move |switch| {
                switch
                    .name
                    .strip_prefix(name)
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            })
    }

    /// Returns a hash of the displayed text, which the form sends back on submission. Consent
    /// evidence must quote exactly the text that the person saw, so a form with an outdated hash is
    /// rejected.
    fn digest(&self, ctx: &PageContext) -> String {
        let texts = self.items.iter().map(|switch| {
            (
                &switch.name,
                &switch.title,
                &switch.description,
                &switch.consent_text,
            )
        });
        let displayed = format!("{} {:?}", heading(ctx), texts.collect::<Vec<_>>());
        hex::encode(&Sha256::digest(displayed)[..16])
    }

    /// Builds the opt-in for a purpose, or returns `None` if the purpose has no switch.
    ///
    /// Opting in to a parent purpose does not revoke opt-outs of its descendants, so the opt-in
    /// lists each descendant explicitly. Descendants that have a different consent text or would
    /// exceed the request limits are left out.
    pub fn consent(&self, ctx: &PageContext, name: &str) -> Option<Consent> {
        let mut consent = Consent {
            purposes: Vec::new(),
            text: String::new(),
            statement: heading(ctx),
        };
        for switch in self.group(name).take(limits::MAX_PURPOSES_PER_REQUEST) {
            let line = format!(
                "\n{} ({}): {}",
                switch.name, switch.title, switch.description
            );
            let fits = consent.statement.len() + line.len() <= limits::MAX_EVIDENCE_STATEMENT_BYTES;
            let text = &switch.consent_text;
            let same_text = text.is_empty() || consent.text.is_empty() || *text == consent.text;
            if consent.purposes.is_empty() || (fits && same_text) {
                consent.purposes.push(switch.name.clone());
                consent.statement += &line;
                if !text.is_empty() {
                    consent.text.clone_from(text);
                }
            }
        }
        (!consent.purposes.is_empty()).then_some(consent)
    }

    /// Renders the switches. `pressed` is the name of the switch that the person just toggled. That
    /// switch keeps the focus, and `notice` appears below it. If no switch matches `pressed`, the
    /// notice appears at the top.
    pub fn form(&self, ctx: &PageContext, pressed: &str, notice: &Markup) -> Markup {
        html! {
            form method="post" action={ "?lang=" (ctx.language) } {
                input type="hidden" name="last_revision" value=(self.last_revision);
                input type="hidden" name="request_id" value=(self.request_id);
                input type="hidden" name="shown" value=(self.digest(ctx));
                button type="submit" name="off" value="*" { (ctx.text("all_off")) }
                @if self.group(pressed).next().is_none() { (notice) }
                p.note { (ctx.text(if ctx.for_site { "only_off" } else { "consent" })) }
                ul.switches {
                    @for switch in &self.items {
                        // Show a switch as off only if the purpose and all its descendants are
                        // denied.
                        @let on = self.group(&switch.name).any(|member| member.allowed);
                        li.part[switch.name.contains('.')] {
                            button type="submit" role="switch" aria-checked=(on)
                                name=(if on { "off" } else { "on" }) value=(switch.name)
                                disabled[ctx.for_site && !on]
                                autofocus[switch.name == pressed && !ctx.for_site] {
                                span {
                                    strong { (switch.title) }
                                    @if switch.description != switch.name {
                                        " " span { (switch.description) }
                                    }
                                }
                                small aria-hidden="true" {
                                    (ctx.text(if on { "on" } else { "off" }))
                                }
                            }
                            @if switch.by_region && !on {
                                p.said {
                                    (ctx.text("by_region"))
                                    button.quiet type="submit" name="off" value=(switch.name) {
                                        (ctx.text("by_region_button"))
                                    }
                                }
                            }
                            @if switch.name == pressed { (notice) }
                        }
                    }
                }
            }
            @if !self.essential.is_empty() {
                details {
                    summary { (ctx.text("always")) }
                    ul { @for description in &self.essential { li { (description) } } }
                }
            }
        }
    }
}

fn heading(ctx: &PageContext) -> String {
    let displayed = [
        &ctx.brand().name,
        ctx.text("choices_title"),
        ctx.text("choices"),
        ctx.text("consent"),
    ];
    format!(
        "The person turned on a switch in the preference center, which showed this text \
         (language `{}`):\n{}",
        ctx.language,
        displayed.join("\n").trim_start()
    )
}
