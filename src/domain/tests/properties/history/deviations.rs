//! The known cases in which the state does not follow the manual, each with an example.
//!
//! When a defect is fixed, its example fails. Delete the example, the variant and its use in the
//! model.

use super::cluster::Cluster;
use super::model::Model;
use super::steps::Action::{Append, Erase, Import, LeaveList, Link, OptIn, OptOut, Unlink};
use super::steps::Id::{Account, Device, Email, Phone};
use super::steps::List::Crm;
use super::steps::Purpose::{All, Mail, Marketing, Sms};
use super::steps::Space::{Brand, Company, Shop};
use super::steps::Step::{Attach, ByToken, ByValue, Detach, Undo, Wait};
use super::steps::{Action, Ago, Check, Id, Space, Step, Terms};
use crate::Reason::{self, DefaultAllow, OptedIn, OptedOut};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deviation {
    // The model reproduces these deviations, so their steps are compared like all others.
    /// An inherited opt-out stays if, and only if, a linked identifier currently has any preference
    /// of its own for the purpose.
    OriginIsGuessed,
    /// An identifier that loses its list entry does not inherit that of a linked identifier until
    /// the person's next write.
    RemovedEntryTakesInheritedOne,
    /// If an opt-in has revoked an entry, a row with a later date becomes the entry's only origin.
    /// Undoing its import also removes the earlier rows, including appended ones.
    RowReplacesRevokedRows,
    /// An entry or link from two imports stays until all imports between them are undone too.
    UndoWaitsForImportsInBetween,
    /// An undo does not reach a former child or parent.
    UndoMissesFormerRelatives,
    /// Without any list, an opt-in that is repeated within a day keeps its earlier date.
    RepeatedOptInKeepsDate,
    /// After an opt-out in the parent, a device and the request's other identifiers have each
    /// other's earlier opt-outs in the children.
    DeviceSharesOptOutsInChild,
    /// A child does not record the parent's opt-out as its own if it has an inherited one.
    CopyHidesParentOptOut,
    /// Lists link an erased identifier while it has an opt-in, not once it has opted in again.
    ListLinksFollowCurrentOptIns,

    // The effects of these depend on the state's internals, so random histories omit their steps.
    /// An erased identifier does not always receive a linked identifier's later opt-out of `*`.
    ErasureHidesLinkedOptOut,
    /// A child does not always record an opt-out of `*` that preceded an erasure in the parent.
    ErasureHidesParentOptOut,
    /// If a parent erases both an identifier that opted out of `*` in a child and a linked one that
    /// opted in later, their order decides whether the opt-out still spreads.
    ErasureInChildDependsOnOrder,
    /// A device's opt-in that is dated between an opt-out and its repeat can revoke the opt-out.
    RepeatedOptOutOfDeviceKeepsDate,
}

impl Deviation {
    /// Asserts the reasons that the manual and the state give for `Mail` after a history,
    /// and that this deviation accounts for the difference.
    #[track_caller]
    fn pin(self, history: &[Step], (space, id): (Space, Id), manual: Reason, state: Reason) {
        let check = Check {
            space,
            ids: vec![id],
            purpose: Mail,
            region: None,
        };
        let mut cluster = Cluster::new();
        let (mut model, mut corrected) = (Model::new(None), Model::new(Some(self)));
        for step in history {
            cluster.apply(step).unwrap();
            model.apply(step).unwrap();
            corrected.apply(step).unwrap();
        }
        assert_ne!(manual, state);
        assert_eq!(corrected.check(&check), [manual], "the manual");
        assert_eq!(
            cluster.decide(&cluster.query(&check)).reason,
            state,
            "the state"
        );
        match model.unpredictable {
            Some(deviation) => assert_eq!(deviation, self),
            None => assert_eq!(model.check(&check), [state], "the model"),
        }
    }
}

const PLAIN: Terms = Terms {
    expressed: None,
    valid_for_a_day: false,
    region: None,
};
const ERASE: Action = Erase {
    linked: false,
    related: false,
};

#[test]
fn unlink_keeps_copy_if_third_identifier_opted_in() {
    let history = [
        ByValue(Shop, vec![Email, Account, Phone], Link),
        ByValue(Shop, vec![Phone], OptOut(Mail, None)),
        ByValue(Shop, vec![Account], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Phone], Unlink),
    ];
    Deviation::OriginIsGuessed.pin(&history, (Shop, Email), DefaultAllow, OptedOut);
}

#[test]
fn unlink_ends_copy_from_identifier_that_is_still_linked() {
    let history = [
        ByValue(Shop, vec![Email, Account, Phone], Link),
        ByValue(Shop, vec![Account], OptOut(Mail, None)),
        ByValue(Shop, vec![Account], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Phone], OptOut(Mail, None)),
        ByValue(Shop, vec![Phone], Unlink),
    ];
    Deviation::OriginIsGuessed.pin(&history, (Shop, Email), OptedOut, DefaultAllow);
}

#[test]
fn undo_ends_opt_out_inherited_from_earlier_import() {
    let history = [
        ByValue(Shop, vec![Email, Account], Link),
        ByValue(Shop, vec![Email], Import(Crm, Mail, None)),
        ByValue(Shop, vec![Account], Import(Crm, Mail, None)),
        Undo(0),
    ];
    Deviation::RemovedEntryTakesInheritedOne.pin(&history, (Shop, Account), OptedOut, DefaultAllow);
}

