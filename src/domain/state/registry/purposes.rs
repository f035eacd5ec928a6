//! Commands, queries and snapshots for the purposes in the [`Registry`].

use std::collections::BTreeMap;
use std::iter;
use std::sync::Arc;

use prost::Message;
use refrain_proto::{persisted::PurposeSection, v1::leaf};

use crate::{
    command::{DatePurposes, PutPurpose, RenamePurpose},
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind},
    feature::Feature,
    ids::{Millis, Revision},
    names::PurposeName,
    outcome::{CommandOutcome, Reply},
    purpose::{DefaultOrigin, Purpose},
    registry::{PurposeId, PurposePlan, Registry},
    rejection::Rejection,
    state::{
        State,
        apply::Apply,
        hash::{RowTag, Sum},
        snapshot::batches,
    },
};

/// Returns the revision and time to record when a purpose is created or redefined. Both are zero
/// below feature level 3.
pub fn purpose_since(at: (Revision, Millis), feature_level: u32) -> (Revision, Millis) {
    if feature_level < Feature::PurposeSettings.level() { (0, Millis(0)) } else { at }
}

impl State {
    /// Returns the purpose registry.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns a shared handle to the registry that can outlive the borrow of the state.
    pub fn shared_registry(&self) -> Arc<Registry> {
        Arc::clone(&self.registry)
    }

    /// Returns the ID of a purpose or of the root `*`.
    pub(crate) fn purpose_id(&self, name: &PurposeName) -> Result<PurposeId, Rejection> {
        self.registry.id(name).ok_or_else(|| unknown(name))
    }

    /// Returns a purpose and its ID. Fails for the root `*`, which is not a purpose.
    pub(crate) fn purpose(&self, name: &PurposeName) -> Result<(PurposeId, &Purpose), Rejection> {
        let id = self.purpose_id(name)?;
        let purpose = self.registry.purpose(id).ok_or_else(|| unknown(name))?;
        Ok((id, purpose))
    }

