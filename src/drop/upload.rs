//! Uploads answer files and corrections to the agency. Retrying an upload is safe.

use std::path::Path;

use refrain_command::{CommandError, exit};
use refrain_domain::escaped;
use reqwest::{
    Method, StatusCode,
    multipart::{Form, Part},
};
use serde::Deserialize;
use tokio::fs::File;

use super::{
    agency::{
        Agency, AttemptError, TransferError, classify_error, response_body, response_message,
    },
    download::ensure_same_server,
    history::JournalEvent,
    work_dir::WorkDir,
};

/// Text in the agency's rejection message when it already has a file with the same name.
const DUPLICATE_MESSAGE: &str = "already uploaded";

/// Client error statuses that are unrelated to the file's contents. After one of these, it is still
/// unknown whether an earlier upload attempt succeeded.
const INCONCLUSIVE_STATUSES: [StatusCode; 5] = [
    StatusCode::UNAUTHORIZED,
    StatusCode::FORBIDDEN,
    StatusCode::NOT_FOUND,
    StatusCode::REQUEST_TIMEOUT,
    StatusCode::TOO_MANY_REQUESTS,
];

/// The result of an upload.
pub struct Uploaded {
    /// The name of each file that was sent, with the reason if the agency rejected it.
    pub files: Vec<(String, Option<String>)>,
    /// The error that stopped the upload, if any. The files in `files` were sent before the error.
    pub result: Result<(), CommandError>,
}

/// The agency's response to an upload.
#[derive(Deserialize)]
struct UploadResponse {
    accepted: Vec<AcceptedFile>,
    rejected: Vec<RejectedFile>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AcceptedFile {
    file_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RejectedFile {
    file_name: String,
    message: String,
}

/// Uploads to DROP the answer files in the working directory `path` that have not been sent yet. If
/// `amends` is set, uploads the unsent corrections to earlier answers instead.
pub async fn upload(
    path: &Path,
    agency: &Agency<'_>,
    amends: bool,
) -> Result<Uploaded, CommandError> {
    let mut dir = WorkDir::open(path)?;
    ensure_same_server(&dir, &agency.address)?;
    let mut files = Vec::new();
    let mut result = Ok(());
    for (file, name) in dir.history.unsent(amends) {
        let answer_path = dir.answer_path(&file, &name);
        // An earlier attempt may have succeeded. Retrying is safe because the agency deduplicates
        // uploads by file name.
        let mut is_unconfirmed = dir.history.is_unconfirmed(&file, &name);
        // Whether DROP is still expecting this file. It expects regular answers, but never
        // corrections.
        let is_awaited = !amends && dir.history.unanswered().contains(&file);
        dir.record(JournalEvent::Sending { file: file.clone(), name: name.clone() })?;
        let attempt = async || {
            send(agency, &answer_path, &name, (amends, is_awaited), &mut is_unconfirmed).await
        };
        let reason = match agency.with_retries(attempt).await {
            Ok(reason) => reason,
            Err(failure) if is_unconfirmed => {
                result = Err(failure.with_status(exit::TEMPORARY));
                break;
            }
            Err(failure) => {
                dir.record(JournalEvent::Rejected { file, name })?;
                result = Err(failure);
                break;
            }
        };
        files.push((name.clone(), reason.clone()));
        dir.record(match reason {
            Some(_) => JournalEvent::Rejected { file, name },
            None => JournalEvent::Sent { file, name },
        })?;
    }
    Ok(Uploaded { files, result })
}

/// Uploads one file. Returns the reason if the agency rejects it, or `None` if it is accepted.
async fn send(
    agency: &Agency<'_>,
    path: &Path,
    name: &str,
    (amends, is_awaited): (bool, bool),
    is_unconfirmed: &mut bool,
) -> Result<Option<String>, AttemptError> {
    let read_error = CommandError::file("read", path);
    let file = File::open(path).await.map_err(&read_error)?;
    let size = file.metadata().await.map_err(read_error)?.len();
    let part = Part::stream_with_length(agency.body(file), size).file_name(name.to_owned());
    let part = part.mime_str("text/csv").map_err(TransferError::Http)?;
    let request = agency.request(Method::POST, if amends { "amend" } else { "upload" });
    let request = request.multipart(Form::new().part("files", part));
    let exchange = async {
        let mut response = agency.send(request).await?;
        let body = response_body(&mut response).await?;
        Ok((response, body))
    };
    let (response, body) =
        exchange.await.inspect_err(|error| *is_unconfirmed |= may_have_arrived(error))?;
    let status = response.status();
    match status {
        StatusCode::ACCEPTED | StatusCode::BAD_REQUEST => {}
        // HTTP 409 means that DROP is no longer waiting for any answer files. DROP was waiting for
        // this file before the earlier upload attempt, whose outcome was unknown. That attempt must
        // therefore have succeeded.
        StatusCode::CONFLICT if *is_unconfirmed && is_awaited => return Ok(None),
        StatusCode::CONFLICT => {
            *is_unconfirmed = false;
            let message = format!(
                "the agency is not currently accepting answer files: {}",
                response_message(&body)
            );
            return Err(CommandError::rejected(message)
                .advise("run `refrain drop download` to get the next lists")
                .into());
        }
        _ => {
            // The server rejected the file itself, for example because of its size. Any earlier
            // attempt would have failed in the same way, so treat the rejection as final.
            if status.is_client_error() && !INCONCLUSIVE_STATUSES.contains(&status) {
                let (status, detail) = (status.as_u16(), response_message(&body));
                return Ok(Some(format!("the server returned HTTP {status}: {detail}")));
            }
            *is_unconfirmed |= status.is_server_error();
            return Err(classify_error(&response, &body));
        }
    }
    // An earlier upload attempt may have ended with an unknown outcome. If the server now rejects
    // the file name as a duplicate, that attempt must have succeeded.
    let unless_duplicate = |reason: String, is_unconfirmed: bool| {
        let is_duplicate = is_unconfirmed && reason.to_lowercase().contains(DUPLICATE_MESSAGE);
        Ok((!is_duplicate).then_some(reason))
    };
    let Ok(parsed) = serde_json::from_slice::<UploadResponse>(&body) else {
        if status == StatusCode::BAD_REQUEST {
            return unless_duplicate(response_message(&body), *is_unconfirmed);
        }
        *is_unconfirmed = true;
        let message = format!("cannot parse the agency's response to the upload of {name}");
        let failure = CommandError::other(message)
            .advise("run the same command again; retrying an upload is safe");
        return Err(failure.with_status(exit::TEMPORARY).into());
    };
    if parsed.accepted.iter().any(|accepted| accepted.file_name == name) {
        return Ok(None);
    }
    let rejected = parsed.rejected.iter().find(|rejection| rejection.file_name == name);
    let reason = rejected.map_or_else(
        || response_message(&body),
        |rejection| escaped(&rejection.message).into_owned(),
    );
    unless_duplicate(reason, *is_unconfirmed)
}

/// Returns whether the request may have reached the server. Returns `false` only for connection
/// errors: a failure or timeout in DNS, TCP, the proxy tunnel or the TLS handshake.
///
/// The HTTP client never retries or follows redirects, so a connection error proves that the
/// request was not sent.
fn may_have_arrived(error: &TransferError) -> bool {
    !matches!(error, TransferError::Http(error) if error.is_connect())
}
