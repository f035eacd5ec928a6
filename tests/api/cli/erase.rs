//! What `refrain erase` covers by default.

use refrain::node::auth::Permission;
use test_support::assert_contains;

use super::Shell;
use crate::{
    principals::{grant, with_principals},
    support::Node,
};

const FAMILY: &str = "namespace add company
    namespace add films
    namespace add sports
    namespace configure films --parent company
    namespace configure sports --parent company";

const ERASE_ADA: &str = "erase --email ada@example.com --yes";

impl Shell {
    async fn consent(&self, who: &str) {
        self.expect(&format!("opt-in {who} --purpose profiling --evidence form"), 0).await;
    }

    async fn assert_consents(&self, kept: &[&str], erased: &[&str]) {
        for (people, status) in [(kept, 0), (erased, 3)] {
            for who in people {
                self.expect(&format!("check {who} --purpose profiling"), status).await;
            }
        }
    }
}

#[tokio::test]
async fn erasure_reaches_linked_identifiers_unless_it_is_limited() {
    let shell = Shell::new(Node::start().await);
    shell
        .script(
            "identifiers link --email ada@example.com --id account:42 --phone +12025550142
             identifiers link --email ben@example.com --id account:43",
        )
        .await;
    let (ada, ben) = (["--id account:42", "--phone +12025550142"], "--id account:43");
    for who in [ada[0], ada[1], ben] {
        shell.consent(who).await;
    }
    shell.expect(ERASE_ADA, 0).await;
    shell.expect("erase --email ben@example.com --only-named --yes", 0).await;
    shell.assert_consents(&[ben], &ada).await;
}

#[tokio::test]
async fn erasure_stops_at_a_number_that_another_brand_knows_as_someone_elses() {
    let shell = Shell::new(Node::start().await);
    shell.script(FAMILY).await;
    shell
        .consent("--namespace films --email ada@example.com --id account:42 --phone +12025550142")
        .await;
    shell
        .consent("--namespace sports --email ben@example.com --id account:77 --phone +12025550142")
        .await;
    shell.consent("--namespace sports --email ada@example.com").await;
    shell.expect(&format!("{ERASE_ADA} --namespace films"), 0).await;
    shell
        .assert_consents(
            &[
                "--namespace sports --email ben@example.com",
                "--namespace sports --id account:77",
                "--namespace sports --phone +12025550142",
            ],
            &["--namespace films --id account:42", "--namespace sports --email ada@example.com"],
        )
        .await;
}

#[tokio::test]
async fn erasure_spares_another_brands_customer_with_the_same_id() {
    let shell = Shell::new(Node::start().await);
    shell.script(FAMILY).await;
    shell.consent("--namespace films --email ada@example.com --id account:42").await;
    shell.consent("--namespace sports --email ben@example.com --id account:42").await;
    shell.expect(&format!("{ERASE_ADA} --namespace films"), 0).await;
    let again = shell.expect(&format!("{ERASE_ADA} --id account:42 --namespace films"), 77).await;
    assert_contains(&again, &["SEVERAL_ACCOUNTS"]);
    shell
        .assert_consents(
            &["--namespace sports --email ben@example.com", "--namespace sports --id account:42"],
            &["--namespace films --id account:42"],
        )
        .await;
}

#[tokio::test]
async fn erasure_covers_only_the_devices_that_nobody_else_uses() {
    let shell = Shell::new(Node::start().await);
    shell
        .script(
            "identifiers link --email ada@example.com --id account:42
             identifiers link --id account:42 --id device:own
             identifiers link --id account:42 --id device:shared
             identifiers link --id account:77 --id device:shared",
        )
        .await;
    for who in ["--id device:own", "--id device:shared", "--id account:77"] {
        shell.consent(who).await;
    }
    shell.expect(ERASE_ADA, 0).await;
    shell.assert_consents(&["--id account:77", "--id device:shared"], &["--id device:own"]).await;
}

