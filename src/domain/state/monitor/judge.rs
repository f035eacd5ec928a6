//! Whether something was processed by right: a report of it held against what stood at that time.

use super::super::State;
use super::super::preferences::{Key, Record, Records};
use super::super::registry::NamespaceId;
use crate::{
    change::Override,
    event::Event,
    ids::{EventId, Millis},
    limits,
    monitor::{Answered, Judged, Processed, Proof, ViolationKind},
    refusal::Refusal,
    registry::PurposeId,
    token::SubjectToken,
};

impl State {
    /// Judges a report by what stood when it was processed. Where the subject's preferences have changed since, its events up to then
    /// are needed, the oldest first; without them the answer is that they are.
    ///
    /// An opt-out counts from a moment after it was received ([`limits::PROCESSED_GRACE_MS`]): the service's clock is not the
    /// cluster's, and what was asked just before may still be under way. One that an ALLOW had seen already does not count against what
    /// was done under it: something had lifted it. Only where that was an override is it asked whether the override was still in force.
    ///
    /// # Errors
    /// As [`State::decide`], but for the schema version, which is judged and not refused.
    pub fn judge(&self, report: &Processed, history: Option<&[Event]>) -> Result<Judged, Refusal> {
        let namespace = match self.check_question(&report.namespace, &report.tokens, 0, 0) {
            // A floor of the whole cluster keeps nobody from reporting.
            Err(Refusal::SchemaTooOld { .. }) => self.namespaces.id(&report.namespace),
            admitted => admitted,
        }?;
        let (id, purpose) = self.purpose(&report.purpose)?;
        let violation = |kind, opt_out: Option<EventId>| Ok(Judged::Violation { kind, opt_out });
        if !purpose.essential {
            let Some(standing) = self.opt_outs(namespace, report, id, history)? else {
                return Ok(Judged::NeedsHistory);
            };
            let against = standing
                .iter()
                .filter(|(token, record)| self.counts_against(report, token, record))
                .max_by_key(|(_, record)| record.revision());
            if let Some((token, record)) = against {
                let kind = self.kind_after(report, token, record);
                return violation(kind, Some(record.event_id()));
            }
        }
        match report.proof {
            // A service below the floor has no answer to show: it was refused.
            Proof::None => match self.floor_of(report, id) {
                Judged::Right => violation(ViolationKind::NoCheck, None),
                below => Ok(below),
            },
            Proof::False => violation(ViolationKind::FalseProof, None),
            Proof::Forgotten => Ok(Judged::KeyForgotten),
            // Asked afterwards.
            Proof::Decided(asked) | Proof::Stamped(asked)
                if asked.at.0.saturating_sub(report.at.0) > limits::PROCESSED_GRACE_MS =>
            {
                violation(ViolationKind::NoCheck, None)
            }
            Proof::Decided(_) | Proof::Stamped(_) => Ok(self.floor_of(report, id)),
        }
    }

    /// Whether the service was built for the floor that stood then, and a moment before.
    fn floor_of(&self, report: &Processed, id: PurposeId) -> Judged {
        let below = self.registry.path(id).any(|step| {
            let stands = self.floors.at(step);
            let then = self.monitor.floor_at(step, stands, before(report.at));
            let now = self.monitor.floor_at(step, stands, report.at);
            then.min(now) > report.schema_version
        });
        if below {
            Judged::Violation {
                kind: ViolationKind::BelowFloor,
                opt_out: None,
            }
        } else {
            Judged::Right
        }
    }

