//! Authorization: access tokens, and grants scoped by namespace and purpose.

use refrain::{
    node::{
        auth::{Grant, Permission, Permissions, PrincipalEntry, TokenHash},
        domain::{Namespace, Principal, PurposeName},
    },
    proto::v1::{
        BatchCheckRequest, CheckRequest, Decision, GetPreferencesRequest, ImportHeader,
        ImportOptOutsRequest, ImportRows, InitRequest, ItemError, ListEventsRequest,
        ListNamespacesRequest, ListPurposesRequest, SetOptInRequest, SetOptOutRequest,
        WatchRequest, batch_check_item, check_stream_response, import_opt_outs_request::Part,
    },
};
use test_support::builders::{
    check_request, email, evidence, import_row, new_namespace, new_purpose, opt_out,
    purpose_request, request_id, stream_request, with_token,
};
use tonic::Code;

use super::support::{Node, assert_opted_out, assert_rejected};

pub fn grant(
    permissions: &[Permission],
    namespaces: Option<&[&str]>,
    purposes: Option<&[&str]>,
) -> Grant {
    let namespace = |name: &&str| Namespace::parse(name).expect("namespace");
    let purpose = |name: &&str| PurposeName::parse(name).expect("purpose");
    Grant {
        permissions: Permissions::of(permissions),
        namespaces: namespaces.map(|names| names.iter().map(namespace).collect()),
        purposes: purposes.map(|names| names.iter().map(purpose).collect()),
    }
}

/// Returns a principal whose access token is its name.
pub fn entry(name: &str, grants: Vec<Grant>) -> PrincipalEntry {
    let token = TokenHash::of(name.as_bytes());
    PrincipalEntry::new(Principal::parse(name).expect("name"), vec![token], grants)
}

/// Starts a node with the given principals. Each principal's name is also its access token.
pub async fn with_principals(principals: impl IntoIterator<Item = (String, Vec<Grant>)>) -> Node {
    Node::start_with(|config| {
        for (name, grants) in principals {
            let entry = entry(&name, grants);
            config.principals.add(entry).expect("principal");
        }
    })
    .await
}

/// Starts a node with the principals `ada` and `grace`, which have all permissions.
pub async fn ada_and_grace() -> Node {
    let operator = |name: &str| (name.to_owned(), vec![grant(&Permission::ALL, None, None)]);
    with_principals(["ada", "grace"].map(operator)).await
}

fn in_namespace(namespace: &str, request: SetOptOutRequest) -> SetOptOutRequest {
    SetOptOutRequest { namespace: namespace.to_owned(), ..request }
}

#[track_caller]
fn assert_denied<T: std::fmt::Debug>(response: Result<T, tonic::Status>) {
    assert_rejected(response, Code::PermissionDenied, "PERMISSION_DENIED");
}

pub const ADA: &str = "ada@example.com";

/// Starts a node with two principals: `mailer`, limited to `marketing` in the `shop` namespace, and
/// `root`, which has all permissions.
pub async fn mailer_and_root() -> Node {
    let permissions =
        [Permission::Check, Permission::OptOut, Permission::Watch, Permission::Import];
    let node = with_principals([
        ("mailer".to_owned(), vec![grant(&permissions, Some(&["shop"]), Some(&["marketing"]))]),
        ("root".to_owned(), vec![grant(&Permission::ALL, None, None)]),
    ])
    .await;
    for namespace in ["shop", "bank"] {
        node.registry()
            .add_namespace(with_token("root", new_namespace(namespace)))
            .await
            .expect("namespace");
    }
    node
}

