//! A node that has missed a change of namespace settings neither misreads nor rejects identifiers.

use std::time::Duration;

use futures::future::join_all;
use refrain::proto::v1::{
    Decision, NamespaceChange, NamespaceSettings, pending_change::Change,
    registry_service_client::RegistryServiceClient,
};
use test_support::builders::{change_approval, change_proposal, with_token};
use tokio::time::sleep;

use super::harness::{id, others, partition, reconnect, run_scenario_with_config};
use super::principals::{ADA, BOB, add_principals, find_leader, form};
use crate::settings::{Caller, READS, Read, WRITES, Write};
use crate::world::{channel, name};

const OPTED_OUT: &str = "020 7946 0958";

fn shop(node: usize) -> Caller<'static> {
    Caller { node, namespace: "shop", token: Some(ADA), timeout: Duration::from_secs(9) }
}

fn settings(country: &str) -> NamespaceSettings {
    NamespaceSettings {
        phone_country: country.to_owned(),
        parent: "default".to_owned(),
        ..Default::default()
    }
}

async fn change_country(node: usize, country: &str) {
    let mut registry = RegistryServiceClient::new(channel(node));
    let propose = change_proposal(Change::Settings(NamespaceChange {
        namespace: "shop".to_owned(),
        settings: Some(settings(country)),
    }));
    let proposed = registry.propose_change(with_token(ADA, propose)).await;
    let approve = change_approval(&proposed.unwrap().into_inner().change_id);
    let approved = registry.approve_change(with_token(BOB, approve)).await;
    approved.unwrap();
}

/// Sends every kind of call for a British number to `stale`, and lets it catch up only after the
/// calls have arrived.
async fn assert_numbers_are_british(leader: usize, stale: usize, catch_up: impl FnOnce()) {
    let written = shop(leader).opt_out(Write::OptOut, id("first"), OPTED_OUT).await;
    written.unwrap();
    let reads = READS.map(|kind| async move {
        let decision = shop(stale).check(kind, OPTED_OUT).await;
        assert_eq!(decision.unwrap(), Decision::Deny, "{kind:?}");
    });
    let writes = WRITES.map(|kind| async move {
        let digits = format!("20 7946 010{}", kind as u8);
        let number = format!("0{digits}");
        shop(stale).opt_out(kind, id(&digits), &number).await.unwrap();
        for (code, expected) in [(44, Decision::Deny), (49, Decision::Allow)] {
            let decision = shop(leader).check(Read::Check, &format!("+{code} {digits}")).await;
            assert_eq!(decision.unwrap(), expected, "{kind:?}, +{code}");
        }
    });
    let release = async {
        sleep(Duration::from_millis(200)).await;
        catch_up();
    };
    tokio::join!(join_all(reads), join_all(writes), release);
}

#[test]
fn lagging_node_uses_current_phone_country() {
    run_scenario_with_config(561, 3, None, add_principals, |_| async {
        form(ADA).await;
        let leader = find_leader(0, ADA).await;
        let stale = others(leader)[0];
        shop(leader).configure(settings("DE")).await.unwrap();
        shop(stale).check(Read::Check, OPTED_OUT).await.unwrap();
        turmoil::hold(name(leader), name(stale));
        change_country(leader, "GB").await;
        let release = || turmoil::release(name(leader), name(stale));
        assert_numbers_are_british(leader, stale, release).await;
    });
}

#[test]
fn restarted_node_does_not_reject_valid_identifiers() {
    run_scenario_with_config(562, 3, None, add_principals, |control| async move {
        form(ADA).await;
        let leader = find_leader(0, ADA).await;
        let stale = others(leader)[0];
        control.crash(stale).await;
        shop(leader).configure(settings("GB")).await.unwrap();
        partition(stale, others(stale));
        control.restart(stale).await;
        assert_numbers_are_british(leader, stale, || reconnect(stale, others(stale))).await;
    });
}
