//! The parts of the provider connectors that need this suite's harness. `tests/providers` has the
//! rest.

use test_support::{
    Node, connector::Connector, database::Database, expect, http, script::Guide, write_secret,
};

use super::cli;

#[tokio::test]
async fn audience_is_read_from_the_first_column_of_a_query() {
    let Some(database) = Database::start() else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    for person in ["ada", "alan"] {
        cli(&node, &format!("opt-out --all --email {person}@example.com"));
    }
    let config = format!(
        "[webhook.crm]
        purpose = 'sale'
        url = 'http://127.0.0.1:{port}'
        url_secret_file = 'secret'
        audience.url = 'postgres://postgres@127.0.0.1:{port}/postgres'
        audience.query = \"VALUES ('ada@example.com', 1), ('grace@example.com', 2), (NULL, 3);\"",
        port = database.port
    );
    let connector = Connector::new(std::slice::from_ref(&node), &config);
    write_secret(&connector.path("secret"), "c2VjcmV0");
    let printed = expect(&connector.run(&["--dry-run", "--show-identifiers"]), 0);
    assert!(printed.contains("ada@example.com"), "{printed}");
    let summary = "2 identifiers (0 invalid); would import 0, would suppress 1";
    assert!(printed.contains(summary), "{printed}");
}

#[tokio::test]
async fn webhook_with_an_undeclared_type_fails_but_records_its_opt_out() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    cli(&node, "namespace configure default --identifier-types phone");
    let config = "webhooks.listen = '127.0.0.1:0'
        [webhook.crm]
        purpose = 'sale'
        webhook_secret_file = 'secret'
        time_path = 'time'
        signature_header = 'signature'";
    let mut connector = Connector::new(std::slice::from_ref(&node), config);
    write_secret(&connector.path("secret"), "secret");
    connector.start();
    connector.until_logged("listening on ").await;
    let log = connector.log();
    let (_, rest) = log.split_once("listening on ").unwrap();
    let address = rest.lines().next().unwrap();
    let body = r#"{"data":{"identifier":"ada@example.com"}}"#;
    let signature = "125ea89e83ad5acff835b4637c708a485b8dd9b5bc18efbf170d6d2ffed97697";
    let response = http::send(address, "POST", "/crm", &[("signature", signature)], body).await;
    response.assert_status(503);
    connector.until_logged("1 imports had a warning").await;
    connector.until_logged("IDENTIFIER_TYPE_UNDECLARED").await;
    cli(&node, "namespace configure default --identifier-types any");
    expect(&node.run(&["check", "--purpose=sale", "--email=ada@example.com"]), 3);
}

#[test]
fn provider_guide_works() {
    Guide {
        page: "providers.md",
        setup: "start
            echo ada@example.com > unmapped.txt
            refrain import unmapped.txt --list newsletter-unmapped --purpose marketing.email",
        skip: &[
            ("refrain sync test", "needs a provider account"),
            ("api.mailchimp.com", "needs a Mailchimp account"),
        ],
        replace: &[
            // The person must be allowed again before the webhook arrives.
            ("umask", "refrain check --email ada@example.com --purpose marketing.email; umask"),
            ("sleep 1", "retry bash -c ': < /dev/tcp/127.0.0.1/7411'"),
            ("# DENY", "|| true"),
        ],
        expect: &["ALLOW", "OK", "DENY"],
        ..Guide::default()
    }
    .run();
}
