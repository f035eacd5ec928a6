//! `refrain audit site` with a real browser. Every host name resolves to the loopback address.

mod shop;

use std::{
    fs,
    process::{Command, Stdio},
    time::Instant,
};

use axum::{Router, extract::Request, response::Html};
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{Node, assert_contains, eventually, expect, get_page, isolated_command};

use self::shop::{COOKIE_VALUE, Fault, PASSWORD, Shop};
use crate::console::chromium;

const INVENTORY: &str = r#"
[hosts]
"ads.test" = ["sale"]
"late.ads.test" = ["sharing"]
"frame.ads.test" = ["advertising.targeted"]
"consent.test" = ["essential"]
"video.test" = ["essential"]
[cookies]
"_ad" = ["sale"]
"#;

const OPT_OUT: &str = r#"
[steps]
opt_out = [{ click = "text=Your privacy choices" }, { click = "text=Opt out" }]
"#;

const SIGN_IN: &str = r#"
sign_in = [
    { open = "/login" },
    { type = "[name=user]", text = "ada@example.com" },
    { type = "[name=password]", env = "SHOP_PASSWORD" },
    { click = "text=Sign in" },
    { wait = "h1" },
]
"#;

const OPT_IN: &str = r#"account_opt_in = [{ open = "/opt-in" }]"#;

const QUICK: [&str; 6] = ["--watch", "700ms", "--interval", "1ms", "--page-timeout", "20s"];

/// A working directory for audits.
struct Auditor(TempDir);

impl Auditor {
    /// Returns `None` if there is no browser.
    fn new(config: &[&str]) -> Option<Self> {
        chromium()?;
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("audit.toml"), config.concat()).unwrap();
        fs::write(dir.path().join("shop.test.inventory.toml"), INVENTORY).unwrap();
        fs::create_dir(dir.path().join("tmp")).unwrap();
        Some(Self(dir))
    }

    fn command(&self, url: &str, flags: &[&str]) -> Command {
        let mut command = isolated_command();
        command.args(["audit", "site", url, "--config", "audit.toml", "-o", "json"]);
        command.args(["--browser-arg=--no-proxy-server", "--browser-arg=--no-sandbox"]);
        command.arg("--browser-arg=--host-resolver-rules=MAP * 127.0.0.1").args(flags);
        command.env("REFRAIN_BROWSER", chromium().unwrap()).env("SHOP_PASSWORD", PASSWORD);
        command.env("TMPDIR", self.0.path().join("tmp")).current_dir(self.0.path());
        command
    }

    /// Runs an audit that must end with `status`, and returns its JSON report.
    async fn run(&self, url: &str, flags: &[&str], status: i32) -> Value {
        let mut command = tokio::process::Command::from(self.command(url, flags));
        let output = command.output().await.unwrap();
        let printed = expect(&output, status);
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        let html =
            fs::read_to_string(self.0.path().join(report["files"]["html"].as_str().unwrap()));
        let html = html.unwrap();
        assert!(html.contains("data:image/jpeg;base64,"));
        for secret in [PASSWORD, COOKIE_VALUE, "s3cr3t", "ada@", "<script"] {
            assert!(!printed.contains(secret) && !html.contains(secret), "{secret}: {printed}");
        }
        if let Some(directory) = std::env::var_os("TEST_WRITE_PICTURES") {
            let name = format!("site-audit-{}.html", report["result"].as_str().unwrap());
            fs::write(std::path::Path::new(&directory).join(name), html).unwrap();
        }
        self.until_browser_is_gone().await;
        assert_eq!(fs::read_dir(self.0.path().join("tmp")).unwrap().count(), 0);
        report
    }

    /// Returns whether any process has one of this auditor's profiles on its command line.
    fn has_browser(&self) -> bool {
        let processes = Command::new("ps").args(["axww", "-o", "args"]).output().unwrap();
        String::from_utf8_lossy(&processes.stdout).contains(self.0.path().to_str().unwrap())
    }

    async fn until_browser_is_gone(&self) {
        eventually("the browser exits", || async { (!self.has_browser()).then_some(()) }).await;
    }
}

