//! Changed, new and differently spelled identifiers.

use super::{Shop, config, until_visible, visible};

#[tokio::test]
async fn linked_row_stays_hidden_after_its_address_is_cleared_or_changed() {
    let Some(shop) = Shop::start("link_identifiers = true").await else {
        return;
    };
    shop.sql("INSERT INTO customers VALUES (4, 'ada@example.com')");
    // One opt-out precedes the link, and one follows it.
    shop.opt_out("ada");
    shop.once(0);
    shop.opt_out("alan");
    shop.sql(
        "UPDATE customers SET email = NULL WHERE id = 3;
        UPDATE customers SET email = 'new@example.com' WHERE id = 4;",
    );
    shop.once(0);
    assert_eq!(visible(&shop.database), "1 2");
}

#[tokio::test]
async fn uppercase_opt_out_hides_a_row_with_a_uuid_column() {
    let Some(mut shop) = Shop::without_script("").await else {
        return;
    };
    let uuid = "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11";
    shop.sql(&format!(
        "ALTER TABLE customers ADD uid uuid; UPDATE customers SET uid = '{uuid}' WHERE id = 1"
    ));
    let config = config(&shop.database, "refresh = '1h'");
    shop.replace_config(&config.replace("email = 'email'", "uid = 'account'"));
    shop.apply();
    shop.connector.start();
    until_visible(&shop.database, "1 2 3").await;
    shop.cli(&format!("opt-out --id account:{uuid} --all"));
    until_visible(&shop.database, "2 3").await;
}

#[tokio::test]
async fn poll_column_reveals_new_rows_between_runs() {
    let Some(mut shop) = Shop::start("refresh = '1h'\npoll_column = 'id'").await else {
        return;
    };
    shop.opt_out("ada");
    shop.connector.start();
    until_visible(&shop.database, "1 2 3").await;
    shop.sql("INSERT INTO customers VALUES (4, 'new@example.com'), (5, 'ada@example.com')");
    until_visible(&shop.database, "1 2 3 4").await;
    shop.opt_out("new");
    until_visible(&shop.database, "1 2 3").await;
}
