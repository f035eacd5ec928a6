//! Point-in-time restore of subject data below feature level 17.

use super::Rewind;
use super::subjects::{Origin, RecordLocation, without_opt_ins};
use crate::{
    Detail, Event, EventKind, Feature, Millis, Namespace, Rejection, ServiceName, SubjectToken,
};

impl Rewind {
    pub(super) fn legacy_replay_subject(
        &mut self,
        namespace: &Namespace,
        subjects: Vec<SubjectToken>,
        event: Event,
    ) -> Result<(), Rejection> {
        let event = without_opt_ins(event, &subjects);
        let persons = match (event.kind, &event.detail) {
            (EventKind::OptOut, _) => {
                self.replay_opt_out(namespace, &subjects, &event, Self::legacy_renew)?;
                vec![subjects]
            }
            (EventKind::Linked, Detail::Linked(persons)) => {
                self.append(event.clone())?;
                persons.clone()
            }
            (EventKind::Repeated, _) => return self.append(event),
            _ => return Ok(()),
        };
        if !self.restored.supports(Feature::LinkedIdentifiers) {
            return Ok(());
        }
        let partition = self.restored.namespaces.partition_of(&event)?;
        self.for_each_person(&persons, (event.id.derive(0), event.received_at), |apply, tokens| {
            apply.propagate(partition, namespace, tokens, &ServiceName::none())
        })
    }

    fn legacy_renew(
        &mut self,
        location: RecordLocation<'_>,
        expressed_at: Millis,
        origin: Origin,
    ) -> Result<(), Rejection> {
        if location.from_signal {
            // Remove the record of the previous browser signal first. Otherwise, the new signal
            // would be ignored if the person had opted in after the previous signal.
            self.append(self.renewal(EventKind::Released, location, expressed_at, origin))?;
        }
        self.append(Event {
            follows: (!location.from_signal).then_some(origin.0),
            ..self.renewal(EventKind::OptOut, location, expressed_at, origin)
        })
    }

    /// Appends the `expired` opt-in. If that would overwrite an opt-out, renews it instead.
    pub(super) fn legacy_end_consent(
        &mut self,
        location: RecordLocation<'_>,
        expressed_at: Millis,
        origin: Origin,
        expired: Event,
    ) -> Result<(), Rejection> {
        match self.restored.opt_out_at(location) {
            Some(opt_out) if opt_out.stated_at() > expressed_at => Ok(()),
            Some(_) => self.legacy_renew(location, expressed_at, origin),
            None => self.append(expired),
        }
    }
}
