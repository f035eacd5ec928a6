//! Browser tests of the console and the preference center, driven by the scripts in
//! `tests/browser`.

use std::{
    ffi::OsString,
    io::{BufRead as _, BufReader},
    net::TcpListener,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use refrain::node::auth::Permission;
use test_support::{
    Node, binary, eventually, expect, principal, python::python, root, skip, token_key,
};

/// Returns the browser named by `TEST_CHROMIUM` (default `chromium`), if it can be run.
pub fn chromium() -> Option<OsString> {
    let named = std::env::var_os("TEST_CHROMIUM").unwrap_or_else(|| "chromium".into());
    let found = Command::new(&named).arg("--version").output();
    if !found.is_ok_and(|output| output.status.success()) {
        skip("browser", "`chromium` is not installed");
        return None;
    }
    Some(named)
}

/// Returns a Python interpreter with Playwright, if there is a browser.
fn browser_python() -> Option<PathBuf> {
    chromium()?;
    python("import jwt, cryptography, playwright, axe_playwright_python")
}

/// Returns the command that runs a script. `tests/browser/browser.py` describes the arguments.
fn script_command(python: &Path, script: &str, url: &str, pid: u32, dir: &Path) -> Command {
    let mut command = Command::new(python);
    command.arg("-B").arg(root().join("tests/browser").join(script));
    command.arg(url).arg(pid.to_string()).arg(dir);
    command.args(std::env::var_os("TEST_WRITE_PICTURES"));
    command
}

fn assert_passes(command: &mut Command, log: impl FnOnce() -> String) {
    let output = command.output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(output.status.success(), "{printed}\nlog:\n{}", log());
    println!("{printed}");
}

#[tokio::test]
async fn console_lookup_opt_out_and_receipt_work() {
    browse(&["console.py"]).await;
}

#[tokio::test]
async fn console_sso_works_in_browser() {
    browse(&["sign_on.py"]).await;
}

#[tokio::test]
async fn preference_center_shows_and_changes_preferences() {
    browse(&["people.py"]).await;
}

#[tokio::test]
async fn opt_out_stops_trackers() {
    browse(&["trackers.py"]).await;
}

#[tokio::test]
async fn script_works_with_checkouts_tag_managers_and_page_swaps() {
    browse(&["tracker_sites.py"]).await;
}

#[tokio::test]
async fn banner_answers_are_recorded() {
    browse(&["tracker_banners.py"]).await;
}

#[tokio::test]
async fn script_agrees_with_node_and_follows_latest_choice() {
    browse(&["tracker_properties.py"]).await;
}

#[tokio::test]
async fn officer_gets_answers_reports_and_signed_documents() {
    browse(&["officer_setup.py", "officer.py"]).await;
}

/// A running `refrain demo`, which stops its nodes when it is dropped.
struct Demo(Child);

impl Drop for Demo {
    fn drop(&mut self) {
        let pid = rustix::process::Pid::from_child(&self.0);
        let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn demo_has_something_to_show_on_every_page() {
    let Some(python) = browser_python() else {
        return;
    };
    let mut command = Command::new(binary());
    let mut demo = Demo(command.arg("demo").stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(demo.0.stdout.take().unwrap()).lines();
    let printed = lines.by_ref().map(Result::unwrap);
    let printed: Vec<_> = printed.take_while(|line| !line.starts_with("Ctrl-C")).collect();
    let log = printed.join("\n");
    let url = log.split_whitespace().find_map(|word| word.strip_suffix("/console"));
    let dir = tempfile::tempdir().unwrap();
    let mut browser = script_command(&python, "demo.py", url.expect(&log), demo.0.id(), dir.path());
    let shop = printed.iter().skip_while(|line| !line.contains("tracker"));
    let shop = shop.map(|line| line.trim()).nth(1).expect(&log);
    assert_passes(browser.env("SHOP", shop), || log.clone());
    super::site_audit::audit_demo_shop(shop).await;
}

/// Writes the example `pages.toml` with its optional settings, and returns its path.
/// The shop and mailer URLs point at `company`.
fn pages(dir: &Path, company: &TcpListener) -> String {
    let company = format!("http://{}", company.local_addr().unwrap());
    let mut pages = include_str!("../../deploy/pages.toml")
        .replace("https://mailer.example.com", &company)
        .replacen("https://shop.example.com", &company, 1);
    let optional = "[published] outlet logo public_url [brands.outlet] name [mailer] url secret_file \
        [texts.en] choices_title [titles.en] [purposes.de] \"marketing.email\"";
    for start in optional.split(' ') {
        let end = if start.starts_with('[') { "" } else { " =" };
        pages = pages.replace(&format!("\n# {start}{end}"), &format!("\n{start}{end}"));
    }
    let logo = "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 2 2'><circle cx='1' cy='1' \
         r='1' fill='teal'/></svg>";
    for (name, text) in
        [("pages.toml", &*pages), ("logo.svg", logo), ("mailer.secret", &"abcd".repeat(8))]
    {
        std::fs::write(dir.join(name), text).unwrap();
    }
    dir.join("pages.toml").display().to_string()
}

/// Runs the scripts against one node, which is restarted after each script except the last.
async fn browse(scripts: &[&str]) {
    let Some(python) = browser_python() else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let settings = dir.path().join("refrain.toml");
    let principals = [
        principal("ida", &Permission::ALL),
        principal("ole", &Permission::ALL),
        principal("guest", &[Permission::Check]),
    ];
    std::fs::write(&settings, principals.concat()).unwrap();
    let key = token_key(dir.path());
    let settings = settings.to_str().unwrap();
    let company = TcpListener::bind("127.0.0.1:0").unwrap();
    let pages = pages(dir.path(), &company);
    let mut node =
        Node::start(&dir.path().join("node"), &key, &["--config", settings, "--pages", &pages])
            .await;
    let keys = dir.path().join("keys");
    for (index, script) in scripts.iter().enumerate() {
        if index > 0 {
            assert!(node.terminate().await.success());
            node.restart().await;
        }
        eventually("the node serves", || {
            let serves = node.run(&["health"]).status.success();
            async move { serves.then_some(()) }
        })
        .await;
        std::fs::write(&keys, expect(&node.run(&["journal", "keys"]), 0)).unwrap();
        let url = format!("http://{}", node.client);
        let pid = node.pid().unwrap().as_raw_nonzero().get().unsigned_abs();
        let mut browser = script_command(&python, script, &url, pid, dir.path());
        browser.stdin(OwnedFd::from(company.try_clone().unwrap()));
        assert_passes(&mut browser, || node.log());
    }
    assert!(!node.log().contains("@example.com"), "{}", node.log());

    // The files that the browser downloaded can be verified offline.
    let mut downloads = Vec::new();
    if !scripts[0].starts_with("tracker") {
        downloads.push(("receipt.json", "opted out of *"));
    }
    if scripts.contains(&"officer.py") {
        downloads
            .extend(["confirmation.html", "dossier.html"].map(|name| (name, "ada@example.com")));
    }
    for (name, expected) in downloads {
        let file = dir.path().join(name);
        let (file, keys) = (file.to_str().unwrap(), keys.to_str().unwrap());
        let proven = expect(&node.run(&["verify", file, "--keys", keys]), 0);
        assert!(proven.contains(expected), "{proven}");
    }
}
