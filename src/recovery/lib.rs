//! Recovers opt-outs and erasures that exist only in a stopped node's data directory, and sends
//! them to the cluster.

mod committed;
mod erasures;
mod report;
mod requests;
mod saved;
mod target;

use std::{path::Path, sync::Arc};

use futures::future::LocalBoxFuture;
use refrain_base::clock::SystemEntropy;
use refrain_client::Client;
use refrain_command::CommandError;
use refrain_config::SecretSource;
use refrain_consensus::{
    StoppedNode,
    spool::{DAMAGED_FILE, SPOOL_FILE, Spool},
};
use refrain_domain::{Namespace, Revision, TokenKey};
use refrain_proto::v1;
use refrain_storage::{OpenError, data_dir::DataDir, files::Files, replaced};

use self::{committed::Parents, saved::Cluster};

pub use self::report::{Outranked, ReplayReport};

/// Sends the opt-outs in `directory` that the cluster lacks. Rejected opt-outs and damaged files
/// are listed in the report, and are not errors.
pub fn recover<'a>(
    directory: &'a Path,
    client: &'a Client,
) -> LocalBoxFuture<'a, Result<ReplayReport, CommandError>> {
    // Boxed so that calling crates do not compile the future's body again.
    Box::pin(Recovery { directory }.run(client))
}

/// The recovery of one data directory.
struct Recovery<'a> {
    directory: &'a Path,
}

impl Recovery<'_> {
    async fn run(self, client: &Client) -> Result<ReplayReport, CommandError> {
        let mut report = ReplayReport::default();
        let files = self.open()?;
        let history = Box::pin(self.recover_committed(&files, client, &mut report)).await?;
        let spool = Spool::open(Arc::clone(&files))
            .map_err(|error| CommandError::other(error.summary()))?;
        if spool.is_damaged() {
            report.damaged_files.push(self.directory.join(SPOOL_FILE));
        }
        let has_spooled = *spool.count().borrow() > 0;
        if has_spooled || self.directory.join(replaced::REPLACED_DIR).exists() {
            // Saved opt-outs need only the `opt_out` permission.
            let (state, (parents, shared)) = match history {
                Some(history) => (target::state(client).await?, history),
                None => Default::default(),
            };
            let cluster = Box::new(Cluster { client, state, parents });
            self.replay_spool(&spool, shared, &cluster, &mut report).await?;
            self.replay_replaced(files, &spool, &cluster, &mut report).await?;
        }
        Ok(report)
    }

    /// Opens and locks the data directory.
    fn open(&self) -> Result<Arc<dyn Files>, CommandError> {
        // A mistyped path must cause an error. If the directory does not exist, do not create it,
        // and do not treat it as a directory with no opt-outs.
        std::fs::read_dir(self.directory).map_err(CommandError::file("read", self.directory))?;
        let saved = [SPOOL_FILE, DAMAGED_FILE, replaced::REPLACED_DIR];
        let mut names = saved.iter().chain(&StoppedNode::HISTORY);
        if !names.any(|name| self.directory.join(name).exists()) {
            let message = format!("{} is not a node's data directory", self.directory.display());
            return Err(CommandError::usage(message)
                .advise("pass the directory that was given to `refrain serve --data`"));
        }
        let files = DataDir::open(self.directory)
            .map_err(|error| CommandError::other(error.to_string()))?;
        Ok(Arc::new(files))
    }

    async fn recover_committed(
        &self,
        files: &Arc<dyn Files>,
        client: &Client,
        report: &mut ReplayReport,
    ) -> Result<Option<(Parents, Revision)>, CommandError> {
        let Some(head) = target::head(client).await? else {
            if StoppedNode::HISTORY.iter().any(|name| self.directory.join(name).exists()) {
                report.unreadable.push(
                    "cannot compare the committed opt-outs with the cluster: run this command \
                     again with the permissions `backup`, `cluster`, `erase`, `erase_person`, \
                     `import` and `opt_out`"
                        .to_owned(),
                );
            }
            return Ok(None);
        };
        // Overwritten entries prove that this cluster has lost acknowledged writes.
        let overwritten = replaced::ReplacedEntries::new(Arc::clone(files)).paths();
        let trusts_raft = overwritten.is_ok_and(|paths| paths.is_empty());
        let files = Arc::clone(files);
        let directory = self.directory.to_owned();
        let mut node =
            refrain_base::off_thread(move || StoppedNode::read(files, &directory)).await?;
        report.is_key_verified = self.check_key(&node, &head)?;
        let (shared, has_diverged) = target::shared_history(client, &mut node, &head).await?;
        let opt_outs = committed::find(&mut node, shared);
        let erasures = erasures::find(&mut node, shared, report);
        if node.is_inconsistent {
            let reason = "some events differ from those of the Raft log";
            node.errors.push(OpenError::damaged("journal", reason));
        } else if !node.errors.is_empty() && !has_diverged && trusts_raft {
            report.is_replicated = target::has_replicated(client, &node, &head).await?;
        }
        let errors = node.errors.drain(..).map(|error| error.with_data_dir(self.directory));
        report.unreadable = errors.map(|error| error.summary()).collect();
        let parent = |child: &Namespace| Some((child.clone(), node.state.parent(child)?.1));
        let parents = node.state.namespaces().filter_map(parent).collect();
        // Free the directory's state before the cluster's is downloaded.
        drop(node);
        erasures::recover(client, erasures, report).await?;
        committed::recover(client, opt_outs, shared, &parents, report).await?;
        Ok(Some((parents, shared)))
    }

    /// Rejects a directory with another token key. Returns `false` if its key is unknown.
    fn check_key(&self, node: &StoppedNode, head: &v1::StateHead) -> Result<bool, CommandError> {
        let cluster_id = node.identity.and_then(|identity| identity.cluster_id);
        if cluster_id.is_some_and(|id| id[..] == head.cluster_id[..]) {
            return Ok(true);
        }
        let fingerprint = node.state.key_fingerprint().or_else(|| {
            let key = SecretSource::File(self.directory.join("token.key")).resolve(&SystemEntropy);
            Some(TokenKey::new(*key.ok()?.expose()).fingerprint())
        });
        if fingerprint.is_some_and(|own| own.0[..] != head.key_fingerprint[..]) {
            let message = format!(
                "{} was written with a different token key, so its opt-outs would not match anyone \
                 in this cluster; nothing was sent",
                self.directory.display()
            );
            return Err(CommandError::data(message).advise(
                "keep the directory and check --endpoint. Subject tokens cannot be converted to \
                 another key, so resend the original opt-out requests to this cluster",
            ));
        }
        Ok(fingerprint.is_some())
    }
}
