//! The dates of repeated opt-outs in a confirmation.

use super::resubscription::{BOTH, EMAIL, Shop};

const FIRST: &str = "2024-03-05";

async fn first_request(shop: &Shop, subject: &str, purpose: &str) {
    let date = format!("--said-at {FIRST}T12:00:00Z");
    shop.cli(&format!("opt-out {subject} --purpose {purpose} {date}")).await;
}

async fn complain(shop: &Shop, purpose: &str) {
    shop.cli(&format!("opt-out {EMAIL} --purpose {purpose} --channel email")).await;
}

async fn row(shop: &Shop, user: &str, title: &str) -> String {
    let page = shop.post(user, "/confirmation", "company=Shop").await.body;
    let (_, rest) = page.split_once(&format!("<strong>{title}<")).expect(&page);
    rest.split("</tr>").next().unwrap().to_owned()
}

#[tokio::test]
async fn confirmation_keeps_first_date_until_revoked() {
    for (namespace, user) in [("default", "root"), ("brand", "clerk")] {
        let shop = Shop::start(namespace).await;
        first_request(&shop, EMAIL, "marketing.email").await;
        complain(&shop, "marketing.email").await;
        // An opt-in to the parent purpose does not revoke the opt-out.
        shop.opt_in("marketing", "").await;
        complain(&shop, "marketing").await;
        let email = row(&shop, user, "Marketing email").await;
        assert!(email.contains(FIRST) && !email.contains("or earlier"), "{email}");
        assert!(!row(&shop, user, "Marketing texts").await.contains(FIRST));
        shop.opt_in("marketing.email", "").await;
        complain(&shop, "marketing").await;
        assert!(!row(&shop, user, "Marketing email").await.contains(FIRST));
    }
}

#[tokio::test]
async fn linked_request_counts_until_unlinked() {
    let shop = Shop::start("default").await;
    shop.cli(&format!("identifiers link {BOTH}")).await;
    first_request(&shop, "--id account:4711", "sale").await;
    complain(&shop, "sale").await;
    assert!(row(&shop, "root", "Sale of data").await.contains(FIRST));
    assert!(row(&shop, "clerk", "Sale of data").await.contains("or earlier"));
    shop.unlink_account().await;
    let sale = row(&shop, "root", "Sale of data").await;
    assert!(!sale.contains(FIRST) && !sale.contains("or earlier"), "{sale}");
}

#[tokio::test]
async fn earlier_request_in_parent_gives_upper_bound() {
    let shop = Shop::start("brand").await;
    shop.unsubscribe_in_company().await;
    complain(&shop, "sale").await;
    assert!(row(&shop, "root", "Sale of data").await.contains("or earlier"));
}

#[tokio::test]
async fn parent_request_counts_after_opt_in_in_parent() {
    let shop = Shop::start("brand").await;
    shop.unsubscribe_in_company().await;
    shop.cli(&format!("opt-in {EMAIL} --purpose sale --evidence form --namespace company")).await;
    complain(&shop, "sale").await;
    let sale = row(&shop, "root", "Sale of data").await;
    assert!(sale.contains("or earlier"), "{sale}");
}
