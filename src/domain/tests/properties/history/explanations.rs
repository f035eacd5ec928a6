//! Every explanation matches its decision, and following its remedy reverses the decision.

use std::collections::BTreeMap;

use refrain_proto::v1::{self, DecisionRule as Rule, Explanation, StatementKind as Kind};

use super::after_each_history;
use super::cluster::{Cluster, Query};
use super::examples::{EXPIRING, PLAIN};
use super::steps::Id::{Account, Device, Email, OtherAccount, Phone, WorkEmail};
use super::steps::Space::{Brand, Company, Shop};
use super::steps::{self, Action, Check, List, Purpose, Step};
use crate::{fixtures::*, *};

fn explain(cluster: &Cluster, query: &Query, visibility: Visibility) -> (Verdict, Explanation) {
    let query = query.at(cluster.harness.now);
    let positions: Vec<u32> = (0..16).collect();
    // A caller without `audit` may check only the requested purpose, in its own namespace.
    let visibility = |namespace: &Namespace, purpose: &PurposeName| {
        let is_granted = namespace == query.namespace && purpose.is_within(query.purpose);
        if visibility == Visibility::History || is_granted {
            visibility
        } else {
            Visibility::Nothing
        }
    };
    let audience = Audience { positions: &positions, visibility: &visibility };
    let explainer = cluster.harness.state.explainer(query, audience).unwrap();
    explainer.explain(query.purpose).unwrap()
}

fn matches(verdict: &Verdict, explanation: &Explanation) -> bool {
    let kind = explanation.statement.as_ref().map(v1::Statement::kind);
    let opts_out = matches!(kind, Some(Kind::OptOut | Kind::Signal | Kind::Bounce | Kind::Erasure));
    let allows = matches!(verdict.reason, Reason::OptedIn | Reason::DefaultAllow);
    match explanation.rule() {
        Rule::Unspecified => false,
        Rule::Essential => verdict.reason == Reason::Essential,
        Rule::OptOut | Rule::RelatedOptOut | Rule::DescendantOptOut => {
            let reason =
                if kind == Some(Kind::Bounce) { Reason::Bounced } else { Reason::OptedOut };
            verdict.reason == reason
                && opts_out
                && verdict.refused_part.is_some() == (explanation.rule() == Rule::DescendantOptOut)
        }
        Rule::ConsentExpired | Rule::ConsentTextChanged => {
            verdict.reason == Reason::ConsentEnded && kind == Some(Kind::EndedConsent)
        }
        Rule::Unconfirmed => {
            verdict.reason == Reason::Unconfirmed && kind == Some(Kind::Unconfirmed)
        }
        Rule::DefaultDeny | Rule::RegionalDeny | Rule::UnknownRegion => {
            verdict.reason == Reason::DefaultDeny && kind.is_none()
        }
        Rule::DefaultAllow | Rule::RegionalAllow => {
            verdict.reason == Reason::DefaultAllow && kind.is_none()
        }
        Rule::Consent => verdict.reason == Reason::OptedIn && kind == Some(Kind::Consent),
        Rule::AddressDecides => allows && kind.is_none_or(|kind| kind == Kind::Consent),
        Rule::EarlierAddress => allows && kind == Some(Kind::Consent),
        Rule::Override => verdict.reason == Reason::Overridden && !explanation.outranked.is_empty(),
    }
}

/// Returns whether the deciding statement's event has the purpose and the date that it claims.
fn matches_journal(cluster: &Cluster, explanation: &Explanation) -> bool {
    let traced = explanation.statement.iter().filter(|one| one.revision > 0);
    traced.into_iter().all(|statement| {
        let mut events = cluster.harness.events.iter();
        events.find(|event| event.revision == statement.revision).is_some_and(|event| {
            let namespace = event.namespace.as_ref().map(Namespace::as_str);
            (statement.namespace.is_empty() || namespace == Some(&statement.namespace))
                && event.affected_purposes().any(|one| name(&statement.purpose).is_within(one))
        })
    })
}

