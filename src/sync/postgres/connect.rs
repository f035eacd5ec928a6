//! Connections to Postgres: TLS, session settings, and errors that contain no data.

use std::{fs, net::IpAddr, path::PathBuf, sync::Arc};

use anyhow::{Context as _, Result, anyhow};
use futures::future::join3;
use refrain_net::tls::Trust;
use tokio::time::timeout;
use tokio_postgres::{
    Client, Config, Error, NoTls, Row, Statement,
    config::{Host, SslMode},
    error::SqlState,
    types::ToSql,
};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;

use crate::limits;

/// The SQLSTATE classes whose messages describe the server or the session instead of a value.
const SAFE_ERROR_CLASSES: [&str; 7] = ["08", "25", "28", "3D", "53", "55", "57"];

/// The SQLSTATEs of a duplicate or missing prepared statement or cursor.
const POOLER_ERRORS: [&str; 4] = ["42P05", "26000", "42P03", "34000"];

pub struct Database {
    pub url: String,
    pub password_file: Option<PathBuf>,
    pub ca_file: Option<PathBuf>,
}

/// A connection that closes when it is dropped.
pub struct Connection {
    pub client: Client,
    _task: AbortOnDropHandle<Result<(), Error>>,
}

impl Connection {
    /// Runs a statement in a read-only transaction. A read-only session could outlive the connector
    /// behind a pooler. The requests are pipelined, so that no lock waits for the connector.
    pub async fn query_read_only(
        &self,
        statement: &Statement,
        parameters: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<Row>, Error> {
        let (begun, rows, committed) = join3(
            self.client.batch_execute("BEGIN READ ONLY"),
            self.client.query(statement, parameters),
            self.client.batch_execute("COMMIT"),
        )
        .await;
        let rows = begun.and(rows)?;
        committed.map(|()| rows)
    }

    /// Replaces the defaults of the role and the database with those for long reads.
    async fn override_defaults(&self) -> Result<(), Error> {
        // Older versions lack some of these settings.
        let settings = format!(
            "SET statement_timeout = {}; SELECT set_config(name, value, false) FROM (VALUES \
             ('lock_timeout', '0'), ('idle_session_timeout', '0'), ('transaction_timeout', '0'), \
             ('idle_in_transaction_session_timeout', '0'), ('row_security', 'on'), ('jit', 'off'), \
             ('default_transaction_isolation', 'read committed'), ('DateStyle', 'ISO') \
             ) AS settings (name, value) WHERE current_setting(name, true) IS NOT NULL",
            limits::READ_TIMEOUT.as_millis()
        );
        self.client.batch_execute(&settings).await
    }
}

impl Database {
    fn config(&self) -> Result<Config> {
        // The certificate is always verified, so `verify-full` means the same as `require`.
        let url = self.url.replace("sslmode=verify-full", "sslmode=require");
        // The parser's error may quote the URL.
        url.parse().map_err(|_| {
            anyhow!(
                "`url` is invalid; expected postgres://USER@HOST:PORT/DATABASE, optionally with \
                 ?sslmode=require or ?sslmode=disable"
            )
        })
    }

    pub fn user(&self) -> Result<String> {
        let user = self.config()?.get_user().map(str::to_owned);
        user.context("`url` must name the connector's role: postgres://USER@HOST/DATABASE")
    }

