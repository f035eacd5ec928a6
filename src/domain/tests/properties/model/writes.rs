//! Command handling in the reference model.

use super::super::script::REQUEST_CAPACITY;
use super::{Model, ModelReply, PastChange, covered};
use crate::*;

fn has_duplicates<T: PartialEq>(items: &[T]) -> bool {
    (0..items.len()).any(|a| (0..a).any(|b| items[a] == items[b]))
}

/// Returns the parts of a command that a retry must repeat exactly.
fn content(command: &Command) -> (Principal, Body) {
    let mut body = command.body.clone();
    if let Body::SetPreference(set) = &mut body {
        set.schema_version = 0;
        set.min_revision = 0;
        set.if_last_revision = None;
    }
    (command.principal.clone(), body)
}

impl Model {
    /// Applies a command and returns the reply expected from [`State::apply`].
    pub(in crate::tests::properties) fn apply(&mut self, command: &Command) -> ModelReply {
        self.log_time = self.log_time.max(command.received_at.0);
        self.end_overrides();
        self.end_imports();
        match &command.body {
            Body::SetPreference(set) => {
                Self::check_set(set)?;
                let known = self.has_request(set.request_id);
                let outcome = self.apply_once(set.request_id, command, |model| {
                    if !model.namespaces.contains(&set.namespace) {
                        return Err("NAMESPACE_UNKNOWN");
                    }
                    if set.schema_version > model.schema_version {
                        return Err("SCHEMA_UNKNOWN");
                    }
                    model.check_purposes(&set.denied)?;
                    model.check_purposes(&set.opt_in)?;
                    for purpose in &set.opt_in {
                        let floors = model.floors.iter();
                        let needed = floors.filter(|(at, _)| {
                            covered(purpose.as_str(), at) || covered(at, purpose.as_str())
                        });
                        if needed.map(|(_, v)| *v).max() > Some(set.schema_version) {
                            return Err("SCHEMA_TOO_OLD");
                        }
                    }
                    if set.min_revision > model.revision {
                        return Err("REVISION_AHEAD");
                    }
                    if let Some(expected) = set.if_last_revision {
                        let own = |c: &&PastChange| {
                            c.namespace == set.namespace
                                && set.tokens.iter().any(|t| t.token == c.token)
                        };
                        let last = model.changes.iter().filter(own).map(|c| c.revision).max();
                        if last.unwrap_or(0) != expected {
                            return Err("SUBJECT_CHANGED");
                        }
                    }
                    let cutoff = (set.request_id.timestamp().0, set.if_last_revision.is_some());
                    let unknown = |token: Token| {
                        let mut purposes = set.opt_in.iter();
                        purposes
                            .any(|p| model.denied_since(&set.namespace, token, p.as_str(), cutoff))
                    };
                    if set.tokens.iter().any(|t| unknown(t.token)) {
                        return Err("OPTED_OUT_SINCE");
                    }
                    let turned =
                        model.reversals(&set.namespace, &set.tokens, &set.denied, &set.opt_in);
                    let outcome = model.set_preferences(
                        command.event_id,
                        &set.namespace,
                        &set.tokens,
                        &set.denied,
                        &set.opt_in,
                    );
                    if matches!(outcome, CommandOutcome::Preference(Recorded { changed: true, .. }))
                    {
                        model.record_evidence(set);
                        model.count_change(&command.principal, &set.namespace, &turned);
                    }
                    Ok(outcome)
                })?;
                if known
                    || matches!(
                        outcome,
                        CommandOutcome::Preference(Recorded { changed: false, .. })
                    )
                {
                    self.count_repeat(content(command));
                }
                Ok(outcome)
            }
            Body::ReportSignal(report) => {
                Self::check_tokens(&report.tokens)?;
                let known = self.has_request(report.request_id);
                let outcome = self.apply_once(report.request_id, command, |model| {
                    model.signal(command, report)
                })?;
                if known
                    || matches!(
                        outcome,
                        CommandOutcome::Signal { recorded: Recorded { changed: false, .. }, .. }
                    )
                {
                    self.count_repeat(content(command));
                }
                Ok(outcome)
            }
            Body::ConfigureNamespace(configure) => {
                Self::check_list(&configure.settings.gpc_purposes)?;
                self.apply_once(configure.request_id, command, |model| {
                    if model.check_settings(&configure.settings.gpc_purposes)? {
                        return Err("WIDENS_ALLOW");
                    }
                    let changed = model.gpc.as_ref() != Some(&configure.settings.gpc_purposes);
                    if changed {
                        model.put_settings(&configure.settings.gpc_purposes);
                    }
                    Ok(model.registered(changed.then_some(command.event_id), None))
                })
            }
            Body::SetSchemaFloor(set) => self.apply_once(set.request_id, command, |model| {
                let changed = model.set_floor(&set.floor)?;
                Ok(model.registered(changed.then_some(command.event_id), None))
            }),
            Body::Propose(propose) => {
                Self::check_terms(&propose.change)?;
                self.apply_once(propose.request_id, command, |model| {
                    model.propose(command, propose)
                })
            }
            Body::Approve(approve) => self
                .apply_once(approve.request_id, command, |model| model.approve(command, approve)),
            Body::Withdraw(withdraw) => self.apply_once(withdraw.request_id, command, |model| {
                model.withdraw(command, withdraw)
            }),
            Body::ConfigureAnomalies(configure) => {
                if configure.settings.repeats == 1 {
                    return Err("THRESHOLD_INVALID");
                }
                self.apply_once(configure.request_id, command, |model| {
                    Ok(model.configure_anomalies(command, configure.settings))
                })
            }
            Body::EraseEvidence(erase) => {
                Self::check_tokens(&erase.tokens)?;
                self.apply_once(erase.request_id, command, |model| model.erase(command, erase))
            }
            Body::ReadEvidence(read) => {
                Self::check_tokens(&read.tokens)?;
                self.apply_once(read.request_id, command, |model| model.read(command, read))
            }
            Body::ReportUsage(_) => Ok(CommandOutcome::Done { revision: self.revision }),
            Body::ImportChunk(chunk) => self.import(command, chunk),
            Body::PutPurpose(put) => {
                Self::check_put(&put.purpose)?;
                self.apply_once(put.request_id, command, |model| {
                    let changed = match model.plan(&model.completed(&put.purpose))? {
                        Some((_, true)) => return Err("WIDENS_ALLOW"),
                        Some((planned, false)) => {
                            model.put_planned(planned);
                            true
                        }
                        None => false,
                    };
                    let purpose = model.purpose(put.purpose.name.as_str()).cloned();
                    Ok(model.registered(changed.then_some(command.event_id), purpose))
                })
            }
            Body::AddNamespace(add) => self.apply_once(add.request_id, command, |model| {
                let changed = !model.namespaces.contains(&add.namespace);
                if changed {
                    model.namespaces.push(add.namespace.clone());
                    model.revision += 1;
                }
                Ok(model.registered(changed.then_some(command.event_id), None))
            }),
            Body::RemovePurpose(remove) => self.apply_once(remove.request_id, command, |model| {
                model.remove_purpose(&remove.purpose)?;
                Ok(model.registered(Some(command.event_id), None))
            }),
            Body::RemoveNamespace(remove) => self.apply_once(remove.request_id, command, |model| {
                model.remove_namespace(&remove.namespace)?;
                Ok(model.registered(Some(command.event_id), None))
            }),
            Body::RecordMembership(done) => Ok(self.record_membership(done)),
            Body::Create(_)
            | Body::StampKey(_)
            | Body::JournalKey(_)
            | Body::ReportViolations(_)
            | Body::RewrapEvidence(_)
            | Body::ExportEvidenceKeys(_)
            | Body::AppendRows(_)
            | Body::ErasePerson(_)
            | Body::RemoveEvents(_)
            | Body::RestateOptOuts(_)
            | Body::ResetTime(_)
            | Body::RotateWrappingKey(_)
            | Body::ChangeGates(_)
            | Body::RaiseFeatureLevel(_)
            | Body::LinkIdentifiers(_)
            | Body::BackfillLinks(_)
            | Body::BackfillTypes(_)
            | Body::DatePurposes(_)
            | Body::RenamePurpose(_)
            | Body::CleanUpUndone(_) => Err("test scripts never generate this command"),
        }
    }

