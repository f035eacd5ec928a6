//! `refrain cluster bring-in`: recovers opt-outs that exist only in a stopped node's data directory
//! and sends them to the cluster.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;
use futures::{StreamExt as _, stream};
use refrain::{
    client::{Client, Error, identifier},
    proto::v1::{Identifier, ReportSignalRequest, SetOptOutRequest},
};
use refrain_base::limits::SPOOL_REPLAY_BATCH_SIZE;
use refrain_consensus::{
    salvage_replaced,
    spool::{DAMAGED_FILE, SPOOL_FILE, Spool},
};
use refrain_domain::{Body, Millis, Namespace, Proposal, SubjectToken};
use refrain_storage::{
    data_dir::DataDir,
    files::Files,
    identity::IDENTITY_FILE,
    replaced::{self, ReplacedEntries},
};
use serde_json::json;
use tonic::Code;

use crate::cli::shared::{CommandResult, Failure, Session, exit, pluralize};

/// Maximum number of requests in flight. Each request waits for a Raft commit and then for an
/// acknowledgment from the gates (client-side replicas), so sending requests concurrently reduces
/// the total time.
const CONCURRENCY: usize = 16;

#[derive(Debug, Args)]
pub struct BringInArgs {
    /// Data directory of the stopped node, or a copy of it
    #[arg(value_name = "DATA_DIR")]
    folder: PathBuf,
}

#[derive(Default)]
struct ReplayReport {
    replayed: u64,
    /// Number of opt-outs that the cluster rejected for some or all of their purposes.
    remaining: u64,
    reasons: BTreeSet<String>,
    damaged_files: Vec<PathBuf>,
}

impl BringInArgs {
    /// Sends the opt-outs saved in the data directory to the cluster. The exit status is 0 only if
    /// the cluster accepts all of them and no file is damaged.
    pub async fn run(self, session: &Session) -> CommandResult {
        let mut report = ReplayReport::default();
        if let Some(files) = self.open()? {
            let spool = Spool::open(Arc::clone(&files))
                .map_err(|error| Failure::other(error.with_data_dir(&self.folder).to_string()))?;
            self.replay_spool(&spool, &session.client, &mut report)
                .await?;
            self.replay_replaced(files, &spool, &session.client, &mut report)
                .await?;
        }
        report.show(&self.folder, session)
    }

    /// Opens and locks the data directory. Returns `None` if there is nothing to replay.
    fn open(&self) -> Result<Option<Arc<dyn Files>>, Failure> {
        let (mut found, mut is_node) = (false, false);
        // A mistyped path must cause an error. If the directory does not exist, do not create it,
        // and do not treat it as a directory with no opt-outs.
        let unreadable = Failure::file("read", &self.folder);
        for entry in std::fs::read_dir(&self.folder).map_err(&unreadable)? {
            let name = entry.map_err(&unreadable)?.file_name();
            found |= name == SPOOL_FILE || name == DAMAGED_FILE || name == replaced::REPLACED_DIR;
            is_node |= name == IDENTITY_FILE;
        }
        if !found && !is_node {
            let message = format!("{} is not a node's data directory", self.folder.display());
            return Err(Failure::usage(message)
                .advise("pass the directory that was given to `refrain serve --data`"));
        }
        if !found {
            return Ok(None);
        }
        let files =
            DataDir::open(&self.folder).map_err(|error| Failure::other(error.to_string()))?;
        Ok(Some(Arc::new(files)))
    }

    async fn replay_spool(
        &self,
        spool: &Spool,
        client: &Client,
        report: &mut ReplayReport,
    ) -> Result<(), Failure> {
        if spool.is_damaged() {
            report.damaged_files.push(self.folder.join(SPOOL_FILE));
        }
        // Rejected records are moved to the end of the spool, so the spool may never become empty.
        // To ensure that the loop ends, limit it to the initial number of records.
        let mut left = *spool.count().borrow();
        while left > 0 {
            let count = left.min(SPOOL_REPLAY_BATCH_SIZE);
            left -= count;
            let bodies = spool
                .next_batch(count)
                .into_iter()
                .map(|proposal| proposal.body);
            let (accepted, result) = report.replay_all(client, bodies).await;
            let settled = spool.settle(&accepted);
            result?;
            settled.map_err(Failure::file("write to", &self.folder))?;
        }
        Ok(())
    }

