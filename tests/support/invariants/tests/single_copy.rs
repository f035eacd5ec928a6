//! An unreplicated reference model with unreliable clients. It turns any script into a valid
//! history.
//!
//! Each call takes effect atomically at a single tick. Responses may be lost, requests may arrive
//! long after the client gave up, and clients may retry.

use std::collections::BTreeMap;

use super::history_builder::{blank, done, event, unchanged};
use crate::invariants::fold::Fold;
use crate::invariants::history::{
    Call, Change, Changes, Entry, FailClosedReason, Filter, History, Key, Outcome, Revision, State,
    Tick, Watch, WatchItem,
};
use crate::invariants::record::PendingCall;

/// A script step: client, action, subject and purpose. Each number is taken modulo its range, so
/// every script is valid.
pub type Step = [usize; 4];

const CLIENTS: usize = 4;
const NODES: usize = 3;
const PURPOSES: [&str; 5] = ["*", "p", "p.q", "d", "e"];

/// A call in flight.
struct Sent {
    begun: PendingCall,
    call: Call,
    response: Option<Outcome>,
}

struct SingleCopy {
    history: History,
    fold: Fold,
    /// The stored response for each request ID.
    responses: BTreeMap<String, Outcome>,
    /// The tick at which each opt-out was most recently requested.
    opted_out_at: BTreeMap<Key, Tick>,
    clients: [Option<Sent>; CLIENTS],
    /// Calls that their clients abandoned but that may still arrive.
    stray: Vec<Call>,
    abandoned: Vec<Call>,
    closed: [Option<usize>; NODES],
}

/// Runs `script` and returns the resulting history.
pub fn run(script: &[Step]) -> History {
    let mut copy = SingleCopy {
        history: blank(),
        fold: Fold::default(),
        responses: BTreeMap::new(),
        opted_out_at: BTreeMap::new(),
        clients: [const { None }; CLIENTS],
        stray: Vec::new(),
        abandoned: Vec::new(),
        closed: [None; NODES],
    };
    for step in script {
        copy.step(*step);
    }
    copy.finish()
}

impl SingleCopy {
    fn step(&mut self, [client, action, subject, purpose]: Step) {
        let client = client % CLIENTS;
        match (self.clients[client].take(), action % 16) {
            // An abandoned request arrives late.
            (sent, 14) if !self.stray.is_empty() => {
                let call = self.stray.swap_remove(subject % self.stray.len());
                self.execute(&call);
                self.clients[client] = sent;
            }
            (sent, 15) => {
                self.toggle(subject % NODES);
                self.clients[client] = sent;
            }
            (None, _) => {
                let call = self.next_call(action, subject, purpose);
                let node = (subject + purpose) % NODES;
                let begun = self.history.begin(client, node, call.clone());
                let response = None;
                self.clients[client] = Some(Sent { begun, call, response });
            }
            (Some(sent), 0..=8) => self.deliver(client, sent),
            // The client gives up. If the request has not been delivered yet, it may still arrive
            // later.
            (Some(sent), 9..=11) => {
                if sent.response.is_none() {
                    self.stray.push(sent.call.clone());
                }
                self.abandoned.push(sent.call);
                self.history.end(sent.begun, Outcome::Unknown, None);
            }
            (Some(sent), 12) if sent.response.is_none() => {
                self.history.end(sent.begun, Outcome::Failed, None);
            }
            (Some(sent), _) => self.clients[client] = Some(sent),
        }
    }

    /// Delivers the request to the node. If the request has already been executed, delivers the
    /// response to the client instead.
    fn deliver(&mut self, client: usize, mut sent: Sent) {
        if let Some(response) = sent.response {
            self.history.end(sent.begun, response, None);
            return;
        }
        if self.closed[self.node_of(&sent)].is_some() {
            self.history.end(sent.begun, Outcome::Failed, None);
            return;
        }
        sent.response = Some(self.execute(&sent.call));
        self.clients[client] = Some(sent);
    }

    fn node_of(&self, sent: &Sent) -> usize {
        self.history.operations[sent.begun.index()].node
    }

    /// Isolates or reconnects a node. Responses that it has already produced are still delivered.
    fn toggle(&mut self, node: usize) {
        match self.closed[node].take() {
            Some(window) => self.history.end_fail_closed(window),
            None => {
                self.closed[node] =
                    Some(self.history.begin_fail_closed(node, FailClosedReason::NoQuorum));
            }
        }
    }

    fn next_call(&mut self, action: usize, subject: usize, purpose: usize) -> Call {
        let tokens = ["ada", "bob"];
        let token = tokens[subject % 2];
        let key = Key::new("n", token, PURPOSES[purpose % 4]);
        let id = format!("r{}", self.history.operations.len());
        match action % 12 {
            0..=2 => Call::set(id, Change::OptOut, [key]),
            3..=4 => Call::set(id, Change::OptIn, [key]),
            5 => {
                let mut changes = BTreeMap::from([(key, Change::OptOut)]);
                changes.insert(Key::new("n", token, "p.q"), Change::OptIn);
                let request_id = id;
                Call::Set { request_id, changes }
            }
            6 if !self.abandoned.is_empty() => {
                self.abandoned[(subject + purpose) % self.abandoned.len()].clone()
            }
            7 => Call::Preferences { namespace: "n".to_owned(), tokens: vec![token.to_owned()] },
            8 if subject % 8 == 7 => Call::Check {
                namespace: "n".to_owned(),
                tokens: tokens.map(str::to_owned).into(),
                purpose: "p.q".to_owned(),
            },
            _ => Call::check(&Key::new("n", token, PURPOSES[1 + purpose % 4])),
        }
    }

