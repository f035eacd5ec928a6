//! A shop with an ad network and a consent banner. One server answers for every host name.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    extract::Request,
    http::StatusCode,
    response::{AppendHeaders, Html, IntoResponse as _, Response},
};
use tokio::net::TcpListener;

pub const PASSWORD: &str = "correct-horse";
pub const COOKIE_VALUE: &str = "visitor-f00d";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    IgnoresGpc,
    FormLeavesTagsRunning,
    BannerDoesNotLoad,
    OptOutHoldsOnOneDevice,
    DelayedTracker,
    TrackerInFrame,
    /// Extra markup on every page. `{port}` is replaced.
    Markup(&'static str),
}

#[derive(Default)]
pub struct State {
    pub is_account_opted_out: bool,
    /// The `Sec-GPC` header of each request, by host and path.
    pub requests: HashMap<String, Vec<bool>>,
}

#[derive(Clone)]
pub struct Shop {
    pub port: u16,
    faults: Vec<Fault>,
    pub state: Arc<Mutex<State>>,
}

impl Shop {
    pub async fn start(faults: &[Fault]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let shop = Self {
            port: listener.local_addr().unwrap().port(),
            faults: faults.to_vec(),
            state: Arc::default(),
        };
        let server = shop.clone();
        let routes = Router::new().fallback(async move |request: Request| server.respond(&request));
        tokio::spawn(axum::serve(listener, routes).into_future());
        shop
    }

    pub fn url(&self) -> String {
        format!("http://shop.test:{}/", self.port)
    }

    fn has(&self, fault: Fault) -> bool {
        self.faults.contains(&fault)
    }

    fn respond(&self, request: &Request) -> Response {
        let header =
            |name: &str| request.headers().get(name).map_or("", |value| value.to_str().unwrap());
        let (host, path) = (header("host").split(':').next().unwrap(), request.uri().path());
        let has_gpc = header("sec-gpc") == "1";
        let mut state = self.state.lock().unwrap();
        state.requests.entry(format!("{host}{path}")).or_default().push(has_gpc);
        let is_signed_in = header("cookie").contains("session=");
        let is_denied = header("cookie").contains("opted_out=1")
            || (is_signed_in && state.is_account_opted_out);
        let reply = |kind: &str, cookie: Option<&str>, body: &str| {
            let cookie = AppendHeaders(cookie.map(|cookie| ("set-cookie", cookie.to_owned())));
            let body = body.replace("{port}", &self.port.to_string());
            (
                [("content-type", kind), ("content-security-policy", "media-src 'none'")],
                cookie,
                body,
            )
                .into_response()
        };
        let script = |body: &str| reply("text/javascript", None, body);
        let redirect = |to: &str, cookie: &str| {
            let to = to.replace("{port}", &self.port.to_string());
            (StatusCode::SEE_OTHER, [("location", &*to), ("set-cookie", cookie)]).into_response()
        };
        match (host, path) {
            ("ads.test" | "consent.test", "/busy.js") => {
                (StatusCode::SERVICE_UNAVAILABLE, Html("<html>Busy</html>")).into_response()
            }
            ("shop.test", "/missing") => StatusCode::NOT_FOUND.into_response(),
            ("shop.test", "/challenge") if has_gpc => {
                reply("text/html", None, "<title>Just a moment</title>")
            }
            ("shop.test", "/crash") if has_gpc => reply("text/html", None, "<title>Shop</title>"),
            ("video.test", "/bounce") => redirect("http://bounce.ads.test:{port}/", "a=1"),
            ("shop.test", "/away") => redirect("http://elsewhere.test:{port}/", "a=1"),
            ("shop.test", "/session") if request.uri().query().unwrap().contains(PASSWORD) => {
                redirect("/account", "session=s3cr3t")
            }
            ("shop.test", "/opt-out") => {
                state.is_account_opted_out |=
                    is_signed_in && !self.has(Fault::OptOutHoldsOnOneDevice);
                reply("text/plain", Some("opted_out=1"), "")
            }
            ("shop.test", "/opt-in") => {
                state.is_account_opted_out = false;
                reply("text/html", None, "Opted in")
            }
            ("shop.test", "/login") => reply("text/html", None, LOGIN),
            ("shop.test", "/tags.js") => script(TAGS),
            ("shop.test", "/late.js") => script(LATE),
            ("shop.test", "/worker.js") => {
                script("fetch('http://worker.ads.test:{port}/' + navigator.globalPrivacyControl)")
            }
            ("shop.test", "/service.js") => {
                script("fetch('http://service.ads.test:{port}/' + navigator.globalPrivacyControl)")
            }
            ("shop.test", _) => reply("text/html", None, &self.page(is_denied, has_gpc)),
            ("consent.test", "/banner.js") if self.has(Fault::BannerDoesNotLoad) => {
                StatusCode::NOT_FOUND.into_response()
            }
            ("consent.test", "/banner.js") => script(BANNER),
            ("consent.test", "/form") => reply("text/html", None, FORM),
            ("video.test", "/embed") => {
                reply("text/html", None, "<script src=/player.js></script>")
            }
            ("video.test", "/player.js") => {
                script("new Image().src = 'http://frame.ads.test:{port}/'")
            }
            ("ads.test", "/tag.js") => script(&TRACKER.replace("{id}", COOKIE_VALUE)),
            _ => reply("text/plain", None, ""),
        }
    }

