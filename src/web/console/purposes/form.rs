//! The form for adding or editing a purpose.

use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_domain::{Feature, Rejection};
use refrain_formats::labels;
use refrain_proto::v1::{
    InheritedDefaults, Purpose, PutPurposeRequest, RegionalDefault, pending_change::Change,
};
use sha2::{Digest as _, Sha256};

use super::NAV_ITEM;
use crate::{
    console::{
        changes::{self, FormOutcome},
        components::capitalize,
        titles::Titles,
        visitor::Visitor,
    },
    fields::Fields,
    sanitize,
};

const RULES: [(&str, &str); 4] = [
    ("parent", "Same as the parent (denied if there is no parent)"),
    ("deny", "Denied until the person opts in"),
    ("allow", "Allowed until the person opts out"),
    (
        "essential",
        "Essential: always allowed, with no opt-out (for example, password resets and legal \
         notices)",
    ),
];

/// Returns `current` with the form's values applied, and without its parent's defaults.
///
/// An empty input clears a setting only if the form was filled with that purpose's values, which
/// the `editing` field indicates.
fn edited(fields: &Fields, current: &Purpose) -> Purpose {
    let is_given = |field: &str| fields.has(field) || fields.get("editing") == current.name;
    let regions = |field: &str, deny: bool| {
        let codes = fields.split_list(field).into_iter();
        codes.map(move |code| RegionalDefault { region: code.to_ascii_uppercase(), deny })
    };
    let mut purpose = Purpose {
        name: fields.get("name").to_owned(),
        description: current.description.clone(),
        default_deny: if current.follows_parent() { None } else { current.default_deny },
        essential: current.essential,
        also_denied_by: current.also_denied_by.clone(),
        regions: current.regions.iter().filter(|entry| !current.inherits(entry)).cloned().collect(),
        consent_text: current.consent_text.clone(),
        deciding_type: current.deciding_type.clone(),
        ..Purpose::default()
    };
    if fields.has("rule") {
        purpose.essential = fields.get("rule") == "essential";
        purpose.default_deny = match fields.get("rule") {
            "essential" => None,
            "parent" if purpose.name.contains('.') => None,
            rule => Some(rule != "allow"),
        };
    }
    // The form shows the sanitized description. Keep the original unless it was edited.
    let description = fields.get("description");
    if is_given("description") && sanitize::html(current.description.clone()) != description {
        description.clone_into(&mut purpose.description);
    }
    if is_given("denied_in") || is_given("allowed_in") {
        purpose.regions = regions("denied_in", true).chain(regions("allowed_in", false)).collect();
    }
    if is_given("consent_text") {
        fields.get("consent_text").clone_into(&mut purpose.consent_text);
    }
    if fields.has("deciding_type") {
        fields.get("deciding_type").clone_into(&mut purpose.deciding_type);
    }
    purpose
}

/// Returns a hash of the settings that the form overwrites, to detect a stale form.
fn fingerprint(purpose: &Purpose) -> String {
    let regions = purpose.regions.iter();
    let regions: Vec<_> =
        regions.map(|one| (&one.region, one.deny, purpose.inherits(one))).collect();
    let settings = serde_json::json!([
        purpose.description,
        purpose.default_deny,
        purpose.follows_parent(),
        purpose.essential,
        purpose.consent_text,
        purpose.deciding_type,
        regions,
    ]);
    hex::encode(Sha256::digest(settings.to_string().as_bytes()))
}

pub fn render(
    visitor: &Visitor,
    fields: &Fields,
    current: Option<&Purpose>,
    needs_approval: bool,
) -> Markup {
    let current = current.filter(|_| !fields.has("adding"));
    let purpose = edited(fields, current.unwrap_or(&Purpose::default()));
    let shown = match fields.get("fingerprint") {
        "" => current.map(fingerprint),
        submitted => Some(submitted.to_owned()),
    };
    let needs_confirmation =
        !needs_approval && current.is_some() && invalidates_consent(visitor, &purpose);
    html! {
        section #change aria-labelledby="put" {
            h2 #put {
                @if current.is_some() {
                    "Edit purpose " small { a href=(NAV_ITEM.path) { "Cancel" } }
                } @else { "Add purpose" }
            }
            form method="post" action=(NAV_ITEM.path) {
                div.row {
                    label { "Name"
                        small {
                            @if current.is_some() {
                                "To change it, use " code { "refrain purpose rename" } "."
                            } @else {
                                "Use dots to nest purposes. For example, marketing.sms is a child \
                                 of marketing."
                            }
                        }
                        input name="name" required readonly[current.is_some()] value=(purpose.name)
                            placeholder="marketing.sms";
                    }
                    label.wide { "Public description"
                        input name="description" maxlength="1024" value=(purpose.description);
                    }
                }
                @if let Some(current) = current {
                    input type="hidden" name="editing" value=(current.name);
                    input type="hidden" name="fingerprint" value=[shown];
                } @else {
                    input type="hidden" name="adding" value="yes";
                }
                (default_fields(visitor, &purpose, current))
                label { "Consent text version"
                    small { "A label without spaces, such as 2026-03, for the wording that people \
                        agree to. Replacing it invalidates earlier consents. It cannot be removed."
                    }
                    input name="consent_text" pattern="[!-~]{1,64}" value=(purpose.consent_text);
                }
                label { "Deciding identifier type"
                    small { "The type that receives the message, such as email or phone. Its \
                        consent also counts for the other identifiers in a check. To turn that \
                        off, enter none."
                    }
                    input name="deciding_type" required[!purpose.deciding_type.is_empty()]
                        value=(purpose.deciding_type);
                }
                @if needs_confirmation {
                    label.tick #confirm {
                        input type="checkbox" name="confirmed_text" value=(purpose.consent_text);
                        "I understand that everyone who consented must consent again"
                    }
                }
                (changes::buttons(fields, needs_approval && fields.has("rule")))
            }
        }
    }
}

