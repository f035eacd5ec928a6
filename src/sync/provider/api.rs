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
use http::{HeaderMap, HeaderValue, Method};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use refrain_net::{http as net, tls::Trust};
use reqwest::{Client, Request, Url};
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until};

use super::{event::now, sigv4, webhook::Response};
use crate::{limits, status::Status};

/// Every character that RFC 3986 does not call unreserved.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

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
        key_id: String,
        session_token_file: Option<PathBuf>,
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

pub struct Api {
    settings: Settings,
    status: Rc<Status>,
    /// The client for loopback hosts, which ignores proxy variables.
    direct: Client,
    remote: Client,
    next_request_at: Cell<Instant>,
}

/// One page of a listing, and the cursor of the next page if there is one.
pub type Page<T> = (Vec<T>, Option<String>);

impl Api {
    pub fn new(settings: Settings, status: Rc<Status>) -> Result<Self> {
        let builder = || {
            let builder = net::builder(&Trust::default())?.pool_max_idle_per_host(2);
            anyhow::Ok(builder.timeout(limits::PROVIDER_TIMEOUT))
        };
        Ok(Self {
            settings,
            status,
            direct: builder()?.build()?,
            remote: net::with_env_proxy(builder()?).build()?,
            next_request_at: Cell::new(Instant::now()),
        })
    }

