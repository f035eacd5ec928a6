//! Tests for `RegistryService`.

use refrain::proto::v1::{
    Decision, ListNamespacesRequest, ListPurposesRequest, Purpose, PutPurposeRequest,
    RemovePurposeRequest,
};
use test_support::builders::{
    check_request, new_namespace, new_purpose, purpose_request, request_id,
};
use tonic::Code;

use super::support::{Node, assert_rejected};

fn put(name: &str) -> PutPurposeRequest {
    purpose_request(Purpose { description: "For a test.".to_owned(), ..new_purpose(name, false) })
}

/// When the registry is full, `ListPurposes` truncates descriptions. A client may list a purpose,
/// modify one field and write the purpose back. The truncated description must not overwrite the
/// original.
#[tokio::test]
async fn putting_truncated_description_keeps_original() {
    let node = Node::start().await;
    let mut registry = node.registry();
    let first = registry.put_purpose(put("marketing.push")).await;
    first.expect("put");
    let mut again = put("marketing.push");
    let purpose = again.purpose.as_mut().expect("one");
    purpose.description = "For a […]".to_owned();
    purpose.default_deny = Some(true);
    let done = registry.put_purpose(again).await;
    let purpose = done.expect("put").into_inner().purpose.expect("one");
    assert_eq!(purpose.description, "For a test.");
    assert_eq!(purpose.default_deny, Some(true));
}

#[tokio::test]
async fn built_in_purposes_exist_and_can_be_extended() {
    let node = Node::start().await;
    let before = node.registry().list_purposes(ListPurposesRequest {}).await;
    let before = before.expect("list").into_inner();
    let names: Vec<&str> = before.purposes.iter().map(|purpose| purpose.name.as_str()).collect();
    for built_in in [
        "analytics",
        "personalization",
        "advertising.targeted",
        "advertising.contextual",
        "sale",
        "sharing",
        "marketing.email",
        "marketing.sms",
        "marketing.phone",
        "profiling",
        "ai_training",
    ] {
        assert!(names.contains(&built_in), "{built_in}");
    }
    assert!(names.is_sorted() && !names.contains(&"*"));

    let request = PutPurposeRequest { request_id: request_id(), ..put("marketing.email.weekly") };
    let done = node.registry().put_purpose(request.clone()).await.expect("put").into_inner();
    assert!(done.changed && !done.event_id.is_empty());
    assert_eq!((done.revision, &done.request_id), (2, &request.request_id));
    let purpose = done.purpose.clone().expect("purpose");
    assert_eq!(purpose.schema_version, before.schema_version + 1);
    let retried = node.registry().put_purpose(request).await.expect("retry").into_inner();
    assert_eq!(retried, done);
    let repeated = node.registry().put_purpose(put("marketing.email.weekly")).await;
    let repeated = repeated.expect("repeat").into_inner();
    assert!(!repeated.changed && repeated.event_id.is_empty());

    let response = node.check("ada@example.com", "marketing.email.weekly").await;
    assert_eq!(response.decision(), Decision::Allow);
    let mut newer = check_request("ada@example.com", "sale");
    newer.schema_version = purpose.schema_version;
    node.decisions().check(newer).await.expect("the schema version is known");
}

#[tokio::test]
async fn invalid_purposes_are_rejected() {
    let node = Node::start().await;
    let with = |change: fn(&mut Purpose), name: &str| {
        let mut request = put(name);
        request.purpose.as_mut().map(change);
        request
    };
    let invalid = Code::InvalidArgument;
    let precondition = Code::FailedPrecondition;
    for (request, code, reason) in [
        (PutPurposeRequest::default(), invalid, "PURPOSE_REQUIRED"),
        (put(""), invalid, "PURPOSE_INVALID"),
        (put("*"), invalid, "PURPOSE_INVALID"),
        (put("a.b.c.d.e.f.g.h.i"), invalid, "PURPOSE_INVALID"),
        (
            with(|purpose| purpose.description = "d".repeat(1_025), "fresh"),
            invalid,
            "PURPOSE_INVALID",
        ),
        (with(|purpose| purpose.schema_version = 1, "fresh"), invalid, "PURPOSE_INVALID"),
        (with(|purpose| purpose.default_deny = None, "fresh"), invalid, "DEFAULT_REQUIRED"),
        (with(|purpose| purpose.default_deny = None, "sale"), invalid, "DEFAULT_REQUIRED"),
        (put("ai_training.images"), precondition, "WIDENS_ALLOW"),
        (put("nothing.below"), precondition, "PARENT_UNKNOWN"),
        (with(|purpose| purpose.essential = true, "sale"), precondition, "WIDENS_ALLOW"),
        (put("ai_training"), precondition, "WIDENS_ALLOW"),
        (
            with(|purpose| purpose.essential = true, "marketing.legal"),
            precondition,
            "ESSENTIAL_MISPLACED",
        ),
    ] {
        let response = node.registry().put_purpose(request).await;
        assert_rejected(response, code, reason);
    }
}

