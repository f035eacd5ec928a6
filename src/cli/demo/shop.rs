//! A shop with nginx before its pages, a relay behind its clicks, and a worker: one opt-out stops all three, for one person.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use async_nats::jetstream;
use futures::StreamExt as _;
use refrain::{client::identifier, proto::v1::SetOptOutRequest};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    process::Child,
    time::{Instant, sleep, timeout},
};

use super::{
    PATIENCE, client_of,
    load::VISITOR,
    node::{Node, command},
    story::Story,
};
use crate::cli::program::{Failure, span};

const OTHER: &str = "bob@example.com";
const PURPOSE: &str = "personalization";

/// Returns how many milliseconds after the opt-out was sent each part had stopped.
pub async fn play(nodes: &[Node], folder: &Path, story: &Story<'_>) -> Result<Value, Failure> {
    let client = client_of(nodes).build()?;
    story.chapter("A shop")?;
    let task = story.task("starting nginx, NATS and a relay");
    let shop = step(Shop::open(&nodes[0], folder)).await?;
    task.done("nginx, NATS and a relay started", "")?;

    let task = story.task("Ada shops");
    let job = async |person| Ok(client.permit([identifier::email(person)], PURPOSE).await?);
    step(shop.page(VISITOR, "200")).await?;
    step(shop.click(VISITOR, "allowed")).await?;
    let (hers, his) = (step(job(VISITOR)).await?, step(job(OTHER)).await?);
    let worker = tokio::spawn(async move { hers.run(sleep(PATIENCE)).await });
    task.done(
        "Ada and Bob shop",
        "pages are served, clicks go on, a job runs for each",
    )?;

    story.chapter("Ada opts out")?;
    let (task, began) = (story.task("opting out"), Instant::now());
    let request = SetOptOutRequest {
        identifiers: vec![identifier::email(VISITOR)],
        purposes: vec![PURPOSE.to_owned()],
        ..Default::default()
    };
    client.opt_out(request).await?;
    task.done(format!("of {PURPOSE}"), "")?;
    let mut stopped = json!({});
    let mut tell = |name: &str, words: &str| {
        stopped[name] = json!(began.elapsed().as_millis());
        story.seen(
            words,
            format_args!("{} after she said so", span(began.elapsed())),
        )
    };
    step(shop.page(VISITOR, "403")).await?;
    tell("page_ms", "the proxy refuses her page")?;
    step(shop.click(VISITOR, "aside")).await?;
    tell("queue_ms", "the relay puts her click aside")?;
    step(async {
        ensure!(
            worker.await?.is_err_and(|why| why.answer().is_some()),
            "her job wasn't stopped by her opt-out"
        );
        Ok(())
    })
    .await?;
    tell("job_ms", "her running job stops")?;

    step(shop.page(OTHER, "200")).await?;
    step(shop.click(OTHER, "allowed")).await?;
    step(async { Ok(his.check()?) }).await?;
    story.seen("Bob's page, click and job go on", "")?;
    story.say("\nFor your own: docs/proxies.md, docs/relay.md and docs/permits.md")?;
    Ok(stopped)
}

async fn step<T>(work: impl Future<Output = Result<T>>) -> Result<T, Failure> {
    let done = timeout(PATIENCE, work)
        .await
        .context("the shop doesn't answer; with --keep, its logs stay")
        .flatten();
    done.map_err(|why| Failure::other(format!("{why:#}")))
}

struct Shop {
    proxy: String,
    broker: jetstream::Context,
    _processes: [Child; 3],
}

impl Shop {
    async fn open(node: &Node, folder: &Path) -> Result<Self> {
        let listen = async || {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            anyhow::Ok((listener.local_addr()?, listener))
        };
        let (pages, listener) = listen().await?;
        tokio::spawn(
            axum::serve(listener, axum::Router::new().fallback("Picked for you")).into_future(),
        );
        let (proxy, nats) = (listen().await?.0.to_string(), listen().await?.0);
        let config = include_str!("../../../deploy/proxies/nginx.conf")
            .replace("127.0.0.1:7400", &node.client)
            .replace("127.0.0.1:8000", &pages.to_string())
            .replace("127.0.0.1:8080", &proxy);
        std::fs::write(folder.join("nginx.conf"), config)?;
        let start = |program: &Path, args: &[&str]| {
            let started = command(program, &folder.join("shop.log"))?
                .args(args)
                .current_dir(folder)
                // Where Debian has both, outside of a user's own path.
                .env(
                    "PATH",
                    format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default()),
                )
                .spawn();
            started.with_context(|| format!("cannot start {}, which has to be on the PATH (Debian: apt install nginx-light nats-server)", program.display()))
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
            &[
                "-js",
                "-sd",
                ".",
                "-a",
                "127.0.0.1",
                "-p",
                &nats.port().to_string(),
            ],
        )?;
        while TcpStream::connect(&proxy)
            .await
            .and(TcpStream::connect(nats).await)
            .is_err()
        {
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
            "relay --endpoint {} --broker nats://{nats} --from clicks --to clicks.allowed --aside clicks.aside --purpose {PURPOSE} \
             --person email=json:email",
            node.client
        );
        let relay = start(
            &std::env::current_exe()?,
            &relay.split(' ').collect::<Vec<_>>(),
        )?;
        Ok(Self {
            proxy,
            broker,
            _processes: [relay, nginx, server],
        })
    }

    /// Gets a person's page, which has to have this status.
    async fn page(&self, person: &str, status: &str) -> Result<()> {
        let (mut stream, mut answer) = (TcpStream::connect(&self.proxy).await?, String::new());
        stream
            .write_all(format!("GET / HTTP/1.0\r\nX-Email: {person}\r\n\r\n").as_bytes())
            .await?;
        stream.read_to_string(&mut answer).await?;
        let decided = answer.contains("Picked for you") || answer.contains("OPTED_OUT");
        ensure!(
            decided && answer.split(' ').nth(1) == Some(status),
            "the page of {person} isn't answered with {status}: {answer}"
        );
        Ok(())
    }

    /// Sends a person's click, which has to arrive there.
    async fn click(&self, person: &str, there: &str) -> Result<()> {
        let mut relayed = self.broker.client().subscribe("clicks.*").await?;
        self.broker
            .publish("clicks", json!({ "email": person }).to_string().into())
            .await?
            .await?;
        let arrived = relayed.next().await.context("NATS has ended")?.subject;
        ensure!(
            arrived.ends_with(there),
            "a click of {person} went to {arrived}"
        );
        Ok(())
    }
}