    pub fn secret(&self, file: &Path) -> Result<String> {
        read_secret(&self.settings.directory.join(file))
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

    /// Reads a JSON document, retrying after temporary failures. Returns `None` for status 404.
    pub async fn find(&self, request: Request) -> Result<Option<Value>> {
        let mut attempt = 0;
        let response = loop {
            self.wait_for_turn().await;
            let copy = request.try_clone().context("the request cannot be retried");
            let result = self.send(copy?).await;
            attempt += 1;
            let is_final = |response: &Response| response.status < 500 && response.status != 429;
            if attempt == limits::PROVIDER_ATTEMPTS || result.as_ref().is_ok_and(is_final) {
                break result?;
            }
            sleep(backoff(attempt)).await;
        };
        if response.status == 404 {
            return Ok(None);
        }
        check_status(&response)?;
        parse_json(&response).map(Some)
    }

    /// Like [`Self::find`], but fails for status 404.
    pub async fn read(&self, request: Request) -> Result<Value> {
        let found = self.find(request).await?;
        found.context("the provider returned HTTP 404; check the connector's settings")
    }

    /// Reads all pages of a listing.
    pub async fn read_all<T>(
        &self,
        read_page: impl AsyncFn(Option<String>) -> Result<Page<T>>,
    ) -> Result<Vec<T>> {
        let (mut all, mut cursor, mut logged_at) = (Vec::new(), None, Instant::now());
        for _ in 0..limits::MAX_PAGES {
            let (items, next) = read_page(cursor.clone()).await?;
            all.extend(items);
            if next.is_none() {
                return Ok(all);
            }
            ensure!(next != cursor, "the provider returned the same page twice");
            ensure!(all.len() <= limits::MAX_POLLED_ROWS, "too many rows");
            cursor = next;
            if logged_at.elapsed() >= limits::PROGRESS_INTERVAL {
                logged_at = Instant::now();
                self.status
                    .log(&format!("read {} provider rows", all.len()));
            }
        }
        bail!("the listing has more than {} pages", limits::MAX_PAGES)
    }

    /// Returns the minimum time between two requests.
    pub fn interval(&self) -> Duration {
        self.settings.interval
    }

    /// Waits until the rate limit permits a request, and reserves it.
    pub async fn wait_for_turn(&self) {
        while self.next_request_at.get() > Instant::now() {
            sleep_until(self.next_request_at.get()).await;
        }
        self.pause(self.settings.interval);
    }

    fn pause(&self, duration: Duration) {
        let until = Instant::now() + duration.min(limits::MAX_PROVIDER_PAUSE);
        (self.next_request_at).set(until.max(self.next_request_at.get()));
    }

    /// Sends an authenticated request once. Call [`Self::wait_for_turn`] first.
    pub async fn send(&self, mut request: Request) -> Result<Response> {
        self.authenticate(&mut request)?;
        let json = HeaderValue::from_static("application/json");
        request.headers_mut().insert("accept", json);
        self.pause(self.settings.interval);
        let sent = self.exchange(request, limits::MAX_PROVIDER_RESPONSE_BYTES);
        let (response, headers) = sent.await?;
        self.pause(requested_pause(response.status, &headers));
        Ok(response)
    }

    /// Sends a request to another server, without credentials or a rate limit.
    pub async fn send_external(&self, request: Request) -> Result<Response> {
        let sent = self.exchange(request, limits::MAX_WEBHOOK_BYTES as u64);
        Ok(sent.await?.0)
    }

    async fn exchange(&self, request: Request, max_bytes: u64) -> Result<(Response, HeaderMap)> {
        let client = if is_loopback(request.url()) {
            &self.direct
        } else {
            &self.remote
        };
        let response = client.execute(request).await;
        let response =
            response.map_err(|error| anyhow!("request failed: {}", net::cause(error)))?;
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let content_type = headers.get("content-type").map(HeaderValue::to_str);
        let body = net::read(response, max_bytes).await;
        let response = Response {
            status,
            content_type: (content_type.and_then(Result::ok).unwrap_or("text/plain")).to_owned(),
            body: body.map_err(anyhow::Error::msg)?.into(),
        };
        Ok((response, headers))
    }

    fn authenticate(&self, request: &mut Request) -> Result<()> {
        let (name, value) = match &self.settings.auth {
            Auth::None => return Ok(()),
            Auth::Bearer => ("authorization", format!("Bearer {}", self.key()?)),
            Auth::Basic(user) => {
                let credentials = STANDARD.encode(format!("{user}:{}", self.key()?));
                ("authorization", format!("Basic {credentials}"))
            }
            Auth::Header(name) => (*name, self.key()?),
            Auth::Aws {
                region,
                key_id,
                session_token_file,
            } => {
                let token = session_token_file.as_ref().map(|file| self.secret(file));
                let credentials = sigv4::Credentials {
                    region,
                    key_id,
                    secret: &self.key()?,
                    session_token: token.transpose()?,
                };
                return sigv4::sign(request, &credentials, now());
            }
        };
        set_header(request, name, &value)
    }
}

/// Reads a secret anew, so that it can be rotated.
pub fn read_secret(path: &Path) -> Result<String> {
    let text = fs::read_to_string(path);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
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

pub fn check_status(response: &Response) -> Result<()> {
    match response.status {
        200..=299 => Ok(()),
        status @ (401 | 403) => {
            bail!(
                "the provider returned HTTP {status}; check the credentials and their permissions"
            )
        }
        status => bail!("the provider returned HTTP {status}"),
    }
}

pub fn parse_json(response: &Response) -> Result<Value> {
    let parsed = serde_json::from_slice(&response.body);
    parsed.map_err(|_| anyhow!("the provider's response is not JSON"))
}

/// Returns the rows of a listing. Anything but an array is an error instead of an empty listing.
pub fn rows(value: &Value) -> Result<&[Value]> {
    let rows = value.as_array().map(Vec::as_slice);
    rows.context("the provider's response lacks the expected list")
}

/// Returns the cursor that follows a page of an offset-based listing. A short page is not
/// necessarily the last one.
pub fn next_offset(cursor: Option<&str>, page: &[Value]) -> Option<String> {
    let offset: usize = cursor.map_or(0, |cursor| cursor.parse().unwrap_or_default());
    (!page.is_empty()).then(|| (offset + page.len()).to_string())
}

/// Returns the delay after a number of consecutive failures.
pub fn backoff(failures: u32) -> Duration {
    Duration::from_millis(250 << failures.min(7))
}

/// Returns the time for which the provider asks its clients to wait.
fn requested_pause(status: u16, headers: &HeaderMap) -> Duration {
    let header = |name| headers.get(name)?.to_str().ok();
    let number = |name| header(name)?.parse::<u64>().ok();
    let is_exhausted = status == 429 || number("x-ratelimit-remaining") == Some(0);
    let reset = number("x-ratelimit-reset").filter(|_| is_exhausted);
    // Providers send either seconds or milliseconds since the epoch.
    let reset = reset.map(|time| if time < 1 << 37 { time * 1_000 } else { time });
    let reset = reset.map(|time| Duration::from_millis(time.saturating_sub(now())));
    let default = if status == 429 {
        backoff(2)
    } else {
        Duration::ZERO
    };
    (number("retry-after").map(Duration::from_secs).or(reset)).unwrap_or(default)
}
