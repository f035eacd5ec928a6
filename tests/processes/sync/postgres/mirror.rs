//! Runs, events, failover and audiences.

use std::{
    fs,
    time::{Duration, Instant, SystemTime},
};

use prost_types::Timestamp;
use refrain::node::auth::Permission;
use test_support::{
    Cluster, connector::Connector, database::Database, eventually, expect, get_page, principal,
    write_secret,
};

use super::{STALE, config, set_up, until_visible, visible};
use crate::sync::{cli, start_with_principals};

#[tokio::test]
async fn mirror_follows_opt_outs_and_fails_closed() {
    let Some(database) = Database::start() else {
        return;
    };
    let mut cluster = Cluster::start(3, &[]).await;
    let mut connector = set_up(&database, &cluster.nodes, "freshness = '3s'\nrefresh = '1s'");
    assert_eq!(visible(&database), STALE);
    cli(&cluster.nodes[0], "identifiers link --email ada@example.com --id account:1");
    connector.start();
    until_visible(&database, "1 2 3").await;

    cli(&cluster.nodes[0], "opt-out --email ada@example.com --purpose analytics");
    let acknowledged = Instant::now();
    until_visible(&database, "2 3").await;
    println!("the row was hidden after {:?}", acknowledged.elapsed());
    let view = "SELECT id, opted_out FROM refrain.people ORDER BY id";
    eventually("the view flags the row", || async {
        (database.psql("app", view).stdout == b"1|t\n2|f\n3|f\n").then_some(())
    })
    .await;
    eventually("the connector is healthy", || async {
        connector.run(&["status"]).status.success().then_some(())
    })
    .await;

    // A second connector takes over when the first is killed.
    let mut standby = Connector::new(&cluster.nodes, &config(&database, "freshness = '3s'"));
    standby.start();
    standby.until_logged("waiting as a standby").await;
    connector.kill();
    standby.until_logged("checked 5 identifiers").await;
    standby.kill();

    // Without a connector, everything expires.
    cli(&cluster.nodes[0], "opt-out --email grace@example.com --all");
    until_visible(&database, STALE).await;
    connector.start();
    let first = eventually("rows are visible again", || async {
        Some(visible(&database)).filter(|ids| ids != STALE)
    });
    assert_eq!(first.await, "3");

    // The same happens without a quorum.
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    until_visible(&database, STALE).await;
    expect(&connector.run(&["status"]), 2);
    cluster.nodes[0].restart().await;
    until_visible(&database, "3").await;

    database.restart();
    database.sql("postgres", "INSERT INTO customers VALUES (4, '')");
    until_visible(&database, "3 4").await;

    // A change of the rules has no subject tokens, and affects everyone.
    cli(&cluster.nodes[0], "purpose put analytics --default-deny");
    let reasons = "SELECT DISTINCT reason FROM refrain_internal.people_decisions ORDER BY 1";
    eventually("everyone is denied", || async {
        (database.sql("sync", reasons) == "DEFAULT_DENY OPTED_OUT").then_some(())
    })
    .await;
    let node = &cluster.nodes[0];
    let metrics = eventually("the metrics include the connector", || async {
        let page = get_page(&format!("http://{}/metrics", node.client)).ok();
        page.filter(|page| page.contains("refrain_connector_healthy{connector=\"people\"} 1"))
    });
    for text in [metrics.await, connector.log(), node.log()] {
        let is_leaked = text.contains("example.com") || text.contains("hunter2");
        assert!(!is_leaked, "{text}");
    }
}

#[tokio::test]
async fn single_run_writes_only_the_difference() {
    let Some(database) = Database::start() else {
        return;
    };
    let cluster = Cluster::start(1, &[]).await;
    let connector = set_up(&database, &cluster.nodes, "freshness = '1h'");
    let run = |flag, expected: &str| {
        let output = expect(&connector.run(&[flag]), 0);
        assert!(output.contains(expected), "{output}");
    };
    run("--dry-run", "would write 5 allowed, 0 denied, 0 removed");
    assert_eq!(visible(&database), STALE);
    run("--once", "wrote 5 allowed, 0 denied, 0 removed");
    run("--once", "wrote 0 allowed, 0 denied, 0 removed");

    // New rows and changed addresses are hidden until they have been checked.
    database.sql(
        "postgres",
        r#"UPDATE customers SET email = 'new@example.com' WHERE id = 2;
        INSERT INTO customers VALUES (4, 'o''%s%@example.com'), (5, E'"a\n\\.\n''); --'),
            (6, repeat('x', 9000));"#,
    );
    assert_eq!(visible(&database), "1 3");
    run("--once", "(2 invalid); wrote 5 allowed, 1 denied, 1 removed");
    run("--once", "`IDENTIFIER_INVALID` in `refrain_internal.people_decisions`");
    assert_eq!(visible(&database), "1 2 3 4");

    // A full run reverts manual changes.
    cli(&cluster.nodes[0], "opt-out --email o'%s%@example.com --all");
    database.sql("postgres", "UPDATE refrain_internal.people_decisions SET allowed = true");
    run("--once", "wrote 0 allowed, 2 denied, 0 removed");
    assert_eq!(visible(&database), "1 2 3");
}

