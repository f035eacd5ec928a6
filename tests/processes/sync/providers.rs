//! The parts of the provider connectors that need this suite's harness. `tests/providers` has the
//! rest.

use test_support::{
    Node, connector::Connector, database::Database, expect, script::Guide, write_secret,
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
        cli(
            &node,
            &format!("opt-out --all --email {person}@example.com"),
        );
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

#[test]
fn generic_webhook_guide_works() {
    Guide {
        page: "providers/webhook.md",
        setup: "start",
        replace: &[
            ("sleep 1", "retry bash -c ': < /dev/tcp/127.0.0.1/7411'"),
            ("# DENY", "|| true"),
        ],
        expect: &["OK", "DENY"],
        ..Guide::default()
    }
    .run();
}
