//! Changed, new and differently spelled identifiers.

use test_support::assert_contains;

use super::{STALE, Shop, config, until_visible, visible};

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

/// Starts a shop whose connector reads other columns, after changing its table.
async fn shop_with(change: &str, columns: &str, settings: &str) -> Option<Shop> {
    let mut shop = Shop::without_script("").await?;
    shop.sql(change);
    let config = config(&shop.database, settings);
    shop.replace_config(&config.replace("id = 'account', email = 'email'", columns));
    shop.apply();
    Some(shop)
}

#[tokio::test]
async fn zero_id_counts_only_without_a_real_identifier() {
    let zeros = "00000000-0000-0000-0000-000000000000";
    let change = format!(
        "ALTER TABLE customers ADD ad uuid DEFAULT '{zeros}', ADD login text;
        INSERT INTO customers (id, login) VALUES (4, 'null')"
    );
    let columns = "ad = 'device', email = 'email', login = 'account'";
    let Some(shop) = shop_with(&change, columns, "").await else {
        return;
    };
    shop.cli(&format!("opt-out --all --id device:{zeros}"));
    shop.opt_out("alan");
    assert_contains(&shop.once(0), &["identifier_warning", "VALUE_PLACEHOLDER for `device`"]);
    assert_eq!(visible(&shop.database), "2");
    // New row versions use the lookups instead of the bitmap.
    shop.sql("UPDATE customers SET id = id");
    assert_eq!(visible(&shop.database), "2");

    shop.sql("DELETE FROM customers WHERE email IS NULL");
    assert!(!shop.once(0).contains("VALUE_PLACEHOLDER"));
    // The lookups of an older script need a decision for the zeros.
    shop.sql("ALTER TABLE refrain_internal.people_status DROP ignores_zeros");
    assert_contains(&shop.once(0), &["old_script", "VALUE_PLACEHOLDER"]);
}

#[tokio::test]
async fn placeholder_links_no_rows() {
    let change = "ALTER TABLE customers ADD login text DEFAULT 'undefined'";
    let columns = "email = 'email', login = 'account'";
    let Some(shop) = shop_with(change, columns, "link_identifiers = true").await else {
        return;
    };
    shop.opt_out("alan");
    assert!(!shop.once(0).contains("link_rejected"));
    assert_eq!(visible(&shop.database), "1 2");
}

#[tokio::test]
async fn bytea_hash_finds_the_opt_out_of_its_address() {
    let change = "ALTER TABLE customers ADD hash bytea;
        UPDATE customers SET hash = sha256(email::bytea)";
    for columns in ["hash = 'sha256_email'", "hash = 'email_sha256'"] {
        let Some(shop) = shop_with(change, columns, "").await else {
            return;
        };
        shop.opt_out("alan");
        assert!(!shop.once(0).contains("warning"));
        assert_eq!(visible(&shop.database), "2");
    }
}

#[tokio::test]
async fn one_address_among_account_names_is_only_a_warning() {
    let change = "UPDATE customers SET email = 'user' || id WHERE id <> 2";
    let Some(shop) = shop_with(change, "email = 'account'", "").await else {
        return;
    };
    shop.opt_out("alan");
    assert_contains(&shop.once(0), &["1 likely mistake in", "TYPE_NOT_EMAIL"]);
}

#[tokio::test]
async fn hashes_in_a_file_are_checked() {
    let change = "UPDATE customers SET email = encode(sha256(email::bytea), 'hex')";
    let Some(shop) = shop_with(change, "email = 'sha256_email'", "file = 'list.csv'").await else {
        return;
    };
    let list = shop.sql("SELECT 'sha256_email'; SELECT email FROM customers WHERE id > 1");
    std::fs::write(shop.connector.path("list.csv"), list.replace(' ', "\n")).unwrap();
    shop.opt_out("alan");
    shop.once(0);
    assert_eq!(visible(&shop.database), "2");
}

#[tokio::test]
async fn mirror_follows_the_parents_alias_and_expires_with_an_undeclared_type() {
    let settings = "namespace = 'brand'\nrefresh = '1h'\nfreshness = '3s'";
    let Some(mut shop) = shop_with("", "id = 'account_id'", settings).await else {
        return;
    };
    shop.cli("namespace add brand");
    shop.cli("namespace configure brand --parent default");
    shop.cli("opt-out --all --id account:2");
    shop.connector.start();
    until_visible(&shop.database, "1 2 3").await;
    shop.cli("namespace configure default --type-aliases account_id=account");
    until_visible(&shop.database, "1 3").await;
    shop.cli("opt-out --all --id account:3");
    until_visible(&shop.database, "1").await;

    shop.cli("namespace configure brand --identifier-types email");
    shop.connector.until_logged("IDENTIFIER_TYPE_UNDECLARED").await;
    until_visible(&shop.database, STALE).await;
    shop.cli("namespace configure brand --identifier-types email,account");
    until_visible(&shop.database, "1").await;
}

#[tokio::test]
async fn unknown_type_is_an_error_until_it_is_written() {
    let Some(mut shop) = shop_with("", "id = 'member'", "refresh = '1s'").await else {
        return;
    };
    shop.connector.start();
    shop.connector.until_logged("error: columns: TYPE_UNKNOWN").await;
    // A later run removes this row, and must keep the error.
    shop.sql("DELETE FROM customers WHERE id = 3");
    shop.until_true("SELECT count(*) = 2 FROM refrain_internal.people_decisions").await;
    assert!(!shop.connector.log().contains("recovered"));
    shop.cli("opt-out --all --id member:99");
    shop.connector.until_logged("recovered").await;
}
