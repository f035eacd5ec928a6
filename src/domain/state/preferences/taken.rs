//! A no is taken, whatever comes with it: what else a request asks for, its id, its clock and its conditions keep no opt-out from
//! standing.

use super::super::State;
use super::super::apply::Apply;
use super::change::SubjectChange;
use super::record::Key;
use crate::{
    command::{Body, SetPreference},
    outcome::{CommandOutcome, Reply},
    refusal::Refusal,
};

impl State {
    /// Whether a command brings opt-outs that have to be taken.
    pub fn has_opt_outs(&self, body: &Body) -> bool {
        let opts_out = match body {
            Body::SetPreference(set) => set.refuses(),
            Body::ReportSignal(_) => true,
            _ => false,
        };
        opts_out && self.covers_the_person()
    }

    /// Whether the person is still out of all that a change opts out of, under each identifier.
    fn still_out(&self, change: &SubjectChange<'_>) -> bool {
        let named = change.tokens.iter();
        let named = named.map(|it| Key::new(change.namespace_id, it.token));
        self.reaches_all(change) && { named }.all(|key| {
            let records = self.records.get(&key);
            let mut opt_out = change.opt_out.iter();
            opt_out.all(|purpose| records.is_out(&self.registry, *purpose))
        })
    }
}

impl Apply<'_> {
    /// Answers a request that was taken before. An opt-out that was acknowledged stands: if it doesn't any more, it takes effect again.
    pub fn answer_again(&mut self, known: CommandOutcome) -> Reply {
        let Body::SetPreference(set) = &self.command.body else {
            return Ok(known);
        };
        let change = self.opt_outs_of(set)?;
        if change.opt_out.is_empty() || self.state.still_out(&change) {
            self.state.note_repeat(&change);
            return Ok(known);
        }
        self.settle(change).map(CommandOutcome::Preference)
    }

    /// Takes the opt-outs of a request that can't be taken whole.
    pub fn take_opt_outs(&mut self, set: &SetPreference, refusal: Refusal) -> Reply {
        let change = self.opt_outs_of(set)?;
        if change.opt_out.is_empty() {
            return Err(refusal);
        }
        let purposes = self.state.names(&change.opt_out);
        let recorded = self.settle(change)?;
        let all = set.opt_in.is_empty() && purposes.len() == set.opt_out.len();
        Ok(if all && is_about_the_id(&refusal) {
            // An opt-out has one effect whatever its id is.
            CommandOutcome::Preference(recorded)
        } else {
            CommandOutcome::OptOuts {
                recorded,
                purposes,
                refusal,
            }
        })
    }

    /// The opt-outs of a request that can be taken, and nothing else of it.
    fn opt_outs_of<'a>(&self, set: &'a SetPreference) -> Result<SubjectChange<'a>, Refusal> {
        let known = set.opt_out.iter();
        let possible = known.filter_map(|name| self.state.registry.preferable(name).ok());
        Ok(SubjectChange {
            event_id: self.command.event_id,
            namespace: &set.namespace,
            namespace_id: self.state.namespaces.id(&set.namespace)?,
            tokens: set.named(),
            opt_out: possible.collect(),
            opt_in: Vec::new(),
            signal: set.signal,
            expressed_at: set.expressed_at,
            evidence: None,
            service: &set.service,
            region: set.region,
            valid_for_days: 0,
            consent_text: "",
            children: &set.children,
        })
    }
}

fn is_about_the_id(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::RequestIdReused
            | Refusal::RequestIdExpired
            | Refusal::RequestIdInvalid { .. }
            | Refusal::TooManyRequests
    )
}
