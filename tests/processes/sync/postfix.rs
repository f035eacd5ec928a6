//! The Postfix policy service.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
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
