//! Stories from the manual, and histories for which the state once disagreed with it.

use super::cluster::Cluster;
use super::coverage::Coverage;
use super::steps::Action::{
    Append, DatedOptOut, Erase, Import, LeaveList, Link, OptIn, OptOut, Unlink,
};
use super::steps::Id::{Account, Device, Email, OtherAccount, Phone, WorkEmail};
use super::steps::List::{Bounces, Crm};
use super::steps::Purpose::{All, Mail, Marketing, Sms};
use super::steps::Space::{Brand, Company, Shop};
use super::steps::Step::{Attach, ByToken, ByValue, Detach, Undo, Wait};
use super::steps::{Action, Ago, Check, Id, Space, Step, Terms};
use crate::Mark;
use crate::Reason::{self, DefaultAllow, OptedIn, OptedOut};

pub const PLAIN: Terms = Terms { expressed: None, valid_for_a_day: false, region: None };
const ERASE: Action = Erase { linked: false, related: false };
const UNLINK: Action = Unlink { keep_opt_outs: false, together: false };
pub const EXPIRING: Terms = Terms { valid_for_a_day: true, ..PLAIN };
const BACKDATED: Terms = Terms { expressed: Some(Ago(2)), ..PLAIN };

/// Returns the expected reason for `Mail` after each history.
#[rustfmt::skip]
fn examples() -> Vec<(Space, Id, Reason, Vec<Step>)> {
    vec![
        // An account's opt-in counts for its address, also after its number is unlinked.
        (Shop, Email, OptedIn, vec![
            ByValue(Shop, vec![Email, Account, Phone], Link),
            ByValue(Shop, vec![Phone], OptOut(Mail, None)),
            ByValue(Shop, vec![Account], OptIn(Mail, PLAIN)),
            ByValue(Shop, vec![Phone], UNLINK),
        ]),
        // A hash passes on what it kept from a former parent.
        (Brand, Email, OptedOut, vec![
            ByValue(Company, vec![Id::Digits], OptOut(Mail, None)),
            Detach(Brand),
            ByValue(Brand, vec![Email, Phone], Link),
        ]),
        // An undated row follows an opt-in that only the row itself shares.
        (Shop, Email, OptedOut, vec![
            ByValue(Company, vec![Email], Import(Crm, Mail, None)),
            ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
            Attach(Shop),
            ByValue(Company, vec![Email], Import(Crm, Mail, None)),
            Undo(1),
        ]),
        // An opt-out stays revoked after a later one is unlinked.
        (Shop, Email, OptedIn, vec![
            ByValue(Shop, vec![Email, Account, Phone], Link),
            ByValue(Shop, vec![Account], OptOut(Mail, None)),
            ByValue(Shop, vec![Account], OptIn(Mail, PLAIN)),
            ByValue(Shop, vec![Phone], OptOut(Mail, None)),
            ByValue(Shop, vec![Phone], UNLINK),
        ]),
        // An undo leaves the entry of a linked identifier.
        (Shop, Account, OptedOut, vec![
            ByValue(Shop, vec![Email, Account], Link),
            ByValue(Shop, vec![Email], Import(Crm, Mail, None)),
            ByValue(Shop, vec![Account], Import(Crm, Mail, None)),
            Undo(0),
        ]),
        // So does a removal from the list.
        (Shop, Account, OptedOut, vec![
            ByValue(Shop, vec![Email, Account], Import(Crm, Mail, None)),
            ByValue(Shop, vec![Account], LeaveList(Crm, Mail)),
        ]),
        // An undo restores the date of a revoked entry.
        (Shop, Account, DefaultAllow, vec![
            ByValue(Shop, vec![Email, Account], Link),
            ByValue(Shop, vec![Email], Append(Crm, Mail, None)),
            ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
            ByValue(Shop, vec![Email], Import(Crm, Mail, Some(Ago(1)))),
            Undo(0),
        ]),
        // Exception: a row waits for the imports in between.
        (Shop, Email, OptedOut, vec![
            ByValue(Shop, vec![Email], Import(Crm, Mail, None)),
            ByValue(Shop, vec![Phone], Import(Crm, Mail, None)),
            ByValue(Shop, vec![Email], Import(Crm, Mail, None)),
            Undo(2),
            Undo(0),
        ]),
        // A kept entry survives an undo.
        (Brand, Email, OptedOut, vec![
            ByValue(Company, vec![Email], Import(Crm, Mail, None)),
            Detach(Brand),
            Undo(0),
        ]),
        // A former child keeps the parent's opt-out, although a newer one denies too.
        (Brand, Email, OptedOut, vec![
            ByValue(Company, vec![Email], OptOut(Mail, None)),
            ByValue(Brand, vec![Email, Account], Link),
            ByValue(Brand, vec![Account], OptOut(Mail, None)),
            Detach(Brand),
            ByValue(Brand, vec![Account], UNLINK),
        ]),
        // A former child keeps an erasure that it had only under the parent's token.
        (Brand, Email, OptedOut, vec![
            ByToken(Company, vec![Email], ERASE),
            ByValue(Brand, vec![Email, Account], Link),
            Detach(Brand),
        ]),
        // A repeated opt-in gets its new date after anyone's opt-out.
        (Shop, Email, OptedIn, vec![
            ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
            ByValue(Shop, vec![Account], OptOut(Mail, None)),
            ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
            ByValue(Shop, vec![Email, Account], Link),
        ]),
        // A device shares nothing in a child either.
        (Brand, Email, DefaultAllow, vec![
            ByValue(Company, vec![Device], OptOut(Mail, None)),
            ByValue(Company, vec![Email, Device], OptOut(Sms, None)),
        ]),
        // A former child keeps the parent's opt-out.
        (Brand, Email, OptedOut, vec![
            ByValue(Brand, vec![Email, Account], Link),
            ByValue(Brand, vec![Account], OptOut(Mail, None)),
            ByValue(Company, vec![Email], OptOut(Mail, None)),
            Detach(Brand),
            ByValue(Brand, vec![Account], UNLINK),
        ]),
        // A list links an erased identifier only while it has an opt-in.
        (Shop, Account, DefaultAllow, vec![
            ByValue(Shop, vec![Email], ERASE),
            ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
            ByValue(Shop, vec![Email], OptOut(Mail, None)),
            ByValue(Shop, vec![Email, Account], Import(Crm, Sms, None)),
        ]),
        // An erasure does not hide a later inherited opt-out.
        (Brand, Email, OptedOut, vec![
            ByValue(Company, vec![Email], ERASE),
            ByValue(Brand, vec![Email, Account], OptIn(Mail, PLAIN)),
            ByToken(Company, vec![Account], OptOut(All, None)),
        ]),
        // An opt-out of `*` is still inherited after an erasure.
        (Shop, Account, OptedOut, vec![
            ByValue(Shop, vec![Email, Account], Link),
            ByValue(Company, vec![Email], OptOut(All, None)),
            Attach(Shop),
            ByValue(Company, vec![Email], ERASE),
            ByValue(Company, vec![Email], OptOut(Sms, None)),
        ]),
        // An erasure in the parent leaves the child's statements.
        (Brand, Phone, OptedOut, vec![
            ByValue(Brand, vec![Email, Account], OptOut(All, None)),
            ByValue(Company, vec![Account, Email], ERASE),
            ByValue(Brand, vec![Email, Phone], Link),
        ]),
        // A former child's device keeps nothing from its own row.
        (Brand, Device, DefaultAllow, vec![
            ByValue(Brand, vec![Phone], Action::Mark(Mark::Placeholder)),
            ByValue(Brand, vec![Device, Phone], Import(Crm, Mail, None)),
            ByValue(Company, vec![Device, Phone], Link),
            Detach(Brand),
            Undo(0),
        ]),
        // A backdated opt-in does not revoke a later repeat.
        (Shop, Device, OptedOut, vec![
            ByValue(Company, vec![Device], OptOut(All, None)),
            ByValue(Company, vec![Device], OptOut(All, None)),
            ByValue(Company, vec![Device], OptIn(Marketing, EXPIRING)),
            ByValue(Company, vec![Device], OptIn(Mail, BACKDATED)),
            Attach(Shop),
            Wait(24),
        ]),
    ]
}

