//! Rare histories that the default number of random ones does not find.

use super::cluster::Cluster;
use super::coverage::Coverage;
use super::examples::{EXPIRING, PLAIN};
use super::steps::Action::{
    Append, AppendIfNew, AskToConfirm, DatedOptOut, Erase, Import, Link, Mark, OptIn, OptOut,
    OptOutExcept, Signal, Unlink,
};
use super::steps::Id::{Account, Device, Digits, Email, Loyalty, OtherAccount, Phone, WorkEmail};
use super::steps::List::Crm;
use super::steps::Purpose::{All, Mail, Marketing, Sms};
use super::steps::Space::{Brand, Company, Shop};
use super::steps::Step::{Attach, ByToken, ByValue, Detach, Wait};
use super::steps::{Ago, Step, Terms};
use crate::Mark::{Placeholder, Shared};

const BACKDATED: Terms = Terms { expressed: Some(Ago(30)), ..PLAIN };

#[track_caller]
fn assert_matches_model(history: &[Step]) {
    let start = Cluster::at_level(crate::FEATURE_LEVEL);
    assert_eq!(super::compare(start, history, &mut Coverage::new()), Ok(()));
}

#[test]
fn backdated_opt_in_leaves_the_exception_of_an_opt_out() {
    assert_matches_model(&[
        ByValue(Shop, vec![Account], OptOutExcept(All, Sms)),
        ByValue(Shop, vec![Account], OptIn(Sms, BACKDATED)),
    ]);
}

#[test]
fn anonymous_opt_out_is_kept_beside_a_newer_one_of_a_user() {
    assert_matches_model(&[
        ByValue(Company, vec![Digits], OptOut(All, None)),
        ByValue(Company, vec![Phone, Email], OptOut(All, None)),
        Detach(Brand),
        ByValue(Brand, vec![WorkEmail], OptIn(Mail, BACKDATED)),
        ByValue(Brand, vec![Phone, WorkEmail], Link),
    ]);
}

#[test]
fn opt_out_is_kept_beside_a_newer_part_that_more_opt_ins_revoke() {
    assert_matches_model(&[
        ByValue(Brand, vec![Email], DatedOptOut(Sms, Ago(9))),
        Attach(Shop),
        ByValue(Shop, vec![Phone, Email], OptOut(All, None)),
        Detach(Brand),
        ByValue(Brand, vec![Phone], OptIn(Marketing, PLAIN)),
    ]);
}

#[test]
fn erased_identifier_keeps_nothing_under_the_token_of_the_parent() {
    let erase = |related| Erase { linked: true, related };
    assert_matches_model(&[
        ByToken(Company, vec![Account], Signal),
        ByValue(Shop, vec![Account], erase(true)),
        Attach(Shop),
        ByValue(Company, vec![Account], Import(Crm, Sms, None)),
        ByValue(Company, vec![Account], erase(false)),
        ByValue(Shop, vec![Account, Device], Link),
    ]);
}

#[test]
fn linked_erasure_spares_a_shared_account() {
    assert_matches_model(&[
        Attach(Shop),
        ByValue(Shop, vec![Account], Mark(Shared)),
        ByToken(Brand, vec![Account, WorkEmail, Phone], Link),
        ByValue(Shop, vec![Account], OptIn(Mail, PLAIN)),
        ByToken(Shop, vec![Phone], Erase { linked: true, related: false }),
    ]);
}

#[test]
fn opt_in_under_an_unshared_token_revokes_no_outdated_notice() {
    assert_matches_model(&[
        ByToken(Brand, vec![Email], AppendIfNew(Crm, Sms, Some(Ago(30)))),
        ByToken(Shop, vec![Email], OptIn(Sms, PLAIN)),
        Attach(Shop),
        ByValue(Brand, vec![Email], OptOut(Sms, None)),
    ]);
}

#[test]
fn check_of_an_unshared_token_joins_its_links_with_those_of_the_family() {
    assert_matches_model(&[
        ByValue(Company, vec![Account, Email], Link),
        ByValue(Shop, vec![Email, WorkEmail], Import(Crm, All, None)),
        ByToken(Shop, vec![Email], OptIn(Marketing, PLAIN)),
        Attach(Shop),
    ]);
}

