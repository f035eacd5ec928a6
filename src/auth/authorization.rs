//! Authorization of commands: required permissions, their scope, and two-person approval.

use std::collections::HashSet;

use refrain_domain::{
    Body, ChangeKind, ImportRow, Namespace, NamespaceSettings, Parent, ProposedChange, PurposeName,
    Registry, Rejection, SchemaFloor,
};

use super::{
    caller::{Caller, PermissionDenied},
    permission::Permission,
    requirement::{AccessScope, Requirement, Requirements},
};

/// The error returned when a caller is not authorized to submit a command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthorizationError {
    /// The caller lacks a required permission.
    #[error("{0}")]
    Denied(#[from] PermissionDenied),
    /// The command requires two-person approval, and this caller is not eligible to propose or
    /// approve it.
    #[error("{0}")]
    Rejected(#[from] Rejection),
}

/// Checks that `caller` is authorized to submit a command.
///
/// The state machine requires two-person approval for any change that permits more processing. For
/// proposals and approvals, this function also checks the prerequisites:
///
/// - The caller must be authenticated, because a network address cannot prove that two callers are
///   different people. The exceptions are the changes that `local` and `anonymous` can make alone.
/// - For an override, at least two configured principals must have the `override` permission.
pub fn authorize(
    caller: &Caller,
    body: &Body,
    registry: Option<&Registry>,
) -> Result<(), AuthorizationError> {
    caller.authorize(&requirements(body), registry)?;
    let kind = match body {
        Body::Propose(propose) if propose.change.is_open_to_sole_operator() => return Ok(()),
        // The state machine rejects an unauthenticated approval of any other change.
        Body::Approve(approve) if approve.kind == ChangeKind::Registry => return Ok(()),
        Body::Propose(propose) => propose.change.kind(),
        Body::Approve(approve) => approve.kind,
        // Commands other than proposals and approvals need no further check here. If such a command
        // would permit more processing, the state machine rejects the command.
        Body::Create(_)
        | Body::SetPreference(_)
        | Body::ReportSignal(_)
        | Body::ImportChunk(_)
        | Body::PutPurpose(_)
        | Body::AddNamespace(_)
        | Body::ConfigureNamespace(_)
        | Body::SetSchemaFloor(_)
        | Body::ConfigureAnomalies(_)
        | Body::Withdraw(_)
        | Body::StampKey(_)
        | Body::JournalKey(_)
        | Body::RecordMembership(_)
        | Body::ReportUsage(_)
        | Body::ReportViolations(_)
        | Body::EraseEvidence(_)
        | Body::RewrapEvidence(_)
        | Body::RotateWrappingKey(_)
        | Body::RaiseFeatureLevel(_)
        | Body::LinkIdentifiers(_)
        | Body::BackfillLinks(_)
        | Body::DatePurposes(_)
        | Body::RemovePurpose(_)
        | Body::RemoveNamespace(_)
        | Body::RenamePurpose(_)
        | Body::CleanUpUndone(_)
        | Body::ReadEvidence(_)
        | Body::ChangeGates(_)
        | Body::ExportEvidenceKeys(_)
        | Body::AppendRows(_)
        | Body::ErasePerson(_)
        | Body::RemoveEvents(_)
        | Body::BackfillTypes(_)
        | Body::RestateOptOuts(_)
        | Body::ResetTime(_) => return Ok(()),
    };
    match kind {
        ChangeKind::Override if !caller.overrides_enabled() => Err(Rejection::OverridesOff.into()),
        ChangeKind::Registry if !caller.is_authenticated() => {
            Err(Rejection::SecondPrincipalRequired.into())
        }
        ChangeKind::Override | ChangeKind::Registry => Ok(()),
    }
}

pub fn requirements(body: &Body) -> Requirements<'_> {
    use Permission::{Cluster, Erase, Import, OptIn, OptOut, Registry};
    let requirement = match body {
        Body::SetPreference(set) => {
            let (opt_out, opt_in) = (set.opt_outs(), &set.opt_in[..]);
            let requirements =
                |permission, purposes| Requirements::for_each(permission, &set.namespace, purposes);
            return match (opt_out.is_empty(), opt_in.is_empty()) {
                _ if set.awaits_confirmation() => requirements(OptIn, set.unconfirmed_opt_ins()),
                (_, true) => requirements(OptOut, opt_out),
                (true, false) => requirements(OptIn, opt_in),
                (false, false) => {
                    requirements(OptOut, opt_out).and(requirements(OptIn, opt_in).iter().copied())
                }
            };
        }
        // Existing opt-outs follow a new link. They can be for any purpose, so require a grant for
        // all purposes.
        Body::LinkIdentifiers(link) => {
            let requirement =
                |permission| Requirement::within(permission, &link.namespace, AccessScope::All);
            let opt_in = link.may_allow.then(|| requirement(OptIn));
            return Requirements::from(requirement(OptOut)).and(opt_in);
        }
        // Require a grant for all purposes. The namespace settings determine which purposes a
        // signal covers, and the settings can change before the command is applied.
        Body::ReportSignal(report) => {
            Requirement::within(OptOut, &report.namespace, AccessScope::All)
        }
        Body::ImportChunk(chunk) => {
            let purposes = purposes_of(&chunk.rows).into_iter().chain(chunk.baseline_purposes());
            return Requirements::for_each(Import, &chunk.namespace, purposes);
        }
        Body::AppendRows(append) => {
            return Requirements::for_each(Import, &append.namespace, purposes_of(&append.rows));
        }
        Body::PutPurpose(put) => purpose(&put.purpose.name),
        Body::RemovePurpose(remove) => purpose(&remove.purpose),
        Body::RenamePurpose(rename) => {
            return Requirements::from(purpose(&rename.purpose)).and([purpose(&rename.name)]);
        }
        Body::AddNamespace(add) => Requirement::within(Registry, &add.namespace, AccessScope::Any),
        Body::RemoveNamespace(remove) => configure(&remove.namespace),
        Body::ConfigureNamespace(new) => {
            return settings(&new.settings, None);
        }
        Body::SetSchemaFloor(set) => floor(&set.floor),
        // Evidence is stored per opt-in, and an opt-in can cover any purpose, so require a grant
        // for all purposes.
        Body::EraseEvidence(erase) => {
            Requirement::within(Erase, &erase.namespace, AccessScope::All)
        }
        Body::ErasePerson(erase) => {
            let requirement = |namespace| {
                Requirement::within(Permission::ErasePerson, namespace, AccessScope::All)
            };
            let related = erase.related.iter().map(|(namespace, _)| requirement(namespace));
            return Requirements::from(requirement(&erase.namespace)).and(related);
        }
        Body::ReadEvidence(read) => {
            Requirement::within(Permission::Evidence, &read.namespace, AccessScope::All)
        }
        Body::ExportEvidenceKeys(_) => return key_export(),
        Body::ConfigureAnomalies(_) => Requirement::everywhere(Registry),
        Body::Propose(propose) => return change(&propose.change, None),
        // An approval contains only the proposal's ID. The scope of the proposed change is unknown
        // here, so require an unrestricted grant.
        Body::Approve(approve) => Requirement::everywhere(permission(approve.kind)),
        // Withdrawing or revoking a change never permits more processing, so any principal that
        // could have proposed the change may withdraw it. Only the permission is checked here. The
        // scope is checked separately, after the proposal has been looked up.
        Body::Withdraw(withdraw) => Requirement::anywhere(permission(withdraw.kind)),
        // The cluster submits these commands internally. Only `ChangeGates` and `ResetTime` can
        // also come from an API call.
        Body::Create(_)
        | Body::StampKey(_)
        | Body::JournalKey(_)
        | Body::RecordMembership(_)
        | Body::ReportUsage(_)
        | Body::ReportViolations(_)
        | Body::RewrapEvidence(_)
        | Body::RotateWrappingKey(_)
        | Body::ChangeGates(_)
        | Body::RaiseFeatureLevel(_)
        | Body::BackfillLinks(_)
        | Body::BackfillTypes(_)
        | Body::CleanUpUndone(_)
        | Body::RemoveEvents(_)
        | Body::RestateOptOuts(_)
        | Body::ResetTime(_)
        | Body::DatePurposes(_) => Requirement::everywhere(Cluster),
    };
    requirement.into()
}

