//! A fake server for California's DROP API, with fault injection.

use std::{
    collections::{BTreeSet, VecDeque},
    io::{self, Cursor, Write as _},
    net::{SocketAddr, TcpListener},
    sync::{Arc, Mutex, MutexGuard},
};

use axum::{
    Router,
    body::{Body, Bytes},
    extract::{Path, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use futures::stream;
use serde_json::{Value, json};
use zip::{ZipWriter, write::SimpleFileOptions};

pub const KEY: &str = "made-up-key";

/// A fault to inject into the next request.
pub enum Fault {
    /// Responds with this status without processing the request. If the status is retryable, the
    /// response also has a `Retry-After: 1` header.
    Reject(u16),
    /// Processes the upload, then responds with this status.
    ApplyThenFail(u16),
    /// Responds with this status and message without processing the request.
    RejectWithMessage(u16, &'static str),
    /// Responds with 429 and a `Retry-After` of this many seconds.
    RetryAfter(u64),
    /// Aborts the connection partway through the archive.
    AbortDownload,
    /// Sends a truncated archive as a complete response.
    TruncateDownload,
}

#[derive(Default)]
pub struct AgencyState {
    faults: VecDeque<Fault>,
    /// File names and contents for the next download.
    lists: Vec<(String, String)>,
    pub is_prepared: bool,
    /// IDs of the downloaded entries that have not been answered yet.
    unanswered: BTreeSet<String>,
    names: BTreeSet<String>,
    pub calls: u32,
    /// Accepted uploads as (endpoint, file name, contents).
    pub uploads: Vec<(String, String, String)>,
}

pub struct Agency {
    address: SocketAddr,
    state: Arc<Mutex<AgencyState>>,
    _runtime: tokio::runtime::Runtime,
}

impl Agency {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::default();
        let routes = Router::new()
            .route("/data/download", get(download))
            .route("/data/{call}", post(upload))
            .fallback(|| async { message_response(404, "The requested endpoint was not found.") })
            .with_state(Arc::clone(&state));
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            axum::serve(listener, routes).await.unwrap();
        });
        Self { address, state, _runtime: runtime }
    }

    pub fn uri(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn state(&self) -> MutexGuard<'_, AgencyState> {
        self.state.lock().unwrap()
    }

    /// Sets the lists for the next download.
    pub fn lists(&self, files: &[(&str, &str)]) {
        let mut state = self.state();
        let files = files.iter();
        let files = files.map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
        state.lists = files.collect();
        state.is_prepared = true;
    }

    pub fn fail(&self, faults: impl IntoIterator<Item = Fault>) {
        self.state().faults.extend(faults);
    }
}