#[test]
fn sharing_a_placeholder_ends_the_notices_that_came_through_it() {
    assert_matches_model(&[
        Attach(Shop),
        ByToken(Brand, vec![Account], OptOut(Sms, None)),
        ByValue(Shop, vec![OtherAccount], Mark(Placeholder)),
        ByValue(Brand, vec![OtherAccount, Account], Link),
        ByValue(Brand, vec![Email, OtherAccount], Link),
        ByValue(Shop, vec![OtherAccount], OptOut(Mail, None)),
    ]);
}

#[test]
fn account_does_not_speak_for_an_unconfirmed_address_that_has_notices_under_two_tokens() {
    assert_matches_model(&[
        ByToken(Company, vec![Email, Account], OptOut(Marketing, None)),
        ByValue(Brand, vec![Email], AskToConfirm(Marketing)),
        ByToken(Brand, vec![Account], OptIn(Mail, PLAIN)),
    ]);
}

#[test]
fn opt_out_is_the_reason_after_the_consent_of_an_account_has_ended() {
    assert_matches_model(&[
        ByValue(Shop, vec![Account, Email], OptOut(Mail, None)),
        ByValue(Shop, vec![Account], OptIn(Marketing, EXPIRING)),
        Wait(24),
    ]);
}

#[test]
fn repeated_signal_does_not_become_anonymous() {
    assert_matches_model(&[
        ByValue(Shop, vec![Loyalty, Account], Signal),
        ByValue(Shop, vec![Account], OptIn(Marketing, PLAIN)),
        ByValue(Shop, vec![Loyalty], Signal),
    ]);
}

#[test]
fn opt_in_of_an_account_does_not_return_with_a_link_of_a_relative() {
    let unlink = Unlink { keep_opt_outs: false, together: false };
    assert_matches_model(&[
        ByValue(Brand, vec![Email, Account], Link),
        ByValue(Company, vec![Email], OptOut(Mail, None)),
        ByValue(Company, vec![Account], OptIn(Mail, PLAIN)),
        ByValue(Brand, vec![Email], unlink),
        ByValue(Brand, vec![Email, Account], Link),
    ]);
}

#[test]
fn notice_does_not_hide_that_an_account_has_spoken_for_its_number() {
    assert_matches_model(&[
        ByToken(Shop, vec![OtherAccount, Phone], Signal),
        ByToken(Shop, vec![OtherAccount], OptIn(Sms, PLAIN)),
        ByToken(Shop, vec![Email], OptOut(Sms, None)),
        ByValue(Shop, vec![Email, Phone], Link),
    ]);
}

#[test]
fn repeated_opt_in_of_an_account_speaks_for_its_address() {
    assert_matches_model(&[
        ByToken(Shop, vec![Account, Email], OptOut(Marketing, None)),
        Wait(1),
        ByToken(Shop, vec![Account, Phone], OptIn(Mail, PLAIN)),
        ByValue(Shop, vec![Account], OptIn(Mail, Terms { expressed: Some(Ago(2)), ..PLAIN })),
    ]);
}

#[test]
fn departure_keeps_the_newer_of_two_opt_outs() {
    assert_matches_model(&[
        ByValue(Brand, vec![Device], OptIn(All, EXPIRING)),
        ByValue(Company, vec![Device], Import(Crm, Sms, Some(Ago(9)))),
        ByToken(Company, vec![Device], OptOut(Sms, None)),
        Wait(22),
        Detach(Brand),
    ]);
}

#[test]
fn write_at_the_edge_of_a_search_ends_no_notice() {
    assert_matches_model(&[
        ByValue(Shop, vec![Account], Mark(Shared)),
        ByValue(Shop, vec![Device, Loyalty], Link),
        ByValue(Shop, vec![Loyalty], Signal),
        ByValue(Shop, vec![Phone, Loyalty], Link),
        ByValue(Shop, vec![Phone, Device, Account], Link),
        ByValue(Shop, vec![Account], OptOut(Mail, None)),
    ]);
}

#[test]
fn opt_out_of_ten_digits_does_not_reject_the_opt_in_of_another_identifier() {
    assert_matches_model(&[
        ByValue(Shop, vec![Digits], OptOut(Sms, None)),
        ByValue(Shop, vec![Email, Phone], OptIn(Sms, PLAIN)),
        ByValue(Shop, vec![Phone, Account], OptIn(Sms, BACKDATED)),
    ]);
}

