//! Inherited opt-outs in a brand's history, exports and watches, and through signed links.

use refrain::proto::v1::{GetTokensRequest, WatchRequest, identifier::Form, watch_response::Item};
use sha2::{Digest as _, Sha256};
use test_support::builders::{email, watch_from, with_token};

use super::{
    console::Browser,
    resubscription::{EMAIL, Shop},
};

/// Returns a brand whose only event is under the parent's token, which a sibling's events share.
async fn brand_without_own_token() -> Shop {
    let shop = Shop::start("brand").await;
    for command in [
        "namespace add outlet",
        "namespace configure outlet --parent company",
        "namespace add kiosk",
        "namespace configure kiosk --parent company",
        &format!("identifiers link {EMAIL} --id account:1 --namespace kiosk"),
        "opt-out --id account:1 --purpose analytics --namespace outlet",
    ] {
        shop.cli(command).await;
    }
    shop.unsubscribe_in_company().await;
    shop
}

#[tokio::test]
async fn history_and_export_have_parent_opt_out_once_and_none_of_sibling() {
    let shop = brand_without_own_token().await;
    // The address and the account each have a notice.
    for (command, notices) in
        [("history", 1), ("history --linked", 2), ("audit export --of-namespace brand", 1)]
    {
        let output = shop.cli(&format!("{command} {EMAIL} -o json")).await;
        assert_eq!(output.matches("\"INHERITED\"").count(), notices, "{command}: {output}");
        assert!(!output.contains("analytics") && !output.contains("outlet"), "{output}");
    }
}

#[tokio::test]
async fn watch_by_extended_token_receives_only_own_namespace() {
    let shop = brand_without_own_token().await;
    let request = GetTokensRequest {
        namespace: "brand".to_owned(),
        identifiers: vec![email("ada@example.com")],
    };
    let tokens = shop.node.preferences().get_tokens(with_token("root", request)).await;
    let Some(Form::Token(token)) = tokens.unwrap().into_inner().tokens.remove(0).form else {
        panic!("expected a subject token");
    };
    shop.cli(&format!("opt-out {EMAIL} --purpose sharing")).await;
    for (namespaces, first) in [(vec!["brand".to_owned()], "sale"), (vec![], "sharing")] {
        let request = WatchRequest { namespaces, tokens: vec![token.clone()], ..watch_from(1) };
        let items = shop.node.watches().watch(with_token("root", request)).await;
        let mut items = items.unwrap().into_inner();
        let event = loop {
            match items.message().await.unwrap().unwrap().item {
                Some(Item::Event(event)) if !event.tokens.is_empty() => break event,
                _ => {}
            }
        };
        assert_eq!((&*event.namespace, &*event.purposes[0]), ("brand", first));
    }
}

#[tokio::test]
async fn parent_unsubscribe_reaches_type_that_only_the_child_links() {
    let shop = Shop::start("brand").await;
    shop.cli("namespace configure brand --linked-types email,phone,account,crm").await;
    shop.cli(&format!("identifiers link {EMAIL} --id crm:7")).await;
    shop.unsubscribe_in_company().await;
    assert!(!shop.allows("--id crm:7").await);
}

#[tokio::test]
async fn ten_digit_opt_out_follows_links_made_through_signed_links() {
    let hash = hex::encode(Sha256::digest("2025550101"));
    for (command, form) in
        [("link --purpose analytics", "List-Unsubscribe=One-Click"), ("page-link", "off=analytics")]
    {
        let shop = Shop::start("brand").await;
        let path = shop.field(&format!("{command} {EMAIL} --phone +12025550101"), "path").await;
        (Browser::new(&shop.node).post(&path, form).await).assert_status(200);
        assert!(shop.allows(EMAIL).await);
        shop.cli(&format!("opt-out --sha256 phone:{hash} --purpose sale")).await;
        assert!(!shop.allows(EMAIL).await, "{command}");
    }
}
