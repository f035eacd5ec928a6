//! Plays one scenario: performs its steps, then opens and watches each page.

use std::collections::BTreeSet;

use anyhow::{Context as _, anyhow, bail, ensure};
use serde_json::{Value, json};
use tokio::time::Instant;
use url::Url;

use super::{
    Audit,
    connection::Command,
    tab::Tab,
    targets::text,
    traffic::{Moment, Traffic},
};
use crate::{
    capture::{LoadFailure, Place, Role, Run, Visit, is_network},
    limits::{BROWSER_TIMEOUT, FRAME_TIMEOUT, GRACE, MAX_SCREENSHOT_BYTES},
    payload::id_tokens,
    plan::{Action, Plan, Step},
    scenario::Scenario,
};

/// Maximum number of times that a page may reload or redirect itself while it is watched.
const MAX_RELOADS: u32 = 3;

pub struct Visitor<'a> {
    pub audit: &'a Audit<'a>,
    pub tab: Tab,
    pub run: &'a mut Run,
}

impl Visitor<'_> {
    pub async fn play(&mut self, steps: &[Step]) -> anyhow::Result<()> {
        let (plan, scenario) = (self.audit.plan, self.run.scenario);
        if !steps.is_empty() {
            self.perform(steps).await?;
        }
        self.tab.targets.main.confined_to = Some(plan.site.clone());
        let mut earlier_problems = Vec::new();
        if scenario == Scenario::GpcReturning {
            for url in &plan.pages {
                earlier_problems
                    .push(self.visit_unrecorded(url).await.as_ref().err().map(sentence));
                self.discard_page().await?;
            }
        }
        // The signal follows any consent, which it must override.
        if scenario.sends_gpc() {
            self.tab.enable_gpc().await?;
        }
        for (index, url) in plan.pages.iter().enumerate() {
            let cookies = self.tab.cookies().await?;
            let mut visit = Visit::new(Place::Listed(index));
            visit.problems.extend(earlier_problems.get_mut(index).and_then(Option::take));
            let opened = self.open(url).await;
            visit.problems.extend(opened.as_ref().err().map(sentence));
            // A page that has not finished loading may still have started trackers.
            let watched = match opened {
                Ok(()) => self.watch(&mut visit).await,
                Err(_) => self.photograph(&mut visit).await,
            };
            visit.problems.extend(watched.as_ref().err().map(sentence));
            self.finish(visit, &cookies).await?;
            (self.audit.progress)(scenario, &plan.page_label(index));
        }
        Ok(())
    }

    /// Opens a page so that the site can store its cookies and its decision about the visitor.
    async fn visit_unrecorded(&mut self, url: &Url) -> anyhow::Result<()> {
        self.open(url).await?;
        self.interact().await?;
        self.tab.settle().await?;
        self.tab.trigger("fastForward()").await
    }

    async fn discard_page(&mut self) -> anyhow::Result<()> {
        self.tab.leave().await?;
        self.tab.traffic = Traffic::default();
        Ok(())
    }

    /// Performs the steps. After an opt-out, also watches the pages that they lead to.
    async fn perform(&mut self, steps: &[Step]) -> anyhow::Result<()> {
        // The waits that directly follow the opt-out give the site time to confirm it.
        let is_wait = |step: &&Step| matches!(step.action, Action::WaitFor(_) | Action::Pause(_));
        let completed = Plan::completing_step(steps).map_or(0, |index| index + 1);
        let confirmed = completed + steps[completed..].iter().take_while(is_wait).count();
        let mut action = self.tab.now();
        for step in &steps[..confirmed] {
            if matches!(step.action, Action::Open(_)) {
                self.tab.traffic = Traffic::default();
            }
            action = self.step(step).await?.unwrap_or(action);
        }
        let is_opted_out = self.run.scenario.steps_opt_out();
        if is_opted_out {
            self.tab.pause(GRACE).await?;
        }
        // Requests of the old page may have been under way. A new page has no such excuse.
        // A sign-in without a new page must not send anything new for an account that opted out.
        let is_same_page = action.navigations == self.tab.targets.main.navigations;
        let keeps_new_urls = is_same_page && self.run.scenario == Scenario::SecondDevice;
        self.tab.traffic.keep_after(action, keeps_new_urls);
        let cookies = self.tab.cookies().await?;
        let mut visit = Visit::new(Place::AfterSteps);
        visit.excused = self.tab.traffic.excused();
        for step in &steps[confirmed..] {
            if let Err(error) = self.step(step).await {
                if is_opted_out {
                    self.finish(visit, &cookies).await?;
                }
                return Err(error);
            }
        }
        if !is_opted_out {
            // The site may store the consent or sign-in after a delay.
            self.tab.evaluate_everywhere("fastForward()", BROWSER_TIMEOUT).await?;
            self.tab.settle().await?;
            return self.discard_page().await;
        }
        let watched = self.watch(&mut visit).await;
        visit.problems.extend(watched.as_ref().err().map(sentence));
        self.finish(visit, &cookies).await?;
        // An opt-out must outlast its tab. A sign-in need not, so the other scenarios keep theirs.
        if self.run.scenario == Scenario::OptOut {
            self.tab.replace().await?;
        }
        Ok(())
    }

    /// Performs one step. Unless it only waits, returns the moment of its action.
    async fn step(&mut self, step: &Step) -> anyhow::Result<Option<Moment>> {
        let error = match self.act(&step.action).await {
            Ok(moment) => return Ok(moment),
            Err(error) => self.audit.plan.redactor.text(&format!("{error:#}")),
        };
        let mut visit = Visit::new(Place::FailedStep);
        let causes = self.broken_scripts(&mut visit).await;
        self.run.visits.push(visit);
        bail!("{} failed: {error}{}", step.label, causes.unwrap_or_default())
    }

    async fn act(&mut self, action: &Action) -> anyhow::Result<Option<Moment>> {
        let timeout = self.audit.browser.timing.page_timeout;
        let moment = match action {
            Action::Open(url) => {
                let moment = self.tab.now();
                self.open(url).await?;
                moment
            }
            Action::Click(selector) => self.tab.click(selector, timeout).await?,
            Action::Type { selector, text, is_secret } => {
                let site = is_secret.then_some(&self.audit.plan.site);
                self.tab.fill(selector, text, site, timeout).await?;
                self.tab.now()
            }
            Action::WaitFor(selector) => {
                return self.tab.wait_for(selector, timeout).await.map(|()| None);
            }
            Action::Pause(time) => return self.tab.pause(*time).await.map(|()| None),
        };
        // Lets the page's tags start, so that a later opt-out has to stop them.
        self.tab.settle().await?;
        Ok(Some(moment))
    }

    /// Photographs the page on which a step failed, and lists its scripts that failed too.
    async fn broken_scripts(&mut self, visit: &mut Visit) -> Option<String> {
        let photographed = self.photograph(visit).await;
        visit.problems.extend(photographed.as_ref().err().map(sentence));
        let redactor = &self.audit.plan.redactor;
        let traffic = &mut self.tab.traffic;
        traffic.fail_stalled();
        let crashed = traffic.crashed_scripts.iter();
        let crashed: BTreeSet<_> =
            crashed.map(|url| format!("{} has an error", redactor.url(url))).collect();
        let requests = traffic.requests().into_iter().filter(|request| request.role == Role::Code);
        let missing = requests.filter_map(|request| {
            Some(format!("{} did not load ({})", redactor.url(&request.url), request.failure?))
        });
        let causes: Vec<_> = missing.chain(crashed).take(5).collect();
        let page = redactor.url(visit.url.as_ref()?);
        Some(match &*causes {
            [] => format!(". The page was {page}"),
            _ => format!(". On {page}, {}", causes.join(", and ")),
        })
    }

    /// Opens a page, within the rate limit, and waits for it to load.
    async fn open(&mut self, url: &Url) -> anyhow::Result<()> {
        self.tab.wait_until(self.audit.next_turn(), |_| false).await?;
        // From an empty page, even a URL that differs only in its fragment loads a document.
        if self.tab.targets.main.url.as_ref().is_some_and(Url::has_host) {
            self.tab.leave().await?;
        }
        let timeout = self.audit.browser.timing.page_timeout;
        let main = &mut self.tab.targets.main;
        let (before, deadline) = (main.navigations, Instant::now() + timeout);
        main.blocked = None;
        let command = Command::new(&main.session, "Page.navigate", json!({ "url": url.as_str() }));
        let response = self.tab.try_call(command, timeout).await?;
        let response = response.context("the page did not respond in time")?;
        if let Some(error) = response["errorText"].as_str() {
            self.check_page()?;
            let failure = LoadFailure::from_error(error);
            let failure = failure.context("the address is a download or has no content")?;
            bail!("the page did not load ({failure})");
        }
        self.wait_for_load(before, deadline).await
    }

    async fn wait_for_load(&mut self, after: u32, deadline: Instant) -> anyhow::Result<()> {
        let is_done = |tab: &Tab| {
            let main = &tab.targets.main;
            (main.navigations > after && main.is_loaded)
                || main.blocked.is_some()
                || tab.traffic.is_full()
        };
        let is_loaded = self.tab.wait_until(deadline, is_done).await?;
        self.check_page()?;
        ensure!(is_loaded, "the page did not finish loading in time");
        Ok(())
    }

    fn check_page(&self) -> anyhow::Result<()> {
        if let Some(url) = &self.tab.targets.main.blocked {
            bail!(
                "the page leads to another site, {}, which the audit does not visit unless it is \
                 listed in `first_party`",
                self.audit.plan.redactor.url(url)
            );
        }
        let status = self.tab.traffic.page_status;
        ensure!(status < 400, "the page did not load (HTTP status {status})");
        Ok(())
    }

    /// Uses the page as a visitor would, for long enough to start its trackers.
    async fn watch(&mut self, visit: &mut Visit) -> anyhow::Result<()> {
        let timing = self.audit.browser.timing;
        for reloads in 0.. {
            ensure!(reloads <= MAX_RELOADS, "the page keeps reloading");
            self.wait_for_load(0, Instant::now() + timing.page_timeout).await?;
            let (navigation, deadline) =
                (self.tab.targets.main.navigations, Instant::now() + timing.watch);
            self.interact().await?;
            let is_over =
                |tab: &Tab| tab.targets.main.navigations != navigation || tab.traffic.is_full();
            self.tab.wait_until(deadline, is_over).await?;
            if self.tab.targets.main.navigations == navigation {
                break;
            }
        }
        self.check_page()?;
        let is_page = self.tab.targets.main.url.as_ref().is_some_and(is_network);
        ensure!(is_page, "the page leads to an address that did not load");
        if self.tab.targets.sends_gpc {
            let expression = json!({ "expression": "navigator.globalPrivacyControl" });
            let signal = self.tab.call_page("Runtime.evaluate", expression).await?;
            ensure!(
                signal["result"]["value"] == true,
                "the page did not receive the privacy signal"
            );
        }
        let title = json!({ "expression": "document.body?.innerText?.trim() ? document.title.slice(0, 200) : 'blank page'" });
        let title = self.tab.call_page("Runtime.evaluate", title).await?;
        visit.set_title(text(&title["result"]["value"]));
        self.photograph(visit).await?;
        // The second round runs the timers that the first one starts. Announcing the page's end
        // early attributes its last beacons, which have no stack once it really closes.
        self.tab.settle().await?;
        for expression in ["fastForward()", "fastForward()", "announceClosing()"] {
            self.tab.trigger(expression).await?;
        }
        if let Some(world) = self.tab.targets.worlds.first().cloned() {
            let stored = self.tab.evaluate(&world, "storedValues()").await?;
            visit.stored_ids = id_tokens(text(&stored.unwrap_or_default()["result"]["value"]));
        }
        Ok(())
    }

    /// Moves the pointer and scrolls, because some sites wait for that before they load any tag.
    async fn interact(&mut self) -> anyhow::Result<()> {
        let session = self.tab.targets.main.session.clone();
        for kind in ["mouseMoved", "mouseWheel"] {
            let params = json!({ "type": kind, "x": 4, "y": 300, "deltaX": 0, "deltaY": 1 });
            let command = Command::new(&session, "Input.dispatchMouseEvent", params);
            self.tab.try_call(command, FRAME_TIMEOUT).await?;
        }
        if self.tab.targets.is_phone {
            // The touch is canceled so that it cannot activate a link or dismiss a banner.
            for (kind, points) in [
                ("touchStart", json!([{ "x": 4, "y": 300 }])),
                ("touchMove", json!([{ "x": 4, "y": 270 }])),
                ("touchCancel", json!([])),
            ] {
                let params = json!({ "type": kind, "touchPoints": points });
                let command = Command::new(&session, "Input.dispatchTouchEvent", params);
                self.tab.try_call(command, FRAME_TIMEOUT).await?;
            }
        }
        if let Some(world) = self.tab.targets.worlds.first().cloned() {
            self.tab.evaluate(&world, "scrollThrough()").await?;
        }
        Ok(())
    }

    /// Records the page's URL and takes a screenshot, unless some frame could not be masked.
    async fn photograph(&mut self, visit: &mut Visit) -> anyhow::Result<()> {
        visit.url = self.tab.targets.main.url.clone().filter(is_network);
        if !self.audit.browser.takes_screenshots || visit.url.is_none() {
            return Ok(());
        }
        // The site's scripts cannot read the secrets in the isolated world.
        let mask = format!("mask({})", json!(self.audit.plan.redactor.secrets()));
        if self.tab.evaluate_everywhere(&mask, FRAME_TIMEOUT).await? {
            let params = json!({ "format": "jpeg", "quality": 35 });
            let command =
                Command::new(&self.tab.targets.main.session, "Page.captureScreenshot", params);
            let image = self.tab.try_call(command, 2 * FRAME_TIMEOUT).await?.unwrap_or_default();
            let data = image["data"].as_str().filter(|data| data.len() <= MAX_SCREENSHOT_BYTES);
            visit.screenshot = data.map(str::to_owned);
        }
        Ok(())
    }

    /// Closes the page and adds the visit to the run. `before` lists the cookies at its start.
    async fn finish(&mut self, mut visit: Visit, before: &[Value]) -> anyhow::Result<()> {
        self.tab.traffic.fail_stalled();
        let after = match self.tab.leave().await {
            Ok(has_closed) => {
                let problem =
                    "The page did not close in time, so its last beacons were not tested.";
                visit.problems.extend((!has_closed).then(|| problem.to_owned()));
                self.tab.cookies().await
            }
            Err(error) => Err(error),
        };
        let traffic = std::mem::take(&mut self.tab.traffic);
        if traffic.is_full() {
            let error = anyhow!("the page exceeded the limit of 5,000 requests or 256 MiB");
            visit.problems.push(sentence(&error));
        }
        visit.cookies = traffic.cookies(before, after.as_deref().unwrap_or_default());
        for cookie in before.iter().chain(after.iter().flatten()) {
            visit.stored_ids.extend(id_tokens(text(&cookie["value"])));
        }
        visit.requests = traffic.requests();
        self.run.visits.push(visit);
        after.map(drop)
    }
}

/// Formats an error as a sentence.
pub fn sentence(error: &anyhow::Error) -> String {
    let mut text = format!("{error:#}.");
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}
