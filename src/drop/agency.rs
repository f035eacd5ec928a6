//! HTTP client for the API of DROP, California's deletion request platform. Handles authentication,
//! timeouts and retries.

use std::time::{Duration, Instant};

use ::http::Uri;
use futures::TryStreamExt as _;
use refrain_base::redact;
use refrain_command::{CommandError, exit};
use refrain_domain::escaped;
use refrain_net::{http, tls::Trust};
use reqwest::{Body, Client, Method, RequestBuilder, Response, StatusCode, header};
use serde::Deserialize;
use tokio::{
    fs::File,
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::io::ReaderStream;
use tower::util::MapResponseLayer;
use zeroize::Zeroizing;

use super::Progress;

const SERVER: &str = "https://api.drop.privacy.ca.gov";

const SANDBOX: &str = "https://api.drop.privacy.ca.gov/sandbox";

/// Delay before a retry if the response has no `Retry-After` header.
const DEFAULT_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Maximum time that a request or response may go without transferring data.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum total time to upload or download one file.
const TRANSFER_TIMEOUT: Duration = Duration::from_hours(6);

/// Maximum size in bytes of any response body other than a list archive.
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

/// The base URL of a server that is allowed to receive the API key.
pub struct Server(String);

impl Server {
    pub fn production() -> Self {
        Self(SERVER.to_owned())
    }

    pub fn sandbox() -> Self {
        Self(SANDBOX.to_owned())
    }

    /// Validates a custom base URL. Requires `https://`, or `http://` with a loopback host.
    pub fn from_url(url: &str) -> Result<Self, CommandError> {
        validate_url(url).map(Self)
    }
}

pub struct AgencyOptions {
    pub server: Server,
    pub key: Zeroizing<String>,
    /// Maximum time to keep retrying a request.
    pub wait: Duration,
}

/// A client for the DROP API.
pub struct Agency<'a> {
    pub(crate) address: String,
    client: Client,
    /// Notified when a connection is established and whenever a chunk of the request body is sent.
    /// Resets the idle timeout.
    activity: watch::Sender<()>,
    key: Zeroizing<String>,
    wait: Duration,
    progress: Progress<'a>,
}

/// A request that ended without a complete response.
pub enum TransferError {
    Http(reqwest::Error),
    /// An established connection was idle for `IDLE_TIMEOUT`.
    Stalled,
    /// The response body exceeds this many bytes.
    TooLarge(u64),
}

/// The error from a single attempt at a request.
pub enum AttemptError {
    /// A transient error, with its message and the delay before the next attempt.
    Retry(String, Duration),
    Fatal(CommandError),
}

impl From<CommandError> for AttemptError {
    fn from(failure: CommandError) -> Self {
        Self::Fatal(failure)
    }
}

impl From<TransferError> for AttemptError {
    fn from(error: TransferError) -> Self {
        let (message, is_fatal) = match error {
            TransferError::Http(error) => {
                let is_invalid = error.is_builder();
                let message = http::proxied_cause(error);
                // Detect whether a proxy rejected the connection. hyper-util does not export this
                // error type, so match on the message.
                let is_rejected = message.starts_with("tunnel error");
                (message, is_invalid || is_rejected)
            }
            TransferError::Stalled => {
                (format!("timeout: no data for {} s", IDLE_TIMEOUT.as_secs()), false)
            }
            TransferError::TooLarge(max) => {
                (format!("the response body is larger than {max} bytes"), true)
            }
        };
        if is_fatal {
            Self::Fatal(CommandError::other(message))
        } else {
            Self::Retry(message, DEFAULT_RETRY_DELAY)
        }
    }
}

/// Validates a base URL and removes trailing slashes. Requires HTTPS or a loopback host, to protect
/// the API key.
fn validate_url(url: &str) -> Result<String, CommandError> {
    let uri: Option<Uri> = url.parse().ok();
    let host = uri.as_ref().and_then(Uri::host).unwrap_or_default();
    let is_loopback = ["127.0.0.1", "[::1]", "localhost"].contains(&host);
    match uri.as_ref().and_then(Uri::scheme_str) {
        Some("https") if !host.is_empty() => {}
        Some("http") if is_loopback => {}
        _ => {
            let message = "--server must be an https://HOST URL so that the API key is encrypted \
                in transit; http:// is allowed only for a loopback host";
            return Err(CommandError::usage(message));
        }
    }
    Ok(url.trim_end_matches('/').to_owned())
}

impl<'a> Agency<'a> {
    pub fn new(options: AgencyOptions, progress: Progress<'a>) -> Result<Self, CommandError> {
        let address = options.server.0;
        // Use the proxy from the environment only for HTTPS. Plain HTTP is limited to loopback
        // addresses and must never leave this host.
        let builder = if address.starts_with("https:") { http::proxied } else { http::builder };
        let activity = watch::Sender::new(());
        let connected = activity.clone();
        let client = builder(&Trust::default())
            .map_err(|error| CommandError::other(error.to_string()))?
            .connect_timeout(IDLE_TIMEOUT)
            .timeout(TRANSFER_TIMEOUT)
            .connector_layer(MapResponseLayer::new(move |connection| {
                connected.send_replace(());
                connection
            }))
            .build();
        Ok(Self {
            address,
            client: client.map_err(|error| CommandError::other(http::cause(error)))?,
            activity,
            key: options.key,
            wait: options.wait,
            progress,
        })
    }

    /// Creates an authenticated request. The client does not follow redirects, so the key is never
    /// sent to another server.
    pub(crate) fn request(&self, method: Method, call: &str) -> RequestBuilder {
        let url = format!("{}/data/{call}", self.address);
        self.client.request(method, url).header("x-api-key", self.key.as_str())
    }

