//! A demo of an online shop with three components: nginx controls access to pages, a relay filters
//! click events, and a worker runs jobs. One person's opt-out takes effect in all three components
//! without affecting other people.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use async_nats::jetstream;
use futures::StreamExt as _;
use refrain_cli_client::{CommandError, format_duration, serve_http};
use refrain_client::identifier;
use refrain_proto::v1::SetOptOutRequest;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    process::Child,
    time::{Instant, sleep, timeout},
};

use super::{
    DEMO_TIMEOUT, client_builder,
    load::VISITOR,
    node::{DemoNode, command},
    reporter::DemoReporter,
};

const OTHER_VISITOR: &str = "bob@example.com";
const PURPOSE: &str = "personalization";

/// Runs the shop demo. Returns a JSON object with each component's enforcement latency: the time in
/// milliseconds between sending the opt-out and the component enforcing it.
pub async fn run(
    nodes: &[DemoNode],
    dir: &Path,
    reporter: &DemoReporter<'_>,
) -> Result<Value, CommandError> {
    let client = client_builder(nodes).build()?;
    reporter.section("Starting a shop")?;
    let task = reporter.task("starting nginx, NATS and a relay");
    let shop = with_timeout(Shop::open(&nodes[0], dir)).await?;
    task.done("nginx, NATS and a relay started", "")?;

    let task = reporter.task("Ada visits the shop");
    let job = async |person| Ok(client.permit([identifier::email(person)], PURPOSE).await?);
    with_timeout(shop.expect_page(VISITOR, "200")).await?;
    with_timeout(shop.expect_click(VISITOR, "allowed")).await?;
    let (ada_permit, bob_permit) =
        (with_timeout(job(VISITOR)).await?, with_timeout(job(OTHER_VISITOR)).await?);
    let worker = tokio::spawn(async move { ada_permit.run(sleep(DEMO_TIMEOUT)).await });
    task.done(
        "Ada and Bob visit the shop",
        "pages are served, clicks are relayed, and a job runs for each visitor",
    )?;

    reporter.section("Ada opts out")?;
    let (task, started_at) = (reporter.task("opting out"), Instant::now());
    let request = SetOptOutRequest {
        identifiers: vec![identifier::email(VISITOR)],
        purposes: vec![PURPOSE.to_owned()],
        ..Default::default()
    };
    client.opt_out(request).await?;
    task.done(format!("opted out of {PURPOSE}"), "")?;
    let mut stopped = json!({});
    let mut record_stop = |name: &str, message: &str| {
        stopped[name] = json!(started_at.elapsed().as_millis());
        reporter.success(
            message,
            format_args!("{} after the opt-out", format_duration(started_at.elapsed())),
        )
    };
    with_timeout(shop.expect_page(VISITOR, "403")).await?;
    record_stop("page_ms", "the proxy blocks Ada's page request")?;
    with_timeout(shop.expect_click(VISITOR, "aside")).await?;
    record_stop("queue_ms", "the relay sends Ada's click event to the dead-letter queue")?;
    with_timeout(async {
        ensure!(
            worker.await?.is_err_and(|denied| denied.answer().is_some()),
            "the opt-out did not stop Ada's job"
        );
        Ok(())
    })
    .await?;
    record_stop("job_ms", "Ada's running job stops")?;

    with_timeout(shop.expect_page(OTHER_VISITOR, "200")).await?;
    with_timeout(shop.expect_click(OTHER_VISITOR, "allowed")).await?;
    with_timeout(async { Ok(bob_permit.check()?) }).await?;
    reporter.success("Bob's page views, click events and running job are unaffected", "")?;
    reporter.print(
        "\n\
         To set this up yourself, see docs/guides/proxies.md, docs/guides/relay.md and \
         docs/guides/permits.md",
    )?;
    Ok(stopped)
}

async fn with_timeout<T>(work: impl Future<Output = Result<T>>) -> Result<T, CommandError> {
    let done = timeout(DEMO_TIMEOUT, work)
        .await
        .context("timed out waiting for the shop; rerun with --keep to inspect its logs")
        .flatten();
    done.map_err(|error| CommandError::other(format!("{error:#}")))
}

