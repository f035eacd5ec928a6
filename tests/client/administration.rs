//! Access tokens, retries and invalid responses in calls other than checks and opt-outs.

use std::time::Duration;

use futures::StreamExt as _;
use refrain::{
    client::{Client, Outcome, identifier, reason},
    proto::v1::{
        AddRequest, EraseEvidenceRequest, LinkIdentifiersRequest, ProposeChangeRequest,
        ReportSignalRequest, SetPreferencesRequest, SetSchemaFloorRequest, Signal,
        VerifyStampRequest, WatchRequest,
    },
    stamp::{Claims, Stamped},
};
use test_support::builders::{check_request, opt_out, override_proposal};
use tonic::Code;

use super::calls::{ADDRESS, PURPOSE};
use super::fake::{CLUSTER, Fake, Fault, error_status, error_status_with, key, noon};

/// Returns a client that authenticates as the principal `name`.
fn client_for(node: &Fake, name: &str) -> Client {
    Fake::client_builder(&[node]).bearer(name).build().unwrap()
}

fn lost_response() -> Fault {
    Fault::ApplyThenFail(error_status(Code::Unavailable, "OUTCOME_UNKNOWN", "unknown"))
}

#[tokio::test]
async fn every_call_sends_access_token() {
    let node = Fake::start();
    let client = client_for(&node, "s3cret");
    client.check(check_request(ADDRESS, PURPOSE)).await.unwrap();
    client.batch_check(vec![check_request(ADDRESS, PURPOSE)]).await;
    client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    client.health("").await.unwrap();
    let mut feed = client.watch(WatchRequest::default());
    feed.next().await.unwrap().unwrap();
    assert_eq!(node.model().authorizations, ["s3cret"; 5]);
    node.client().purposes().await.unwrap();
    assert_eq!(node.model().authorizations.pop().unwrap(), "");

    let bad = Client::builder().endpoint(node.uri()).bearer("two words").build();
    let error = bad.err().unwrap();
    assert_eq!(error.reason(), reason::SETTING_INVALID);
    assert!(!error.to_string().contains("two"), "{error}");
}

#[tokio::test]
async fn retried_writes_reuse_request_id() {
    let node = Fake::start();
    let client = client_for(&node, "ada");
    node.fail([lost_response(), lost_response()]);
    let subject = vec![identifier::email("ada@example.com")];
    let both = SetPreferencesRequest {
        identifiers: subject.clone(),
        opt_out: vec!["marketing.email".to_owned()],
        ..Default::default()
    };
    let response = client.set_preferences(both).await.unwrap();
    assert_eq!((response.revision, node.model().events.len()), (1, 1));

    node.fail([lost_response()]);
    let signal = ReportSignalRequest {
        identifiers: subject.clone(),
        signal: Signal::Gpc.into(),
        ..Default::default()
    };
    let response = client.report_signal(signal).await.unwrap();
    assert_eq!((response.revision, response.purposes.as_slice()), (2, &["sale".to_owned()][..]));

    // A retry after a lost response must not create a second event.
    node.fail([lost_response()]);
    let erase = EraseEvidenceRequest { identifiers: subject, ..Default::default() };
    let response = client.erase_evidence(erase).await.unwrap();
    assert_eq!((response.revision, response.erased, response.remaining), (3, 1, 0));

    node.fail([lost_response()]);
    let link = LinkIdentifiersRequest {
        identifiers: vec![identifier::email("ada@example.com"), identifier::value("account", "1")],
        ..Default::default()
    };
    let response = client.link_identifiers(link).await.unwrap();
    assert_eq!((response.revision, response.changed), (4, true));

    node.fail([lost_response()]);
    let response = client.propose_change(ProposeChangeRequest::default()).await.unwrap();
    node.fail([lost_response()]);
    let proposed = client.propose_override(override_proposal(PURPOSE)).await.unwrap();

    let ids = node.model().request_ids.clone();
    assert_eq!(ids.len(), 13);
    for attempts in [&ids[..3], &ids[3..5], &ids[5..7], &ids[7..9]] {
        assert!(attempts.iter().all(|id| *id == attempts[0]), "{ids:?}");
    }
    assert_eq!(ids[9..11], [response.request_id.clone(), response.request_id]);
    assert_eq!(ids[11..], [proposed.request_id.clone(), proposed.request_id]);
}

