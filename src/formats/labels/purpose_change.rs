//! Warnings about the side effects of changing a purpose.

use refrain_domain::Purpose;

/// The side effects of a change. Each warning starts in lowercase and has no final period.
#[derive(Debug, Default)]
pub struct PurposeWarnings {
    /// Set if the change invalidates the consents recorded so far.
    pub consent: Option<String>,
    /// Set if the defaults become stricter while descendants remain allowed by their own defaults.
    pub descendants: Option<String>,
}

/// Returns the warnings for replacing `old` with `new`. `others` must include the purpose's
/// descendants, and its parent unless `new` has the effective defaults. `label` converts a
/// purpose's name to the text to display.
pub fn purpose_warnings<'a>(
    old: &Purpose,
    new: &Purpose,
    others: impl IntoIterator<Item = &'a Purpose>,
    label: impl Fn(&str) -> String,
) -> PurposeWarnings {
    let mut warnings = PurposeWarnings::default();
    if new.essential {
        return warnings;
    }
    // `new` may use a former name.
    let name = label(old.name.as_str());
    // An empty text in `new` keeps the current one.
    let is_new_text = !["", &*old.consent_text].contains(&&*new.consent_text);
    if is_new_text && !old.consent_text.is_empty() {
        let text = &old.consent_text;
        warnings.consent = Some(format!(
            "changing the consent text invalidates every consent to version `{text}` of {name}; \
             those people must consent again, unless you restore that version"
        ));
    }
    let others: Vec<_> = others.into_iter().collect();
    let parent = others.iter().find(|other| old.name.parent() == Some(other.name.as_str()));
    let new = &parent.map_or_else(|| new.clone(), |parent| below(parent, new));
    if old.essential || old.allows_more_than(new) {
        let laxer: Vec<_> = others
            .into_iter()
            .filter(|other| other.name != old.name && other.name.is_within(&old.name))
            .filter(|other| below(new, other).allows_more_than(new))
            .map(|other| label(other.name.as_str()))
            .collect();
        if !laxer.is_empty() {
            warnings.descendants = Some(format!(
                "the defaults of {name} do not apply to {}; these purposes remain allowed where \
                 {name} is denied, until you change their own defaults or let them follow their \
                 parent",
                laxer.join(", ")
            ));
        }
    }
    warnings
}

/// Returns `purpose` with the defaults that it would have as a child of `parent`.
fn below(parent: &Purpose, purpose: &Purpose) -> Purpose {
    let mut purpose = purpose.clone();
    if purpose.origin.follows_parent {
        purpose.follow(parent);
    }
    purpose
}
