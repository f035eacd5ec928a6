//! The Rust client's preference, registry, override and cluster calls.

use refrain::{
    client::{Cause, Client, ClientBuilder, Outcome},
    proto::v1::{
        ApproveOverrideRequest, ConfigureNamespaceRequest, GetPreferencesRequest, GetTokensRequest,
        ListEventsRequest, NamespaceSettings, OverrideState, Purpose, RevokeOverrideRequest,
        SchemaFloor, SetOptInRequest, SetSchemaFloorRequest, WithdrawChangeRequest,
        identifier::Form, pending_change::Change,
    },
};
use test_support::{
    TEST_TIMEOUT,
    builders::{
        change_approval, change_proposal, check_request, email, link_request, new_purpose, opt_in,
        opt_out, override_proposal, purpose_request, value,
    },
    http::send,
};
use tonic::Code;

use super::{
    principals::{ADA, ada_and_grace},
    support::Node,
};

fn builder(node: &Node) -> ClientBuilder {
    let endpoint = format!("http://{}", node.running.client_address);
    Client::builder().endpoint(endpoint).deadline(TEST_TIMEOUT)
}

/// Returns a client of the principal `name` for the namespace `acme`, which it creates.
async fn acme_client(node: &Node, name: &str) -> Client {
    let client = builder(node).bearer(name).namespace("acme").build().unwrap();
    client.add_namespace("acme").await.unwrap();
    client
}

#[tokio::test]
async fn opt_out_denies_until_opt_in() {
    let node = Node::start().await;
    let client = builder(&node).build().unwrap();
    let check = || client.check(check_request(ADA, "sale"));
    assert_ne!(check().await.unwrap().answer().decision_id, "");

    let out = client.opt_out(opt_out(ADA, "sale")).await.unwrap();
    assert!(out.changed);
    let denied = check().await.unwrap_err();
    assert!(matches!(&denied.cause, Cause::Decided(response) if response.revision >= out.revision));
    assert!(denied.error().is_none());

    let unproven = SetOptInRequest { evidence: None, ..opt_in(ADA, "sale") };
    let rejection = client.opt_in(unproven).await.unwrap_err();
    assert_eq!(rejection.reason(), "EVIDENCE_REQUIRED");
    assert_eq!(rejection.outcome(), Outcome::NotApplied);
    let consent = SetOptInRequest { if_last_revision: Some(out.revision), ..opt_in(ADA, "sale") };
    let consent = client.opt_in(consent).await.unwrap();
    check().await.unwrap();

    let request =
        ListEventsRequest { identifiers: vec![email(ADA)], page_size: 1, ..Default::default() };
    let history = client.list_events(request).await.unwrap();
    assert_eq!(history.events.len(), 1);
    assert_eq!(history.next_before_revision, consent.revision);
    let request = GetPreferencesRequest { identifiers: vec![email(ADA)], ..Default::default() };
    let response = client.preferences(request).await.unwrap();
    assert_eq!(response.preferences.len(), 1);
}

#[tokio::test]
async fn registry_and_cluster_calls_reach_their_service() {
    let node = Node::start_with(|config| config.join = true).await;
    let client = builder(&node).build().unwrap();
    let id = client.cluster_init().await.unwrap().node_id;
    let again = client.cluster_init().await.unwrap_err();
    assert_eq!(again.reason(), "CLUSTER_ALREADY_INITIALISED");
    node.until_ready().await;
    assert_eq!(client.cluster_status().await.unwrap().members.len(), 1);
    assert_eq!(client.transfer_leader(&id).await.unwrap().leader_id, id);
    assert!(client.add_namespace("acme").await.unwrap().changed);
    let namespaces = client.namespaces().await.unwrap().namespaces;
    assert_eq!(namespaces, ["acme", "default"]);
    assert_eq!(client.purposes().await.unwrap().schema_version, 1);
    assert!(client.health("").await.unwrap());
    let unknown = client.health("nobody").await.unwrap_err();
    assert_eq!(unknown.code(), Code::NotFound);
}

