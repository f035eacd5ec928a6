//! Gets the resources of a tile log over HTTP, each bounded in size and time.

use std::time::Duration;

use http::StatusCode;
use refrain_base::limits;
use zeroize::Zeroizing;

use crate::cli::program::{ClientArgs, Failure, http::Server};

/// A tile log at some address.
pub struct Log {
    server: Server,
    bearer: Bearer,
    patience: Duration,
}

/// The token that a log gets. Whoever may read tiles may read the whole journal anywhere, so no host gets a token that was not
/// meant for it.
enum Bearer {
    Token(Zeroizing<String>),
    /// There is one, for the nodes of `--endpoint` or of the context, and this is none of them.
    Withheld,
    None,
}

impl Bearer {
    /// A token of --token-file is meant for the log; any other is only for the nodes.
    fn of(server: &Server, client: &ClientArgs) -> Result<Self, Failure> {
        let Some(token) = client.token()? else {
            return Ok(Self::None);
        };
        let endpoints = client.endpoints();
        // Nor does a token that is to be encrypted go where it isn't.
        let is_server =
            |node: Server| (node.host, node.encrypted) == (server.host.clone(), server.encrypted);
        let mut nodes = endpoints.iter().filter_map(|it| Server::at(it).ok());
        if client.token_file.is_some() || nodes.any(is_server) {
            return Ok(Self::Token(token));
        }
        Ok(Self::Withheld)
    }

    /// What to do if the server refuses the caller.
    fn advice(&self, host: &str) -> String {
        match self {
            Self::Withheld => format!(
                "the token in REFRAIN_TOKEN or of the context was not sent: it is for the nodes of --endpoint or of the context, and {host} is \
                 none of them. If {host} is a node, or a copy that may have the token, say so with --endpoint {host}, or give the token by \
                 --token-file FILE"
            ),
            Self::Token(_) | Self::None => {
                "tiles hold tokens: call as a principal with the permission `audit` everywhere, by --token-file FILE, or by REFRAIN_TOKEN if the \
                 log is one of --endpoint"
                    .to_owned()
            }
        }
    }
}

impl Log {
    /// A log at an address of the form `http://HOST:PORT[/PATH]`.
    pub fn at(url: &str, client: &ClientArgs) -> Result<Self, Failure> {
        let server = Server::at(url).map_err(|why| {
            Failure::usage(format!(
                "the log `{url}` cannot be used: {why}; give it as http://HOST:PORT or https://HOST:PORT"
            ))
        })?;
        let server = Server {
            trust: client.trust()?,
            ..server
        };
        Ok(Self {
            bearer: Bearer::of(&server, client)?,
            patience: client.timeout,
            server,
        })
    }

    /// Its newest checkpoint. It is open to everybody, so no token is sent.
    pub async fn checkpoint(&self) -> Result<Vec<u8>, Failure> {
        self.ask("checkpoint", limits::CHECKPOINT_BYTES, &Bearer::None)
            .await
    }

    /// A resource below the log's prefix, of at most so many bytes.
    pub async fn get(&self, path: &str, most: usize) -> Result<Vec<u8>, Failure> {
        self.ask(path, most, &self.bearer).await
    }

    async fn ask(&self, path: &str, most: usize, bearer: &Bearer) -> Result<Vec<u8>, Failure> {
        let host = &self.server.host;
        let what = |why: &str| format!("cannot get {path} of {host}: {why}");
        let token = match bearer {
            Bearer::Token(token) => Some(token.as_str()),
            Bearer::Withheld | Bearer::None => None,
        };
        let answer = self.server.ask(path, token, None, most, self.patience);
        let (status, body) = answer
            .await
            .map_err(|why| Failure::unavailable(what(&why)))?;
        match status {
            StatusCode::OK => Ok(body),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                Err(Failure::refused(what("the caller may not")).advise(bearer.advice(host)))
            }
            status => Err(Failure::unavailable(what(&format!(
                "the answer is {status}"
            )))),
        }
    }
}
