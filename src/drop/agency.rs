//! The agency's server: where it is, who asks it, and how long a command waits for it.

use std::{
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use hyper::Uri;
use serde::Deserialize;
use ureq::{
    Agent, Body,
    config::Config,
    http::{Response, StatusCode, header},
    unversioned::{
        resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver},
        transport::{DefaultConnector, NextTimeout},
    },
};
use zeroize::Zeroizing;

use super::super::program::{Failure, Output, exit, foreign, time, token};

const SERVER: &str = "https://api.drop.privacy.ca.gov";

const SANDBOX: &str = "https://api.drop.privacy.ca.gov/sandbox";

const KEY_VARIABLE: &str = "REFRAIN_DROP_KEY";

/// How long to wait if the server doesn't say.
const PAUSE: Duration = Duration::from_secs(30);

/// How long one request or answer may stand still.
const SILENCE: Duration = Duration::from_secs(60);

/// How long sending or getting one file may take.
const TRANSFER: Duration = Duration::from_secs(6 * 3_600);

/// The most bytes of an answer that is no list.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, Args)]
pub struct AgencyArgs {
    /// Ask the agency's sandbox, which has made-up people and a key of its own; give it a folder of its own too
    #[arg(long, conflicts_with = "server")]
    sandbox: bool,

    /// Another server that speaks as the agency's does [default: the agency's]
    #[arg(long, value_name = "URL")]
    server: Option<String>,

    /// A file with the agency's API key, which not everybody may read; or set the key in `REFRAIN_DROP_KEY`
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,

    /// How long to wait while the server prepares the lists, or can't answer, such as 90s or 30m
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = time::patience)]
    wait: Duration,
}

pub struct Agency<'a> {
    pub address: String,
    pub agent: Agent,
    key: Zeroizing<String>,
    wait: Duration,
    output: &'a Output,
}

/// Why an attempt came to nothing.
pub enum Trouble {
    /// It may be repeated, after this time.
    Later(String, Duration),
    Final(Failure),
}

impl From<Failure> for Trouble {
    fn from(failure: Failure) -> Self {
        Self::Final(failure)
    }
}

impl From<ureq::Error> for Trouble {
    fn from(error: ureq::Error) -> Self {
        use ureq::Error::{ConnectionFailed, HostNotFound, Io, Protocol, Timeout};
        match error {
            Io(_) | Timeout(_) | HostNotFound | ConnectionFailed | Protocol(_) => {
                Self::Later(error.to_string(), PAUSE)
            }
            _ => Self::Final(Failure::other(error.to_string())),
        }
    }
}

impl AgencyArgs {
    pub fn open(self, output: &Output) -> Result<Agency<'_>, Failure> {
        let address = match self.server {
            Some(url) => address(&url)?,
            None if self.sandbox => SANDBOX.to_owned(),
            None => SERVER.to_owned(),
        };
        let key = token::find_in(self.key_file.as_deref(), KEY_VARIABLE)?.ok_or_else(|| {
            Failure::usage("the agency's API key is missing").advise(format!(
                "put it into a file for --key-file, or into {KEY_VARIABLE}; the agency's portal for data brokers issues it"
            ))
        })?;
        let config = Agent::config_builder()
            .http_status_as_error(false)
            // The key goes to nobody else.
            .max_redirects(0)
            .timeout_connect(Some(SILENCE))
            .timeout_per_read(Some(SILENCE))
            .timeout_per_write(Some(SILENCE))
            .timeout_global(Some(TRANSFER));
        // What isn't encrypted stays on this machine, whatever proxy the environment names.
        let config = if address.starts_with("https:") {
            config
        } else {
            config.proxy(None)
        };
        let connector = DefaultConnector::default();
        Ok(Agency {
            address,
            agent: Agent::with_parts(config.build(), connector, Lookup::default()),
            key,
            wait: self.wait,
            output,
        })
    }
}

/// Looks names up as usual, and says of every failure that it was one of these: then nothing was sent.
#[derive(Debug, Default)]
struct Lookup(DefaultResolver);

impl Resolver for Lookup {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let found = self.0.resolve(uri, config, timeout);
        found.map_err(|error| match error {
            ureq::Error::Io(_) => ureq::Error::HostNotFound,
            other => other,
        })
    }
}

