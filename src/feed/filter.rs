//! Event filters for watches.

use refrain_domain::{
    Detail, Event, EventKind, Namespace, PurposeName, Registry, StoredPreference, Token,
};

/// Selects events by namespace, purpose and subject token. An empty list matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// The namespaces to include. Cluster-wide events always match.
    pub namespaces: Vec<Namespace>,
    /// The purposes to include, together with their ancestors, their descendants and the
    /// purposes that deny them through `also_denied_by`.
    pub purposes: Vec<PurposeName>,
    /// The subject tokens to include. Events without a subject always match.
    pub tokens: Vec<Token>,
}

impl Filter {
    /// Adds the new name to the filter if `event` renames a filtered purpose, so that later events
    /// still match.
    pub fn track_renames(&mut self, event: &Event) {
        let Detail::Purpose(purpose) = &event.detail else {
            return;
        };
        let wanted = self.purposes.iter();
        let renamed = wanted.flat_map(|name| {
            let former = purpose.former_names.iter();
            former.filter_map(|old| name.renamed(old, &purpose.name))
        });
        for name in renamed.collect::<Vec<_>>() {
            if !self.purposes.contains(&name) {
                self.purposes.push(name);
            }
        }
    }

    /// Returns `true` if `event` matches the filter.
    pub fn matches(&self, event: &Event, registry: &Registry) -> bool {
        let mut subjects = event.subjects().map(|subject| subject.token).peekable();
        self.namespace(event.namespace.as_ref())
            && (subjects.peek().is_none() || self.token(subjects))
            && (self.purpose(event.affected_purposes())
                || self.related(event, registry)
                || self.regional(event, registry))
    }

    /// Returns `true` if `event` stores a region on which a filtered purpose's default depends.
    fn regional(&self, event: &Event, registry: &Registry) -> bool {
        event.region.is_some()
            && event.decisions.iter().any(|(name, _)| {
                self.purposes.iter().any(|wanted| name.is_within(wanted))
                    && registry.get(name).is_some_and(|purpose| !purpose.regions.is_empty())
            })
    }

    /// Returns `true` if `event` can change a filtered purpose's decisions through
    /// `also_denied_by`. Other events of a related purpose, such as violations, do not match.
    fn related(&self, event: &Event, registry: &Registry) -> bool {
        use EventKind::{OptIn, OptOut, Preferences, Purpose, Released, Repeated};
        matches!(event.kind, OptOut | OptIn | Preferences | Released | Repeated | Purpose)
            && event.affected_purposes().any(|stated| {
                self.purposes.iter().any(|wanted| registry.denies_through_relation(stated, wanted))
            })
    }

    /// Returns `true` if the namespace and token of a preference match the filter.
    pub(crate) fn matches_subject(&self, preference: &StoredPreference) -> bool {
        self.namespace(Some(&preference.namespace)) && self.token(std::iter::once(preference.token))
    }

    fn token(&self, mut tokens: impl Iterator<Item = Token>) -> bool {
        self.tokens.is_empty() || tokens.any(|token| self.tokens.contains(&token))
    }

    fn namespace(&self, namespace: Option<&Namespace>) -> bool {
        self.namespaces.is_empty() || namespace.is_none_or(|name| self.namespaces.contains(name))
    }

    pub(crate) fn purpose<'a>(&self, mut touched: impl Iterator<Item = &'a PurposeName>) -> bool {
        self.purposes.is_empty()
            || touched.any(|touched| {
                self.purposes
                    .iter()
                    .any(|wanted| touched.is_within(wanted) || wanted.is_within(touched))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn purposes(names: &[&str]) -> Vec<PurposeName> {
        names.iter().map(|name| PurposeName::parse(name).expect("name")).collect()
    }

    #[test]
    fn purpose_filter_matches_ancestors_and_descendants() {
        let filter = Filter {
            namespaces: Vec::new(),
            purposes: purposes(&["marketing.email"]),
            tokens: Vec::new(),
        };
        for (touched, matches) in [
            (&["marketing.email"][..], true),
            (&["marketing.email.weekly"], true),
            (&["marketing"], true),
            (&["*"], true),
            (&["marketing.sms"], false),
            (&["market"], false),
            (&["sale", "marketing"], true),
            (&[], false),
        ] {
            let names = purposes(touched);
            assert_eq!(filter.purpose(names.iter()), matches, "{touched:?}");
        }
        assert!(Filter::default().purpose([].iter()));
    }

    #[test]
    fn cluster_wide_event_matches_namespace_filter() {
        let ours = Namespace::parse("ours").expect("name");
        let filter = Filter { namespaces: vec![ours.clone()], ..Filter::default() };
        assert!(filter.namespace(Some(&ours)) && filter.namespace(None));
        assert!(!filter.namespace(Some(&Namespace::default_namespace())));
    }
}
