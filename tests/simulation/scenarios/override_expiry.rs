//! An override expires on time on every node despite a leader crash, and its final event reports
//! how many checks it allowed.

use std::time::{Duration, SystemTime};

use refrain::clock::Clock as _;
use refrain::node::config::Config;
use refrain::proto::v1::watch_response::Item;
use refrain::proto::v1::{
    ApproveOverrideRequest, CheckRequest, CheckResponse, Decision, Event, EventKind,
    ListOverridesRequest, ListOverridesResponse, OverrideScope, OverrideState,
    ProposeOverrideRequest, Reason, ServiceCount, SetOptOutRequest,
    decision_service_client::DecisionServiceClient, override_service_client::OverrideServiceClient,
    preference_service_client::PreferenceServiceClient, watch_service_client::WatchServiceClient,
};
use test_support::{
    builders::{watch_from, with_token},
    workload::calls::identifiers,
};
use tokio::time::sleep;
use tonic::Status;

use super::harness::{SimControl, TIMEOUT, run_scenario_with_config};
use super::principals::{ADA, BOB, add_principals, find_leader, form};
use crate::clock::SimulatedClock;
use crate::operator::wait_until;
use crate::world::channel;

const SERVICE: &str = "newsletter";
const PURPOSE: &str = "analytics";
const OVERRIDE_DURATION: Duration = Duration::from_secs(20);

/// Configures two principals with all permissions, and a short usage reporting interval.
fn configure(config: &mut Config) {
    config.usage_report = Duration::from_secs(1);
    add_principals(config);
}

async fn check(node: usize) -> Result<CheckResponse, Status> {
    let request = CheckRequest {
        identifiers: identifiers(&["s1".to_owned()]),
        purpose: PURPOSE.to_owned(),
        service: SERVICE.to_owned(),
        ..CheckRequest::default()
    };
    let mut client = DecisionServiceClient::new(channel(node));
    Ok(client.check(with_token(ADA, request)).await?.into_inner())
}

/// The expected state of the override.
struct TrackedOverride {
    id: String,
    expires_at: SystemTime,
    /// Number of checks that the override has allowed.
    lifted: u64,
}

impl TrackedOverride {
    /// Retries a check until the node responds. Asserts that the override applies if the check was
    /// evaluated before the expiration time, and that the opt-out applies otherwise.
    async fn verify_check(&mut self, node: usize) -> Decision {
        let response =
            wait_until("a check succeeds", TIMEOUT, || async { check(node).await.ok() }).await;
        let at = SystemTime::try_from(response.evaluated_at.unwrap()).unwrap();
        if at < self.expires_at {
            assert_eq!(response.reason(), Reason::Overridden, "{response:?}");
            assert_eq!(response.override_id, self.id);
            self.lifted += 1;
        } else {
            assert_eq!(response.reason(), Reason::OptedOut, "{response:?}");
        }
        response.decision()
    }

    fn totals(&self) -> Vec<ServiceCount> {
        vec![ServiceCount { service: SERVICE.to_owned(), count: self.lifted }]
    }

    /// Waits until a node's usage count includes every check that the override has allowed.
    async fn wait_for_usage(&self, node: usize) {
        wait_until("the override's usage is reported", TIMEOUT, || async {
            let listed = list(node).await?;
            (listed.overrides[0].lifted == self.totals()).then_some(())
        })
        .await;
    }
}

async fn list(node: usize) -> Option<ListOverridesResponse> {
    let mut client = OverrideServiceClient::new(channel(node));
    let listed = client.list_overrides(with_token(BOB, ListOverridesRequest {}));
    Some(listed.await.ok()?.into_inner())
}