#[tokio::test]
async fn mirror_follows_parent_imports_and_expiring_consent() {
    let Some(database) = Database::start() else {
        return;
    };
    let cluster = Cluster::start(1, &[]).await;
    let run = |command: &str| cli(&cluster.nodes[0], command);
    run("namespace add company");
    run("namespace add brand");
    run("namespace configure brand --parent company");
    // No run follows the first, so only events and the expiry can change the table.
    let settings = "namespace = 'brand'\nrefresh = '1h'";
    let mut connector = set_up(&database, &cluster.nodes, settings);
    connector.start();
    until_visible(&database, "1 2 3").await;

    let list = connector.path("list.csv");
    fs::write(&list, "email\nGrace@example.com\n").unwrap();
    run(&format!("import {} --purpose analytics --namespace company", list.display()));
    until_visible(&database, "1 3").await;

    run("opt-out --email alan@example.com --purpose analytics --namespace company");
    until_visible(&database, "1").await;

    let almost_a_day_ago = SystemTime::now() - Duration::from_secs(86_400 - 3);
    run(&format!(
        "opt-in --id account:1 --purpose analytics --namespace brand --evidence form \
         --valid-for 1 --said-at {}",
        Timestamp::from(almost_a_day_ago)
    ));
    until_visible(&database, "").await;
    assert!(!connector.log().contains("checking all identifiers again"));
}

#[tokio::test]
async fn mirror_needs_a_full_watch_grant_and_survives_a_rate_limit() {
    let Some(database) = Database::start() else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let grant = |name| principal(name, &[Permission::Check, Permission::Watch]);
    let principals = grant("wide")
        + "[principal.limits]\nitems_per_second = 1000\n"
        + &grant("narrow")
        + "purposes = ['analytics']";
    let node = start_with_principals(&dir, &principals).await;
    let connector = set_up(&database, std::slice::from_ref(&node), "");
    let run = |token, status| {
        write_secret(&connector.path("token"), token);
        expect(&connector.run(&["--once", "--token-file=token", "--timeout=3s"]), status)
    };
    assert!(run("narrow", 77).contains("watch"));
    assert_eq!(visible(&database), STALE);
    // These rows exceed what the rate limit admits within the timeout.
    database.sql("postgres", "INSERT INTO customers SELECT generate_series(4, 6000)");
    assert!(run("wide", 0).contains("wrote 6,002 allowed"));
}

#[tokio::test]
async fn query_error_does_not_reveal_a_value() {
    let Some(database) = Database::start() else {
        return;
    };
    let cluster = Cluster::start(1, &[]).await;
    let query = "query = 'SELECT email::int AS id, email FROM customers'";
    let connector = set_up(&database, &cluster.nodes, query);
    let output = expect(&connector.run(&["--once"]), 1);
    assert!(output.contains("SQLSTATE 22P02") && !output.contains("grace"), "{output}");
}

#[tokio::test]
async fn file_audience_is_mirrored_over_verified_tls() {
    let Some(database) = Database::start() else {
        return;
    };
    let cluster = Cluster::start(1, &[]).await;
    let connector = set_up(&database, &cluster.nodes, "file = 'list.csv'\nca_file = 'ca.pem'");
    fs::write(connector.path("list.csv"), "email\ngrace@example.com\nn/a@\n").unwrap();
    let generate = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (server, other) = (generate(), generate());
    let run = |ca: &rcgen::Certificate, status, expected: &str| {
        fs::write(connector.path("ca.pem"), ca.pem()).unwrap();
        let output = expect(&connector.run(&["--once"]), status);
        assert!(output.contains(expected), "{output}");
    };
    run(&server.cert, 1, "server does not support TLS");
    database.write_secret("server.crt", &server.cert.pem());
    database.write_secret("server.key", &server.signing_key.serialize_pem());
    database.configure("ssl = on");
    database.restart();
    run(&other.cert, 1, "invalid peer certificate");
    run(&server.cert, 0, "(1 invalid); wrote 1 allowed");
}

#[tokio::test]
async fn stranded_lock_is_reported_with_its_holder() {
    let Some(database) = Database::start() else {
        return;
    };
    let cluster = Cluster::start(1, &[]).await;
    let mut connector = set_up(&database, &cluster.nodes, "");
    let mut holder = database.session("postgres");
    let table = "'refrain_internal.people_decisions'::regclass::oid::int";
    holder.run(&format!("SELECT pg_advisory_lock(x'72656672'::int, {table})"));
    let pid = holder.run("SELECT pg_backend_pid()");
    let advice = format!("SELECT pg_terminate_backend({})", pid.trim());
    connector.start();
    connector.until_logged(&advice).await;
    eventually("the status names the holder", || async {
        let status = connector.run(&["status"]);
        let is_named = String::from_utf8_lossy(&status.stdout).contains(&advice);
        (is_named && !status.status.success()).then_some(())
    })
    .await;
    let doctor = || cluster.nodes[0].run(&["doctor"]);
    let printed = expect(&doctor(), 2);
    assert!(
        printed.contains("connector `people` is failing") && printed.contains(&advice),
        "{printed}"
    );
    database.sql("postgres", &advice);
    until_visible(&database, "1 2 3").await;
    eventually("doctor passes", || async { doctor().status.success().then_some(()) }).await;
}

#[tokio::test]
async fn query_is_read_only_without_a_read_only_session() {
    let Some(database) = Database::start() else {
        return;
    };
    let cluster = Cluster::start(1, &[]).await;
    let query = "query = \"SELECT id, email FROM customers \
                 WHERE current_setting('transaction_read_only')::bool \
                 AND NOT current_setting('default_transaction_read_only')::bool\"";
    let connector = set_up(&database, &cluster.nodes, query);
    let output = expect(&connector.run(&["--once"]), 0);
    assert!(output.contains("wrote ") && !output.contains("wrote 0 allowed"), "{output}");
}