#[test]
fn leaving_list_ends_opt_out_inherited_from_linked_entry() {
    let history = [
        ByValue(Shop, vec![Email, Account], Import(Crm, Mail, None)),
        ByValue(Shop, vec![Account], LeaveList(Crm, Mail)),
    ];
    Deviation::RemovedEntryTakesInheritedOne.pin(&history, (Shop, Account), OptedOut, DefaultAllow);
}

#[test]
fn undo_ends_appended_opt_out_after_opt_in() {
    let history = [
        ByValue(Shop, vec![Email, Account], Link),
        ByValue(Shop, vec![Email], Append(Crm, Mail, None)),
        ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Email], Import(Crm, Mail, Some(Ago(1)))),
        Undo(0),
    ];
    Deviation::RowReplacesRevokedRows.pin(&history, (Shop, Account), OptedOut, DefaultAllow);
}

#[test]
fn undone_imports_stay_around_unrelated_import() {
    let history = [
        ByValue(Shop, vec![Email], Import(Crm, Mail, None)),
        ByValue(Shop, vec![Phone], Import(Crm, Mail, None)),
        ByValue(Shop, vec![Email], Import(Crm, Mail, None)),
        Undo(2),
        Undo(0),
    ];
    Deviation::UndoWaitsForImportsInBetween.pin(&history, (Shop, Email), DefaultAllow, OptedOut);
}

#[test]
fn undone_import_stays_in_former_child() {
    let history = [
        ByValue(Company, vec![Email], Import(Crm, Mail, None)),
        Detach(Brand),
        Undo(0),
    ];
    Deviation::UndoMissesFormerRelatives.pin(&history, (Brand, Email), DefaultAllow, OptedOut);
}

#[test]
fn repeated_opt_in_loses_to_older_opt_out() {
    let history = [
        ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Account], OptOut(Mail, None)),
        ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Email, Account], Link),
    ];
    Deviation::RepeatedOptInKeepsDate.pin(&history, (Shop, Email), OptedIn, OptedOut);
}

#[test]
fn opt_out_of_device_reaches_address_in_child() {
    let history = [
        ByValue(Company, vec![Device], OptOut(Mail, None)),
        ByValue(Company, vec![Email, Device], OptOut(Sms, None)),
    ];
    Deviation::DeviceSharesOptOutsInChild.pin(&history, (Brand, Email), DefaultAllow, OptedOut);
}

#[test]
fn unlink_in_former_child_ends_opt_out_from_parent() {
    let history = [
        ByValue(Brand, vec![Email, Account], Link),
        ByValue(Brand, vec![Account], OptOut(Mail, None)),
        ByValue(Company, vec![Email], OptOut(Mail, None)),
        Detach(Brand),
        ByValue(Brand, vec![Account], Unlink),
    ];
    Deviation::CopyHidesParentOptOut.pin(&history, (Brand, Email), OptedOut, DefaultAllow);
}

#[test]
fn list_does_not_link_erased_person_who_opted_in_and_out() {
    let history = [
        ByValue(Shop, vec![Email], ERASE),
        ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Email], OptOut(Mail, None)),
        ByValue(Shop, vec![Email, Account], Import(Crm, Sms, None)),
    ];
    Deviation::ListLinksFollowCurrentOptIns.pin(&history, (Shop, Account), OptedOut, DefaultAllow);
}

#[test]
fn opt_out_in_parent_misses_erased_identifier_in_child() {
    let history = [
        ByValue(Company, vec![Email], ERASE),
        ByValue(Brand, vec![Email, Account], OptIn(Mail, PLAIN)),
        ByToken(Company, vec![Account], OptOut(All, None)),
    ];
    Deviation::ErasureHidesLinkedOptOut.pin(&history, (Brand, Email), OptedOut, OptedIn);
}

#[test]
fn opt_out_before_erasure_does_not_spread_in_child() {
    let history = [
        ByValue(Shop, vec![Email, Account], Link),
        ByValue(Company, vec![Email], OptOut(All, None)),
        Attach(Shop),
        ByValue(Company, vec![Email], ERASE),
        ByValue(Company, vec![Email], OptOut(Sms, None)),
    ];
    Deviation::ErasureHidesParentOptOut.pin(&history, (Shop, Account), OptedOut, DefaultAllow);
}

#[test]
fn erasure_spreads_in_child_if_consenting_identifier_comes_first() {
    let history = [
        ByValue(Brand, vec![Email, Account], OptOut(All, None)),
        ByValue(Brand, vec![Account], OptIn(All, PLAIN)),
        ByValue(Company, vec![Account, Email], ERASE),
        ByValue(Brand, vec![Email, Phone], Link),
    ];
    Deviation::ErasureInChildDependsOnOrder.pin(&history, (Brand, Phone), DefaultAllow, OptedOut);
}

#[test]
fn backdated_opt_in_revokes_repeated_opt_out_of_device() {
    let expiring = Terms {
        valid_for_a_day: true,
        ..PLAIN
    };
    let backdated = Terms {
        expressed: Some(Ago(2)),
        ..PLAIN
    };
    let history = [
        ByValue(Company, vec![Device], OptOut(All, None)),
        ByValue(Company, vec![Device], OptOut(All, None)),
        ByValue(Company, vec![Device], OptIn(Marketing, expiring)),
        ByValue(Company, vec![Device], OptIn(Mail, backdated)),
        Attach(Shop),
        Wait(24),
    ];
    Deviation::RepeatedOptOutOfDeviceKeepsDate.pin(
        &history,
        (Shop, Device),
        OptedOut,
        DefaultAllow,
    );
}
