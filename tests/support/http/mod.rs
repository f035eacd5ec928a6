//! An HTTP/1.1 client that opens one connection per request.
//!
//! [`send`] and its wrappers send valid requests. [`send_raw`] and [`exchange`] write their
//! arguments verbatim, so they can also send malformed or incomplete requests.

mod events;
mod response;

use std::io;

use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

pub use self::events::{EventStream, SseEvent};
pub use self::response::Response;
use crate::TEST_TIMEOUT;

/// The `Content-Type` header for JSON bodies.
pub const JSON: (&str, &str) = ("content-type", "application/json");

/// The destination of a request.
pub trait Server {
    /// Returns the address as `host:port`.
    fn address(&self) -> String;
}

impl Server for &str {
    fn address(&self) -> String {
        (*self).to_owned()
    }
}

impl Server for &crate::Node {
    fn address(&self) -> String {
        self.client.clone()
    }
}

async fn in_time<T>(step: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(TEST_TIMEOUT, step).await;
    done.expect("timed out waiting for the HTTP server")
}

/// Runs a request to completion from synchronous code.
pub fn blocking<T: Send>(request: impl Future<Output = T> + Send) -> T {
    refrain_net::http::block_on(request).unwrap()
}

/// Sends a request and returns as soon as the response headers arrive.
pub async fn open(
    server: impl Server,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> hyper::Response<Incoming> {
    let address = server.address();
    let request = hyper::Request::builder().method(method).uri(path);
    let mut request = request.header("host", &address);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::new(body.into())).unwrap();
    let stream = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    in_time(sender.send_request(request)).await.unwrap()
}

/// Sends a request and reads the whole response.
pub async fn send(
    server: impl Server,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> Response {
    let (parts, body) = open(server, method, path, headers, body).await.into_parts();
    let body = in_time(body.collect()).await.unwrap().to_bytes();
    let line = |(name, value): (_, &hyper::header::HeaderValue)| {
        format!("{name}: {}", value.to_str().unwrap())
    };
    let lines: Vec<String> = parts.headers.iter().map(line).collect();
    Response {
        status: parts.status.as_u16(),
        head: lines.join("\r\n"),
        body: String::from_utf8_lossy(&body).into_owned(),
    }
}

pub async fn get(server: impl Server, path: &str) -> Response {
    send(server, "GET", path, &[], "").await
}

/// Sends a request with a JSON body.
pub async fn json(server: impl Server, method: &str, path: &str, body: &Value) -> Response {
    send(server, method, path, &[JSON], body.to_string()).await
}

/// Sends a request with a JSON body and an access token.
pub async fn send_as(
    server: impl Server,
    token: &str,
    method: &str,
    path: &str,
    body: &Value,
) -> Response {
    let bearer = format!("Bearer {token}");
    let headers = [JSON, ("authorization", &bearer)];
    send(server, method, path, &headers, body.to_string()).await
}

/// Sends a request without validating it. Each line in `headers` must end with CRLF.
pub async fn send_raw(
    server: impl Server,
    method: &str,
    path: &str,
    headers: &str,
    body: &[u8],
) -> Response {
    let (address, length) = (server.address(), body.len());
    let head = format!(
        "{method} {path} HTTP/1.1\r\n\
         Host: {address}\r\n\
         Connection: close\r\n\
         {headers}Content-Length: {length}\r\n\
         \r\n"
    );
    let response = exchange(server, [head.as_bytes(), body].concat()).await;
    Response::parse(&response.unwrap())
}

/// Writes arbitrary bytes and reads until the server closes the connection.
pub async fn exchange(server: impl Server, request: impl AsRef<[u8]>) -> io::Result<String> {
    let mut stream = TcpStream::connect(server.address()).await?;
    stream.write_all(request.as_ref()).await?;
    let mut response = String::new();
    in_time(stream.read_to_string(&mut response)).await?;
    Ok(response)
}