    /// The opt-outs that had taken effect when something was processed and stood still, each with its token. None where the subject's
    /// events are needed to tell.
    fn opt_outs<'a>(
        &self,
        namespace: NamespaceId,
        report: &'a Processed,
        purpose: PurposeId,
        history: Option<&[Event]>,
    ) -> Result<Option<Vec<(&'a SubjectToken, Record)>>, Refusal> {
        let since = before(report.at);
        let key = |subject: &SubjectToken| Key::new(namespace, subject.token);
        let opt_out = |records: &Records, tokens: &[SubjectToken]| {
            let lists = (self.namespaces.lists(namespace), &[][..]);
            let gathered = records.gather(namespace, None, lists, tokens);
            let said = if gathered.is_used {
                gathered.said(Millis(0))
            } else {
                records.get(&key(&tokens[0])).alone()
            };
            let refused = self.refused(said, purpose)?;
            Some(*refused.by).filter(Record::refuses)
        };
        let changed = report.tokens.iter().any(|subject| {
            let places = self.namespaces.places(namespace);
            let mut records = places.map(|it| self.records.get(&Key::new(it, subject.token)));
            records.any(|of| of.iter().any(|record| record.received_at() > since))
        });
        let each = SubjectToken::identifiers(&report.tokens);
        if !changed {
            let standing = each.filter_map(|it| Some((&it[0], opt_out(&self.records, it)?)));
            return Ok(Some(standing.collect()));
        }
        let Some(events) = history else {
            return Ok(None);
        };
        // The records as they were, folded from the subject's events aside from the state.
        let mut past = Records::small();
        let mut fold = |events: &[Event]| {
            let own = |event: &&Event| event.namespace.as_ref() == Some(&report.namespace);
            for event in events.iter().filter(own) {
                let named =
                    |of: &SubjectToken| event.tokens.iter().any(|it| it.subject.token == of.token);
                let tokens = report.tokens.iter().filter(|it| named(it));
                past.fold(&self.registry, &self.namespaces, event, tokens)?;
            }
            let each = SubjectToken::identifiers(&report.tokens);
            let opt_outs = each.map(|it| opt_out(&past, it));
            Ok(opt_outs.collect::<Vec<_>>())
        };
        let effective = events.partition_point(|it| it.received_at <= since);
        let processed = events.partition_point(|it| it.received_at <= report.at);
        let then = fold(&events[..effective])?;
        let now = fold(&events[effective..processed.max(effective)])?;
        // What was lifted meanwhile was lifted.
        let stood = each.zip(then.into_iter().zip(now));
        let stood =
            stood.filter_map(|(token, (then, now))| now.and(then).map(|it| (&token[0], it)));
        Ok(Some(stood.collect()))
    }

    /// Whether an opt-out that had taken effect makes what was done wrong.
    fn counts_against(&self, report: &Processed, token: &SubjectToken, opt_out: &Record) -> bool {
        let at = report.at;
        let lifted = self.overrides_of(report, token).any(|(it, began)| {
            let in_force = |time: Millis| began <= time && time < it.over_at();
            // Asked while it was in force, and done at once: clocks differ here as they do about opt-outs.
            let asked = matches!(report.proof, Proof::Decided(asked) if in_force(asked.at));
            (in_force(at) || asked && began <= after(at) && before(at) < it.over_at())
                && self.suspends(it, opt_out)
        });
        if lifted && report.speaks_for_service {
            return false;
        }
        // Both, because after a cluster was put back from a backup its revisions go on from where they were then.
        let has_seen = |asked: Answered| {
            asked.revision >= opt_out.revision() && asked.at >= opt_out.received_at()
        };
        match report.proof {
            // An ALLOW all the same: from an override, or because the opt-out did not decide then.
            Proof::Decided(asked) => !has_seen(asked) || self.lifted_at(report, token, asked.at),
            // No stamp is made of what an override allows.
            Proof::Stamped(asked) => !has_seen(asked),
            Proof::None | Proof::False | Proof::Forgotten => true,
        }
    }

    fn kind_after(
        &self,
        report: &Processed,
        token: &SubjectToken,
        opt_out: &Record,
    ) -> ViolationKind {
        match report.proof {
            Proof::Decided(asked)
                if report.speaks_for_service && self.lifted_at(report, token, asked.at) =>
            {
                ViolationKind::ExpiredOverride
            }
            Proof::Stamped(asked) if asked.revision < opt_out.revision() => {
                ViolationKind::StaleStamp
            }
            _ => ViolationKind::AfterOptOut,
        }
    }

    fn lifted_at(&self, report: &Processed, token: &SubjectToken, at: Millis) -> bool {
        let mut overrides = self.overrides_of(report, token);
        overrides.any(|(it, began)| began <= at && at < it.over_at())
    }

    /// The overrides, in force or over by now, that are made for this service and a token, with when they were approved.
    fn overrides_of<'a>(
        &'a self,
        report: &'a Processed,
        token: &'a SubjectToken,
    ) -> impl Iterator<Item = (&'a Override, Millis)> {
        let monitor = &self.monitor;
        let began = |it: &Override| monitor.began.get(&it.id).copied();
        let standing = self.overrides();
        let standing = standing.map(move |it| (it, began(it).unwrap_or(it.proposed_at)));
        let ended = monitor.ended.iter().map(|it| (&it.was, it.began));
        let known = standing.chain(ended);
        // Overrides go by the current names.
        let purpose = self.registry.get(&report.purpose);
        let purpose = purpose.map_or(&report.purpose, |it| &it.name);
        known.filter(move |(it, _)| it.covers(&report.namespace, token, purpose, &report.service))
    }
}

/// A moment before.
fn before(at: Millis) -> Millis {
    Millis(at.0.saturating_sub(limits::PROCESSED_GRACE_MS))
}

/// A moment after.
fn after(at: Millis) -> Millis {
    Millis(at.0.saturating_add(limits::PROCESSED_GRACE_MS))
}
