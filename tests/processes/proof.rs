//! Verification of receipts and the journal, with `refrain verify` and with an independent
//! verifier.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use test_support::{TEST_TIMEOUT, binary, eventually, expect, python::python, root};

use crate::interfaces::trio::{ADA, MAILER, STEADY, Trio};

/// A three-node cluster, and a directory with its verifier keys and a receipt.
struct Fixture {
    trio: Trio,
    dir: tempfile::TempDir,
}

impl Fixture {
    async fn start() -> Self {
        let trio = Trio::start(&STEADY).await;
        let dir = tempfile::tempdir().unwrap();
        let fixture = Self { trio, dir };
        // Each node creates its key when it first signs a checkpoint, and the other nodes receive
        // the key shortly afterward.
        for index in 0..3 {
            eventually("a node signs its checkpoint", || async {
                let output = fixture.run_cli(ADA, index, &["journal", "checkpoint"]);
                output.status.success().then_some(())
            })
            .await;
        }
        let listed = expect(&fixture.run_cli(ADA, 0, &["journal", "keys"]), 0);
        assert_eq!(listed.matches("# node ").count(), 3, "{listed}");
        std::fs::write(fixture.path("keys"), listed).unwrap();
        let receipt = fixture.path("receipt.json");
        let args = "opt-out --email ada@example.com --purpose sale --receipt";
        let mut args: Vec<&str> = args.split(' ').collect();
        args.push(receipt.to_str().unwrap());
        expect(&fixture.run_cli(ADA, 1, &args), 0);
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn client(&self, index: usize) -> &str {
        &self.trio.nodes[index].client
    }

    fn run_cli(&self, principal: &str, index: usize, args: &[&str]) -> Output {
        run_cli(principal, self.client(index), self.dir.path(), args)
    }

    /// Runs `refrain verify` as Ada against `endpoints`.
    fn verify(&self, endpoints: &str, args: &str) -> Output {
        let args: Vec<&str> = ["verify"].into_iter().chain(args.split(' ')).collect();
        run_cli(ADA, endpoints, self.dir.path(), &args)
    }

    /// Imports more events than fit in one entry bundle, so that the tree has two levels of tiles.
    fn grow(&self) {
        let table = self.path("table.csv");
        let people = (0..700).map(|row| format!("person{row}@example.com,analytics\n"));
        let rows = format!("email,purposes\n{}", people.collect::<String>());
        std::fs::write(&table, rows).unwrap();
        let import = ["import", table.to_str().unwrap()];
        expect(&self.run_cli(ADA, 2, &import), 0);
    }
}

fn run_cli(principal: &str, address: &str, dir: &Path, args: &[&str]) -> Output {
    Command::new(binary())
        .args(args)
        .env("REFRAIN_ENDPOINT", address)
        .env("REFRAIN_TOKEN", principal)
        .env("XDG_CONFIG_HOME", dir)
        .current_dir(dir)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_accepts_valid_proofs_and_detects_tampering() {
    let fixture = Fixture::start().await;
    // Nothing listens on this address, which proves that receipts are verified offline.
    let verify = |args: &str| fixture.verify("127.0.0.1:1", args);
    let every = [0, 1, 2].map(|index| fixture.client(index)).join(",");
    let output = expect(&verify("receipt.json --keys keys"), 0);
    assert!(output.contains("opted out of sale"), "{output}");
    expect(&verify("receipt.json --keys keys --since keys"), 64);
    expect(&verify("--log http://127.0.0.1:1 --keys keys --save keys"), 64);

    // Tampering with the event, the proof or the checkpoint is detected.
    let original = std::fs::read_to_string(fixture.path("receipt.json")).unwrap();
    for (from, to) in [
        ("\"sale\"", "\"analytics\""),
        ("ConsentWithdrawn", "ConsentGiven"),
        ("\"revision\": ", "\"revision\": 1"),
        ("\"leaf\": \"C", "\"leaf\": \"D"),
        ("\\n", "\\n1"),
    ] {
        let changed = original.replacen(from, to, 1);
        assert_ne!(changed, original, "{from}");
        std::fs::write(fixture.path("changed.json"), changed).unwrap();
        let output = expect(&verify("changed.json --keys keys"), 1);
        assert!(output.contains("cannot verify changed.json"), "{output}");
    }
    let other = "refrain/other+c8c9fdfd+AcC1OEDDYQpRJQ8AJdyaA7F/0M2OFDrATL0SfO0la9oa";
    expect(&verify(&format!("receipt.json --key {other}")), 64);
    expect(&verify("receipt.json"), 64);

    // Mark each key as retired one revision after it was added. Signatures made after that revision
    // must be rejected.
    let listed = std::fs::read_to_string(fixture.path("keys")).unwrap();
    let retired: String = listed
        .lines()
        .map(|line| match line.rsplit_once("added at revision ") {
            Some((_, added)) => {
                let at = added.parse::<u64>().unwrap() + 1;
                format!("{line}, retired at {at}\n")
            }
            None => format!("{line}\n"),
        })
        .collect();
    std::fs::write(fixture.path("retired"), &retired).unwrap();
    let log = format!("--log {} --keys retired --save never", fixture.client(0));
    for args in ["receipt.json --keys retired", &log] {
        let output = expect(&verify(args), 1);
        assert!(output.contains("was retired at revision"), "{output}");
    }
    assert!(!fixture.path("never").exists());
    std::fs::write(fixture.path("retired"), retired.replace("retired at ", "retired at about "))
        .unwrap();
    expect(&verify("receipt.json --keys retired"), 64);

    // The journal is append-only on every node. Reading tiles requires the `audit` permission.
    let first = format!("--log {} --keys keys --save kept", fixture.client(0));
    expect(&verify(&first), 0);
    fixture.grow();
    for index in 0..3 {
        let node = fixture.client(index);
        let args = format!("--log http://{node}/ --keys keys --since kept --all");
        let output = expect(&fixture.verify(&every, &args), 0);
        assert!(output.contains("is an append-only extension"), "{output}");
    }
    let args = format!("verify --log {} --keys keys --since kept", fixture.client(0));
    let args: Vec<&str> = args.split(' ').collect();
    let output = expect(&fixture.run_cli(MAILER, 0, &args), 77);
    assert!(output.contains("audit"), "{output}");

    // Flip one bit of each resource in transit. The verifier must detect the change every time.
    for (resource, flipped) in [
        ("/checkpoint", 60),
        ("/tile/0/000", 40),
        ("/tile/0/", 5),
        ("/tile/1/", 9),
        ("/tile/entries/000", 900),
        ("/tile/entries/", 70),
    ] {
        let (tampering_proxy, _) =
            tampering_proxy(fixture.client(1).parse().unwrap(), resource, flipped);
        let args = format!("--log {tampering_proxy} --keys keys --since kept --all --save never");
        let output = expect(&fixture.verify(&tampering_proxy.to_string(), &args), 1);
        assert!(
            output.contains("HAS BEEN ALTERED")
                || output.contains("WERE CHANGED")
                || output.contains("cannot verify the checkpoint from"),
            "{resource}: {output}"
        );
        assert!(!fixture.path("never").exists(), "{resource}: an unverified checkpoint was saved");
    }
    expect(&verify("--log 127.0.0.1:1 --keys keys"), 69);
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_sends_access_token_only_to_trusted_hosts() {
    let fixture = Fixture::start().await;
    std::fs::write(fixture.path("token"), ADA).unwrap();
    let only_ours = std::fs::Permissions::from_mode(0o600);
    std::fs::set_permissions(fixture.path("token"), only_ours).unwrap();
    let node = fixture.client(0);
    // A mirror that forwards responses unchanged.
    let (mirror, captured) = tampering_proxy(node.parse().unwrap(), "/nothing", 0);
    let args = format!("--log http://{mirror}/ --keys keys --all");
    let output = expect(&fixture.verify(node, &args), 77);
    assert!(output.contains(&format!("--endpoint {mirror}")), "{output}");
    assert!(output.contains("--token-file"), "{output}");
    for request in captured.lock().unwrap().drain(..) {
        assert!(!request.contains("Authorization"), "{request}");
    }
    // The CLI sends the access token to the mirror in two cases: the mirror is one of the
    // endpoints, or `--token-file` is passed. In both cases, only tile requests include the token.
    let endpoints = format!("{node},{mirror}");
    for (endpoint, more) in [(&*endpoints, ""), (node, " --token-file token")] {
        expect(&fixture.verify(endpoint, &format!("{args}{more}")), 0);
        let captured: Vec<String> = captured.lock().unwrap().drain(..).collect();
        assert!(captured.len() > 2, "{captured:?}");
        for request in captured {
            let has_token = request.contains(&format!("Authorization: Bearer {ADA}"));
            assert_eq!(has_token, !request.starts_with("GET /checkpoint"), "{request}");
        }
    }
    // An access token that is stored in a CLI context is sent only to that context's endpoints.
    let set = ["context", "set", "ours", "--endpoint", node, "--token-file", "token"];
    expect(&run_cli("", "", fixture.dir.path(), &set), 0);
    for (log, status) in [(node, 0), (&*mirror.to_string(), 77)] {
        let args = format!("--context ours --log {log} --keys keys --all");
        expect(&fixture.verify("127.0.0.1:1", &args), status);
    }
    // Saving to `kept.txt` must not overwrite the unrelated file `kept.new`, whose name resembles
    // that of a temporary file.
    std::fs::copy(fixture.path("keys"), fixture.path("kept.new")).unwrap();
    expect(&fixture.verify(node, &format!("--log {node} --keys keys --save kept.txt")), 0);
    assert!(fixture.path("kept.new").exists() && fixture.path("kept.txt").exists());
}

/// Starts a proxy to `node` that corrupts responses. Returns the proxy's address and the requests
/// that it receives.
///
/// If a request's path starts with `prefix`, the proxy flips one bit in the response body at offset
/// `byte`. If the body is too short, it flips a bit in the last byte instead.
fn tampering_proxy(
    node: SocketAddr,
    prefix: &'static str,
    byte: usize,
) -> (SocketAddr, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let all = Arc::<Mutex<Vec<String>>>::default();
    let captured = Arc::clone(&all);
    thread::spawn(move || {
        for client in listener.incoming() {
            let mut client = client.unwrap();
            let mut server = TcpStream::connect(node).unwrap();
            for stream in [&client, &server] {
                stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
            }
            let mut request = vec![0; 4096];
            let read = client.read(&mut request).unwrap();
            let request = String::from_utf8(request[..read].to_vec()).unwrap();
            // Header names are case-insensitive.
            let noted = request.replace("authorization: ", "Authorization: ");
            captured.lock().unwrap().push(noted);
            let request = request.replacen("\r\n", "\r\nConnection: close\r\n", 1);
            server.write_all(request.as_bytes()).unwrap();
            let mut response = Vec::new();
            server.read_to_end(&mut response).unwrap();
            if request.starts_with(&format!("GET {prefix}")) {
                let mut ends = response.windows(4);
                let body = ends.position(|four| four == b"\r\n\r\n").unwrap() + 4;
                let at = (body + byte).min(response.len() - 1);
                response[at] ^= 1;
            }
            // The client may already have closed the connection.
            let _ = client.write_all(&response);
        }
    });
    (address, all)
}

#[tokio::test(flavor = "multi_thread")]
async fn independent_verifier_accepts_journal() {
    let Some(python) = python("import aics_tlog") else {
        return;
    };
    let fixture = Fixture::start().await;
    let checkpoint = expect(&fixture.run_cli(ADA, 0, &["journal", "checkpoint"]), 0);
    std::fs::write(fixture.path("kept"), checkpoint).unwrap();
    fixture.grow();
    std::fs::write(fixture.path("token"), ADA).unwrap();
    let script = root().join("tests/interop/tlog_verifier.py");
    let output = Command::new(python)
        .arg(script)
        .args(["keys", "kept", "receipt.json", "token"])
        .args((0..3).map(|index| format!("http://{}", fixture.client(index))))
        .current_dir(fixture.dir.path())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    println!("{}", expect(&output, 0));
}
