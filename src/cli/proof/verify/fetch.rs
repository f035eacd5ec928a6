//! HTTP client for a tiled transparency log, with a size limit and timeout on every request.

use std::time::Duration;

use http::StatusCode;
use refrain_base::{limits, redact};
use refrain_cli_client::{ClientArgs, CommandError};
use refrain_proof::path;
use zeroize::Zeroizing;

use crate::http_endpoint::HttpEndpoint;

/// Client for a tile log served by a node or a mirror.
pub struct TileClient {
    pub server: HttpEndpoint,
    bearer: LogToken,
    timeout: Duration,
}

/// Access token for the server that hosts the journal's tiles.
///
/// Any token that can read the tiles can also read the entire journal from any node. To avoid
/// leaking the token, the client sends it in only two cases: the server is a configured endpoint,
/// or the token was passed with `--token-file`.
enum LogToken {
    Token(Zeroizing<String>),
    /// An access token is configured, but is not sent because the log server is not one of the
    /// nodes listed in `--endpoint` or in the saved CLI context.
    Withheld,
    None,
}

impl LogToken {
    /// Selects the access token to send to `server`. A token from `--token-file` is sent to any
    /// server. A token from any other source is sent only if `server` is one of the configured
    /// endpoints.
    fn for_server(server: &HttpEndpoint, client: &ClientArgs) -> Result<Self, CommandError> {
        let Some(token) = client.token()? else {
            return Ok(Self::None);
        };
        let endpoints = client.endpoints();
        // Compare the scheme as well as the host, so that an access token configured for a TLS
        // endpoint is never sent in plaintext.
        let is_server = |node: HttpEndpoint| {
            (node.host, node.encrypted) == (server.host.clone(), server.encrypted)
        };
        let mut nodes = endpoints.iter().filter_map(|endpoint| HttpEndpoint::parse(endpoint).ok());
        if client.token_file.is_some() || nodes.any(is_server) {
            return Ok(Self::Token(token));
        }
        Ok(Self::Withheld)
    }

    /// Returns advice for a 401 or 403 response.
    fn advice(&self, host: &str) -> String {
        match self {
            Self::Withheld => format!(
                "the access token (from REFRAIN_TOKEN or the current CLI context) was not sent \
                 because {host} is not a configured endpoint. If you trust this host, pass \
                 --endpoint {host} or provide the token with --token-file FILE"
            ),
            Self::Token(_) | Self::None => {
                "the journal contains hashed identifiers, so downloading it requires the `audit` \
                 permission in all namespaces. Provide an access token with --token-file FILE. \
                 The token in REFRAIN_TOKEN is sent only if the --log URL matches an --endpoint \
                 address"
                    .to_owned()
            }
        }
    }
}

impl TileClient {
    /// Creates a client for a URL of the form `http[s]://HOST:PORT[/PATH]`.
    pub fn new(url: &str, client: &ClientArgs) -> Result<Self, CommandError> {
        let server = HttpEndpoint::parse(url).map_err(|error| {
            let url = redact::url(url);
            CommandError::usage(format!(
                "invalid log URL `{url}`: {error}; expected http://HOST:PORT or https://HOST:PORT"
            ))
        })?;
        let server = HttpEndpoint { trust: client.trust()?, ..server };
        Ok(Self { bearer: LogToken::for_server(&server, client)?, timeout: client.timeout, server })
    }

    /// Fetches the latest checkpoint. Checkpoints are public, so no access token is sent.
    pub async fn checkpoint(&self) -> Result<Vec<u8>, CommandError> {
        let fetched = self.fetch("checkpoint", limits::MAX_CHECKPOINT_BYTES, &LogToken::None);
        fetched.await?.ok_or_else(|| self.not_found("checkpoint"))
    }

    /// Fetches `path`, relative to the log's URL. Fails if the response exceeds `max_bytes`.
    pub async fn get(&self, path: &str, max_bytes: usize) -> Result<Vec<u8>, CommandError> {
        self.fetch(path, max_bytes, &self.bearer).await?.ok_or_else(|| self.not_found(path))
    }

    /// Fetches an entry bundle, or its redacted form if events were removed from it.
    pub async fn bundle(&self, path: &str, max_bytes: usize) -> Result<Vec<u8>, CommandError> {
        if let Some(bundle) = self.fetch(path, max_bytes, &self.bearer).await? {
            return Ok(bundle);
        }
        let redacted = path.replacen(path::ENTRIES, path::REDACTED, 1);
        self.fetch(&redacted, max_bytes, &self.bearer).await?.ok_or_else(|| self.not_found(path))
    }

    fn not_found(&self, path: &str) -> CommandError {
        let (host, status) = (&self.server.host, StatusCode::NOT_FOUND);
        CommandError::unavailable(format!(
            "cannot fetch {path} from {host}: unexpected HTTP status {status}"
        ))
    }

    async fn fetch(
        &self,
        path: &str,
        max_bytes: usize,
        bearer: &LogToken,
    ) -> Result<Option<Vec<u8>>, CommandError> {
        let host = &self.server.host;
        let message = |error: &str| format!("cannot fetch {path} from {host}: {error}");
        let token = match bearer {
            LogToken::Token(token) => Some(token.as_str()),
            LogToken::Withheld | LogToken::None => None,
        };
        let response = self.server.send(path, token, None, max_bytes, self.timeout);
        let (status, body) =
            response.await.map_err(|error| CommandError::unavailable(message(&error)))?;
        match status {
            StatusCode::OK => Ok(Some(body)),
            StatusCode::NOT_FOUND => Ok(None),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                Err(CommandError::rejected(message("access denied")).advise(bearer.advice(host)))
            }
            status => {
                Err(CommandError::unavailable(message(&format!("unexpected HTTP status {status}"))))
            }
        }
    }
}
