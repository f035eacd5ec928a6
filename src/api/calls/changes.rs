//! Two-person approval for changes that could turn a DENY into an ALLOW.

use refrain_auth::{Permission, Requirement};
use refrain_authority::AckLevel;
use refrain_domain::{
    Approve, Body, ChangeKind, Credential, EventId, Feature, Mark, Namespace, Pending, Propose,
    ProposedChange, Rejection, RequestId, State, SubjectToken, UndoImport, Unlink, Withdraw,
};
use refrain_proto::v1::{
    self, ApproveChangeRequest, ApproveChangeResponse, ListPendingChangesRequest,
    ListPendingChangesResponse, PendingChange, ProposeChangeRequest, ProposeChangeResponse,
    UnlinkIdentifiers, WithdrawChangeRequest, WithdrawChangeResponse, pending_change::Change,
};

use super::registry::RegistryOutcome;
use crate::{
    Api, Call,
    convert::{self, RawIdentifiers, responses},
    long_reads::run_blocking,
    status::{Failure, Input},
};

impl Api {
    /// Proposes a registry change for approval by a second principal, or applies it if the caller
    /// needs none.
    pub async fn propose_change(
        &self,
        call: Call,
        request: ProposeChangeRequest,
    ) -> Result<ProposeChangeResponse, Failure> {
        let change = request.change.and_then(|change| change.change);
        let change = self.convert_change(&call, change.ok_or(Input::ChangeRequired)?);
        let (change, digest) = change.await?;
        let is_unlink = matches!(change, ProposedChange::Unlink(_));
        let applied =
            change.is_open_to_sole_operator() && call.caller.principal().is_sole_operator();
        if applied {
            let requirement = Requirement::anywhere(Permission::Registry);
            self.read(&call, requirement, |state, _| state.require(Feature::SoleOperator)).await?;
        }
        let done = self.propose(&call, &request.request_id, change, digest, request.reason).await?;
        // The proposal is committed, so a failed read must not fail the call.
        let mut unlink_effect = None;
        if is_unlink && let Ok(mut listed) = self.pending_changes(&call, done.event_id).await {
            unlink_effect = listed.changes.pop().and_then(|own| own.unlink_effect);
        }
        let change_id = responses::event_id(done.event_id);
        let mut revision = done.revision;
        if applied {
            let request_id = done.request_id.follow_up().to_string();
            let approval = ApproveChangeRequest { request_id, change_id: change_id.clone() };
            revision = self.approve_change(call, approval).await?.revision;
        }
        Ok(ProposeChangeResponse {
            unlink_effect,
            change_id,
            revision,
            applied,
            request_id: done.request_id.to_string(),
        })
    }

    /// Returns whether a change needs two-person approval, or an error if the change is invalid.
    pub async fn needs_approval(&self, call: Call, change: Change) -> Result<bool, Failure> {
        let (change, _) = self.convert_change(&call, change).await?;
        let requirements = refrain_auth::change(&change, None);
        self.read(&call, requirements, |state, _| {
            state.needs_approval(&change, call.caller.principal())
        })
        .await
    }

    /// Converts a change. If it has tokens, also returns the digest of their settings.
    async fn convert_change(
        &self,
        call: &Call,
        change: Change,
    ) -> Result<(ProposedChange, Option<u64>), Failure> {
        let mut digest = None;
        let (keep_opt_outs, together, mark) = match &change {
            Change::UnlinkWithOptions(unlink) => (unlink.keep_opt_outs, unlink.together, None),
            Change::Mark(marked) => {
                let why = "`mark` must be MARK_PLACEHOLDER, MARK_SHARED or MARK_PERSONAL";
                let mark = Mark::try_from(marked.mark).or(Err(Rejection::LinkInvalid { why }))?;
                (false, false, Some(mark))
            }
            _ => (false, false, None),
        };
        let change = match change {
            Change::Purpose(purpose) => {
                ProposedChange::Purpose(self.requested_purpose(call, purpose).await?)
            }
            Change::Floor(floor) => ProposedChange::SchemaFloor(convert::floor(&floor)?),
            Change::Settings(change) => {
                let settings = change.settings.ok_or(Input::SettingsRequired)?;
                let namespace = convert::namespace(&change.namespace)?;
                ProposedChange::Settings(
                    self.authorized_settings(call, namespace, &settings).await?,
                )
            }
            Change::UndoImport(undo) => ProposedChange::UndoImport(UndoImport {
                namespace: convert::namespace(&undo.namespace)?,
                import_id: RequestId::parse(&undo.import_id)?,
            }),
            Change::Unlink(UnlinkIdentifiers { namespace, identifiers })
            | Change::UnlinkWithOptions(v1::UnlinkWithOptions { namespace, identifiers, .. })
            | Change::Mark(v1::MarkIdentifiers { namespace, identifiers, .. }) => {
                let identifiers = RawIdentifiers(identifiers);
                let namespace = convert::namespace(&namespace)?;
                let (permission, deadline) = (Permission::Registry, call.deadline.step());
                let converter = self.authorized_converter(call, permission, &namespace, deadline);
                let converter = converter.await?;
                digest = Some(converter.settings.digest());
                let tokens = converter.write_tokens(&identifiers)?;
                let tokens = tokens.iter().map(SubjectToken::without_parent).collect();
                let mut unlink =
                    Unlink { keep_opt_outs, together, mark, ..Unlink::new(namespace, tokens) };
                // The converter has brought the local state up to date.
                unlink.shared =
                    self.authority().with_local_state(|state| state.connectors(&unlink));
                ProposedChange::Unlink(unlink)
            }
        };
        Ok((change, digest))
    }

