//! Statements that run while the decisions expire.

use test_support::assert_contains;

use super::{IDS, STALE, Shop, visible};

const IS_STALE: &str = "SELECT fresh_until < now() FROM refrain_internal.people_status";

#[tokio::test]
async fn outdated_snapshot_gets_all_rows_or_an_error() {
    let Some(mut shop) = Shop::start("").await else {
        return;
    };
    shop.once(0);
    let [mut gate, mut slow, mut cursor, mut snapshot] =
        ["postgres", "analyst", "analyst", "analyst"].map(|role| shop.database.session(role));
    gate.run("SELECT pg_advisory_lock(1)");
    // The first row needs the lookups, so the cursor reads the bitmap only after it has expired.
    shop.sql(
        "UPDATE customers SET email = NULL WHERE id = 1;
        UPDATE refrain_internal.people_status SET fresh_until = now() + interval '4 seconds';",
    );
    slow.send(
        "SELECT CASE WHEN pg_advisory_lock(1) IS NOT NULL
        THEN (SELECT count(*) FROM customers) END",
    );
    let declare = format!("BEGIN; SET enable_sort = off; DECLARE c CURSOR FOR {IDS}; FETCH c");
    assert_eq!(cursor.run(&declare), "1");
    snapshot.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
    shop.until_true(IS_STALE).await;
    assert_eq!(visible(&shop.database), STALE);
    let view = "SELECT count(*) FROM refrain.people WHERE NOT opted_out";
    assert_contains(&shop.database.session("app").run(view), &[STALE]);

    // The mirror is healthy again, but not in the three snapshots.
    shop.once(0);
    gate.run("SELECT pg_advisory_unlock(1)");
    assert_eq!(slow.receive(), "3");
    let rest = cursor.run("FETCH ALL c");
    assert!(rest == "2 3" || rest.contains(STALE), "{rest}");
    assert_contains(&snapshot.run(IDS), &[STALE]);
    cursor.run("ROLLBACK");
    snapshot.run("ROLLBACK");

    shop.configure("when_stale = 'hide'");
    shop.apply();
    shop.once(0);
    assert_eq!(visible(&shop.database), "1 2 3");
    shop.sql("UPDATE refrain_internal.people_status SET fresh_until = now()");
    assert_eq!(visible(&shop.database), "");
    assert_eq!(shop.database.sql("app", view), "0");
}
