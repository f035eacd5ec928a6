//! Replays the opt-outs that a node saved in its spool and in `replaced/`.

use std::{collections::BTreeSet, sync::Arc};

use futures::{StreamExt as _, stream};
use refrain_base::limits::SPOOL_REPLAY_BATCH_SIZE;
use refrain_client::{Client, Error};
use refrain_command::CommandError;
use refrain_consensus::{StoppedNode, salvage_replaced, spool::Spool};
use refrain_domain::{
    AppendRows, Body, Change, Command, EventId, ImportRow, Millis, Namespace, Principal, Proposal,
    Revision, Signal, State, SubjectToken, TokenRole,
};
use refrain_storage::{files::Files, replaced::ReplacedEntries};

use super::{
    Recovery,
    committed::{self, Parents, RECOVERED_LIST},
    report::{Outranked, ReplayReport},
    requests::{replay_in, row},
};

/// Maximum number of requests in flight. Each request waits for a Raft commit and then for an
/// acknowledgment from the gates (client-side replicas), so sending requests concurrently reduces
/// the total time.
const CONCURRENCY: usize = 16;

/// The destination of spooled and overwritten opt-outs.
pub struct Cluster<'a> {
    pub client: &'a Client,
    pub state: State,
    pub parents: Parents,
}

/// The result of replaying one opt-out.
#[derive(Default)]
struct Outcome {
    /// The error messages for the purposes that the cluster rejected.
    reasons: Vec<String>,
    outranked: Vec<Outranked>,
}

impl From<Vec<String>> for Outcome {
    fn from(reasons: Vec<String>) -> Self {
        Self { reasons, outranked: Vec::new() }
    }
}

impl Recovery<'_> {
    /// Replays the spool, whose opt-outs override the opt-ins up to revision `shared` regardless of
    /// the node's clock. A node replays its spool as soon as it is back in contact, so it received
    /// those opt-ins first, or would have overridden them itself.
    pub(super) async fn replay_spool(
        &self,
        spool: &Spool,
        shared: Revision,
        cluster: &Cluster<'_>,
        report: &mut ReplayReport,
    ) -> Result<(), CommandError> {
        // Rejected records are moved to the end of the spool, so the spool may never become empty.
        // To ensure that the loop ends, limit it to the initial number of records.
        let mut left = *spool.count().borrow();
        while left > 0 {
            let count = left.min(SPOOL_REPLAY_BATCH_SIZE);
            left -= count;
            let bodies = spool.next_batch(count).into_iter().map(|proposal| {
                // A record from `replaced/` or a committed duplicate can precede those opt-ins.
                let is_older = proposal.principal == Principal::cluster()
                    || matches!(&proposal.body, Body::SetPreference(set)
                        if cluster.state.has_accepted(set.request_id));
                (proposal.body, if is_older { 0 } else { shared })
            });
            let (mut accepted, result) = report.replay_all(cluster, bodies).await;
            if report.keeps_records() {
                accepted.fill(false);
            }
            let settled = spool.settle(&accepted);
            result?;
            settled.map_err(CommandError::file("write to", self.directory))?;
        }
        Ok(())
    }

    pub(super) async fn replay_replaced(
        &self,
        files: Arc<dyn Files>,
        spool: &Spool,
        cluster: &Cluster<'_>,
        report: &mut ReplayReport,
    ) -> Result<(), CommandError> {
        let unreadable = CommandError::file("read", self.directory);
        let mut salvaged = salvage_replaced(&files).map_err(&unreadable)?;
        let commands = StoppedNode::replaced_commands(&files).map_err(unreadable)?;
        let has_imports = report.reject_imports(commands, &mut salvaged.opt_outs);
        let bodies = salvaged.opt_outs.clone().into_iter().zip(std::iter::repeat(0));
        let (accepted, result) = report.replay_all(cluster, bodies).await;
        result?;
        if salvaged.damaged_files.is_empty() && report.unreadable.is_empty() && !has_imports {
            // Move the rejected opt-outs to the spool file, so that the next run retries them.
            let unwritable = CommandError::file("write to", self.directory);
            let mut moved = true;
            for (body, accepted) in salvaged.opt_outs.into_iter().zip(accepted) {
                moved &=
                    accepted || spool.append(&Proposal::internal(body)).map_err(&unwritable)?;
            }
            if moved {
                ReplacedEntries::new(files).clear().map_err(unwritable)?;
            }
        }
        let damaged = salvaged.damaged_files.iter();
        report.damaged_files.extend(damaged.map(|file| self.directory.join(file)));
        Ok(())
    }
}

