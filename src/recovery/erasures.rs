//! Repeats the erasures that a node applied after the history that it shares with the cluster.

use refrain_base::limits::MAX_IDENTIFIERS;
use refrain_client::Client;
use refrain_command::CommandError;
use refrain_consensus::StoppedNode;
use refrain_domain::{
    Change, Detail, Event, Millis, Namespace, Revision, State, SubjectToken, TokenRole,
};
use refrain_proto::v1::ErasePersonRequest;
use refrain_storage::OpenError;

use super::{committed::preferences, report::ReplayReport, requests::identifiers, target};

/// The part of an erasure that covered one namespace.
pub struct Erasure {
    namespace: Namespace,
    tokens: Vec<SubjectToken>,
    at: Millis,
}

/// Returns the erasures after revision `shared`.
pub fn find(node: &mut StoppedNode, shared: Revision) -> Vec<Erasure> {
    let mut revisions: Vec<_> = node.state.erased_subjects().revisions().collect();
    revisions.retain(|revision| *revision > shared);
    revisions.sort_unstable();
    let mut found: Vec<Erasure> = Vec::new();
    for revision in revisions {
        let event = node.leaf(revision).and_then(|leaf| Event::decode(&leaf).ok());
        let Some(event @ Event { namespace: Some(namespace), detail: Detail::Erasure(detail), .. }) =
            &event
        else {
            let reason = format!("the erasure at revision {revision} is missing or damaged");
            node.errors.push(OpenError::damaged("journal", reason));
            continue;
        };
        let at = event.received_at;
        match found.last_mut() {
            Some(last) if !detail.is_first && last.namespace == *namespace && last.at == at => {
                last.tokens.extend(event.subjects().cloned());
            }
            _ => {
                let primary =
                    |one: &SubjectToken| SubjectToken { role: TokenRole::Primary, ..one.clone() };
                let tokens = event.subjects().map(primary).collect();
                found.push(Erasure { namespace: namespace.clone(), tokens, at });
            }
        }
    }
    found
}

/// Erases the same tokens in the cluster. An error does not stop the recovery of opt-outs.
pub async fn recover(
    client: &Client,
    erasures: Vec<Erasure>,
    report: &mut ReplayReport,
) -> Result<(), CommandError> {
    if erasures.is_empty() {
        return Ok(());
    }
    let cluster = target::state(client).await?;
    for mut erasure in erasures {
        let (returned, absent): (Vec<_>, Vec<_>) = SubjectToken::identifiers(&erasure.tokens)
            .filter(|tokens| !erasure.is_in(&cluster, tokens))
            .partition(|tokens| erasure.precedes_opt_in(&cluster, tokens));
        if !returned.is_empty() {
            report.outranked_erasures.push(erasure.command(&returned.concat()));
        }
        erasure.tokens = absent.concat();
        if erasure.tokens.is_empty() {
            continue;
        }
        let mut is_complete = true;
        for identifiers in identifiers(&erasure.tokens).chunks(MAX_IDENTIFIERS) {
            let request = ErasePersonRequest {
                namespace: erasure.namespace.to_string(),
                identifiers: identifiers.to_vec(),
                ..ErasePersonRequest::default()
            };
            if let Err(error) = client.erase_person(request).await {
                report.reasons.insert(format!("`{}`: {error}", erasure.command(&erasure.tokens)));
                is_complete = false;
            }
        }
        report.erased += u64::from(is_complete);
    }
    Ok(())
}

impl Erasure {
    fn is_in(&self, cluster: &State, tokens: &[SubjectToken]) -> bool {
        let erased = cluster.erased_subjects();
        let mut latest = tokens.iter().map(|one| erased.get(&self.namespace, one.token));
        latest.all(|found| found.is_some_and(|found| found.at >= self.at))
    }

    /// Returns whether an identifier has consented again, here or in a child namespace. A new
    /// erasure would end that consent.
    fn precedes_opt_in(&self, cluster: &State, tokens: &[SubjectToken]) -> bool {
        let in_children = tokens.iter().flat_map(|shared| {
            let found = cluster.tokens_in_children(&self.namespace, shared.token).into_iter();
            found.filter_map(|(child, token)| {
                preferences(cluster, child, &[SubjectToken { token, ..shared.clone() }])
            })
        });
        let stored = preferences(cluster, &self.namespace, tokens).into_iter().chain(in_children);
        let mut records = stored.flat_map(|stored| stored.records);
        records.any(|(_, record)| record.change == Change::OptIn && record.stated_at > self.at)
    }

    /// Returns the command that erases these tokens.
    fn command(&self, tokens: &[SubjectToken]) -> String {
        let flags = SubjectToken::identifiers(tokens).map(|tokens| {
            format!(" --token {}:{}", tokens[0].identifier_type, SubjectToken::format_group(tokens))
        });
        let flags: String = flags.collect();
        format!("refrain erase --only-named --namespace {}{flags}", self.namespace)
    }
}