#[test]
fn kept_opt_out_returns_when_the_own_consent_expires() {
    assert_matches_model(&[
        ByValue(Company, vec![Account], OptOut(All, None)),
        ByValue(Company, vec![Phone, Account], Link),
        ByValue(Company, vec![Phone], OptIn(Marketing, EXPIRING)),
        ByValue(Company, vec![Phone], Unlink { keep_opt_outs: true, together: false }),
        Wait(24),
    ]);
}

#[test]
fn departure_keeps_an_erasure_under_the_token_of_the_parent() {
    assert_matches_model(&[
        ByToken(Company, vec![Account, Loyalty], Link),
        ByValue(Brand, vec![Account], Erase { linked: true, related: false }),
        ByValue(Company, vec![Device, Loyalty], Link),
        Detach(Brand),
    ]);
}

#[test]
fn answered_signal_does_not_link_the_attached_identifiers_of_a_person() {
    assert_matches_model(&[
        ByToken(Shop, vec![Email], Signal),
        ByToken(Shop, vec![Email], OptIn(Sms, PLAIN)),
        ByToken(Shop, vec![Phone, Email, Loyalty], Signal),
        ByToken(Shop, vec![Email], Unlink { keep_opt_outs: false, together: false }),
        ByToken(Shop, vec![Loyalty], OptOut(All, None)),
    ]);
}

#[test]
fn row_links_the_attached_identifiers_of_a_person_with_an_earlier_date() {
    assert_matches_model(&[
        ByToken(Shop, vec![Email], Import(Crm, Mail, Some(Ago(9)))),
        ByToken(Shop, vec![Phone, Email, Loyalty], AppendIfNew(Crm, Mail, Some(Ago(1)))),
        ByToken(Shop, vec![Email], Unlink { keep_opt_outs: false, together: false }),
        ByToken(Shop, vec![Loyalty], OptOut(All, None)),
    ]);
}

#[test]
fn expiring_consent_to_another_purpose_does_not_hide_a_returning_opt_out() {
    assert_matches_model(&[
        ByValue(Shop, vec![Account], OptOut(All, None)),
        ByValue(Shop, vec![Account], OptIn(All, EXPIRING)),
        ByValue(Shop, vec![Account, Email], OptIn(Sms, EXPIRING)),
        Wait(24),
    ]);
}

#[test]
fn departure_keeps_the_opt_out_of_ten_digits_for_a_number_without_links() {
    assert_matches_model(&[
        ByValue(Company, vec![Phone, WorkEmail], Link),
        ByToken(Company, vec![Digits], OptOut(Mail, None)),
        ByValue(Company, vec![WorkEmail], Mark(Placeholder)),
        Detach(Brand),
    ]);
}

#[test]
fn check_of_a_device_finds_the_author_of_an_opt_in_on_its_neighbor() {
    assert_matches_model(&[
        ByValue(Company, vec![Account, Loyalty], OptIn(Marketing, PLAIN)),
        ByToken(Company, vec![Loyalty], OptIn(Marketing, EXPIRING)),
        ByToken(Brand, vec![Loyalty], DatedOptOut(Marketing, Ago(4))),
        ByValue(Company, vec![Loyalty, Device], Link),
        Wait(24),
    ]);
}

#[test]
fn split_does_not_mark_an_address_whose_other_account_is_a_placeholder() {
    assert_matches_model(&[
        ByValue(Company, vec![Email], Signal),
        ByToken(Brand, vec![OtherAccount], Mark(Shared)),
        ByToken(Company, vec![OtherAccount], Mark(Placeholder)),
        ByToken(Brand, vec![Email, Account, Device, OtherAccount], Link),
        ByValue(Company, vec![Account], Unlink { keep_opt_outs: false, together: true }),
    ]);
}

#[test]
fn opt_in_of_an_account_does_not_return_when_it_is_no_longer_a_placeholder() {
    assert_matches_model(&[
        ByValue(Company, vec![Account, Email], Signal),
        ByValue(Brand, vec![Device, Account], OptIn(Marketing, PLAIN)),
        ByValue(Brand, vec![Account], Mark(Placeholder)),
        ByValue(Brand, vec![Account], Mark(Shared)),
    ]);
}

