//! Cluster creation and the feature level.

use std::sync::Arc;

use super::State;
use super::apply::Apply;
use super::fold::inconsistent;
use super::registry::{Namespaces, purpose_since};
use crate::{
    Event, MIN_SERVED_LEVEL,
    command::{Create, RaiseFeatureLevel},
    event::{Detail, EventKind},
    feature::{FEATURE_LEVEL, Feature},
    ids::Millis,
    outcome::Reply,
    purpose::Purpose,
    region::{Atlas, Region},
    registry::Registry,
    rejection::Rejection,
    token::KeyFingerprint,
};

const FIRST_SCHEMA_VERSION: u32 = 1;

/// The cluster's identity and its current feature level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cluster {
    pub id: [u8; 16],
    pub key_fingerprint: KeyFingerprint,
    pub feature_level: u32,
}

impl State {
    /// Returns the cluster ID, or `None` before the cluster is created.
    pub fn cluster_id(&self) -> Option<[u8; 16]> {
        self.cluster.map(|cluster| cluster.id)
    }

    /// Returns the fingerprint of the cluster's token key, or `None` before the cluster is created.
    pub fn key_fingerprint(&self) -> Option<KeyFingerprint> {
        self.cluster.map(|cluster| cluster.key_fingerprint)
    }

    /// Returns the current feature level, or 0 before the cluster is created.
    pub fn feature_level(&self) -> u32 {
        self.cluster.map_or(0, |cluster| cluster.feature_level)
    }

    /// Returns whether a rule is in effect at the current feature level.
    pub fn supports(&self, feature: Feature) -> bool {
        self.feature_level() >= feature.level()
    }

    /// Fails with `FeatureLevelNeeded` unless a rule is in effect.
    pub fn require(&self, feature: Feature) -> Result<(), Rejection> {
        let needed = feature.level();
        self.supports(feature).ok_or(Rejection::FeatureLevelNeeded { needed })
    }

    /// Returns the rules for regions at the current feature level.
    pub(crate) fn atlas(&self) -> Atlas {
        if self.supports(Feature::EuTerritories) { Atlas::Current } else { Atlas::MemberStates }
    }

    /// Returns whether a purpose is denied by default in a region, at the current feature level.
    pub(crate) fn denies_in(&self, purpose: &Purpose, region: Option<Region>) -> bool {
        purpose.denies_in(self.atlas(), region)
    }

    /// Returns whether raising the feature level from `level_before` has enabled a rule.
    pub(super) fn has_gained(&self, feature: Feature, level_before: u32) -> bool {
        level_before < feature.level() && self.supports(feature)
    }

    pub fn fold_created(&mut self, create: &Create) -> Result<(), Rejection> {
        if self.cluster.is_some() {
            return Err(Rejection::ClusterAlreadyInitialised);
        }
        check_level(create.feature_level)?;
        // Build the registry separately, so that an invalid purpose list leaves the state
        // unchanged.
        let mut registry = Registry::default();
        for purpose in &create.purposes {
            if registry.put(purpose.clone())?.1.is_some() {
                return Err(Rejection::DuplicatePurpose);
            }
        }
        let namespaces = Namespaces::initial(&create.namespaces)?;
        let founder = create.founder.iter().cloned();
        self.members.extend(founder.map(|member| (member.node_id, member)));
        self.registry = Arc::new(registry);
        self.namespaces = Arc::new(namespaces);
        self.cluster = Some(Cluster {
            id: create.cluster_id,
            key_fingerprint: create.key_fingerprint,
            feature_level: create.feature_level,
        });
        create.namespaces.iter().try_for_each(|name| self.apply_new_defaults(name))
    }

    pub fn fold_feature_level(&mut self, level: u32) -> Result<(), Rejection> {
        check_level(level)?;
        match &mut self.cluster {
            Some(cluster) if cluster.feature_level < level => {
                let before = std::mem::replace(&mut cluster.feature_level, level);
                if self.has_gained(Feature::IdentifierTypes, before) {
                    self.type_backfill.scan_until = self.revision;
                }
                if self.has_gained(Feature::LatestWish, before) {
                    self.restart_notice_scan();
                }
                Ok(())
            }
            _ => inconsistent("the new feature level is not higher than the current one"),
        }
    }
}

impl Apply<'_> {
    pub fn create(&mut self, create: &Create) -> Reply {
        if self.state.cluster.is_some() {
            return Err(Rejection::ClusterAlreadyInitialised);
        }
        let create = Create { purposes: initial_purposes(create)?, ..create.clone() };
        let detail = Detail::Created(Box::new(create));
        self.record(self.event(EventKind::Created, detail))?;
        Ok(self.done())
    }

    /// Raises the feature level. Does nothing if the cluster is already at or above the requested
    /// level. Level 20 needs a conversion, of which each command applies one batch.
    pub fn raise_feature_level(&mut self, raise: RaiseFeatureLevel) -> Reply {
        let before = self.state.feature_level();
        let converts = self.state.converts_for(raise.level);
        if converts && before < MIN_SERVED_LEVEL {
            self.raise_feature_level(RaiseFeatureLevel { level: MIN_SERVED_LEVEL })?;
            return self.raise_feature_level(raise);
        }
        if raise.level > before && (!converts || self.convert_copies()?) {
            let detail = Detail::FeatureLevel(raise.level);
            let id = if self.events.iter().any(|(event, _)| event.id == self.command.event_id) {
                self.derived_id()
            } else {
                self.command.event_id
            };
            self.record(Event { id, ..self.event(EventKind::FeatureLevel, detail) })?;
            self.state.start_tracking_repeats(before);
            self.state.start_link_backfill(before);
            if self.state.has_gained(Feature::ParentDefaults, before) {
                self.record_derived_purposes(self.state.registry.with_origins())?;
            }
        }
        Ok(self.done())
    }
}

/// Validates a new cluster's purposes as if each were registered in turn, and assigns them the
/// first schema version.
fn initial_purposes(create: &Create) -> Result<Vec<Purpose>, Rejection> {
    // Set the registration time of the initial purposes to 0. Preferences that people expressed
    // before the cluster was created then also apply to these purposes.
    let at = purpose_since((1, Millis(0)), create.feature_level);
    let mut registry = Registry::default();
    for purpose in &create.purposes {
        if registry.get(&purpose.name).is_some() {
            return Err(Rejection::DuplicatePurpose);
        }
        if let Some(plan) = registry.plan(purpose, at, Atlas::Current)? {
            registry.put(Purpose { schema_version: FIRST_SCHEMA_VERSION, ..plan.purpose })?;
        }
    }
    if create.feature_level >= Feature::ParentDefaults.level() {
        for purpose in registry.with_origins() {
            registry.put(purpose)?;
        }
    }
    Ok(registry.in_order().cloned().collect())
}

/// Rejects a feature level that this binary does not support. At such a level, this node's state
/// would diverge from the other nodes' state.
fn check_level(level: u32) -> Result<(), Rejection> {
    if level <= FEATURE_LEVEL { Ok(()) } else { Err(Rejection::FeatureLevelUnknown { level }) }
}
