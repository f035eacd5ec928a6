//! `refrain cluster bring-in`: recovers opt-outs that exist only in a stopped node's data directory
//! and sends them to the cluster.

mod committed;
mod target;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;
use futures::{StreamExt as _, stream};
use refrain::{
    client::{Client, Error, identifier},
    proto::v1::{self, Identifier, ReportSignalRequest, SetOptOutRequest},
};
use refrain_base::{clock::SystemEntropy, limits::SPOOL_REPLAY_BATCH_SIZE};
use refrain_config::SecretSource;
use refrain_consensus::{
    StoppedNode, salvage_replaced,
    spool::{DAMAGED_FILE, SPOOL_FILE, Spool},
};
use refrain_domain::{
    AppendRows, Body, Change, EventId, ImportRow, Millis, Namespace, Proposal, PurposeName, State,
    SubjectToken, TokenKey, TokenRole,
};
use refrain_storage::{
    OpenError,
    data_dir::DataDir,
    files::Files,
    replaced::{self, ReplacedEntries},
};
use serde_json::json;
use tonic::Code;

use self::committed::{Parents, RECOVERED_LIST};
use crate::cli::shared::{CommandResult, Failure, Session, exit, pluralize};

/// Maximum number of requests in flight. Each request waits for a Raft commit and then for an
/// acknowledgment from the gates (client-side replicas), so sending requests concurrently reduces
/// the total time.
const CONCURRENCY: usize = 16;

/// Recover the opt-outs in a stopped node's data directory
///
/// Sends the opt-outs that the cluster lacks: those in the node's snapshot, Raft log and journal,
/// those that it spooled, and those that were overwritten in its log. Later opt-ins stay in effect.
/// The node must have used the cluster's token key. Requires the `backup`, `cluster`, `import` and
/// `opt_out` permissions, and at least as much memory as a node.
///
/// If opt-outs may be lost in a damaged file or the cluster rejects one, the command sends the
/// others and exits with status 65. Keep the directory until it exits with status 0.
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
    /// The errors from reading the snapshot, the log and the journal.
    unreadable: Vec<String>,
    /// Whether the cluster has the node's committed writes even if they are unreadable.
    is_replicated: bool,
    /// Whether the directory has erasures that are not in the shared history.
    has_erasures: bool,
    is_key_verified: bool,
}

/// The destination of spooled and overwritten opt-outs.
struct Cluster<'a> {
    client: &'a Client,
    state: State,
    parents: Parents,
}

impl BringInArgs {
    /// Sends the directory's opt-outs to the cluster. The exit status is 0 only if the cluster then
    /// has all of them.
    pub async fn run(self, session: &Session) -> CommandResult {
        let (client, mut report) = (&session.client, ReplayReport::default());
        let files = self.open()?;
        let parents = Box::pin(self.recover_committed(&files, client, &mut report)).await?;
        let spool =
            Spool::open(Arc::clone(&files)).map_err(|error| Failure::other(error.summary()))?;
        if spool.is_damaged() {
            report.damaged_files.push(self.folder.join(SPOOL_FILE));
        }
        let has_spooled = *spool.count().borrow() > 0;
        if has_spooled || self.folder.join(replaced::REPLACED_DIR).exists() {
            // Saved opt-outs need only the `opt_out` permission.
            let (state, parents) = match parents {
                Some(parents) => (target::state(client).await?, parents),
                None => Default::default(),
            };
            let cluster = Box::new(Cluster {
                client,
                state,
                parents,
            });
            self.replay_spool(&spool, &cluster, &mut report).await?;
            self.replay_replaced(files, &spool, &cluster, &mut report)
                .await?;
        }
        report.show(&self.folder, session)
    }

    /// Opens and locks the data directory.
    fn open(&self) -> Result<Arc<dyn Files>, Failure> {
        // A mistyped path must cause an error. If the directory does not exist, do not create it,
        // and do not treat it as a directory with no opt-outs.
        std::fs::read_dir(&self.folder).map_err(Failure::file("read", &self.folder))?;
        let saved = [SPOOL_FILE, DAMAGED_FILE, replaced::REPLACED_DIR];
        let mut names = saved.iter().chain(&StoppedNode::HISTORY);
        if !names.any(|name| self.folder.join(name).exists()) {
            let message = format!("{} is not a node's data directory", self.folder.display());
            return Err(Failure::usage(message)
                .advise("pass the directory that was given to `refrain serve --data`"));
        }
        let files =
            DataDir::open(&self.folder).map_err(|error| Failure::other(error.to_string()))?;
        Ok(Arc::new(files))
    }

