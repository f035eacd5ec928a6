//! `refrain drop upload` and `amend`: send answers to the agency, each file once.

use std::{io, path::Path};

use clap::Args;
use serde::Deserialize;
use serde_json::json;
use ureq::{
    http::StatusCode,
    unversioned::multipart::{Form, Part},
};

use super::{
    super::program::{Ended, Failure, Output, exit, foreign},
    agency::{Agency, AgencyArgs, Trouble, refused, said, text},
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

#[derive(Debug, Args)]
pub struct UploadArgs {
    #[command(flatten)]
    agency: AgencyArgs,
}

#[derive(Debug, Args)]
pub struct AmendArgs {
    #[command(flatten)]
    agency: AgencyArgs,
}

impl UploadArgs {
    pub fn run(self, path: &Path, output: &Output) -> Ended {
        send_all(self.agency, false, path, output)
    }
}

impl AmendArgs {
    pub fn run(self, path: &Path, output: &Output) -> Ended {
        send_all(self.agency, true, path, output)
    }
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

fn send_all(agency: AgencyArgs, amends: bool, path: &Path, output: &Output) -> Ended {
    let agency = agency.open(output)?;
    let mut folder = Folder::open(path)?;
    belongs(&folder, &agency.address)?;
    let (mut lines, mut sent, mut rejected) = (Vec::new(), Vec::new(), Vec::new());
    // What stops the command is told after what was done.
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
        let done =
            agency.patiently(|| send(&agency, &answers, &name, (amends, is_owed), &mut is_unclear));
        let why = match done {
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
        if let Some(why) = why {
            lines.push(format!("rejected {name}: {why}"));
            rejected.push(json!({ "file": name, "message": why }));
            folder.note(What::Rejected { file, name })?;
        } else {
            lines.push(format!("accepted {name}"));
            sent.push(name.clone());
            folder.note(What::Sent { file, name })?;
        }
    }
    if lines.is_empty() && ended.is_ok() {
        lines.push("there are no answers to send: `refrain drop answer` writes them".to_owned());
    } else if !sent.is_empty() && rejected.is_empty() {
        lines.push(
            "  the agency looks at each row later, and tells by mail what it finds wrong"
                .to_owned(),
        );
    }
    let is_ok = rejected.is_empty();
    if !lines.is_empty() {
        let json = json!({ "accepted": sent, "rejected": rejected });
        output.show(lines.join("\n"), json)?;
    }
    ended?;
    Ok(if is_ok { exit::OK } else { exit::DATA })
}

/// Sends one file; says why the agency rejects it, if it does.
fn send(
    agency: &Agency,
    path: &Path,
    name: &str,
    (amends, is_owed): (bool, bool),
    is_unclear: &mut bool,
) -> Result<Option<String>, Trouble> {
    let unreadable = Failure::file("read", path);
    let part = Part::file(path).map_err(unreadable)?.file_name(name);
    let form = Form::new().part("files", part.mime_str("text/csv")?);
    let call = if amends { "amend" } else { "upload" };
    let request = agency.agent.post(format!("{}/data/{call}", agency.address));
    let request = request.header("x-api-key", agency.key());
    let answer = request.send(form).and_then(|mut answer| {
        let text = text(&mut answer)?;
        Ok((answer, text))
    });
    let (answer, text) = answer.inspect_err(|it| *is_unclear |= may_have_arrived(it))?;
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
    let why = rejected.map_or_else(|| said(&text), |it| foreign(&it.message));
    unless_known(why, *is_unclear)
}

/// Whether something was sent before this went wrong.
fn may_have_arrived(error: &ureq::Error) -> bool {
    use ureq::Error::{ConnectProxyFailed, ConnectionFailed, HostNotFound, Io, Timeout};
    match error {
        HostNotFound
        | ConnectionFailed
        | ConnectProxyFailed(_)
        | Timeout(ureq::Timeout::Resolve | ureq::Timeout::Connect) => false,
        Io(error) => error.kind() != io::ErrorKind::ConnectionRefused,
        _ => true,
    }
}