impl ReplayReport {
    /// Removes the rows of overwritten imports from `opt_outs`, and returns whether there were any.
    /// The undo of such an import may have been overwritten too, so the cluster cannot rule it out.
    fn reject_imports(&mut self, commands: Vec<Command>, opt_outs: &mut Vec<Body>) -> bool {
        let mut imported = BTreeSet::new();
        for command in commands {
            let Body::ImportChunk(chunk) = command.body else {
                continue;
            };
            for saved in chunk.rows {
                if let ImportRow::OptOut { tokens, .. } = saved {
                    imported.insert((command.received_at, tokens));
                    self.remaining += 1;
                    self.reasons.insert(format!(
                        "import {} was overwritten and may have been undone. If it still applies, \
                         import its file again. Once no other error remains, move replaced/ out \
                         of the directory",
                        chunk.import_id
                    ));
                }
            }
        }
        opt_outs.retain(|body| match body {
            Body::SetPreference(set) if set.signal == Signal::Operator => {
                !imported.contains(&(set.request_id.timestamp(), set.tokens.clone()))
            }
            _ => true,
        });
        !imported.is_empty()
    }

    /// Replays the opt-outs and returns one flag per opt-out, which is true if the opt-out was
    /// fully accepted. Continues when an individual opt-out is rejected, but stops on any other
    /// error.
    async fn replay_all(
        &mut self,
        cluster: &Cluster<'_>,
        bodies: impl IntoIterator<Item = (Body, Revision)>,
    ) -> (Vec<bool>, Result<(), Error>) {
        let replays = stream::iter(bodies).map(|(body, after)| cluster.replay(body, after));
        let (mut replays, mut accepted) = (replays.buffered(CONCURRENCY), Vec::new());
        while let Some(result) = replays.next().await {
            let Outcome { reasons, outranked } = match result {
                Ok(outcome) => outcome,
                Err(error) => return (accepted, Err(error)),
            };
            accepted.push(reasons.is_empty());
            self.replayed += u64::from(reasons.is_empty());
            self.remaining += u64::from(!reasons.is_empty());
            if reasons.is_empty() {
                self.outranked += u64::from(!outranked.is_empty());
                self.outranked_opt_outs.extend(outranked);
            }
            self.reasons.extend(reasons);
        }
        (accepted, Ok(()))
    }
}

