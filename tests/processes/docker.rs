//! A three-node cluster started from the container image and the Compose file.

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use refrain::proto::v1::{
    Decision, StatusRequest, StatusResponse, cluster_service_client::ClusterServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use tempfile::TempDir;
use test_support::{
    binary, channel, check, eventually, opt_out_through,
    script::{Guide, shell_blocks},
    skip,
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Service names in the Compose file.
const NODES: [&str; 3] = ["node1", "node2", "node3"];

fn run(command: &mut Command) -> Output {
    command.stdin(Stdio::null()).output().unwrap()
}

/// Runs a command, asserts that it succeeds and returns its stdout.
fn run_ok(command: &mut Command) -> String {
    let output = run(command);
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{command:?}\n{out}\n{err}");
    out.into_owned()
}

/// Returns the command that invokes Compose, or `None` if Docker or Compose is unavailable.
fn compose_command() -> Option<Vec<&'static str>> {
    let works = |args: &[&str]| {
        let mut command = Command::new(args[0]);
        let output = command.args(&args[1..]).stdin(Stdio::null()).output();
        output.is_ok_and(|output| output.status.success())
    };
    if !works(&["docker", "info"]) {
        return None;
    }
    let forms = [vec!["docker", "compose"], vec!["docker-compose"]];
    forms.into_iter().find(|form| works(&[form.as_slice(), &["version"]].concat()))
}

/// A container image that is removed on drop.
struct Image(String);

impl Image {
    /// Builds the image from the static binary at `TEST_STATIC_BIN`. If the variable is not set,
    /// compiles a static binary first.
    fn build() -> Self {
        let image = Self(format!("refrain:test-{}", std::process::id()));
        let mut script = Command::new(format!("{ROOT}/deploy/build-image.sh"));
        script.args(["--tag", &image.0]);
        if let Some(binary) = std::env::var_os("TEST_STATIC_BIN") {
            script.arg("--binary").arg(binary);
        } else {
            let profile = binary().parent().unwrap();
            script.env("CARGO_TARGET_DIR", profile.parent().unwrap());
            if profile.ends_with("debug") {
                script.arg("--dev");
            }
        }
        run_ok(&mut script);
        image
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        run(Command::new("docker").args(["image", "rm", "--force", &self.0]));
    }
}

/// A Compose project that is torn down on drop.
struct Cluster {
    compose: Vec<&'static str>,
    project: String,
    dir: TempDir,
    ports: [u16; 3],
    image: Image,
}

impl Cluster {
    /// Prepares a copy of the Compose file with its own keys and free ports.
    fn new(compose: Vec<&'static str>, image: Image) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::copy(format!("{ROOT}/deploy/compose.yaml"), dir.path().join("compose.yaml"))
            .unwrap();
        for (name, byte) in [("token.key", "5b"), ("peer.key", "6c"), ("link.key", "7d")] {
            let key = dir.path().join(name);
            std::fs::write(&key, byte.repeat(32)).unwrap();
            let mode = std::os::unix::fs::PermissionsExt::from_mode(0o640);
            std::fs::set_permissions(&key, mode).unwrap();
        }
        let keys = "REFRAIN_PEER_KEY_FILE=peer.key\nREFRAIN_LINK_KEY_FILE=link.key\n";
        std::fs::write(dir.path().join(".env"), keys).unwrap();
        // Keep all three listeners open at the same time so that their ports differ.
        let held = NODES.map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports = held.map(|listener| listener.local_addr().unwrap().port());
        let project = format!("refrain-test-{}", std::process::id());
        Self { compose, project, dir, ports, image }
    }

    fn compose(&self, args: &[&str]) -> Command {
        let mut command = Command::new(self.compose[0]);
        let file: PathBuf = self.dir.path().join("compose.yaml");
        let group = std::os::unix::fs::MetadataExt::gid(&std::fs::metadata(&file).unwrap());
        command
            .args(&self.compose[1..])
            .args(["--project-name", &self.project, "--file"])
            .arg(file)
            .args(args)
            .current_dir(self.dir.path())
            .env("NODE_IMAGE", &self.image.0)
            .env("KEY_GROUP", group.to_string());
        for (node, port) in ["NODE1_PORT", "NODE2_PORT", "NODE3_PORT"].iter().zip(self.ports) {
            command.env(node, port.to_string());
        }
        command
    }

    /// Returns the host address of a node's published port.
    fn address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.ports[index])
    }

    /// Runs `docker inspect --format` on a node's container.
    fn inspect(&self, index: usize, format: &str) -> String {
        let id = run_ok(&mut self.compose(&["ps", "--quiet", "--all", NODES[index]]));
        let mut inspect = Command::new("docker");
        run_ok(inspect.args(["inspect", "--format", format, id.trim()])).trim().to_owned()
    }

    async fn until_healthy(&self, index: usize) {
        let description = format!("{} is healthy", NODES[index]);
        eventually(&description, || async {
            (self.inspect(index, "{{.State.Health.Status}}") == "healthy").then_some(())
        })
        .await;
    }

    async fn status(&self, index: usize) -> Option<StatusResponse> {
        let mut client = ClusterServiceClient::new(channel(&self.address(index))?);
        client.status(StatusRequest {}).await.ok().map(tonic::Response::into_inner)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = run(&mut self.compose(&["logs", "--no-color", "--tail", "100"]));
            eprintln!("{}", String::from_utf8_lossy(&logs.stdout));
        }
        run(&mut self.compose(&["down", "--volumes", "--timeout", "3"]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full image"]
async fn compose_cluster_denies_with_one_node_stopped() {
    let Some(compose) = compose_command() else {
        skip("docker", "Docker with Compose is not available");
        return;
    };
    let cluster = Cluster::new(compose, Image::build());
    run_ok(&mut cluster.compose(&["up", "--detach"]));
    run_ok(&mut cluster.compose(&["run", "--rm", "-T", "init"]));
    // `init` is idempotent.
    run_ok(&mut cluster.compose(&["run", "--rm", "-T", "init"]));
    for index in 0..NODES.len() {
        cluster.until_healthy(index).await;
        assert_eq!(cluster.inspect(index, "{{.HostConfig.ReadonlyRootfs}}"), "true");
        assert_eq!(cluster.inspect(index, "{{.Config.User}}"), "65532:65532");
    }

    let ada = "ada@example.com";
    let mut client = PreferenceServiceClient::new(channel(&cluster.address(0)).unwrap());
    opt_out_through(&mut client, ada).await;
    for index in 0..NODES.len() {
        assert_eq!(check(&cluster.address(index), ada).await.unwrap(), Decision::Deny);
    }

    // Stop the leader, which is the most disruptive case.
    let stopped = eventually("a leader is elected", || async {
        let status = cluster.status(0).await?;
        let leader = status.members.iter().find(|member| member.node_id == status.leader_id)?;
        NODES.iter().position(|node| leader.peer_address.starts_with(node))
    })
    .await;
    run_ok(&mut cluster.compose(&["stop", NODES[stopped]]));
    assert_eq!(
        cluster.inspect(stopped, "{{.State.ExitCode}}"),
        "0",
        "the node should exit with 0 on SIGTERM"
    );
    let bob = "bob@example.com";
    for index in (0..NODES.len()).filter(|index| *index != stopped) {
        let response = eventually("the check succeeds", || async {
            check(&cluster.address(index), ada).await.ok()
        })
        .await;
        assert_eq!(response, Decision::Deny, "through {}", NODES[index]);
        let mut client = PreferenceServiceClient::new(channel(&cluster.address(index)).unwrap());
        opt_out_through(&mut client, bob).await;
    }

    run_ok(&mut cluster.compose(&["start", NODES[stopped]]));
    cluster.until_healthy(stopped).await;
    for subject in [ada, bob] {
        assert_eq!(check(&cluster.address(stopped), subject).await.unwrap(), Decision::Deny);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full image"]
async fn compose_forms_no_cluster_after_lost_volume_or_with_one_key() {
    let Some(compose) = compose_command() else {
        return skip("docker", "Docker with Compose is not available");
    };
    let cluster = Cluster::new(compose, Image::build());
    let assert_init_fails = |reason: &str| {
        let output = run(&mut cluster.compose(&["run", "--rm", "-T", "init"]));
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(reason), "{error}");
    };
    let ada = "ada@example.com";
    run_ok(&mut cluster.compose(&["up", "--detach"]));
    run_ok(&mut cluster.compose(&["run", "--rm", "-T", "init"]));
    let mut client = PreferenceServiceClient::new(channel(&cluster.address(0)).unwrap());
    opt_out_through(&mut client, ada).await;

    // Restart with only the token key, and with an empty volume for node1.
    run_ok(&mut cluster.compose(&["down", "--timeout", "3"]));
    std::fs::remove_file(cluster.dir.path().join(".env")).unwrap();
    let volume = format!("{}_node1-data", cluster.project);
    run_ok(Command::new("docker").args(["volume", "rm", &volume]));
    run_ok(&mut cluster.compose(&["up", "--detach"]));
    cluster.until_healthy(1).await;
    assert_eq!(check(&cluster.address(1), ada).await.unwrap(), Decision::Deny);
    assert_init_fails("already belongs to cluster");
    assert_eq!(cluster.status(0).await.unwrap().cluster_id, "");

    run_ok(&mut cluster.compose(&["down", "--volumes", "--timeout", "3"]));
    run_ok(&mut cluster.compose(&["up", "--detach"]));
    assert_init_fails("peer");
    assert_eq!(cluster.status(0).await.unwrap().cluster_id, "");
}

/// Starts a cluster as the deployment guide describes, then replaces a node as the operations guide
/// describes.
#[test]
#[ignore = "slow: .ci/run full image"]
fn compose_guides_work() {
    let Some(compose) = compose_command() else {
        return skip("docker", "Docker with Compose is not available");
    };
    let image = Image::build();
    let deploy = shell_blocks("guides/deploy.md");
    let deploy = deploy.iter().find(|block| block.contains("KEY_GROUP"));
    Guide {
        page: "operate.md",
        variables: &[
            ("COMPOSE", &compose.join(" ")),
            ("NODE_IMAGE", &image.0),
            ("COMPOSE_PROJECT_NAME", &format!("refrain-guide-{}", std::process::id())),
        ],
        setup: &format!(
            r#"mkdir deploy
            cp "$root/deploy/compose.yaml" deploy
            export NODE1_PORT=7400 NODE2_PORT=7420 NODE3_PORT=7430
            docker() {{
              if [ "$1" = compose ]; then command $COMPOSE "${{@:2}}"; else command docker "$@"; fi
            }}
            trap 'docker compose -f deploy/compose.yaml down --volumes --timeout 3' EXIT
            {}
            refrain opt-out --email ada@example.com --purpose sale
            refrain cluster remove \
              "$(refrain cluster status | awk '/node2:/ {{ print $1; exit }}')""#,
            deploy.unwrap().replace(" exec ", " exec -T ")
        ),
        only: &["docker compose"],
        replace: &[
            ("deploy_node2", "${COMPOSE_PROJECT_NAME}_node2"),
            (" exec ", " exec -T "),
            // The quotes keep the containers' ports from being replaced.
            (":740", ":74''0"),
        ],
        finish: "refrain check --endpoint 127.0.0.1:7420 --email ada@example.com --purpose sale \
            || test $? = 3",
        expect: &["DENY"],
        ..Guide::default()
    }
    .run();
}