/// Returns whether an explanation reveals nothing beyond one purpose in one namespace.
fn is_private(explanation: &Explanation, purpose: &PurposeName) -> bool {
    let Explanation { statement, other_denials, outranked, .. } = explanation;
    statement.iter().chain(other_denials).chain(outranked).all(|one| {
        name(&one.purpose).is_within(purpose)
            && (&*one.namespace, &*one.linked_type, one.revision) == ("", "", 0)
            && !one.several_accounts
            && one.identifier.is_some()
            && one.kind() != Kind::Erasure
    })
}

/// Follows a remedy on a copy of the cluster, and returns the new verdict.
fn follow(cluster: &Cluster, query: &Query, remedy: &v1::Remedy) -> Result<Verdict, Rejection> {
    let mut cluster = cluster.clone();
    let mut query = query.at(cluster.harness.now);
    let identifiers: Vec<_> = SubjectToken::identifiers(query.tokens).collect();
    let purposes: Vec<_> = remedy.purposes.iter().map(|one| name(one)).collect();
    for index in &remedy.identifiers {
        cluster.harness.now += 1;
        let mut tokens = identifiers[*index as usize].to_vec();
        let opts_in = remedy.change() == v1::Change::OptIn;
        tokens.retain(|one| opts_in || one.role != TokenRole::Ambiguous);
        let id = cluster.harness.next_request_id();
        let namespace = query.namespace.clone();
        let mut set =
            SetPreference::new_opt_out(id, namespace, tokens, purposes.clone(), Signal::User);
        if opts_in {
            set.opt_in = std::mem::take(&mut set.denied);
            set.evidence = Some(cluster.evidence.clone());
        }
        cluster.harness.send(Body::SetPreference(set))?;
    }
    // Overrides apply only to their services.
    let no_service = ServiceName::none();
    if remedy.end_overrides {
        query.service = &no_service;
    }
    query.at = Millis(cluster.harness.now);
    cluster.harness.state.decide(&query)
}

fn verify(cluster: &Cluster, query: &Query) -> Result<Rule, String> {
    let (verdict, explanation) = explain(cluster, query, Visibility::History);
    let fail = |problem: &str| Err(format!("{problem}: {verdict:?}, {explanation:?}"));
    if verdict != cluster.decide(query) || !matches(&verdict, &explanation) {
        return fail("the explanation does not match");
    }
    if !matches_journal(cluster, &explanation) {
        return fail("the statement's event differs");
    }
    let (_, restricted) = explain(cluster, query, Visibility::Preferences);
    if !is_private(&restricted, query.at(0).purpose) || restricted.remedy != explanation.remedy {
        return fail(&format!("{restricted:?} reveals too much"));
    }
    match &explanation.remedy {
        None if verdict.reason == Reason::Essential => {}
        // No choice of a group changes its default.
        None if explanation.groups.len() == query.at(0).tokens.len()
            && verdict.decision == Decision::Deny => {}
        None => return fail("there is no remedy"),
        Some(remedy) => match follow(cluster, query, remedy) {
            Ok(after) if after.decision != verdict.decision => {}
            other => return fail(&format!("the remedy leads to {other:?}")),
        },
    }
    Ok(explanation.rule())
}

#[test]
fn explanations_match_decisions_and_remedies_reverse_them() {
    let mut rules = BTreeMap::<Rule, u64>::new();
    after_each_history(|cluster, query| {
        *rules.entry(verify(cluster, query)?).or_default() += 1;
        Ok(())
    });
    println!("{rules:?}");
    assert!(rules.len() >= 8, "the histories cover too little: {rules:?}");
}

fn cluster_after(history: &[Step]) -> Cluster {
    let mut cluster = Cluster::at_level(FEATURE_LEVEL);
    for step in history {
        cluster.apply(step).unwrap();
    }
    cluster
}