#[tokio::test]
async fn widening_change_requires_second_approver() {
    let node = ada_and_grace().await;
    let (ada, grace) = (acme_client(&node, "ada").await, acme_client(&node, "grace").await);
    let proposal = change_proposal(Change::Purpose(Purpose {
        name: "security".to_owned(),
        essential: true,
        ..Default::default()
    }));
    let change_id = ada.propose_change(proposal).await.unwrap().change_id;
    let own = ada.approve_change(change_approval(&change_id)).await;
    assert_eq!(own.unwrap_err().reason(), "SECOND_PRINCIPAL_REQUIRED");
    let waiting = ada.pending_changes().await.unwrap().changes;
    assert_eq!(waiting[0].proposed_by, "ada");
    grace.approve_change(change_approval(&change_id)).await.unwrap();
    let purposes = ada.purposes().await.unwrap().purposes;
    let added = purposes.iter().find(|purpose| purpose.name == "security");
    assert!(added.unwrap().essential);

    let withdrawal = WithdrawChangeRequest { change_id, ..Default::default() };
    let rejection = grace.withdraw_change(withdrawal).await.unwrap_err();
    assert_eq!(rejection.reason(), "CHANGE_UNKNOWN");
    assert_eq!(rejection.outcome(), Outcome::NotApplied);
}

#[tokio::test]
async fn override_requires_second_approver_but_revocation_does_not() {
    let node = ada_and_grace().await;
    let (ada, grace) = (acme_client(&node, "ada").await, acme_client(&node, "grace").await);
    let proposed = ada.propose_override(override_proposal("sale")).await;
    let override_id = proposed.unwrap().override_id;
    let approval =
        ApproveOverrideRequest { override_id: override_id.clone(), ..Default::default() };
    let rejection = ada.approve_override(approval.clone()).await.unwrap_err();
    assert_eq!(rejection.reason(), "SECOND_PRINCIPAL_REQUIRED");
    grace.approve_override(approval).await.unwrap();
    let active = ada.overrides().await.unwrap().overrides.remove(0);
    assert_eq!(active.state(), OverrideState::Active);
    assert_eq!(active.approved_by, "grace");
    assert_eq!(active.scope.unwrap().namespace, "acme");

    let revocation = RevokeOverrideRequest { override_id, ..Default::default() };
    let first = ada.revoke_override(revocation.clone()).await.unwrap();
    let second = ada.revoke_override(revocation).await.unwrap();
    assert!(!first.event_id.is_empty() && second.event_id.is_empty());
}

#[tokio::test]
async fn floor_settings_token_and_link_calls_reach_server() {
    let node = ada_and_grace().await;
    let client = acme_client(&node, "ada").await;
    // A new purpose raises the schema version to 2.
    let push = purpose_request(new_purpose("marketing.push", true));
    client.put_purpose(push).await.unwrap();
    let floor = |version, dry_run| SetSchemaFloorRequest {
        floor: Some(SchemaFloor { purpose: "marketing".to_owned(), version }),
        dry_run,
        ..Default::default()
    };
    let preview = client.set_schema_floor(floor(2, true)).await.unwrap();
    assert!(!preview.changed && preview.event_id.is_empty());
    let response = client.set_schema_floor(floor(2, false)).await.unwrap();
    assert!(response.changed && !response.event_id.is_empty());
    let rejection = client.set_schema_floor(floor(1, false)).await.unwrap_err();
    assert_eq!(rejection.reason(), "WIDENS_ALLOW");
    assert_eq!(client.services().await.unwrap().services, []);

    let gpc_purposes = ["advertising.targeted", "analytics", "sale", "sharing"].map(str::to_owned);
    let request = ConfigureNamespaceRequest {
        settings: Some(NamespaceSettings {
            gpc_purposes: gpc_purposes.to_vec(),
            ..Default::default()
        }),
        ..Default::default()
    };
    client.configure_namespace(request).await.unwrap();
    let settings = client.namespaces().await.unwrap().settings;
    assert_eq!(settings[0].gpc_purposes, gpc_purposes);

    let request = GetTokensRequest {
        identifiers: vec![email(ADA), value("account", "1")],
        ..Default::default()
    };
    let tokens = client.get_tokens(request).await.unwrap().tokens;
    let forms: Vec<_> = tokens.into_iter().map(|token| token.form).collect();
    assert!(matches!(forms[..], [Some(Form::Token(_)), Some(Form::Token(_))]));
    let link = client.create_link(link_request(ADA, &["sale"])).await;
    let path = link.unwrap().path;
    send(&node, "POST", &path, &[], "List-Unsubscribe=One-Click").await.assert_status(200);
    let denied = client.check(check_request(ADA, "sale")).await.unwrap_err();
    assert!(denied.answer().is_some(), "the link belongs to the client's namespace");
}
