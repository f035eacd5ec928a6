//! Starts the nodes, calls them and records the results.

use std::{cell::RefCell, fs, time::Duration};

use anyhow::Context as _;
use prost::Message;
use refrain::{client::Client, node::auth::Permission, proto::v1};
use tempfile::TempDir;
use test_support::{LaunchOptions, Node, TEST_TIMEOUT};
use tonic::{Request, client::Grpc, transport::Channel};
use tonic_prost::ProstCodec;

use crate::{Options, meter::Meter};

/// The principals, whose access tokens are their names. Approvals need two.
pub const OPERATOR: &str = "operator";
pub const APPROVER: &str = "approver";

/// Time after a call during which its background work still counts toward it.
const SETTLING_TIME: Duration = Duration::from_millis(200);

pub struct Driver {
    pub options: Options,
    pub node: Node,
    pub channel: Channel,
    pub results: RefCell<Vec<(String, Duration)>>,
    pub failures: RefCell<Vec<String>>,
    dir: TempDir,
}

impl Driver {
    /// Starts a node that accepts both TLS, which gates require, and plaintext.
    pub async fn start(options: Options) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let directory = dir.path().display().to_string();
        let certificate = ["cert", "localhost", "127.0.0.1", "--folder", &directory];
        test_support::expect(&test_support::refrain("", &certificate), 0);
        test_support::write_key(&dir.path().join("peer.key"), "6c");
        let principals =
            [OPERATOR, APPROVER].map(|name| test_support::principal(name, &Permission::ALL));
        test_support::write_secret(&dir.path().join("refrain.toml"), &principals.concat());
        let node = launch(&options, &dir, "first").await;
        let driver = Self {
            options,
            channel: test_support::channel(&node.client).context("invalid node address")?,
            node,
            results: RefCell::default(),
            failures: RefCell::default(),
            dir,
        };
        (driver.rpc("ClusterService/Init", v1::InitRequest {})).await?;
        let ready = format!("http://{}/readyz", driver.node.client);
        test_support::eventually("the node is ready", || async {
            test_support::get_page(&ready).ok()
        })
        .await;
        Ok(driver)
    }

    pub async fn launch_second(&self) -> Node {
        launch(&self.options, &self.dir, "second").await
    }

    pub fn tls_client(&self) -> anyhow::Result<Client> {
        let client = Client::builder().endpoint(format!("https://{}", self.node.client));
        let client = client.authorities(fs::read(self.dir.path().join("ca.pem"))?);
        Ok(client.bearer(OPERATOR).deadline(TEST_TIMEOUT).build()?)
    }

    /// Runs `action` and records the longest stall as `name`. If `action` fails, records the
    /// failure and returns the default value, so that the remaining calls are still measured.
    pub async fn measure<T: Default>(
        &self,
        name: &str,
        action: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let meter = Meter::start(&self.node)?;
        let result = Box::pin(action).await;
        tokio::time::sleep(SETTLING_TIME).await;
        let stall = meter.finish()?;
        eprintln!("{name}: {stall:.1?}");
        self.results.borrow_mut().push((name.to_owned(), stall));
        Ok(result.unwrap_or_else(|error| {
            self.failures.borrow_mut().push(format!("{name}: {error}"));
            T::default()
        }))
    }

    /// Measures a call and discards its responses. `name` is `Service/Method`, optionally followed
    /// by a comma and a description.
    pub async fn rpc(&self, name: &str, request: impl Message + 'static) -> anyhow::Result<()> {
        self.fetch(name, request).await
    }

    /// Like [`Self::rpc`], but returns the last response.
    pub async fn fetch<R: Message + Default + 'static>(
        &self,
        name: &str,
        request: impl Message + 'static,
    ) -> anyhow::Result<R> {
        self.stream(name, OPERATOR, vec![request], |_| false).await
    }

    /// Measures [`call`].
    pub async fn stream<R: Message + Default + 'static>(
        &self,
        name: &str,
        principal: &str,
        requests: Vec<impl Message + 'static>,
        is_last: impl Fn(&R) -> bool,
    ) -> anyhow::Result<R> {
        let method = name.split(',').next().unwrap_or(name);
        let response = call(&self.channel, method, principal, requests, is_last);
        self.measure(name, response).await
    }
}

/// Sends `requests` and returns the last response. Unary and streaming calls have the same wire
/// format. `is_last` ends a response stream that never ends by itself.
pub async fn call<R: Message + Default + 'static>(
    channel: &Channel,
    method: &str,
    principal: &str,
    requests: Vec<impl Message + 'static>,
    is_last: impl Fn(&R) -> bool,
) -> anyhow::Result<R> {
    let mut grpc = Grpc::new(channel.clone()).max_decoding_message_size(usize::MAX);
    grpc.ready().await?;
    let mut request = Request::new(tokio_stream::iter(requests));
    request.set_timeout(10 * TEST_TIMEOUT);
    let bearer = format!("Bearer {principal}").parse()?;
    request.metadata_mut().insert("authorization", bearer);
    let path = format!("/refrain.v1.{method}").parse()?;
    let responses = grpc.streaming(request, path, ProstCodec::default()).await?;
    let (mut responses, mut last) = (responses.into_inner(), None);
    while !last.as_ref().is_some_and(&is_last)
        && let Some(response) = responses.message().await?
    {
        last = Some(response);
    }
    last.context("the call returned no response")
}

async fn launch(options: &Options, dir: &TempDir, name: &str) -> Node {
    let file = |name| dir.path().join(name).display().to_string();
    let flags = [
        "--join",
        "--insecure",
        &format!("--config={}", file("refrain.toml")),
        &format!("--tls-cert={}", file("localhost.pem")),
        &format!("--peer-key-file={}", file("peer.key")),
    ];
    let mut launch = LaunchOptions { program: options.binary.clone(), ..LaunchOptions::default() };
    // A node uses the current-thread runtime only on one or two cores.
    if std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 2) {
        launch.wrapper = ["taskset", "-c", "0,1"].map(str::to_owned).into();
    }
    let (data, key) = (dir.path().join(name), test_support::token_key(dir.path()));
    Node::start_at(launch, &data, &key, &flags, Vec::new()).await
}