/// Renders the inputs for the general default and the regional ones.
fn default_fields(visitor: &Visitor, purpose: &Purpose, current: Option<&Purpose>) -> Markup {
    let can_follow = current.is_none_or(|current| current.name.contains('.'))
        && visitor
            .web
            .authority()
            .with_local_state(|state| state.supports(Feature::ParentDefaults));
    let inherited = current.and_then(|current| current.inherited.clone());
    let inherited = inherited.map(|InheritedDefaults { default_deny, regions }| Purpose {
        default_deny: Some(default_deny),
        regions,
        ..Purpose::default()
    });
    let rule = match purpose.default_deny {
        _ if purpose.essential => "essential",
        None if can_follow => "parent",
        Some(false) => "allow",
        _ => "deny",
    };
    let regions = |deny: bool| {
        let regions = purpose.regions.iter().filter(|entry| entry.deny == deny);
        let codes: Vec<&str> = regions.map(|entry| entry.region.as_str()).collect();
        codes.join(", ")
    };
    html! {
        fieldset {
            legend { "Default for people with no recorded preference" }
            @if let Some(inherited) = &inherited {
                p { small {
                    "From the parent: " (labels::describe_default(inherited)) "."
                    @if inherited.regions.iter().any(|entry| entry.deny) {
                        " If you select another default, these regional denials become \
                         the purpose's own."
                    }
                } }
            }
            @for (value, text) in RULES.into_iter().skip(usize::from(!can_follow)) {
                label.tick {
                    input type="radio" name="rule" value=(value) checked[value == rule];
                    (text)
                }
            }
        }
        fieldset {
            legend { "Regional defaults" }
            p { small { "Exceptions to the default, such as EU, GB, US-CA. The most \
                specific region applies, or the strictest default if a person's region is \
                unknown." } }
            div.row {
                label { "Denied in" input name="denied_in" value=(regions(true)); }
                label { "Allowed in" input name="allowed_in" value=(regions(false)); }
            }
        }
    }
}

fn invalidates_consent(visitor: &Visitor, purpose: &Purpose) -> bool {
    changes::purpose_warnings(visitor, purpose, str::to_owned).consent.is_some()
}

fn invalid(why: &'static str) -> Failure {
    Rejection::PurposeInvalid { why }.into()
}

/// Returns the submitted definition, or an error if part of the input would have no effect.
fn definition(fields: &Fields, current: &Purpose) -> Result<Purpose, Failure> {
    let mut purpose = edited(fields, current);
    if purpose.essential {
        let has_new_region = purpose.regions.iter().any(|entry| !current.regions.contains(entry));
        if has_new_region || !["", &*current.consent_text].contains(&&*purpose.consent_text) {
            return Err(invalid(
                "an essential purpose is always allowed; leave the regional defaults and the \
                 consent text version empty",
            ));
        }
        purpose.also_denied_by.clear();
        purpose.regions.clear();
        purpose.consent_text.clear();
        purpose.deciding_type.clear();
    } else if purpose.consent_text.is_empty() && !current.consent_text.is_empty() {
        return Err(invalid(
            "a consent text version cannot be removed; keep the current one or enter a new one",
        ));
    } else if let Some(default_deny) = purpose.default_deny {
        // A purpose that stops following keeps its parent's regional denials.
        for RegionalDefault { region, deny } in current.inherited.iter().flat_map(|of| &of.regions)
        {
            if purpose.regions.iter().all(|own| own.region != *region) {
                let deny = *deny || default_deny;
                purpose.regions.push(RegionalDefault { region: region.clone(), deny });
            }
        }
    }
    Ok(purpose)
}

