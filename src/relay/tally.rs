//! What a relay has done so far, and what it tells whoever runs it.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError},
};

use refrain_telemetry::metrics::Page;
use serde_json::{Value, json};

use super::asking::Fate;
use crate::cli::program::{grouped, say};

#[derive(Default)]
pub struct Tally(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    passed: u64,
    denied: u64,
    unreadable: u64,
    /// The reasons of unreadable messages, each told once.
    told: BTreeSet<&'static str>,
    /// Why nothing moves.
    held: Option<String>,
}

impl Tally {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn count(&self, fates: &[Fate]) {
        let mut counts = self.counts();
        for fate in fates {
            match fate {
                Fate::Allowed(_) => counts.passed += 1,
                Fate::Denied(_) => counts.denied += 1,
                Fate::Unreadable(reason) => {
                    counts.unreadable += 1;
                    if counts.told.insert(reason) {
                        say(&format!(
                            "a message wasn't passed on: {reason}; if there are many, compare --person with one of them"
                        ));
                    }
                }
            }
        }
    }

    pub fn holds(&self, why: &anyhow::Error) {
        // The libraries repeat their own causes.
        let why = why
            .chain()
            .take(2)
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(": ");
        if self.counts().held.replace(why.clone()).as_ref() != Some(&why) {
            say(&format!("messages wait: {why}"));
        }
    }

    pub fn goes_on(&self) {
        if self.counts().held.take().is_some() {
            say("messages go on");
        }
    }

    pub fn text(&self) -> String {
        let it = self.counts();
        format!(
            "{} passed on, {} denied, {} unreadable",
            grouped(it.passed),
            grouped(it.denied),
            grouped(it.unreadable)
        )
    }

    pub fn json(&self) -> Value {
        let it = self.counts();
        json!({ "passed": it.passed, "denied": it.denied, "unreadable": it.unreadable })
    }

    pub fn page(&self) -> Page {
        let (it, mut page) = (self.counts(), Page::named("refrain_relay"));
        let fates = [
            ("passed", it.passed),
            ("denied", it.denied),
            ("unreadable", it.unreadable),
        ];
        page.counters(
            "messages",
            "Messages, by what became of them",
            "outcome",
            &fates,
        );
        page.gauge(
            "held",
            "Whether messages wait for the cluster or the broker",
            u8::from(it.held.is_some()).into(),
        );
        page
    }
}
