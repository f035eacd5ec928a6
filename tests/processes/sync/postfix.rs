//! The Postfix policy service.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    time::{Duration, Instant},
};

use refrain::node::auth::Permission;
use test_support::{
    Cluster, Node, TEST_TIMEOUT, connector::Connector, eventually, free_port, gated::Gated,
    principal, script::Guide, write_secret,
};

use super::{cli, mail_server::MailServer, start_with_principals};

const ADA: &str = "ada@example.com";
const GRACE: &str = "grace@example.com";
const NEWS: &str = "news@shop.example";
const RESET: &str = "reset@shop.example";

#[tokio::test]
async fn postfix_rejects_opted_out_recipient_and_defers_without_a_decision() {
    let port = free_port();
    let Some(server) = MailServer::start(port).await else {
        return;
    };
    let mut cluster = Cluster::start(3, &[]).await;
    let config = format!(
        "[postfix.mail]
        listen = '127.0.0.1:{port}'
        purpose = 'marketing.email'
        rules = [
            {{ sender = '{RESET}', purpose = 'service.account', essential = true }},
            {{ sender = '@mislabeled.example', purpose = 'marketing.email', essential = true }},
        ]"
    );
    let mut connector = Connector::new(&cluster.nodes, &config);
    connector.start();
    connector.until_logged("listening").await;
    assert_eq!(server.send(NEWS, &[ADA, GRACE]), [250, 250]);

    cli(&cluster.nodes[0], "opt-out --email ada@example.com --all");
    assert_eq!(server.send(NEWS, &[ADA, GRACE]), [554, 250]);
    assert_eq!(server.send(NEWS, &["\"Ada\"@Example.com."]), [554]);
    assert_eq!(server.send(NEWS, &["\"Ada L\"@example.com"]), [554]);
    assert_eq!(server.send(RESET, &[ADA]), [250]);
    assert_eq!(server.send("news@mislabeled.example", &[ADA]), [554]);

    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    assert_eq!(server.send(NEWS, &[ADA, GRACE]), [450, 450]);
    assert_eq!(server.send(RESET, &[ADA]), [250]);
    cluster.nodes[0].restart().await;
    let recovers = async || {
        eventually("mail is accepted again", || async {
            let codes = server.send(NEWS, &[ADA, GRACE]);
            assert_ne!(codes[0], 250);
            (codes == [554, 250]).then_some(())
        })
        .await;
    };
    recovers().await;

    let log = connector.log();
    assert!(!log.contains("example.com"), "{log}");
    connector.kill();
    assert_eq!(server.send(NEWS, &[ADA]), [451]);
    connector.start();
    recovers().await;
}

/// Starts Postfix as in the guide, with a policy service and a node on which Ada has opted out.
async fn start_from_guide(setup: &str) -> Option<(MailServer, Cluster, Connector)> {
    let cluster = Cluster::start(1, &[]).await;
    cli(&cluster.nodes[0], "opt-out --email ada@example.com --all");
    let rules = format!(
        "postfix.mail.rules = [
            {{ sender = '{RESET}', purpose = 'service.account', essential = true }},
        ]"
    );
    let (connector, address) = start_service(&cluster.nodes, &rules).await;
    let port = address.rsplit_once(':').unwrap().1.parse().unwrap();
    let server = MailServer::start_from_guide(port, setup).await?;
    Some((server, cluster, connector))
}

#[tokio::test]
async fn many_opted_out_recipients_do_not_abort_the_mail() {
    let Some((server, _cluster, _connector)) = start_from_guide("").await else {
        return;
    };
    let mut recipients = vec![ADA; 1_000];
    recipients.push(GRACE);
    let codes = server.send(NEWS, &recipients);
    assert_eq!(codes[..1_000], [554; 1_000]);
    assert_eq!(codes[1_000], 250);
}

#[tokio::test]
async fn client_without_login_cannot_detect_opt_outs() {
    // Relay control alone would accept Grace, because her domain is a relay destination.
    let setup = "postconf mynetworks=127.0.0.2 relay_domains=example.com";
    let Some((server, _cluster, _connector)) = start_from_guide(setup).await else {
        return;
    };
    assert_eq!(server.send(NEWS, &[ADA, GRACE]), [554, 554]);
}