    /// Connects, reading the password and the CA file anew so that they can be rotated.
    pub async fn connect(&self) -> Result<Connection> {
        let mut config = self.config()?;
        config.application_name("refrain sync");
        config.connect_timeout(limits::DATABASE_TIMEOUT / 3);
        config.keepalives_idle(limits::DATABASE_TIMEOUT);
        let read = |path: &PathBuf| {
            fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
        };
        if let Some(path) = &self.password_file {
            // The path is omitted, because it may end with the password itself.
            let password = fs::read_to_string(path).context("cannot read `password_file`")?;
            config.password(password.trim_end_matches(['\r', '\n']));
        }
        let is_local = config.get_hosts().iter().all(is_local)
            && config.get_hostaddrs().iter().all(IpAddr::is_loopback);
        let is_plaintext = match config.get_ssl_mode() {
            SslMode::Disable => true,
            SslMode::Prefer => is_local && self.ca_file.is_none(),
            _ => false,
        };
        let connect = async {
            let (client, task) = if is_plaintext {
                let (client, connection) = config.connect(NoTls).await.map_err(describe)?;
                (client, tokio::spawn(connection))
            } else {
                let authorities = self.ca_file.as_ref().map(read).transpose()?;
                let trust = Trust {
                    authorities: authorities.unwrap_or_default().into_bytes(),
                    identity: None,
                };
                let tls = MakeRustlsConnect::new(Arc::unwrap_or_clone(trust.config("postgresql")?));
                let connected = config.ssl_mode(SslMode::Require).connect(tls).await;
                let (client, connection) = connected.map_err(describe)?;
                (client, tokio::spawn(connection))
            };
            let connection = Connection { client, _task: AbortOnDropHandle::new(task) };
            connection.override_defaults().await.map_err(describe)?;
            Ok(connection)
        };
        bounded(connect).await.context("cannot connect to the database")
    }
}

fn is_local(host: &Host) -> bool {
    match host {
        Host::Tcp(name) => {
            name == "localhost" || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        }
        Host::Unix(_) => true,
    }
}

/// Limits the duration of a database operation.
pub async fn bounded<T>(operation: impl Future<Output = Result<T>>) -> Result<T> {
    let result = timeout(limits::DATABASE_TIMEOUT, operation).await;
    result.map_err(|_| anyhow!("the database did not respond in time"))?
}

/// Converts the error of an operation that involves no row data.
pub fn describe(error: Error) -> anyhow::Error {
    match error.as_db_error() {
        Some(error) if POOLER_ERRORS.contains(&error.code().code()) => anyhow!(
            "the database session changed unexpectedly (SQLSTATE {}), probably because of a pooler \
             in transaction mode; use a direct connection or session pooling",
            error.code().code()
        ),
        Some(error) if error.message().contains("channel binding") => anyhow!(
            "{} (SQLSTATE {}); if a proxy terminates TLS, add `channel_binding=disable` to `url`",
            error.message(),
            error.code().code()
        ),
        Some(error) => anyhow!("{} (SQLSTATE {})", error.message(), error.code().code()),
        None => error.into(),
    }
}

/// Returns whether an error indicates a pooler in transaction mode.
pub fn is_pooler_error(error: &Error) -> bool {
    error.code().is_some_and(|state| POOLER_ERRORS.contains(&state.code()))
}

/// Converts an error whose message could quote an identifier.
pub fn redact(error: Error) -> anyhow::Error {
    let is_safe = |state: &SqlState| {
        *state == SqlState::INSUFFICIENT_PRIVILEGE
            || POOLER_ERRORS.contains(&state.code())
            || SAFE_ERROR_CLASSES.iter().any(|class| state.code().starts_with(class))
    };
    match error.code() {
        Some(state) if !is_safe(state) => anyhow!(
            "the database returned SQLSTATE {}; see its log for the message, which may contain \
             personal data",
            state.code()
        ),
        _ => describe(error),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn failed_channel_binding_names_the_setting() {
        let (client, mut server) = duplex(1024);
        // An `ErrorResponse` message, with a severity, a SQLSTATE and a text.
        let fields = b"SFATAL\0C28000\0MSCRAM channel binding check failed\0\0";
        server.write_u8(b'E').await.unwrap();
        server.write_u32(u32::try_from(fields.len() + 4).unwrap()).await.unwrap();
        server.write_all(fields).await.unwrap();
        let error = Config::new().user("sync").connect_raw(client, NoTls).await.err().unwrap();
        let text = describe(error).to_string();
        assert!(text.contains("channel_binding=disable"), "{text}");
    }
}
