//! Parent and child namespaces: an opt-out in the parent applies to every child.

use refrain::proto::v1::{
    BatchCheckRequest, CheckRequest, ConfigureNamespaceRequest, Decision, GetTokensRequest,
    Identifier, LinkIdentifiersRequest, ListEventsRequest, NamespaceSettings, SetOptOutRequest,
    batch_check_item::Result as Item, identifier::Form,
};
use test_support::builders::{
    check_request, email, new_purpose, opt_out, purpose_request, request_id, value,
};
use tonic::Code;

use super::cli::{command_for, run};
use super::support::{Node, assert_rejected};

const ADA: &str = "ada@example.com";

pub async fn add_company_and_brand(node: &Node) {
    add_child(node, "company", "brand").await;
}

async fn add_child(node: &Node, parent: &str, child: &str) {
    for namespace in [parent, child] {
        node.add_namespace(namespace).await;
    }
    let configure = ConfigureNamespaceRequest {
        namespace: child.to_owned(),
        settings: Some(NamespaceSettings {
            parent: parent.to_owned(),
            ..NamespaceSettings::default()
        }),
        ..ConfigureNamespaceRequest::default()
    };
    let configured = node.registry().configure_namespace(configure).await;
    configured.expect("configured");
}

fn by_token(token: &str) -> CheckRequest {
    CheckRequest {
        namespace: "brand".to_owned(),
        identifiers: vec![Identifier {
            r#type: "email".to_owned(),
            form: Some(Form::Token(token.to_owned())),
        }],
        ..check_request(ADA, "sale")
    }
}

#[tokio::test]
async fn parent_opt_out_applies_in_child_namespace() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let request = GetTokensRequest { namespace: "brand".to_owned(), identifiers: vec![email(ADA)] };
    let tokens = node.preferences().get_tokens(request).await.expect("tokens");
    let Some(Form::Token(token)) = tokens.into_inner().tokens.remove(0).form else {
        panic!("expected a subject token");
    };
    let (own, parent) = token.split_once('.').expect("both");
    assert_eq!((own.len(), parent.len()), (34, 36), "{token}");
    let allowed = node.decisions().check(by_token(&token)).await.expect("check");
    assert_eq!(allowed.into_inner().decision(), Decision::Allow);
    let bare = node.decisions().check(by_token(own)).await;
    assert_rejected(bare, Code::FailedPrecondition, "TOKEN_INCOMPLETE");

    let out = SetOptOutRequest { namespace: "company".to_owned(), ..opt_out(ADA, "sale") };
    node.preferences().set_opt_out(out).await.expect("opted out");
    let by_address = CheckRequest { namespace: "brand".to_owned(), ..check_request(ADA, "sale") };
    for request in [by_token(&token), by_address] {
        let response = node.decisions().check(request).await.expect("check");
        assert_eq!(response.into_inner().decision(), Decision::Deny);
    }
    // The opt-out also appears in the child namespace's history.
    let history = ListEventsRequest {
        namespace: "brand".to_owned(),
        identifiers: vec![email(ADA)],
        ..ListEventsRequest::default()
    };
    let history = node.preferences().list_events(history).await.expect("events");
    let events = history.into_inner().events;
    assert_eq!(events.len(), 1);
    assert_eq!((&*events[0].namespace, &*events[0].tokens[0].token), ("brand", own));
}

/// The node applies a write of this size to a copy of the state.
#[tokio::test]
async fn large_parent_opt_out_reaches_every_child() {
    let node = Node::start().await;
    let children: Vec<_> = (0..9).map(|number| format!("brand{number}")).collect();
    for child in &children {
        add_child(&node, "default", child).await;
    }
    let purposes: Vec<_> = (0..64).map(|number| format!("p{number}")).collect();
    for name in &purposes {
        let put = purpose_request(new_purpose(name, false));
        node.registry().put_purpose(put).await.expect("put");
    }
    let addresses = (0..16).map(|number| email(&format!("{number}@example.com")));
    let out = SetOptOutRequest {
        identifiers: addresses.collect(),
        purposes,
        request_id: request_id(),
        ..SetOptOutRequest::default()
    };
    // A debug build needs seconds for this write.
    let patient = || {
        let mut request = tonic::Request::new(out.clone());
        request.set_timeout(std::time::Duration::from_mins(1));
        request
    };
    let first = node.preferences().set_opt_out(patient()).await;
    let retried = node.preferences().set_opt_out(patient()).await;
    assert_eq!(first.unwrap().into_inner().event_id, retried.unwrap().into_inner().event_id);
    for namespace in children {
        let history = ListEventsRequest {
            namespace: namespace.clone(),
            identifiers: vec![email("15@example.com")],
            ..ListEventsRequest::default()
        };
        let history = node.preferences().list_events(history).await;
        let events = history.expect("events").into_inner().events;
        let copies = events.iter().filter(|event| event.namespace == namespace);
        assert_eq!(copies.map(|event| event.purposes.len()).sum::<usize>(), 64);
    }
}

