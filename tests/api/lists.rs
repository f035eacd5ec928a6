//! Imported lists: their interaction with stated preferences, and undoing an import with two-person
//! approval.

use std::time::Duration;

use refrain::{
    node::auth::{Permission, PrincipalEntry},
    proto::v1::{
        ConfigureNamespaceRequest, Decision, GetPreferencesRequest, Identifier, ImportHeader,
        ImportOptOutsRequest, ImportRow, ImportRows, NamespaceSettings, SetOptInRequest,
        UndoImport, import_opt_outs_request::Part, pending_change::Change,
    },
};
use test_support::builders::{
    change_approval, change_proposal, check_request, email, evidence, opt_out, request_id, value,
    with_token,
};
use tonic::Code;

use super::{
    parent_namespace::add_company_and_brand,
    principals::{entry, grant},
    support::{Node, assert_rejected},
};

const ADA: &str = "ada@example.com";
const EVE: &str = "eve@example.com";

/// Starts a node with two principals that can propose and approve changes.
async fn node() -> Node {
    let all = [
        Permission::Check,
        Permission::OptOut,
        Permission::OptIn,
        Permission::Import,
        Permission::Registry,
    ];
    let entries: Vec<PrincipalEntry> =
        ["ann", "bob"].map(|name| entry(name, vec![grant(&all, None, None)])).into();
    Node::start_with(|config| {
        for entry in entries {
            config.principals.add(entry).expect("principal");
        }
    })
    .await
}

async fn import(node: &Node, namespace: &str, list: &str, rows: Vec<Vec<Identifier>>) -> String {
    let import_id = request_id();
    let header = Part::Header(ImportHeader {
        import_id: import_id.clone(),
        namespace: namespace.to_owned(),
        list: list.to_owned(),
        ..ImportHeader::default()
    });
    let row = |identifiers| ImportRow {
        identifiers,
        purposes: vec!["sale".to_owned()],
        ..ImportRow::default()
    };
    let rows = Part::Rows(ImportRows { first_row: 0, rows: rows.into_iter().map(row).collect() });
    let parts = [header, rows].map(|part| ImportOptOutsRequest { part: Some(part) });
    let mut client = node.preferences();
    let response = client.import_opt_outs(with_token("ann", tokio_stream::iter(parts)));
    let response = response.await.expect("imported").into_inner();
    assert_eq!(response.refused, 0, "{response:?}");
    import_id
}

async fn decision(node: &Node, namespace: &str, identifier: Identifier) -> Decision {
    let mut request = check_request("", "sale");
    request.identifiers = vec![identifier];
    request.namespace = namespace.to_owned();
    let response = node.decisions().check(with_token("ann", request)).await;
    response.expect("check").into_inner().decision()
}

