//! The setup script.

use std::fs;

use test_support::{assert_contains, connector::Connector, database::Database, expect, root};

use super::{STALE, Shop, config, set_up, visible};

#[test]
fn cascading_migration_keeps_rows_hidden() {
    let Some(database) = Database::start() else {
        return;
    };
    set_up(&database, &[], "");
    database.sql("postgres", "ALTER TABLE customers DROP email CASCADE");
    assert_eq!(visible(&database), "");
}

#[test]
fn script_rejects_a_restricted_role_that_can_read_a_child_table() {
    let Some(database) = Database::start() else {
        return;
    };
    let script = expect(&set_up(&database, &[], "").run(&["sql"]), 0);
    let children = "CREATE TABLE eu () INHERITS (customers); CREATE TABLE fr () INHERITS (eu);";
    database.sql("postgres", &format!("{children}{script}"));
    database.sql("postgres", "GRANT SELECT (email) ON fr TO analyst");
    let error = String::from_utf8(database.psql("postgres", &script).stderr).unwrap();
    assert_contains(&error, &["revoke the access of analyst to fr"]);
}

#[test]
fn script_disables_row_security_once_no_policy_needs_it() {
    let Some(database) = Database::start() else {
        return;
    };
    set_up(&database, &[], "");
    let unrestricted = config(&database, "").replace("['analyst']", "[]");
    let apply = |name| {
        let connector = Connector::new(&[], &unrestricted.replace("people", name));
        database.sql("postgres", &expect(&connector.run(&["sql"]), 0));
        let query = "SELECT relrowsecurity FROM pg_class WHERE relname = 'customers'";
        (database.sql("postgres", query), visible(&database))
    };
    assert_eq!(apply("other"), ("t".to_owned(), STALE.to_owned()));
    assert_eq!(apply("people"), ("f".to_owned(), "1 2 3".to_owned()));
}

#[test]
fn public_cannot_be_a_restricted_role() {
    let config = "[postgres.people]
        url = 'postgres://sync@127.0.0.1/postgres'
        purpose = 'analytics'
        table = 'customers'
        columns = { id = 'account' }
        restricted_roles = ['public']";
    let output = expect(&Connector::new(&[], config).run(&["sql"]), 64);
    assert_contains(&output, &["must not include `public`"]);
}

#[tokio::test]
async fn earlier_installation_keeps_working_and_upgrades() {
    let Some(shop) = Shop::without_script("").await else {
        return;
    };
    shop.sql(&fs::read_to_string(root().join("tests/golden/postgres/setup-1.sql")).unwrap());
    assert_eq!(visible(&shop.database), "");
    shop.opt_out("grace");
    assert_contains(&shop.once(0), &["old_script"]);
    assert_contains(&shop.status(), &["query path: lookups."]);
    assert_eq!(visible(&shop.database), "1 3");

    shop.apply();
    assert_eq!(visible(&shop.database), "1 3");
    assert!(!shop.once(0).contains("old_script"));
    assert_contains(&shop.status(), &["query path: row bitmap"]);
    assert_eq!(shop.visible_by_bitmap(), "1 3");
}

#[tokio::test]
async fn owner_with_createrole_can_set_up_a_table_with_awkward_names() {
    let Some(mut shop) = Shop::without_script("").await else {
        return;
    };
    let table = r#""a ""b"" %s {name} 'c""#;
    shop.sql(&format!(
        r#"CREATE ROLE owner LOGIN CREATEROLE;
        GRANT CREATE ON DATABASE postgres TO owner;
        ALTER TABLE customers OWNER TO owner;
        ALTER TABLE customers RENAME id TO "%I {{$}} $do$";
        ALTER TABLE customers RENAME email TO "e'\ ""%";
        ALTER TABLE customers RENAME TO {table};"#
    ));
    let config = config(&shop.database, "")
        .replace("'public.customers'", r#"'''public.a "b" %s {name} 'c'''"#)
        .replace("id = ", "'%I {$} $do$' = ")
        .replace("email = ", r#""e'\\ \"%" = "#);
    shop.replace_config(&config);
    shop.database.sql("owner", &shop.script().repeat(2));
    shop.opt_out("grace");
    shop.once(0);
    let count = format!("SELECT count(*) FROM {table}");
    assert_eq!(shop.database.sql("analyst", &count), "2");
    let count = "SELECT count(*) FROM refrain.people WHERE opted_out";
    assert_eq!(shop.database.sql("app", count), "1");

    // Without the key, the view uses joins.
    shop.sql(&format!("ALTER TABLE {table} DROP CONSTRAINT customers_pkey"));
    shop.database.sql("owner", &shop.script());
    assert_eq!(shop.database.sql("app", count), "1");
}

#[tokio::test]
async fn restricted_role_updates_only_visible_rows() {
    let Some(shop) = Shop::start("").await else {
        return;
    };
    shop.sql("GRANT UPDATE ON customers TO analyst");
    shop.opt_out("grace");
    shop.once(0);
    let update = "UPDATE customers SET email = email WHERE id > 1 RETURNING id";
    assert_eq!(shop.database.sql("analyst", update), "3");
}