    fn page(&self, is_denied: bool, has_gpc: bool) -> String {
        // The shop requires both forms of the signal, so that the audit must send both.
        let honors_gpc = has_gpc && !self.has(Fault::IgnoresGpc);
        let stops = !self.has(Fault::FormLeavesTagsRunning);
        let mut page = format!(
            "<!doctype html><meta charset=utf-8><title>Shop</title>
             <body style='font: 20px sans-serif; margin: 3em'><h1>Example Shop</h1>
             <p>Coffee, tea and everything to brew them with.</p>
             <script>
               var denied = {is_denied} || ({honors_gpc} && navigator.globalPrivacyControl);
               var stops = {stops};
             </script>
             <script src=/tags.js></script>
             <script src=http://consent.test:{{port}}/banner.js></script>"
        );
        for fault in &self.faults {
            page += match fault {
                Fault::DelayedTracker => "<script src=/late.js></script>",
                Fault::TrackerInFrame => "<iframe src=http://video.test:{port}/embed></iframe>",
                Fault::Markup(markup) => markup,
                _ => "",
            };
        }
        page
    }
}

const LOGIN: &str = "<form action=/session><input name=user><input name=password type=password>
    <button>Sign in</button></form>";

const TAGS: &str = "if (!denied) {
    const tag = document.createElement('script');
    tag.src = 'http://ads.test:{port}/tag.js?user=ada@example.com';
    document.head.append(tag);
}";

const TRACKER: &str = "document.cookie = '_ad={id}';
    setInterval(() => fetch('http://ads.test:{port}/hit/{id}', { mode: 'no-cors' }), 400);
    addEventListener('pagehide', () => navigator.sendBeacon('http://ads.test:{port}/bye'));";

const LATE: &str =
    "setTimeout(() => { new Image().src = 'http://late.ads.test:{port}/'; }, 20000);";

/// The banner's form is in a frame of another site, inside a shadow root, below the fold.
const BANNER: &str = "const host = document.body.appendChild(document.createElement('div'));
    host.attachShadow({ mode: 'open' }).innerHTML = `<button>Your privacy choices</button>
      <iframe hidden style='margin-top: 1500px' src=http://consent.test:{port}/form></iframe>`;
    host.shadowRoot.firstChild.onclick = () => (host.shadowRoot.lastChild.hidden = false);
    addEventListener('message', async () => {
      await fetch('/opt-out');
      if (stops) location.reload();
    });";

const FORM: &str = "<p>Stop the sale of your data.</p>
    <button onclick=\"event.isTrusted && parent.postMessage('', '*')\">Opt out</button>";
