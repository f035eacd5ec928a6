//! `Check` and `BatchCheck`.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use refrain::{
    node::{
        api::decision_id::{DecisionKey, DecisionScope},
        domain::{
            self, IdentifierType, Namespace, PurposeName, SubjectToken, TokenKey, value_sha256,
        },
    },
    proto::v1::{
        BatchCheckRequest, CheckRequest, CheckResponse, Decision, Identifier, Reason,
        batch_check_item::Result as Item, identifier::Form,
    },
};
use test_support::builders::{check_request, email, value};
use tonic::Code;

use super::support::{Node, TOKEN_KEY, assert_rejected, assert_status};

#[tokio::test]
async fn opt_out_is_visible_to_next_check() {
    let node = Node::start().await;
    let before = node.check("ada@example.com", "marketing.email").await;
    assert_eq!((before.decision(), before.reason()), (Decision::Allow, Reason::DefaultAllow));
    assert_eq!((before.event_id.as_str(), before.revision), ("", 1));

    let done = node.opt_out("Ada@Example.com ", "marketing").await;
    let after = node.check("ada@example.com", "marketing.email").await;
    assert_eq!((after.decision(), after.reason()), (Decision::Deny, Reason::OptedOut));
    assert_eq!((after.event_id, after.revision), (done.event_id, done.revision));
    assert!(after.evaluated_at.is_some_and(|at| at.seconds > 1_600_000_000));

    let essential = node.check("ada@example.com", "service.security").await;
    assert_eq!((essential.decision(), essential.reason()), (Decision::Allow, Reason::Essential));
    let denied = node.check("bob@example.com", "ai_training").await;
    assert_eq!((denied.decision(), denied.reason()), (Decision::Deny, Reason::DefaultDeny));
}

#[tokio::test]
async fn decision_id_is_verifiable() {
    let node = Node::start().await;
    let mut check = check_request("ada@example.com", "analytics");
    check.service = "web-1.eu".to_owned();
    let response = node.decisions().check(check).await.expect("check").into_inner();
    assert!(response.decision_id.len() <= 256);

    let namespace = Namespace::default_namespace();
    let identifier_type = IdentifierType::parse("email").expect("type");
    let sha256 = value_sha256("ada@example.com");
    let token = TokenKey::new(TOKEN_KEY).token(&namespace, &identifier_type, &sha256);
    let tokens = [SubjectToken::new(identifier_type, token)];
    let purpose = PurposeName::parse("analytics").expect("purpose");
    let scope = DecisionScope {
        namespace: &namespace,
        tokens: &tokens,
        purpose: &purpose,
        service: "web-1.eu",
    };
    let verified =
        DecisionKey::derive(&TOKEN_KEY).verify(&response.decision_id, &scope).expect("ours");
    assert_eq!((verified.node, verified.revision), (node.running.node_id, response.revision));
    assert_eq!(verified.decision, domain::Decision::Allow);
}

#[tokio::test]
async fn value_hash_and_token_identify_same_subject() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "sale").await;
    let token = {
        let request = refrain::proto::v1::GetPreferencesRequest {
            identifiers: vec![email("ada@example.com")],
            ..Default::default()
        };
        let found = node.preferences().get_preferences(request).await.expect("preferences");
        found.into_inner().preferences[0].token.clone()
    };
    for form in [
        Form::Value(" ADA@example.com".to_owned()),
        Form::Sha256(value_sha256("ada@example.com").to_vec()),
        Form::Token(token),
    ] {
        let check = CheckRequest {
            identifiers: vec![
                value("account", "nobody"),
                Identifier { r#type: "email".to_owned(), form: Some(form.clone()) },
            ],
            purpose: "sale".to_owned(),
            ..CheckRequest::default()
        };
        let response = node.decisions().check(check).await.expect("check").into_inner();
        assert_eq!(response.decision(), Decision::Deny, "{form:?}");
    }
}

