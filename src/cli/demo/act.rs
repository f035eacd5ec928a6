//! The steps of the demonstration, in order; each fails as soon as a promise is broken.

use std::{
    cell::RefCell,
    io::Cursor,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use refrain::{
    client::{Client, identifier},
    proto::v1::{AddRequest, Evidence, ImportHeader, Processing, SetOptInRequest},
};
use refrain_table::{Asked, Table};

use super::{
    PATIENCE, client_of,
    load::{self, Load, PURPOSE, Shown, VISITOR, question, stop_mailing},
    node::Node,
    services,
    story::Story,
};
use crate::cli::{
    import::{report::Report, rows},
    preferences::check::decided,
    program::{Failure, grouped, span},
};

/// The list that ships with the program.
const LIST: &[u8] = include_bytes!("../../../examples/suppression-list.csv");

const LISTED: &str = "grace@example.com";

const BEFORE_THE_KILL: Duration = Duration::from_secs(1);

const AFTER_THE_GAP: Duration = Duration::from_secs(1);

/// Returns how many rows were imported, and what was seen while the leader was killed.
pub async fn play(nodes: &mut [Node], story: &Story<'_>) -> Result<(u64, Shown), Failure> {
    story.chapter("Opting out")?;
    let imported = import(nodes, story).await?;
    let permitted = preferences(nodes, story).await?;
    let opted_out = Instant::now();

    story.chapter("The leader dies")?;
    let shown = fail_over(nodes, story).await?;

    story.chapter("A service doesn't ask")?;
    let task = story.task("old-crm sends a mail");
    services::report(
        &client_of(nodes.iter()).build()?,
        permitted,
        opted_out.into(),
    )
    .await?;
    task.done(
        format!("old-crm reports a mail to {VISITOR}"),
        "a violation, on record",
    )?;
    Ok((imported, shown))
}

pub async fn start(nodes: &mut [Node], story: &Story<'_>) -> Result<(), Failure> {
    let task = story.task("starting three nodes");
    for node in nodes.iter_mut() {
        node.start()?;
    }
    for node in nodes.iter_mut() {
        node.listening().await?;
    }
    let addresses: Vec<&str> = nodes.iter().map(|it| it.client.as_str()).collect();
    task.done("three nodes started", addresses.join("  "))
}

pub async fn form(nodes: &[Node], story: &Story<'_>) -> Result<(), Failure> {
    let task = story.task("forming a cluster");
    let client = client_of(&nodes[..1]).build()?;
    let ends = Instant::now() + PATIENCE;
    loop {
        match client.cluster_init().await {
            Ok(_) => break,
            // An attempt whose answer was lost.
            Err(error) if error.reason() == "CLUSTER_ALREADY_INITIALISED" => break,
            Err(error) if error.is_temporary() && Instant::now() < ends => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
    for node in &nodes[1..] {
        let mut progress = client.cluster_add(AddRequest {
            peer_address: node.peer.clone(),
            learner: false,
        });
        while let Some(news) = progress.next().await {
            let stage = news?.stage;
            task.now(format!("forming a cluster: node {} {stage}", node.number));
        }
    }
    let status = client.cluster_status().await?;
    task.done("cluster formed", format!("id {}", status.cluster_id))
}

async fn import(nodes: &[Node], story: &Story<'_>) -> Result<u64, Failure> {
    let task = story.task("importing hashed e-mail addresses");
    let client = client_of(nodes).build()?;
    let bytes = task.bar().wrap_read(Cursor::new(LIST));
    let table = Table::open(bytes, Asked::default())
        .map_err(|error| Failure::other(format!("the list that ships is broken: {error}")))?;
    let report = RefCell::new(Report::default());
    let header = ImportHeader {
        list: "suppression-list".to_owned(),
        ..Default::default()
    };
    let taken = rows::take(&client, header, table, &report, |done, _| {
        task.now(format!("importing: {} rows", grouped(done.next_row)));
    })
    .await;
    let import = taken.import?;
    let refused = report.into_inner().count();
    if refused > 0 {
        let message = format!("{refused} rows of the list were refused");
        return Err(Failure::other(message));
    }
    let (new, known) = (grouped(import.changed), grouped(import.unchanged));
    let mut detail = format!("{new} new, {known} opted out already");
    if import.skipped > 0 {
        let skipped = grouped(import.skipped);
        detail = format!("{detail}, {skipped} in steps whose first answer was lost");
    }
    let rows = grouped(import.rows);
    task.done(format!("{rows} hashed addresses imported"), detail)?;
    expect(nodes, LISTED, false).await?;
    let task = story.task("");
    task.done(
        format!("{LISTED} is on the list"),
        "DENY on all three nodes",
    )?;
    Ok(import.rows)
}

/// Returns a mail that was sent before the first opt-out.
async fn preferences(nodes: &[Node], story: &Story<'_>) -> Result<Processing, Failure> {
    let client = client_of(nodes).build()?;
    let allowed = "ALLOW on all three nodes";
    let denied = "DENY on all three nodes";

    let task = story.task("asking for somebody unknown");
    expect(nodes, VISITOR, true).await?;
    let permitted = services::newsletter(&client).await?;
    task.done(format!("{VISITOR} has said nothing yet"), allowed)?;

    let task = story.task("opting out");
    client.opt_out(stop_mailing(VISITOR)).await?;
    expect(nodes, VISITOR, false).await?;
    task.done(format!("{VISITOR} opts out"), denied)?;

    let task = story.task("opting in");
    let statement = "Ticked \"send me the newsletter\" in the demonstration.";
    let opt_in = SetOptInRequest {
        identifiers: vec![identifier::email(VISITOR)],
        purposes: vec![PURPOSE.to_owned()],
        evidence: Some(Evidence {
            statement: statement.to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    client.opt_in(opt_in).await?;
    expect(nodes, VISITOR, true).await?;
    task.done(format!("{VISITOR} opts in, with evidence"), allowed)?;

    let task = story.task("opting out again");
    client.opt_out(stop_mailing(VISITOR)).await?;
    expect(nodes, VISITOR, false).await?;
    task.done(format!("{VISITOR} opts out again"), denied)?;
    Ok(permitted)
}

async fn fail_over(nodes: &mut [Node], story: &Story<'_>) -> Result<Shown, Failure> {
    let leader = leader(nodes).await?;
    let number = nodes[leader].number;
    let survivors: Vec<&Node> = nodes.iter().filter(|it| it.number != number).collect();
    let names: Vec<String> = survivors.iter().map(|it| it.number.to_string()).collect();
    let names = names.join(" and ");

    let task = story.task("people opt out one after the other");
    // Short attempts: otherwise the gap would include the time that this client waits for the dead node.
    let writing = client_of(nodes.iter())
        .attempt_timeout(Duration::from_secs(1))
        .build()?;
    let asking = |node: &&Node| {
        client_of([*node])
            .deadline(Duration::from_millis(500))
            .build()
    };
    let checking: Vec<Client> = survivors.iter().map(asking).collect::<Result<_, _>>()?;
    let load = Load::start(&writing, checking, VISITOR);
    tokio::time::sleep(BEFORE_THE_KILL).await;
    let before = load.acknowledged();
    if before == 0 {
        let message = "no opt-out was acknowledged within a second";
        return Err(Failure::other(message));
    }
    let before = grouped(before as u64);
    task.done(
        format!("{before} opt-outs in a second, one by one"),
        format!("{VISITOR} asked for all the while"),
    )?;

    let task = story.task(format!("killing node {number}"));
    nodes[leader].kill().await?;
    let killed = Instant::now();
    // Some that were under way may still be acknowledged; only many show that writes are back.
    let enough = load.acknowledged() + 50;
    while load.acknowledged() < enough {
        if killed.elapsed() > PATIENCE {
            let message = "no write was acknowledged after the leader was killed";
            return Err(Failure::other(message));
        }
        let dead = span(killed.elapsed());
        task.now(format!("node {number}, the leader, is dead: {dead}"));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    tokio::time::sleep(AFTER_THE_GAP).await;
    let mut shown = load.stop().await;
    if let Some(error) = shown.failed.take() {
        return Err(error.into());
    }
    task.done(
        format!("node {number}, the leader, killed (SIGKILL)"),
        format!("no write for {}", span(shown.gap())),
    )?;

    let task = story.task("asking for everybody");
    if shown.allowed > 0 {
        return Err(Failure::other(format!(
            "{} checks let {VISITOR} through, who had opted out",
            shown.allowed
        )));
    }
    let total = grouped(shown.denied + shown.unanswered);
    task.done(
        format!("{VISITOR} asked for {total} times meanwhile"),
        format!("never ALLOW on nodes {names}"),
    )?;

    let task = story.task("asking for everybody who opted out meanwhile");
    let people: Vec<u64> = shown.acknowledged.iter().map(|it| it.1).collect();
    for node in nodes.iter().filter(|it| it.number != number) {
        all_denied(node, &people).await?;
    }
    let count = grouped(people.len() as u64);
    task.done(
        format!("all {count} acknowledged opt-outs are there"),
        format!("DENY on nodes {names}"),
    )?;

    let task = story.task(format!("starting node {number} again"));
    nodes[leader].start()?;
    nodes[leader].listening().await?;
    all_denied(&nodes[leader], &people).await?;
    expect(nodes, VISITOR, false).await?;
    task.done(
        format!("node {number} started again and caught up"),
        "DENY on all three nodes",
    )?;
    Ok(shown)
}

async fn leader(nodes: &[Node]) -> Result<usize, Failure> {
    let client = client_of(nodes).build()?;
    let ends = Instant::now() + PATIENCE;
    loop {
        let status = client.cluster_status().await?;
        let mut members = status.members.into_iter();
        let leads = members.find(|it| it.node_id == status.leader_id);
        let at = leads.and_then(|it| {
            nodes
                .iter()
                .position(|node| node.client == it.client_address)
        });
        match at {
            Some(at) => return Ok(at),
            None if Instant::now() < ends => tokio::time::sleep(Duration::from_millis(50)).await,
            None => return Err(Failure::other("the cluster names no leader")),
        }
    }
}

async fn expect(nodes: &[Node], who: &str, allow: bool) -> Result<(), Failure> {
    for node in nodes {
        let client = client_of([node]).build()?;
        let (allowed, _) = decided(client.check(question(who)).await)?;
        if allowed != allow {
            let wrong = if allowed { "ALLOW" } else { "DENY" };
            let message = format!("node {} says {wrong} for {who}", node.number);
            return Err(Failure::other(message));
        }
    }
    Ok(())
}

/// Asks a node for everybody who opted out under load.
async fn all_denied(node: &Node, people: &[u64]) -> Result<(), Failure> {
    let client = client_of([node]).build()?;
    for some in people.chunks(1_000) {
        let questions = some.iter().map(|&number| question(&load::address(number)));
        for answer in client.batch_check(questions.collect()).await {
            if decided(answer)?.0 {
                let message = format!("node {} lost an acknowledged opt-out", node.number);
                return Err(Failure::other(message));
            }
        }
    }
    Ok(())
}