    async fn recover_committed(
        &self,
        files: &Arc<dyn Files>,
        client: &Client,
        report: &mut ReplayReport,
    ) -> Result<Option<Parents>, Failure> {
        let Some(head) = target::head(client).await? else {
            if StoppedNode::HISTORY
                .iter()
                .any(|name| self.folder.join(name).exists())
            {
                report.unreadable.push(
                    "cannot compare the committed opt-outs with the cluster: run this command \
                     again with the permissions `backup`, `cluster`, `import` and `opt_out`"
                        .to_owned(),
                );
            }
            return Ok(None);
        };
        let (files, folder) = (Arc::clone(files), self.folder.clone());
        let mut node = refrain_base::off_thread(move || StoppedNode::read(files, &folder)).await?;
        report.is_key_verified = self.check_key(&node, &head)?;
        let (shared, has_diverged) = target::shared_history(client, &mut node, &head).await?;
        let opt_outs = committed::find(&mut node, shared, report);
        if node.is_inconsistent {
            let reason = "some events differ from those of the Raft log";
            node.errors.push(OpenError::damaged("journal", reason));
        } else if !node.errors.is_empty() && !has_diverged {
            report.is_replicated = target::has_replicated(client, &node, &head).await?;
        }
        let errors = node
            .errors
            .drain(..)
            .map(|error| error.with_data_dir(&self.folder));
        report.unreadable = errors.map(|error| error.summary()).collect();
        let parent = |child: &Namespace| Some((child.clone(), node.state.parent(child)?.1));
        let parents = node.state.namespaces().filter_map(parent).collect();
        // Free the directory's state before the cluster's is downloaded.
        drop(node);
        committed::recover(client, opt_outs, shared, &parents, report).await?;
        Ok(Some(parents))
    }

    /// Rejects a directory with another token key. Returns `false` if its key is unknown.
    fn check_key(&self, node: &StoppedNode, head: &v1::StateHead) -> Result<bool, Failure> {
        let cluster_id = node.identity.and_then(|identity| identity.cluster_id);
        if cluster_id.is_some_and(|id| id[..] == head.cluster_id[..]) {
            return Ok(true);
        }
        let fingerprint = node.state.key_fingerprint().or_else(|| {
            let key = SecretSource::File(self.folder.join("token.key")).resolve(&SystemEntropy);
            Some(TokenKey::new(*key.ok()?.expose()).fingerprint())
        });
        if fingerprint.is_some_and(|own| own.0[..] != head.key_fingerprint[..]) {
            let message = format!(
                "{} was written with a different token key, so its opt-outs would not match anyone \
                 in this cluster; nothing was sent",
                self.folder.display()
            );
            return Err(Failure::data(message).advise(
                "keep the directory and check --endpoint. Subject tokens cannot be converted to \
                 another key, so resend the original opt-out requests to this cluster",
            ));
        }
        Ok(fingerprint.is_some())
    }

