//! Repeats the erasures that a node applied after the history that it shares with the cluster.

use std::collections::BTreeSet;

use refrain_base::limits::MAX_IDENTIFIERS;
use refrain_client::Client;
use refrain_command::CommandError;
use refrain_consensus::StoppedNode;
use refrain_domain::{
    Change, Detail, Event, EventKind, Millis, Namespace, Revision, State, SubjectToken, TokenRole,
};
use refrain_proto::v1::{EraseEvidenceRequest, ErasePersonRequest};
use refrain_storage::OpenError;

use super::{committed::preferences, report::ReplayReport, requests::identifiers, target};

/// The part of an erasure that covered one namespace.
pub struct Erasure {
    namespace: Namespace,
    tokens: Vec<SubjectToken>,
    at: Millis,
    is_evidence_only: bool,
}

/// Returns the erasures after revision `shared`, and counts the changes that are not recovered.
pub fn find(node: &mut StoppedNode, shared: Revision, report: &mut ReplayReport) -> Vec<Erasure> {
    let mut found = find_people(node, shared);
    let people: BTreeSet<Millis> = found.iter().map(|erasure| erasure.at).collect();
    for revision in shared + 1..=node.state.revision() {
        let Some(event) = node.leaf(revision).and_then(|leaf| Event::decode(&leaf).ok()) else {
            continue;
        };
        let at = event.received_at;
        match (event.kind, event.namespace, event.detail) {
            // The erasure of a person may have kept some evidence for another customer.
            (_, Some(namespace), Detail::ErasedEvidence(erased)) if !people.contains(&at) => {
                found.push(Erasure {
                    namespace,
                    tokens: erased.tokens,
                    at,
                    is_evidence_only: true,
                });
            }
            (EventKind::OptIn, ..) => report.unrecovered_opt_ins += 1,
            (EventKind::Purpose | EventKind::NamespaceSettings | EventKind::SchemaFloor, ..) => {
                report.unrecovered_settings += 1;
            }
            _ => {}
        }
    }
    found
}

fn find_people(node: &mut StoppedNode, shared: Revision) -> Vec<Erasure> {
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
                found.push(Erasure {
                    namespace: namespace.clone(),
                    tokens,
                    at,
                    is_evidence_only: false,
                });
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
        match erasure.repeat(client).await {
            Ok(has_erased) => report.erased += u64::from(has_erased),
            Err(error) => {
                report.reasons.insert(format!("`{}`: {error}", erasure.command(&erasure.tokens)));
            }
        }
    }
    Ok(())
}

impl Erasure {
    /// Returns whether there was anything to erase.
    async fn repeat(&self, client: &Client) -> Result<bool, refrain_client::Error> {
        let mut has_erased = false;
        for chunk in identifiers(&self.tokens).chunks(MAX_IDENTIFIERS) {
            let (namespace, identifiers) = (self.namespace.to_string(), chunk.to_vec());
            if self.is_evidence_only {
                // The node recorded an event for each page, so one call for each is enough.
                let request = EraseEvidenceRequest { namespace, identifiers, ..Default::default() };
                has_erased |= client.erase_evidence(request).await?.erased > 0;
            } else {
                let request = ErasePersonRequest { namespace, identifiers, ..Default::default() };
                client.erase_person(request).await?;
                has_erased = true;
            }
        }
        Ok(has_erased)
    }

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
        let command = if self.is_evidence_only { "evidence erase" } else { "erase --only-named" };
        format!("refrain {command} --namespace {}{flags}", self.namespace)
    }
}
