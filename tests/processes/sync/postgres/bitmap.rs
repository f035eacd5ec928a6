//! The row bitmap, which must agree with the lookups of identifiers.

use test_support::{assert_contains, eventually};

use super::{IDS, Shop, until_visible, visible};

const CHANGE_EMAIL: &str = "UPDATE customers SET email = 'ada@example.com' WHERE id = 2";

impl Shop {
    /// Returns the rows that are visible when every lookup fails, so that only their bit counts.
    pub(super) fn visible_by_bitmap(&self) -> String {
        self.sql(&format!(
            "BEGIN;
            UPDATE refrain_internal.people_status SET writer = writer;
            UPDATE refrain_internal.people_decisions SET allowed = false;
            SET ROLE analyst;
            {IDS};
            ROLLBACK;"
        ))
    }

    /// Compares the policy and the view with `ids`, and the bitmap alone with `by_bitmap`.
    #[track_caller]
    fn assert_visible(&self, ids: &str, by_bitmap: &str) {
        assert_eq!(visible(&self.database), ids);
        let view = "SELECT id FROM refrain.people WHERE NOT opted_out ORDER BY id";
        assert_eq!(self.database.sql("app", view), ids);
        assert_eq!(self.visible_by_bitmap(), by_bitmap);
    }
}

#[tokio::test]
async fn bitmap_follows_preferences_and_ignores_changed_rows() {
    let Some(mut shop) = Shop::start("refresh = '1h'").await else {
        return;
    };
    shop.sql(
        "INSERT INTO customers SELECT id, 'p' || id || '@example.com'
        FROM unnest('{-8193, -1, 0, 8191, 8192}'::int[]) AS id",
    );
    shop.opt_out("p-1");
    shop.opt_out("p8192");
    shop.connector.start();
    let (all, others) = ("-8193 0 1 2 3 8191", "-8193 0 1 3 8191");
    until_visible(&shop.database, all).await;
    eventually("the bitmap is in use", || async {
        (shop.visible_by_bitmap() == all).then_some(())
    })
    .await;

    shop.opt_out("grace");
    until_visible(&shop.database, others).await;
    shop.assert_visible(others, others);
    shop.cli("opt-in --email grace@example.com --purpose analytics --evidence form");
    until_visible(&shop.database, all).await;
    shop.assert_visible(all, all);

    shop.sql(
        "UPDATE customers SET email = 'p-1@example.com' WHERE id = 2;
        UPDATE customers SET email = NULL WHERE id = 8192;
        DELETE FROM customers WHERE id = 3;
        INSERT INTO customers VALUES (3, 'new@example.com'), (4, NULL), (99999, NULL);",
    );
    shop.assert_visible("-8193 0 1 8191 8192", "-8193 0 1 8191");
}

#[tokio::test]
async fn bitmap_ignores_late_commits_other_writers_and_other_tables() {
    let Some(shop) = Shop::start("").await else {
        return;
    };
    shop.opt_out("ada");
    let mut session = shop.database.session("postgres");
    session.run(&format!("BEGIN; SAVEPOINT s; {CHANGE_EMAIL}; RELEASE s"));
    shop.once(0);
    session.run("COMMIT");
    shop.assert_visible("1 3", "1 3");

    // A writer that does not maintain the bitmap takes over.
    shop.sql("UPDATE refrain_internal.people_status SET writer = gen_random_uuid()");
    shop.assert_visible("1 3", "");

    // The new table's rows are older than the bitmap.
    shop.sql(
        "CREATE TABLE next (LIKE customers INCLUDING ALL);
        INSERT INTO next VALUES (1, 'ada@example.com'), (3, NULL);
        GRANT SELECT ON next TO analyst, app;",
    );
    shop.once(0);
    shop.sql("ALTER TABLE customers RENAME TO former; ALTER TABLE next RENAME TO customers");
    shop.apply();
    shop.assert_visible("3", "");
    shop.once(0);
    shop.assert_visible("3", "3");

    // The keys of a child table need not be unique.
    shop.sql(
        "CREATE TABLE child () INHERITS (customers);
        INSERT INTO child VALUES (3, 'ada@example.com');",
    );
    assert_eq!(visible(&shop.database), "3");
    shop.once(0);
    shop.assert_visible("3", "");

    shop.sql("ALTER TABLE customers RENAME TO later; ALTER TABLE former RENAME TO customers");
    assert_contains(&shop.once(2), &["reads another table"]);
}

#[tokio::test]
async fn replica_and_restored_dump_hide_changed_rows() {
    let Some(shop) = Shop::start("").await else {
        return;
    };
    shop.opt_out("ada");
    shop.once(0);
    shop.sql(CHANGE_EMAIL);
    let replica = shop.database.replica();
    assert_eq!(visible(&replica), "1 3");
    let bitmaps = "SELECT count(source) FROM refrain_internal.people_bitmap";
    assert_eq!(replica.sql("postgres", bitmaps), "1");

    let dump = shop.database.dump();
    shop.sql(&format!("CREATE DATABASE copy;\n\\connect copy\n{dump}"));
    let query = format!("\\connect copy\n{IDS}");
    assert_eq!(shop.database.sql("analyst", &query), "1 3");
}

#[tokio::test]
async fn bitmap_ends_with_a_change_of_the_primary_key() {
    let Some(shop) = Shop::start("").await else {
        return;
    };
    shop.sql("ALTER TABLE customers ADD new_id bigint; UPDATE customers SET new_id = 5 - id");
    shop.sql("DELETE FROM customers WHERE id = 1");
    shop.opt_out("grace");
    shop.once(0);
    shop.sql(
        "DROP VIEW refrain.people; ALTER TABLE customers DROP id CASCADE;
        ALTER TABLE customers RENAME new_id TO id; ALTER TABLE customers ADD PRIMARY KEY (id);",
    );
    shop.apply();
    assert_eq!(visible(&shop.database), "2");

    shop.sql(
        "ALTER TABLE customers ADD tenant int NOT NULL DEFAULT 1, DROP CONSTRAINT customers_pkey;
        ALTER TABLE customers ADD PRIMARY KEY (tenant, id);
        INSERT INTO customers (tenant, id, email) VALUES (2, 3, 'ada@example.com');",
    );
    shop.once(0);
    assert_eq!(visible(&shop.database), "2 3");
}
