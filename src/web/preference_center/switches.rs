//! Renders a person's preferences as toggle switches, and builds the consent that is recorded when
//! a switch is turned on.

use maud::{Markup, html};
use refrain_base::{limits, purpose_tree};
use refrain_domain::{Purpose, RequestId};
use sha2::{Digest as _, Sha256};

use super::{
    context::PageContext,
    decisions::{Decisions, Position, Status},
    outline,
};

pub struct Switches {
    /// In display order, in which child purposes follow their parent.
    items: Vec<Switch>,
    /// Descriptions of the essential purposes, which have no switch.
    essential: Vec<String>,
    /// Whether to state that everything is off, which switches cannot show for hidden purposes.
    is_all_off: bool,
    last_revision: u64,
    /// `None` in a preview.
    request_id: Option<RequestId>,
}

struct Switch {
    name: String,
    title: String,
    description: String,
    consent_text: String,
    depth: usize,
    /// Whether an opt-in would also apply to a hidden descendant. If so, the purpose is only a
    /// heading for its shown descendants. Without any, it has a switch that only turns off.
    covers_hidden: bool,
    status: Status,
}

/// The opt-in that is recorded when a switch is turned on.
pub struct Consent {
    pub purposes: Vec<String>,
    pub text: String,
    /// The text shown to the person, which is stored as evidence.
    pub statement: String,
}

impl Switches {
    pub fn new(ctx: &PageContext, decisions: &Decisions, request_id: RequestId) -> Self {
        Self {
            last_revision: decisions.last_revision,
            request_id: Some(request_id),
            ..Self::build(ctx, |purpose| decisions.purposes.get(&purpose.name).cloned())
        }
    }

    /// Builds the switches of a person without preferences.
    pub fn defaults(ctx: &PageContext) -> Self {
        Self::build(ctx, |purpose| Some(Status::by_default(purpose)))
    }

    fn build(ctx: &PageContext, decide: impl Fn(&Purpose) -> Option<Status>) -> Self {
        let registry = ctx.web.authority().registry();
        let listed = ctx.pages().shown(&ctx.namespace);
        let hidden = ctx.pages().hidden(&ctx.namespace);
        let (mut items, mut essential) = (Vec::new(), Vec::new());
        for entry in outline::entries(&registry, listed.as_deref(), &hidden) {
            let (purpose, name) = (entry.purpose, entry.purpose.name.as_str());
            let Some(status) = decide(purpose) else {
                continue;
            };
            let description = ctx.describe_purpose(name, &purpose.description);
            if purpose.essential {
                essential.push(description);
            } else {
                let key = ctx.pages().title_key(&registry, &ctx.language, name);
                items.push(Switch {
                    name: name.to_owned(),
                    title: ctx.pages().purpose_title(&ctx.language, &key),
                    description,
                    consent_text: purpose.consent_text.clone(),
                    depth: entry.depth,
                    covers_hidden: entry.covers_hidden,
                    status,
                });
            }
        }
        let is_off = |purpose| decide(purpose).is_some_and(|one| one.position == Position::Off);
        Self {
            items,
            essential,
            is_all_off: (listed.is_some() || !hidden.is_empty())
                && registry.purposes().all(|purpose| purpose.essential || is_off(purpose)),
            last_revision: 0,
            request_id: None,
        }
    }

    /// Returns whether the submitted form was rendered with the current wording and revision.
    pub fn match_submitted_form(&self, ctx: &PageContext) -> bool {
        let form = &ctx.form;
        form.get("shown") == self.digest(ctx) && form.number("last_revision") == self.last_revision
    }

    /// Returns whether a purpose has a switch, and it and those of its descendants are on.
    pub fn is_on(&self, name: &str) -> bool {
        let is_on =
            |switch: &Switch| switch.status.position == Position::On && !switch.covers_hidden;
        self.group(name).next().is_some() && self.group(name).all(is_on)
    }

    /// Returns the switch for a purpose, followed by those of its descendants.
    fn group<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Switch> {
        self.items
            .iter()
            .skip_while(move |switch| switch.name != name)
            .take_while(move |switch| purpose_tree::is_within(&switch.name, name))
    }

    /// Returns a hash of the displayed text, which the form sends back on submission. Consent
    /// evidence must quote exactly the text that the person saw, so a form with an outdated hash is
    /// rejected.
    fn digest(&self, ctx: &PageContext) -> String {
        let switches = self.items.iter().filter(|switch| !switch.covers_hidden);
        let texts = switches
            .map(|switch| (&switch.name, &switch.title, &switch.description, &switch.consent_text));
        let displayed = format!("{} {:?}", heading(ctx), texts.collect::<Vec<_>>());
        hex::encode(&Sha256::digest(displayed)[..16])
    }

