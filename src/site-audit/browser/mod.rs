//! Records scenarios with Chrome or Chromium, through the DevTools protocol.

mod connection;
mod phone;
mod process;
mod settle;
mod steps;
mod tab;
mod targets;
mod traffic;
mod visitor;

use std::{
    cell::Cell,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, anyhow};
use futures::future::try_join_all;
use tokio::time::{Instant, timeout_at};

use self::{
    tab::Tab,
    visitor::{Visitor, sentence},
};
use crate::{
    capture::Run,
    plan::{Plan, Step},
    scenario::Scenario,
};

#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// The time for which a page stays open after it has loaded.
    pub watch: Duration,
    /// The time for a page to load, or for a step's element to appear.
    pub page_timeout: Duration,
    /// The minimum time between two page loads, across all scenarios.
    pub interval: Duration,
    /// The time for the whole audit.
    pub time_limit: Duration,
}

/// An installed browser, with the settings for an audit.
#[derive(Debug)]
pub struct Browser {
    pub program: PathBuf,
    pub arguments: Vec<String>,
    pub timing: Timing,
    pub takes_screenshots: bool,
    pub is_phone: bool,
}

/// The state that the scenarios share.
struct Audit<'a> {
    browser: &'a Browser,
    plan: &'a Plan,
    progress: &'a dyn Fn(Scenario, &str),
    next_load: Cell<Instant>,
    deadline: Instant,
}

impl Browser {
    /// Returns the path of the named program, or of any Chrome or Chromium.
    pub fn find(named: Option<&Path>) -> Option<PathBuf> {
        process::find(named)
    }

    /// Plays the plan's scenarios, and calls `progress` after each listed page. Fails only if the
    /// browser does not start. Dropping the future stops the browser.
    pub async fn record(
        &self,
        plan: &Plan,
        progress: &dyn Fn(Scenario, &str),
    ) -> anyhow::Result<Vec<Run>> {
        let audit = Audit {
            browser: self,
            plan,
            progress,
            next_load: Cell::new(Instant::now()),
            deadline: Instant::now() + self.timing.time_limit,
        };
        // The first three scenarios change nothing on the server. The others run in order, because
        // an opt-out in one can affect the account of another.
        let (control, rest) = plan.scenarios.split_at(1);
        let (gpc, rest) = rest.split_at(if rest.len() > 2 { 2 } else { 1 });
        let sequences = [control, gpc, rest].map(|sequence| audit.play_in_order(sequence));
        Ok(try_join_all(sequences).await?.into_iter().flatten().collect())
    }
}

impl Audit<'_> {
    /// Reserves the time at which the next page may be opened.
    fn next_turn(&self) -> Instant {
        let turn = self.next_load.get().max(Instant::now());
        self.next_load.set(turn + self.browser.timing.interval);
        turn
    }

    async fn play_in_order(&self, sequence: &[(Scenario, Vec<Step>)]) -> anyhow::Result<Vec<Run>> {
        let mut runs: Vec<Run> = Vec::new();
        for (scenario, steps) in sequence {
            let mut run = Run::new(*scenario);
            let lacks_opt_out = *scenario == Scenario::SecondDevice
                && runs.last().is_some_and(|run| run.failure.is_some());
            let result = if lacks_opt_out {
                Err(anyhow!("the test was skipped, because it did not finish on the first device"))
            } else {
                let tab = Tab::open(self.browser, self.plan).await;
                let program = self.browser.program.display();
                let tab = tab.with_context(|| format!("cannot start {program}"))?;
                run.browser.clone_from(&tab.product);
                let (audit, run) = (self, &mut run);
                let mut visitor = Visitor { audit, tab, run };
                let played = timeout_at(self.deadline, visitor.play(steps)).await;
                played.unwrap_or_else(|_| Err(anyhow!("the audit reached its time limit")))
            };
            run.failure = result.as_ref().err().map(sentence);
            runs.push(run);
        }
        Ok(runs)
    }
}
