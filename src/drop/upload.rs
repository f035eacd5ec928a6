//! Sends answers and corrections to the agency, each file once.

use std::path::Path;

use refrain_command::{Failure, exit};
use refrain_domain::plain;
use reqwest::{
    Method, StatusCode,
    multipart::{Form, Part},
};
use serde::Deserialize;
use tokio::fs::File;

use super::{
    agency::{Agency, TransferError, Trouble, refused, said, text},
    download::belongs,
    folder::Folder,
    history::What,
};

/// How the agency says that it has a file of this name.
const KNOWN: &str = "already uploaded";

/// Answers that say nothing of the file, so that an earlier attempt may have arrived nevertheless.
const NOT_ABOUT_THE_FILE: [StatusCode; 5] = [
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
    /// The failure that stopped the upload after these files, if any.
    pub ended: Result<(), Failure>,
}

/// What the agency says of files that were sent.
#[derive(Deserialize)]
struct Receipt {
    accepted: Vec<Accepted>,
    rejected: Vec<Rejected>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Accepted {
    file_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rejected {
    file_name: String,
    message: String,
}

/// Sends the unsent answers in the directory at `path`, or with `amends` the unsent corrections.
pub async fn upload(path: &Path, agency: &Agency<'_>, amends: bool) -> Result<Uploaded, Failure> {
    let mut folder = Folder::open(path)?;
    belongs(&folder, &agency.address)?;
    let mut files = Vec::new();
    let mut ended = Ok(());
    for (file, name) in folder.history.unsent(amends) {
        let answers = folder.answers(&file, &name);
        // An earlier attempt may have arrived. The name is the agency's key, so that another one has no second effect.
        let mut is_unclear = folder.history.is_unclear(&file, &name);
        // Corrections are waited for by nobody.
        let is_owed = !amends && folder.history.owed().contains(&file);
        folder.note(What::Sending {
            file: file.clone(),
            name: name.clone(),
        })?;
        let attempt =
            async || send(agency, &answers, &name, (amends, is_owed), &mut is_unclear).await;
        let why = match agency.patiently(attempt).await {
            Ok(why) => why,
            Err(failure) if is_unclear => {
                ended = Err(failure.with_status(exit::TEMPORARY));
                break;
            }
            Err(failure) => {
                folder.note(What::Rejected { file, name })?;
                ended = Err(failure);
                break;
            }
        };
        files.push((name.clone(), why.clone()));
        folder.note(match why {
            Some(_) => What::Rejected { file, name },
            None => What::Sent { file, name },
        })?;
    }
    Ok(Uploaded { files, ended })
}

/// Sends one file; says why the agency rejects it, if it does.
async fn send(
    agency: &Agency<'_>,
    path: &Path,
    name: &str,
    (amends, is_owed): (bool, bool),
    is_unclear: &mut bool,
) -> Result<Option<String>, Trouble> {
    let unreadable = Failure::file("read", path);
    let file = File::open(path).await.map_err(&unreadable)?;
    let size = file.metadata().await.map_err(unreadable)?.len();
    let part = Part::stream_with_length(agency.body(file), size).file_name(name.to_owned());
    let part = part.mime_str("text/csv").map_err(TransferError::Http)?;
    let request = agency.request(Method::POST, if amends { "amend" } else { "upload" });
    let request = request.multipart(Form::new().part("files", part));
    let exchange = async {
        let mut answer = agency.send(request).await?;
        let text = text(&mut answer).await?;
        Ok((answer, text))
    };
    let (answer, text) = exchange
        .await
        .inspect_err(|error| *is_unclear |= may_have_arrived(error))?;
    let status = answer.status();
    match status {
        StatusCode::ACCEPTED | StatusCode::BAD_REQUEST => {}
        // All that it waited for has arrived, and so has this.
        StatusCode::CONFLICT if *is_unclear && is_owed => return Ok(None),
        StatusCode::CONFLICT => {
            *is_unclear = false;
            let message = format!("the agency takes no answers now: {}", said(&text));
            return Err(Failure::refused(message)
                .advise("`refrain drop download` fetches the next lists")
                .into());
        }
        _ => {
            // Whoever refuses the file, such as for its size, has refused it before.
            if status.is_client_error() && !NOT_ABOUT_THE_FILE.contains(&status) {
                let (status, said) = (status.as_u16(), said(&text));
                return Ok(Some(format!("the server answers {status}: {said}")));
            }
            *is_unclear |= status.is_server_error();
            return Err(refused(&answer, &text));
        }
    }
    // A name that it knows is that of the earlier attempt.
    let unless_known = |why: String, is_unclear: bool| {
        let is_known = is_unclear && why.to_lowercase().contains(KNOWN);
        Ok((!is_known).then_some(why))
    };
    let Ok(receipt) = serde_json::from_slice::<Receipt>(&text) else {
        if status == StatusCode::BAD_REQUEST {
            return unless_known(said(&text), *is_unclear);
        }
        *is_unclear = true;
        let message = format!("the agency's answer about {name} can't be read");
        let failure =
            Failure::other(message).advise("run the same command again: it has no second effect");
        return Err(failure.with_status(exit::TEMPORARY).into());
    };
    if receipt.accepted.iter().any(|it| it.file_name == name) {
        return Ok(None);
    }
    let rejected = receipt.rejected.iter().find(|it| it.file_name == name);
    let why = rejected.map_or_else(|| said(&text), |it| plain(&it.message).into_owned());
    unless_known(why, *is_unclear)
}

/// Returns false only if no connection was established: DNS, TCP, the proxy tunnel or the TLS handshake failed or timed out.
///
/// The client never retries or follows redirects, so a connect error cannot follow an earlier transmission of the same request.
fn may_have_arrived(error: &TransferError) -> bool {
    !matches!(error, TransferError::Http(error) if error.is_connect())
}
