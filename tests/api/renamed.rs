//! Grants, links, stamps and watches that refer to a renamed purpose by its old name.

use refrain::{
    node::auth::Permission,
    proto::v1::{
        CheckResponse, Decision, ListPurposesRequest, RenamePurposeRequest, WatchRequest,
        watch_response::Item,
    },
};
use test_support::{
    builders::{check_request, link_request, new_purpose, opt_out, purpose_request, with_token},
    http::send_raw,
};
use tonic::{Code, Status};

use super::{
    principals::{grant, with_principals},
    stamp::{stamped, verify},
    support::{Node, assert_rejected},
};

const ADA: &str = "ada@example.com";
const NEW: &str = "marketing.mail";
const OLD: &str = "marketing.email";

fn rename() -> RenamePurposeRequest {
    RenamePurposeRequest {
        purpose: OLD.to_owned(),
        new_name: NEW.to_owned(),
        ..RenamePurposeRequest::default()
    }
}

#[tokio::test]
async fn rename_preserves_scope_of_grants() {
    let permissions = [Permission::Check, Permission::Registry];
    let scoped = |name: &str, purpose: &str| {
        (name.to_owned(), vec![grant(&permissions, None, Some(&[purpose]))])
    };
    let all = ("root".to_owned(), vec![grant(&permissions, None, None)]);
    let node = with_principals([scoped("old", OLD), scoped("new", NEW), all]).await;
    let check = |principal: &'static str, purpose: &str| {
        let request = with_token(principal, check_request(ADA, purpose));
        let mut client = node.decisions();
        async move { client.check(request).await.map(tonic::Response::into_inner) }
    };
    let allowed = |response: Result<CheckResponse, Status>| {
        response.expect("check").decision() == Decision::Allow
    };
    let denied = "PERMISSION_DENIED";
    // The rename is denied because this principal's grant covers only the old name.
    let alone = node.registry().rename_purpose(with_token("old", rename())).await;
    assert_rejected(alone, Code::PermissionDenied, denied);
    assert_rejected(check("new", OLD).await, Code::PermissionDenied, denied);

    let renamed = node.registry().rename_purpose(with_token("root", rename())).await;
    assert!(renamed.expect("renamed").into_inner().changed);
    let child = purpose_request(new_purpose(&format!("{NEW}.weekly"), false));
    node.registry().put_purpose(with_token("old", child)).await.expect("below");
    for principal in ["old", "new"] {
        for purpose in [OLD, NEW, "marketing.mail.weekly", "marketing.email.weekly"] {
            assert!(allowed(check(principal, purpose).await), "{principal} {purpose}");
        }
        for purpose in ["marketing", "marketing.sms", "sale"] {
            assert_rejected(check(principal, purpose).await, Code::PermissionDenied, denied);
        }
    }
}

#[tokio::test]
async fn links_stamps_and_watches_survive_rename() {
    let node = Node::start().await;
    let request = link_request(ADA, &[OLD]);
    let link = node.preferences().create_link(request).await;
    let link = link.expect("create link").into_inner().path;
    let before = stamped(&node, "eve@example.com", OLD).await.stamp;
    let follow = WatchRequest {
        from_revision: 2,
        purposes: vec![OLD.to_owned()],
        ..WatchRequest::default()
    };
    let mut items = node.watches().watch(follow).await.expect("watch").into_inner();
    let renamed = node.registry().rename_purpose(rename()).await;
    let renamed = renamed.expect("renamed").into_inner().revision;

    let form = "Content-Type: application/x-www-form-urlencoded\r\n";
    let response = send_raw(&node, "POST", &link, form, b"List-Unsubscribe=One-Click").await;
    response.assert_status(200);
    for purpose in [OLD, NEW] {
        assert_eq!(node.check(ADA, purpose).await.decision(), Decision::Deny);
    }
    let after = stamped(&node, "eve@example.com", NEW).await.stamp;
    for stamp in [&before, &after] {
        for purpose in [OLD, NEW] {
            let response = verify(&node, stamp, purpose).await.expect("genuine");
            assert_eq!(response.decision(), Decision::Allow);
        }
        assert!(verify(&node, stamp, "marketing.sms").await.is_err());
    }
    let last = opt_out("bob@example.com", NEW);
    let last = node.preferences().set_opt_out(last).await;
    let last = last.expect("opt-out").into_inner().revision;
    // Expect three events: the rename, the opt-out made through the link, and the final opt-out.
    // The event that registers the stamp key is not tied to a purpose, so it is filtered out.
    let mut seen = Vec::new();
    while seen.last() != Some(&last) {
        if let Some(Item::Event(event)) = items.message().await.expect("item").expect("more").item {
            seen.push(event.revision);
        }
    }
    assert_eq!(seen.len(), 3, "{seen:?}");
    assert_eq!(seen[0], renamed);

    let listed = node.registry().list_purposes(ListPurposesRequest {}).await;
    let listed = listed.expect("list").into_inner().purposes;
    let mail = listed.iter().find(|purpose| purpose.name == NEW).expect("listed");
    assert_eq!(mail.former_names, [OLD]);
}