/// Opts the subject out, then proposes and approves an override.
async fn activate_override(near: usize, far: usize) -> TrackedOverride {
    let out = SetOptOutRequest {
        identifiers: identifiers(&["s1".to_owned()]),
        purposes: vec![PURPOSE.to_owned()],
        ..SetOptOutRequest::default()
    };
    let mut preferences = PreferenceServiceClient::new(channel(near));
    preferences.set_opt_out(with_token(ADA, out)).await.unwrap();
    let now = Duration::from_millis(SimulatedClock::default().now().0);
    let expires_at = SystemTime::UNIX_EPOCH + now + OVERRIDE_DURATION;
    let propose = ProposeOverrideRequest {
        scope: Some(OverrideScope {
            purposes: vec![PURPOSE.to_owned()],
            services: vec![SERVICE.to_owned()],
            ..OverrideScope::default()
        }),
        reason: "a recall of a dangerous toy".to_owned(),
        expires_at: Some(expires_at.into()),
        ..ProposeOverrideRequest::default()
    };
    let mut overrides = OverrideServiceClient::new(channel(near));
    let proposed = overrides.propose_override(with_token(ADA, propose)).await.unwrap();
    let id = proposed.into_inner().override_id;
    let denied = check(far).await.unwrap();
    assert_eq!(denied.decision(), Decision::Deny, "an unapproved override must have no effect");
    let approve =
        ApproveOverrideRequest { override_id: id.clone(), ..ApproveOverrideRequest::default() };
    let mut overrides = OverrideServiceClient::new(channel(far));
    overrides.approve_override(with_token(BOB, approve)).await.unwrap();
    TrackedOverride { id, expires_at, lifted: 0 }
}

/// Waits for the `OverrideEnded` event, reconnecting whenever the stream breaks.
async fn wait_for_end_event(node: usize) -> Event {
    loop {
        let mut client = WatchServiceClient::new(channel(node));
        let follow = watch_from(1);
        let Ok(stream) = client.watch(with_token(ADA, follow)).await else {
            sleep(Duration::from_secs(1)).await;
            continue;
        };
        let mut stream = stream.into_inner();
        while let Ok(Some(sent)) = stream.message().await {
            if let Some(Item::Event(event)) = sent.item
                && event.kind() == EventKind::OverrideEnded
            {
                return event;
            }
        }
    }
}

async fn scenario(control: SimControl) {
    form(ADA).await;
    for node in 0..3 {
        wait_until("a node serves requests", TIMEOUT, || async { check(node).await.ok() }).await;
    }
    let old = find_leader(0, ADA).await;
    let (near, far) = ((old + 1) % 3, (old + 2) % 3);
    let mut tracked = activate_override(near, far).await;
    for node in [old, near, far, old] {
        assert_eq!(tracked.verify_check(node).await, Decision::Allow);
    }
    tracked.wait_for_usage(near).await;

    control.crash(old).await;
    for node in [near, far] {
        assert_eq!(tracked.verify_check(node).await, Decision::Allow);
    }
    tracked.wait_for_usage(far).await;
    // Send checks to the surviving nodes until the override has expired, then to the restarted
    // node.
    let mut active = true;
    while active {
        sleep(Duration::from_millis(500)).await;
        active = tracked.verify_check(near).await == Decision::Allow;
        tracked.verify_check(far).await;
    }
    control.restart(old).await;
    assert_eq!(
        tracked.verify_check(old).await,
        Decision::Deny,
        "the override must stay expired after a restart"
    );
    let event = wait_for_end_event(old).await;
    assert_eq!(event.change_id, tracked.id);
    assert_eq!(event.lifted, tracked.totals());
    assert_eq!(event, wait_for_end_event(far).await);
    for node in 0..3 {
        let left = wait_until("a node lists the overrides", TIMEOUT, || list(node)).await;
        assert_eq!(left.overrides.len(), 1, "{left:?}");
        assert_eq!(left.overrides[0].state(), OverrideState::Expired);
        assert_eq!(left.overrides[0].lifted, tracked.totals());
        assert_eq!(tracked.verify_check(node).await, Decision::Deny);
    }
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn override_expires_on_time_and_reports_usage() {
    run_scenario_with_config(4_711, 3, None, configure, scenario);
}
