//! Commands for one browser. Events are handled while a command or pause is in progress.

use std::{fmt, time::Duration};

use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::{
    Browser,
    connection::{BROWSER, Command, Connection, Message},
    phone,
    process::Process,
    targets::{Targets, World, auto_attach, hooks, text},
    traffic::{Moment, Traffic},
};
use crate::{
    limits::{BROWSER_TIMEOUT, FRAME_TIMEOUT},
    plan::Plan,
    redact::Redactor,
};

/// A command's failure, after which the browser is still usable.
#[derive(Debug)]
pub struct CommandError(String);

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for CommandError {}

pub struct Tab {
    connection: Connection,
    process: Process,
    redactor: Redactor,
    pub targets: Targets,
    pub traffic: Traffic,
    /// The browser's name and version.
    pub product: String,
}

impl Tab {
    /// Starts a browser with a fresh profile and an empty tab.
    pub async fn open(browser: &Browser, plan: &Plan) -> anyhow::Result<Self> {
        let (process, connection) =
            Process::start(&browser.program, &browser.arguments, &plan.secret_variables)?;
        let mut tab = Self {
            connection,
            process,
            redactor: plan.redactor.clone(),
            targets: Targets { is_phone: browser.is_phone, ..Targets::default() },
            traffic: Traffic::default(),
            product: String::new(),
        };
        match tab.instrument().await {
            Ok(()) => Ok(tab),
            Err(error) => bail!("{error:#}. Its last output: {}", tab.process.last_output()),
        }
    }

    async fn instrument(&mut self) -> anyhow::Result<()> {
        let version = self.call_browser("Browser.getVersion", json!({})).await?;
        self.product = text(&version["product"]).replace("Headless", "").replace('/', " ");
        self.targets.user_agent = text(&version["userAgent"]).replace("Headless", "");
        if self.targets.is_phone {
            self.targets.user_agent = phone::user_agent(&self.targets.user_agent);
        }
        let downloads = json!({ "behavior": "deny" });
        self.call_browser("Browser.setDownloadBehavior", downloads).await?;
        self.call_browser("Fetch.enable", json!({})).await?;
        self.call(auto_attach(BROWSER), BROWSER_TIMEOUT).await?;
        self.wait_for_tab().await
    }

    /// Continues in a new tab, which has no session storage.
    pub async fn replace(&mut self) -> anyhow::Result<()> {
        let old = std::mem::take(&mut self.targets.main).frame;
        self.call_browser("Target.createTarget", json!({ "url": "about:blank" })).await?;
        self.wait_for_tab().await?;
        self.call_browser("Target.closeTarget", json!({ "targetId": old })).await.map(drop)
    }

    async fn wait_for_tab(&mut self) -> anyhow::Result<()> {
        let has_page = |tab: &Self| !tab.targets.main.session.is_empty();
        let is_open = self.wait_until(Instant::now() + BROWSER_TIMEOUT, has_page).await?;
        ensure!(is_open, "the browser opened no tab");
        // Some sites start their trackers only in a focused tab.
        let focus = json!({ "enabled": true });
        self.call_page("Emulation.setFocusEmulationEnabled", focus).await.map(drop)
    }

    /// Turns on Global Privacy Control for the pages that are opened from now on.
    pub async fn enable_gpc(&mut self) -> anyhow::Result<()> {
        self.targets.sends_gpc = true;
        let script = json!({ "source": hooks("enableGpc();") });
        self.call_page("Page.addScriptToEvaluateOnNewDocument", script).await.map(drop)
    }

    /// Handles one event or returns one response. Returns `None` at the deadline.
    async fn next(&mut self, deadline: Instant) -> anyhow::Result<Option<Message>> {
        ensure!(!self.targets.main.has_crashed, "the page crashed the browser's tab");
        // `timeout_at` alone would never expire while messages keep arriving.
        if Instant::now() >= deadline {
            return Ok(None);
        }
        let Ok(message) = timeout_at(deadline, self.connection.receive()).await else {
            return Ok(None);
        };
        let message = message?;
        // These commands fail if their target has closed, so their responses are not checked.
        for command in self.targets.handle(&message) {
            self.connection.send(command).await?;
        }
        self.traffic.handle(&message, &self.targets, &self.redactor);
        Ok(Some(message))
    }