async fn wait_for_decision(
    node: &Node,
    namespace: &str,
    identifier: &Identifier,
    expected: Decision,
) {
    for _ in 0..200 {
        if decision(node, namespace, identifier.clone()).await == expected {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("timed out waiting for {expected:?}");
}

#[tokio::test]
async fn undoing_import_removes_only_its_opt_outs() {
    let node = node().await;
    let out = opt_out(ADA, "sale");
    let response = node.preferences().set_opt_out(with_token("ann", out)).await;
    response.expect("opted out");
    let rows = vec![vec![email(ADA)], vec![email(EVE), value("phone", "+12025550101")]];
    let import_id = import(&node, "", "crm", rows).await;
    assert_eq!(decision(&node, "", email(EVE)).await, Decision::Deny);
    let request =
        GetPreferencesRequest { identifiers: vec![email(ADA)], ..GetPreferencesRequest::default() };
    let records = node.preferences().get_preferences(with_token("ann", request)).await;
    let records = records.expect("preferences").into_inner().preferences;
    let lists: Vec<&str> = records.iter().map(|record| record.list.as_str()).collect();
    assert_eq!(lists, ["", "crm"], "{records:?}");

    let undo = |import_id: &str| {
        change_proposal(Change::UndoImport(UndoImport {
            import_id: import_id.to_owned(),
            ..UndoImport::default()
        }))
    };
    let unknown = node.registry().propose_change(with_token("ann", undo(&request_id()))).await;
    assert_rejected(unknown, Code::NotFound, "IMPORT_UNKNOWN");
    let proposed = node.registry().propose_change(with_token("ann", undo(&import_id))).await;
    let approve = || change_approval(&proposed.as_ref().expect("proposed").get_ref().change_id);
    let alone = node.registry().approve_change(with_token("ann", approve())).await;
    assert_rejected(alone, Code::FailedPrecondition, "SECOND_PRINCIPAL_REQUIRED");
    let approved = node.registry().approve_change(with_token("bob", approve())).await;
    approved.expect("approved");
    wait_for_decision(&node, "", &email(EVE), Decision::Allow).await;
    wait_for_decision(&node, "", &value("phone", "+12025550101"), Decision::Allow).await;
    assert_eq!(decision(&node, "", email(ADA)).await, Decision::Deny);
}

async fn undo(node: &Node, import_id: String) {
    let propose =
        change_proposal(Change::UndoImport(UndoImport { import_id, ..UndoImport::default() }));
    let proposed = node.registry().propose_change(with_token("ann", propose)).await;
    let approve = change_approval(&proposed.expect("proposed").into_inner().change_id);
    let approved = node.registry().approve_change(with_token("bob", approve)).await;
    approved.expect("approved");
}

/// The links of the first row fill a command, so the cleanup continues in a second one.
#[tokio::test]
async fn undo_reaches_rows_after_a_person_on_many_lists() {
    let node = node().await;
    let person = (0..16).map(|number| email(&format!("{number}@example.com")));
    let person: Vec<_> = person.collect();
    for number in 0..17 {
        import(&node, "", &format!("list{number}"), vec![person.clone()]).await;
    }
    let import_id = import(&node, "", "crm", vec![person.clone(), vec![email(EVE)]]).await;
    undo(&node, import_id).await;
    wait_for_decision(&node, "", &email(EVE), Decision::Allow).await;
    for identifier in person {
        assert_eq!(decision(&node, "", identifier).await, Decision::Deny);
    }
}

#[tokio::test]
async fn parent_list_applies_in_child_until_person_is_removed() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    import(&node, "company", "suppressed", vec![vec![email(EVE)]]).await;
    assert_eq!(decision(&node, "brand", email(EVE)).await, Decision::Deny);
    let leave = || SetOptInRequest {
        namespace: "company".to_owned(),
        identifiers: vec![email(EVE)],
        purposes: vec!["sale".to_owned()],
        evidence: Some(evidence("cancelled")),
        list: "suppressed".to_owned(),
        ..SetOptInRequest::default()
    };
    let left = node.preferences().set_opt_in(leave()).await;
    assert!(left.expect("left").into_inner().changed);
    for namespace in ["company", "brand"] {
        assert_eq!(decision(&node, namespace, email(EVE)).await, Decision::Allow, "{namespace}");
    }
    let again = node.preferences().set_opt_in(leave()).await;
    assert_rejected(again, Code::NotFound, "NOT_LISTED");
}

#[tokio::test]
async fn national_numbers_need_default_country_except_in_imports() {
    let node = Node::start().await;
    let listed = vec![vec![value("phone", "(202) 555-0101")]];
    import(&node, "", "registry", listed).await;
    let number = || value("phone", "+1 202 555 0101");
    assert_eq!(decision(&node, "", number()).await, Decision::Deny);
    let mut request = check_request("", "sale");
    request.identifiers = vec![value("phone", "(202) 555-0102")];
    let rejected = node.decisions().check(request.clone()).await;
    assert_rejected(rejected, Code::InvalidArgument, "IDENTIFIER_INVALID");
    let configure = ConfigureNamespaceRequest {
        namespace: "default".to_owned(),
        settings: Some(NamespaceSettings {
            phone_country: "US".to_owned(),
            ..NamespaceSettings::default()
        }),
        ..ConfigureNamespaceRequest::default()
    };
    let configured = node.registry().configure_namespace(configure).await;
    configured.expect("configured");
    let known = node.decisions().check(request).await.expect("check");
    assert_eq!(known.into_inner().decision(), Decision::Allow);
    import(&node, "", "other", vec![vec![value("phone", "202-555-0102")]]).await;
    let number = value("phone", "+12025550102");
    assert_eq!(decision(&node, "", number).await, Decision::Deny);
    let other_country = value("phone", "+442025550102");
    assert_eq!(decision(&node, "", other_country).await, Decision::Allow);
}
