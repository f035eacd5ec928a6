//! Preserves the opt-outs of devices whose events are removed with an erased person's.

use crate::state::preferences::Cause;
use crate::state::preferences::people::derived::Derived;
use crate::state::preferences::people::derived::Source;
use crate::state::preferences::store::record::Key;
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{Derivation, Feature, Millis, Namespace, Reply, RestateOptOuts, Token};

impl State {
    /// Returns whether [`RestateOptOuts`] would record an event for a token.
    pub fn has_opt_outs_to_restate(&self, namespace: &Namespace, token: Token) -> bool {
        let id = self.namespaces.id(namespace);
        id.is_ok_and(|id| !self.opt_outs_to_restate(id, token).is_empty())
    }

    /// Returns a token's visible opt-outs, except that of an erasure, whose event stays.
    fn opt_outs_to_restate(&self, id: NamespaceId, token: Token) -> Vec<Source> {
        let mut found = Vec::new();
        for (partition, records) in self.records_by_partition(id, token) {
            let key = Key::new(partition, token);
            for record in records.visible().filter(|record| self.is_inheritable(&key, record)) {
                // The event needs the original date. The stored record keeps its last repeat.
                found.push(Source::new(self, key, record.with_repeat(Millis(0))));
            }
        }
        found.sort_unstable_by(|one, other| one.topic.cmp(&other.topic));
        found
    }
}

impl Apply<'_> {
    pub fn restate_opt_outs(&mut self, restate: &RestateOptOuts) -> Reply {
        let id = self.state.namespaces.id(&restate.namespace)?;
        let first = self.events.len();
        // A common event would reveal that the devices belong together.
        for device in &restate.tokens {
            let mut changes = Derived::default();
            for source in self.state.opt_outs_to_restate(id, device.token) {
                changes.set_always(id, device, &source);
            }
            self.record_derived(changes, Some(Derivation::Restated), None)?;
            if self.state.supports(Feature::LatestWish) {
                // A running scan will not find the events that are about to be removed.
                let cause = Cause { event: self.command.event_id, service: None };
                self.announce(&vec![(id, vec![device.clone()])], cause)?;
            }
        }
        self.update_decisions(first);
        Ok(self.done())
    }
}
