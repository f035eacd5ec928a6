//! The audit of the catalog.

use test_support::assert_contains;

use super::{Shop, visible};

/// A change, the error that it causes, and the statements that undo it with the setup script.
const FAULTS: [(&str, &str, &str); 13] = [
    (
        "DROP POLICY \"refrain:people\" ON customers",
        "missing, disabled or changed on public.customers",
        "",
    ),
    (
        "ALTER TABLE customers DISABLE ROW LEVEL SECURITY",
        "missing, disabled or changed on public.customers",
        "",
    ),
    (
        "ALTER POLICY \"refrain:people\" ON customers USING (true)",
        "missing, disabled or changed on public.customers",
        "",
    ),
    (
        "ALTER TABLE customers RENAME email TO former; ALTER TABLE customers ADD email text;
        GRANT SELECT (email) ON customers TO sync",
        "missing, disabled or changed on public.customers",
        "DROP VIEW refrain.people",
    ),
    ("DROP VIEW refrain.people", "the view is missing", ""),
    (
        "ALTER ROLE analyst BYPASSRLS",
        "row security does not apply to analyst",
        "ALTER ROLE analyst NOBYPASSRLS",
    ),
    (
        "CREATE ROLE member BYPASSRLS IN ROLE analyst",
        "row security does not apply to member",
        "DROP ROLE member",
    ),
    (
        "CREATE VIEW leak AS TABLE customers; GRANT SELECT ON leak TO analyst",
        "opted-out rows in public.leak",
        "ALTER VIEW leak SET (security_invoker)",
    ),
    (
        "CREATE MATERIALIZED VIEW copy AS TABLE customers; GRANT SELECT ON copy TO PUBLIC",
        "opted-out rows in public.copy",
        "DROP MATERIALIZED VIEW copy",
    ),
    (
        "CREATE TABLE base (); ALTER TABLE customers INHERIT base; GRANT ALL ON base TO analyst",
        "opted-out rows in public.base",
        "ALTER TABLE customers NO INHERIT base",
    ),
    (
        "CREATE TABLE orders (id bigint REFERENCES customers); GRANT SELECT ON orders TO analyst",
        "public.orders, whose rows reference hidden ones",
        "DROP TABLE orders",
    ),
    (
        "GRANT pg_read_all_data TO app",
        "app can access the decisions",
        "REVOKE pg_read_all_data FROM app",
    ),
    (
        "CREATE POLICY tenant ON customers AS RESTRICTIVE USING (id < 3)",
        "hides rows of public.customers from the connector",
        "DROP POLICY tenant ON customers",
    ),
];

#[tokio::test]
async fn audit_fails_while_protection_is_bypassed() {
    let Some(shop) = Shop::start("").await else {
        return;
    };
    let script = shop.script();
    for (change, error, undo) in FAULTS {
        shop.sql(change);
        assert_contains(&shop.once(2), &[error]);
        shop.sql(&format!("{undo}; {script}"));
        shop.once(0);
    }
}

#[tokio::test]
async fn audit_accepts_exempt_objects_and_lists_warnings() {
    let Some(mut shop) = Shop::start("").await else {
        return;
    };
    shop.sql(
        "CREATE VIEW leak AS TABLE customers;
        CREATE TABLE orders (customer bigint REFERENCES customers);
        GRANT SELECT ON leak, orders TO analyst;
        GRANT pg_read_all_data TO app;
        CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM customers;
        ALTER MATERIALIZED VIEW totals OWNER TO app;",
    );
    shop.configure("exempt = ['public.leak', 'public.orders', 'app']\npoll_column = 'email'");
    assert_contains(&shop.once(2), &["the configuration has changed"]);
    shop.apply();
    let warnings = ["restore_conflict", "unindexed_poll"];
    assert_contains(&shop.once(0), &warnings);
}

#[tokio::test]
async fn audit_rejects_doubtful_columns_until_verified() {
    let Some(mut shop) = Shop::start("").await else {
        return;
    };
    shop.sql("ALTER TABLE customers ADD score float8");
    shop.cli("opt-out --all --id contact:7");
    for (column, kind, error) in [
        ("score", "account", "the data type of score is unsupported"),
        ("id", "acount", "TYPE_UNKNOWN for `acount`"),
        ("email", "account", "email contains email addresses"),
        ("email", "contact", "email contains email addresses"),
    ] {
        let config = super::config(&shop.database, "")
            .replace("id = 'account', email = 'email'", &format!("{column} = '{kind}'"));
        shop.replace_config(&config);
        shop.apply();
        assert_contains(&shop.once(2), &[error]);
        shop.replace_config(&format!("{config}verified_columns = ['{column}']"));
        shop.once(0);
    }
}

#[tokio::test]
async fn related_tables_hide_rows_of_opted_out_people() {
    let Some(mut shop) = Shop::start("").await else {
        return;
    };
    shop.sql(
        "CREATE TABLE orders (id int PRIMARY KEY, customer bigint REFERENCES customers);
        CREATE TABLE items (id int, purchase int REFERENCES orders);
        INSERT INTO orders VALUES (1, 1), (2, 2), (3, NULL);
        INSERT INTO items VALUES (1, 1), (2, 2);
        GRANT SELECT ON orders, items TO analyst;",
    );
    shop.configure("related_tables = ['orders', 'public.items']");
    shop.apply();
    shop.opt_out("grace");
    assert!(!shop.once(0).contains("unprotected_table"));
    let query = "SELECT id FROM orders ORDER BY id; SELECT id FROM items";
    assert_eq!(visible(&shop.database), "1 3");
    assert_eq!(shop.database.sql("analyst", query), "1 3 1");

    shop.sql("ALTER TABLE items ADD recipient bigint REFERENCES customers");
    assert_contains(&shop.once(2), &["changed on public.items"]);
    shop.sql("ALTER TABLE orders ADD replaces int REFERENCES orders");
    shop.apply();
    assert_contains(&shop.once(2), &["orders ignores a foreign key"]);
    shop.sql("DROP POLICY \"refrain:people:related\" ON orders");
    assert_contains(&shop.once(2), &["changed on orders"]);
}