#[test]
fn backdated_opt_in_leaves_the_expiry_of_a_newer_one_behind_an_opt_out() {
    assert_matches_model(&[
        ByValue(Shop, vec![Phone], OptIn(All, EXPIRING)),
        ByValue(Shop, vec![Account, Phone], OptOut(All, None)),
        ByValue(Shop, vec![Email, Phone], OptIn(All, BACKDATED)),
        Wait(24),
    ]);
}

#[test]
fn split_in_the_parent_keeps_the_opt_in_of_an_account_for_its_number() {
    assert_matches_model(&[
        ByToken(Company, vec![Account, Phone], Link),
        ByValue(Brand, vec![Account, Loyalty], OptIn(Marketing, PLAIN)),
        ByValue(Company, vec![Account, Phone], Unlink { keep_opt_outs: false, together: true }),
    ]);
}

#[test]
fn account_speaks_for_the_address_that_a_relative_has_changed_last() {
    assert_matches_model(&[
        Attach(Shop),
        ByValue(Shop, vec![Account, WorkEmail], Link),
        ByValue(Brand, vec![Email, Account], Link),
        ByValue(Shop, vec![WorkEmail, Account], Link),
        ByValue(Company, vec![Account], OptIn(All, PLAIN)),
    ]);
}

#[test]
fn address_that_a_split_has_marked_can_be_marked_as_personal_again() {
    assert_matches_model(&[
        ByToken(Company, vec![Email], OptOut(Sms, None)),
        ByValue(Brand, vec![Email, Account, OtherAccount], Link),
        ByValue(Brand, vec![Account], OptOut(Mail, None)),
        ByValue(Brand, vec![OtherAccount], Unlink { keep_opt_outs: false, together: true }),
        ByValue(Brand, vec![Email], Mark(crate::Mark::Personal)),
    ]);
}

#[test]
fn departure_keeps_the_more_lasting_of_two_opt_outs_with_one_date() {
    assert_matches_model(&[
        Attach(Shop),
        ByValue(Shop, vec![Device, Account, Loyalty], Link),
        ByValue(Brand, vec![Loyalty], OptOut(Marketing, None)),
        ByToken(Company, vec![Account], OptIn(All, PLAIN)),
        ByValue(Shop, vec![Loyalty], Erase { linked: false, related: true }),
        Detach(Shop),
        ByToken(Shop, vec![Device], OptIn(All, PLAIN)),
    ]);
}

#[test]
fn opt_in_of_a_number_does_not_hide_a_newer_opt_out_of_its_digits_in_a_relative() {
    assert_matches_model(&[
        ByValue(Company, vec![Digits], OptOut(All, None)),
        ByValue(Company, vec![Phone], OptIn(All, PLAIN)),
        ByValue(Brand, vec![Digits], OptOut(Marketing, None)),
    ]);
}

#[test]
fn opt_in_of_an_erased_account_does_not_return_with_a_former_child() {
    assert_matches_model(&[
        ByValue(Brand, vec![Account, Email], Link),
        ByValue(Company, vec![Account], OptIn(Mail, PLAIN)),
        Detach(Brand),
        ByValue(Company, vec![Account], Erase { linked: true, related: true }),
        Attach(Brand),
    ]);
}

#[test]
fn opt_out_behind_an_unconfirmed_opt_in_keeps_its_author() {
    assert_matches_model(&[
        ByValue(Company, vec![Account, WorkEmail], AskToConfirm(Marketing)),
        ByValue(Company, vec![Email, Account], DatedOptOut(Marketing, Ago(4))),
        ByValue(Brand, vec![Account], Mark(Shared)),
        ByValue(Company, vec![Account], OptOut(Marketing, None)),
    ]);
}

#[test]
fn repeated_opt_in_after_an_unlink_has_its_author_again() {
    assert_matches_model(&[
        ByValue(Shop, vec![Loyalty], OptOut(Marketing, None)),
        ByValue(Shop, vec![Phone, Account], OptIn(Marketing, PLAIN)),
        ByValue(Shop, vec![Account], Unlink { keep_opt_outs: false, together: false }),
        ByValue(
            Shop,
            vec![Account, Phone],
            OptIn(Marketing, Terms { expressed: Some(Ago(2)), ..PLAIN }),
        ),
    ]);
}

