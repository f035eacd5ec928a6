//! The Postgres connector.

mod audit;
mod bitmap;
mod groups;
mod identifiers;
mod joins;
mod locks;
mod mirror;
mod script;
mod staleness;

use test_support::{
    Cluster, Node, connector::Connector, database::Database, eventually, expect, script::Guide,
};

use super::cli;

const IDS: &str = "SELECT id FROM customers ORDER BY id";
/// Part of the error that a stale mirror raises.
const STALE: &str = "are stale";

const CUSTOMERS: &str = "
    CREATE TABLE customers (id bigint PRIMARY KEY, email text);
    INSERT INTO customers VALUES (1, NULL), (2, 'grace@example.com'), (3, 'alan@example.com');
    CREATE ROLE analyst LOGIN;
    CREATE ROLE app LOGIN;
    GRANT SELECT ON customers TO analyst, app;";

/// Creates the customers and applies the connector's setup script.
fn set_up(database: &Database, nodes: &[Node], settings: &str) -> Connector {
    database.sql("postgres", CUSTOMERS);
    let connector = Connector::new(nodes, &config(database, settings));
    let script = expect(&connector.run(&["sql"]), 0);
    // The script can be applied repeatedly.
    database.sql("postgres", &script.repeat(2));
    connector
}

fn config(database: &Database, settings: &str) -> String {
    format!(
        "[postgres.people]
        url = 'postgres://sync:hunter2@127.0.0.1:{}/postgres'
        purpose = 'analytics'
        table = 'public.customers'
        columns = {{ id = 'account', email = 'email' }}
        readers = ['app']
        restricted_roles = ['analyst']
        {settings}",
        database.port
    )
}

/// Returns the IDs that the row security policy shows, or [`STALE`].
fn visible(database: &Database) -> String {
    let output = database.psql("analyst", IDS);
    if String::from_utf8_lossy(&output.stderr).contains(STALE) {
        return STALE.to_owned();
    }
    expect(&output, 0).trim_end().replace('\n', " ")
}

async fn until_visible(database: &Database, ids: &str) {
    let description = format!("the visible rows are [{ids}]");
    eventually(&description, || async { (visible(database) == ids).then_some(()) }).await;
}

/// One node, a database with the customers, and a connector that is not running.
struct Shop {
    connector: Connector,
    cluster: Cluster,
    database: Database,
}

impl Shop {
    async fn start(settings: &str) -> Option<Self> {
        let shop = Self::without_script(settings).await?;
        shop.apply();
        Some(shop)
    }

    async fn without_script(settings: &str) -> Option<Self> {
        let database = Database::start()?;
        database.sql("postgres", CUSTOMERS);
        let cluster = Cluster::start(1, &[]).await;
        Some(Self {
            connector: Connector::new(&cluster.nodes, &config(&database, settings)),
            cluster,
            database,
        })
    }

    fn configure(&mut self, settings: &str) {
        self.replace_config(&config(&self.database, settings));
    }

    fn replace_config(&mut self, config: &str) {
        self.connector = Connector::new(&self.cluster.nodes, config);
    }

    fn script(&self) -> String {
        expect(&self.connector.run(&["sql"]), 0)
    }

    fn apply(&self) {
        self.sql(&self.script());
    }

    /// Runs statements as the superuser.
    fn sql(&self, script: &str) -> String {
        self.database.sql("postgres", script)
    }

    /// Runs the connector once, and returns its JSON summary and its log.
    #[track_caller]
    fn once(&self, status: i32) -> String {
        expect(&self.connector.run(&["--once", "--output=json"]), status)
    }

    fn cli(&self, command: &str) {
        cli(&self.cluster.nodes[0], command);
    }

    fn opt_out(&self, name: &str) {
        self.cli(&format!("opt-out --email {name}@example.com --purpose analytics"));
    }

    async fn until_true(&self, query: &str) {
        eventually(query, || async { (self.sql(query) == "t").then_some(()) }).await;
    }
}

#[test]
fn postgres_guide_works() {
    let Some(database) = Database::start() else {
        return;
    };
    let port = database.port.to_string();
    Guide {
        page: "postgres.md",
        variables: &[("PGHOST", "127.0.0.1"), ("PGPORT", &port), ("PGUSER", "postgres")],
        setup: "start",
        replace: &[
            ("127.0.0.1:5432", "127.0.0.1:$PGPORT"),
            ("sleep 3", "retry sh -c 'refrain sync status | grep -w ok'"),
            ("sleep 1", "retry sh -c \"psql shop -tc 'SELECT reason FROM refrain_internal.people_decisions' | grep -c OPTED_OUT | grep -x 2\""),
        ],
        expect: &["would write 4 allowed", "ada@example.com", "grace@example.com", "(1 row)"],
        ..Guide::default()
    }
    .run();
}