    /// Builds the opt-in for a purpose, or returns `None` if the page cannot turn it on.
    ///
    /// Opting in to a parent purpose does not revoke opt-outs of its descendants, so the opt-in
    /// lists each descendant explicitly. Descendants that have a different consent text or would
    /// exceed the request limits are left out.
    pub fn consent(&self, ctx: &PageContext, name: &str) -> Option<Consent> {
        if self.group(name).next()?.covers_hidden {
            return None;
        }
        let mut consent =
            Consent { purposes: Vec::new(), text: String::new(), statement: heading(ctx) };
        for switch in self.group(name).take(limits::MAX_PURPOSES_PER_REQUEST) {
            let line = format!("\n{} ({}): {}", switch.name, switch.title, switch.description);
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
        Some(consent)
    }

    /// Renders the switches. `pressed` is the name of the switch that the person just toggled. That
    /// switch keeps the focus, and `notice` appears below it. If no switch matches `pressed`, the
    /// notice appears at the top.
    pub fn form(&self, ctx: &PageContext, pressed: &str, notice: &Markup) -> Markup {
        html! {
            form method="post" action={ "?lang=" (ctx.language) } {
                input type="hidden" name="last_revision" value=(self.last_revision);
                input type="hidden" name="request_id" value=[&self.request_id];
                input type="hidden" name="shown" value=(self.digest(ctx));
                (self.controls(ctx, pressed, notice))
            }
            (self.always_on(ctx))
        }
    }

    /// Renders the buttons, which have no effect outside [`Self::form`].
    pub fn controls(&self, ctx: &PageContext, pressed: &str, notice: &Markup) -> Markup {
        html! {
            button type="submit" name="off" value="*" { (ctx.text("all_off")) }
            @if self.is_all_off {
                p.said { (ctx.text("unsubscribed")) " " strong { (ctx.text("everything")) } }
            }
            @if self.group(pressed).next().is_none() { (notice) }
            @if !self.items.is_empty() {
                p.note { (ctx.text(if ctx.for_site { "only_off" } else { "consent" })) }
                ul.switches { (list_items(ctx, &self.items, pressed, notice)) }
            }
        }
    }

    pub fn always_on(&self, ctx: &PageContext) -> Markup {
        html! {
            @if !self.essential.is_empty() {
                details {
                    summary { (ctx.text("always")) }
                    ul { @for description in &self.essential { li { (description) } } }
                }
            }
        }
    }
}

/// Renders sibling purposes, each with a nested list of its descendants.
fn list_items(ctx: &PageContext, mut items: &[Switch], pressed: &str, notice: &Markup) -> Markup {
    let mut groups = Vec::new();
    while let Some((switch, rest)) = items.split_first() {
        let deeper = rest.iter().take_while(|next| next.depth > switch.depth);
        let (descendants, siblings) = rest.split_at(deeper.count());
        groups.push((switch, descendants));
        items = siblings;
    }
    html! {
        @for (switch, descendants) in groups {
            li {
                @if switch.covers_hidden && !descendants.is_empty() {
                    h2 { (switch.title) }
                } @else {
                    (control(ctx, switch, descendants, pressed))
                    // An opt-in to a parent would also turn on the descendants that are off.
                    @if switch.status.lacks_consent && descendants.is_empty() {
                        (on_button(ctx, switch, "partly_on_button"))
                    }
                }
                @if switch.name == pressed { (notice) }
                @if !descendants.is_empty() {
                    ul { (list_items(ctx, descendants, pressed, notice)) }
                }
            }
        }
    }
}

/// Renders a switch, or two buttons if the purpose is neither on nor off.
fn control(ctx: &PageContext, switch: &Switch, descendants: &[Switch], pressed: &str) -> Markup {
    let is_allowed = |one: &Switch| matches!(one.status.position, Position::On | Position::Partly);
    let position = match switch.status.position {
        Position::Off | Position::ByRegion if descendants.iter().any(is_allowed) => {
            Position::Partly
        }
        position => position,
    };
    let on = position == Position::On;
    let has_focus = switch.name == pressed && !ctx.for_site;
    let label = html! {
        span {
            strong { (switch.title) }
            @if switch.description != switch.name { " " span { (switch.description) } }
        }
    };
    let off_button = html! {
        button.quiet type="submit" name="off" value=(switch.name) { (ctx.text("by_region_button")) }
    };
    html! {
        @if on || position == Position::Off {
            button.row type="submit" role="switch" aria-checked=(on)
                name=(if on { "off" } else { "on" }) value=(switch.name)
                disabled[(ctx.for_site || switch.covers_hidden) && !on] autofocus[has_focus] {
                (label)
                small aria-hidden="true" { (ctx.text(if on { "on" } else { "off" })) }
            }
            // The person's own choice applies again when the veto ends, so they can still opt out.
            @if switch.status.is_vetoed { p.said { (ctx.text("by_group")) (off_button) } }
        } @else {
            div role="group" aria-label=(switch.title) tabindex="-1" autofocus[has_focus] {
                div.row {
                    (label)
                    @if position == Position::Partly { small { (ctx.text("partly")) } }
                }
                @if position == Position::ByRegion { p.said { (ctx.text("by_region")) } }
                div.both { (on_button(ctx, switch, "on_button")) (off_button) }
            }
        }
        @for hint in switch.status.hints.into_iter().flatten() {
            p.said { (ctx.text(hint)) }
            @if hint == "partly_on" { (ctx.contact_link()) }
        }
    }
}

/// Renders a button that turns a purpose on for all of the link's identifiers, if the page may.
fn on_button(ctx: &PageContext, switch: &Switch, text: &str) -> Markup {
    html! {
        @if !ctx.for_site && !switch.covers_hidden {
            button.quiet type="submit" name="on" value=(switch.name) { (ctx.text(text)) }
        }
    }
}

fn heading(ctx: &PageContext) -> String {
    let displayed =
        [&ctx.brand().name, ctx.text("choices_title"), ctx.text("choices"), ctx.text("consent")];
    format!(
        "The person turned on a switch in the preference center, which showed this text \
         (language `{}`):\n{}",
        ctx.language,
        displayed.join("\n").trim_start()
    )
}