#[test]
fn child_keeps_nothing_that_the_parent_has_replaced_with_a_newer_kept_opt_out() {
    let unlink = |keep_opt_outs| Unlink { keep_opt_outs, together: false };
    assert_matches_model(&[
        ByValue(Company, vec![Phone], OptOut(Mail, None)),
        ByValue(Company, vec![Phone, Email], Link),
        ByValue(Company, vec![Phone], unlink(true)),
        ByValue(Shop, vec![Email, OtherAccount], Link),
        Attach(Shop),
        ByValue(Shop, vec![Email, Account], Link),
        ByToken(Company, vec![Account], OptOut(Mail, None)),
        ByValue(Company, vec![Account], unlink(true)),
        ByToken(Company, vec![Email], unlink(false)),
    ]);
}

#[test]
fn child_learns_that_an_account_has_spoken_in_the_parent_behind_a_notice() {
    assert_matches_model(&[
        ByValue(Company, vec![Device], OptOut(All, None)),
        ByValue(Company, vec![Phone, Loyalty], Link),
        ByValue(Company, vec![Phone, Account], Link),
        ByValue(Company, vec![Account], OptIn(All, PLAIN)),
        ByValue(Company, vec![Loyalty], OptOut(All, None)),
        ByValue(Brand, vec![Loyalty], OptIn(All, PLAIN)),
    ]);
}

#[test]
fn unlink_in_a_child_leaves_an_accounts_opt_in_for_the_parents_imported_address() {
    let together = Unlink { keep_opt_outs: false, together: true };
    assert_matches_model(&[
        ByValue(Company, vec![Email, Account], Import(Crm, Marketing, None)),
        ByValue(Brand, vec![Account, Loyalty], Link),
        ByValue(Company, vec![Account], OptIn(Marketing, PLAIN)),
        ByValue(Company, vec![Account, Email], together),
    ]);
}

#[test]
fn staying_together_keeps_an_accounts_opt_in_in_a_child_without_their_link() {
    let together = Unlink { keep_opt_outs: false, together: true };
    assert_matches_model(&[
        ByValue(Company, vec![OtherAccount, Email], Link),
        ByValue(Brand, vec![OtherAccount], OptIn(Mail, PLAIN)),
        ByValue(Brand, vec![Loyalty, Email], Link),
        ByValue(Company, vec![Email, OtherAccount], together),
    ]);
}

#[test]
fn unlink_ends_an_accounts_opt_in_that_a_departure_has_suspended() {
    assert_matches_model(&[
        Attach(Shop),
        ByValue(Brand, vec![Email], OptOut(Mail, None)),
        ByValue(Shop, vec![Email, Account], Link),
        ByValue(Brand, vec![Account], OptIn(Mail, PLAIN)),
        Detach(Brand),
        ByValue(Brand, vec![Loyalty, Email], Link),
        ByValue(Brand, vec![Email], Unlink { keep_opt_outs: false, together: false }),
        ByValue(Brand, vec![Email, Account], Link),
    ]);
}

#[test]
fn device_keeps_nothing_whose_copy_the_parent_has_replaced_with_a_newer_kept_opt_out() {
    let unlink = Unlink { keep_opt_outs: true, together: false };
    assert_matches_model(&[
        ByValue(Company, vec![Loyalty], OptOut(Mail, None)),
        ByValue(Brand, vec![Loyalty, Email], Link),
        ByValue(Brand, vec![Email], unlink),
        ByValue(Brand, vec![Device, Email, Loyalty], Link),
        ByValue(Company, vec![Loyalty, Account], Link),
        ByValue(Company, vec![Account], OptOut(Mail, None)),
        ByValue(Brand, vec![Loyalty], unlink),
        ByValue(Company, vec![Device], Mark(crate::Mark::Placeholder)),
    ]);
}

#[test]
fn departure_keeps_no_topic_of_an_opt_out_that_a_newer_one_replaces() {
    assert_matches_model(&[
        ByToken(Brand, vec![Email], OptIn(All, PLAIN)),
        ByValue(Company, vec![Email], Append(Crm, Mail, Some(Ago(9)))),
        ByValue(Brand, vec![Email, Phone], OptIn(Mail, PLAIN)),
        ByValue(Brand, vec![Email], OptOut(Mail, None)),
        Detach(Brand),
        ByValue(Brand, vec![Phone], OptIn(Mail, PLAIN)),
    ]);
}
