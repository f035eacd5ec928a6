//! Purposes that follow their parents, stored regions, and groups.

use refrain::node::auth::Permission;
use test_support::assert_contains;

use super::{Shell, apply::approve_all};
use crate::{
    principals::{ada_and_grace, grant, with_principals},
    support::Node,
};

#[tokio::test]
async fn follower_keeps_following_until_its_default_is_set() {
    let shell = Shell::new(Node::start().await);
    let put = async |flags: &str| shell.expect(&format!("purpose put {flags}"), 0).await;
    put("marketing.push").await;
    put("marketing.push --description Push --default-in CA=deny").await;
    assert!(!put("marketing --default-in EU=deny").await.contains("warning"));
    let following = "allowed, denied in EU (from the parent), denied in CA";
    assert_contains(&shell.expect("purpose list", 0).await, &[following]);
    let pinned = put("marketing.push --default-deny=false").await;
    assert_contains(&pinned, &["saved: allowed, denied in CA, denied in EU,"]);
    let stricter = put("marketing --default-deny").await;
    assert_contains(&stricter, &["do not apply to marketing.push;", "--follow-parent"]);
    shell.expect("purpose put marketing.push --follow-parent --default-deny", 64).await;
    let followed = put("marketing.push --follow-parent").await;
    assert_contains(&followed, &["saved: denied, denied in EU (from the parent),"]);
}

#[tokio::test]
async fn opt_out_of_topic_is_named_for_new_sibling_and_general_opt_in() {
    let shell = Shell::new(Node::start().await);
    let ada = "--email ada@example.com --purpose marketing.email";
    shell.script(&format!("purpose put marketing.email.news\n opt-out {ada}.news")).await;
    let added = shell.expect("purpose put marketing.email.offers", 0).await;
    assert_contains(&added, &["--also-denied-by marketing.email.news"]);
    let opted_in = shell.expect(&format!("opt-in {ada} --evidence form"), 0).await;
    assert_contains(&opted_in, &["still denies marketing.email.news", "Name each purpose"]);
}

#[tokio::test]
async fn link_stores_regions() {
    let principal = |name: &str, of: &[Permission]| (name.to_owned(), vec![grant(of, None, None)]);
    let limited = principal("crm", &[Permission::Check, Permission::OptOut]);
    let shell = Shell::new(with_principals([principal("ada", &Permission::ALL), limited]).await);
    shell.expect("ada: purpose put marketing --default-in EU=deny", 0).await;
    let preferences = "ada: preferences --email ada@example.com";
    assert_contains(&shell.expect(preferences, 0).await, &["region is unknown"]);
    let link = "identifiers link --email ada@example.com --region US-CA";
    assert_contains(&shell.expect(&format!("crm: {link}"), 77).await, &["requires `opt_in`"]);
    assert_contains(&shell.expect(&format!("ada: {link}"), 0).await, &["stored the region US-CA"]);
    assert_contains(&shell.expect(preferences, 0).await, &["Stored region: US-CA"]);
    shell.expect("ada: page-link --email ada@example.com --region DE", 0).await;

    let rows = "email,id,Country\nb@example.com,71,us\nc@example.com,,US\nd@example.com,73,\n";
    shell.write("list.csv", &format!("{rows}e@example.com,74,Canada\nf@example.com,75,+1\n"));
    let link = "identifiers link --file list.csv --column account=id";
    let unused = shell.expect(&format!("ada: {link} --region US"), 0).await;
    assert_contains(&unused, &["--region-column Country"]);
    shell.expect(&format!("ada: {link} --region EU"), 64).await;
    shell.expect(&format!("ada: {link} --region-column land"), 65).await;
    let link = format!("{link} --region-column country");
    let denied = shell.expect(&format!("crm: {link}"), 77).await;
    assert_contains(&denied, &["requires `opt_in`", "rows may have been applied"]);
    let linked = shell.expect(&format!("ada: {link}"), 65).await;
    assert_contains(&linked, &["line 6: unknown region", "stored the region of 3 rows"]);
    assert!(!linked.contains("ignored columns"), "{linked}");
    for (name, status) in [("b", 0), ("c", 0), ("d", 3), ("e", 0), ("f", 3)] {
        let check = format!("ada: check --email {name}@example.com --purpose marketing.email");
        shell.expect(&check, status).await;
    }
}

#[tokio::test]
async fn link_reads_no_country_from_a_missing_value_or_a_state() {
    let shell = Shell::new(ada_and_grace().await);
    shell.expect("ada: purpose put marketing --default-in EU=deny", 0).await;
    let rows = "a@example.com,71,BY,N/A\nb@example.com,72,,NA\nc@example.com,73,,Namibia\n";
    shell.write("list.csv", &format!("email,id,region,country\n{rows}"));
    let link = "ada: identifiers link --file list.csv --column account=id";
    assert_contains(&shell.expect(link, 0).await, &["--region-column country"]);
    let linked = shell.expect(&format!("{link} --region-column country"), 65).await;
    assert_contains(&linked, &["line 3: `NA` may", "stored the region of 1 row"]);
    assert!(!linked.contains("line 2"), "{linked}");
    for (name, status) in [("a", 3), ("b", 3), ("c", 0)] {
        let check = format!("ada: check --email {name}@example.com --purpose marketing.email");
        shell.expect(&check, status).await;
    }

    shell.write("list.csv", "email,id\na@example.com,71\n");
    let linked = shell.expect(&format!("{link} --region US"), 0).await;
    assert_contains(&linked, &["no region is stored"]);
}

