//! The DevTools protocol over a pipe: JSON messages, each followed by a zero byte.

use std::os::fd::OwnedFd;

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::unix::pipe,
    time::timeout,
};

use crate::limits::{BROWSER_TIMEOUT, MAX_MESSAGE_BYTES};

/// The session of the browser itself, as opposed to that of a page, frame or worker.
pub const BROWSER: &str = "";

pub struct Command {
    pub session: String,
    pub method: &'static str,
    pub params: Value,
}

impl Command {
    pub fn new(session: &str, method: &'static str, params: Value) -> Self {
        Self { session: session.to_owned(), method, params }
    }
}

/// A response, which has an `id`, or an event, which has a `method`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Message {
    pub id: Option<u64>,
    pub result: Value,
    pub error: Option<Value>,
    #[serde(rename = "sessionId")]
    pub session: String,
    pub method: String,
    pub params: Value,
}

pub struct Connection {
    writer: pipe::Sender,
    reader: BufReader<pipe::Receiver>,
    partial: Vec<u8>,
    last_id: u64,
}

impl Connection {
    pub fn new(input: OwnedFd, output: OwnedFd) -> std::io::Result<Self> {
        Ok(Self {
            writer: pipe::Sender::from_owned_fd(input)?,
            reader: BufReader::new(pipe::Receiver::from_owned_fd(output)?),
            partial: Vec::new(),
            last_id: 0,
        })
    }

    /// Sends a command and returns the ID of its response.
    pub async fn send(&mut self, command: Command) -> anyhow::Result<u64> {
        self.last_id += 1;
        let mut message =
            json!({ "id": self.last_id, "method": command.method, "params": command.params });
        if command.session != BROWSER {
            message["sessionId"] = command.session.into();
        }
        let bytes = format!("{message}\0");
        let written = timeout(BROWSER_TIMEOUT, self.writer.write_all(bytes.as_bytes())).await;
        let written = written.context("the browser stopped responding")?;
        written.ok().context("the browser exited")?;
        Ok(self.last_id)
    }

    /// Waits for the next message. Cancel safe.
    pub async fn receive(&mut self) -> anyhow::Result<Message> {
        let room = MAX_MESSAGE_BYTES.saturating_sub(self.partial.len());
        let mut reader = (&mut self.reader).take(room as u64);
        reader.read_until(0, &mut self.partial).await?;
        ensure!(
            self.partial.len() < MAX_MESSAGE_BYTES,
            "the page produced a message of more than 64 MiB"
        );
        ensure!(self.partial.pop() == Some(0), "the browser exited");
        parse(std::mem::take(&mut self.partial))
    }
}

fn parse(mut bytes: Vec<u8>) -> anyhow::Result<Message> {
    if let Ok(message) = serde_json::from_slice(&bytes) {
        return Ok(message);
    }
    // A page's strings can contain unpaired surrogates, which `serde_json` rejects.
    for start in 0..bytes.len() {
        if let [b'\\', b'u', digit @ (b'd' | b'D'), ..] = &mut bytes[start..] {
            *digit = b'e';
        }
    }
    let message = serde_json::from_str(&String::from_utf8_lossy(&bytes));
    message.ok().context("the browser sent an invalid message")
}
