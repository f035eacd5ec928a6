//! `refrain cluster bring-in`: records the opt-outs that lie kept in the data folder of a node which cannot do it itself.

use std::{path::PathBuf, sync::Arc};

use clap::Args;
use refrain::{
    client::{Client, Error, identifier},
    proto::v1::{Identifier, ReportSignalRequest, SetOptOutRequest, Signal},
};
use refrain_base::limits::KEPT_AT_ONCE;
use refrain_consensus::kept::{KEPT_FILE, KeptOptOuts};
use refrain_domain::{Body, Proposal, SubjectToken};
use refrain_storage::data_folder::DataFolder;
use serde_json::json;

use crate::cli::program::{Ended, Failure, Session, counted};

#[derive(Debug, Args)]
pub struct BringInArgs {
    /// The data folder of the node, which must be stopped; or a copy of it
    #[arg(value_name = "DATA_FOLDER")]
    folder: PathBuf,
}

impl BringInArgs {
    /// What is not brought in stays in the folder. An opt-out that had been recorded, though the node did not hear of it, takes effect
    /// again if the person has opted in since.
    pub async fn run(self, session: &Session) -> Ended {
        let (mut brought_in, mut gone) = (0, Vec::new());
        if let Some(kept) = self.open()? {
            loop {
                let next = kept.next(KEPT_AT_ONCE);
                if next.is_empty() {
                    break;
                }
                for proposal in &next {
                    let refused = bring_in(&session.client, proposal).await?;
                    brought_in += u64::from(refused.is_empty());
                    gone.extend(refused);
                }
                let settled = kept.settle(&vec![true; next.len()]);
                settled.map_err(Failure::file("write to", &self.folder))?;
            }
        }
        let mut lines: Vec<String> = gone.iter().map(|why| format!("refused: {why}")).collect();
        lines.push(match (brought_in, gone.is_empty()) {
            (0, true) => format!("no opt-out is kept in {}", self.folder.display()),
            _ => format!("brought in {}", counted(brought_in, "opt-out")),
        });
        let json = json!({ "brought_in": brought_in, "refused": gone });
        session.output.show(lines.join("\n"), json)
    }

    /// None if nothing was ever kept there.
    fn open(&self) -> Result<Option<KeptOptOuts>, Failure> {
        let folder = &self.folder;
        // A folder that is mistyped must not pass for one without opt-outs, nor be made.
        std::fs::read_dir(folder).map_err(Failure::file("read", folder))?;
        if !folder.join(KEPT_FILE).exists() {
            return Ok(None);
        }
        let files = DataFolder::open(folder).map_err(|why| Failure::other(why.to_string()))?;
        let kept = KeptOptOuts::open(Arc::new(files));
        let kept = kept.map_err(|refused| Failure::other(refused.in_folder(folder).to_string()))?;
        Ok(Some(kept))
    }
}

/// Returns why nothing is left to opt out of, for each purpose of which that is so.
async fn bring_in(client: &Client, kept: &Proposal) -> Result<Vec<String>, Error> {
    let set = match &kept.body {
        Body::SetPreference(set) => set,
        Body::ReportSignal(report) => {
            // The same signal twice is no news, whatever its id.
            let request = ReportSignalRequest {
                namespace: report.namespace.to_string(),
                identifiers: identifiers(&report.tokens),
                signal: Signal::Gpc.into(),
                service: report.service.to_string(),
                ..ReportSignalRequest::default()
            };
            return if_gone(client.report_signal(request).await);
        }
        _ => return Ok(Vec::new()),
    };
    let request = |request_id, purposes| SetOptOutRequest {
        request_id,
        namespace: set.namespace.to_string(),
        identifiers: identifiers(&set.tokens),
        purposes,
        signal: Signal::ListUnsubscribe.into(),
        ..SetOptOutRequest::default()
    };
    let purposes: Vec<String> = set.opt_out.iter().map(ToString::to_string).collect();
    let whole = request(set.request_id.to_string(), purposes.clone());
    match client.opt_out(whole).await {
        Ok(_) => return Ok(Vec::new()),
        // Nobody else has this id: the node had it committed, as another principal, and did not hear of it.
        Err(error) if error.reason() == "REQUEST_ID_REUSED" => return Ok(Vec::new()),
        Err(error) if is_gone(&error) || error.reason() == "REQUEST_ID_EXPIRED" => {}
        Err(error) => return Err(error),
    }
    let mut gone = Vec::new();
    for purpose in purposes {
        let alone = request(String::new(), vec![purpose]);
        gone.extend(if_gone(client.opt_out(alone).await)?);
    }
    Ok(gone)
}

fn if_gone<T>(answer: Result<T, Error>) -> Result<Vec<String>, Error> {
    match answer {
        Ok(_) => Ok(Vec::new()),
        Err(error) if is_gone(&error) => Ok(vec![error.to_string()]),
        Err(error) => Err(error),
    }
}

/// Whether what the opt-out names is no longer there, or can no longer be refused.
fn is_gone(error: &Error) -> bool {
    KeptOptOuts::is_gone(error.reason())
}

fn identifiers(tokens: &[SubjectToken]) -> Vec<Identifier> {
    let tokens = tokens.iter();
    tokens
        .map(|it| identifier::token(it.identifier_type.as_str(), it.token.to_string()))
        .collect()
}
