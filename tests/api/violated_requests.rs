//! Opt-out requests that a service violated, in the statistics and the compliance report.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use refrain::{
    clock::{Clock as _, DAY_MS},
    node::storage::{log::MemoryLog, memory::MemoryFiles},
};
use serde_json::{Value, json};
use test_support::http::{JSON, get, json as call, send};

use super::{
    console::Browser, parent_namespace::add_company_and_brand, preference_center::OffsetClock,
    principals::ADA, rest::lookups::email, support::Node,
};

pub struct Shop {
    pub node: Node,
    pub clock: Arc<OffsetClock>,
    pub disk: (MemoryLog, MemoryFiles),
}

impl Shop {
    pub async fn start() -> Self {
        let clock = Arc::new(OffsetClock::default());
        let (log, files) = (MemoryLog::new(), MemoryFiles::new());
        let disk = (log.clone(), files.clone());
        let node = Node::start_with_clock(clock.clone(), log, files, |_| {}).await;
        Self { node, clock, disk }
    }

    /// Records a preference, and then lets two days pass.
    pub async fn set(&self, namespace: &str, address: &str, purpose: &str, choice: &str) {
        let mut body =
            json!({ "identifiers": [email(address)], "preferences": { purpose: choice } });
        if choice == "in" {
            body["evidence"] = json!({ "statement": "ticked the box" });
        }
        let path = format!("/v1/{namespace}/preferences");
        call(&self.node, "PATCH", &path, &body).await.ok();
        self.clock.0.fetch_add(2 * DAY_MS, Relaxed);
    }

    pub async fn sell(&self, namespace: &str, identifier: Value) {
        let now = self.clock.now().timestamp().to_string();
        let report = json!({ "identifiers": [identifier], "purpose": "sale", "processed_at": now });
        let body = json!({ "service": "shop", "reports": [report] });
        let path = format!("/v1/{namespace}/processing");
        call(&self.node, "POST", &path, &body).await.ok();
    }

    /// Returns the number of requests and the number of violated requests.
    pub async fn counts(&self, query: &str) -> (Value, Value) {
        let path = format!("/admin/v1/statistics?{query}");
        let statistics = get(&self.node, &path).await.ok();
        assert_eq!(statistics["truncated"], false);
        let total = &statistics["total"];
        (total["opt_outs"].clone(), total["violated"].clone())
    }
}

#[tokio::test]
async fn violated_request_counts_once_and_is_not_complied_with() {
    let shop = Shop::start().await;
    shop.set("default", ADA, "*", "out").await;
    let first_days = format!("until={}", shop.clock.now().timestamp());
    shop.set("default", "bob@example.com", "sale", "out").await;
    for _ in 0..2 {
        shop.sell("default", email(ADA)).await;
    }
    assert_eq!(shop.counts("").await, (json!(2), json!(1)));
    assert_eq!(shop.counts(&first_days).await.1, 1);
    assert_eq!(shop.counts("purpose=marketing").await, (json!(1), json!(0)));

    let browser = Browser::new(&shop.node);
    let page = browser.get("/console/reports/compliance").await.body;
    let row = page.split("<tr>").find(|row| row.contains("Sale or sharing"));
    for (column, count) in [("Received", 2), ("Complied with", 1), ("Violated", 1)] {
        let cell = format!("\"{column}\"><span class=\"number\">{count}<");
        assert!(row.unwrap().contains(&cell), "{row:?}");
    }
    let csv = browser.get("/console/reports/compliance.csv").await.body;
    let total = csv.lines().find(|line| line.starts_with("requests,Total,2,"));
    assert!(total.unwrap().ends_with(",1"), "{csv}");
}

#[tokio::test]
async fn violation_is_traced_through_links_parents_repeats_and_lists() {
    let shop = Shop::start().await;
    add_company_and_brand(&shop.node).await;
    let account = json!({ "type": "account", "value": "4711" });
    let link = json!({ "identifiers": [email(ADA), account] });
    (call(&shop.node, "POST", "/v1/company/identifiers:link", &link).await).ok();
    shop.set("company", ADA, "sale", "out").await;
    shop.sell("brand", account).await;
    assert_eq!(shop.counts("namespace=company").await, (json!(1), json!(1)));

    // The first request ended with the opt-in. The other two are in effect, below a list entry.
    for choice in ["out", "in", "out", "out"] {
        shop.set("default", "0@example.com", "sale", choice).await;
    }
    shop.node.opt_out_many(300).await;
    shop.clock.0.fetch_add(DAY_MS, Relaxed);
    for person in ["0@example.com", "299@example.com"] {
        shop.sell("default", email(person)).await;
    }
    assert_eq!(shop.counts("namespace=default").await, (json!(3), json!(2)));
}

#[tokio::test]
async fn history_that_is_too_long_to_trace_is_reported() {
    let shop = Shop::start().await;
    shop.set("default", ADA, "*", "out").await;
    for choice in ["in", "out"].repeat(130) {
        shop.clock.0.fetch_sub(2 * DAY_MS - 10, Relaxed);
        shop.set("default", ADA, "analytics", choice).await;
    }
    shop.set("default", ADA, "sale", "out").await;
    shop.sell("default", email(ADA)).await;
    let statistics = get(&shop.node, "/admin/v1/statistics").await.ok();
    assert_eq!(statistics["truncated"], true);
}

#[tokio::test]
async fn violations_about_people_with_many_identifiers_are_counted_within_deadline() {
    let shop = Shop::start().await;
    let phone = |number| json!({ "type": "phone", "value": format!("+1202{number}") });
    let person = |index: u32| (0..16).map(move |own| phone(3_000_000 + index * 16 + own));
    let people: Vec<Vec<Value>> = (0..160).map(|index| person(index).collect()).collect();
    for identifiers in &people {
        let body = json!({ "identifiers": identifiers, "preferences": { "sale": "out" } });
        (call(&shop.node, "PATCH", "/v1/default/preferences", &body).await).ok();
    }
    shop.clock.0.fetch_add(2 * DAY_MS, Relaxed);
    let now = shop.clock.now().timestamp().to_string();
    let report = |person| json!({ "identifiers": person, "purpose": "sale", "processed_at": now });
    let reports: Vec<Value> = people.iter().map(report).collect();
    let body = json!({ "service": "shop", "reports": reports });
    // Only the statistics have the default deadline, in which a slow machine cannot judge all.
    let headers = [JSON, ("grpc-timeout", "60S")];
    let report = send(&shop.node, "POST", "/v1/default/processing", &headers, body.to_string());
    assert_eq!(report.await.ok()["judged"], 160);
    assert_eq!(shop.counts("").await, (json!(160), json!(160)));
}