/// Returns the permissions required to export evidence keys.
pub fn key_export() -> Requirements<'static> {
    Requirements::from(Requirement::everywhere(Permission::Backup))
        .and([Requirement::everywhere(Permission::Evidence)])
}

/// Returns the permissions required to propose, view or withdraw a change that needs two-person
/// approval. For a change of settings, see [`settings`] for `current_parent`.
pub fn change<'a>(
    change: &'a ProposedChange,
    current_parent: Option<&'a Namespace>,
) -> Requirements<'a> {
    let requirement = match change {
        ProposedChange::Override(terms) => {
            return Requirements::for_each(Permission::Override, &terms.namespace, &terms.purposes);
        }
        ProposedChange::Purpose(put) => purpose(&put.name),
        ProposedChange::SchemaFloor(proposed) => floor(proposed),
        ProposedChange::Settings(new) => return settings(new, current_parent),
        ProposedChange::Unlink(unlink) => configure(&unlink.namespace),
        // Undoing an import can remove opt-outs for any purpose, so require a grant for all
        // purposes.
        ProposedChange::UndoImport(undo) => configure(&undo.namespace),
    };
    requirement.into()
}

/// Returns the permissions required to apply new settings to a namespace whose parent is
/// `current_parent`.
///
/// A child sees its parent's opt-outs and links identifiers there, and a parent relies on its
/// opt-outs reaching the child. Changing the parent therefore requires permission to configure both
/// the old and the new one.
pub fn settings<'a>(
    new: &'a NamespaceSettings,
    current_parent: Option<&'a Namespace>,
) -> Requirements<'a> {
    let new_parent = new.parent.as_ref().map_or(current_parent, |Parent(parent)| parent.as_ref());
    let affected =
        if new_parent == current_parent { [None, None] } else { [new_parent, current_parent] };
    Requirements::from(configure(&new.namespace)).and(affected.into_iter().flatten().map(configure))
}