/// Returns invalid requests, each with its expected status code and reason.
fn invalid_checks() -> Vec<(CheckRequest, Code, &'static str)> {
    let good = || check_request("ada@example.com", "analytics");
    let with = |identifiers| CheckRequest { identifiers, ..good() };
    let form = |form| Identifier { r#type: "email".to_owned(), form };
    let invalid = Code::InvalidArgument;
    vec![
        (with(vec![]), invalid, "IDENTIFIERS_REQUIRED"),
        (with(vec![email(""); 17]), invalid, "TOO_MANY_IDENTIFIERS"),
        (with(vec![email("")]), invalid, "IDENTIFIER_INVALID"),
        (with(vec![email("nobody")]), invalid, "IDENTIFIER_INVALID"),
        (with(vec![value("phone", "12")]), invalid, "IDENTIFIER_INVALID"),
        (with(vec![value("device", &"x".repeat(513))]), invalid, "IDENTIFIER_INVALID"),
        (with(vec![value("", "x")]), invalid, "IDENTIFIER_INVALID"),
        (with(vec![value("E-Mail", "x")]), invalid, "IDENTIFIER_INVALID"),
        (with(vec![form(None)]), invalid, "IDENTIFIER_INVALID"),
        (with(vec![form(Some(Form::Sha256(vec![1; 31])))]), invalid, "IDENTIFIER_INVALID"),
        (with(vec![form(Some(Form::Token("1:xyz".to_owned())))]), invalid, "IDENTIFIER_INVALID"),
        (CheckRequest { purpose: String::new(), ..good() }, invalid, "PURPOSE_INVALID"),
        (CheckRequest { purpose: "*".to_owned(), ..good() }, invalid, "PURPOSE_INVALID"),
        (CheckRequest { purpose: "Marketing".to_owned(), ..good() }, invalid, "PURPOSE_INVALID"),
        (
            CheckRequest { purpose: "nothing".to_owned(), ..good() },
            Code::NotFound,
            "PURPOSE_UNKNOWN",
        ),
        (
            CheckRequest { namespace: "nobody".to_owned(), ..good() },
            Code::NotFound,
            "NAMESPACE_UNKNOWN",
        ),
        (CheckRequest { namespace: "No Body".to_owned(), ..good() }, invalid, "NAMESPACE_INVALID"),
        (CheckRequest { schema_version: 99, ..good() }, Code::FailedPrecondition, "SCHEMA_UNKNOWN"),
        (CheckRequest { min_revision: 2, ..good() }, Code::FailedPrecondition, "REVISION_AHEAD"),
        (CheckRequest { service: "a b".to_owned(), ..good() }, invalid, "SERVICE_INVALID"),
        (CheckRequest { service: "a".repeat(129), ..good() }, invalid, "SERVICE_INVALID"),
    ]
}

#[tokio::test]
async fn invalid_checks_are_rejected() {
    let node = Node::start().await;
    for (check, code, reason) in invalid_checks() {
        let response = node.decisions().check(check).await;
        assert_rejected(response, code, reason);
    }
    let reached = CheckRequest { min_revision: 1, ..check_request("ada@example.com", "analytics") };
    node.decisions().check(reached).await.expect("reached");
}

#[tokio::test]
async fn errors_do_not_leak_identifiers() {
    let node = Node::start().await;
    for raw in ["ada.lovelace", "ada.lovelace@@ x", "\u{1}ada.lovelace@example.com"] {
        let check = CheckRequest {
            identifiers: vec![email(raw), email(raw)],
            ..check_request("", "analytics")
        };
        let status =
            node.decisions().check(check).await.expect_err("the identifier should be rejected");
        assert!(!format!("{status:?}").contains("lovelace"), "{status:?}");
    }
}

#[tokio::test]
async fn invalid_batch_item_does_not_affect_others() {
    let node = Node::start().await;
    let done = node.opt_out("ada@example.com", "sale").await;
    let bad = invalid_checks();
    let mut items = vec![check_request("ada@example.com", "sale")];
    items.extend(
        bad.iter().map(|(check, ..)| check.clone()).filter(|check| check.min_revision == 0),
    );
    items.push(check_request("bob@example.com", "sale"));
    let response = node
        .decisions()
        .batch_check(BatchCheckRequest { items: items.clone() })
        .await
        .expect("batch")
        .into_inner();
    assert_eq!((response.results.len(), response.revision), (items.len(), done.revision));
    let mut results = response.results.into_iter().map(|item| item.result.expect("result"));
    let Some(Item::Ok(first)) = results.next() else {
        panic!("expected a decision");
    };
    assert_eq!((first.decision(), first.event_id), (Decision::Deny, done.event_id));
    for (check, code, reason) in bad.iter().filter(|(check, ..)| check.min_revision == 0) {
        let Some(Item::Error(error)) = results.next() else {
            panic!("{check:?} should have been rejected");
        };
        assert_eq!((error.code, error.reason.as_str()), (i32::from(*code), *reason));
    }
    let Some(Item::Ok(last)) = results.next() else {
        panic!("expected a decision");
    };
    assert_eq!((last.decision(), last.revision), (Decision::Allow, done.revision));
}

#[tokio::test]
async fn batch_size_is_bounded() {
    let node = &Node::start().await;
    let batch = |items: usize| async move {
        let items = vec![check_request("ada@example.com", "sale"); items];
        node.decisions().batch_check(BatchCheckRequest { items }).await
    };
    assert_rejected(batch(0).await, Code::InvalidArgument, "BATCH_EMPTY");
    assert_rejected(batch(1_001).await, Code::InvalidArgument, "BATCH_TOO_LARGE");
    let response = batch(1_000).await.expect("batch").into_inner();
    assert_eq!(response.results.len(), 1_000);
}

/// A batch shares work between consecutive checks, so each check here differs from the previous one
/// in at most one field.
#[tokio::test]
async fn batch_items_match_single_checks() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "marketing").await;
    node.opt_out("bob@example.com", "sale").await;
    let mut random = StdRng::seed_from_u64(1);
    let mut item = check_request("ada@example.com", "marketing.email");
    let mut items = Vec::new();
    for _ in 0..400 {
        let field = random.random_range(0..14);
        let mut pick = |values: &[&str]| (*values.choose(&mut random).unwrap()).to_owned();
        match field {
            0 => item.namespace = pick(&["", "", "", "default", "unknown", "!"]),
            1 => item.purpose = pick(&["marketing.email", "marketing", "sale", "ai_training", "x"]),
            2 => item.service = pick(&["", "", "mailer", "shop", "!"]),
            3 => item.region = pick(&["", "", "DE", "US-CA", "nowhere"]),
            4 => item.schema_version = pick(&["0", "0", "1", "1", "99"]).parse().unwrap(),
            5 => item.want_stamp = !item.want_stamp,
            6 => item.identifiers.push(value("account", &pick(&["1", "2"]))),
            _ => {
                let address = pick(&["ada@example.com", "Bob@example.com", "eve@example.com", "?"]);
                item.identifiers = vec![email(&address)];
            }
        }
        items.push(item.clone());
    }
    let batch = BatchCheckRequest { items: items.clone() };
    let batch = node.decisions().batch_check(batch).await.unwrap();
    let results = batch.into_inner().results;
    assert_eq!(results.len(), items.len());
    let (key, mut decided) = (DecisionKey::derive(&TOKEN_KEY), 0);
    for (item, result) in items.into_iter().zip(results) {
        let single = node.decisions().check(item.clone()).await;
        let (batched, single) = match (result.result.unwrap(), single) {
            (Item::Ok(batched), Ok(single)) => (batched, single.into_inner()),
            (Item::Error(error), Err(status)) => {
                // A single check reports an unknown schema version before an unknown namespace.
                if item.schema_version != 99 || item.namespace != "unknown" {
                    assert_status(&status, error.code.into(), &error.reason);
                }
                continue;
            }
            other => panic!("{item:?}: {other:?}"),
        };
        let namespace = Namespace::default_namespace();
        let tokenizer = domain::Tokenizer {
            types: &domain::TypeRules::default(),
            key: &TokenKey::new(TOKEN_KEY),
            namespace: &namespace,
            parent: None,
            country: None,
        };
        let scope = DecisionScope {
            namespace: &namespace,
            tokens: &tokenizer.tokens(&item.identifiers).unwrap(),
            purpose: &PurposeName::parse(&item.purpose).unwrap(),
            service: &item.service,
        };
        let proven = key.verify(&batched.decision_id, &scope).unwrap();
        assert_eq!(i32::from(proven.decision), batched.decision, "{item:?}");
        // These fields depend on the time.
        let comparable = |response: CheckResponse| CheckResponse {
            revision: 0,
            evaluated_at: None,
            decision_id: response.decision_id.len().to_string(),
            stamp: response.stamp.is_empty().to_string(),
            ..response
        };
        assert_eq!(comparable(batched), comparable(single), "{item:?}");
        decided += 1;
    }
    assert!(decided > 50, "only {decided} checks were valid");
}
