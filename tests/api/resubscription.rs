//! Linked identifiers that still deny after an opt-in, in the console and the preference center.

use refrain::node::auth::Permission::{self, Check, OptIn, OptOut};
use serde_json::Value;
use test_support::http::{Response, send};

use super::{
    cli::{command_for, run},
    console::Browser,
    preference_center::position,
    principals::{grant, with_principals},
    support::Node,
};

pub const EMAIL: &str = "--email ada@example.com";
pub const BOTH: &str = "--email ada@example.com --id account:4711";
const HINT: &str = "may still be off";

/// A node with the namespaces `company` and `brand`, and a `clerk` without `audit`.
pub struct Shop {
    pub node: Node,
    namespace: &'static str,
}

impl Shop {
    pub async fn start(namespace: &'static str) -> Self {
        let root = vec![grant(&Permission::ALL, None, None)];
        let clerk = vec![grant(&[Check, OptIn, OptOut], None, None)];
        let principals = [("root", root.clone()), ("second", root), ("clerk", clerk)];
        let node = with_principals(principals.map(|(name, all)| (name.to_owned(), all))).await;
        let shop = Self { node, namespace };
        shop.cli("namespace add company").await;
        shop.cli("namespace add brand").await;
        shop.cli("namespace configure brand --parent company").await;
        shop
    }

    async fn run_as(&self, user: &str, arguments: &str) -> (i32, String, String) {
        let mut command = command_for(&self.node, arguments);
        run(command.envs([("REFRAIN_TOKEN", user), ("REFRAIN_NAMESPACE", self.namespace)])).await
    }

    pub async fn cli(&self, arguments: &str) -> String {
        let (status, stdout, stderr) = self.run_as("root", arguments).await;
        assert_eq!(status, 0, "{arguments}: {stderr}");
        stdout
    }

    pub async fn field(&self, arguments: &str, name: &str) -> String {
        let output = self.cli(&format!("{arguments} -o json")).await;
        let json: Value = serde_json::from_str(&output).unwrap();
        json[name].as_str().expect(&output).to_owned()
    }

    pub async fn unlink_account(&self) {
        let id = self.field("identifiers unlink --id account:4711", "change_id").await;
        let (status, _, stderr) = self.run_as("second", &format!("changes approve {id}")).await;
        assert_eq!(status, 0, "{stderr}");
    }

    /// Opts out by subject token, so the request lacks the brand's token.
    pub async fn unsubscribe_in_company(&self) {
        let path = self.field(&format!("page-link {EMAIL} --namespace company"), "path").await;
        (Browser::new(&self.node).post(&path, "off=sale").await).assert_status(200);
    }

    pub async fn post(&self, user: &str, action: &str, form: &str) -> Response {
        let form = format!("who=ada%40example.com&namespace={}&{form}", self.namespace);
        let browser = Browser::signed_in(&self.node, user).await;
        browser.post(&format!("/console/person{action}"), &form).await
    }

    async fn consent_form(&self, purpose: &str) -> String {
        let page = self.post("root", "", "").await;
        let fields = ["last_revision", "seen", "shown_at"].map(|name| input(&page, name));
        format!("purpose={purpose}&statement=asked&{}", fields.join("&"))
    }

    pub async fn opt_in(&self, purpose: &str, extra: &str) -> Response {
        let form = format!("{}&{extra}", self.consent_form(purpose).await);
        let page = self.post("root", "/opt-in", &form).await;
        page.assert_status(200);
        page
    }

    async fn resubscribe(&self) -> Response {
        self.cli(&format!("opt-out {BOTH} --purpose sale")).await;
        self.opt_in("sale", "").await
    }

    pub async fn allows(&self, subject: &str) -> bool {
        let check = format!("check {subject} --purpose sale");
        self.run_as("root", &check).await.0 == 0
    }

    async fn center(&self, subject: &str, language: &str) -> String {
        let path = self.field(&format!("page-link {subject}"), "path").await;
        let path = format!("{path}?lang={language}");
        let page = send(&self.node, "GET", &path, &[("accept", "text/html")], "").await;
        page.assert_status(200);
        page.body
    }
}

/// Returns an input of the page as `name=value`.
fn input(page: &Response, name: &str) -> String {
    let (_, rest) = page.body.split_once(&format!("name=\"{name}\" value=\"")).expect(name);
    format!("{name}={}", rest.split('"').next().unwrap())
}

