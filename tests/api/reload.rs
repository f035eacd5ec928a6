//! Effects of reloading the principals on open streams and new calls.

use refrain::{
    node::{
        auth::{Permission, Principals},
        config::Config,
    },
    proto::v1::{WatchRequest, watch_response::Item},
};
use test_support::builders::{check_request, opt_out, with_token};
use tonic::{Code, Streaming};

use super::{
    principals::{entry, grant},
    support::{Node, assert_rejected, assert_status},
};

fn principals(entries: &[(&str, Permission)]) -> Principals {
    let mut principals = Principals::default();
    for (name, permission) in entries {
        let grants = vec![grant(&[*permission], None, None)];
        principals.add(entry(name, grants)).expect("principal");
    }
    principals
}

pub fn reload(node: &Node, principals: Principals) {
    let mut config = Config::with_data_dir("data".as_ref());
    config.principals = principals;
    node.running.active_config.reload(Ok(config));
}

#[tokio::test]
async fn reload_ends_only_streams_of_changed_principals() {
    let before = principals(&[
        ("mailer", Permission::Watch),
        ("shop", Permission::Watch),
        ("root", Permission::OptOut),
    ]);
    let node = Node::start_with(|config| config.principals = before).await;
    let watch = async |name: &str| {
        let request = with_token(name, WatchRequest::default());
        let opened = node.watches().watch(request).await;
        opened.expect("watch").into_inner()
    };
    let (mut mailer, mut shop) = (watch("mailer").await, watch("shop").await);
    let after = principals(&[
        ("mailer", Permission::Check),
        ("shop", Permission::Watch),
        ("root", Permission::OptOut),
    ]);
    reload(&node, after);
    let status = loop {
        if let Err(status) = mailer.message().await {
            break status;
        }
    };
    assert_status(&status, Code::Unavailable, "PRINCIPAL_CHANGED");
    let request = with_token("mailer", WatchRequest::default());
    let again = node.watches().watch(request).await;
    assert_rejected(again, Code::PermissionDenied, "PERMISSION_DENIED");
    let request = with_token("mailer", check_request("ada@example.com", "sale"));
    node.decisions().check(request).await.expect("the new grant applies");

    let change = with_token("root", opt_out("ada@example.com", "sale"));
    node.preferences().set_opt_out(change).await.expect("opt out");
    next_event(&mut shop).await;
}

async fn next_event(feed: &mut Streaming<refrain::proto::v1::WatchResponse>) {
    loop {
        let item = feed.message().await.expect("the stream stays open").expect("stream item");
        if let Some(Item::Event(_)) = item.item {
            return;
        }
    }
}
