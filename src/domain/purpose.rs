//! Purpose definitions and the built-in purpose tree.

use std::collections::BTreeMap;

use super::ids::{Millis, Revision};
use super::names::{IdentifierType, PurposeName};
use super::region::{Atlas, Region};
use super::rejection::Rejection;
use super::validate::has_duplicates;
use crate::limits;

/// A use of personal data, such as `marketing.email`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Purpose {
    /// The dotted name, which is never `*`.
    pub name: PurposeName,
    /// A human-readable description of at most 1,024 bytes.
    pub description: String,
    /// Whether subjects without a recorded preference are denied. Ignored for essential purposes.
    pub default_deny: bool,
    /// Whether the purpose is always allowed and cannot be opted out of.
    pub essential: bool,
    /// The schema version at which the purpose's meaning last changed, or 0 if the purpose is not
    /// registered yet.
    pub schema_version: u32,
    /// Other purposes whose opt-outs also deny this purpose. Must contain at most 16 entries and no
    /// duplicates.
    pub also_denied_by: Vec<PurposeName>,
    /// The revision at which the purpose was registered or last changed its meaning, or 0 if
    /// unknown.
    pub since: Revision,
    /// The time of the `since` revision, or 0 if unknown.
    pub since_at: Millis,
    /// Up to 16 previous names, oldest first. When an ancestor is renamed, the prefix of each
    /// previous name is updated to match.
    pub former_names: Vec<PurposeName>,
    /// Whether the purpose was removed. A removed purpose remains as a tombstone so that IDs stay
    /// stable.
    pub removed: bool,
    /// Regional defaults as `(region, deny)` pairs. Must contain at most 64 entries, one per
    /// region.
    pub regions: Vec<(Region, bool)>,
    /// The version of the current consent text, or empty if none is set.
    pub consent_text: String,
    /// The revision at which the consent text last changed, or 0 if it has never changed. Opt-ins
    /// from before this revision count only if `earlier_texts` shows that they had the same text.
    pub consent_since: Revision,
    /// The most recently replaced consent texts, oldest first.
    pub earlier_texts: Vec<EarlierText>,
    /// The type of the identifier that receives the message. `None` inherits the parent's type, and
    /// [`IdentifierType::NONE`] stops that.
    pub deciding_type: Option<IdentifierType>,
    /// The relation of `default_deny` and `regions` to the parent's. Those two fields always have
    /// the values that are in effect.
    pub origin: DefaultOrigin,
}

/// The relation of a purpose's defaults to those of its parent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DefaultOrigin {
    /// Whether `default_deny` comes from the parent.
    pub follows_parent: bool,
    /// The regions whose defaults come from the parent.
    pub regions: Vec<Region>,
    /// Whether the purpose's own defaults were no stricter than those of its parent and its channel
    /// when they were set. A request cannot set it.
    pub is_lenient: bool,
    /// Whether it is a built-in purpose that follows its parent. A request cannot set it.
    pub is_built_in: bool,
}

/// A consent text that was current for the opt-ins in `after + 1..=until`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EarlierText {
    pub text: String,
    pub after: Revision,
    pub until: Revision,
}

impl Purpose {
    /// Returns whether an opt-in at `revision` was given to another version of the consent text.
    pub fn outdates(&self, revision: Revision) -> bool {
        let had_this_text = |earlier: &EarlierText| {
            earlier.text == self.consent_text
                && earlier.after < revision
                && revision <= earlier.until
        };
        revision <= self.consent_since && !self.earlier_texts.iter().any(had_this_text)
    }

    /// Returns the regional defaults that do not come from the parent.
    pub fn own_regions(&self) -> impl Iterator<Item = (Region, bool)> + Clone {
        self.regions.iter().copied().filter(|(region, _)| !self.origin.regions.contains(region))
    }

    /// Returns whether the purpose has no default of its own, in any region.
    pub fn only_follows(&self) -> bool {
        self.origin.follows_parent && self.origin.regions.len() == self.regions.len()
    }