/// An address that the key may be sent to: encrypted, or on this machine.
fn address(url: &str) -> Result<String, Failure> {
    let uri: Option<Uri> = url.parse().ok();
    let host = uri.as_ref().and_then(Uri::host).unwrap_or_default();
    let is_here = ["127.0.0.1", "[::1]", "localhost"].contains(&host);
    match uri.as_ref().and_then(Uri::scheme_str) {
        Some("https") if !host.is_empty() => {}
        Some("http") if is_here => {}
        _ => {
            let message = "--server wants https://HOST, or http:// on this machine: the key must not be sent in clear";
            return Err(Failure::usage(message));
        }
    }
    Ok(url.trim_end_matches('/').to_owned())
}

impl Agency<'_> {
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Passes on what the server said.
    pub fn tell(&self, said: &str) {
        self.output.note(format_args!("the agency says: {said}"));
    }

    /// Repeats an attempt for as long as the command may wait. The server says how long each pause is.
    pub fn patiently<T>(
        &self,
        mut attempt: impl FnMut() -> Result<T, Trouble>,
    ) -> Result<T, Failure> {
        let began = Instant::now();
        loop {
            let (why, pause) = match attempt() {
                Ok(done) => return Ok(done),
                Err(Trouble::Final(failure)) => return Err(failure),
                Err(Trouble::Later(why, pause)) => (why, pause),
            };
            if began.elapsed().saturating_add(pause) > self.wait {
                let message = format!("{} has no answer yet: {why}", self.address);
                let advice = "run the same command again later, or wait longer with --wait TIME";
                return Err(Failure::unavailable(message).advise(advice));
            }
            let seconds = pause.as_secs();
            self.output
                .note(format_args!("{why} (asks again in {seconds} s)"));
            thread::sleep(pause);
        }
    }
}

/// What the server says when it gives no list.
#[derive(Debug, Deserialize)]
struct Message {
    message: String,
}

/// The text of an answer, for people.
pub fn said(text: &[u8]) -> String {
    match serde_json::from_slice::<Message>(text) {
        Ok(it) => foreign(&it.message),
        Err(_) => "without a reason".to_owned(),
    }
}

/// The answer's text, which is short.
pub fn text(answer: &mut Response<Body>) -> Result<Vec<u8>, ureq::Error> {
    let body = answer.body_mut().with_config();
    body.limit(ANSWER_BYTES_MAX).read_to_vec()
}

/// What to do about an answer that is a refusal for every request alike.
pub fn refused(answer: &Response<Body>, text: &[u8]) -> Trouble {
    let (status, said) = (answer.status(), said(text));
    let after = answer.headers().get(header::RETRY_AFTER);
    let after = after.and_then(|it| it.to_str().ok()?.trim().parse().ok());
    // At least a second, so that it never asks without a pause.
    let pause = after.map_or(PAUSE, |it: u64| Duration::from_secs(it.max(1)));
    let message = format!("the server answers {}: {said}", status.as_u16());
    let advice = match status {
        StatusCode::ACCEPTED | StatusCode::TOO_MANY_REQUESTS => return Trouble::Later(said, pause),
        _ if status.is_server_error() => return Trouble::Later(message, pause),
        StatusCode::UNAUTHORIZED => {
            "give the newest key: each new one ends those before, and the sandbox has its own"
        }
        StatusCode::FORBIDDEN => {
            "see the agency's portal: the account, its registration and the chosen lists"
        }
        StatusCode::NOT_FOUND => "check the address that --server gives",
        _ => "see the agency's description of its interface",
    };
    let failure = Failure::refused(message).advise(advice);
    Trouble::Final(failure.with_status(exit::REFUSED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_only_sent_encrypted_or_on_this_machine() {
        for (url, wanted) in [
            (
                "https://api.example.org/x/",
                Some("https://api.example.org/x"),
            ),
            ("http://127.0.0.1:80", Some("http://127.0.0.1:80")),
            ("http://[::1]:80", Some("http://[::1]:80")),
            ("http://api.example.org", None),
            ("http://127.0.0.1.example.org", None),
            ("http://localhost@example.org", None),
            ("ftp://127.0.0.1", None),
            ("127.0.0.1:80", None),
            ("", None),
        ] {
            assert_eq!(address(url).ok().as_deref(), wanted, "{url}");
        }
    }
}
