//! The HTTP client of one provider connector.
//!
//! Errors never contain a URL or a response body, because both can contain addresses.

use std::{
    cell::Cell,
    fs,
    net::IpAddr,
    path::{Path, PathBuf},
    rc::Rc,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderValue, Method};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use refrain_base::redact;
use refrain_net::{http as net, tls::Trust};
use reqwest::{Client, Request, Url};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{
    aws,
    event::now,
    rate_limit::{RateLimiter, requested_pause},
    sigv4,
    webhook::Response,
};
use crate::{limits, status::Status};

pub const NOT_FOUND: &str = "the provider returned HTTP 404; check the connector's settings";

/// Every character that RFC 3986 does not call unreserved.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The way in which the API key authenticates a request.
#[derive(Clone)]
pub enum Auth {
    None,
    Bearer,
    /// Basic authentication with this user name.
    Basic(String),
    Header(&'static str),
    Aws {
        region: String,
        source: aws::Source,
    },
}

pub struct Settings {
    pub url: Url,
    pub auth: Auth,
    /// The directory against which the paths of secrets are resolved.
    pub directory: PathBuf,
    pub key_file: Option<PathBuf>,
    /// The minimum time between two requests.
    pub interval: Duration,
}

/// A handle to the provider's API. Clones share the connections and the rate limit.
#[derive(Clone)]
pub struct Api {
    settings: Rc<Settings>,
    pub status: Rc<Status>,
    pub limiter: Rc<RateLimiter>,
    /// The client for loopback hosts, which ignores proxy variables.
    direct: Client,
    remote: Client,
    is_urgent: bool,
    /// The time of this handle's first request.
    first_turn: Cell<Option<Instant>>,
}

impl Api {
    pub fn new(settings: Settings, status: Rc<Status>, limiter: Rc<RateLimiter>) -> Result<Self> {
        let builder = || {
            let builder = net::proxied(&Trust::default())?.pool_max_idle_per_host(2);
            anyhow::Ok(builder.read_timeout(limits::PROVIDER_READ_TIMEOUT))
        };
        Ok(Self {
            settings: Rc::new(settings),
            status,
            limiter,
            direct: builder()?.no_proxy().build()?,
            remote: builder()?.build()?,
            is_urgent: false,
            first_turn: Cell::new(None),
        })
    }

    /// Returns a new handle, whose requests overtake the others if `is_urgent` is set.
    pub fn with_priority(&self, is_urgent: bool) -> Self {
        Self { is_urgent, first_turn: Cell::new(None), ..self.clone() }
    }

    /// Returns the time since this handle's first request.
    pub fn elapsed(&self) -> Duration {
        self.first_turn.get().map_or(Duration::ZERO, |at| at.elapsed())
    }

    pub fn secret(&self, file: &Path) -> Result<String> {
        read_secret(&self.settings.directory, file)
    }

    pub fn key(&self) -> Result<String> {
        let file = self.settings.key_file.as_ref();
        self.secret(file.context("`api_key_file` is required")?)
    }

    /// Builds a request below the base URL. Parameters with an empty value are omitted.
    pub fn request(&self, method: Method, path: &[&str], query: &[(&str, &str)]) -> Request {
        let escape = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let mut url = self.settings.url.clone();
        let mut segments = vec![url.path().trim_end_matches('/').to_owned()];
        segments.extend(path.iter().map(|segment| escape(segment)));
        url.set_path(&segments.join("/"));
        let query = query.iter().filter(|(_, value)| !value.is_empty());
        let query = query.map(|(name, value)| format!("{}={}", escape(name), escape(value)));
        let query = query.collect::<Vec<_>>().join("&");
        url.set_query(Some(&*query).filter(|query| !query.is_empty()));
        Request::new(method, url)
    }

    pub fn get(&self, path: &[&str], query: &[(&str, &str)]) -> Request {
        self.request(Method::GET, path, query)
    }

    /// Builds a request for a paging URL, which must not lead the credentials to another host.
    pub fn follow(&self, link: &str) -> Result<Request> {
        let url = self.settings.url.join(link).ok();
        let url = url.filter(|url| url.origin() == self.settings.url.origin());
        let url = url.context("the provider returned a paging URL outside `api_url`")?;
        Ok(Request::new(Method::GET, url))
    }

    /// Starts a read, retrying after temporary failures. Returns `None` for status 404.
    pub(super) async fn open(&self, request: Request) -> Result<Option<reqwest::Response>> {
        let mut attempt = 0;
        let response = loop {
            self.wait_for_turn().await;
            let copy = request.try_clone().context("the request cannot be retried");
            let result = self.execute(copy?).await;
            attempt += 1;
            let status = result.as_ref().map(|response| response.status().as_u16());
            let is_final = status.is_ok_and(|status| status < 500 && status != 429);
            if attempt == limits::PROVIDER_ATTEMPTS || is_final {
                break result?;
            }
            sleep(backoff(attempt)).await;
        };
        match response.status().as_u16() {
            404 => Ok(None),
            status => check_status(status).map(|()| Some(response)),
        }
    }