    /// Returns whether the condition became true before the deadline.
    pub async fn wait_until(
        &mut self,
        deadline: Instant,
        condition: impl Fn(&Self) -> bool,
    ) -> anyhow::Result<bool> {
        while !condition(self) {
            if self.next(deadline).await?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub fn now(&self) -> Moment {
        Moment { at: Instant::now(), navigations: self.targets.main.navigations }
    }

    pub async fn pause(&mut self, time: Duration) -> anyhow::Result<()> {
        self.wait_until(Instant::now() + time, |_| false).await.map(drop)
    }

    pub async fn call(&mut self, command: Command, timeout: Duration) -> anyhow::Result<Value> {
        let (method, deadline) = (command.method, Instant::now() + timeout);
        let id = self.connection.send(command).await?;
        while let Some(message) = self.next(deadline).await? {
            match message.error {
                _ if message.id != Some(id) => {}
                Some(error) => {
                    bail!(CommandError(format!("{method} failed with code {}", error["code"])))
                }
                None => return Ok(message.result),
            }
        }
        bail!(CommandError("the page stopped responding".to_owned()))
    }

    /// Like [`Self::call`], but returns `None` if only this command failed. Frames can close or be
    /// busy at any time.
    pub async fn try_call(
        &mut self,
        command: Command,
        timeout: Duration,
    ) -> anyhow::Result<Option<Value>> {
        match self.call(command, timeout).await {
            Err(error) if error.is::<CommandError>() => Ok(None),
            result => result.map(Some),
        }
    }

    /// Waits for a busy frame to answer. Returns `None` if the command failed or the frame closed.
    pub async fn call_while_open(
        &mut self,
        command: Command,
        world: &World,
    ) -> anyhow::Result<Option<Value>> {
        let deadline = Instant::now() + BROWSER_TIMEOUT;
        let id = self.connection.send(command).await?;
        while self.targets.worlds.contains(world) {
            let message = self.next(deadline).await?.context("the page stopped responding")?;
            if message.id == Some(id) {
                return Ok(message.error.is_none().then_some(message.result));
            }
        }
        Ok(None)
    }

    pub async fn call_browser(
        &mut self,
        method: &'static str,
        params: Value,
    ) -> anyhow::Result<Value> {
        self.call(Command::new(BROWSER, method, params), BROWSER_TIMEOUT).await
    }

    pub async fn call_page(
        &mut self,
        method: &'static str,
        params: Value,
    ) -> anyhow::Result<Value> {
        let command = Command::new(&self.targets.main.session, method, params);
        self.call(command, BROWSER_TIMEOUT).await
    }

    /// Evaluates an expression in a frame's isolated world. Returns the whole response, or `None`
    /// if the frame did not answer.
    pub async fn evaluate(
        &mut self,
        world: &World,
        expression: &str,
    ) -> anyhow::Result<Option<Value>> {
        let params =
            json!({ "expression": expression, "contextId": world.id, "awaitPromise": true });
        let command = Command::new(&world.session, "Runtime.evaluate", params);
        self.try_call(command, FRAME_TIMEOUT).await
    }

    /// Evaluates an expression in every frame. Returns whether that succeeded in each frame that is
    /// still open. The value `false` counts as a failure.
    pub async fn evaluate_everywhere(
        &mut self,
        expression: &str,
        timeout: Duration,
    ) -> anyhow::Result<bool> {
        let deadline = Instant::now() + timeout;
        let mut pending = Vec::new();
        for world in self.targets.worlds.clone() {
            let params = json!({ "expression": expression, "contextId": world.id });
            let command = Command::new(&world.session, "Runtime.evaluate", params);
            pending.push((self.connection.send(command).await?, world));
        }
        let mut failed = Vec::new();
        while pending.iter().any(|(_, world)| self.targets.worlds.contains(world))
            && let Some(message) = self.next(deadline).await?
        {
            if let Some(index) = pending.iter().position(|(id, _)| message.id == Some(*id)) {
                let call = pending.swap_remove(index);
                if message.error.is_some()
                    || message.result["exceptionDetails"].is_object()
                    || message.result["result"]["value"] == false
                {
                    failed.push(call);
                }
            }
        }
        let is_open = |(_, world): &(u64, World)| self.targets.worlds.contains(world);
        Ok(!pending.iter().chain(&failed).any(is_open))
    }

    /// Returns all cookies of the profile.
    pub async fn cookies(&mut self) -> anyhow::Result<Vec<Value>> {
        let mut response = self.call_browser("Storage.getCookies", json!({})).await?;
        serde_json::from_value(response["cookies"].take()).context("the browser listed no cookies")
    }
}