#[tokio::test]
async fn grant_is_limited_to_its_namespace_and_purposes() {
    let node = mailer_and_root().await;
    let check = |namespace: &str, purpose: &str| {
        let request =
            CheckRequest { namespace: namespace.to_owned(), ..check_request(ADA, purpose) };
        let mut client = node.decisions();
        async move { client.check(with_token("mailer", request)).await }
    };
    check("shop", "marketing").await.expect("granted");
    check("shop", "marketing.email").await.expect("child purposes should be granted");
    assert_denied(check("shop", "sale").await);
    assert_denied(check("shop", "*").await);
    assert_denied(check("bank", "marketing.email").await);
    // An empty namespace means `default`.
    assert_denied(check("", "marketing.email").await);
    // The error must not reveal whether a purpose outside the grant exists.
    assert_denied(check("shop", "unheard_of").await);

    let mut preferences = node.preferences();
    let done = preferences
        .set_opt_out(with_token("mailer", in_namespace("shop", opt_out(ADA, "marketing.email"))))
        .await;
    assert!(done.expect("granted").into_inner().changed);
    for (namespace, purpose) in [("shop", "*"), ("shop", "sale"), ("bank", "marketing")] {
        let request = with_token("mailer", in_namespace(namespace, opt_out(ADA, purpose)));
        assert_denied(preferences.set_opt_out(request).await);
    }
    let mixed = SetOptOutRequest {
        purposes: vec!["marketing.sms".to_owned(), "sale".to_owned()],
        ..in_namespace("shop", opt_out(ADA, "sale"))
    };
    let response = preferences.set_opt_out(with_token("mailer", mixed)).await;
    let status = response.as_ref().expect_err("`sale` is not granted").clone();
    assert_opted_out(response, Code::PermissionDenied, "PERMISSION_DENIED", "marketing.sms");
    assert!(
        status.message().contains("`opt_out` for `sale` in the namespace `shop`"),
        "{status:?}"
    );

    let opt_in = SetOptInRequest {
        namespace: "shop".to_owned(),
        identifiers: vec![email(ADA)],
        purposes: vec!["marketing.email".to_owned()],
        evidence: Some(evidence("asked")),
        ..SetOptInRequest::default()
    };
    assert_denied(preferences.set_opt_in(with_token("mailer", opt_in.clone())).await);
    // Ada's only events are the two opt-outs that `mailer` may record.
    let history = ListEventsRequest {
        namespace: "shop".to_owned(),
        identifiers: vec![email(ADA)],
        ..ListEventsRequest::default()
    };
    let events = preferences.list_events(with_token("root", history.clone())).await;
    let events = events.expect("history").into_inner().events;
    let mut purposes: Vec<_> = events.iter().map(|event| event.purposes.join(" ")).collect();
    purposes.sort();
    assert_eq!(purposes, ["marketing.email", "marketing.sms"]);
    assert!(events.iter().all(|event| event.principal == "mailer"));

    // Calls that return data for all purposes or namespaces require a grant for all of them.
    assert_denied(preferences.list_events(with_token("mailer", history)).await);
    let all = GetPreferencesRequest {
        namespace: "shop".to_owned(),
        identifiers: vec![email(ADA)],
        ..GetPreferencesRequest::default()
    };
    assert_denied(preferences.get_preferences(with_token("mailer", all)).await);
    let mut registry = node.registry();
    assert_denied(registry.list_namespaces(with_token("mailer", ListNamespacesRequest {})).await);
    let purposes = registry.list_purposes(with_token("mailer", ListPurposesRequest {})).await;
    purposes.expect("a principal that can check should be able to list purposes");
}