#[tokio::test]
async fn dry_run_has_no_request_id() {
    let node = Fake::start();
    for dry_run in [true, false] {
        let request = SetSchemaFloorRequest { dry_run, ..Default::default() };
        let response = node.client().set_schema_floor(request).await.unwrap();
        assert_eq!(response.request_id.is_empty(), dry_run);
    }
}

#[tokio::test]
async fn partial_failure_reports_applied_opt_outs() {
    let node = Fake::start();
    let metadata =
        [("outcome", "opt_outs_taken"), ("opted_out", "sale,marketing"), ("revision", "7")];
    let rejection = error_status_with(Code::NotFound, "PURPOSE_UNKNOWN", &metadata);
    node.fail([Fault::Reject(rejection)]);
    let client = node.client();
    let error = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!(error.opted_out(), ["sale", "marketing"]);
    assert_eq!(
        (error.outcome(), error.attempts()),
        (Outcome::Unknown, 1),
        "some opt-outs were applied"
    );
    let rejection = error_status(Code::NotFound, "PURPOSE_UNKNOWN", "not_applied");
    node.fail([Fault::Reject(rejection)]);
    let error = client.opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap_err();
    assert_eq!(error.opted_out(), [""; 0]);
}

#[tokio::test]
async fn verify_stamp_requires_fresh_valid_decision() {
    let node = Fake::start();
    node.model().stamp_keys.push(key().public());
    let client = Fake::client_builder(&[&node]).service("mailer").build().unwrap();
    let token = format!("1:{}", "0f".repeat(16));
    let issued_at = u64::try_from(noon().seconds).unwrap();
    let stamp = |revision| {
        let claims = Claims {
            cluster_id: hex::encode(CLUSTER),
            subject: token.clone(),
            tokens: vec![token.clone()],
            namespace: "default".to_owned(),
            purposes: vec!["marketing.email".to_owned()],
            decision: Stamped::Allow,
            revision,
            service: "mailer".to_owned(),
            issued_at,
            expires_at: issued_at + 900,
            decision_id: "made-up".to_owned(),
        };
        VerifyStampRequest {
            stamp: key().sign(&claims).unwrap(),
            purpose: "marketing.email".to_owned(),
            ..Default::default()
        }
    };
    client.opt_out(opt_out("grace@example.com", PURPOSE)).await.unwrap();
    let allowed = client.verify_stamp(stamp(1)).await.unwrap();
    assert_eq!((allowed.answer().revision, node.model().last_caller.1.as_str()), (1, "mailer"));

    // The client rejects a response whose revision is lower than the stamp's revision.
    let denied = client.verify_stamp(stamp(2)).await.unwrap_err();
    assert_eq!(denied.error().unwrap().reason(), reason::ANSWER_INVALID);
    node.model().decision = Some(1);
    let denied = client.verify_stamp(stamp(1)).await.unwrap_err();
    assert!(denied.answer().is_some());
    for decision in [0, 3] {
        node.model().decision = Some(decision);
        let denied = client.verify_stamp(stamp(1)).await.unwrap_err();
        assert_eq!(denied.error().unwrap().reason(), reason::ANSWER_INVALID);
    }
    node.model().stamp_keys.clear();
    let denied = client.verify_stamp(stamp(1)).await.unwrap_err();
    assert_eq!(denied.error().unwrap().reason(), "STAMP_INVALID");
    assert_eq!(client.stamp_keys().await.unwrap().keys, []);
}

#[tokio::test]
async fn cluster_add_fails_when_updates_show_no_progress() {
    let node = Fake::start();
    let builder = Fake::client_builder(&[&node]).import_deadline(Duration::from_millis(300));
    let client = builder.build().unwrap();
    for address in ["unreachable:7401", "never-promoted:7401"] {
        let updates =
            client.cluster_add(AddRequest { peer_address: address.to_owned(), learner: false });
        let last = updates.fold(None, |_, update| async { Some(update) });
        let last = tokio::time::timeout(Duration::from_secs(30), last).await;
        assert!(matches!(last, Ok(Some(Err(_)))), "{address}: {last:?}");
    }
}