/// Asserts the reason for `Mail` after a history, and that the model agrees about all checks.
fn assert_mail(history: &[Step], space: Space, ids: &[Id], expected: Reason) {
    let start = Cluster::at_level(crate::FEATURE_LEVEL);
    let mut cluster = start.clone();
    for step in history {
        cluster.apply(step).unwrap();
    }
    let check = Check { space, ids: ids.to_vec(), purpose: Mail, region: None };
    assert_eq!(cluster.reason(&check), expected, "{check:?} after {history:?}");
    assert_eq!(super::compare(start, history, &mut Coverage::new()), Ok(()), "{history:?}");
}

#[test]
fn examples_have_expected_reasons() {
    for (space, id, expected, history) in examples() {
        assert_mail(&history, space, &[id], expected);
    }
}

#[test]
fn opt_in_by_account_revokes_unsubscribe_by_link() {
    let history = [
        ByValue(Shop, vec![Email, Account], OptIn(Mail, PLAIN)),
        ByToken(Shop, vec![Email], OptOut(Mail, None)),
        ByValue(Shop, vec![Account], OptIn(Mail, PLAIN)),
    ];
    assert_mail(&history, Shop, &[Email], OptedIn);
    assert_mail(&history, Shop, &[Email, Account], OptedIn);
}