#[tokio::test]
async fn comparison_finds_an_unsubscribe_behind_the_opt_out_of_a_topic() {
    let shell = Shell::new(ada_and_grace().await);
    let opt_out = "ada: opt-out --email a@example.com --purpose marketing.email";
    shell.script(&format!("ada: purpose put marketing.email.offers\n {opt_out}.offers")).await;
    shell.write("list.csv", "email,unsubscribed\na@example.com,t\nb@example.com,f\n");
    let compare =
        "ada: migrate compare list.csv --purpose marketing.email --opted-out-if unsubscribed=t";
    assert_contains(&shell.expect(compare, 2).await, &["1 allowed", "PARTIAL_OPT_OUT"]);
    shell.expect(opt_out, 0).await;
    shell.expect(&format!("{opt_out}.offers"), 0).await;
    shell.expect(compare, 0).await;
}

async fn with_workspaces() -> Shell {
    let principals = [("ada", None), ("grace", None), ("brand", Some(&["default"][..]))];
    let principals = principals.map(|(name, namespaces)| {
        (name.to_owned(), vec![grant(&Permission::ALL, namespaces, None)])
    });
    let shell = Shell::new(with_principals(principals).await);
    let configure = "ada: namespace configure default --group-types workspace";
    assert_contains(&shell.expect(configure, 77).await, &["--propose"]);
    shell.expect(&format!("{configure} --propose"), 0).await;
    approve_all(&shell.node).await;
    assert_contains(&shell.expect("ada: namespace list", 0).await, &["workspace"]);
    shell.expect("ada: opt-out --id workspace:acme --purpose sale --said-at 2025-01-01", 0).await;
    shell
}

#[tokio::test]
async fn explanation_and_erasure_name_the_group() {
    let shell = with_workspaces().await;
    let member = "--email ada@example.com --id workspace:acme";
    shell.expect(&format!("ada: opt-in {member} --purpose sale --evidence form"), 0).await;
    let explained = shell.expect(&format!("ada: check {member} --purpose sale --explain"), 3).await;
    assert_contains(&explained, &["The group opted out", "no member's consent outranks it"]);
    assert_contains(&explained, &["sale: the group opted out"]);
    assert_contains(&explained, &["`refrain opt-in --id workspace:ID`"]);
    let erased = shell.expect(&format!("ada: erase {member} --yes"), 0).await;
    assert_contains(&erased, &["1 workspace identifier (not erased"]);
}

#[tokio::test]
async fn consent_load_that_cannot_list_group_types_keeps_the_veto() {
    let shell = with_workspaces().await;
    shell.write(
        "list.csv",
        "email,team,at,form\na@example.com,pine,2025-06-01,web\n,acme,2025-06-01,web\n",
    );
    let load = "brand: migrate consents list.csv --purpose sale --time-column at \
                --evidence-column form --column workspace=team";
    assert_contains(&shell.expect(load, 65).await, &["a group gives no consent"]);
    shell.expect("ada: check --id workspace:acme --purpose sale", 3).await;
}

#[tokio::test]
async fn list_of_members_is_denied_by_their_group_but_never_changes_it() {
    let shell = with_workspaces().await;
    let run = async |line: &str, status| {
        shell.expect(&format!("ada: {line} --column workspace=team"), status).await
    };
    let read = |name| std::fs::read_to_string(shell.dir.path().join(name)).unwrap();
    let at = "2026-01-01T00:00:00Z";
    let rows = format!("a@example.com,acme,{at}\nb@example.com,pine,{at}\n");
    shell.write("log.csv", &format!("email,team,sent_at\n{rows}"));
    run("scrub log.csv --purpose sale", 0).await;
    run("audit log log.csv --purpose sale", 3).await;
    for denied in ["log.denied.csv", "log.wrongful.csv"].map(read) {
        assert!(denied.contains("acme") && !denied.contains("pine"), "{denied}");
    }

    let rows = "b@example.com,71,pine\nc@example.com,72,pine\nd@example.com,73,77.0\n,,pine\n";
    shell.write("list.csv", &format!("email,id,team\n{rows}"));
    let linked = run("identifiers link --file list.csv --column account=id --dry-run", 0).await;
    assert!(linked.contains("link 3 rows") && !linked.contains("join"), "{linked}");
    run("migrate consents list.csv --purpose sale --undated", 64).await;
    let preview = run("import list.csv --purpose sale --dry-run", 65).await;
    assert_contains(&preview, &["would send 3 of 4", "names a group but no valid person"]);
    assert!(!preview.contains("workspace p***"), "{preview}");
    shell.write("teams.csv", "user,team\n71,pine\n");
    let preview = run("import teams.csv --purpose sale --dry-run", 0).await;
    assert_contains(&preview, &["every member of workspace p*** would be opted out"]);
    let imported = run("import list.csv --purpose sale", 65).await;
    assert_contains(&imported, &["imported 3 of 4", "names a group but no valid person"]);
    assert_eq!(imported.matches("applies only to the person").count(), 1, "{imported}");
    // Only the node knows the group types if the caller cannot list the namespaces.
    shell.write("scoped.csv", "email,team\ne@example.com,pine\n,pine\n");
    let scoped = "brand: import scoped.csv --purpose sale --column workspace=team";
    assert_contains(&shell.expect(scoped, 65).await, &["group types", "no valid person"]);
    for group in ["pine", "77", "77.0"] {
        shell.expect(&format!("ada: check --id workspace:{group} --purpose sale"), 0).await;
    }
}