#[tokio::test]
async fn opt_in_includes_only_selected_identifiers() {
    let (shop, phone) = (Shop::start("default").await, "--phone +12025550123");
    shop.cli(&format!("opt-out {BOTH} {phone} --purpose sale")).await;
    let page = shop.opt_in("sale", "").await;
    page.assert_contains("Denied for a linked account ID");
    assert!(!page.body.contains("No opt-outs") && !shop.allows(BOTH).await);
    let page = shop.opt_in("sale", &input(&page, "linked:account")).await;
    page.assert_contains("Denied for a linked phone number");
    assert!(shop.allows(BOTH).await && !shop.allows(phone).await);
    let page = shop.opt_in("sale", &input(&page, "linked:phone")).await;
    page.assert_contains("No opt-outs");
    assert!(shop.allows(phone).await && !shop.center(EMAIL, "en").await.contains(HINT));
}

#[tokio::test]
async fn no_hint_for_opt_out_of_another_user_of_the_number() {
    let (shop, phone) = (Shop::start("default").await, "--phone +12025550123");
    shop.cli(&format!("opt-in {EMAIL} {phone} --purpose sale --evidence form")).await;
    shop.cli(&format!("opt-out --email bob@example.com {phone} --purpose sale")).await;
    assert!(!shop.allows(phone).await && !shop.center(EMAIL, "en").await.contains(HINT));
}

#[tokio::test]
async fn preference_center_hints_in_every_language() {
    let shop = Shop::start("default").await;
    shop.resubscribe().await;
    for (language, hint) in [
        ("en", HINT),
        ("de", "noch ausgeschaltet"),
        ("es", "seguir desactivado"),
        ("fr", "rester désactivé"),
    ] {
        assert_eq!(shop.center(EMAIL, language).await.matches(hint).count(), 1);
    }
    assert_eq!(position(&shop.center(BOTH, "en").await, "sale"), "both");
}

