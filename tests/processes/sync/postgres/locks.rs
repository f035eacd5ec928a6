//! Locks and timeouts in a database that is in use.

use super::Shop;

const IS_WAITING: &str = "SELECT count(*) > 0 FROM pg_locks WHERE NOT granted";

/// Blocks a run of two pages at its first write, and migrates the table in the meantime.
async fn migrate_during_run(constraint: &str) {
    let Some(mut shop) = Shop::without_script("").await else {
        return;
    };
    shop.sql(&format!(
        "TRUNCATE customers;
        ALTER TABLE customers DROP CONSTRAINT customers_pkey, ADD {constraint};
        INSERT INTO customers SELECT n, n || '@example.com' FROM generate_series(1, 8100) AS n;"
    ));
    shop.apply();
    shop.sql(
        "ALTER ROLE sync SET statement_timeout = '200ms';
        ALTER ROLE sync SET idle_in_transaction_session_timeout = '200ms';
        ALTER ROLE sync SET idle_session_timeout = '200ms';",
    );
    let mut gate = shop.database.session("postgres");
    gate.run("BEGIN; LOCK refrain_internal.people_decisions IN SHARE MODE");
    shop.connector.start();
    shop.until_true(
        "SELECT count(*) > 0 FROM pg_locks WHERE waitstart < now() - interval '400 milliseconds'",
    )
    .await;
    shop.sql("SET lock_timeout = '10s'; ALTER TABLE customers ADD note text");
    gate.run("COMMIT");
    shop.until_true("SELECT fresh_until > now() FROM refrain_internal.people_status").await;
    let count = "SELECT count(*) FROM customers";
    assert_eq!(shop.database.sql("analyst", count), "8100");
    let log = shop.connector.log();
    assert!(!log.contains("SQLSTATE 57014"), "{log}");
}

#[tokio::test]
async fn run_allows_migration_of_a_table_with_a_primary_key() {
    migrate_during_run("PRIMARY KEY (id)").await;
}

#[tokio::test]
async fn run_allows_migration_of_a_table_with_a_composite_key() {
    migrate_during_run("PRIMARY KEY (email, id)").await;
}

#[tokio::test]
async fn run_allows_migration_of_a_table_without_a_key() {
    migrate_during_run("CHECK (true)").await;
}

#[tokio::test]
async fn script_does_not_deadlock_with_a_reader() {
    let Some(shop) = Shop::start("").await else {
        return;
    };
    shop.once(0);
    let script = shop.script();
    for (role, relation, lock) in [
        ("analyst", "customers", "customers"),
        ("app", "refrain.people", "refrain.people"),
        // The opposite of the script's order.
        ("postgres", "refrain.people", "refrain_internal.people_allowed"),
    ] {
        let [mut reader, mut admin] = [role, "postgres"].map(|role| shop.database.session(role));
        assert_eq!(reader.run(&format!("BEGIN; LOCK {lock} IN ACCESS SHARE MODE")), "");
        admin.send(&script);
        // The script's waits are too short to observe reliably, so its pause also counts.
        let pause = "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
        shop.until_true(&format!("SELECT ({IS_WAITING}) OR EXISTS ({pause})")).await;
        let count = format!("SELECT count(*) FROM {relation}; COMMIT");
        assert_eq!(reader.run(&count), "3");
        let output = admin.receive();
        let is_info = output.starts_with("INFO:  people: query path");
        assert!(is_info && output.ends_with("plain table"), "{output}");
    }
}
