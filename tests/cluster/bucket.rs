//! Backups to a mock of an S3 store that lacks `DeleteObjects`.

use std::{
    collections::BTreeMap,
    process::Output,
    sync::{Arc, Mutex},
};

use axum::{
    body::Bytes,
    extract::State,
    http::{Method, StatusCode, Uri},
    response::IntoResponse,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use test_support::{Node, assert_contains, binary, eventually, expect, refrain};
use tokio::{process::Command, sync::oneshot};

#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, Bytes>,
    /// A method that fails, with the status and the error code.
    error: Option<(Method, StatusCode, &'static str)>,
    /// Reports the next download of a state, and delays it until it is released.
    pause: Option<(oneshot::Sender<()>, oneshot::Receiver<()>)>,
}

async fn respond(
    State(bucket): State<Arc<Mutex<Bucket>>>,
    method: Method,
    uri: Uri,
    body: Bytes,
) -> impl IntoResponse {
    let key = uri.path().trim_start_matches("/backups").trim_start_matches('/').to_owned();
    let pause = bucket.lock().unwrap().pause.take_if(|_| key.contains("state/"));
    if let Some((reached, released)) = pause {
        reached.send(()).unwrap();
        released.await.unwrap();
    }
    let mut bucket = bucket.lock().unwrap();
    let error = bucket.error.clone().filter(|error| error.0 == method);
    let (status, body) = match (method, error) {
        (_, Some((_, status, code))) => (status, format!("<Code>{code}</Code>").into()),
        (Method::PUT, _) => {
            bucket.objects.insert(key, body);
            (StatusCode::OK, Bytes::new())
        }
        (Method::DELETE, _) => {
            bucket.objects.remove(&key);
            (StatusCode::NO_CONTENT, Bytes::new())
        }
        (Method::GET, _) if key.is_empty() => (StatusCode::OK, list(&bucket, &uri).into()),
        (Method::GET, _) => match bucket.objects.get(&key) {
            Some(object) => (StatusCode::OK, object.clone()),
            None => (StatusCode::NOT_FOUND, Bytes::new()),
        },
        _ => (StatusCode::METHOD_NOT_ALLOWED, Bytes::new()),
    };
    (status, [("etag", "\"1\"")], body)
}

fn list(bucket: &Bucket, uri: &Uri) -> String {
    let query = uri.query().unwrap().replace("%2F", "/");
    let prefix = query.split('&').find_map(|pair| pair.strip_prefix("prefix=")).unwrap();
    let found = bucket.objects.iter().filter(|(key, _)| key.starts_with(prefix));
    let found = found.map(|(key, object)| {
        format!(
            "<Contents><Key>{key}</Key><Size>{}</Size>\
             <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
            object.len()
        )
    });
    format!("<ListBucketResult>{}</ListBucketResult>", found.collect::<Vec<_>>().concat())
}

struct Fixture {
    bucket: Arc<Mutex<Bucket>>,
    url: String,
    recipient: String,
    node: Node,
    dir: TempDir,
}

impl Fixture {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let bucket = Arc::<Mutex<Bucket>>::default();
        let routes = axum::Router::new().fallback(respond).with_state(Arc::clone(&bucket));
        tokio::spawn(axum::serve(listener, routes).into_future());
        let dir = tempfile::tempdir().unwrap();
        let key = dir.path().join("backup.key").display().to_string();
        let recipient = expect(&refrain("", &["backup", "key", &key]), 0).trim().to_owned();
        Self { bucket, url, recipient, node: Node::start_single(&dir).await, dir }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).current_dir(self.dir.path()).env_clear().envs([
            ("REFRAIN_ENDPOINT", &*self.node.client),
            ("AWS_ENDPOINT_URL", &self.url),
            ("AWS_METADATA_ENDPOINT", &self.url),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "hunter2"),
        ]);
        command
    }

    async fn run(&self, line: &str, settings: &[(&str, &str)]) -> Output {
        self.command(line).envs(settings.iter().copied()).output().await.unwrap()
    }

    /// Records an opt-out, and backs it up.
    async fn back_up(&self, account: u32, settings: &[(&str, &str)]) -> Output {
        expect(&self.run(&format!("opt-out --id account:{account} --all"), &[]).await, 0);
        self.run(&format!("backup s3://backups/a --recipient {}", self.recipient), settings).await
    }
}

