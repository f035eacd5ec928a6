//! Steps of the demo scenario. Each step fails as soon as the cluster violates a guarantee.

use std::{
    cell::RefCell,
    io::Cursor,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use refrain_cli_bulk::import::{report::RowReport, rows};
use refrain_cli_client::{CommandError, format_duration, group_digits};
use refrain_client::{Client, Error, identifier};
use refrain_lists::{Input, Mapping, Table};
use refrain_proto::v1::{
    AddRequest, ConfigureNamespaceRequest, Evidence, ImportHeader, NamespaceSettings, Processing,
    SetOptInRequest,
};

use super::{
    DEMO_TIMEOUT, client_builder,
    load::{self, Load, LoadResults, PURPOSE, VISITOR, check_request, opt_out_request},
    node::DemoNode,
    reporter::DemoReporter,
    services,
};
use crate::preferences::check::split_decision;

/// Sample suppression list embedded in the binary.
const SAMPLE_LIST: &[u8] = include_bytes!("suppression-list.csv");

const LISTED_EMAIL: &str = "grace@example.com";

const LOAD_BEFORE_KILL: Duration = Duration::from_secs(1);

const LOAD_AFTER_RECOVERY: Duration = Duration::from_secs(1);

/// Runs the scenario. Returns the number of imported rows and the results of the failover load
/// test.
pub async fn run(
    nodes: &mut [DemoNode],
    reporter: &DemoReporter<'_>,
) -> Result<(u64, LoadResults), CommandError> {
    reporter.section("Opting out")?;
    let imported = import(nodes, reporter).await?;
    let permitted = preferences(nodes, reporter).await?;
    let opted_out = Instant::now();

    reporter.section("Leader failover")?;
    let results = fail_over(nodes, reporter).await?;

    reporter.section("A service skips the check")?;
    let task = reporter.task("old-crm sends an email");
    services::report(&client_builder(nodes.iter()).build()?, permitted, opted_out.into()).await?;
    task.done(
        format!("the old-crm service reports that it sent an email to {VISITOR}"),
        "violation recorded",
    )?;
    Ok((imported, results))
}

pub async fn start(
    nodes: &mut [DemoNode],
    reporter: &DemoReporter<'_>,
) -> Result<(), CommandError> {
    let task = reporter.task("starting three nodes");
    for node in nodes.iter_mut() {
        node.start()?;
    }
    for node in nodes.iter_mut() {
        node.wait_until_listening().await?;
    }
    let addresses: Vec<&str> = nodes.iter().map(|node| node.client.as_str()).collect();
    task.done("three nodes started", addresses.join("  "))
}

pub async fn form_cluster(
    nodes: &[DemoNode],
    reporter: &DemoReporter<'_>,
) -> Result<(), CommandError> {
    let task = reporter.task("forming a cluster");
    let client = client_builder(&nodes[..1]).build()?;
    let deadline = Instant::now() + DEMO_TIMEOUT;
    loop {
        match client.cluster_init().await {
            Ok(_) => break,
            // An earlier attempt succeeded, but its response was lost.
            Err(error) if error.reason() == "CLUSTER_ALREADY_INITIALISED" => break,
            Err(error) if error.is_temporary() && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
    for node in &nodes[1..] {
        let mut progress =
            client.cluster_add(AddRequest { peer_address: node.peer.clone(), learner: false });
        while let Some(update) = progress.next().await {
            let stage = update?.stage;
            task.set_message(format!("forming a cluster: node {} {stage}", node.number));
        }
    }
    declare_types(&client, "default").await?;
    let status = client.cluster_status().await?;
    task.done("cluster formed", format!("ID {}", status.cluster_id))
}

/// Declares the built-in identifier types, so that a check with a misspelled type fails.
pub async fn declare_types(client: &Client, namespace: &str) -> Result<(), Error> {
    let types = ["email", "phone", "account", "device", "ctv"];
    let request = ConfigureNamespaceRequest {
        namespace: namespace.to_owned(),
        settings: Some(NamespaceSettings {
            identifier_types: types.map(str::to_owned).into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    client.configure_namespace(request).await.map(drop)
}

async fn import(nodes: &[DemoNode], reporter: &DemoReporter<'_>) -> Result<u64, CommandError> {
    let task = reporter.task("importing hashed email addresses");
    let client = client_builder(nodes).build()?;
    let bytes = task.bar().wrap_read(Cursor::new(SAMPLE_LIST));
    let table = Table::open(Input::stream(bytes), &Mapping::default()).map_err(|error| {
        CommandError::other(format!("cannot read the built-in sample list: {error}"))
    })?;
    let report = RefCell::new(RowReport::default());
    let header = ImportHeader { list: "suppression-list".to_owned(), ..Default::default() };
    let outcome = rows::send(&client, header, 0, false, table, &report, |done, _, _| {
        task.set_message(format!("importing: {} rows", group_digits(done.next_row)));
    })
    .await;
    let import = outcome.import?;
    let rejected = report.into_inner().count();
    if rejected > 0 {
        let message = format!("{rejected} rows of the sample list were rejected");
        return Err(CommandError::other(message));
    }
    let (new, known) = (group_digits(import.changed), group_digits(import.unchanged));
    let mut detail = format!("{new} new, {known} already opted out");
    if import.skipped > 0 {
        let skipped = group_digits(import.skipped);
        detail = format!("{detail}, {skipped} already imported by an earlier attempt");
    }
    let rows = group_digits(import.rows);
    task.done(format!("{rows} hashed addresses imported"), detail)?;
    expect_decision(nodes, LISTED_EMAIL, false).await?;
    let task = reporter.task("");
    task.done(
        format!("{LISTED_EMAIL} is on the imported opt-out list"),
        "DENY on all three nodes",
    )?;
    Ok(import.rows)
}

/// Records an opt-out, an opt-in and a second opt-out for the demo's visitor. Before the first
/// opt-out, simulates sending the visitor a newsletter. Returns the processing report for that
/// newsletter.
async fn preferences(
    nodes: &[DemoNode],
    reporter: &DemoReporter<'_>,
) -> Result<Processing, CommandError> {
    let client = client_builder(nodes).build()?;
    let allowed = "ALLOW on all three nodes";
    let denied = "DENY on all three nodes";

    let task = reporter.task("checking a person with no recorded preference");
    expect_decision(nodes, VISITOR, true).await?;
    let permitted = services::newsletter(&client).await?;
    task.done(format!("{VISITOR} has no recorded preference"), allowed)?;

    let task = reporter.task("opting out");
    client.opt_out(opt_out_request(VISITOR)).await?;
    expect_decision(nodes, VISITOR, false).await?;
    task.done(format!("{VISITOR} opts out"), denied)?;

    let task = reporter.task("opting in");
    let statement = "Ticked \"send me the newsletter\" in the demonstration.";
    let opt_in = SetOptInRequest {
        identifiers: vec![identifier::email(VISITOR)],
        purposes: vec![PURPOSE.to_owned()],
        evidence: Some(Evidence { statement: statement.to_owned(), ..Default::default() }),
        ..Default::default()
    };
    client.opt_in(opt_in).await?;
    expect_decision(nodes, VISITOR, true).await?;
    task.done(format!("{VISITOR} opts in, with evidence"), allowed)?;

    let task = reporter.task("opting out again");
    client.opt_out(opt_out_request(VISITOR)).await?;
    expect_decision(nodes, VISITOR, false).await?;
    task.done(format!("{VISITOR} opts out again"), denied)?;
    Ok(permitted)
}

async fn fail_over(
    nodes: &mut [DemoNode],
    reporter: &DemoReporter<'_>,
) -> Result<LoadResults, CommandError> {
    let leader = leader(nodes).await?;
    let number = nodes[leader].number;
    let survivors: Vec<&DemoNode> = nodes.iter().filter(|node| node.number != number).collect();
    let names: Vec<String> = survivors.iter().map(|node| node.number.to_string()).collect();
    let names = names.join(" and ");

    let task = reporter.task("sending a stream of opt-outs");
    // Use a short timeout for each attempt. Otherwise, time spent waiting for the dead node would
    // inflate the measured interruption of writes.
    let writer = client_builder(nodes.iter()).attempt_timeout(Duration::from_secs(1)).build()?;
    let build_checker =
        |node: &&DemoNode| client_builder([*node]).deadline(Duration::from_millis(500)).build();
    let checkers: Vec<Client> = survivors.iter().map(build_checker).collect::<Result<_, _>>()?;
    let load = Load::start(&writer, checkers, VISITOR);
    tokio::time::sleep(LOAD_BEFORE_KILL).await;
    let before = load.acknowledged();
    if before == 0 {
        let message = "no opt-out was acknowledged within a second";
        return Err(CommandError::other(message));
    }
    let before = group_digits(before as u64);
    task.done(
        format!("{before} opt-out requests completed in one second"),
        format!("{VISITOR} checked continuously"),
    )?;

    let task = reporter.task(format!("killing node {number}"));
    nodes[leader].kill().await?;
    let killed = Instant::now();
    // A few writes that were in flight before the kill may still be acknowledged. Wait for 50 more
    // acknowledgments to be sure that the cluster is accepting new writes.
    let enough = load.acknowledged() + 50;
    while load.acknowledged() < enough {
        if killed.elapsed() > DEMO_TIMEOUT {
            let message = "no write was acknowledged after the leader was killed";
            return Err(CommandError::other(message));
        }
        let dead = format_duration(killed.elapsed());
        task.set_message(format!("killed node {number}; waiting for failover ({dead} elapsed)"));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    tokio::time::sleep(LOAD_AFTER_RECOVERY).await;
    let mut results = load.stop().await;
    if let Some(error) = results.failed.take() {
        return Err(error.into());
    }
    task.done(
        format!("leader (node {number}) killed with SIGKILL"),
        format!("writes paused for {}", format_duration(results.gap())),
    )?;

    let task = reporter.task("verifying the checks made during failover");
    if results.allowed > 0 {
        return Err(CommandError::other(format!(
            "{} checks returned ALLOW for {VISITOR} after the opt-out",
            results.allowed
        )));
    }
    let total = group_digits(results.denied + results.unanswered);
    task.done(
        format!("{VISITOR} was checked {total} times during failover"),
        format!("nodes {names} never returned ALLOW"),
    )?;

    let task = reporter.task("verifying all acknowledged opt-outs");
    let people: Vec<u64> = results.acknowledged.iter().map(|ack| ack.1).collect();
    for node in nodes.iter().filter(|node| node.number != number) {
        expect_all_denied(node, &people).await?;
    }
    let count = group_digits(people.len() as u64);
    task.done(
        format!("all {count} acknowledged opt-outs survived"),
        format!("DENY on nodes {names}"),
    )?;

    let task = reporter.task(format!("restarting node {number}"));
    nodes[leader].start()?;
    nodes[leader].wait_until_listening().await?;
    expect_all_denied(&nodes[leader], &people).await?;
    expect_decision(nodes, VISITOR, false).await?;
    task.done(format!("node {number} restarted and caught up"), "DENY on all three nodes")?;
    Ok(results)
}

async fn leader(nodes: &[DemoNode]) -> Result<usize, CommandError> {
    let client = client_builder(nodes).build()?;
    let deadline = Instant::now() + DEMO_TIMEOUT;
    loop {
        let status = client.cluster_status().await?;
        let mut members = status.members.into_iter();
        let leader_member = members.find(|member| member.node_id == status.leader_id);
        let index = leader_member
            .and_then(|member| nodes.iter().position(|node| node.client == member.client_address));
        match index {
            Some(index) => return Ok(index),
            None if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            None => return Err(CommandError::other("the cluster has no leader")),
        }
    }
}

async fn expect_decision(nodes: &[DemoNode], email: &str, allow: bool) -> Result<(), CommandError> {
    for node in nodes {
        let client = client_builder([node]).build()?;
        let (allowed, _) = split_decision(client.check(check_request(email)).await)?;
        if allowed != allow {
            let wrong = if allowed { "ALLOW" } else { "DENY" };
            let message = format!("node {} unexpectedly returned {wrong} for {email}", node.number);
            return Err(CommandError::other(message));
        }
    }
    Ok(())
}

/// Verifies that `node` enforces every opt-out that was acknowledged during the load test.
async fn expect_all_denied(node: &DemoNode, people: &[u64]) -> Result<(), CommandError> {
    let client = client_builder([node]).build()?;
    for chunk in people.chunks(1_000) {
        let requests = chunk.iter().map(|&number| check_request(&load::address(number)));
        for result in client.batch_check(requests.collect()).await {
            if split_decision(result)?.0 {
                let message = format!("node {} lost an acknowledged opt-out", node.number);
                return Err(CommandError::other(message));
            }
        }
    }
    Ok(())
}