#[test]
fn opt_in_by_account_reaches_its_sole_imported_address() {
    let mut history = vec![
        ByValue(Shop, vec![Email, Account], Import(Crm, Mail, None)),
        ByValue(Shop, vec![Account], OptIn(Mail, PLAIN)),
    ];
    assert_mail(&history, Shop, &[Email], OptedIn);
    history.extend([Undo(0), ByValue(Shop, vec![Email, Account], Link)]);
    assert_mail(&history, Shop, &[Email], DefaultAllow);
}

#[test]
fn opt_in_by_account_skips_an_imported_address_beside_another() {
    for (action, expected) in [(Link, OptedIn), (Import(Crm, Mail, None), OptedOut)] {
        let history = [
            ByValue(Shop, vec![WorkEmail, Account], action),
            ByValue(Shop, vec![Email, Account], Import(Crm, Mail, None)),
            ByValue(Shop, vec![Account], OptIn(Mail, PLAIN)),
        ];
        assert_mail(&history, Shop, &[Email], OptedOut);
        assert_mail(&history, Shop, &[WorkEmail], expected);
    }
}

#[test]
fn first_bounce_counts_from_its_import_and_its_repeats_do_not() {
    let bounce = ByValue(Shop, vec![Email], Import(Bounces, Mail, None));
    let opt_in = ByValue(Shop, vec![Email], OptIn(Mail, PLAIN));
    let mut history =
        vec![ByValue(Shop, vec![Email], Import(Crm, Mail, None)), opt_in.clone(), bounce.clone()];
    assert_mail(&history, Shop, &[Email], Reason::Bounced);
    history.extend([opt_in, bounce]);
    assert_mail(&history, Shop, &[Email], OptedIn);
}

#[test]
fn consent_from_before_a_bounce_revokes_an_earlier_opt_out() {
    let history = [
        ByValue(Shop, vec![Email, Account], DatedOptOut(Mail, Ago(30))),
        ByValue(Shop, vec![Email], Import(Bounces, Mail, None)),
        ByValue(Shop, vec![Email, Account], OptIn(Mail, BACKDATED)),
        ByValue(Shop, vec![WorkEmail, Account], Link),
    ];
    assert_mail(&history, Shop, &[Email], Reason::Bounced);
    assert_mail(&history, Shop, &[WorkEmail], DefaultAllow);
}

