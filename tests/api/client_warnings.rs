//! The reports of mistakes in identifiers by the Rust client and the CLI.

use std::{process::Output, sync::mpsc};

use refrain::{
    client::{Client, ClientBuilder, TaggedRow},
    proto::v1::{self, Identifier},
};
use test_support::{
    TEST_TIMEOUT, assert_contains,
    builders::{email, evidence, value},
    expect,
};

use super::support::Node;

fn builder(node: &Node) -> ClientBuilder {
    Client::builder().endpoint(node.running.client_address.to_string()).deadline(TEST_TIMEOUT)
}

async fn cli(node: &Node, command: &str) -> Output {
    let (address, command) = (node.running.client_address.to_string(), command.to_owned());
    let run = move || test_support::refrain(&address, &command.split(' ').collect::<Vec<_>>());
    tokio::task::spawn_blocking(run).await.unwrap()
}

async fn call(client: &Client, name: &str, identifiers: Vec<Identifier>) {
    let (purpose, purposes) = ("sale".to_owned(), vec!["sale".to_owned()]);
    let template = v1::CheckRequest { purpose: purpose.clone(), ..Default::default() };
    macro_rules! send {
        ($method:ident, $request:ident { $($fields:tt)* }) => {
            drop(client.$method(v1::$request { $($fields)*, ..Default::default() }).await.unwrap())
        };
    }
    let row = v1::ImportRow {
        identifiers: identifiers.clone(),
        purposes: purposes.clone(),
        expressed_at: None,
    };
    match name {
        "check" => send!(check, CheckRequest { identifiers, purpose }),
        "batch" => {
            drop(client.batch_check(vec![v1::CheckRequest { identifiers, ..template }]).await);
        }
        "encoded" => {
            let mut batch = client.batch_from_template(template);
            batch.push(&identifiers);
            client.check_each(batch, |_| Ok(())).await.unwrap();
        }
        "audience" => send!(check_audience, CheckAudienceRequest { identifiers, purpose }),
        "get" => send!(preferences, GetPreferencesRequest { identifiers }),
        "link" => send!(link_identifiers, LinkIdentifiersRequest { identifiers }),
        "opt-in" => send!(
            opt_in,
            SetOptInRequest { identifiers, purposes, evidence: Some(evidence("yes")) }
        ),
        "opt-out" => send!(opt_out, SetOptOutRequest { identifiers, purposes }),
        "set" => send!(set_preferences, SetPreferencesRequest { identifiers, opt_out: purposes }),
        "signal" => send!(
            report_signal,
            ReportSignalRequest { identifiers, signal: v1::Signal::Gpc.into() }
        ),
        "append" => {
            send!(
                append_opt_outs,
                AppendOptOutsRequest { list: "crm".to_owned(), rows: vec![row] }
            );
        }
        "import" => {
            let rows = futures::stream::iter([TaggedRow { tag: 1, row }]);
            client.import(v1::ImportHeader::default(), rows, |_| {}).await.unwrap();
        }
        _ => unreachable!(),
    }
}

#[tokio::test]
async fn every_call_reports_a_warning_once() {
    let node = Node::start().await;
    let names = "check batch encoded audience get link opt-in opt-out set signal append import";
    for name in names.split(' ') {
        let (sender, warnings) = mpsc::channel();
        let builder =
            builder(&node).on_warning(move |warning| sender.send(warning.reason.clone()).unwrap());
        let client = builder.build().unwrap();
        for _ in 0..2 {
            let person =
                vec![email("ada@example.com"), email("ada@example.org"), value("account", "null")];
            Box::pin(call(&client, name, person)).await;
        }
        assert_eq!(warnings.try_iter().collect::<Vec<_>>(), ["VALUE_PLACEHOLDER"], "{name}");
    }
}

#[tokio::test]
async fn default_handler_logs_through_tracing() {
    let node = Node::start().await;
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap());
    let _guard = tracing::subscriber::set_default(subscriber.finish());
    let client = builder(&node).build().unwrap();
    Box::pin(call(&client, "check", vec![value("account", "null")])).await;
    let log = std::fs::read_to_string(log).unwrap();
    assert_contains(&log, &["WARN", "refrain_client", "VALUE_PLACEHOLDER"]);
}

#[tokio::test]
async fn cli_prints_one_warning_in_its_output_format() {
    let node = Node::start().await;
    for command in ["check --purpose sale", "preferences", "opt-out --all"] {
        let output = cli(&node, &format!("{command} --id account:null")).await;
        assert_eq!(expect(&output, 0).matches("VALUE_PLACEHOLDER").count(), 1);
        assert!(output.stderr.starts_with(b"warning: "), "{command}");
    }
    let output = cli(&node, "check --purpose sale --id account:null -o json").await;
    expect(&output, 3);
    let printed: serde_json::Value = serde_json::from_slice(&output.stderr).unwrap();
    assert_eq!(printed["warning"]["reason"], "VALUE_PLACEHOLDER");
}

#[tokio::test]
async fn opt_out_with_too_many_identifiers_names_the_recorded_ones() {
    let node = Node::start().await;
    let request = v1::SetOptOutRequest {
        identifiers: (1..=17).map(|number| value("member", &number.to_string())).collect(),
        purposes: vec!["sale".to_owned()],
        ..Default::default()
    };
    let client = builder(&node).build().unwrap();
    let error = client.opt_out(request).await.unwrap_err();
    assert_eq!(error.recorded_identifiers(), (1..=16).collect::<Vec<_>>());

    let flags: Vec<_> = (1..=17).map(|number| format!("--id=device:{number}")).collect();
    let output = cli(&node, &format!("opt-out --purpose sale {}", flags.join(" "))).await;
    assert_contains(&expect(&output, 65), &[error.message(), "numbered by flag"]);
    expect(&cli(&node, "check --purpose sale --id device:16").await, 3);
    expect(&cli(&node, "check --purpose sale --id device:17").await, 0);
}