/// Returns the permission required to change the registry. All namespaces share the same purposes,
/// so the grant must cover every namespace.
fn registry(purpose: AccessScope<&PurposeName>) -> Requirement<'_> {
    Requirement { purpose, ..Requirement::everywhere(Permission::Registry) }
}

/// Returns the permission required to change a purpose.
pub fn purpose(name: &PurposeName) -> Requirement<'_> {
    registry(AccessScope::One(name))
}

/// Returns the permission required to change a schema floor.
pub fn floor(floor: &SchemaFloor) -> Requirement<'_> {
    registry(floor.purpose.as_ref().map_or(AccessScope::All, AccessScope::One))
}

/// Returns the permission required to configure a namespace. The grant must cover all purposes,
/// because new settings can affect purposes that they do not mention. For example, a change can
/// drop a purpose from the Global Privacy Control list.
pub fn configure(namespace: &Namespace) -> Requirement<'_> {
    Requirement::within(Permission::Registry, namespace, AccessScope::All)
}

/// Returns the permission that governs proposals of the given kind.
fn permission(kind: ChangeKind) -> Permission {
    match kind {
        ChangeKind::Override => Permission::Override,
        ChangeKind::Registry => Permission::Registry,
    }
}

/// Returns the distinct purposes of the rows.
fn purposes_of(rows: &[ImportRow]) -> HashSet<&PurposeName> {
    let rows = rows.iter();
    rows.flat_map(|row| match row {
        ImportRow::OptOut { purposes, .. } => &purposes[..],
        ImportRow::Refused => &[],
    })
    .collect()
}
