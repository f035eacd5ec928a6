//! Checks that a DENY never turns into an ALLOW through the passage of time or the action of a
//! single principal. The only exception is the person's own opt-in.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::company::{Check, Company, Step, Target, histories, newly_shared, verdicts};
use crate::*;

fn play(history: &[Step], level: u32) -> Result<(), TestCaseError> {
    let mut company = Company::at_level(level);
    // The checks that must remain denied. Entries for a removed purpose are kept, because the
    // denial must still apply if the purpose is registered again.
    let mut denied: BTreeSet<Check> = BTreeSet::new();
    let mut opt_ins: Vec<(&str, u8)> = Vec::new();
    let mut named_together: Vec<&[u8]> = Vec::new();

    for step in history {
        let first = company.driven.events.len();
        let approved = company.play(step);
        if let Step::OptOut(target, ..)
        | Step::OptIn { target, .. }
        | Step::Gpc(target)
        | Step::Link(target)
        | Step::Import(target, ..)
        | Step::Append(target, ..) = step
        {
            named_together.push(&target.people);
        }
        let mut consenting = match step {
            Step::OptIn { target, .. } | Step::LeaveList(target, _) => target.people.clone(),
            // An opt-in to the new purpose revokes the signal that it implies.
            Step::GpcPurpose(_, purpose) if level >= 20 => {
                opt_ins.iter().filter(|(own, _)| own == purpose).map(|(_, one)| *one).collect()
            }
            _ => Vec::new(),
        };
        if let Step::OptIn { target, purpose, .. } = step {
            opt_ins.extend(target.people.iter().map(|person| (*purpose, *person)));
        }
        if level >= 20 {
            consenting.extend(newly_shared(&company.driven.events, first));
        }
        // From feature level 20, an opt-out ends for the whole person where it was made.
        while let Some(&linked) = named_together
            .iter()
            .filter(|all| level >= 20 && all.iter().any(|one| consenting.contains(one)))
            .flat_map(|all| all.iter())
            .find(|one| !consenting.contains(one))
        {
            consenting.push(linked);
        }

        // Removing a person from an imported list can also turn checks for other identifiers into
        // ALLOW, because the removal ends the opt-outs that were propagated from the list to linked
        // identifiers.
        let may_allow_all = approved || matches!(step, Step::LeaveList(..));
        denied.retain(|(_, person, ..)| !may_allow_all && !consenting.contains(person));
        for (check, verdict) in verdicts(&company.driven.state, company.driven.now) {
            if verdict.decision == Decision::Deny {
                denied.insert(check);
            } else {
                prop_assert!(!denied.contains(&check), "{step:?} allowed {check:?}");
            }
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(super::cases(256))]

    #[test]
    fn single_principal_or_expiry_never_widens_allow(history in histories()) {
        play(&history, FEATURE_LEVEL)?;
    }
}

fn ada() -> Target {
    Target { namespace: "co", people: vec![0], by_value: true }
}

fn opt_in(purpose: &'static str, valid_for_days: u32) -> Step {
    Step::OptIn {
        target: ada(),
        purpose,
        region: None,
        valid_for_days,
        backdated_ms: None,
        unconfirmed: false,
    }
}

fn put(
    purpose: &'static str,
    consent_text: &'static str,
    also_denied_by: Option<&'static str>,
) -> Step {
    Step::Put { purpose, default_deny: false, regions: Vec::new(), consent_text, also_denied_by }
}

#[test]
fn level_9_fixes_widenings_possible_at_level_8() {
    let opt_out = |purpose| Step::OptOut(ada(), purpose, None);
    let sms = "marketing.sms";
    let new_text =
        [put(sms, "v1", None), opt_out(sms), opt_in("marketing", 0), put(sms, "v2", None)];
    let relation = [
        put(sms, "", Some("sale")),
        opt_out("sale"),
        opt_in("marketing", 0),
        put("marketing", "", Some("sale")),
    ];
    let removal = [
        put(sms, "v1", None),
        opt_in("marketing", 0),
        put(sms, "v2", None),
        Step::Remove(sms),
        put(sms, "v2", None),
    ];
    for history in [&new_text[..], &relation, &removal] {
        assert!(play(history, 8).is_err(), "{history:?}");
        play(history, FEATURE_LEVEL).unwrap();
    }
}

#[test]
fn opt_in_counts_for_the_person_once_a_child_shares_its_identifier() {
    let target =
        |namespace, people: &[u8]| Target { namespace, people: people.to_vec(), by_value: true };
    let history = [
        Step::OptOut(target("co", &[0]), "sale", None),
        Step::OptOut(target("co", &[0, 1]), "marketing", None),
        opt_in("sale", 0),
        Step::OptOut(target("b1", &[1]), "marketing", None),
        Step::OptOut(target("b1", &[0]), "marketing", None),
    ];
    play(&history, FEATURE_LEVEL).unwrap();
}

#[test]
fn expiry_does_not_end_the_denial_of_an_outdated_consent() {
    let email = "marketing.email";
    let history = [
        opt_in(email, 1),
        put(email, "v1", None),
        put(email, "v2", None),
        opt_in("marketing", 0),
        Step::Wait(fixtures::DAY),
    ];
    play(&history, FEATURE_LEVEL).unwrap();
}