    /// Returns whether the purpose follows its parent, and has no denial of its own in `region`.
    pub(crate) fn follows_in(&self, region: Region) -> bool {
        let is_within = |inner, outer| Atlas::Current.is_within(inner, outer);
        let overlaps =
            |own| region == Region::STRICTEST || is_within(own, region) || is_within(region, own);
        self.origin.follows_parent
            && !self.own_regions().any(|(own, denies)| denies && overlaps(own))
    }

    /// Returns whether a consent to the channel covers the purpose everywhere, if it is a topic.
    pub fn is_lenient(&self) -> bool {
        self.origin.is_lenient || self.only_follows()
    }

    /// Takes the defaults of `parent`, except within the regions that the purpose sets itself.
    pub fn follow(&mut self, parent: &Self) {
        let own: Vec<_> = self.own_regions().collect();
        let is_inherited = |(region, _): &(Region, bool)| {
            own.iter().all(|(outer, _)| !Atlas::Current.is_within(*region, *outer))
        };
        let inherited = parent.regions.iter().copied().filter(is_inherited);
        self.default_deny = parent.default_deny;
        self.origin.follows_parent = true;
        self.origin.regions = inherited.clone().map(|(region, _)| region).collect();
        self.regions = inherited.chain(own.iter().copied()).collect();
        self.regions.sort_unstable();
    }

    /// Validates the purpose, using only the checks that do not depend on the registry.
    pub fn validate(&self) -> Result<(), Rejection> {
        let Self {
            name,
            description,
            essential,
            schema_version,
            also_denied_by,
            since,
            since_at,
            former_names,
            removed,
            regions,
            consent_text,
            consent_since,
            earlier_texts,
            deciding_type,
            origin,
            default_deny: _,
        } = self;
        let why = if name.is_root() {
            "the name `*` cannot be registered because it is reserved for the root purpose, which \
             covers all non-essential purposes"
        } else if description.len() > limits::MAX_DESCRIPTION_BYTES {
            "`description` must be at most 1,024 bytes"
        } else if *schema_version != 0
            || *since != 0
            || *since_at != Millis(0)
            || *removed
            || *consent_since != 0
            || !earlier_texts.is_empty()
            || !former_names.is_empty()
        {
            "the schema version, last-changed date and former names are set by the server; omit \
             these fields"
        } else if also_denied_by.len() > limits::MAX_ALSO_DENIED_BY {
            "`also_denied_by` must have at most 16 entries"
        } else if *essential && !also_denied_by.is_empty() {
            "opt-outs do not apply to an essential purpose; leave `also_denied_by` empty"
        } else if also_denied_by.iter().any(|other| other.is_root() || other == name) {
            "`also_denied_by` must not contain `*` or the purpose itself, because an opt-out from \
             either one already applies to this purpose"
        } else if has_duplicates(also_denied_by, PurposeName::as_str) {
            "`also_denied_by` contains a duplicate; list each purpose once"
        } else if *essential && !(regions.is_empty() && consent_text.is_empty()) {
            "an essential purpose does not require consent; leave `regions` and `consent_text` \
             empty"
        } else if *essential && deciding_type.is_some() {
            "an essential purpose does not require consent; leave `deciding_type` empty"
        } else if *essential && origin.follows_parent {
            "an essential purpose is always allowed, so it cannot follow its parent"
        } else if *deciding_type == Some(IdentifierType::PLACEHOLDER) {
            "`deciding_type` must be the type of an address, such as `email` or `phone`, or `none`"
        } else if regions.len() > limits::MAX_PURPOSE_REGIONS {
            "`regions` must have at most 64 entries"
        } else if has_duplicates(regions, |(region, _)| *region) {
            "`regions` contains a duplicate; list each region once"
        } else if !is_version_label(consent_text) {
            "`consent_text` must be a version label of at most 64 visible ASCII characters, not \
             the full consent text"
        } else {
            return Ok(());
        };
        Err(Rejection::PurposeInvalid { why })
    }