    /// Resolves purpose names to IDs for an opt-out or opt-in. Removes duplicates, because a
    /// renamed purpose can be listed under several names.
    pub fn preferable(&self, names: &[PurposeName]) -> Result<Vec<PurposeId>, Rejection> {
        let mut ids = Vec::with_capacity(names.len());
        for name in names {
            let id = self.registry.resolve_for_preference(name)?;
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        Ok(ids)
    }

    pub(crate) fn names(&self, ids: &[PurposeId]) -> Vec<PurposeName> {
        ids.iter().filter_map(|id| self.registry.name(*id)).collect()
    }

    /// Computes the effect of creating or updating a purpose. Returns `None` if nothing would
    /// change.
    pub fn plan_purpose(&self, put: &Purpose) -> Result<Option<PurposePlan>, Rejection> {
        let at = purpose_since((self.revision + 1, self.log_time), self.feature_level());
        // An empty type is unchanged even in a proposal, because older clients do not send it.
        let current = if put.essential { None } else { self.registry.get(&put.name) };
        let deciding_type = put.deciding_type.clone().or_else(|| current?.deciding_type.clone());
        let put = &Purpose { deciding_type, ..put.clone() };
        if put.origin.follows_parent {
            self.require(Feature::ParentDefaults)?;
        }
        let Some(mut plan) = self.registry.plan(put, at, self.atlas())? else {
            return Ok(None);
        };
        plan.widens |= plan.sets_usual_type && !self.supports(Feature::LatestWish);
        if self.supports(Feature::GuardedPurposeChanges) {
            self.registry.keep_consent_date(&mut plan.purpose, at.0);
            let counts = self.records.counts();
            let mut opted_in = counts.filter(|(.., [_, opt_ins, ..])| *opt_ins > 0);
            let revoking = self.registry.newly_revoking(&plan.purpose)?;
            plan.widens |= opted_in.any(|(_, purpose, _)| revoking.contains(&purpose));
        }
        if self.supports(Feature::ConsentVersions)
            && let Some(current) = self.registry.get(&put.name)
        {
            plan.remember_text(current);
        }
        if self.supports(Feature::ParentDefaults) {
            plan.relate_defaults(&self.registry)?;
        }
        Ok(Some(plan))
    }

    /// Returns opt-out counts for the parent and the non-essential siblings of the purpose `name`.
    /// The purpose itself does not have to be registered yet.
    ///
    /// Each entry contains the number of identifiers that opted out explicitly, followed by the
    /// number that opted out through a browser signal.
    ///
    /// # Errors
    /// Returns `PARENT_UNKNOWN` if the parent purpose is not registered.
    pub fn sibling_opt_outs(
        &self,
        name: &PurposeName,
    ) -> Result<Vec<(PurposeName, [u64; 2])>, Rejection> {
        let parent = self.registry.parent_of(name)?;
        let mut opt_outs: BTreeMap<PurposeId, [u64; 2]> = BTreeMap::new();
        for (_, purpose, [opted_out, _, signaled, ..]) in self.records.counts() {
            let sums = opt_outs.entry(purpose).or_default();
            sums[0] += opted_out;
            sums[1] += signaled;
        }
        let siblings = self
            .registry
            .purposes()
            .filter(|purpose| !purpose.essential && purpose.name != *name)
            .filter_map(|purpose| self.registry.id(&purpose.name))
            .filter(|id| self.registry.path(*id).nth(1) == Some(parent));
        let with_counts =
            |id| Some((self.registry.name(id)?, opt_outs.get(&id).copied().unwrap_or_default()));
        Ok(iter::once(parent).chain(siblings).filter_map(with_counts).collect())
    }

    pub fn fold_purpose(&mut self, purpose: &Purpose) -> Result<(), Rejection> {
        let registry = Arc::make_mut(&mut self.registry);
        let (id, before) = registry.put(purpose.clone())?;
        let rules = |of: &Purpose| {
            (
                of.consent_text.clone(),
                of.also_denied_by.clone(),
                of.deciding_type.clone(),
                of.essential,
            )
        };
        if before
            .as_ref()
            .map_or(!purpose.also_denied_by.is_empty(), |before| rules(before) != rules(purpose))
        {
            self.restart_notice_scan();
        }
        if purpose.removed {
            Arc::make_mut(&mut self.monitor).forget_floor(id);
        }
        if let Some(before) = before
            && before.name != purpose.name
        {
            let ended = Arc::make_mut(&mut self.monitor).ended_overrides_mut();
            let overrides = self.overrides.values_mut().chain(ended);
            let names = overrides.flat_map(|affected| &mut affected.terms.purposes);
            names.for_each(|name| name.apply_rename(&before.name, &purpose.name));
        }
        Ok(())
    }

    pub fn hash_purposes(&self, sum: &mut Sum) {
        for (purpose, id) in self.registry.in_order().zip(1_u16..) {
            let Purpose {
                name,
                description,
                default_deny,
                essential,
                schema_version,
                also_denied_by,
                since,
                former_names,
                removed,
                regions,
                consent_text,
                deciding_type,
                since_at: _,
                consent_since: _,
                earlier_texts,
                origin,
            } = purpose;
            let parts: [&[u8]; 6] = [
                &id.to_be_bytes(),
                &[*default_deny, *essential].map(u8::from),
                &schema_version.to_be_bytes(),
                name.as_str().as_bytes(),
                // A zero byte is an unambiguous separator between the name and the description,
                // because names cannot contain one.
                &[0],
                description.as_bytes(),
            ];
            sum.add_row(RowTag::Purpose, &parts);
            let has_extended_fields = *since > 0
                || *removed
                || !also_denied_by.is_empty()
                || !former_names.is_empty()
                || !regions.is_empty()
                || !consent_text.is_empty()
                || !earlier_texts.is_empty()
                || deciding_type.is_some()
                || *origin != DefaultOrigin::default();
            if has_extended_fields {
                sum.add_stored::<leaf::Purpose>(RowTag::PurposeExtension, purpose);
            }
        }
    }

    pub fn purpose_sections(&self) -> impl Iterator<Item = PurposeSection> + '_ {
        let rows = self.registry.in_order().map(Stored::store);
        batches(rows, Message::encoded_len).map(|purposes| PurposeSection { purposes })
    }