    pub async fn approve_change(
        &self,
        call: Call,
        request: ApproveChangeRequest,
    ) -> Result<ApproveChangeResponse, Failure> {
        let (request_id, change_id) = (&request.request_id, &request.change_id);
        self.approve(&call, request_id, change_id, ChangeKind::Registry).await
    }

    pub async fn withdraw_change(
        &self,
        call: Call,
        request: WithdrawChangeRequest,
    ) -> Result<WithdrawChangeResponse, Failure> {
        let (request_id, change_id) = (&request.request_id, &request.change_id);
        self.withdraw(&call, request_id, change_id, ChangeKind::Registry).await
    }

    /// Lists the registry changes that are awaiting approval. Omits changes that the caller has no
    /// permission to propose.
    pub async fn list_pending_changes(
        &self,
        call: Call,
        _: ListPendingChangesRequest,
    ) -> Result<ListPendingChangesResponse, Failure> {
        self.pending_changes(&call, None).await
    }

    async fn pending_changes(
        &self,
        call: &Call,
        only: Option<EventId>,
    ) -> Result<ListPendingChangesResponse, Failure> {
        let requirement = Requirement::anywhere(Permission::Registry);
        let read = self.read(call, requirement, |state, at| {
            let mut changes: Vec<_> = state.pending_changes(at).cloned().collect();
            changes.retain(|one| {
                only.is_none_or(|id| id == one.id) && may_propose(call, &one.change, state)
            });
            let is_unlink = |one: &Pending| matches!(one.change, ProposedChange::Unlink(_));
            let copy = changes.iter().any(is_unlink).then(|| Box::new(state.clone()));
            Ok((changes, copy, at, state.revision()))
        });
        let (changes, copy, at, revision) = read.await?;
        let changes = if let Some(state) = copy {
            let caller = call.caller.clone();
            run_blocking(move || {
                let is_visible = |name: &Namespace| {
                    let requirement = Requirement::over(Permission::Registry, Some(name)).into();
                    caller.authorize(&requirement, Some(state.registry())).is_ok()
                };
                let convert = |one| pending(one, state.preview_unlink(one, at, &is_visible));
                changes.iter().filter_map(convert).collect()
            })
            .await?
        } else {
            changes.iter().filter_map(|one| pending(one, None)).collect()
        };
        Ok(ListPendingChangesResponse { changes, revision })
    }

    pub async fn propose(
        &self,
        call: &Call,
        request_id: &str,
        change: ProposedChange,
        settings_digest: Option<u64>,
        reason: String,
    ) -> Result<RegistryOutcome, Failure> {
        let (max_minutes, request_id) = match change.kind() {
            ChangeKind::Override => {
                let deadline = call.deadline.step();
                let arrived_at = call.deadline.arrived_at;
                let request_id =
                    self.linearizable_request_id(request_id, arrived_at, deadline).await?;
                (self.parts().override_max_minutes, request_id)
            }
            ChangeKind::Registry => (0, self.request_id(request_id)?),
        };
        let propose = Body::Propose(Propose {
            request_id,
            change,
            max_minutes,
            // Only a proposal with a credential records its reason.
            credential: Some(call.caller.credential().unwrap_or(Credential::NONE)),
            reason,
        });
        let (until, caller, deadline) = (AckLevel::Effective, &call.caller, call.deadline.step());
        let write = self.authority().write_until(until, caller, propose, settings_digest, deadline);
        RegistryOutcome::of(request_id, write.await?)
    }

    pub async fn approve<A: From<RegistryOutcome>>(
        &self,
        call: &Call,
        request_id: &str,
        change_id: &str,
        kind: ChangeKind,
    ) -> Result<A, Failure> {
        let request_id = self.request_id(request_id)?;
        let max_minutes = self.parts().override_max_minutes;
        let approve = Body::Approve(Approve {
            request_id,
            change_id: convert::change_id(change_id)?,
            kind,
            max_minutes: (kind == ChangeKind::Override).then_some(max_minutes),
            credential: call.caller.credential(),
        });
        Ok(self.write_registry(call, request_id, approve).await?.into())
    }