#[tokio::test]
async fn adding_namespace_is_idempotent() {
    let node = Node::start().await;
    let add = |namespace: &str| {
        let request = new_namespace(namespace);
        async { node.registry().add_namespace(request).await }
    };
    let first = add("brand-2").await.expect("add").into_inner();
    assert!(first.changed && !first.event_id.is_empty() && !first.request_id.is_empty());
    let again = add("brand-2").await.expect("again").into_inner();
    assert!(!again.changed && again.event_id.is_empty());
    let found = node.registry().list_namespaces(ListNamespacesRequest {}).await;
    let found = found.expect("list").into_inner();
    assert_eq!(
        (found.namespaces, found.revision),
        (vec!["brand-2".to_owned(), "default".to_owned()], 2)
    );
    for bad in ["", "Brand", "a b", "-a", &"a".repeat(65)] {
        assert_rejected(add(bad).await, Code::InvalidArgument, "NAMESPACE_INVALID");
    }
}

#[tokio::test]
async fn dry_run_counts_opt_outs_of_sibling_purposes() {
    let node = Node::start().await;
    for (address, purpose) in [
        ("ada@example.com", "marketing.email"),
        ("eve@example.com", "marketing.email"),
        ("eve@example.com", "marketing"),
        ("ada@example.com", "sale"),
    ] {
        node.opt_out(address, purpose).await;
    }
    let dry_run = |name: &str| {
        let request = PutPurposeRequest { dry_run: true, ..put(name) };
        async { node.registry().put_purpose(request).await }
    };
    let preview = dry_run("marketing.push").await.expect("dry run").into_inner();
    assert!(!preview.changed && preview.purpose.is_none() && preview.event_id.is_empty());
    let siblings = preview.siblings.iter();
    let siblings: Vec<_> =
        siblings.map(|sibling| (sibling.purpose.as_str(), sibling.opted_out)).collect();
    assert_eq!(
        siblings,
        [("marketing", 1), ("marketing.email", 2), ("marketing.phone", 0), ("marketing.sms", 0)]
    );
    // A dry run needs no second approver, even if the change itself does.
    let preview = dry_run("ai_training.images").await.expect("dry run").into_inner();
    assert_eq!(preview.siblings.len(), 1);
    let preview = dry_run("games").await.expect("dry run").into_inner();
    assert_eq!(preview.siblings[0].purpose, "*");
    assert!(preview.siblings.iter().all(|sibling| !sibling.purpose.starts_with("service")));
    assert_rejected(dry_run("nothing.push").await, Code::FailedPrecondition, "PARENT_UNKNOWN");
}

#[tokio::test]
async fn only_unused_purpose_can_be_removed() {
    let node = Node::start().await;
    node.registry().put_purpose(put("marketing.psot")).await.expect("put");
    let remove = |name: &str| {
        let request =
            RemovePurposeRequest { purpose: name.to_owned(), ..RemovePurposeRequest::default() };
        async { node.registry().remove_purpose(request).await }
    };
    let removed = remove("marketing.psot").await.expect("remove").into_inner();
    assert_eq!(removed.revision, 3);
    assert_rejected(remove("marketing.psot").await, Code::NotFound, "PURPOSE_UNKNOWN");
    node.opt_out("ada@example.com", "marketing.email").await;
    let used = remove("marketing.email").await;
    assert_rejected(used, Code::FailedPrecondition, "STILL_IN_USE");
    let listed = node.registry().list_purposes(ListPurposesRequest {}).await;
    let listed = listed.expect("list").into_inner().purposes;
    assert!(listed.iter().all(|purpose| purpose.name != "marketing.psot"));
}