#[test]
fn unsubscribe_spares_subscribed_colleague_with_same_number() {
    let history = [
        ByValue(Shop, vec![Email, Account, Phone], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![WorkEmail, OtherAccount, Phone], OptIn(Mail, PLAIN)),
        ByToken(Shop, vec![Email], OptOut(Mail, None)),
    ];
    assert_mail(&history, Shop, &[Email, Account, Phone], OptedOut);
    assert_mail(&history, Shop, &[WorkEmail, OtherAccount, Phone], OptedIn);
}

#[test]
fn opt_out_dated_before_consent_does_not_deny() {
    let history = [
        ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Email], DatedOptOut(Mail, Ago(30))),
    ];
    assert_mail(&history, Shop, &[Email], OptedIn);
}

#[test]
fn resubscription_allows_new_address() {
    let history = [
        ByValue(Shop, vec![Email, Account], Link),
        ByToken(Shop, vec![Email], OptOut(Mail, None)),
        ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Account, WorkEmail], Link),
    ];
    assert_mail(&history, Shop, &[WorkEmail], DefaultAllow);
}

#[test]
fn unsubscribe_spares_subscribed_address_with_only_number_in_common() {
    let history = [
        ByValue(Shop, vec![Email, Phone], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![WorkEmail, Phone], OptIn(Mail, PLAIN)),
        ByToken(Shop, vec![Email], OptOut(Mail, None)),
    ];
    assert_mail(&history, Shop, &[Email], OptedOut);
    assert_mail(&history, Shop, &[WorkEmail], OptedIn);
}

#[test]
fn partner_subscribing_old_address_allows_new_address() {
    let history = [
        ByValue(Shop, vec![Email, Account], Link),
        ByToken(Shop, vec![Email], OptOut(Mail, None)),
        ByValue(Shop, vec![Account, WorkEmail], Link),
        ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
    ];
    assert_mail(&history[..3], Shop, &[WorkEmail], OptedOut);
    assert_mail(&history, Shop, &[WorkEmail], DefaultAllow);
}

#[test]
fn opt_out_by_account_denies_new_address_after_resubscription_by_address() {
    let history = [
        ByValue(Shop, vec![Email, Account], Link),
        ByValue(Shop, vec![Account], OptOut(Mail, None)),
        ByValue(Shop, vec![Email], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Account, WorkEmail], Link),
    ];
    assert_mail(&history, Shop, &[Account, Email], OptedIn);
    assert_mail(&history, Shop, &[Account, WorkEmail], OptedOut);
}

#[test]
fn new_parent_takes_effect_without_another_write() {
    let history = [
        ByValue(Brand, vec![Email, Account], Link),
        Detach(Brand),
        ByValue(Company, vec![Email], OptOut(Mail, None)),
        Attach(Brand),
    ];
    assert_mail(&history[..3], Brand, &[Account], DefaultAllow);
    assert_mail(&history, Brand, &[Account], OptedOut);
}

#[test]
fn kept_part_survives_opt_in_that_did_not_revoke_its_opt_out() {
    let history = [
        Attach(Shop),
        ByValue(Brand, vec![Email], OptOut(Marketing, None)),
        ByValue(Shop, vec![Email], OptIn(All, PLAIN)),
        Detach(Shop),
    ];
    let start = Cluster::at_level(crate::FEATURE_LEVEL);
    let mut cluster = start.clone();
    for step in &history {
        cluster.apply(step).unwrap();
    }
    let check = Check { space: Shop, ids: vec![Email], purpose: Sms, region: None };
    assert_eq!(cluster.reason(&check), OptedOut);
    assert_eq!(super::compare(start, &history, &mut Coverage::new()), Ok(()));
}

#[test]
fn device_inherits_opt_out_that_a_hash_kept_from_a_former_sibling() {
    let history = [
        Attach(Shop),
        ByValue(Shop, vec![Id::Digits], OptOut(Marketing, None)),
        Detach(Shop),
        ByValue(Brand, vec![Device, Phone], Link),
    ];
    let start = Cluster::at_level(crate::FEATURE_LEVEL);
    assert_eq!(super::compare(start, &history, &mut Coverage::new()), Ok(()));
}
