//! Reads the requests of the policy delegation protocol: `name=value` lines and an empty line.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::{
    io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _},
    time::timeout,
};

use crate::limits::{MAX_POLICY_REQUEST_BYTES, POLICY_IO_TIMEOUT};

#[derive(Default)]
pub struct Request {
    /// Whether Postfix is asking about one recipient, as opposed to a connection or a message.
    pub is_about_recipient: bool,
    /// `None` if the address is not valid UTF-8.
    pub recipient: Option<String>,
    pub sender: String,
    pub sasl_username: String,
    pub server_port: Option<u16>,
    /// Whether the mail was reinjected, so that its original login and port are unknown.
    pub is_reinjected: bool,
}

impl Request {
    /// Reads one request. Returns `None` if the client closes the connection or stays idle.
    pub async fn read(
        reader: &mut (impl AsyncBufRead + Unpin),
        idle: Duration,
    ) -> Result<Option<Self>> {
        let Ok(first) = timeout(idle, reader.fill_buf()).await else {
            return Ok(None);
        };
        if first?.is_empty() {
            return Ok(None);
        }
        let request = timeout(POLICY_IO_TIMEOUT, Self::read_lines(reader)).await;
        request.context("the request is incomplete")?.map(Some)
    }

    async fn read_lines(reader: &mut (impl AsyncBufRead + Unpin)) -> Result<Self> {
        let mut reader = reader.take(MAX_POLICY_REQUEST_BYTES);
        let (mut request, mut is_policy_request) = (Self::default(), false);
        loop {
            let mut line = Vec::new();
            reader.read_until(b'\n', &mut line).await?;
            let line = line.strip_suffix(b"\n").with_context(|| {
                format!("the request is incomplete or exceeds {MAX_POLICY_REQUEST_BYTES} bytes")
            })?;
            if line.is_empty() {
                ensure!(is_policy_request, "expected request=smtpd_access_policy");
                return Ok(request);
            }
            let separator = line.iter().position(|byte| *byte == b'=');
            let separator = separator.context("expected a line of the form name=value")?;
            let value = &line[separator + 1..];
            let text = || String::from_utf8_lossy(value).into_owned();
            match &line[..separator] {
                b"request" => is_policy_request = value == b"smtpd_access_policy",
                b"protocol_state" => {
                    request.is_about_recipient = matches!(value, b"RCPT" | b"VRFY");
                }
                b"recipient" => request.recipient = String::from_utf8(value.to_vec()).ok(),
                b"sender" => request.sender = text(),
                b"sasl_username" => request.sasl_username = text(),
                b"server_port" => request.server_port = text().parse().ok(),
                b"policy_context" => request.is_reinjected = value == b"reinjected",
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn consecutive_requests_share_no_attributes() {
        let mut input: &[u8] = b"request=smtpd_access_policy\nprotocol_state=RCPT\n\
            recipient=a=b%0A@example.com\nserver_port=587\n\nrequest=smtpd_access_policy\n\n";
        let first = Request::read(&mut input, IDLE).await.unwrap().unwrap();
        assert_eq!(first.recipient.unwrap(), "a=b%0A@example.com");
        assert_eq!((first.is_about_recipient, first.server_port), (true, Some(587)));
        let second = Request::read(&mut input, IDLE).await.unwrap().unwrap();
        assert!(!second.is_about_recipient && second.recipient.is_none());
        assert!(Request::read(&mut input, IDLE).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn malformed_or_oversized_request_is_an_error() {
        let oversized = format!("request=smtpd_access_policy\n{}\n", "a=b\n".repeat(5_000));
        for input in ["GET / HTTP/1.1\n\n", "request=other\n\n", "request=smtpd", &oversized] {
            assert!(Request::read(&mut input.as_bytes(), IDLE).await.is_err());
        }
    }
}
