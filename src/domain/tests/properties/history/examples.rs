//! Histories for which the state once disagreed with the manual, and examples of exceptions.

use super::cluster::Cluster;
use super::coverage::Coverage;
use super::steps::Action::{Append, Erase, Import, LeaveList, Link, OptIn, OptOut, Unlink};
use super::steps::Id::{Account, Device, Email, Phone};
use super::steps::List::Crm;
use super::steps::Purpose::{All, Mail, Marketing, Sms};
use super::steps::Space::{Brand, Company, Shop};
use super::steps::Step::{Attach, ByToken, ByValue, Detach, Undo, Wait};
use super::steps::{Action, Ago, Check, Id, Space, Step, Terms};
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
        // A third identifier's opt-in is not a source.
        (Shop, Email, DefaultAllow, vec![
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
        // A revoked opt-out is still a source.
        (Shop, Email, OptedOut, vec![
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
        // A later row does not replace a revoked one.
        (Shop, Account, OptedOut, vec![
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
        // Exception: a kept entry survives an undo.
        (Brand, Email, OptedOut, vec![
            ByValue(Company, vec![Email], Import(Crm, Mail, None)),
            Detach(Brand),
            Undo(0),
        ]),
        // An entry that was kept after a change of parent can be removed from its list.
        (Company, Account, DefaultAllow, vec![
            ByValue(Brand, vec![Email, Account], Link),
            ByValue(Company, vec![Email], Import(Crm, Mail, None)),
            Detach(Brand),
            ByValue(Company, vec![Account], LeaveList(Crm, Mail)),
        ]),
        // Exception: a former child keeps only the newest inherited opt-out of a purpose.
        (Brand, Email, DefaultAllow, vec![
            ByValue(Company, vec![Email], OptOut(Mail, None)),
            ByValue(Brand, vec![Email, Account], Link),
            ByValue(Brand, vec![Account], OptOut(Mail, None)),
            Detach(Brand),
            ByValue(Brand, vec![Account], UNLINK),
        ]),
        // Exception: a former child loses an erasure that it had only under the parent's token.
        (Brand, Email, DefaultAllow, vec![
            ByToken(Company, vec![Email], ERASE),
            ByValue(Brand, vec![Email, Account], Link),
            Detach(Brand),
        ]),
        // Exception: the links of a returning child wait for the person's next write.
        (Brand, Account, DefaultAllow, vec![
            ByValue(Brand, vec![Email, Account], Link),
            Detach(Brand),
            ByValue(Company, vec![Email], OptOut(Mail, None)),
            Attach(Brand),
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
            ByValue(Brand, vec![Account], OptIn(All, PLAIN)),
            ByValue(Company, vec![Account, Email], ERASE),
            ByValue(Brand, vec![Email, Phone], Link),
        ]),
        // A former child's device keeps nothing from its own row.
        (Brand, Device, DefaultAllow, vec![
            ByValue(Brand, vec![Phone], Action::Mark { is_placeholder: true }),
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

#[test]
fn examples_have_expected_reasons() {
    let start = Cluster::at_level(crate::FEATURE_LEVEL);
    for (space, id, expected, history) in examples() {
        let mut cluster = start.clone();
        for step in &history {
            cluster.apply(step).unwrap();
        }
        let query = cluster.query(&Check { space, ids: vec![id], purpose: Mail, region: None });
        assert_eq!(cluster.decide(&query).reason, expected, "{history:?}");
        let compared = super::compare(start.clone(), &history, &mut Coverage::new());
        assert_eq!(compared, Ok(()), "{history:?}");
    }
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
