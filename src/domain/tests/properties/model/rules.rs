//! Signals, schema floors and two-person approval in the reference model.

use super::{ApprovedOverride, Model, ModelReply, PastChange, PendingProposal, covered};
use crate::*;

impl Model {
    pub(super) fn floor(&self, at: &str) -> u32 {
        let floor = self.floors.iter().find(|(name, _)| name == at);
        floor.map_or(0, |(_, version)| *version)
    }

    fn floor_name(floor: &SchemaFloor) -> &str {
        floor.purpose.as_ref().map_or("*", PurposeName::as_str)
    }

    fn check_floor(&self, floor: &SchemaFloor) -> Result<(), &'static str> {
        if floor.version > self.schema_version {
            return Err("SCHEMA_UNKNOWN");
        }
        let name = Self::floor_name(floor);
        if name != "*" && self.purpose(name).is_none() {
            return Err("PURPOSE_UNKNOWN");
        }
        Ok(())
    }

    pub(super) fn set_floor(&mut self, floor: &SchemaFloor) -> Result<bool, &'static str> {
        self.check_floor(floor)?;
        let before = self.floor(Self::floor_name(floor));
        if floor.version < before {
            return Err("WIDENS_ALLOW");
        }
        if floor.version > before {
            self.put_floor(floor);
        }
        Ok(floor.version > before)
    }

    fn put_floor(&mut self, floor: &SchemaFloor) {
        let name = Self::floor_name(floor).to_owned();
        self.floors.retain(|(at, _)| *at != name);
        self.floors.push((name, floor.version));
        self.revision += 1;
    }

    /// Returns the configured GPC purposes that currently accept opt-outs.
    pub(super) fn signal_purposes(&self) -> Vec<PurposeName> {
        let named = self.signal_settings();
        let open = |name: &PurposeName| {
            name.is_root() || self.purpose(name.as_str()).is_some_and(|p| !p.essential)
        };
        named.into_iter().filter(open).collect()
    }

    fn signal_settings(&self) -> Vec<PurposeName> {
        let defaults = ["sale", "sharing", "advertising.targeted"];
        let defaults = || defaults.iter().map(|text| PurposeName::parse(text).unwrap());
        self.gpc.clone().unwrap_or_else(|| defaults().collect())
    }

    /// Validates a new list of purposes for the Global Privacy Control (GPC) signal. Returns
    /// whether the new list omits a purpose that the signal currently covers.
    pub(super) fn check_settings(&self, gpc: &[PurposeName]) -> Result<bool, &'static str> {
        self.check_purposes(gpc)?;
        let covers =
            |old: &PurposeName| gpc.iter().any(|purpose| covered(old.as_str(), purpose.as_str()));
        Ok(!self.signal_settings().iter().all(covers))
    }

    pub(super) fn put_settings(&mut self, gpc: &[PurposeName]) {
        self.gpc = Some(gpc.to_vec());
        self.revision += 1;
    }

    /// Returns whether a later opt-in supersedes the token's GPC signal. An opt-in qualifies only
    /// if it is still the person's latest explicit preference for its purpose.
    fn outweighed(&self, namespace: &Namespace, token: Token, purpose: &str) -> bool {
        let past = || self.changes_of(namespace, token);
        let Some(signal) = past().rfind(|c| c.signalled && c.purpose == purpose) else {
            return false;
        };
        let mut candidates = past().filter(|c| !c.signalled && covered(&c.purpose, purpose));
        candidates.any(|c| {
            let mut here = past().filter(|other| !other.signalled && other.purpose == c.purpose);
            let last = here.next_back().is_some_and(|last| last.revision == c.revision);
            last && c.change == Change::OptIn && c.revision > signal.revision
        })
    }

    pub(super) fn signal(&mut self, command: &Command, report: &ReportSignal) -> ModelReply {
        let (event_id, namespace, tokens) =
            (command.event_id, &report.namespace, &report.tokens[..]);
        let purposes = self.signal_purposes();
        if purposes.is_empty() {
            return Err("SIGNAL_UNCONFIGURED");
        }
        let outcome = |past: &PastChange, changed| CommandOutcome::Signal {
            recorded: Recorded {
                joined_accounts: false,
                event_id: past.event_id,
                revision: past.revision,
                changed,
                received_at: Millis(past.received_at),
            },
            purposes: purposes.clone(),
        };
        let mut existing: Vec<&PastChange> = Vec::new();
        let mut new_opt_outs = Vec::new();
        for token in tokens.iter().map(|t| t.token) {
            for purpose in &purposes {
                let mut past = self.changes_of(namespace, token);
                let last = past.rfind(|c| c.signalled && c.purpose == purpose.as_str());
                let outweighed = self.outweighed(namespace, token, purpose.as_str());
                let is_recent = |c: &&PastChange| c.received_at + fixtures::DAY > self.log_time;
                existing.extend(last.filter(|c| outweighed || is_recent(c)));
                if !outweighed {
                    new_opt_outs.push((token, purpose.to_string()));
                }
            }
        }
        if existing.len() == tokens.len() * purposes.len() {
            let newest = existing.into_iter().max_by_key(|c| c.revision).unwrap();
            return Ok(outcome(newest, false));
        }
        self.revision += 1;
        let mut concerned: Vec<(Token, bool)> = Vec::new();
        for (token, purpose) in new_opt_outs {
            if !concerned.contains(&(token, false)) {
                concerned.push((token, false));
            }
            self.changes.push(PastChange {
                revision: self.revision,
                namespace: namespace.clone(),
                token,
                purpose,
                change: Change::OptOut,
                signalled: true,
                event_id,
                received_at: self.log_time,
                repeated_at: 0,
            });
        }
        let made = outcome(self.changes.last().unwrap(), true);
        self.count_change(&command.principal, namespace, &concerned);
        Ok(made)
    }

    /// Returns the lowest ID among the overrides that suspend a token's opt-out for the calling
    /// service.
    ///
    /// Expiry is checked against the query time or the latest command's timestamp, whichever is
    /// later. If the query time is more than ten seconds behind that timestamp, no override
    /// applies.
    pub(super) fn applicable_override(
        &self,
        query: &DecisionQuery<'_>,
        token: Token,
        purpose: &str,
    ) -> Option<EventId> {
        let fits = |approved: &&ApprovedOverride| {
            approved.revoked_at.is_none()
                && self.log_time.max(query.at.0) < approved.terms.expires_at.0
                && self.log_time <= query.at.0 + 10_000
                && approved.terms.namespace == *query.namespace
                && approved.terms.services.contains(query.service)
                && approved.terms.purposes.iter().any(|p| covered(purpose, p.as_str()))
                && approved.terms.subject.as_ref().is_none_or(|s| s.token == token)
        };
        self.overrides.iter().filter(fits).map(|approved| approved.id).min()
    }

    /// Emits the final event for each override that ended at least 150 seconds ago, whether it
    /// expired or was revoked.
    pub(super) fn end_overrides(&mut self) {
        let before = self.overrides.len();
        let now = self.log_time;
        self.overrides.retain(|approved| {
            let over = approved.revoked_at.unwrap_or(u64::MAX).min(approved.terms.expires_at.0);
            over + 150_000 > now
        });
        self.revision += (before - self.overrides.len()) as u64;
    }

    fn check_proposed(&self, change: &ProposedChange) -> Result<(), &'static str> {
        match change {
            ProposedChange::Unlink(_) | ProposedChange::UndoImport(_) => {
                Err("test scripts never generate this change")
            }
            ProposedChange::Override(terms) => {
                if !self.namespaces.contains(&terms.namespace) {
                    return Err("NAMESPACE_UNKNOWN");
                }
                self.check_purposes(&terms.purposes)
            }
            ProposedChange::Settings(settings) => {
                if self.check_settings(&settings.gpc_purposes)? {
                    Ok(())
                } else {
                    Err("CHANGE_WIDENS_NOTHING")
                }
            }
            ProposedChange::Purpose(put) => match self.plan(put)? {
                Some((_, true)) => Ok(()),
                _ => Err("CHANGE_WIDENS_NOTHING"),
            },
            ProposedChange::SchemaFloor(floor) => {
                self.check_floor(floor)?;
                if floor.version < self.floor(Self::floor_name(floor)) {
                    Ok(())
                } else {
                    Err("CHANGE_WIDENS_NOTHING")
                }
            }
        }
    }

    /// Checks that the override's expiry time is in the future, but no further ahead than the
    /// maximum duration. The limit is checked twice: against the latest timestamp in the log, and
    /// against the leader's clock.
    fn check_expiry(
        &self,
        command: &Command,
        terms: &OverrideTerms,
        minutes: u32,
    ) -> Result<(), &'static str> {
        let ends = terms.expires_at.0;
        let reach = u64::from(minutes.min(30 * 24 * 60)) * 60_000;
        let near = |now: u64| ends <= now + reach;
        if ends > self.log_time && near(self.log_time) && near(command.received_at.0) {
            Ok(())
        } else {
            Err("OVERRIDE_EXPIRY_INVALID")
        }
    }

    /// Rejects an override for a single subject if that person opted out of one of its purposes
    /// after the override was requested.
    fn check_subject(&self, terms: &OverrideTerms, requested_at: u64) -> Result<(), &'static str> {
        let Some(subject) = &terms.subject else {
            return Ok(());
        };
        let mut candidates = self.purposes.iter().filter(|registered| {
            let mut purposes = terms.purposes.iter();
            purposes.any(|p| covered(registered.name.as_str(), p.as_str()))
        });
        let cutoff = (requested_at, false);
        let since = candidates.any(|registered| {
            let purpose = registered.name.as_str();
            self.denied_since(&terms.namespace, subject.token, purpose, cutoff)
        });
        if since { Err("OPTED_OUT_SINCE") } else { Ok(()) }
    }

    pub(super) fn check_terms(change: &ProposedChange) -> Result<(), &'static str> {
        match change {
            ProposedChange::Override(terms) => {
                let purposes = &terms.purposes;
                if (0..purposes.len()).any(|a| (0..a).any(|b| purposes[a] == purposes[b])) {
                    Err("DUPLICATE_PURPOSE")
                } else if purposes.iter().any(PurposeName::is_root) {
                    Err("OVERRIDE_INVALID")
                } else {
                    Ok(())
                }
            }
            ProposedChange::Settings(settings) => Self::check_list(&settings.gpc_purposes),
            ProposedChange::Purpose(_)
            | ProposedChange::SchemaFloor(_)
            | ProposedChange::Unlink(_)
            | ProposedChange::UndoImport(_) => Ok(()),
        }
    }

    pub(super) fn propose(&mut self, command: &Command, propose: &Propose) -> ModelReply {
        let change = &propose.change;
        self.check_proposed(change)?;
        if let ProposedChange::Override(terms) = change {
            self.check_expiry(command, terms, propose.max_minutes)?;
            self.check_subject(terms, propose.request_id.timestamp().0)?;
        }
        self.pending.push(PendingProposal {
            id: command.event_id,
            propose: propose.clone(),
            by: command.principal.clone(),
            since: self.log_time,
            baseline: self.current_value(change),
        });
        self.revision += 1;
        Ok(self.registered(Some(command.event_id), None))
    }

    /// Formats the current value that `change` would replace, for detecting outdated proposals.
    fn current_value(&self, change: &ProposedChange) -> String {
        match change {
            ProposedChange::Override(_)
            | ProposedChange::Unlink(_)
            | ProposedChange::UndoImport(_) => String::new(),
            ProposedChange::Purpose(put) => format!("{:?}", self.purpose(put.name.as_str())),
            ProposedChange::SchemaFloor(floor) => self.floor(Self::floor_name(floor)).to_string(),
            ProposedChange::Settings(_) => format!("{:?}", self.signal_settings()),
        }
    }

    fn find_pending(&self, id: EventId, kind: ChangeKind) -> Option<usize> {
        self.pending.iter().position(|pending| {
            let is_override = matches!(pending.propose.change, ProposedChange::Override(_));
            pending.id == id
                && is_override == (kind == ChangeKind::Override)
                && pending.since + fixtures::DAY > self.log_time
        })
    }

    pub(super) fn approve(&mut self, command: &Command, approve: &Approve) -> ModelReply {
        let at = self.find_pending(approve.change_id, approve.kind).ok_or("CHANGE_UNKNOWN")?;
        let PendingProposal { id, propose, by, baseline, since } = self.pending[at].clone();
        let same_token = propose.credential.is_some() && propose.credential == approve.credential;
        if by == command.principal || same_token {
            return Err("SECOND_PRINCIPAL_REQUIRED");
        }
        let change = propose.change;
        if propose.credential.is_some() && baseline != self.current_value(&change) {
            return Err("CHANGE_OUTDATED");
        }
        self.check_proposed(&change)?;
        match &change {
            ProposedChange::Override(terms) => {
                let proposed_limit = propose.credential.map(|_| propose.max_minutes);
                let limits = proposed_limit.into_iter().chain(approve.max_minutes);
                let minutes = limits.min().unwrap_or(u32::MAX);
                self.check_expiry(command, terms, minutes)?;
                self.check_subject(terms, since)?;
                self.overrides.push(ApprovedOverride {
                    id,
                    terms: terms.clone(),
                    revoked_at: None,
                });
                self.revision += 1;
            }
            ProposedChange::Purpose(put) => {
                let (purpose, _) = self.plan(put)?.ok_or("CHANGE_WIDENS_NOTHING")?;
                self.put_planned(purpose);
            }
            ProposedChange::SchemaFloor(floor) => self.put_floor(floor),
            ProposedChange::Unlink(_) | ProposedChange::UndoImport(_) => {
                return Err("test scripts never generate this change");
            }
            ProposedChange::Settings(settings) => self.put_settings(&settings.gpc_purposes),
        }
        self.pending.remove(at);
        Ok(self.registered(Some(command.event_id), None))
    }

    pub(super) fn withdraw(&mut self, command: &Command, withdraw: &Withdraw) -> ModelReply {
        let id = withdraw.change_id;
        let now = self.log_time;
        if withdraw.kind == ChangeKind::Override
            && let Some(existing) = self.overrides.iter_mut().find(|approved| approved.id == id)
        {
            let active = existing.revoked_at.is_none() && now < existing.terms.expires_at.0;
            if active {
                existing.revoked_at = Some(now);
                self.revision += 1;
            }
            return Ok(self.registered(active.then_some(command.event_id), None));
        }
        let at = self.find_pending(id, withdraw.kind).ok_or("CHANGE_UNKNOWN")?;
        self.pending.remove(at);
        self.revision += 1;
        Ok(self.registered(Some(command.event_id), None))
    }

    pub(super) fn registered(
        &self,
        event_id: Option<EventId>,
        purpose: Option<Purpose>,
    ) -> CommandOutcome {
        CommandOutcome::Registry {
            event_id,
            revision: self.revision,
            changed: event_id.is_some(),
            purpose,
        }
    }
}