#[tokio::test]
async fn settings_are_trimmed_or_rejected_by_name() {
    let fixture = Fixture::start().await;
    let url = format!("{}\n", fixture.url);
    expect(&fixture.back_up(1, &[("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "false")]).await, 0);
    let padded = [("AWS_ENDPOINT_URL", &*url), ("AWS_ACCESS_KEY_ID", "id\n"), ("AWS_REGION", "")];
    expect(&fixture.back_up(1, &padded).await, 0);
    for (name, value) in [
        ("AWS_ENDPOINT_URL", fixture.url.trim_start_matches("http://")),
        ("AWS_ENDPOINT_URL", &format!("{}/a b", fixture.url)),
        ("AWS_ENDPOINT_URL", &format!("{}?sig=a", fixture.url)),
        ("AWS_ACCESS_KEY_ID", "a\nb"),
        ("AWS_REGION", "US East"),
        ("AWS_UNSIGNED_PAYLOAD", "maybe"),
    ] {
        assert_contains(&expect(&fixture.back_up(1, &[(name, value)]).await, 64), &[name]);
    }
}

#[tokio::test]
async fn store_errors_have_their_own_message_and_status() {
    let fixture = Fixture::start().await;
    expect(&fixture.back_up(1, &[]).await, 0);
    let errors = [
        (Method::GET, StatusCode::NOT_FOUND, "NoSuchBucket", 64, "bucket does not exist"),
        (Method::GET, StatusCode::FORBIDDEN, "InvalidObjectState", 77, "archive tier"),
        (Method::GET, StatusCode::BAD_REQUEST, "InvalidToken", 77, "credentials are invalid"),
        (Method::PUT, StatusCode::FORBIDDEN, "hunter2", 77, "permission to write"),
        (Method::DELETE, StatusCode::FORBIDDEN, "AccessDenied", 77, "permission to delete"),
    ];
    for (account, (method, status, code, exit, message)) in (2..).zip(errors) {
        fixture.bucket.lock().unwrap().error = Some((method, status, code));
        let output = expect(&fixture.back_up(account, &[]).await, exit);
        assert!(output.contains(message) && !output.contains("hunter2"), "{output}");
    }
    fixture.bucket.lock().unwrap().error = Some((Method::PUT, StatusCode::NOT_FOUND, ""));
    let no_keys = [("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")];
    assert_contains(&expect(&fixture.back_up(1, &no_keys).await, 69), &["set AWS_ACCESS_KEY_ID"]);
}

#[tokio::test]
async fn verification_survives_a_run_that_replaces_the_state() {
    let fixture = Fixture::start().await;
    expect(&fixture.back_up(1, &[]).await, 0);
    let ((reach, reached), (release, released)) = (oneshot::channel(), oneshot::channel());
    fixture.bucket.lock().unwrap().pause = Some((reach, released));
    let verify = || fixture.run("backup verify s3://backups/a --key backup.key", &[]);
    let replace = async {
        reached.await.unwrap();
        expect(&fixture.back_up(2, &[]).await, 0);
        release.send(()).unwrap();
    };
    expect(&tokio::join!(verify(), replace).0, 0);
    fixture.bucket.lock().unwrap().objects.retain(|key, _| !key.contains("state/"));
    assert_contains(&expect(&verify().await, 65), &["is damaged"]);
}

#[tokio::test]
async fn stopped_continuous_backup_uploads_its_pending_update() {
    let fixture = Fixture::start().await;
    let line = format!("backup s3://backups/a --recipient {} --follow", fixture.recipient);
    let mut backup = fixture.command(&line).kill_on_drop(true).spawn().unwrap();
    let backed_up = || {
        let manifest = fixture.bucket.lock().unwrap().objects.get("a/manifest.json").cloned()?;
        serde_json::from_slice::<Value>(&manifest).unwrap()["journal"]["revision"].as_u64()
    };
    let opt_out = async |account: u32| {
        let output =
            fixture.run(&format!("opt-out --id account:{account} --all -o json"), &[]).await;
        serde_json::from_slice::<Value>(&output.stdout).unwrap()["revision"].as_u64()
    };
    eventually("the first pass ends", || async { backed_up() }).await;
    let first = opt_out(1).await;
    eventually("the backup is updated", || async { (backed_up() >= first).then_some(()) }).await;
    let last = opt_out(2).await;
    let pid = Pid::from_raw(backup.id().unwrap().try_into().unwrap()).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    assert!(backup.wait().await.unwrap().success());
    assert!(last > first && backed_up() >= last);
}
