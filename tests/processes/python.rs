//! Third-party Python clients: grpcio, with messages built through server reflection, and
//! schemathesis, which tests the REST API against its `OpenAPI` document.

use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use refrain::node::auth::Permission;
use test_support::{
    Node, eventually, expect, principal,
    python::{live, python},
    token_key,
};

/// Runs a client and asserts that it succeeds.
fn run(client: &mut Command, node: &Node) {
    let output = client.stdin(Stdio::null()).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(output.status.success(), "{printed}\nthe node's log:\n{}", node.log());
    println!("{printed}");
}

#[tokio::test]
async fn grpcio_client_works_through_reflection() {
    let Some(python) = python("import grpc, grpc_reflection, google.protobuf") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    // Checks on a stream use the node's default deadline, and not the client's.
    let flags = ["--deadline-default-ms", "60000"];
    let node = Node::start(&dir.path().join("node"), &token_key(dir.path()), &flags).await;
    node.until_ready().await;
    run(Command::new(python).arg(live("grpcio_client.py")).arg(&node.client), &node);
}

#[tokio::test]
async fn rest_api_conforms_to_openapi_document() {
    let Some(python) = python("import schemathesis") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let settings = dir.path().join("refrain.toml");
    // Approving an override requires a second principal.
    let principals = ["tester", "another"].map(|name| principal(name, &Permission::ALL));
    std::fs::write(&settings, principals.concat()).unwrap();
    let key = token_key(dir.path());
    let settings = settings.to_str().unwrap();
    let node = Node::start(&dir.path().join("node"), &key, &["--config", settings]).await;
    eventually("the node is ready", || {
        let serves = node.run(&["health"]).status.success();
        async move { serves.then_some(()) }
    })
    .await;
    // Give schemathesis a valid signed link, so that it can exercise the link route.
    let token = dir.path().join("token");
    std::fs::write(&token, "tester").unwrap();
    std::fs::set_permissions(&token, std::fs::Permissions::from_mode(0o600)).unwrap();
    let link_args =
        "link --email ada@example.com --purpose marketing.email --output json --token-file";
    let mut link_args: Vec<&str> = link_args.split(' ').collect();
    link_args.push(token.to_str().unwrap());
    let created: serde_json::Value =
        serde_json::from_str(&expect(&node.run(&link_args), 0)).unwrap();
    let link = created["path"].as_str().unwrap().strip_prefix("/u/").unwrap();
    let plan = std::fs::read_to_string(live("schemathesis.toml")).unwrap();
    let parameters = format!("[parameters]\n\"path.link\" = \"{link}\"\n");
    assert!(plan.contains("[parameters]\n"));
    let with_link = dir.path().join("schemathesis.toml");
    std::fs::write(&with_link, plan.replace("[parameters]\n", &parameters)).unwrap();
    let validate = "import json, sys, urllib.request, openapi_spec_validator as validator; \
                    validator.validate(json.load(urllib.request.urlopen(sys.argv[1])))";
    let url = format!("http://{}/openapi.json", node.client);
    run(Command::new(&python).args(["-c", validate, &url]), &node);
    run(
        Command::new(python)
            .args(["-m", "schemathesis.cli", "--config-file"])
            .arg(&with_link)
            .args(["run", "--no-color"])
            .args(["--header", "Authorization: Bearer tester"])
            .arg(url)
            .current_dir(dir.path()),
        &node,
    );
}
