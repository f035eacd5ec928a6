//! Selects, orders and nests the purposes that a namespace shows.

use std::collections::{BTreeMap, BTreeSet};

use refrain_base::purpose_tree::path;
use refrain_domain::{Purpose, PurposeName, Registry};

pub struct Entry<'a> {
    pub purpose: &'a Purpose,
    /// The number of shown ancestors.
    pub depth: usize,
    /// Whether a preference for this purpose would also apply to a hidden descendant.
    pub covers_hidden: bool,
}

/// Returns the shown purposes in display order, each followed by its shown descendants.
///
/// A purpose in `listed` includes all its descendants, unless some of them are listed too. All
/// essential purposes are shown, unless some of them are listed. A purpose in `hidden` is left out
/// with all its descendants.
pub fn entries<'a>(
    registry: &'a Registry,
    listed: Option<&[PurposeName]>,
    hidden: &[PurposeName],
) -> Vec<Entry<'a>> {
    // Look up each name, because it may be a former one.
    let known = listed.into_iter().flatten();
    let known: Vec<_> = known.filter_map(|name| registry.get(name)).collect();
    let lists_essential = known.iter().any(|purpose| purpose.essential);
    let names = known.iter().map(|purpose| purpose.name.as_str());
    let ranks: BTreeMap<&str, usize> = names.zip(0..).collect();
    let narrowed: BTreeSet<_> = ranks.keys().flat_map(|name| path(name).skip(1)).collect();
    let hidden = hidden.iter().filter_map(|name| registry.get(name));
    let hidden: BTreeSet<_> = hidden.map(|purpose| purpose.name.as_str()).collect();

    let (mut shown, mut covering) = (BTreeMap::new(), BTreeSet::new());
    for purpose in registry.purposes() {
        let name = purpose.name.as_str();
        let nearest = path(name).find(|step| ranks.contains_key(step));
        let is_selected = nearest.is_some_and(|step| step == name || !narrowed.contains(step));
        let is_implied = listed.is_none() || (purpose.essential && !lists_essential);
        if (is_selected || is_implied) && !path(name).any(|step| hidden.contains(step)) {
            shown.insert(name, purpose);
        } else if !purpose.essential {
            covering.extend(path(name));
        }
    }

    let mut ordered = BTreeMap::new();
    for (&name, &purpose) in &shown {
        let steps = path(name).filter(|step| shown.contains_key(step));
        let mut position: Vec<_> = steps.map(|step| (ranks.get(step), step)).collect();
        position.reverse();
        let entry =
            Entry { purpose, depth: position.len() - 1, covers_hidden: covering.contains(name) };
        ordered.insert(position, entry);
    }
    ordered.into_values().collect()
}
