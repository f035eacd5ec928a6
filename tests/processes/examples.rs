//! Runs the programs in `examples` against real nodes.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use test_support::{
    Cluster, KillOnDrop, Node, binary,
    http::{blocking, send_raw},
    python::python,
    root,
};

use crate::interfaces::trio::STEADY;

fn example(name: &str) -> PathBuf {
    // Build the example explicitly, because `cargo test` skips the examples when a single test
    // binary is selected.
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let built = Command::new(cargo)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .args(["build", "--offline", "--locked", "--quiet", "--example", name])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&built.stderr);
    assert!(built.status.success(), "{printed}");
    let dir = binary().parent().unwrap();
    dir.join("examples").join(name)
}

#[track_caller]
fn stdout_of(output: &Output, node: &Node) -> String {
    let errors = String::from_utf8_lossy(&output.stderr);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let log = node.log();
    assert!(output.status.success(), "{text}{errors}\nthe node's log:\n{log}");
    text
}

/// Asserts that the example dropped Ada's event and processed Grace's in each of its three modes:
/// verifying the event's stamp, calling `Check`, and verifying a stamp in an HTTP header.
#[track_caller]
fn assert_honors_opt_out(text: &str) {
    for way in ["by stamp: ", "by check: ", "by header:"] {
        let of = |name: &str| {
            let begins = format!("{way} {name}");
            let line = text.lines().find(|line| line.starts_with(&begins));
            let line = line.unwrap_or_else(|| panic!("{begins} is missing in {text}"));
            line[begins.len()..].trim().to_owned()
        };
        assert!(of("ada").starts_with("dropped: "), "{text}");
        assert_eq!(of("grace"), "used", "{text}");
    }
}

#[tokio::test]
async fn queue_example_drops_opted_out_events() {
    // Connect the example to a follower, so that its consumer does not read from the leader, which
    // commits the writes.
    let queue = example("queue");
    let cluster = Cluster::start(3, &STEADY).await;
    let node = &cluster.nodes[(cluster.leader().await + 1) % 3];
    let output = Command::new(queue)
        .arg(format!("http://{}", node.client))
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert_honors_opt_out(&stdout_of(&output, node));
}

#[tokio::test]
async fn python_queue_example_drops_opted_out_events() {
    let Some(python) = python("import grpc, grpc_tools, jwt, cryptography") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    let run = |name: &str| {
        let output = Command::new(&python)
            .current_dir(root().join("examples/python"))
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .args([name, &node.client])
            .stdin(Stdio::null())
            .output()
            .unwrap();
        stdout_of(&output, &node)
    };
    assert_honors_opt_out(&run("message_queue.py"));
    assert_watch_recovers(&python);
    let text = run("check.py");
    assert!(text.contains("denied, after the opt-out"), "{text}");
}

/// Runs a script to verify that the Python example replaces a stalled or lagging watch.
fn assert_watch_recovers(python: &Path) {
    let output = Command::new(python)
        .current_dir(root().join("tests/interop"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .arg("stamps_recover.py")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(output.status.success(), "{printed}");
}

/// An example service process that is killed on drop.
struct Service {
    _child: KillOnDrop,
    address: String,
}

impl Service {
    fn start(program: &mut Command) -> Self {
        let (child, line) = KillOnDrop::spawn_and_read_line(program.stdin(Stdio::null()));
        let address = line.strip_prefix("listening on ").unwrap();
        Self { _child: child, address: address.to_owned() }
    }

    /// Sends a GET request and returns the status code and the raw response.
    fn get(&self, page: &str, header: &str) -> (u16, String) {
        let response = blocking(send_raw(self.address.as_str(), "GET", page, header, b""));
        (response.status, response.text())
    }
}

#[tokio::test]
async fn guarded_service_requires_fresh_allow() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    let service = Service::start(
        Command::new(example("guarded_axum"))
            .args([&format!("http://{}", node.client), "127.0.0.1:0"]),
    );
    assert_requires_fresh_allow(&service, node);
}

#[tokio::test]
async fn python_guarded_service_requires_fresh_allow() {
    let Some(python) = python("import grpc, grpc_tools") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    let service = Service::start(
        Command::new(python)
            .current_dir(root().join("examples/python"))
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .args(["guarded_service.py", &node.client, "127.0.0.1:0"]),
    );
    assert_requires_fresh_allow(&service, node);
}

fn assert_requires_fresh_allow(service: &Service, mut node: Node) {
    let account = "x-account: 4711\r\n";
    let (status, response) = service.get("/recommendations", account);
    assert_eq!(status, 200, "{response}");
    assert!(response.contains("as of revision"), "{response}");
    assert_eq!(service.get("/recommendations", "").0, 403);

    let opted_out = node.run(&["opt-out", "--id", "account:4711", "--purpose", "personalization"]);
    assert!(opted_out.status.success());
    assert_eq!(service.get("/recommendations", account).0, 403);

    node.kill();
    let other = "x-account: 4712\r\n";
    assert_eq!(service.get("/recommendations", other).0, 503);
    assert_eq!(service.get("/", "").0, 200);
}
