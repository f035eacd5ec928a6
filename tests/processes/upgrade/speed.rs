//! Check throughput compared with the previous release, and by identifier type.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use refrain::proto::v1::{
    Identifier, SetOptOutRequest, identifier::Form,
    preference_service_client::PreferenceServiceClient,
};
use test_support::{Cluster, binary, builders::email, channel, expect};

use super::previous;
use crate::load::checks_per_second;

const ROUNDS: usize = 7;
const ROUND_DURATION: Duration = Duration::from_secs(3);

fn person() -> Vec<Identifier> {
    let value = |kind: &str, value: &str| Identifier {
        r#type: kind.to_owned(),
        form: Some(Form::Value(value.to_owned())),
    };
    let (phone, account) = (value("phone", "+442079460000"), value("account", "4711"));
    vec![email("ada@example.com"), phone, account]
}

/// Starts a cluster in which one person with three identifiers has opted out.
async fn start(program: &Path, size: usize) -> Cluster {
    let cluster = Cluster::start_as(program, size, &[]).await;
    let mut client = PreferenceServiceClient::new(channel(&cluster.nodes[0].client).unwrap());
    let request = SetOptOutRequest {
        identifiers: person(),
        purposes: vec!["analytics".to_owned()],
        ..SetOptOutRequest::default()
    };
    client.set_opt_out(request).await.unwrap();
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "benchmark: takes minutes and needs a release build on an idle machine"]
async fn check_cost_relative_to_previous_release() {
    for (size, identifiers) in [(1, 1), (1, 3), (3, 1), (3, 3)] {
        let before = start(&previous(), size).await;
        let now = start(binary(), size).await;
        let leaders = (before.leader().await, now.leader().await);
        let person = &person()[..identifiers];
        let mut ratios = Vec::new();
        for _ in 0..ROUNDS {
            let then = checks_per_second(&before.nodes[leaders.0], person, ROUND_DURATION).await;
            let today = checks_per_second(&now.nodes[leaders.1], person, ROUND_DURATION).await;
            ratios.push(today / then);
        }
        let label = format!("nodes: {size}, identifiers: {identifiers}");
        print_ratios(&label, "the previous release", ratios);
    }
}

fn print_ratios(label: &str, other: &str, mut ratios: Vec<f64>) {
    ratios.sort_by(f64::total_cmp);
    let (median, min, max) = (ratios[ROUNDS / 2], ratios[0], ratios[ROUNDS - 1]);
    println!("{label}: check throughput is {median:.2} relative to {other} ({min:.2} to {max:.2})");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "benchmark: takes minutes and needs a release build on an idle machine"]
async fn check_cost_with_phone_number_and_list() {
    let without = start(binary(), 1).await;
    let with = start(binary(), 1).await;
    let dir = tempfile::tempdir().unwrap();
    let list = dir.path().join("list.csv");
    std::fs::write(&list, "email\neve@example.com\n").unwrap();
    let import = Command::new(binary())
        .arg("import")
        .arg(list)
        .args(["--purpose", "sale"])
        .env("REFRAIN_ENDPOINT", format!("http://{}", with.nodes[0].client))
        .output()
        .unwrap();
    expect(&import, 0);
    let person = person();
    let (by_email, by_phone) = (&person[..1], &person[1..2]);
    let mut ratios = [const { Vec::new() }; 3];
    for _ in 0..ROUNDS {
        let usual = checks_per_second(&without.nodes[0], by_email, ROUND_DURATION).await;
        let others = [
            checks_per_second(&without.nodes[0], by_phone, ROUND_DURATION).await,
            checks_per_second(&with.nodes[0], by_email, ROUND_DURATION).await,
            checks_per_second(&with.nodes[0], by_phone, ROUND_DURATION).await,
        ];
        for (ratios, one) in ratios.iter_mut().zip(others) {
            ratios.push(one / usual);
        }
    }
    let labels = ["phone number", "email address, with a list", "phone number, with a list"];
    for (label, ratios) in labels.into_iter().zip(ratios) {
        print_ratios(label, "an email address without a list", ratios);
    }
}