    async fn replay_replaced(
        &self,
        files: Arc<dyn Files>,
        spool: &Spool,
        client: &Client,
        report: &mut ReplayReport,
    ) -> Result<(), Failure> {
        let salvaged = salvage_replaced(&files).map_err(Failure::file("read", &self.folder))?;
        let bodies = salvaged.opt_outs.iter().cloned();
        let (accepted, result) = report.replay_all(client, bodies).await;
        result?;
        if salvaged.damaged_files.is_empty() {
            // Move the rejected opt-outs to the spool file, so that the next run retries them. Do
            // not move the accepted opt-outs, because replaying them again would revoke any opt-in
            // made between the two runs.
            let unwritable = Failure::file("write to", &self.folder);
            let mut moved = true;
            for (body, accepted) in salvaged.opt_outs.into_iter().zip(accepted) {
                moved &= accepted
                    || spool
                        .append(&Proposal::internal(body))
                        .map_err(&unwritable)?;
            }
            if moved {
                ReplacedEntries::new(files).clear().map_err(unwritable)?;
            }
        }
        let damaged = salvaged.damaged_files.iter();
        report
            .damaged_files
            .extend(damaged.map(|file| self.folder.join(file)));
        Ok(())
    }
}

impl ReplayReport {
    /// Replays the opt-outs and returns one flag per opt-out, which is true if the opt-out was
    /// fully accepted. Continues when an individual opt-out is rejected, but stops on any other
    /// error.
    async fn replay_all(
        &mut self,
        client: &Client,
        bodies: impl IntoIterator<Item = Body>,
    ) -> (Vec<bool>, Result<(), Error>) {
        let replays = stream::iter(bodies).map(|body| replay(client, body));
        let (mut replays, mut accepted) = (replays.buffered(CONCURRENCY), Vec::new());
        while let Some(result) = replays.next().await {
            let reasons = match result {
                Ok(reasons) => reasons,
                Err(error) => return (accepted, Err(error)),
            };
            accepted.push(reasons.is_empty());
            self.replayed += u64::from(reasons.is_empty());
            self.remaining += u64::from(!reasons.is_empty());
            self.reasons.extend(reasons);
        }
        (accepted, Ok(()))
    }

    fn show(&self, directory: &Path, session: &Session) -> CommandResult {
        let directory = directory.display();
        let complete = self.remaining == 0 && self.damaged_files.is_empty();
        let mut lines = vec![if complete && self.replayed == 0 {
            format!("no opt-outs to replay in {directory}")
        } else {
            format!("replayed {}", pluralize(self.replayed, "opt-out"))
        }];
        lines.extend(
            self.reasons
                .iter()
                .map(|reason| format!("rejected: {reason}")),
        );
        if self.remaining > 0 {
            lines.push(format!(
                "could not replay {} from {directory}: fix the errors above and run this command \
                 again. You can ignore errors about purposes or namespaces that were removed \
                 deliberately",
                pluralize(self.remaining, "opt-out")
            ));
        }
        let damaged = self.damaged_files.iter();
        let damaged: Vec<String> = damaged.map(|file| file.display().to_string()).collect();
        lines.extend(damaged.iter().map(|file| {
            format!(
                "{file} is damaged: the intact records were sent, but some opt-outs may be lost. \
                 Run this command on another copy of the directory, or resend the opt-out requests \
                 found in your access logs"
            )
        }));
        let json = json!({
            "brought_in": self.replayed,
            "refused": self.reasons,
            "remaining": self.remaining,
            "damaged": damaged,
        });
        session.output.show(lines.join("\n"), json)?;
        Ok(if complete { exit::OK } else { exit::DATA })
    }
}

