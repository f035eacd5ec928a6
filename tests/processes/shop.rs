//! End-to-end test of violation monitoring with three services. The first calls `Check` every time,
//! the second verifies stamps, and the third incorrectly reuses its first decision forever.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use refrain::proto::v1::{
    CheckRequest, CheckResponse, Decision, Processing, VerifyStampRequest,
    decision_service_client::DecisionServiceClient, monitor_service_client::MonitorServiceClient,
    stamp_service_client::StampServiceClient,
};
use serde_json::Value;
use test_support::{
    builders::{check_request, report_request},
    eventually,
};

use crate::interfaces::trio::{ADA, STEADY, Trio, email_identifiers, unless_unavailable};

const CUSTOMERS: usize = 60;
/// Every nth customer opts out.
const OUT_EVERY: usize = 3;
const PURPOSE: &str = "analytics";

fn customer(number: usize) -> String {
    format!("customer{number}@example.com")
}

fn opts_out(number: usize) -> bool {
    number.is_multiple_of(OUT_EVERY)
}

/// A simulated service that is connected to one node.
struct Service<'a> {
    trio: &'a Trio,
    index: usize,
    name: &'static str,
    /// Processing records that have not been reported yet.
    done: Vec<Processing>,
}

impl Service<'_> {
    async fn check(&self, number: usize) -> CheckResponse {
        let request = CheckRequest {
            service: self.name.to_owned(),
            want_stamp: true,
            ..check_request(&customer(number), PURPOSE)
        };
        eventually("a stamp is issued", || async {
            let mut client = DecisionServiceClient::new(self.trio.channel(self.index, ADA));
            let response = unless_unavailable(client.check(request.clone()).await)?.into_inner();
            (!response.stamp.is_empty()).then_some(response)
        })
        .await
    }

    /// Returns whether the stamp still allows processing.
    async fn stamp_allows(&self, stamp: &str) -> bool {
        let verify = VerifyStampRequest {
            stamp: stamp.to_owned(),
            purpose: PURPOSE.to_owned(),
            service: self.name.to_owned(),
            ..VerifyStampRequest::default()
        };
        let response = eventually("a stamp is verified", || async {
            let mut client = StampServiceClient::new(self.trio.channel(self.index, ADA));
            unless_unavailable(client.verify(verify.clone()).await)
        });
        response.await.into_inner().decision() == Decision::Allow
    }

    /// Records that a customer's data was processed, citing a decision ID or a stamp.
    fn process(&mut self, number: usize, at: SystemTime, decision_id: &str, stamp: &str) {
        self.done.push(Processing {
            identifiers: email_identifiers(&customer(number)),
            purpose: PURPOSE.to_owned(),
            processed_at: Some(at.into()),
            decision_id: decision_id.to_owned(),
            stamp: stamp.to_owned(),
        });
    }

    async fn report(&mut self) {
        let batches: Vec<_> = self
            .done
            .chunks(25)
            .map(|reports| report_request(self.name, reports.to_vec()))
            .collect();
        let mut client = MonitorServiceClient::new(self.trio.channel(self.index, ADA));
        let count = batches.len();
        let stream = tokio_stream::iter(batches);
        let mut responses = client.report_processing(stream).await.unwrap().into_inner();
        let (mut answered, mut judged) = (0, 0);
        while let Some(response) = responses.message().await.unwrap() {
            assert!(response.refused.is_empty(), "{response:?}");
            answered += 1;
            judged += response.judged;
        }
        assert_eq!((answered, u64::from(judged)), (count, self.done.len() as u64));
        self.done.clear();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn violations_identify_service_that_ignores_opt_outs() {
    let trio = Trio::start(&STEADY).await;
    let service = |index, name| Service { trio: &trio, index, name, done: Vec::new() };
    let mut newsletter = service(0, "newsletter");
    let mut recommender = service(1, "recommender");
    let mut partner_feed = service(2, "partner-feed");

    // Every service checks and processes every customer.
    let (mut stamps, mut once) = (BTreeMap::new(), BTreeMap::new());
    for number in 0..CUSTOMERS {
        let response = newsletter.check(number).await;
        newsletter.process(number, SystemTime::now(), &response.decision_id, "");
        let response = recommender.check(number).await;
        recommender.process(number, SystemTime::now(), "", &response.stamp);
        stamps.insert(number, response.stamp);
        let response = partner_feed.check(number).await;
        partner_feed.process(number, SystemTime::now(), &response.decision_id, "");
        once.insert(number, response.decision_id);
    }

    let mut opt_outs = BTreeSet::new();
    for number in (0..CUSTOMERS).filter(|number| opts_out(*number)) {
        let done = trio.opt_out(number % 3, &customer(number), PURPOSE).await;
        opt_outs.insert(done.event_id);
    }

    // Process all customers again. The partner feed reuses its first decision instead of checking.
    let later = || SystemTime::now() + Duration::from_secs(10);
    for number in 0..CUSTOMERS {
        let response = newsletter.check(number).await;
        if response.decision() == Decision::Allow {
            newsletter.process(number, later(), &response.decision_id, "");
        }
        if recommender.stamp_allows(&stamps[&number]).await {
            recommender.process(number, later(), "", &stamps[&number]);
        }
        partner_feed.process(number, later(), &once[&number], "");
    }
    for service in [&mut newsletter, &mut recommender, &mut partner_feed] {
        service.report().await;
    }

    let response = trio.run(1, ADA, &["violations"]);
    let response = response["violations"].as_array().unwrap();
    let mut count = 0;
    for found in response {
        assert_eq!(found["service"], "partner-feed", "{found}");
        assert_eq!(found["kind"], "AFTER_OPT_OUT", "{found}");
        assert_eq!(found["purpose"], PURPOSE);
        count += found["count"].as_u64().unwrap();
        for sample in found["samples"].as_array().unwrap() {
            let opt_out = sample["opt_out_event_id"].as_str().unwrap();
            assert!(opt_outs.contains(opt_out), "{sample}");
        }
        // Each violation is recorded as an event and has a receipt.
        let revision = found["revision"].to_string();
        let receipt = trio.run(0, ADA, &["receipt", &revision]);
        assert_eq!(receipt["dct:identifier"], found["event_id"]);
    }
    assert_eq!(count, opt_outs.len() as u64);

    // The audit export for the service contains exactly those events.
    let args = ["audit", "export", "--of-service", "partner-feed"];
    let output = trio.output(1, ADA, &args);
    assert!(output.status.success(), "{output:?}");
    let lines = String::from_utf8(output.stdout).unwrap();
    let exported = lines.lines().map(|line| {
        let event: Value = serde_json::from_str(line).unwrap();
        event["violations"]["event_id"].clone()
    });
    let exported: BTreeSet<String> = exported.map(|id| id.to_string()).collect();
    let violations = response.iter().map(|violation| violation["event_id"].to_string());
    assert_eq!(exported, violations.collect());

    // 20 of the partner feed's 120 reports were violations.
    for (name, expected) in [("newsletter", 100.0), ("recommender", 100.0), ("partner-feed", 83.33)]
    {
        // A node acknowledges a batch without violations before it commits the batch's count.
        let score = eventually("the service has a score", || async {
            trio.run(2, ADA, &["score", name])["scores"][0]["score"].as_f64()
        })
        .await;
        assert!((score - expected).abs() < 0.01, "{name}: {score}");
    }
}