    /// Executes a call atomically. This is the call's linearization point.
    fn execute(&mut self, call: &Call) -> Outcome {
        let revision = self.history.journal().len() as Revision;
        match call {
            Call::Set { request_id, changes } => {
                // If an opt-out has been revoked, resending its request applies the opt-out again.
                let revoked = changes.iter().all(|(key, change)| {
                    *change == Change::OptOut && !self.fold.in_effect(key, *change)
                });
                if let Some(before) = self.responses.get(request_id).filter(|_| !revoked) {
                    return before.clone();
                }
                if self.revokes_newer_opt_out(request_id, changes) {
                    return Outcome::Failed;
                }
                let now = self.history.tick();
                let out = changes.iter();
                let out = out.filter(|(_, change)| **change == Change::OptOut);
                self.opted_out_at.extend(out.map(|(key, _)| (key.clone(), now)));
                let mut each = changes.iter();
                let response = if each.all(|(key, change)| self.fold.in_effect(key, *change)) {
                    let since = changes.keys().filter_map(|key| self.fold.at(key));
                    unchanged(since.map(|(_, revision)| revision).max().unwrap())
                } else {
                    let event = event(revision + 1, call);
                    self.fold.apply(&event);
                    for journal in &mut self.history.journals {
                        journal.entries.push(event.clone());
                    }
                    done(revision + 1)
                };
                let id = request_id.clone();
                self.responses.insert(id, response.clone());
                response
            }
            Call::Check { namespace, tokens, purpose } => Outcome::Decided {
                allow: {
                    let rule = self.history.rules[purpose];
                    self.fold.allows(namespace, tokens, purpose, rule)
                },
                revision,
            },
            Call::Preferences { namespace, tokens } => {
                Outcome::Preferences { records: self.fold.records_for(namespace, tokens), revision }
            }
        }
    }

    /// Returns whether an opt-in would revoke a newer opt-out, that is, one requested after the
    /// opt-in was first sent.
    fn revokes_newer_opt_out(&self, id: &str, changes: &Changes) -> bool {
        let has_id = |call: &Call| matches!(call, Call::Set { request_id, .. } if request_id == id);
        let mut operations = self.history.operations.iter();
        let first_sent = operations
            .find(|operation| has_id(&operation.call))
            .map_or(0, |operation| operation.begun);
        let mut opt_ins = changes.iter().filter(|(_, change)| **change == Change::OptIn);
        opt_ins.any(|(key, _)| {
            let (namespace, token) = key.subject();
            let denying = self.fold.denying(namespace, token, &key.purpose);
            denying.iter().any(|key| self.opted_out_at[key] > first_sent)
        })
    }

    /// Returns the finished history. Discards the calls that are still in flight, and adds each
    /// node's states and watches that span the whole journal.
    fn finish(mut self) -> History {
        let journal = self.history.journal().to_vec();
        let last = journal.len() as Revision;
        let purposes = ["p", "p.q", "d"];
        for (at, purpose) in purposes.into_iter().enumerate() {
            let filter = Filter { purposes: vec![purpose.to_owned()], ..Filter::default() };
            let filter = if at == 0 { Filter::default() } else { filter };
            self.history.watches.push(watch(filter, &journal, at));
        }
        for revision in 1..=last {
            for node in 0..NODES {
                self.history.states.push(State {
                    node,
                    revision,
                    hash: Some(format!("state {revision}")),
                    root: Some(format!("root {revision}")),
                });
            }
        }
        self.history
    }
}

/// Builds a watch that receives every matching event and reconnects periodically.
fn watch(filter: Filter, journal: &[Entry], at: usize) -> Watch {
    let mut seen = vec![WatchItem::Subscribed { node: at, from: 1 }];
    for entry in journal {
        let touches = |wanted: &String| {
            let mut touched = entry.purposes.iter();
            touched.any(|purpose| {
                purpose == "*"
                    || purpose == wanted
                    || purpose.starts_with(&format!("{wanted}."))
                    || wanted.starts_with(&format!("{purpose}."))
            })
        };
        if filter.purposes.is_empty() || filter.purposes.iter().any(touches) {
            seen.push(WatchItem::Event(entry.clone()));
        } else {
            seen.push(WatchItem::Heartbeat(entry.revision));
        }
        if entry.revision % 3 == 0 {
            let (node, from) = (at, entry.revision + 1);
            seen.push(WatchItem::Subscribed { node, from });
        }
    }
    Watch { filter, seen, reaches: journal.len() as Revision }
}