    /// Returns whether a person without a recorded preference is denied in `region`.
    ///
    /// If the region is unknown, the strictest of all defaults applies. If the region contains
    /// areas with different defaults, such as countries within `EU`, the strictest of those
    /// applies.
    pub fn denies(&self, region: Option<Region>) -> bool {
        self.denies_in(Atlas::Current, region)
    }

    /// Like [`Self::denies`], at any feature level.
    pub(crate) fn denies_in(&self, atlas: Atlas, region: Option<Region>) -> bool {
        let mut regions = self.regions.iter();
        match region {
            None | Some(Region::STRICTEST) => {
                self.default_deny || regions.any(|(_, denies)| *denies)
            }
            Some(region) => {
                self.enclosing_default_denies(atlas, region)
                    || regions.any(|(listed, denies)| *denies && atlas.is_within(*listed, region))
            }
        }
    }

    /// Returns whether the purpose is denied by default in `region`. Uses the setting of the most
    /// specific configured region that contains `region`, or the global default if there is no such
    /// region.
    fn enclosing_default_denies(&self, atlas: Atlas, region: Region) -> bool {
        let enclosing = self.regions.iter().filter(|(listed, _)| atlas.is_within(region, *listed));
        let smallest = enclosing
            .reduce(|one, other| if atlas.is_within(other.0, one.0) { other } else { one });
        smallest.map_or(self.default_deny, |(_, denies)| *denies)
    }

    /// Tightens this purpose's defaults, so that it is denied by default in every region where
    /// `other` is denied by default.
    pub(crate) fn tighten_defaults(&mut self, atlas: Atlas, other: &Self) {
        let listed = self.regions.iter().chain(&other.regions);
        let denies = |region: Region| {
            self.enclosing_default_denies(atlas, region)
                || other.enclosing_default_denies(atlas, region)
        };
        let regions: BTreeMap<Region, bool> =
            listed.map(|(region, _)| (*region, denies(*region))).collect();
        self.default_deny |= other.default_deny;
        self.regions = regions.into_iter().collect();
        if self.regions.len() > limits::MAX_PURPOSE_REGIONS {
            self.default_deny = self.denies(None);
            self.regions.clear();
        }
    }

    /// Returns whether this purpose is allowed by default in any region where `other` is denied by
    /// default.
    pub fn allows_more_than(&self, other: &Self) -> bool {
        self.allows_more_in(Atlas::Current, other)
    }

    /// Like [`Self::allows_more_than`], at any feature level.
    pub(crate) fn allows_more_in(&self, atlas: Atlas, other: &Self) -> bool {
        let allows = |region: &Region| {
            let enclosing = other.enclosing_default_denies(atlas, *region)
                && !self.enclosing_default_denies(atlas, *region);
            enclosing
                || other.denies_in(atlas, Some(*region)) && !self.denies_in(atlas, Some(*region))
        };
        (other.default_deny && !self.default_deny)
            || (other.denies(None) && !self.denies(None))
            || self.regions.iter().chain(&other.regions).any(|(region, _)| allows(region))
    }
}

/// Returns whether `text` is a valid consent text version: empty, or visible ASCII within the
/// length limit.
pub fn is_version_label(text: &str) -> bool {
    text.len() <= limits::MAX_CONSENT_TEXT_BYTES && text.bytes().all(|b| b.is_ascii_graphic())
}

