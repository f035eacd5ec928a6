//! Tracks the pages, frames and workers of a browser, and prepares each before it runs.

use std::collections::HashMap;

use serde_json::{Value, json};
use url::Url;

use super::{
    connection::{BROWSER, Command, Message},
    phone,
};
use crate::{
    capture::parse_url,
    site::{Site, host},
};

/// The name of the isolated world in which `page.js` runs.
const WORLD: &str = "refrain";
/// The function through which `hooks.js` reports cookies.
pub const COOKIE_BINDING: &str = "refrainCookieWritten";

/// The isolated world of one frame.
#[derive(Clone, PartialEq, Eq)]
pub struct World {
    pub session: String,
    pub id: u64,
    /// Unlike `id`, not reused by another process.
    unique_id: String,
    pub frame: String,
}

/// The tab in which the audit opens pages.
#[derive(Default)]
pub struct MainPage {
    pub session: String,
    pub frame: String,
    pub url: Option<Url>,
    /// The number of documents that the tab has shown.
    pub navigations: u32,
    pub is_loaded: bool,
    pub has_crashed: bool,
    /// The site that the tab may not leave, if any.
    pub confined_to: Option<Site>,
    /// The last page that was blocked for being on another site.
    pub blocked: Option<Url>,
}

#[derive(Default)]
pub struct Targets {
    pub sends_gpc: bool,
    pub is_phone: bool,
    pub user_agent: String,
    pub main: MainPage,
    pub worlds: Vec<World>,
    /// The target IDs of other tabs.
    pub popups: Vec<String>,
    /// The URL of each frame by its ID, and of each worker by its session.
    pub urls: HashMap<String, Url>,
    /// The frame of each execution context, by session and context ID.
    pub contexts: HashMap<(String, u64), String>,
}

pub fn auto_attach(session: &str) -> Command {
    let params = json!({ "autoAttach": true, "waitForDebuggerOnStart": true, "flatten": true });
    Command::new(session, "Target.setAutoAttach", params)
}