    /// Reads a JSON document. Returns `None` for status 404.
    pub async fn find(&self, mut request: Request) -> Result<Option<Value>> {
        *request.timeout_mut() = Some(limits::PROVIDER_READ_TIMEOUT);
        let Some(response) = self.open(request).await? else {
            return Ok(None);
        };
        parse_json(&receive(response, limits::MAX_PROVIDER_RESPONSE_BYTES).await?).map(Some)
    }

    /// Like [`Self::find`], but fails for status 404.
    pub async fn read(&self, request: Request) -> Result<Value> {
        self.find(request).await?.context(NOT_FOUND)
    }

    /// Returns the minimum time between two requests.
    pub fn interval(&self) -> Duration {
        self.settings.interval
    }

    /// Waits until the rate limit permits a request, and reserves it.
    pub async fn wait_for_turn(&self) {
        self.limiter.wait(self.is_urgent, self.interval()).await;
        self.first_turn.set(self.first_turn.get().or(Some(Instant::now())));
    }

    /// Sends a write once. Call [`Self::wait_for_turn`] first.
    pub async fn send(&self, mut request: Request) -> Result<Response> {
        *request.timeout_mut() = Some(limits::PROVIDER_TIMEOUT);
        receive(self.execute(request).await?, limits::MAX_PROVIDER_RESPONSE_BYTES).await
    }

    /// Sends a request to another server, without credentials or a rate limit.
    pub async fn send_external(&self, request: Request) -> Result<Response> {
        receive(self.exchange(request).await?, limits::MAX_WEBHOOK_BYTES as u64).await
    }

    async fn execute(&self, mut request: Request) -> Result<reqwest::Response> {
        self.authenticate(&mut request).await?;
        let json = HeaderValue::from_static("application/json");
        request.headers_mut().insert("accept", json);
        self.limiter.delay(self.interval());
        let response = self.exchange(request).await?;
        let until = requested_pause(response.status().as_u16(), response.headers(), now());
        self.limiter.pause_until(until);
        Ok(response)
    }

    async fn exchange(&self, request: Request) -> Result<reqwest::Response> {
        let client = if is_loopback(request.url()) { &self.direct } else { &self.remote };
        let response = client.execute(request).await;
        response.map_err(|error| anyhow!("request failed: {}", net::proxied_cause(error)))
    }

    async fn authenticate(&self, request: &mut Request) -> Result<()> {
        let (name, value) = match &self.settings.auth {
            Auth::None => return Ok(()),
            Auth::Bearer => ("authorization", format!("Bearer {}", self.key()?)),
            Auth::Basic(user) => {
                let credentials = STANDARD.encode(format!("{user}:{}", self.key()?));
                ("authorization", format!("Basic {credentials}"))
            }
            Auth::Header(name) => (*name, self.key()?),
            Auth::Aws { region, source } => {
                let credentials =
                    source.credentials(|file| self.secret(file), || self.key(), region).await?;
                return sigv4::sign(request, region, &credentials);
            }
        };
        set_header(request, name, &value)
    }
}

async fn receive(response: reqwest::Response, max_bytes: u64) -> Result<Response> {
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let body = net::read(response, max_bytes).await;
    Ok(Response { status, headers, body: body.map_err(anyhow::Error::msg)?.into() })
}

/// Reads a secret anew, so that it can be rotated.
pub fn read_secret(directory: &Path, file: &Path) -> Result<String> {
    let path = directory.join(file);
    // Redact the configured value, because the joined path always looks like a real path.
    let text = fs::read_to_string(&path)
        .with_context(|| format!("cannot read the secret file {}", redact::path(file)))?;
    ensure!(!text.trim().is_empty(), "{} is empty", path.display());
    Ok(text.trim().to_owned())
}

/// Parses the value of a setting as a URL to which secrets and addresses may be sent.
pub fn parse_url(setting: &str, text: &str) -> Result<Url> {
    let is_safe = |url: &Url| url.scheme() == "https" || url.scheme() == "http" && is_loopback(url);
    let url = Url::parse(text).ok().filter(is_safe);
    url.with_context(|| {
        format!("`{setting}` must be an https:// URL, or an http:// URL on loopback")
    })
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

pub fn set_header(request: &mut Request, name: &'static str, value: &str) -> Result<()> {
    let value = HeaderValue::from_str(value).with_context(|| format!("the {name} header"))?;
    request.headers_mut().insert(name, value);
    Ok(())
}

pub fn with_json(mut request: Request, body: &Value) -> Request {
    let json = HeaderValue::from_static("application/json");
    request.headers_mut().insert("content-type", json);
    *request.body_mut() = Some(body.to_string().into());
    request
}

pub fn check_status(status: u16) -> Result<()> {
    match status {
        200..=299 => Ok(()),
        401 | 403 => {
            bail!(
                "the provider returned HTTP {status}; check the credentials and their permissions"
            )
        }
        _ => bail!("the provider returned HTTP {status}"),
    }
}

pub fn parse_json(response: &Response) -> Result<Value> {
    let parsed = serde_json::from_slice(&response.body);
    parsed.map_err(|_| anyhow!("the provider's response is not JSON"))
}

/// Returns the delay after a number of consecutive failures.
pub fn backoff(failures: u32) -> Duration {
    Duration::from_millis(250 << failures.min(7))
}