    /// Withdraws a pending change or revokes an override.
    pub async fn withdraw<A: From<RegistryOutcome>>(
        &self,
        call: &Call,
        request_id: &str,
        change_id: &str,
        kind: ChangeKind,
    ) -> Result<A, Failure> {
        let request_id = self.request_id(request_id)?;
        let change_id = convert::change_id(change_id)?;
        self.check_withdrawal(call, change_id, kind).await?;
        let withdraw = Body::Withdraw(Withdraw { request_id, change_id, kind });
        Ok(self.write_registry(call, request_id, withdraw).await?.into())
    }

    /// Checks that the caller may withdraw a change, which requires the same permission as
    /// proposing it. An unauthorized caller gets `ChangeUnknown`, so that the error does not reveal
    /// that the change exists.
    async fn check_withdrawal(
        &self,
        call: &Call,
        id: EventId,
        kind: ChangeKind,
    ) -> Result<(), Failure> {
        let requirement = Requirement::anywhere(match kind {
            ChangeKind::Override => Permission::Override,
            ChangeKind::Registry => Permission::Registry,
        });
        self.read(call, requirement, |state, at| {
            let mut proposal = state.pending_changes(at);
            let proposal =
                proposal.find(|pending| pending.id == id).map(|pending| pending.change.clone());
            let approved = || {
                let approved = state.overrides().find(|active| active.id == id)?;
                Some(ProposedChange::Override(approved.terms.clone()))
            };
            match proposal.or_else(approved) {
                Some(change) if !may_propose(call, &change, state) => Err(Rejection::ChangeUnknown),
                // Proceed even if the change was not found, because the request may be a retry of a
                // withdrawal that already succeeded. If the request is not a retry, the state
                // machine will reject it.
                _ => Ok(()),
            }
        })
        .await
    }
}

fn may_propose(call: &Call, change: &ProposedChange, state: &State) -> bool {
    let parent = match change {
        ProposedChange::Settings(settings) => state.parent(&settings.namespace),
        _ => None,
    };
    let requirements = refrain_auth::change(change, parent.as_ref().map(|(_, name)| name));
    call.caller.authorize(&requirements, Some(state.registry())).is_ok()
}

/// Converts a pending registry change to its API message. Returns `None` for overrides, which are
/// listed separately.
fn pending(pending: &Pending, unlink_effect: Option<v1::UnlinkEffect>) -> Option<v1::Pending> {
    let change = match &pending.change {
        ProposedChange::Purpose(purpose) => Change::Purpose(responses::purpose(purpose, 0)),
        ProposedChange::SchemaFloor(floor) => Change::Floor(responses::floor(floor)),
        ProposedChange::Settings(settings) => Change::Settings(v1::NamespaceChange {
            namespace: settings.namespace.to_string(),
            settings: Some(responses::settings(settings)),
        }),
        ProposedChange::Unlink(Unlink { namespace, tokens, mark: Some(mark), .. }) => {
            let identifiers = SubjectToken::identifiers(tokens);
            Change::Mark(v1::MarkIdentifiers {
                namespace: namespace.to_string(),
                identifiers: identifiers.map(responses::identifier_from_tokens).collect(),
                mark: (*mark).into(),
            })
        }
        ProposedChange::Unlink(unlink) if unlink.keep_opt_outs || unlink.together => {
            Change::UnlinkWithOptions(v1::UnlinkWithOptions {
                namespace: unlink.namespace.to_string(),
                identifiers: unlink.tokens.iter().map(responses::identifier).collect(),
                keep_opt_outs: unlink.keep_opt_outs,
                together: unlink.together,
            })
        }
        ProposedChange::Unlink(unlink) => Change::Unlink(UnlinkIdentifiers {
            namespace: unlink.namespace.to_string(),
            identifiers: unlink.tokens.iter().map(responses::identifier).collect(),
        }),
        ProposedChange::UndoImport(undo) => Change::UndoImport(v1::UndoImport {
            namespace: undo.namespace.to_string(),
            import_id: undo.import_id.to_string(),
        }),
        ProposedChange::Override(_) => return None,
    };
    Some(v1::Pending {
        unlink_effect,
        change_id: pending.id.to_string(),
        change: Some(PendingChange { change: Some(change) }),
        proposed_by: pending.proposed_by.to_string(),
        proposed_at: Some(responses::timestamp(pending.proposed_at)),
        lapses_at: Some(responses::timestamp(pending.expires_at())),
        reason: pending.basis.as_ref().map_or_else(String::new, |basis| basis.reason.clone()),
    })
}