    async fn replay_spool(
        &self,
        spool: &Spool,
        cluster: &Cluster<'_>,
        report: &mut ReplayReport,
    ) -> Result<(), Failure> {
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
            let (mut accepted, result) = report.replay_all(cluster, bodies).await;
            if report.keeps_records() {
                accepted.fill(false);
            }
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
        cluster: &Cluster<'_>,
        report: &mut ReplayReport,
    ) -> Result<(), Failure> {
        let salvaged = salvage_replaced(&files).map_err(Failure::file("read", &self.folder))?;
        let bodies = salvaged.opt_outs.iter().cloned();
        let (accepted, result) = report.replay_all(cluster, bodies).await;
        result?;
        if salvaged.damaged_files.is_empty() && !report.keeps_records() {
            // Move the rejected opt-outs to the spool file, so that the next run retries them.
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
    /// Returns whether damage hides the token key, so that replayed records may be needed again.
    fn keeps_records(&self) -> bool {
        !self.is_key_verified && !self.unreadable.is_empty()
    }

    /// Replays the opt-outs and returns one flag per opt-out, which is true if the opt-out was
    /// fully accepted. Continues when an individual opt-out is rejected, but stops on any other
    /// error.
    async fn replay_all(
        &mut self,
        cluster: &Cluster<'_>,
        bodies: impl IntoIterator<Item = Body>,
    ) -> (Vec<bool>, Result<(), Error>) {
        let replays = stream::iter(bodies).map(|body| cluster.replay(body));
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

    fn warnings(&self) -> impl Iterator<Item = &'static str> {
        let warnings = [
            self.is_replicated.then_some(
                "the unreadable files are not needed: the node was a member of this cluster, which \
                 replicated every write before it was acknowledged",
            ),
            (!self.is_replicated && !self.unreadable.is_empty()).then_some(
                "the cluster may lack opt-outs that could not be read. Keep the directory. Run \
                 this command on another copy or on the directory of another old member, or resend \
                 the opt-out requests that this node received",
            ),
            self.has_erasures.then_some(
                "people were erased on this node, and only their opt-outs were recovered; repeat \
                 those erasures in the cluster",
            ),
            (!self.is_key_verified && self.replayed > 0).then_some(
                "the directory does not identify its token key; the opt-outs are in effect only if \
                 the node used the cluster's key",
            ),
        ];
        warnings.into_iter().flatten()
    }

    fn show(&self, directory: &Path, session: &Session) -> CommandResult {
        let directory = directory.display();
        let complete = self.reasons.is_empty()
            && self.damaged_files.is_empty()
            && (self.unreadable.is_empty() || self.is_replicated);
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
        lines.extend(self.unreadable.iter().cloned());
        lines.extend(self.warnings().map(str::to_owned));
        let json = json!({
            "brought_in": self.replayed,
            "refused": self.reasons,
            "remaining": self.remaining,
            "damaged": damaged,
            "unreadable": self.unreadable,
            "warnings": self.warnings().collect::<Vec<_>>(),
        });
        session.output.show(lines.join("\n"), json)?;
        Ok(if complete { exit::OK } else { exit::DATA })
    }
}

impl Cluster<'_> {
    /// Resends one saved opt-out, unless the person was erased since. If the cluster rejects it for
    /// any of its purposes, returns the error messages.
    async fn replay(&self, body: Body) -> Result<Vec<String>, Error> {
        let at = match &body {
            Body::SetPreference(set) => set.request_id.timestamp(),
            Body::ReportSignal(report) => report.request_id.timestamp(),
            _ => Millis(0),
        };
        let command = Proposal::internal(body).into_command(at, EventId::new(at, [0; 10]));
        let body = match command.body {
            Body::AppendRows(append) => return self.replay_rows(append).await,
            _ => command.without_erased(&self.state.erased_subjects()),
        };
        let Some(body) = body.map(|command| command.body) else {
            return Ok(Vec::new());
        };
        let (namespace, tokens, children) = match &body {
            Body::SetPreference(set) => (&set.namespace, &set.tokens, &set.children),
            Body::ReportSignal(report) => (&report.namespace, &report.tokens, &report.children),
            _ => return Ok(vec!["the record is not an opt-out".to_owned()]),
        };
        let reasons = self.replay_at(at, &body, namespace, tokens).await?;
        // The person may have linked identifiers in child namespaces. An opt-out submitted with
        // subject tokens does not propagate to child namespaces, so replay it in each one.
        //
        // Ignore rejections here, because a child namespace may have been removed. Treating such a
        // rejection as a failure would leave the opt-out in the spool.
        for (child, tokens) in children.iter().filter(|_| reasons.is_empty()) {
            self.replay_at(at, &body, child, tokens).await?;
        }
        Ok(reasons)
    }

    async fn replay_rows(&self, append: AppendRows) -> Result<Vec<String>, Error> {
        let (namespace, erased) = (&append.namespace, self.state.erased_subjects());
        let rows = append.rows.into_iter().filter_map(|saved| {
            let ImportRow::OptOut {
                mut tokens,
                purposes,
                expressed_at,
                ..
            } = saved
            else {
                return None;
            };
            let erased_at = |token| erased.get(namespace, token).map(|erased| erased.at);
            tokens.retain(|one| erased_at(one.token).is_none_or(|at| Some(at) < expressed_at));
            tokens.first_mut()?.role = TokenRole::Primary;
            Some(row(
                &self.rebased(namespace, &tokens),
                &purposes,
                expressed_at,
            ))
        });
        let rows: Vec<_> = rows.collect();
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        committed::append(
            self.client,
            namespace,
            append.list.as_str(),
            rows,
            append.keep_times,
        )
        .await
    }

    /// Sends an opt-out as a dated row if a new request could revoke an opt-in given after `at`.
    async fn replay_at(
        &self,
        at: Millis,
        body: &Body,
        namespace: &Namespace,
        tokens: &[SubjectToken],
    ) -> Result<Vec<String>, Error> {
        let tokens = self.rebased(namespace, tokens);
        let linked = self
            .state
            .identifiers(namespace, &tokens)
            .unwrap_or_default();
        let has_opted_in = linked
            .iter()
            .chain([&tokens])
            .filter_map(|tokens| committed::preferences(&self.state, namespace, tokens))
            .flat_map(|stored| stored.records)
            .any(|(_, record)| record.change == Change::OptIn && record.stated_at > at);
        let purposes = match body {
            _ if !has_opted_in => return replay_in(self.client, body, namespace, &tokens).await,
            Body::SetPreference(set) => set.denied.clone(),
            _ => self
                .state
                .namespace_signal_purposes(namespace)
                .unwrap_or_default(),
        };
        let rows = purposes
            .chunks(1)
            .map(|purpose| row(&tokens, purpose, Some(at)));
        committed::append(
            self.client,
            namespace,
            RECOVERED_LIST,
            rows.collect(),
            false,
        )
        .await
    }

    fn rebased(&self, namespace: &Namespace, tokens: &[SubjectToken]) -> Vec<SubjectToken> {
        let mut tokens = tokens.to_vec();
        if self.parents.contains_key(namespace) {
            for subject in &mut tokens {
                committed::rebase(&self.state, &self.parents, namespace, subject);
            }
        }
        tokens
    }
}

fn row(tokens: &[SubjectToken], purposes: &[PurposeName], at: Option<Millis>) -> v1::ImportRow {
    v1::ImportRow {
        identifiers: identifiers(tokens),
        purposes: purposes.iter().map(ToString::to_string).collect(),
        expressed_at: at.map(Millis::timestamp),
    }
}

/// Sends an opt-out with a new request ID, because the original one could be rejected as too old.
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