#[tokio::test]
async fn erasure_changes_nothing_without_permission_in_every_brand() {
    let narrow = vec![grant(&Permission::ALL, Some(&["films"]), None)];
    let root = vec![grant(&Permission::ALL, None, None)];
    let principals = [("narrow".to_owned(), narrow), ("root".to_owned(), root)];
    let shell = Shell::new(with_principals(principals).await);
    for line in FAMILY.lines() {
        shell.expect(&format!("root: {line}"), 0).await;
    }
    let refusal = shell.expect(&format!("narrow: {ERASE_ADA} --namespace films"), 77).await;
    assert_contains(&refusal, &["nothing was erased", "--only-named"]);
    shell.expect("root: check --email ada@example.com --purpose sale --namespace films", 0).await;
}

#[tokio::test]
async fn erasure_removes_free_text_about_the_person() {
    let shell = Shell::new(Node::start().await);
    shell.consent("--email ada@example.com").await;
    shell
        .script(
            "evidence show 2 --email ada@example.com --reason Lovelace-complained
             identifiers link --email ada@example.com --id account:42
             identifiers unlink --id account:42 --reason Lovelace-left
             identifiers link --email ben@example.com --id account:43
             identifiers unlink --id account:43 --reason Franklin-left",
        )
        .await;
    let export = "audit export";
    assert_contains(&shell.expect(export, 0).await, &["Lovelace-complained", "Lovelace-left"]);
    shell.expect(ERASE_ADA, 0).await;
    let events = shell.expect(export, 0).await;
    assert!(events.contains("Franklin-left") && !events.contains("Lovelace"), "{events}");
}

#[tokio::test]
async fn erasure_asks_if_two_brands_know_an_id_with_nothing_in_common() {
    let shell = Shell::new(Node::start().await);
    shell.script(FAMILY).await;
    shell.consent("--namespace films --email ada@example.com --id account:42").await;
    shell.consent("--namespace sports --phone +12025550142 --id account:42").await;
    let other = ["--namespace sports --phone +12025550142"];
    let erase = format!("{ERASE_ADA} --namespace films");
    assert_contains(&shell.expect(&erase, 77).await, &["SEVERAL_ACCOUNTS"]);
    shell.assert_consents(&other, &[]).await;
    shell.expect(&format!("{erase} --phone +12025550142"), 0).await;
    shell.assert_consents(&[], &other).await;
}

#[tokio::test]
async fn erasure_follows_a_change_of_address_despite_a_phone_number() {
    for address in ["ada@example.com", "ada@example.org"] {
        let shell = Shell::new(Node::start().await);
        shell.consent("--email ada@example.com --id account:42 --phone +12025550142").await;
        shell.expect("identifiers link --id account:42 --email ada@example.org", 0).await;
        let output = shell.expect(&format!("erase --email {address} --yes"), 0).await;
        assert_contains(&output, &["1 account ID, 2 email addresses, 1 phone number\n"]);
    }
}

#[tokio::test]
async fn erasure_of_a_guest_spares_the_account_that_shares_the_number() {
    let shell = Shell::new(Node::start().await);
    shell.consent("--email ben@example.com --id account:42 --phone +12025550142").await;
    shell.expect("identifiers link --email ada@example.com --phone +12025550142", 0).await;
    shell.expect(ERASE_ADA, 0).await;
    shell.assert_consents(&["--id account:42", "--email ben@example.com"], &[]).await;
}

#[tokio::test]
async fn preview_names_devices_and_counts_identifiers_that_others_use() {
    let shell = Shell::new(Node::start().await);
    shell.script(FAMILY).await;
    shell.consent("--namespace films --email ada@example.com --id device:own --id crm:5").await;
    let erase = "erase --email ada@example.com --namespace films --dry-run";
    let preview = shell.expect(erase, 0).await;
    assert_contains(&preview, &["1 crm identifier, 1 device ID, 1 email address\n"]);

    for address in ["ada@example.com", "ben@example.com"] {
        let line = format!("identifiers link --email {address} --phone +12025550142");
        shell.expect(&format!("{line} --namespace films"), 0).await;
    }
    let stays = "1 email address (not covered: 1 linked identifier)";
    assert_contains(&shell.expect(erase, 0).await, &[stays, "may be another customer's"]);
    // A number that has also consented counts once.
    shell.consent("--namespace films --email ada@example.com --phone +12025550142").await;
    assert_contains(&shell.expect(erase, 0).await, &[stays]);
}