    fn check_set(set: &SetPreference) -> Result<(), &'static str> {
        let all: Vec<_> = set.denied.iter().chain(&set.opt_in).cloned().collect();
        Self::check_lists(&set.tokens, &all)?;
        let is_explicit = matches!(set.signal, Signal::User | Signal::Operator | Signal::Probe);
        let opts_in = !set.opt_in.is_empty();
        if matches!(set.signal, Signal::Import | Signal::Gpc) {
            Err("SIGNAL_INVALID")
        } else if !opts_in && set.evidence.is_some() {
            Err("EVIDENCE_INVALID")
        } else if opts_in && !is_explicit {
            Err("SIGNAL_INVALID")
        } else if opts_in && set.evidence.is_none() {
            Err("EVIDENCE_REQUIRED")
        } else {
            Ok(())
        }
    }

    fn check_tokens(tokens: &[SubjectToken]) -> Result<(), &'static str> {
        if tokens.is_empty() {
            Err("IDENTIFIERS_REQUIRED")
        } else if has_duplicates(tokens) {
            Err("DUPLICATE_IDENTIFIER")
        } else {
            Ok(())
        }
    }

    pub(super) fn check_list(purposes: &[PurposeName]) -> Result<(), &'static str> {
        if purposes.is_empty() {
            Err("PURPOSES_REQUIRED")
        } else if has_duplicates(purposes) {
            Err("DUPLICATE_PURPOSE")
        } else {
            Ok(())
        }
    }

    pub(super) fn check_lists(
        tokens: &[SubjectToken],
        purposes: &[PurposeName],
    ) -> Result<(), &'static str> {
        Self::check_tokens(tokens)?;
        Self::check_list(purposes)
    }

    fn has_request(&self, id: RequestId) -> bool {
        self.requests.iter().any(|(known, ..)| *known == id)
    }

    fn apply_once(
        &mut self,
        id: RequestId,
        command: &Command,
        act: impl FnOnce(&mut Self) -> ModelReply,
    ) -> ModelReply {
        let known = self.requests.iter().find(|(known, ..)| *known == id);
        if let Some((_, original, outcome)) = known {
            let same = *original == content(command);
            return if same { Ok(outcome.clone()) } else { Err("REQUEST_ID_REUSED") };
        }
        let smallest = self.requests.iter().map(|(id, ..)| *id).min();
        let full = self.requests.len() == REQUEST_CAPACITY;
        if self.request_floor >= Some(id) {
            return Err("REQUEST_ID_EXPIRED");
        }
        self.check_new(id, smallest.filter(|_| full), 15_000)?;
        let outcome = act(self)?;
        self.requests.push((id, content(command), outcome.clone()));
        if full {
            self.request_floor = smallest;
            self.requests.retain(|(id, ..)| Some(*id) != smallest);
        }
        Ok(outcome)
    }

    /// Validates a new request ID. The ID's timestamp may be at most 10 seconds ahead of the latest
    /// timestamp in the log. If the idempotency table is full, the ID is also rejected if storing
    /// it would evict an entry that is less than `window` milliseconds old.
    pub(super) fn check_new(
        &self,
        id: RequestId,
        smallest_of_full: Option<RequestId>,
        window: i128,
    ) -> Result<(), &'static str> {
        let age = |id: RequestId| i128::from(self.log_time) - i128::from(id.timestamp().0);
        if age(id) < -10_000 {
            return Err("REQUEST_ID_INVALID");
        }
        match smallest_of_full {
            Some(smallest) if age(smallest.min(id)) < window => Err("TOO_MANY_REQUESTS"),
            Some(smallest) if id < smallest => Err("REQUEST_ID_EXPIRED"),
            _ => Ok(()),
        }
    }

    pub(super) fn check_purposes(&self, purposes: &[PurposeName]) -> Result<(), &'static str> {
        for name in purposes.iter().filter(|name| !name.is_root()) {
            let purpose = self.purpose(name.as_str()).ok_or("PURPOSE_UNKNOWN")?;
            if purpose.essential {
                return Err("PURPOSE_ESSENTIAL");
            }
        }
        Ok(())
    }

    pub(super) fn set_preferences(
        &mut self,
        event_id: EventId,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        opt_out: &[PurposeName],
        opt_in: &[PurposeName],
    ) -> CommandOutcome {
        let out = opt_out.iter().map(|p| (p, Change::OptOut));
        let wanted: Vec<_> = out.chain(opt_in.iter().map(|p| (p, Change::OptIn))).collect();
        let pairs = || {
            let of = |t: &SubjectToken| {
                let token = t.token;
                wanted.iter().map(move |(p, c)| (token, p.as_str(), *c))
            };
            tokens.iter().flat_map(of)
        };
        let existing: Option<Vec<&PastChange>> = pairs()
            .map(|(token, purpose, change)| self.existing_change(namespace, token, purpose, change))
            .collect();
        if let Some(existing) = existing {
            let newest = existing.iter().max_by_key(|c| c.revision).unwrap();
            let outcome = CommandOutcome::Preference(Recorded {
                joined_accounts: false,
                event_id: newest.event_id,
                revision: newest.revision,
                changed: false,
                received_at: Millis(newest.received_at),
            });
            let repeated: Vec<_> =
                existing.iter().map(|c| (c.revision, c.token, c.purpose.clone())).collect();
            for c in &mut self.changes {
                if repeated.contains(&(c.revision, c.token, c.purpose.clone())) {
                    c.repeated_at = self.log_time;
                }
            }
            return outcome;
        }
        self.revision += 1;
        let new: Vec<_> = pairs()
            .map(|(token, purpose, change)| PastChange {
                revision: self.revision,
                namespace: namespace.clone(),
                token,
                purpose: purpose.to_owned(),
                change,
                signalled: false,
                event_id,
                received_at: self.log_time,
                repeated_at: 0,
            })
            .collect();
        self.changes.extend(new);
        CommandOutcome::Preference(Recorded {
            joined_accounts: false,
            event_id,
            revision: self.revision,
            changed: true,
            received_at: Millis(self.log_time),
        })
    }

    /// Returns the earlier change that makes `change` redundant, if any. Only the latest change to
    /// `purpose` itself is considered. That change must have the same direction (opt-out or
    /// opt-in), be less than a day old and still be in effect.
    fn existing_change(
        &self,
        namespace: &Namespace,
        token: Token,
        purpose: &str,
        change: Change,
    ) -> Option<&PastChange> {
        let last_at = |name: &str| {
            self.changes_of(namespace, token).rfind(|c| !c.signalled && c.purpose == name)
        };
        let last = last_at(purpose)?;
        if last.change != change || last.received_at + fixtures::DAY <= self.log_time {
            return None;
        }
        let in_effect = match change {
            Change::OptOut => !self.changes_of(namespace, token).any(|c| {
                let beneath = c.purpose != purpose && covered(&c.purpose, purpose);
                let existing_change = last_at(&c.purpose).is_some_and(|l| l.revision == c.revision);
                beneath
                    && existing_change
                    && c.change == Change::OptIn
                    && c.revision > last.revision
            }),
            Change::OptIn => self.denying(namespace, token, purpose).is_none(),
        };
        in_effect.then_some(last)
    }
}