impl Cluster<'_> {
    /// Resends one saved opt-out that follows revision `after`, unless the person was erased since.
    ///
    /// Each identifier is sent separately, because a joint request would restore removed links.
    async fn replay(&self, body: Body, after: Revision) -> Result<Outcome, Error> {
        let at = match &body {
            Body::SetPreference(set) => set.request_id.timestamp(),
            Body::ReportSignal(report) => report.request_id.timestamp(),
            _ => Millis(0),
        };
        let command = Proposal::internal(body).into_command(at, EventId::new(at, [0; 10]));
        let body = match command.body {
            Body::AppendRows(append) => return self.replay_rows(append).await.map(Outcome::from),
            _ => command.without_erased(&self.state.erased_subjects()),
        };
        let Some(body) = body.map(|command| command.body) else {
            return Ok(Outcome::default());
        };
        let (namespace, tokens, children) = match &body {
            Body::SetPreference(set) => (&set.namespace, &set.tokens, &set.children),
            Body::ReportSignal(report) => (&report.namespace, &report.tokens, &report.children),
            _ => return Ok(vec!["the record is not an opt-out".to_owned()].into()),
        };
        let (mut reasons, mut outranked) = (Vec::new(), Vec::new());
        for identifier in SubjectToken::identifiers(tokens) {
            let sent = self.replay_at(at, after, &body, namespace, identifier).await?;
            outranked.extend(sent.outranked);
            reasons.extend(sent.reasons);
        }
        // The person may have linked identifiers in child namespaces. An opt-out submitted with
        // subject tokens does not propagate to child namespaces, so replay it in each one.
        //
        // Ignore rejections here, because a child namespace may have been removed. Treating such a
        // rejection as a failure would leave the opt-out in the spool.
        for (child, tokens) in children.iter().filter(|_| reasons.is_empty()) {
            for identifier in SubjectToken::identifiers(tokens) {
                let sent = self.replay_at(at, after, &body, child, identifier).await?;
                outranked.extend(sent.outranked);
            }
        }
        Ok(Outcome { reasons, outranked })
    }

    async fn replay_rows(&self, append: AppendRows) -> Result<Vec<String>, Error> {
        let (namespace, erased) = (&append.namespace, self.state.erased_subjects());
        let rows = append.rows.into_iter().filter_map(|saved| {
            let ImportRow::OptOut { mut tokens, purposes, expressed_at, .. } = saved else {
                return None;
            };
            let erased_at = |token| erased.get(namespace, token).map(|erased| erased.at);
            tokens.retain(|one| erased_at(one.token).is_none_or(|at| Some(at) < expressed_at));
            tokens.first_mut()?.role = TokenRole::Primary;
            let tokens = self.rebased(namespace, &tokens);
            let identifiers = SubjectToken::identifiers(&tokens);
            let rows = identifiers.map(|identifier| row(identifier, &purposes, expressed_at));
            Some(rows.collect::<Vec<_>>())
        });
        let rows: Vec<_> = rows.flatten().collect();
        let (list, keep_times) = (append.list.as_str(), append.keep_times);
        let mut reasons = Vec::new();
        for batch in rows.chunks(committed::ROWS_PER_REQUEST) {
            let sent = committed::append(self.client, namespace, list, batch.to_vec(), keep_times);
            reasons.extend(sent.await?);
        }
        Ok(reasons)
    }

    /// Sends an opt-out as a dated row if a new request could revoke a later opt-in.
    async fn replay_at(
        &self,
        at: Millis,
        after: Revision,
        body: &Body,
        namespace: &Namespace,
        tokens: &[SubjectToken],
    ) -> Result<Outcome, Error> {
        let tokens = self.rebased(namespace, tokens);
        let linked = self.state.identifiers(namespace, &tokens).unwrap_or_default();
        let (earlier, others): (Vec<_>, Vec<_>) = linked
            .iter()
            .chain([&tokens])
            .filter_map(|tokens| committed::preferences(&self.state, namespace, tokens))
            .flat_map(|stored| stored.records)
            .map(|(_, record)| record)
            .filter(|record| record.change == Change::OptIn)
            .partition(|record| record.revision <= after);
        let at = earlier.iter().fold(at, |at, record| at.max(Millis(record.stated_at.0 + 1)));
        let has_opted_in = others.iter().any(|record| record.stated_at > at);
        let purposes = match body {
            _ if !has_opted_in => {
                let sent = replay_in(self.client, body, namespace, &tokens, at);
                return sent.await.map(Outcome::from);
            }
            Body::SetPreference(set) => set.denied.clone(),
            _ => self.state.namespace_signal_purposes(namespace).unwrap_or_default(),
        };
        let rows = purposes.chunks(1).map(|purpose| row(&tokens, purpose, Some(at)));
        let reasons =
            committed::append(self.client, namespace, RECOVERED_LIST, rows.collect(), false)
                .await?;
        let outranked = committed::outranked(&self.state, namespace, &tokens, &purposes, at);
        Ok(Outcome { reasons, outranked: outranked.into_iter().collect() })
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