/// Resends one saved opt-out to the cluster. Generates new request IDs, because the cluster could
/// reject the original ID as too old. If the cluster rejects the opt-out for any of its purposes,
/// returns the error messages.
async fn replay(client: &Client, body: Body) -> Result<Vec<String>, Error> {
    let (namespace, tokens, children) = match &body {
        Body::SetPreference(set) => (&set.namespace, &set.tokens, &set.children),
        Body::ReportSignal(report) => (&report.namespace, &report.tokens, &report.children),
        _ => return Ok(vec!["the record is not an opt-out".to_owned()]),
    };
    let reasons = replay_in(client, &body, namespace, tokens).await?;
    // The person may have linked identifiers in child namespaces. An opt-out submitted with subject
    // tokens does not propagate to child namespaces, so replay it in each one.
    //
    // Ignore rejections here, because a child namespace may have been removed. Treating such a
    // rejection as a failure would leave the opt-out in the spool.
    for (child, tokens) in children.iter().filter(|_| reasons.is_empty()) {
        replay_in(client, &body, child, tokens).await?;
    }
    Ok(reasons)
}

async fn replay_in(
    client: &Client,
    body: &Body,
    namespace: &Namespace,
    tokens: &[SubjectToken],
) -> Result<Vec<String>, Error> {
    let set = match body {
        Body::SetPreference(set) => set,
        Body::ReportSignal(report) => {
            let request = ReportSignalRequest {
                namespace: namespace.to_string(),
                identifiers: identifiers(tokens),
                signal: report.signal.into(),
                service: report.service.to_string(),
                ..ReportSignalRequest::default()
            };
            return rejection(client.report_signal(request).await).map(Vec::from_iter);
        }
        _ => return Ok(Vec::new()),
    };
    let request = |purposes| SetOptOutRequest {
        namespace: namespace.to_string(),
        identifiers: identifiers(tokens),
        purposes,
        signal: set.signal.into(),
        service: set.service.to_string(),
        expressed_at: set.expressed_at.map(Millis::timestamp),
        region: set
            .region
            .map_or_else(String::new, |region| region.to_string()),
        ..SetOptOutRequest::default()
    };
    let purposes: Vec<String> = set.denied.iter().map(ToString::to_string).collect();
    let batch_rejection = rejection(client.opt_out(request(purposes.clone())).await)?;
    if batch_rejection.is_none() || purposes.len() < 2 {
        return Ok(Vec::from_iter(batch_rejection));
    }
    // Below feature level 3, a single unknown purpose causes the whole request to fail. Retry with
    // a separate request for each purpose.
    let mut reasons = Vec::new();
    for purpose in purposes {
        reasons.extend(rejection(client.opt_out(request(vec![purpose])).await)?);
    }
    Ok(reasons)
}

/// Classifies a response. Returns `Ok(None)` on success, and `Ok(Some(message))` if only this
/// record was rejected. Returns `Err` for errors that would also affect other records.
fn rejection<T>(response: Result<T, Error>) -> Result<Option<String>, Error> {
    match response {
        Ok(_) => Ok(None),
        Err(error)
            if Spool::is_obsolete(error.reason()) || error.code() == Code::InvalidArgument =>
        {
            Ok(Some(error.to_string()))
        }
        Err(error) => Err(error),
    }
}

/// Converts subject tokens to API `Identifier` messages, one message per identifier. In addition to
/// its primary token, an identifier can have a token for each alternative spelling and a token for
/// the parent namespace.
fn identifiers(tokens: &[SubjectToken]) -> Vec<Identifier> {
    let identifier = |tokens: &[SubjectToken]| {
        let kind = tokens.first()?.identifier_type.as_str();
        Some(identifier::token(kind, SubjectToken::format_group(tokens)))
    };
    SubjectToken::identifiers(tokens)
        .filter_map(identifier)
        .collect()
}