/// Returns each finding as `scenario subject purposes initiator [in frame]`.
fn findings(report: &Value) -> Vec<String> {
    let describe = |finding: &Value| {
        let text = |name: &str| finding[name].as_str().unwrap_or_default();
        let purposes = finding["purposes"].as_array().unwrap().iter();
        let purposes: Vec<_> = purposes.map(|purpose| purpose.as_str().unwrap()).collect();
        let frame = finding["frame"].as_str().map(|frame| format!(" in {frame}"));
        let subject = [text("host"), text("cookie")].concat();
        [text("scenario"), &subject, &purposes.join(","), text("initiator")].join(" ")
            + &frame.unwrap_or_default()
    };
    report["findings"].as_array().unwrap().iter().map(describe).collect()
}

#[tokio::test]
async fn each_fault_is_found_and_attributed() {
    let Some(auditor) = Auditor::new(&[OPT_OUT]) else {
        return;
    };
    let faults = [
        Fault::IgnoresGpc,
        Fault::FormLeavesTagsRunning,
        Fault::DelayedTracker,
        Fault::TrackerInFrame,
    ];
    let report = auditor.run(&Shop::start(&faults).await.url(), &QUICK, 3).await;
    let in_frame = "frame.ads.test advertising.targeted video.test/player.js in video.test/embed";
    let expected = [
        "gpc ads.test sale shop.test/tags.js",
        &format!("gpc {in_frame}"),
        "gpc late.ads.test sharing shop.test/late.js",
        "gpc _ad sale ads.test/tag.js",
        "gpc-returning ads.test sale shop.test/tags.js",
        &format!("gpc-returning {in_frame}"),
        "gpc-returning late.ads.test sharing shop.test/late.js",
        "gpc-returning _ad sale ads.test/tag.js",
        "opt-out ads.test sale ads.test/tag.js",
        &format!("opt-out {in_frame}"),
        "opt-out late.ads.test sharing shop.test/late.js",
    ];
    assert_eq!(findings(&report), expected);
    assert_eq!(report["findings"][0]["pages"], json!(["shop.test/"]));
    assert_eq!(report["findings"][8]["pages"], json!(["shop.test/ (after the last step)"]));
    assert_eq!(report["problems"], json!([]));
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn tracker_for_phones_fails_only_the_phone_audit() {
    let Some(auditor) = Auditor::new(&[OPT_OUT]) else {
        return;
    };
    // Without a viewport tag, the phone zooms out, and must still tap the button in the frame.
    let markup = "<script>
        const isPhone = /Android.*Mobile/.test(navigator.userAgent) && screen.width < 500;
        if (isPhone && !document.cookie.includes('opted_out=1')) {
            addEventListener('touchstart', () => fetch('http://late.ads.test:{port}/'));
        }
        </script>";
    let shop = Shop::start(&[Fault::Markup(markup)]).await;
    let desktop = auditor.run(&shop.url(), &QUICK, 0).await;
    assert_eq!(desktop["device"], "desktop");

    let flags = [&QUICK[..], &["--phone"]].concat();
    let phone = auditor.run(&shop.url(), &flags, 3).await;
    let expected = [
        "gpc late.ads.test sharing the page itself",
        "gpc-returning late.ads.test sharing the page itself",
    ];
    assert_eq!(findings(&phone), expected);
    assert_eq!(phone["problems"], json!([]));
    assert_eq!(phone["device"], "phone");
    assert_contains(&phone["files"].to_string(), &["shop.test-phone-"]);
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn missing_banner_is_inconclusive_and_names_its_script() {
    let Some(auditor) = Auditor::new(&[OPT_OUT]) else {
        return;
    };
    let shop = Shop::start(&[Fault::BannerDoesNotLoad]).await;
    let flags = [&QUICK[..4], &["--page-timeout", "6s"]].concat();
    let report = auditor.run(&shop.url(), &flags, 2).await;
    let message = "Step 1 of opt_out failed: `text=Your privacy choices` did not appear. On \
        shop.test/, consent.test/banner.js did not load (HTTP status 404).";
    let expected = json!([{ "scenario": "opt-out", "pages": [], "message": message }]);
    assert_eq!(report["problems"], expected);
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn opt_out_on_one_device_fails_on_the_second() {
    let Some(auditor) = Auditor::new(&[OPT_OUT, SIGN_IN]) else {
        return;
    };
    let shop = Shop::start(&[Fault::OptOutHoldsOnOneDevice]).await;
    let report = auditor.run(&shop.url(), &QUICK, 3).await;
    let expected =
        ["second-device ads.test sale shop.test/tags.js", "second-device _ad sale ads.test/tag.js"];
    assert_eq!(findings(&report), expected);
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn account_that_is_already_opted_out_is_inconclusive() {
    let Some(auditor) = Auditor::new(&[OPT_OUT, SIGN_IN]) else {
        return;
    };
    let shop = Shop::start(&[Fault::OptOutHoldsOnOneDevice]).await;
    shop.state.lock().unwrap().is_account_opted_out = true;
    let report = auditor.run(&shop.url(), &QUICK, 2).await;
    assert_contains(&report["problems"].to_string(), &["account-control", "account_opt_in"]);
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn corrected_site_passes_twenty_times() {
    let Some(auditor) = Auditor::new(&[OPT_OUT, SIGN_IN, OPT_IN]) else {
        return;
    };
    let shop = Shop::start(&[]).await;
    for _ in 0..20 {
        let report = auditor.run(&shop.url(), &QUICK, 0).await;
        assert_eq!(report["scenarios"].as_object().unwrap().len(), 8);
    }
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn ten_pages_pass_with_default_timing() {
    let pages: Vec<_> = (1..10).map(|page| format!("/page{page}")).collect();
    let Some(auditor) = Auditor::new(&[&format!("pages = {pages:?}"), OPT_OUT]) else {
        return;
    };
    let (shop, start) = (Shop::start(&[]).await, Instant::now());
    let report = auditor.run(&shop.url(), &[], 0).await;
    println!("ten pages in four scenarios: {:.0?}", start.elapsed());
    assert_eq!(report["pages"].as_array().unwrap().len(), 10);
    assert_eq!(shop.state.lock().unwrap().requests["shop.test/page9"].len(), 5);
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn workers_sockets_and_closing_beacons_are_recorded() {
    let Some(auditor) = Auditor::new(&[]) else {
        return;
    };
    let names = [
        "worker", "shared", "service", "socket", "closing", "lazy", "scroll", "pane", "bounce",
        "blocked",
    ];
    let hosts = names.map(|name| format!("\"{name}.ads.test\" = ['sale']\n")).concat();
    let inventory = INVENTORY.replace("[cookies]", &(hosts + "[cookies]"));
    fs::write(auditor.0.path().join("shop.test.inventory.toml"), inventory).unwrap();
    let markup = r#"<audio preload src=http://blocked.ads.test:{port}/></audio><script>
        console.log('\ud800'); alert('hello');
        new Worker('/worker.js');
        new SharedWorker(URL.createObjectURL(new Blob(["fetch('http://shared.ads.test:{port}/')"])));
        navigator.serviceWorker.register('/service.js');
        new WebSocket('ws://socket.ads.test:{port}/');
        onpagehide = (event) => event.isTrusted && navigator.sendBeacon('http://closing.ads.test:{port}/');
        onscroll = () => fetch('http://scroll.ads.test:{port}/');
        new Image().src = 'http://video.test:{port}/bounce';
        </script><div style='height: 50px; overflow: auto' onscroll="fetch('http://pane.ads.test:{port}/')">
        <p style='height: 500px'></div><img loading=lazy style='margin-top: 9000px' src=http://lazy.ads.test:{port}/>"#;
    let shop = Shop::start(&[Fault::Markup(markup)]).await;
    let secure = format!("--browser-arg=--unsafely-treat-insecure-origin-as-secure={}", shop.url());
    let report = auditor.run(&shop.url(), &["--watch", "3s", &secure], 3).await;
    let found = findings(&report).join("\n");
    for name in names {
        assert_eq!(found.contains(&format!("gpc {name}.")), name != "blocked", "{name}: {found}");
    }
    assert_contains(
        &found,
        &["worker.ads.test sale shop.test/worker.js", "bounce.ads.test sale video.test/bounce"],
    );
    let requests = &shop.state.lock().unwrap().requests;
    for name in ["worker", "service"] {
        for (path, has_gpc) in [("true", true), ("undefined", false)] {
            let headers = &requests[&format!("{name}.ads.test/{path}")];
            assert!(!headers.contains(&!has_gpc), "{requests:?}");
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn page_that_does_not_load_is_inconclusive() {
    let Some(auditor) =
        Auditor::new(&["pages = ['/missing', '/away', '/busy', '/challenge', '/crash', '/fine']"])
    else {
        return;
    };
    let markup = "<script>if (location.pathname == '/busy') import('http://consent.test:{port}/busy.js')</script>";
    let shop = Shop::start(&[Fault::Markup(markup)]).await;
    let report = auditor.run(&shop.url(), &QUICK, 2).await;
    let problems = report["problems"].to_string();
    assert_contains(
        &problems,
        &[
            "shop.test/challenge",
            "shop.test/crash",
            "HTTP status 404",
            "busy.js did not load (HTTP status 503)",
            "another site, elsewhere.test/",
        ],
    );
    assert!(!problems.contains("/fine"), "{problems}");
    assert!(!shop.state.lock().unwrap().requests.contains_key("elsewhere.test/"));
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn consent_precedes_the_opt_out_and_later_steps_are_recorded() {
    let config = r##"[steps]
        opt_in = [{ click = "#accept" }]
        opt_out = [
            { type = "#email", text = "ada@example.com" },
            { click = "#reject", completes = true },
            { click = "#cart" },
        ]"##;
    let Some(auditor) = Auditor::new(&[config]) else {
        return;
    };
    // The field blocks the page when it is focused, as a slow machine would.
    let markup = r#"<button id=accept onclick="localStorage.on = 1">Accept</button>
        <input id=email onfocus="for (const end = Date.now() + 3500; Date.now() < end; );">
        <button id=reject onclick="navigator.sendBeacon('http://late.ads.test:{port}/', email.value)">No</button>
        <script>localStorage.on && !sessionStorage.off && fetch('http://ads.test:{port}/stored');
        reject.addEventListener('click', () => (sessionStorage.off = document.cookie = 'opted_out=1'))</script>
        <button id=cart onclick="localStorage.on && fetch('http://frame.ads.test:{port}/')">Cart</button>"#;
    let shop = Shop::start(&[Fault::Markup(markup)]).await;
    let report = auditor.run(&shop.url(), &QUICK, 3).await;
    let found = findings(&report).join("\n");
    assert_contains(&found, &["gpc-after-consent ads.test"]);
    let mut all = report["findings"].as_array().unwrap().iter();
    let stored =
        all.find(|finding| finding["scenario"] == "opt-out" && finding["host"] == "ads.test");
    let stored = stored.unwrap_or_else(|| panic!("{report:#}"));
    assert_eq!(stored["pages"][1], "shop.test/", "{report:#}");
    assert_contains(&report["notes"].to_string(), &["two seconds"]);
    assert_contains(&found, &["opt-out late.ads.test", "opt-out frame.ads.test"]);
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn sign_in_without_a_new_page_has_no_grace_period() {
    let Some(auditor) = Auditor::new(&[OPT_OUT, "sign_in = [{ click = '#in' }]"]) else {
        return;
    };
    let markup =
        r#"<button id=in onclick="fetch('http://late.ads.test:{port}/identify')">In</button>"#;
    let shop = Shop::start(&[Fault::Markup(markup)]).await;
    let found = findings(&auditor.run(&shop.url(), &QUICK, 3).await).join("\n");
    assert_contains(&found, &["second-device late.ads.test"]);
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn signal_is_tested_for_returning_and_signed_in_visitors() {
    let Some(auditor) = Auditor::new(&["[steps]", SIGN_IN]) else {
        return;
    };
    let markup = "<script>
        if (document.cookie.includes('session=')) fetch('http://frame.ads.test:{port}/');
        else if (localStorage.ads ??= denied ? '' : 'on') fetch('http://late.ads.test:{port}/');
        </script>";
    let shop = Shop::start(&[Fault::Markup(markup)]).await;
    let expected = [
        "gpc-returning late.ads.test sharing the page itself",
        "account-gpc frame.ads.test advertising.targeted the page itself",
    ];
    assert_eq!(findings(&auditor.run(&shop.url(), &QUICK, 3).await), expected);
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn slow_closing_handlers_and_own_collectors_are_listed() {
    let Some(auditor) = Auditor::new(&[]) else {
        return;
    };
    let markup = "<script>
        const id = localStorage.id ??= 'visitor-f00d';
        const work = () => { for (const end = Date.now() + 900; Date.now() < end; ); };
        fetch('/api/products?page=2');
        new Image().src = '/logo.png?v=3f2a1b9c';
        document.onvisibilitychange = () => {
            work();
            if (document.hidden) new Image().src = '/image?v=' + id;
        };
        onpagehide = (event) => {
            if (!event.isTrusted) return;
            work();
            fetch('/api/last', { method: 'POST', body: id, keepalive: true });
            navigator.sendBeacon('http://m.shop.test:{port}/end');
        };
        </script>";
    let shop = Shop::start(&[Fault::Markup(markup)]).await;
    let report = auditor.run(&shop.url(), &QUICK, 0).await;
    let scenarios = ["control", "gpc", "gpc-returning"];
    let expected = ["m.shop.test/end", "shop.test/api/last", "shop.test/image"]
        .map(|endpoint| json!({ "endpoint": endpoint, "scenarios": scenarios }));
    assert_eq!(report["collectors"], json!(expected));
    assert_contains(&report["limitations"].to_string(), &["servers", "signed-in"]);
}

#[tokio::test]
#[ignore = "slow: .ci/run full site-audit"]
async fn killed_audit_leaves_no_browser() {
    let Some(auditor) = Auditor::new(&[]) else {
        return;
    };
    for signal in [rustix::process::Signal::TERM, rustix::process::Signal::KILL] {
        let shop = Shop::start(&[]).await;
        let mut command = auditor.command(&shop.url(), &["--watch", "5m"]);
        let mut audit = command.stderr(Stdio::null()).spawn().unwrap();
        let is_watching = || shop.state.lock().unwrap().requests.contains_key("ads.test/tag.js");
        eventually("the page loads", || async { is_watching().then_some(()) }).await;
        assert!(auditor.has_browser());
        rustix::process::kill_process(rustix::process::Pid::from_child(&audit), signal).unwrap();
        assert!(!audit.wait().unwrap().success());
        auditor.until_browser_is_gone().await;
    }
}

#[tokio::test]
async fn missing_browser_is_explained_and_reported_across_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start_single(&dir).await;
    let mut command = isolated_command();
    command.args(["audit", "site", "http://shop.test/", "--report", "--endpoint", &node.client]);
    command.args(["--browser", "no-such-browser"]).current_dir(dir.path());
    assert_contains(&expect(&command.output().unwrap(), 1), &["apt install chromium"]);
    node.restart().await;
    node.until_ready().await;
    assert_contains(&expect(&node.run(&["sync", "status"]), 2), &["shop.test", "Inconclusive"]);
    expect(&node.run(&["sync", "remove", "shop.test"]), 0);
    node.restart().await;
    node.until_ready().await;
    expect(&node.run(&["sync", "status"]), 0);
}

/// Audits the running demo's shop, and a copy of it whose tracker has no marker.
pub async fn audit_demo_shop(url: &str) {
    let auditor =
        Auditor::new(&["steps.opt_out = [{ click = '[data-refrain-opt-out]' }]"]).unwrap();
    auditor.run(url, &QUICK, 0).await;

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let copy_url = format!("http://{}", listener.local_addr().unwrap());
    let origin = url.to_owned();
    let copy = Router::new().fallback(async move |request: Request| {
        let body = get_page(&format!("{origin}{}", request.uri().path())).unwrap_or_default();
        Html(body.replace(r#" type="text/plain" data-refrain="sale sharing""#, ""))
    });
    tokio::spawn(axum::serve(listener, copy).into_future());
    let report = auditor.run(&copy_url, &QUICK, 3).await;
    assert_contains(&findings(&report)[0], &["gpc demo_tracker sale,sharing 127.0.0.1/tracker.js"]);
}
