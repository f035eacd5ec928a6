//! Membership changes are recorded as events with the requesting principal. Rejected changes are
//! not recorded.

use refrain::{
    node::{auth::Permission, config::Config},
    proto::v1::{
        AddRequest, Event, EventKind, ExportRequest, MembershipAct, RemoveRequest, WatchRequest,
        audit_service_client::AuditServiceClient, watch_response::Item,
    },
};
use test_support::builders::with_token;
use tonic::Code;

use super::{
    principals::{entry, grant},
    support::{Node, assert_rejected},
};

/// Adds two principals that can change the membership. Each principal's name is also its access
/// token.
fn operators(config: &mut Config) {
    for name in ["olga", "eve"] {
        let permissions = [Permission::Cluster, Permission::Audit, Permission::Watch];
        let entry = entry(name, vec![grant(&permissions, None, None)]);
        config.principals.add(entry).expect("principal");
    }
}

fn id(node: &Node) -> String {
    format!("{:016x}", node.running.node_id)
}

/// Adds a node as a learner.
async fn add(to: &Node, node: &Node, principal: &str) {
    let request = AddRequest { peer_address: node.running.peer_address.to_string(), learner: true };
    let progress = to.cluster().add(with_token(principal, request)).await;
    let mut progress = progress.expect("stream").into_inner();
    let mut done = false;
    while let Some(step) = progress.message().await.expect("step") {
        done = step.done;
    }
    assert!(done);
}

async fn exported(node: &Node) -> Vec<Event> {
    let mut client = AuditServiceClient::new(node.channel.clone());
    let response = client.export(with_token("eve", ExportRequest::default())).await;
    let mut stream = response.expect("stream").into_inner();
    let mut events = Vec::new();
    while let Some(chunk) = stream.message().await.expect("piece") {
        events.extend(chunk.events);
    }
    events
}

/// Returns the principal, action, node ID and peer address of a membership event.
fn membership_change(event: &Event) -> Option<(&str, MembershipAct, String, String)> {
    let done = event.membership.clone()?;
    Some((&event.principal, done.act(), done.node_id, done.peer_address))
}

#[tokio::test]
async fn each_membership_change_is_recorded_once_with_principal() {
    let first = Node::start_with(operators).await;
    let second = Node::start_with(|config| {
        operators(config);
        config.join = true;
    })
    .await;
    let at = |node: &Node| (id(node), node.running.peer_address.to_string());
    // The first node has no separate membership event. Its membership is recorded in the `Created`
    // event instead.
    let created = exported(&first).await;
    let (own, address) = at(&first);
    let founded = ("cluster", MembershipAct::Founded, own, address);
    let [created] = &created[..] else {
        panic!("{created:?}");
    };
    assert_eq!(created.kind(), EventKind::Created);
    assert_eq!(membership_change(created), Some(founded));

    add(&first, &second, "olga").await;
    // Adding the node again is a no-op.
    add(&first, &second, "eve").await;
    let remove = |node_id: String, force| {
        let request = RemoveRequest { node_id, force };
        async { first.cluster().remove(with_token("eve", request)).await }
    };
    for force in [false, true] {
        let rejected = remove(id(&first), force).await;
        assert_rejected(rejected, Code::FailedPrecondition, "LAST_VOTER");
    }
    remove(id(&second), true).await.expect("removed");
    assert_rejected(remove(id(&second), true).await, Code::NotFound, "NODE_UNKNOWN");

    // Ignore journal key events. A background task may register a key while the node has a peer.
    let is_key = |event: &Event| event.kind() == EventKind::JournalKey;
    let mut events = exported(&first).await;
    events.retain(|event| !is_key(event));
    let (other, address) = at(&second);
    let acts = events[1..].iter().map(|event| {
        assert_eq!(event.kind(), EventKind::Membership);
        assert!(event.tokens.is_empty() && event.namespace.is_empty());
        membership_change(event).expect("membership details")
    });
    let expected = [("olga", MembershipAct::Learner), ("eve", MembershipAct::RemovedByForce)];
    let expected =
        expected.map(|(principal, act)| (principal, act, other.clone(), address.clone()));
    assert_eq!(acts.collect::<Vec<_>>(), expected);

    // Membership events are not tied to a subject, so even a watch that filters by subject token
    // receives them.
    let follow = WatchRequest {
        from_revision: 2,
        tokens: vec![format!("1:{:032x}", 7)],
        ..WatchRequest::default()
    };
    let feed = first.watches().watch(with_token("olga", follow)).await;
    let mut feed = feed.expect("feed").into_inner();
    for event in &events[1..] {
        let next = loop {
            match feed.message().await.expect("feed").expect("item").item {
                Some(Item::Event(event)) if is_key(&event) => {}
                item => break item,
            }
        };
        assert_eq!(next, Some(Item::Event(event.clone())));
    }
}