#[tokio::test]
async fn sendmail_and_rewritten_recipients_are_checked() {
    let setup = "postconf mydestination=mail.shop.example smtpd_delay_reject=no \
        'alias_maps = inline:{staff=ada@example.com}' \
        'virtual_alias_maps = inline:{virtual@example.com=ada@example.com}' \
        'recipient_canonical_maps = inline:{old@example.com=ada@example.com}' \
        'recipient_bcc_maps = inline:{team@example.com=ada@example.com}'";
    let Some((server, _cluster, _connector)) = start_from_guide(setup).await else {
        return;
    };
    // The bounce to the sender shows that the second check has rejected Ada.
    for to in ["staff@mail.shop.example", "virtual@example.com", "old@example.com"] {
        assert_eq!(server.submit(NEWS, &[to]), [250]);
        server.expect_delivered(&[NEWS]);
        assert_eq!(server.submit("reset+42@shop.example", &[to]), [250]);
        server.expect_delivered(&[ADA]);
    }
    // Postfix sends no bounce for a BCC recipient.
    assert_eq!(server.send(NEWS, &["team@example.com"]), [250]);
    server.sendmail(NEWS, "ada@example.com grace@example.com");
    server.expect_delivered(&[GRACE, NEWS]);
    server.sendmail(RESET, ADA);
    server.expect_delivered(&[ADA]);
    // A bounce reaches a sender who has opted out.
    server.sendmail(ADA, "old@example.com");
    server.expect_delivered(&[ADA]);
}

#[tokio::test]
async fn known_outage_defers_immediately_and_passes_essential_mail() {
    let Some((server, mut cluster, connector)) = start_from_guide("").await else {
        return;
    };
    cluster.nodes[0].kill();
    connector.until_logged("error").await;
    let started = Instant::now();
    assert_eq!(server.send(NEWS, &[GRACE; 30]), [450; 30]);
    // Waiting for each check's timeout would add up to 60 seconds.
    assert!(started.elapsed() < Duration::from_secs(20));
    assert_eq!(server.send(RESET, &[ADA]), [250]);
    cluster.nodes[0].restart().await;
    connector.until_logged("recovered").await;
    assert_eq!(server.send(NEWS, &[ADA, GRACE]), [554, 250]);
}

/// Sends a policy request for `recipient`.
fn ask(mut socket: &TcpStream, recipient: &str) {
    let request = "request=smtpd_access_policy\nprotocol_state=RCPT\nrecipient=";
    write!(socket, "{request}{recipient}\n\n").unwrap();
}

/// Reads a response and returns the first word of its action.
fn action(socket: &TcpStream) -> String {
    socket.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    let lines = BufReader::new(socket).lines().take(2);
    let response: String = lines.map(Result::unwrap).collect();
    response.split([' ', '=']).nth(1).unwrap().to_owned()
}

/// Starts a policy service on a free port and returns its address.
async fn start_service(nodes: &[Node], settings: &str) -> (Connector, String) {
    let config = format!(
        "{settings}
        postfix.mail.listen = '127.0.0.1:0'
        postfix.mail.purpose = 'marketing.email'"
    );
    let mut connector = Connector::new(nodes, &config);
    connector.start();
    connector.until_logged("listening on ").await;
    let log = connector.log();
    let (_, rest) = log.split_once("listening on ").unwrap();
    let address = rest.lines().next().unwrap().to_owned();
    (connector, address)
}

#[tokio::test]
async fn idle_connection_is_closed_to_admit_a_waiting_one() {
    let cluster = Cluster::start(1, &[]).await;
    let settings = "postfix.mail.max_connections = 1\npostfix.mail.idle_timeout = '2s'";
    let (_connector, address) = start_service(&cluster.nodes, settings).await;
    let mut idle = TcpStream::connect(&address).unwrap();
    let waiting = TcpStream::connect(&address).unwrap();
    ask(&waiting, ADA);
    assert_eq!(action(&waiting), "DUNNO");
    idle.set_nonblocking(true).unwrap();
    assert_eq!(idle.read(&mut [0]).unwrap(), 0);
}