struct Shop {
    proxy: String,
    broker: jetstream::Context,
    _processes: [Child; 3],
}

impl Shop {
    async fn open(node: &DemoNode, dir: &Path) -> Result<Self> {
        let listen = async || {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            anyhow::Ok((listener.local_addr()?, listener))
        };
        let (pages, listener) = listen().await?;
        tokio::spawn(serve_http(listener, axum::Router::new().fallback("Picked for you")));
        let (proxy, nats) = (listen().await?.0.to_string(), listen().await?.0);
        let config = include_str!("nginx.conf")
            .replace("127.0.0.1:7400", &node.client)
            .replace("127.0.0.1:8000", &pages.to_string())
            .replace("127.0.0.1:8080", &proxy);
        std::fs::write(dir.join("nginx.conf"), config)?;
        let start = |program: &Path, args: &[&str]| {
            let started = command(program, &dir.join("shop.log"))?
                .args(args)
                .current_dir(dir)
                // Debian installs nginx and nats-server in `/usr/sbin`, which is not on a regular
                // user's `PATH`.
                .env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default()))
                .spawn();
            started.with_context(|| {
                format!(
                    "cannot start {}; make sure that it is on the PATH \
                 (Debian: apt install nginx-light nats-server)",
                    program.display()
                )
            })
        };
        let nginx = start(
            "nginx".as_ref(),
            &[
                "-p",
                ".",
                "-c",
                "nginx.conf",
                "-g",
                "daemon off; master_process off; pid nginx.pid;",
            ],
        )?;
        let server = start(
            "nats-server".as_ref(),
            &["-js", "-sd", ".", "-a", "127.0.0.1", "-p", &nats.port().to_string()],
        )?;
        while TcpStream::connect(&proxy).await.and(TcpStream::connect(nats).await).is_err() {
            sleep(Duration::from_millis(20)).await;
        }
        let broker = jetstream::new(async_nats::connect(nats.to_string()).await?);
        broker
            .create_stream(jetstream::stream::Config {
                name: "shop".into(),
                subjects: vec!["clicks".into(), "clicks.*".into()],
                ..Default::default()
            })
            .await?;
        let relay = format!(
            "relay --endpoint {} --broker nats://{nats} --from clicks --to clicks.allowed --aside \
             clicks.aside --purpose {PURPOSE} --person email=json:email",
            node.client
        );
        let relay = start(&std::env::current_exe()?, &relay.split(' ').collect::<Vec<_>>())?;
        Ok(Self { proxy, broker, _processes: [relay, nginx, server] })
    }

    /// Requests a page as `person` through the proxy, and fails unless the response has the given
    /// status.
    async fn expect_page(&self, person: &str, status: &str) -> Result<()> {
        let (mut stream, mut response) = (TcpStream::connect(&self.proxy).await?, String::new());
        stream.write_all(format!("GET / HTTP/1.0\r\nX-Email: {person}\r\n\r\n").as_bytes()).await?;
        stream.read_to_string(&mut response).await?;
        let decided = response.contains("Picked for you") || response.contains("OPTED_OUT");
        ensure!(
            decided && response.split(' ').nth(1) == Some(status),
            "expected status {status} for the page requested by {person}, got: {response}"
        );
        Ok(())
    }

    /// Publishes a click event for `person`. Fails unless the relay forwards the event to a NATS
    /// subject that ends in `subject_suffix`.
    async fn expect_click(&self, person: &str, subject_suffix: &str) -> Result<()> {
        let mut relayed = self.broker.client().subscribe("clicks.*").await?;
        self.broker.publish("clicks", json!({ "email": person }).to_string().into()).await?.await?;
        let arrived = relayed.next().await.context("the NATS subscription closed")?.subject;
        ensure!(
            arrived.ends_with(subject_suffix),
            "the click from {person} was relayed to the wrong NATS subject: {arrived}"
        );
        Ok(())
    }
}