/// Returns a ZIP archive of `files`.
pub fn zipped(files: &[(String, String)]) -> Vec<u8> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in files {
        let options = SimpleFileOptions::default();
        archive.start_file(name.as_str(), options).unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

fn message_response(status: u16, message: &str) -> Response {
    response(status, &json!({ "message": message }))
}

fn response(status: u16, body: &Value) -> Response {
    let status = StatusCode::from_u16(status).unwrap();
    let content_type = [(header::CONTENT_TYPE, "application/json")];
    let mut response = (status, content_type, body.to_string()).into_response();
    if matches!(status.as_u16(), 202 | 429 | 500) {
        response.headers_mut().insert("retry-after", 1.into());
    }
    response
}

impl AgencyState {
    /// Marks an entry as awaiting an answer.
    pub fn expect_answer(&mut self, id: &str) {
        self.unanswered.insert(id.to_owned());
    }

    /// Counts the request, checks its API key and injects the next queued fault. If that fault is
    /// `ApplyThenFail`, returns the HTTP status to send after the request has been processed.
    fn admit(&mut self, headers: &HeaderMap) -> Result<Option<u16>, Box<Response>> {
        self.calls += 1;
        if headers.get("x-api-key").is_none_or(|key| key != KEY) {
            return Err(message_response(401, "API key is missing or invalid.").into());
        }
        match self.faults.pop_front() {
            Some(Fault::Reject(status)) => Err(message_response(status, "made up").into()),
            Some(Fault::ApplyThenFail(status)) => Ok(Some(status)),
            Some(Fault::RejectWithMessage(status, message)) => {
                Err(message_response(status, message).into())
            }
            Some(Fault::RetryAfter(seconds)) => {
                let mut response = message_response(429, "made up");
                response.headers_mut().insert("retry-after", seconds.into());
                Err(response.into())
            }
            Some(Fault::AbortDownload) => {
                let first_chunk = Ok(Bytes::from_static(b"PK"));
                let body = stream::iter([first_chunk, Err(io::Error::other("made up"))]);
                let content_type = [(header::CONTENT_TYPE, "application/zip")];
                Err((content_type, Body::from_stream(body)).into_response().into())
            }
            Some(Fault::TruncateDownload) => {
                let content_type = [(header::CONTENT_TYPE, "application/zip")];
                Err((content_type, "PK").into_response().into())
            }
            None => Ok(None),
        }
    }
}

async fn download(State(state): State<Arc<Mutex<AgencyState>>>, headers: HeaderMap) -> Response {
    let mut state = state.lock().unwrap();
    if let Err(rejection) = state.admit(&headers) {
        return *rejection;
    }
    if !state.unanswered.is_empty() {
        return message_response(409, "Complete the current batch.");
    }
    if state.lists.is_empty() {
        return message_response(200, "No new consumer request data is available.");
    }
    if !state.is_prepared {
        state.is_prepared = true;
        return message_response(202, "The package is being created.");
    }
    state.is_prepared = false;
    state.names.clear();
    let lists = std::mem::take(&mut state.lists);
    for (_, text) in lists.iter().filter(|file| !file.0.contains("Removed")) {
        let ids = text.lines().skip(1).filter_map(|line| line.split(',').next());
        state.unanswered.extend(ids.map(str::to_owned));
    }
    let content_type = [(header::CONTENT_TYPE, "application/zip")];
    (content_type, zipped(&lists)).into_response()
}

async fn upload(
    State(state): State<Arc<Mutex<AgencyState>>>,
    Path(call): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut state = state.lock().unwrap();
    let injected_status = match state.admit(&headers) {
        Ok(injected_status) => injected_status,
        Err(rejection) => return *rejection,
    };
    if call == "upload" && state.unanswered.is_empty() {
        return message_response(409, "No active download is waiting for responses.");
    }
    let body = String::from_utf8(body.to_vec()).unwrap();
    let boundary = body.lines().next().unwrap();
    let (mut accepted, mut rejected) = (Vec::new(), Vec::new());
    for part in body.split(boundary).filter(|part| part.contains("filename=")) {
        let (head, text) = part.split_once("\r\n\r\n").unwrap();
        assert!(head.contains("name=\"files\"") && head.contains("text/csv"), "{head}");
        let name = head.split("filename=\"").nth(1).unwrap();
        let name = name.split('"').next().unwrap().to_owned();
        let text = text.trim_end_matches("\r\n").to_owned();
        let error = if !text.starts_with("Id,Status\n") {
            "Invalid CSV header. Expected: Id,Status."
        } else if state.names.contains(&name) {
            "A file with this name was already uploaded for the current download."
        } else {
            ""
        };
        if !error.is_empty() {
            rejected.push(json!({ "fileName": name, "message": error }));
            continue;
        }
        for row in text.lines().skip(1) {
            state.unanswered.remove(row.split(',').next().unwrap());
        }
        accepted.push(json!({ "fileName": name, "fileSizeBytes": text.len() }));
        state.names.insert(name.clone());
        state.uploads.push((call.clone(), name, text));
    }
    if let Some(status) = injected_status {
        return message_response(status, "made up");
    }
    let status = if accepted.is_empty() { 400 } else { 202 };
    let receipt = json!({
        "message": "Upload received.",
        "acceptedCount": accepted.len(),
        "rejectedCount": rejected.len(),
        "accepted": accepted,
        "rejected": rejected,
    });
    response(status, &receipt)
}