#[test]
fn remedy_revokes_a_suspended_opt_out_of_a_descendant() {
    let cluster = cluster_after(&[
        Step::ByValue(Brand, vec![Email], Action::AskToConfirm(Purpose::All)),
        Step::ByValue(Brand, vec![Email], Action::OptOut(Purpose::Mail, None)),
        Step::Override(Brand, 7),
    ]);
    let check = Check { space: Brand, ids: vec![Email], purpose: Purpose::Marketing, region: None };
    assert_eq!(verify(&cluster, &cluster.query(&check)), Ok(Rule::Unconfirmed));
}

#[test]
fn remedy_revokes_an_opt_out_that_spreads_once_it_is_kept() {
    let cluster = cluster_after(&[
        Step::Attach(Shop),
        Step::ByValue(Shop, vec![Device, Phone], Action::OptIn(Purpose::All, PLAIN)),
        Step::ByValue(Brand, vec![Phone], Action::OptOut(Purpose::Sms, None)),
        Step::ByValue(Company, vec![Device], Action::Erase { linked: false, related: false }),
        Step::Detach(Shop),
    ]);
    let check =
        Check { space: Company, ids: vec![Device], purpose: Purpose::Marketing, region: None };
    assert_eq!(verify(&cluster, &cluster.query(&check)), Ok(Rule::OptOut));
}

#[test]
fn placeholder_with_an_ended_consent_does_not_decide() {
    let cluster = cluster_after(&[
        Step::ByValue(Company, vec![Email], Action::Mark(Mark::Placeholder)),
        Step::ByValue(Company, vec![Email], Action::OptIn(Purpose::Mail, EXPIRING)),
        Step::Wait(24),
    ]);
    let ids = vec![Email, WorkEmail];
    let check = Check { space: Company, ids, purpose: Purpose::Mail, region: None };
    assert_eq!(verify(&cluster, &cluster.query(&check)), Ok(Rule::DefaultAllow));
}

#[test]
fn remedy_does_not_rely_on_the_earlier_consent_of_a_shared_number() {
    let mut cluster = Cluster::at_level(FEATURE_LEVEL);
    for (ids, action) in [
        (vec![WorkEmail, Account, Phone], Action::OptIn(Purpose::Profiling, PLAIN)),
        (vec![OtherAccount, WorkEmail, Email, Phone], Action::OptIn(Purpose::Marketing, EXPIRING)),
        (vec![Device, Phone], Action::OptIn(Purpose::Marketing, EXPIRING)),
        (vec![Phone], Action::Import(List::Bounces, Purpose::Marketing, None)),
    ] {
        cluster.apply(&Step::ByValue(Shop, ids, action)).unwrap();
    }
    cluster.harness.now += 1;
    let (ids, region) = (vec![Email, Account, Phone], Some(steps::Region::Germany));
    let check = Check { space: Shop, ids, purpose: Purpose::Sms, region };
    assert_eq!(verify(&cluster, &cluster.query(&check)), Ok(Rule::OptOut));
}

#[test]
fn remedy_ends_an_override_although_an_older_consent_has_expired() {
    let cluster = cluster_after(&[
        Step::ByValue(Company, vec![Email], Action::OptIn(Purpose::All, EXPIRING)),
        Step::Wait(23),
        Step::ByValue(Company, vec![Email], Action::OptIn(Purpose::Marketing, EXPIRING)),
        Step::Override(Company, 6),
    ]);
    let check =
        Check { space: Company, ids: vec![Email], purpose: Purpose::Marketing, region: None };
    assert_eq!(verify(&cluster, &cluster.query(&check)), Ok(Rule::Consent));
}

#[test]
fn default_allow_is_not_explained_by_the_region_of_an_ignored_placeholder() {
    let cluster = cluster_after(&[
        Step::ByValue(Shop, vec![Account], Action::Mark(Mark::Placeholder)),
        Step::ByValue(
            Shop,
            vec![Account],
            Action::OptOut(Purpose::Sms, Some(steps::Region::Germany)),
        ),
    ]);
    let (ids, region) = (vec![Account, Phone], Some(steps::Region::Texas));
    let check = Check { space: Shop, ids, purpose: Purpose::Sms, region };
    assert_eq!(verify(&cluster, &cluster.query(&check)), Ok(Rule::RegionalAllow));
}
