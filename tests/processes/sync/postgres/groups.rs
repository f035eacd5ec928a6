//! Groups, stored regions and inherited defaults.

use refrain::node::auth::Permission;
use serde_json::{Value, json};
use test_support::{
    connector::Connector,
    database::Database,
    eventually, expect,
    gated::Gated,
    http::{json as call, send_as},
    principal, write_secret,
};

use super::{CUSTOMERS, config, visible};

/// The ID, account and workspace of each row.
const ROWS: [(u8, &str, &str); 5] =
    [(1, "ada", "acme"), (2, "bob", "acme"), (3, "kim", "beta"), (4, "", "acme"), (5, "joe", "")];

fn identifiers(account: &str, workspace: &str) -> Vec<Value> {
    let all = [("account", account), ("workspace", workspace)].into_iter();
    let present = all.filter(|(_, value)| !value.is_empty());
    present.map(|(kind, value)| json!({ "type": kind, "value": value })).collect()
}

#[tokio::test]
async fn mirror_and_gate_agree_with_checks_of_groups_and_regions() {
    let Some(database) = Database::start() else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let file = |name| dir.path().join(name).display().to_string();
    let principals = principal("ada", &Permission::ALL)
        + &principal("grace", &Permission::ALL)
        + &principal("sync", &[Permission::Check, Permission::Watch, Permission::OptOut])
        + "namespaces = ['default']";
    std::fs::write(file("refrain.toml"), principals).unwrap();
    for name in ["ada", "sync"] {
        write_secret(&dir.path().join(name), name);
    }
    let mut gated = Gated::with_flags(0, &["--config", &file("refrain.toml")]).await;
    gated.cluster.spawn().await;
    let node = &gated.cluster.nodes[0];
    for command in [["cluster", "init"], ["namespace", "list"]] {
        let flags = ["--timeout=60s", "--token-file", &file("ada")];
        expect(&node.run(&[&command[..], &flags].concat()), 0);
    }
    let sidecar = gated.sidecar(&["--token-file", &file("ada")]);
    let send =
        async |method, path: &str, body| send_as(node, "ada", method, path, &body).await.document();
    let approve = async |change| {
        let proposed = send("POST", "/admin/v1/changes", change).await;
        let path = format!("/admin/v1/changes/{}/approve", proposed["change_id"].as_str().unwrap());
        send_as(node, "grace", "POST", &path, &json!({})).await.ok();
    };
    let set = async |account, workspace, mut body: Value| {
        body["identifiers"] = identifiers(account, workspace).into();
        send("PATCH", "/v1/default/preferences", body).await;
    };

    database.sql("postgres", CUSTOMERS);
    let rows = ROWS.map(|(id, account, workspace)| format!("({id}, '{account}', '{workspace}')"));
    let table = format!(
        "TRUNCATE customers; ALTER TABLE customers ADD login text, ADD team text;
        INSERT INTO customers (id, login, team) VALUES {}",
        rows.join(", ")
    );
    database.sql("postgres", &table);
    // The first connector uses the bitmap, and the second uses joins and lookups.
    let first = config(&database, "refresh = '1s'\nlink_identifiers = true\n")
        .replace("id = 'account', email = 'email'", "login = 'account', team = 'workspace'")
        .replace("'analytics'", "'marketing.email'");
    let second = first.replace("people", "joins").replace("'analyst'", "'clerk'");
    let second = second.replace("link_identifiers = true", "query = 'TABLE customers'");
    let token = format!("cluster.token_file = '{}'\n", file("sync"));
    let mut connector = Connector::new(&gated.cluster.nodes, &(token + &first + &second));
    database.sql("postgres", "CREATE ROLE clerk LOGIN; GRANT SELECT ON customers TO clerk");
    for name in ["people", "joins"] {
        database.sql("postgres", &expect(&connector.run(&["sql", name]), 0));
    }
    database.sql("postgres", "GRANT SELECT ON customers TO sync");
    // Checks accept a custom type only once it has been written or declared.
    set("", "other", json!({ "preferences": { "sale": "out" } })).await;
    connector.start();

    let expect_allowed = async |ids: &str| {
        for (id, account, workspace) in ROWS {
            let identifiers = identifiers(account, workspace);
            let check = json!({ "identifiers": identifiers, "purpose": "marketing.email" });
            let gate = call(&*sidecar.address, "POST", "/v1/default/check", &check).await.json();
            for response in [gate, send("POST", "/v1/default/check", check).await] {
                assert_eq!(response["decision"] == "allow", ids.contains(&id.to_string()), "{id}");
            }
        }
        let shows = |role, relation| {
            let query = format!("SELECT string_agg(id::text, ' ' ORDER BY id) FROM {relation}");
            String::from_utf8_lossy(&database.psql(role, &query).stdout).trim_end() == ids
        };
        eventually(ids, || async {
            let view = "refrain.joins WHERE NOT opted_out";
            (visible(&database) == ids && shows("clerk", "customers") && shows("app", view))
                .then_some(())
        })
        .await;
    };
    expect_allowed("1 2 3 4 5").await;
    approve(json!({ "settings": { "namespace": "default", "group_types": ["workspace"] } })).await;
    set("", "beta", json!({ "preferences": { "marketing": "out" } })).await;
    expect_allowed("1 2 4 5").await;

    let regions = json!([{ "region": "EU", "deny": true }]);
    let purpose = json!({ "essential": false, "default_deny": false, "regions": regions });
    send("PUT", "/admin/v1/purposes/marketing", purpose).await;
    let mut opt_in =
        json!({ "preferences": { "marketing.email": "in" }, "evidence": { "statement": "form" } });
    set("ada", "acme", opt_in.clone()).await;
    set("kim", "beta", opt_in.clone()).await;
    expect_allowed("1").await;

    let link = json!({ "identifiers": identifiers("bob", "acme"), "region": "US" });
    send("POST", "/v1/default/identifiers:link", link).await;
    expect_allowed("1 2").await;
    opt_in["preferences"] = json!({ "analytics": "in" });
    opt_in["region"] = "US".into();
    set("joe", "", opt_in).await;
    expect_allowed("1 2 5").await;

    set("", "acme", json!({ "preferences": { "marketing.email": "out" } })).await;
    expect_allowed("5").await;
    assert!(sidecar.decided() > 0);
    assert!(!connector.log().contains("cannot be linked"), "{}", connector.log());
}