/// The built-in purposes, with parents before their children. The columns are name, default and
/// description.
const BUILT_IN_PURPOSES: &str = "\
analytics              allow     Measuring how a product is used.
personalization        allow     Fitting content and offers to the person.
advertising            allow     Advertising of any kind.
advertising.targeted   allow     Advertising chosen by what is known about the person.
advertising.contextual allow     Advertising chosen by what is on the page, not by who looks at it.
sale                   allow     Giving personal data to others for money or other value.
sharing                allow     Giving personal data to others for advertising across contexts.
marketing              allow     Marketing messages of any kind.
marketing.email        allow     Marketing by e-mail.
marketing.sms          allow     Marketing by text message.
marketing.phone        allow     Marketing by telephone.
profiling              deny      Automated decisions about the person with legal or similar effects.
ai_training            deny      Training models on the person's data.
service                essential What the service cannot be provided without.
service.account        essential Running the account: sign-up, password resets, changes.
service.security       essential Security: alerts, fraud prevention, verification codes.
service.transaction    essential Orders, invoices, deliveries, payments.
service.legal          essential Legal notices and duties.
";

/// Returns the deciding type that a built-in purpose has in a new cluster.
pub fn usual_deciding_type(purpose: &str) -> Option<IdentifierType> {
    match purpose {
        "marketing.email" => Some(IdentifierType::EMAIL),
        "marketing.sms" | "marketing.phone" => Some(IdentifierType::PHONE),
        _ => None,
    }
}

pub fn default_purposes() -> Vec<Purpose> {
    // Malformed lines are skipped. A test verifies that there are none.
    let purpose = |line: &str| {
        let (name, rest) = line.split_once(' ')?;
        let (default, description) = rest.trim_start().split_once(' ')?;
        Some(Purpose {
            name: PurposeName::parse(name).ok()?,
            description: description.trim_start().to_owned(),
            default_deny: default == "deny",
            essential: default == "essential",
            schema_version: 0,
            also_denied_by: Vec::new(),
            since: 0,
            since_at: Millis(0),
            former_names: Vec::new(),
            removed: false,
            regions: Vec::new(),
            consent_text: String::new(),
            consent_since: 0,
            earlier_texts: Vec::new(),
            deciding_type: usual_deciding_type(name),
            origin: DefaultOrigin::default(),
        })
    };
    BUILT_IN_PURPOSES.lines().filter_map(purpose).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_purposes_are_valid() {
        let purposes = default_purposes();
        assert_eq!(purposes.len(), BUILT_IN_PURPOSES.lines().count());
        for purpose in &purposes {
            assert_eq!(purpose.validate(), Ok(()));
        }
    }

    #[test]
    fn invalid_purpose_definitions_are_rejected() {
        let mut purpose = default_purposes().remove(0);
        purpose.schema_version = 1;
        assert_eq!(purpose.validate().unwrap_err().reason(), "PURPOSE_INVALID");
        purpose.schema_version = 0;
        purpose.description = "d".repeat(limits::MAX_DESCRIPTION_BYTES + 1);
        assert_eq!(purpose.validate().unwrap_err().reason(), "PURPOSE_INVALID");
        purpose.description.pop();
        assert_eq!(purpose.validate(), Ok(()));
        purpose.since = 1;
        assert_eq!(purpose.validate().unwrap_err().reason(), "PURPOSE_INVALID");
        purpose.since = 0;
        let names =
            |count: usize| (0..count).map(|n| PurposeName::parse(&format!("p{n}")).unwrap());
        for (others, valid) in [
            (names(limits::MAX_ALSO_DENIED_BY).collect(), true),
            (names(limits::MAX_ALSO_DENIED_BY + 1).collect(), false),
            (names(1).chain(names(1)).collect(), false),
            (vec![purpose.name.clone()], false),
            (vec![PurposeName::root()], false),
        ] {
            purpose.also_denied_by = others;
            assert_eq!(purpose.validate().is_ok(), valid, "{purpose:?}");
        }
        purpose.also_denied_by = names(1).collect();
        purpose.essential = true;
        assert_eq!(purpose.validate().unwrap_err().reason(), "PURPOSE_INVALID");
        purpose = default_purposes().remove(0);
        purpose.name = PurposeName::root();
        assert_eq!(purpose.validate().unwrap_err().reason(), "PURPOSE_INVALID");
    }
}