    pub fn restore_purposes(&mut self, section: &PurposeSection) -> Result<(), DecodeError> {
        let purposes: Vec<Purpose> = Stored::load(&section.purposes)?;
        Arc::make_mut(&mut self.registry)
            .restore(purposes)
            .map_err(|_| DecodeError::Damaged("invalid purpose"))
    }
}

impl Apply<'_> {
    pub fn put_purpose(&mut self, put: &PutPurpose) -> Reply {
        let mut purpose = put.purpose.clone();
        let Purpose {
            name,
            essential,
            also_denied_by,
            regions,
            consent_text,
            origin,
            // Kept by `plan_purpose`.
            deciding_type: _,
            description: _,
            default_deny: _,
            schema_version: _,
            since: _,
            since_at: _,
            former_names: _,
            removed: _,
            consent_since: _,
            earlier_texts: _,
        } = &mut purpose;
        if !*essential && let Some(existing) = self.state.registry.get(name) {
            // Treat an empty field as unchanged, so that an older client that does not send the
            // field cannot clear it by accident.
            if also_denied_by.is_empty() {
                also_denied_by.clone_from(&existing.also_denied_by);
            }
            if regions.is_empty() && !origin.follows_parent {
                regions.clone_from(&existing.regions);
            }
            if consent_text.is_empty() {
                consent_text.clone_from(&existing.consent_text);
            }
        }
        let mut reply = match self.state.plan_purpose(&purpose)? {
            Some(plan) if plan.needs_approval(&self.command.principal) => {
                let change = format!("the purpose `{}`", purpose.name);
                return Err(Rejection::WidensAllow { what: change });
            }
            Some(plan) => self.record_purpose(self.purpose_event(plan.purpose), plan.followers)?,
            None => self.record_and_reply(None)?,
        };
        if let CommandOutcome::Registry { purpose, .. } = &mut reply {
            *purpose = self.state.registry.get(&put.purpose.name).cloned();
        }
        Ok(reply)
    }

    /// Records the event of a purpose, and one for each descendant that changes with it.
    pub fn record_purpose(&mut self, event: Event, followers: Vec<Purpose>) -> Reply {
        let event_id = Some(self.record(event)?);
        self.record_derived_purposes(followers)?;
        let revision = self.state.revision;
        Ok(CommandOutcome::Registry { event_id, revision, changed: true, purpose: None })
    }

    pub fn record_derived_purposes(&mut self, purposes: Vec<Purpose>) -> Result<(), Rejection> {
        purposes.into_iter().try_for_each(|purpose| {
            self.record(Event { id: self.derived_id(), ..self.purpose_event(purpose) }).map(drop)
        })
    }

    pub fn rename_purpose(&mut self, rename: &RenamePurpose) -> Reply {
        let registry = &self.state.registry;
        let renamed = registry.plan_renamed(&rename.purpose, &rename.name)?;
        let event = renamed.map(|renamed| Event {
            // The previous name is the last entry of `former_names`.
            purposes: std::iter::once(&renamed.name)
                .chain(renamed.former_names.last())
                .cloned()
                .collect(),
            ..self.purpose_event(renamed)
        });
        self.record_and_reply(event)
    }

    /// Backfills the `since` field of purposes that lack it. `since` is the revision at which the
    /// purpose was created or last redefined.
    pub fn date_purposes(&mut self, date: &DatePurposes) -> Reply {
        for (ordinal, (name, since)) in (0_u64..).zip(&date.purposes) {
            let existing = self.state.registry.get(name).filter(|purpose| purpose.since == 0);
            if let Some(existing) = existing
                && (1..=self.state.revision).contains(since)
            {
                let event = self.purpose_event(Purpose { since: *since, ..existing.clone() });
                let id = self.command.event_id.derive(ordinal);
                self.record(Event { id, ..event })?;
            }
        }
        Ok(self.done())
    }

    pub fn purpose_event(&self, purpose: Purpose) -> Event {
        Event {
            purposes: vec![purpose.name.clone()],
            ..self.event(EventKind::Purpose, Detail::Purpose(Box::new(purpose)))
        }
    }
}

fn unknown(name: &PurposeName) -> Rejection {
    Rejection::PurposeUnknown { purpose: name.to_string() }
}
