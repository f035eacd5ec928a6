//! Waits for a page to finish its work, or to close.

use anyhow::ensure;
use serde_json::json;
use tokio::time::Instant;

use super::{
    connection::{BROWSER, Command},
    steps::POLL_INTERVAL,
    tab::Tab,
};
use crate::limits::{BROWSER_TIMEOUT, FRAME_TIMEOUT};

/// Maximum length of a chain of timers and requests to wait for. Some pages are never idle.
const MAX_ROUNDS: usize = 5;

impl Tab {
    /// Waits until the page has its scripts and data, has run its short timers, and requests
    /// nothing new. Returns whether every frame kept responding.
    pub async fn settle(&mut self) -> anyhow::Result<bool> {
        for _ in 0..MAX_ROUNDS {
            let endpoints = self.traffic.endpoints();
            let awaited = self.now();
            while let Some(deadline) = self.traffic.loading_until(awaited) {
                let has_changed = |tab: &Self| tab.traffic.loading_until(awaited) != Some(deadline);
                self.wait_until(deadline, has_changed).await?;
            }
            let deadline = Instant::now() + BROWSER_TIMEOUT;
            self.evaluate_everywhere("markTimers()", BROWSER_TIMEOUT).await?;
            while !self.evaluate_everywhere("haveTimersRun()", FRAME_TIMEOUT).await? {
                if Instant::now() >= deadline {
                    return Ok(false);
                }
                self.pause(POLL_INTERVAL).await?;
            }
            if self.traffic.endpoints() == endpoints {
                break;
            }
        }
        Ok(true)
    }

    /// Evaluates an expression in every frame, and waits for its effects.
    pub async fn trigger(&mut self, expression: &str) -> anyhow::Result<()> {
        ensure!(
            self.evaluate_everywhere(expression, BROWSER_TIMEOUT).await? && self.settle().await?,
            "the page or one of its frames stopped responding"
        );
        Ok(())
    }

    /// Closes the page, and waits for the beacons that it sends as it closes. Returns whether the
    /// page's handlers finished in time.
    pub async fn leave(&mut self) -> anyhow::Result<bool> {
        for popup in std::mem::take(&mut self.targets.popups) {
            let command = Command::new(BROWSER, "Target.closeTarget", json!({ "targetId": popup }));
            self.try_call(command, BROWSER_TIMEOUT).await?;
        }
        // A document that navigates itself stays in its process, so its handlers finish before its
        // context is destroyed. Frames in other processes go first, or they would be cut off.
        let (mut worlds, main) = (self.targets.worlds.clone(), &self.targets.main);
        worlds.retain(|world| world.session != main.session || world.frame == main.frame);
        let mut has_closed = true;
        for world in worlds.iter().rev() {
            let is_page = world.frame == self.targets.main.frame;
            let timeout = if is_page { BROWSER_TIMEOUT } else { FRAME_TIMEOUT };
            self.evaluate(world, "location.replace('about:blank')").await?;
            let is_gone = |tab: &Self| !tab.targets.worlds.contains(world);
            has_closed &= self.wait_until(Instant::now() + timeout, is_gone).await? || !is_page;
        }
        let before = self.targets.main.navigations;
        self.call_page("Page.navigate", json!({ "url": "about:blank" })).await?;
        let is_blank =
            |tab: &Self| tab.targets.main.navigations > before && tab.targets.main.is_loaded;
        self.wait_until(Instant::now() + BROWSER_TIMEOUT, is_blank).await?;
        // The browser reads a request's cookies before reporting it, so this call queues behind it.
        self.cookies().await?;
        Ok(has_closed)
    }
}