#[tokio::test]
async fn rule_that_cannot_be_verified_does_not_exempt_later_rules() {
    let dir = tempfile::tempdir().unwrap();
    let principals = principal("mail", &[Permission::Check]) + "purposes = ['marketing']";
    let node = start_with_principals(&dir, &principals).await;
    write_secret(&dir.path().join("token"), "mail");
    let settings = format!(
        "cluster.token_file = '{}/token'
        postfix.mail.rules = [
            {{ port = 1, purpose = 'service.account', essential = true }},
            {{ sender = '<>', purpose = 'marketing.email', essential = true }},
        ]",
        dir.path().display()
    );
    let (_connector, address) = start_service(std::slice::from_ref(&node), &settings).await;
    let socket = TcpStream::connect(address).unwrap();
    // An invalid address passes only if it is not checked.
    ask(&socket, "@");
    assert_eq!(action(&socket), "REJECT");
}

#[tokio::test]
async fn gate_answers_until_its_lease_expires() {
    let mut gated = Gated::start(1).await;
    let node = &gated.cluster.nodes[0];
    let ca = gated.flags()[1].replace("--ca-file=", "");
    let settings = format!(
        "cluster = {{ endpoints = ['https://{}'], ca_file = '{ca}' }}\npostfix.mail.gate = true",
        node.client
    );
    let (_connector, address) = start_service(&[], &settings).await;
    assert!(cli(node, "gates").contains("refrain-sync"));
    let socket = TcpStream::connect(address).unwrap();
    let decide = |recipient| {
        ask(&socket, recipient);
        action(&socket)
    };
    assert_eq!(decide(ADA), "DUNNO");
    cli(node, "opt-out --email ada@example.com --all");
    assert_eq!(decide(ADA), "REJECT");
    assert_eq!(decide("o'%s%@example.com"), "DUNNO");
    gated.cluster.nodes[0].kill();
    eventually("mail is deferred", || async {
        assert_ne!(decide(ADA), "DUNNO");
        (decide(GRACE) == "DEFER_IF_PERMIT").then_some(())
    })
    .await;
}

#[test]
fn postfix_guide_works() {
    Guide {
        page: "postfix.md",
        setup: "start",
        skip: &[("postconf", "changes the system's Postfix")],
        replace: &[("sleep 1", "retry bash -c ': < /dev/tcp/127.0.0.1/7410'")],
        expect: &["action=DUNNO", "action=REJECT", "action=DUNNO"],
        ..Guide::default()
    }
    .run();
}

#[tokio::test]
async fn undeclared_type_defers_mail_until_it_is_declared() {
    let cluster = Cluster::start(1, &[]).await;
    let declare = "namespace configure default --identifier-types phone";
    cli(&cluster.nodes[0], declare);
    let (connector, address) = start_service(&cluster.nodes, "").await;
    let socket = TcpStream::connect(address).unwrap();
    ask(&socket, GRACE);
    assert_eq!(action(&socket), "DEFER_IF_PERMIT");
    connector.until_logged("IDENTIFIER_TYPE_UNDECLARED").await;
    cli(&cluster.nodes[0], &format!("{declare},email"));
    ask(&socket, GRACE);
    assert_eq!(action(&socket), "DUNNO");
    connector.until_logged("recovered").await;
}

#[tokio::test]
async fn recipient_with_a_warning_passes_and_is_counted() {
    let cluster = Cluster::start(1, &[]).await;
    cli(&cluster.nodes[0], &format!("opt-out --all --id emial:{ADA}"));
    let (connector, address) = start_service(&cluster.nodes, "").await;
    let socket = TcpStream::connect(address).unwrap();
    ask(&socket, GRACE);
    assert_eq!(action(&socket), "DUNNO");
    connector.until_logged("1 recipients passed with a warning").await;
}