#[tokio::test]
async fn parent_identifier_links_apply_in_child_namespace() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let link = LinkIdentifiersRequest {
        namespace: "company".to_owned(),
        identifiers: vec![email(ADA), value("account", "4711")],
        ..LinkIdentifiersRequest::default()
    };
    node.preferences().link_identifiers(link).await.unwrap();
    let out = SetOptOutRequest { namespace: "brand".to_owned(), ..opt_out(ADA, "sale") };
    node.preferences().set_opt_out(out).await.unwrap();
    let check = CheckRequest {
        namespace: "brand".to_owned(),
        identifiers: vec![value("account", "4711")],
        ..check_request(ADA, "sale")
    };
    let response = node.decisions().check(check).await.unwrap();
    assert_eq!(response.into_inner().decision(), Decision::Deny);
}

#[tokio::test]
async fn parent_accepts_opt_out_with_child_token() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let request = GetTokensRequest { namespace: "brand".to_owned(), identifiers: vec![email(ADA)] };
    let tokens = node.preferences().get_tokens(request).await;
    let out = SetOptOutRequest {
        namespace: "company".to_owned(),
        identifiers: tokens.expect("tokens").into_inner().tokens,
        ..opt_out(ADA, "sale")
    };
    let response = node.preferences().set_opt_out(out).await;
    response.expect("opted out");
    for namespace in ["company", "brand"] {
        let request =
            CheckRequest { namespace: namespace.to_owned(), ..check_request(ADA, "sale") };
        let response = node.decisions().check(request).await.expect("check");
        assert_eq!(response.into_inner().decision(), Decision::Deny);
    }
}

#[tokio::test]
async fn type_that_only_the_child_links_causes_no_warning() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let configure = "namespace configure brand --linked-types email,phone,account,crm";
    for line in [configure, "namespace list"] {
        let (status, _, stderr) = run(&mut command_for(&node, line)).await;
        assert!(status == 0 && !stderr.contains("links `crm`"), "{stderr}");
    }
}

/// The runs cross the groups of identifiers that are tokenized together.
#[tokio::test]
async fn batch_checks_each_item_in_its_own_namespace() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let people = ["default", "company", "brand", "none"];
    let address = |person| format!("{person}@example.com");
    for namespace in &people[..3] {
        let request = SetOptOutRequest {
            namespace: (*namespace).to_owned(),
            ..opt_out(&address(namespace), "sale")
        };
        node.preferences().set_opt_out(request).await.unwrap();
    }
    let (mut items, mut expected) = (Vec::new(), Vec::new());
    for (namespace, purpose, count) in [
        ("default", "sale", 5),
        ("company", "sale", 131),
        ("company", "!", 3),
        ("company", "sale", 6),
        ("brand", "!", 1),
        ("brand", "sale", 300),
        ("default", "sale", 4),
    ] {
        for person in people.iter().cycle().take(count) {
            items.push(CheckRequest {
                namespace: namespace.to_owned(),
                ..check_request(&address(person), purpose)
            });
            let is_denied = *person == namespace
                || namespace != "default" && ["company", "brand"].contains(person);
            expected.push((purpose == "sale").then_some(is_denied));
        }
    }
    let batch = node.decisions().batch_check(BatchCheckRequest { items }).await;
    let results = batch.unwrap().into_inner().results.into_iter();
    let denials = results.map(|item| match item.result.unwrap() {
        Item::Ok(response) => Some(response.decision() == Decision::Deny),
        Item::Error(_) => None,
    });
    assert_eq!(denials.collect::<Vec<_>>(), expected, "wrong decisions");
}