/// Returns a script that makes calls to the functions in `hooks.js`.
pub fn hooks(calls: &str) -> String {
    let functions = include_str!("hooks.js").replace("export ", "");
    format!("(() => {{ {functions} {calls} }})()")
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Targets {
    /// Handles an event, and returns the commands to send in response.
    pub fn handle(&mut self, event: &Message) -> Vec<Command> {
        let (session, params) = (&*event.session, &event.params);
        let is_main = session == self.main.session;
        match &*event.method {
            "Target.attachedToTarget" => return self.prepare(params),
            "Fetch.requestPaused" => return vec![self.resume(params)],
            "Page.javascriptDialogOpening" => {
                let accept = json!({ "accept": true });
                return vec![Command::new(session, "Page.handleJavaScriptDialog", accept)];
            }
            "Target.detachedFromTarget" => self.forget(text(&params["sessionId"]), None),
            "Runtime.executionContextsCleared" => self.forget(session, None),
            "Runtime.executionContextDestroyed" => {
                self.forget(session, params["executionContextId"].as_u64());
            }
            "Runtime.executionContextCreated" => {
                let context = &params["context"];
                let world = World {
                    session: session.to_owned(),
                    id: context["id"].as_u64().unwrap_or_default(),
                    unique_id: text(&context["uniqueId"]).to_owned(),
                    frame: text(&context["auxData"]["frameId"]).to_owned(),
                };
                self.contexts.insert((world.session.clone(), world.id), world.frame.clone());
                if context["name"] == WORLD {
                    let is_top = world.frame == self.main.frame;
                    self.worlds.insert(if is_top { 0 } else { self.worlds.len() }, world);
                }
            }
            "Page.frameNavigated" => {
                let (id, url) = (text(&params["frame"]["id"]), text(&params["frame"]["url"]));
                if id == self.main.frame {
                    self.main.url = parse_url(url);
                    self.main.navigations += 1;
                    self.main.is_loaded = false;
                } else {
                    self.urls.extend(parse_url(url).map(|url| (id.to_owned(), url)));
                }
            }
            "Page.frameDetached" if params["reason"] == "remove" => {
                self.urls.remove(text(&params["frameId"]));
            }
            "Page.loadEventFired" if is_main => self.main.is_loaded = true,
            "Inspector.targetCrashed" if is_main => self.main.has_crashed = true,
            _ => {}
        }
        Vec::new()
    }

    /// Forgets one execution context of a session, or all of them.
    fn forget(&mut self, session: &str, context: Option<u64>) {
        let is_gone =
            |other: &str, id: u64| other == session && context.is_none_or(|gone| gone == id);
        self.worlds.retain(|world| !is_gone(&world.session, world.id));
        self.contexts.retain(|(other, id), _| !is_gone(other, *id));
    }

    /// Returns the commands that instrument a new target and then let it run.
    fn prepare(&mut self, params: &Value) -> Vec<Command> {
        let (session, target) = (text(&params["sessionId"]), &params["targetInfo"]);
        let (kind, id) = (text(&target["type"]), text(&target["targetId"]));
        let command = |method, params| Command::new(session, method, params);
        let is_worker = kind.contains("worker");
        if kind == "page" && self.main.session.is_empty() {
            (self.main.session, self.main.frame) = (session.to_owned(), id.to_owned());
        } else if kind == "page" {
            self.popups.push(id.to_owned());
        } else if is_worker {
            let url = parse_url(text(&target["url"]));
            self.urls.extend(url.map(|url| (session.to_owned(), url)));
        } else if kind != "iframe" {
            return vec![command("Runtime.runIfWaitingForDebugger", json!({}))];
        }
        let buffers =
            json!({ "maxTotalBufferSize": 1, "maxResourceBufferSize": 1, "maxPostDataSize": 1 });
        let mut commands = vec![
            command("Network.enable", buffers),
            command("Network.setUserAgentOverride", json!({ "userAgent": self.user_agent })),
            command("Runtime.enable", json!({})),
            // Without this, a request for an image has no stack that leads to its script.
            command("Runtime.setAsyncCallStackDepth", json!({ "maxDepth": 2 })),
            auto_attach(session),
        ];
        if self.is_phone {
            commands.extend(phone::emulate(session, kind, &self.user_agent));
        }
        let calls = if self.sends_gpc { "enableGpc();" } else { "" };
        if is_worker {
            let expression = hooks(calls);
            commands.push(command("Runtime.evaluate", json!({ "expression": expression })));
        } else {
            let hooks = hooks(&format!(
                "{calls} trackTimers(); allowHiding(); traceCookies({COOKIE_BINDING});"
            ));
            let page = include_str!("page.js").replace("export ", "");
            let inject = |params| command("Page.addScriptToEvaluateOnNewDocument", params);
            commands.extend([
                command("Page.enable", json!({})),
                command("Runtime.addBinding", json!({ "name": COOKIE_BINDING })),
                inject(json!({ "source": hooks })),
                inject(json!({ "source": page, "worldName": WORLD })),
            ]);
        }
        commands.push(command("Runtime.runIfWaitingForDebugger", json!({})));
        commands
    }

    /// Lets an intercepted request continue, unless it would take the tab to another site.
    fn resume(&mut self, params: &Value) -> Command {
        let mut reply = json!({ "requestId": params["requestId"] });
        if params["resourceType"] == "Document"
            && params["frameId"] == *self.main.frame
            && let Some(site) = &self.main.confined_to
            && let Some(url) = parse_url(text(&params["request"]["url"]))
            && !site.contains(host(&url))
        {
            self.main.blocked = Some(url);
            reply["errorReason"] = "Aborted".into();
            return Command::new(BROWSER, "Fetch.failRequest", reply);
        }
        let mut overrides = Vec::new();
        if self.sends_gpc {
            overrides.push(("Sec-GPC", "1"));
        }
        if self.is_phone {
            // The browser requests a service worker's script before the worker can be prepared.
            overrides.push(("User-Agent", self.user_agent.as_str()));
        }
        if !overrides.is_empty() {
            let headers = params["request"]["headers"].as_object().into_iter().flatten();
            reply["headers"] = headers
                .filter(|(name, _)| {
                    !overrides.iter().any(|(other, _)| name.eq_ignore_ascii_case(other))
                })
                .map(|(name, value)| json!({ "name": name, "value": value }))
                .chain(
                    overrides.iter().map(|(name, value)| json!({ "name": name, "value": value })),
                )
                .collect();
        }
        Command::new(BROWSER, "Fetch.continueRequest", reply)
    }
}