    /// Streams a file as a request body. Each chunk restarts the idle timeout of `send`.
    pub(crate) fn body(&self, file: File) -> Body {
        let activity = self.activity.clone();
        Body::wrap_stream(ReaderStream::new(file).inspect_ok(move |_| activity.send_replace(())))
    }

    /// Sends a request and waits for the response headers.
    ///
    /// reqwest's `read_timeout` cannot serve as the idle timeout, because it also limits the total
    /// duration of an upload.
    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<Response, TransferError> {
        let mut activity = self.activity.subscribe();
        let stalled = async {
            // Start the idle timer only after the connection is established. Until then, the
            // connect timeout applies.
            let _ = activity.changed().await;
            while timeout(IDLE_TIMEOUT, activity.changed()).await.is_ok() {}
        };
        tokio::select! {
            response = request.send() => response.map_err(TransferError::Http),
            () = stalled => Err(TransferError::Stalled),
        }
    }

    /// Shows a message from the server as progress output.
    pub(crate) fn show_message(&self, message: &str) {
        (self.progress)(&format!("message from the agency: {message}"));
    }

    /// Runs `attempt` and retries it after transient errors, waiting for the delay that each error
    /// specifies. Gives up after the `--wait` duration.
    pub(crate) async fn with_retries<T>(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<T, AttemptError>,
    ) -> Result<T, CommandError> {
        let started = Instant::now();
        loop {
            let (reason, delay) = match attempt().await {
                Ok(value) => return Ok(value),
                Err(AttemptError::Fatal(failure)) => return Err(failure),
                Err(AttemptError::Retry(reason, delay)) => (reason, delay),
            };
            if started.elapsed().saturating_add(delay) > self.wait {
                let message =
                    format!("gave up waiting for {}: {reason}", redact::url(&self.address));
                let advice =
                    "run the same command again later, or increase the timeout with --wait TIME";
                return Err(CommandError::unavailable(message).advise(advice));
            }
            let seconds = delay.as_secs();
            (self.progress)(&format!("{reason} (retrying in {seconds} s)"));
            sleep(delay).await;
        }
    }
}

/// The JSON body of an error or status response.
#[derive(Debug, Deserialize)]
struct Message {
    message: String,
}

/// Extracts the message from a JSON response body and sanitizes it for display.
pub fn response_message(body: &[u8]) -> String {
    match serde_json::from_slice::<Message>(body) {
        Ok(parsed) => escaped(&parsed.message).into_owned(),
        Err(_) => "no reason given".to_owned(),
    }
}

/// Streams a response body to `consume`, one chunk at a time. Fails if the body exceeds `max`
/// bytes.
pub async fn receive<E: From<TransferError>>(
    response: &mut Response,
    max: u64,
    mut consume: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let mut size = 0;
    loop {
        let chunk = timeout(IDLE_TIMEOUT, response.chunk()).await;
        let chunk = chunk.map_err(|_| TransferError::Stalled)?;
        let Some(chunk) = chunk.map_err(TransferError::Http)? else {
            return Ok(());
        };
        size += chunk.len() as u64;
        if size > max {
            return Err(TransferError::TooLarge(max).into());
        }
        consume(&chunk)?;
    }
}

/// Reads a response body of at most `RESPONSE_BYTES_MAX` bytes into memory.
pub async fn response_body(response: &mut Response) -> Result<Vec<u8>, TransferError> {
    let mut response_body = Vec::new();
    let received = receive(response, RESPONSE_BYTES_MAX, |chunk| {
        response_body.extend_from_slice(chunk);
        Ok(())
    });
    received.await.map(|()| response_body)
}

/// Converts an unexpected response to a retryable or fatal error. Callers must handle
/// endpoint-specific status codes first.
pub fn classify_error(response: &Response, body: &[u8]) -> AttemptError {
    let (status, detail) = (response.status(), response_message(body));
    let retry_after = response.headers().get(header::RETRY_AFTER);
    let retry_after = retry_after.and_then(|value| value.to_str().ok()?.trim().parse().ok());
    // Wait at least one second, so that `Retry-After: 0` cannot cause a busy loop.
    let delay =
        retry_after.map_or(DEFAULT_RETRY_DELAY, |seconds: u64| Duration::from_secs(seconds.max(1)));
    let message = format!("the server returned HTTP {}: {detail}", status.as_u16());
    let advice = match status {
        StatusCode::ACCEPTED | StatusCode::TOO_MANY_REQUESTS => {
            return AttemptError::Retry(detail, delay);
        }
        _ if status.is_server_error() => return AttemptError::Retry(message, delay),
        StatusCode::UNAUTHORIZED => {
            "use the latest API key; issuing a new key revokes the earlier ones, and the sandbox \
             has a separate key"
        }
        StatusCode::FORBIDDEN => {
            "in the agency's portal, check your account, your registration and the deletion lists \
             that you selected"
        }
        StatusCode::NOT_FOUND => "check the URL passed to --server",
        _ => "see the agency's API documentation",
    };
    let failure = CommandError::rejected(message).advise(advice);
    AttemptError::Fatal(failure.with_status(exit::REJECTED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_url_requires_https_or_loopback() {
        for (url, expected) in [
            ("https://api.example.org/x/", Some("https://api.example.org/x")),
            ("http://127.0.0.1:80", Some("http://127.0.0.1:80")),
            ("http://[::1]:80", Some("http://[::1]:80")),
            ("http://api.example.org", None),
            ("http://127.0.0.1.example.org", None),
            ("http://localhost@example.org", None),
            ("ftp://127.0.0.1", None),
            ("127.0.0.1:80", None),
            ("", None),
        ] {
            assert_eq!(validate_url(url).ok().as_deref(), expected, "{url}");
        }
    }
}
