//! Performs clicks and typing with real input events, so that a step fails where a visitor would.

use std::time::Duration;

use anyhow::{bail, ensure};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    connection::Command,
    tab::Tab,
    targets::{World, text},
    traffic::Moment,
};
use crate::site::{Site, host};

pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An element in one of the tab's frames.
struct Element {
    world: World,
    object: Value,
}

impl Tab {
    pub async fn wait_for(&mut self, selector: &str, timeout: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + timeout;
        self.locate(selector, true, None, deadline).await.map(drop)
    }

    /// Replaces the contents of a field. With `site`, the frames of third parties are not searched.
    pub async fn fill(
        &mut self,
        selector: &str,
        value: &str,
        site: Option<&Site>,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let element = self.locate(selector, false, site, Instant::now() + timeout).await?;
        let function = format!("function() {{ return prepareField(this, {}) }}", json!(value));
        match text(&self.call_function(&element, &function).await?) {
            "chosen" => Ok(()),
            "focused" => {
                let params = json!({ "text": value });
                let command = Command::new(&element.world.session, "Input.insertText", params);
                self.call(command, timeout).await.map(drop)
            }
            _ => bail!("`{selector}` does not accept the text"),
        }
    }

    /// Clicks an element, and returns the moment of the click.
    pub async fn click(&mut self, selector: &str, timeout: Duration) -> anyhow::Result<Moment> {
        let deadline = Instant::now() + timeout;
        loop {
            let element = self.locate(selector, false, None, deadline).await?;
            if let Some((x, y)) = self.hover(&element).await? {
                let moment = self.now();
                if self.targets.is_phone {
                    let start =
                        json!({ "type": "touchStart", "touchPoints": [{ "x": x, "y": y }] });
                    for params in [start, json!({ "type": "touchEnd", "touchPoints": [] })] {
                        self.call_on(&element, "Input.dispatchTouchEvent", params).await?;
                    }
                    return Ok(moment);
                }
                for kind in ["mousePressed", "mouseReleased"] {
                    let params =
                        json!({ "type": kind, "x": x, "y": y, "button": "left", "clickCount": 1 });
                    // The click may close the frame before it answers.
                    self.call_on(&element, "Input.dispatchMouseEvent", params).await?;
                }
                return Ok(moment);
            }
            ensure!(
                Instant::now() + POLL_INTERVAL < deadline,
                "`{selector}` is disabled, or covered by another element"
            );
            self.pause(POLL_INTERVAL).await?;
        }
    }

    /// Moves the pointer over an element. Returns its position if the element can be clicked there.
    async fn hover(&mut self, element: &Element) -> anyhow::Result<Option<(f64, f64)>> {
        let object = json!({ "objectId": element.object });
        self.call_on(element, "DOM.scrollIntoViewIfNeeded", object.clone()).await?;
        let quads = self.call_on(element, "DOM.getContentQuads", object.clone()).await?;
        let corners = &quads["quads"][0];
        let middle =
            |axis: usize| Some(corners[axis].as_f64()?.midpoint(corners[axis + 4].as_f64()?));
        let Some((mut x, mut y)) = middle(0).zip(middle(1)) else {
            return Ok(None);
        };
        // A phone zooms out of a wide page, which scales input to frames in other processes.
        let is_popup = self.targets.popups.contains(&element.world.frame);
        if self.targets.is_phone && !is_popup && element.world.session != self.targets.main.session
        {
            let metrics = self.call_page("Page.getLayoutMetrics", json!({})).await?;
            let scale = metrics["cssVisualViewport"]["scale"].as_f64().unwrap_or(1.0);
            x /= scale;
            y /= scale;
        }
        self.pause(POLL_INTERVAL).await?;
        let params = json!({ "type": "mouseMoved", "x": x, "y": y });
        self.call_on(element, "Input.dispatchMouseEvent", params).await?;
        let function = "function() { return this.matches(':hover:not(:disabled)') }";
        let is_hit = self.call_function(element, function).await? == true;
        let is_still = self.call_on(element, "DOM.getContentQuads", object).await? == quads;
        Ok((is_hit && is_still).then_some((x, y)))
    }

    /// Waits for a visible element in any frame.
    async fn locate(
        &mut self,
        selector: &str,
        is_partial: bool,
        site: Option<&Site>,
        deadline: Instant,
    ) -> anyhow::Result<Element> {
        let expression = format!("locate({}, {is_partial})", json!(selector));
        loop {
            for world in self.targets.worlds.clone() {
                if site.is_some_and(|site| !self.is_own(&world, site)) {
                    continue;
                }
                let response = self.evaluate(&world, &expression).await?.unwrap_or_default();
                let is_invalid = response["result"]["className"] == "DOMException";
                ensure!(!is_invalid, "`{selector}` is not a valid CSS selector");
                if response["result"]["subtype"] == "node" {
                    let object = response["result"]["objectId"].clone();
                    return Ok(Element { world, object });
                }
                if Instant::now() >= deadline {
                    break;
                }
            }
            ensure!(Instant::now() < deadline, "`{selector}` did not appear");
            self.pause(POLL_INTERVAL).await?;
        }
    }

    /// Returns whether a frame is the page itself or belongs to the site.
    fn is_own(&self, world: &World, site: &Site) -> bool {
        let url = self.targets.urls.get(&world.frame);
        world.frame == self.targets.main.frame || url.is_some_and(|url| site.contains(host(url)))
    }

    /// Returns the command's result, or null if the element's frame has closed.
    async fn call_on(
        &mut self,
        element: &Element,
        method: &'static str,
        params: Value,
    ) -> anyhow::Result<Value> {
        let command = Command::new(&element.world.session, method, params);
        let response = self.call_while_open(command, &element.world).await?;
        Ok(response.unwrap_or_default())
    }

    async fn call_function(&mut self, element: &Element, function: &str) -> anyhow::Result<Value> {
        let params = json!({ "objectId": element.object, "functionDeclaration": function });
        let response = self.call_on(element, "Runtime.callFunctionOn", params).await?;
        Ok(response["result"]["value"].clone())
    }
}
