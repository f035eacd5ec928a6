//! The view of a table without the row bitmap, which must agree with the policy.

use test_support::{assert_contains, expect};

use super::{STALE, Shop};

const COUNT: &str = "SELECT count(*) FROM refrain.people WHERE NOT opted_out";

impl Shop {
    /// Replaces the customers with `rows` numbered ones, and returns the setup script's messages.
    fn recreate(&self, definition: &str, rows: u32) -> String {
        self.sql(&format!(
            "DROP TABLE customers CASCADE;
            CREATE TABLE customers (n int, email text, {definition};
            INSERT INTO customers SELECT n, 'p' || n || '@example.com', md5(n::text)::uuid
            FROM generate_series(1, {rows}) AS n;
            GRANT SELECT (n, email, id) ON customers TO analyst, app;"
        ));
        let output = self.database.psql("postgres", &self.script());
        expect(&output, 0);
        String::from_utf8(output.stderr).unwrap()
    }

    pub(super) fn status(&self) -> String {
        expect(&self.connector.run(&["status"]), 0)
    }
}

#[tokio::test]
async fn joins_agree_with_the_policy_for_every_kind_of_key() {
    let Some(shop) = Shop::without_script("").await else {
        return;
    };
    shop.opt_out("p2");
    for definition in [
        "id uuid PRIMARY KEY)",
        "id text PRIMARY KEY)",
        "id uuid, PRIMARY KEY (n, id))",
        "id uuid)",
        "id uuid, PRIMARY KEY (n)) PARTITION BY LIST (n);
        CREATE TABLE low PARTITION OF customers FOR VALUES IN (1, 2, 3);
        CREATE TABLE high PARTITION OF customers DEFAULT",
    ] {
        assert_contains(&shop.recreate(definition, 8), &["query path: joins"]);
        shop.once(0);
        shop.sql(
            "UPDATE customers SET email = 'unchecked@example.com' WHERE n = 3;
            UPDATE customers SET id = md5('unchecked')::uuid WHERE n = 4;
            UPDATE customers SET email = id WHERE n = 5;
            UPDATE customers SET email = NULL WHERE n = 6;
            UPDATE customers SET email = '' WHERE n = 7;
            UPDATE customers SET id = '00000000-0000-0000-0000-000000000000' WHERE n = 8;",
        );
        for (role, source, rows) in [
            ("analyst", "customers", "1 6 7 8"),
            ("app", "refrain.people WHERE NOT opted_out", "1 6 7 8"),
            ("app", "refrain.people WHERE opted_out", "2 3 4 5"),
        ] {
            let query = format!("SELECT n FROM {source} ORDER BY n");
            assert_eq!(shop.database.sql(role, &query), rows, "{definition}");
        }
    }
    shop.sql("INSERT INTO customers VALUES (9, '', NULL)");
    assert_eq!(shop.database.sql("app", COUNT), "4");
    let status = shop.status();
    assert_contains(&status, &["people: query path: joins", "not restricted"]);
    assert!(!status.contains("skipped"), "{status}");
}

#[tokio::test]
async fn joins_suit_the_query_keep_decisions_private_and_expire() {
    let Some(mut shop) = Shop::without_script("").await else {
        return;
    };
    shop.recreate("id uuid PRIMARY KEY)", 2_000);
    assert_contains(&shop.database.session("app").run(COUNT), &[STALE]);
    shop.once(0);
    shop.sql("ANALYZE");
    let plan = |query: &str| shop.database.sql("app", &format!("EXPLAIN {query}"));
    assert_eq!(plan(COUNT).matches("Hash Cond").count(), 2);
    for rest in [
        "AND id = md5('1')::uuid",
        "AND email COLLATE \"C\" = 'probe'",
        "LIMIT 5",
        "ORDER BY id LIMIT 5",
    ] {
        let plan = plan(&format!("SELECT * FROM refrain.people WHERE NOT opted_out {rest}"));
        assert_eq!(plan.matches("people_decisions_pkey").count(), 2, "{plan}");
        assert!(!plan.contains("identifier = 'probe'"), "{plan}");
    }
    let direct = "TABLE refrain_internal.people_joined";
    assert_contains(&shop.database.session("app").run(direct), &["permission denied"]);

    shop.sql("UPDATE refrain_internal.people_status SET fresh_until = now()");
    assert_contains(&shop.database.session("app").run(COUNT), &[STALE]);
    shop.configure("when_stale = 'hide'");
    shop.apply();
    assert_eq!(shop.database.sql("app", COUNT), "0");
}

#[tokio::test]
async fn additional_privileges_on_the_view_keep_working() {
    let Some(shop) = Shop::without_script("").await else {
        return;
    };
    shop.recreate("id uuid PRIMARY KEY)", 1);
    shop.once(0);
    shop.sql("GRANT USAGE ON SCHEMA refrain TO analyst; GRANT SELECT ON refrain.people TO analyst");
    assert_eq!(shop.database.sql("analyst", COUNT), "1");
    shop.sql("GRANT UPDATE (n) ON refrain.people, customers TO app");
    shop.apply();
    let update = "UPDATE refrain.people SET n = 7 WHERE NOT opted_out RETURNING n";
    assert_contains(&shop.database.sql("app", update), &["7"]);
}