#[tokio::test]
async fn batch_and_stream_authorize_each_check() {
    let node = mailer_and_root().await;
    let check = |purpose: &str| CheckRequest {
        namespace: "shop".to_owned(),
        ..check_request(ADA, purpose)
    };
    let denied = |error: &ItemError| {
        assert_eq!(
            (error.code, error.reason.as_str()),
            (Code::PermissionDenied.into(), "PERMISSION_DENIED")
        );
        assert_eq!(error.decision(), Decision::Deny);
    };
    let items = ["marketing.email", "sale", "marketing.sms"].map(check).to_vec();
    let request = with_token("mailer", BatchCheckRequest { items });
    let response = node.decisions().batch_check(request).await;
    let results = response.expect("batch").into_inner().results;
    let results: Vec<_> = results.into_iter().map(|item| item.result.expect("result")).collect();
    match &results[..] {
        [
            batch_check_item::Result::Ok(_),
            batch_check_item::Result::Error(error),
            batch_check_item::Result::Ok(_),
        ] => {
            denied(error);
        }
        other => panic!("{other:?}"),
    }
    let rejected = BatchCheckRequest { items: vec![check("sale")] };
    let response = node.decisions().batch_check(with_token("mailer", rejected)).await;
    let results = response.expect("batch").into_inner().results;
    assert!(matches!(results[0].result, Some(batch_check_item::Result::Error(_))));

    let requests =
        ["sale", "marketing.email"].map(|purpose| stream_request(purpose, check(purpose)));
    let stream =
        node.decisions().check_stream(with_token("mailer", tokio_stream::iter(requests))).await;
    let mut stream = stream.expect("stream").into_inner();
    for _ in 0..2 {
        let response = stream.message().await.expect("answer").expect("one");
        match (response.correlation_id.as_str(), response.result.expect("result")) {
            ("sale", check_stream_response::Result::Error(error)) => denied(&error),
            ("marketing.email", check_stream_response::Result::Ok(_)) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn watch_filter_must_be_within_grant() {
    let node = mailer_and_root().await;
    let follow = |namespaces: &[&str], purposes: &[&str]| {
        let owned = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        let request = WatchRequest {
            namespaces: owned(namespaces),
            purposes: owned(purposes),
            ..WatchRequest::default()
        };
        let mut client = node.watches();
        async move { client.watch(with_token("mailer", request)).await.map(drop) }
    };
    follow(&["shop"], &["marketing.email"]).await.expect("granted");
    for (namespaces, purposes) in [
        (&[][..], &[][..]),
        (&["shop"], &[]),
        (&[], &["marketing"]),
        (&["shop", "bank"], &["marketing"]),
        (&["shop"], &["marketing", "sale"]),
        (&["shop"], &["*"]),
    ] {
        assert_denied(follow(namespaces, purposes).await);
    }
}

#[tokio::test]
async fn import_requires_grant_for_every_purpose() {
    let node = mailer_and_root().await;
    let import = |purposes: [&str; 2]| {
        let header = Part::Header(ImportHeader {
            import_id: request_id(),
            namespace: "shop".to_owned(),
            ..ImportHeader::default()
        });
        let row = |purpose: &str| import_row(ADA, purpose);
        let rows = Part::Rows(ImportRows { first_row: 0, rows: purposes.map(row).to_vec() });
        let messages = [header, rows].map(|part| ImportOptOutsRequest { part: Some(part) });
        let mut client = node.preferences();
        async move {
            let messages = with_token("mailer", tokio_stream::iter(messages));
            client.import_opt_outs(messages).await
        }
    };
    assert_denied(import(["marketing.email", "sale"]).await);
    let report = import(["marketing.email", "marketing.sms"]).await;
    assert_eq!(report.expect("granted").into_inner().changed, 2);
}

#[tokio::test]
async fn namespace_grant_cannot_make_cluster_wide_changes() {
    let permissions = [Permission::Registry, Permission::Cluster];
    let node =
        with_principals([("shop".to_owned(), vec![grant(&permissions, Some(&["shop"]), None)])])
            .await;
    let mut registry = node.registry();
    let add = |namespace: &str| {
        let add = new_namespace(namespace);
        let mut registry = node.registry();
        async move { registry.add_namespace(with_token("shop", add)).await }
    };
    add("shop").await.expect("the namespace should be granted");
    assert_denied(add("bank").await);
    let put = purpose_request(new_purpose("marketing.push", false));
    assert_denied(registry.put_purpose(with_token("shop", put)).await);
    assert_denied(node.cluster().init(with_token("shop", InitRequest {})).await);
}