#[tokio::test]
async fn preference_center_shows_a_resubscription_after_a_change_of_address() {
    let shop = Shop::start("default").await;
    shop.cli(&format!("opt-out {BOTH} --purpose marketing.email")).await;
    shop.cli(&format!("opt-in {EMAIL} --purpose marketing.email --evidence form")).await;
    let page = shop.center(BOTH, "en").await;
    assert!(page.contains(r#"name="off" value="marketing.email""#), "{page}");
    assert!(page.contains(r#"name="on" value="marketing.email""#), "{page}");
    assert!(!page.contains(r#"name="on" value="marketing""#), "{page}");
    shop.cli(&format!("opt-in {BOTH} --purpose marketing.email --evidence form")).await;
    let moved = "--email new@example.com --id account:4711";
    shop.cli(&format!("identifiers link {moved}")).await;
    for subject in [moved, "--email new@example.com"] {
        let page = shop.center(subject, "en").await;
        assert!(page.contains(r#"name="off" value="marketing.email""#), "{subject}: {page}");
        assert!(!page.contains(r#"name="on" value="marketing"#), "{subject}: {page}");
        assert!(!page.contains(HINT), "{subject}: {page}");
    }
    shop.cli("purpose put marketing.email --default-in EU=deny").await;
    let page = shop.center(moved, "en").await;
    assert_eq!(position(&page, "marketing.email"), "both");
}

#[tokio::test]
async fn no_hint_if_the_address_has_the_last_word() {
    let shop = Shop::start("default").await;
    shop.cli(&format!("opt-out {BOTH} --purpose marketing.email")).await;
    let page = shop.opt_in("marketing.email", "").await;
    assert!(!page.body.contains("Denied for a linked"));
    assert!(!shop.center(EMAIL, "en").await.contains(HINT));
    let of_account = shop.center("--id account:4711", "en").await;
    assert_eq!(position(&of_account, "marketing.email"), "both");
}

#[tokio::test]
async fn preference_center_shows_a_veto_as_off() {
    let (shop, hint) = (Shop::start("default").await, "Your organization");
    let id = shop
        .field("namespace configure default --group-types workspace --propose", "change_id")
        .await;
    let (status, _, stderr) = shop.run_as("second", &format!("changes approve {id}")).await;
    assert_eq!(status, 0, "{stderr}");
    let (group, member) = ("--id workspace:7", &format!("{EMAIL} --id workspace:7"));
    shop.cli(&format!("opt-out {group} --purpose sale")).await;
    shop.cli(&format!("opt-in {member} --purpose sale --evidence form")).await;
    shop.cli(&format!("opt-out {member} --purpose sharing")).await;
    let page = shop.center(member, "en").await;
    assert_eq!((position(&page, "sale"), position(&page, "sharing")), ("off", "off"));
    assert_eq!(page.matches(hint).count(), 1);
    assert!(!shop.center(group, "en").await.contains(hint));
}

#[tokio::test]
async fn child_shows_and_revokes_opt_out_of_parent() {
    let shop = Shop::start("brand").await;
    shop.cli(&format!("identifiers link {BOTH}")).await;
    shop.unsubscribe_in_company().await;
    shop.cli("opt-out --id account:4711 --purpose sale --namespace company").await;
    let page = shop.opt_in("sale", "linked:account=").await;
    page.assert_contains("Denied for a linked account ID");
    assert!(!shop.allows(BOTH).await && shop.center(EMAIL, "en").await.contains(HINT));
    let typo = shop.consent_form("sale").await + "&linked:account=4712";
    (shop.post("root", "/opt-in", &typo).await).assert_contains("not linked to this person");
    (shop.opt_in("sale", "linked:account=4711").await).assert_contains("No opt-outs");
    assert!(shop.allows(BOTH).await);
}

#[tokio::test]
async fn linked_identifiers_require_audit() {
    let shop = Shop::start("default").await;
    shop.resubscribe().await;
    let page = shop.post("clerk", "", "").await;
    page.assert_contains("can still be denied");
    assert!(!page.body.contains("linked account") && !page.body.contains("linked:"));
    let form = shop.consent_form("sale").await + "&linked:account=4711";
    (shop.post("clerk", "/opt-in", &form).await).assert_status(403);
}

#[tokio::test]
async fn console_finds_a_connected_tv_id() {
    let shop = Shop::start("default").await;
    let browser = Browser::signed_in(&shop.node, "root").await;
    let page = browser.post("/console/person", "who=ctv%3Aabc123").await;
    page.assert_contains("No record for this connected TV ID");
    shop.cli("opt-out --id ctv:abc123 --purpose sale").await;
    for form in ["who=abc123&type=ctv", "who=ctv%3Aabc123"] {
        let page = browser.post("/console/person", form).await;
        page.assert_contains("abc123 <small>Connected TV ID</small>");
        assert!(!page.body.contains("No record for"), "{form}");
    }
}

#[tokio::test]
async fn stale_form_neither_revokes_nor_links_again() {
    let shop = Shop::start("default").await;
    let account = input(&shop.resubscribe().await, "linked:account");
    let form = format!("{}&{account}", shop.consent_form("sale").await);
    shop.cli("opt-out --id account:4711 --purpose analytics").await;
    assert_ne!(shop.post("root", "/opt-in", &form).await.status, 200);
    shop.unlink_account().await;
    (shop.post("root", "/opt-in", &form).await).assert_contains("not linked to this person");
    assert!(!shop.allows(BOTH).await);
}

#[tokio::test]
async fn child_includes_identifier_that_only_a_sibling_knows() {
    let shop = Shop::start("brand").await;
    shop.cli("namespace add outlet").await;
    shop.cli("namespace configure outlet --parent company").await;
    shop.cli(&format!("opt-out {BOTH} --purpose sale --namespace outlet")).await;
    let page = shop.opt_in("sale", "").await;
    page.assert_contains("Denied for a linked account ID");
    assert!(!page.body.contains("another identifier (") && !shop.allows(BOTH).await);
    shop.opt_in("sale", &input(&page, "linked:account")).await;
    assert!(shop.allows(BOTH).await);
}

#[tokio::test]
async fn only_parent_hints_that_opt_in_skips_brands() {
    for (namespace, is_parent) in [("company", true), ("brand", false)] {
        let (shop, hint) = (Shop::start(namespace).await, "of our brands");
        shop.cli(&format!("opt-out {EMAIL} --purpose sale")).await;
        assert!(!shop.center(EMAIL, "en").await.contains(hint));
        let page = shop.opt_in("sale", "").await.body;
        assert_eq!(page.contains("no consent in child namespaces"), is_parent);
        assert_eq!(shop.center(EMAIL, "en").await.contains(hint), is_parent);
        let in_brand = format!("{EMAIL} --namespace brand");
        assert!(shop.allows(&in_brand).await);
        let history = shop.cli(&format!("history {EMAIL} --namespace brand")).await;
        assert_eq!(history.contains("(from a related namespace)"), is_parent);
        shop.cli(&format!("opt-out {in_brand} --purpose sale")).await;
        shop.opt_in("sale", "").await;
        assert_eq!(shop.allows(&in_brand).await, !is_parent);
        shop.resubscribe().await;
        let page = shop.center(EMAIL, "en").await;
        assert!(page.contains(HINT));
        assert_eq!(page.contains(hint), is_parent);
    }
}
