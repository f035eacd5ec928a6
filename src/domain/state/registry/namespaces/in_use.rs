//! Determines how the namespaces are used, from the counts of their records.

use crate::Namespace;
use crate::state::State;

impl State {
    /// Returns whether `default` is unused although another namespace is not, so that a person who
    /// names no namespace has probably forgotten to. Opt-outs alone do not make `default` used,
    /// because the API records them there by the same mistake.
    pub fn requires_namespace(&self) -> bool {
        let is_default = |name: &Namespace| *name == Namespace::default_namespace();
        let default = self.namespaces.id(&Namespace::default_namespace());
        default.is_ok_and(|id| !self.is_in_family(id))
            && self.record_counts().any(|(name, _)| !is_default(name))
            && !self.record_counts().any(|(name, [_, opt_ins, _])| is_default(name) && opt_ins > 0)
    }

    /// Returns whether any Global Privacy Control signal is on record.
    pub fn has_signals(&self) -> bool {
        self.record_counts().any(|(_, [_, _, signals])| signals > 0)
    }

    /// Returns the numbers of opt-outs, opt-ins and signals, for each list and purpose.
    fn record_counts(&self) -> impl Iterator<Item = (&Namespace, [u64; 3])> {
        self.records.counts().filter_map(|(partition, _, counts)| {
            let name = self.namespaces.name(self.namespaces.owner(partition))?;
            let [opt_outs, opt_ins, signals, ..] = counts;
            (opt_outs + opt_ins + signals > 0 && !name.is_probe())
                .then_some((name, [opt_outs, opt_ins, signals]))
        })
    }
}