pub async fn submit(
    visitor: &Visitor,
    fields: &Fields,
    current: Option<&Purpose>,
) -> Result<FormOutcome, Failure> {
    if fields.has("adding") && current.is_some() {
        return Err(invalid(
            "this name is already in use; choose another, or select the purpose in the list to \
             edit it",
        ));
    }
    let name = current.map_or("", |purpose| purpose.name.as_str());
    if fields.has("editing") && fields.get("editing") != name {
        return Err(invalid("the purpose was renamed or removed; select it in the list again"));
    }
    let current = current.cloned().unwrap_or_default();
    if fields.has("fingerprint") && fields.get("fingerprint") != fingerprint(&current) {
        return Err(invalid(
            "the purpose has changed since you opened this form; select it in the list again and \
             repeat your edit",
        ));
    }
    let purpose = definition(fields, &current)?;
    let is_unconfirmed = fields.get("what") == "save"
        && invalidates_consent(visitor, &purpose)
        && fields.get("confirmed_text") != purpose.consent_text;
    let change = Change::Purpose(purpose.clone());
    let outcome = changes::submit(visitor, fields, change.clone(), |dry_run| {
        put(visitor, &current, purpose, dry_run || is_unconfirmed)
    });
    match outcome.await? {
        FormOutcome::Submitted(_) if is_unconfirmed => Ok(FormOutcome::Previewed(html! {
            p { "Nothing has changed yet. To continue, "
                a href="#confirm" { "confirm the new consent text and save again" } "." }
            p { (changes::effect(visitor, &change, &Titles::new(visitor)).await?) }
        })),
        outcome => Ok(outcome),
    }
}

/// Warns if a new purpose can be allowed for people who opted out of its siblings.
async fn sibling_warning(visitor: &Visitor, purpose: &Purpose) -> Result<Markup, Failure> {
    let is_denied = purpose.default_deny() && purpose.regions.iter().all(|entry| entry.deny);
    if is_denied || purpose.essential {
        return Ok(Markup::default());
    }
    let request = PutPurposeRequest {
        request_id: String::new(),
        purpose: Some(purpose.clone()),
        dry_run: true,
    };
    let response = visitor.send(request).await?;
    // The response also lists the parent, whose opt-outs do apply.
    let depth = purpose.name.matches('.').count();
    let siblings: Vec<&str> = response
        .siblings
        .iter()
        .filter(|sibling| sibling.opted_out + sibling.signalled > 0)
        .map(|sibling| sibling.purpose.as_str())
        .filter(|name| *name != "*" && name.matches('.').count() == depth)
        .collect();
    Ok(html! {
        @if !siblings.is_empty() {
            p.notice.warning {
                strong { "Opt-outs of these sibling purposes do not apply to the new purpose: " }
                (Titles::new(visitor).list(&siblings)) ". To apply them, run "
                code {
                    "refrain purpose put " (purpose.name) " --also-denied-by " (siblings.join(","))
                }
                "."
            }
        }
    })
}

async fn put(
    visitor: &Visitor,
    current: &Purpose,
    purpose: Purpose,
    dry_run: bool,
) -> Result<Markup, Failure> {
    // `PutPurpose` treats an empty list as unchanged. Only an approved proposal can clear it, and
    // only a change that permits more can be proposed.
    if !purpose.follows_parent() && purpose.regions.is_empty() && !current.regions.is_empty() {
        return Err(invalid(
            "the last regional default cannot be removed; for the same effect, keep one region \
             and give it the same default as everywhere else",
        ));
    }
    let warning = if current.name.is_empty() && !dry_run {
        sibling_warning(visitor, &purpose).await?
    } else {
        Markup::default()
    };
    let titles = Titles::new(visitor);
    // Compare the definitions before the write replaces the old one.
    let warnings = changes::purpose_warnings(visitor, &purpose, |name| titles.text(name));
    let request =
        PutPurposeRequest { request_id: String::new(), purpose: Some(purpose.clone()), dry_run };
    let response = visitor.send(request).await?;
    if !dry_run {
        return Ok(html! {
            p {
                (titles.list([&purpose.name]))
                @if response.changed { " was saved." } @else { " is unchanged." }
                " " (changes::emphasize(warnings.descendants.as_deref()))
            }
            (warning)
        });
    }
    let siblings: Vec<_> = response
        .siblings
        .iter()
        .filter(|sibling| sibling.opted_out + sibling.signalled > 0)
        .collect();
    Ok(html! {
        @if !siblings.is_empty() {
            p { "If a person opts out of the parent purpose, the opt-out also applies to this \
                purpose. By default, opting out of a sibling purpose does not affect this \
                purpose. These parent or sibling purposes have opt-outs. The numbers count \
                identifiers, and one person can have several:" }
            ul {
                @for sibling in siblings {
                    li {
                        (capitalize(&titles.text(&sibling.purpose)))
                        ": " (labels::pluralize(sibling.opted_out, "identifier")) " opted out, "
                        (sibling.signalled) " via browser signal"
                    }
                }
            }
        }
    })
}
