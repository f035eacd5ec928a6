//! Resubscriptions, bounces, placeholders and separations, through the CLI.

use refrain::proto::v1::{CheckRequest, Decision, VerifyStampRequest};
use serde_json::json;
use test_support::builders::{check_request, value};

use super::{
    resubscription::{BOTH, EMAIL},
    stamp::{ADA, stamps},
    unlink::Family,
};

const NEWS: &str = "--purpose marketing.email";
const NUMBER: &str = "--phone +12025550101";

fn as_root<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", "Bearer root".parse().unwrap());
    request
}

impl Family {
    async fn allows(&self, who: &str) -> bool {
        let (status, _, stderr) = self.run("root", &format!("check {who} {NEWS}")).await;
        assert!(stderr.lines().all(|line| line.starts_with("warning")), "{stderr}");
        status == 0
    }

    /// Proposes a change and approves it. Returns what the approver saw.
    pub async fn approve(&self, line: &str) -> String {
        let proposed = self.json("root", line).await;
        let id = proposed["change_id"].as_str().unwrap();
        let (status, _, stderr) = self.run("second", &format!("changes approve {id}")).await;
        assert_eq!(status, 0, "{stderr}");
        stderr
    }

    /// Ada has opted out in her account, and then in again with only her address.
    async fn resubscribed() -> Self {
        let family = Self::start().await;
        family.cli(&format!("opt-in {BOTH} {NEWS} --evidence signup")).await;
        family.cli(&format!("opt-out --id account:4711 {NEWS}")).await;
        family.cli(&format!("opt-in {EMAIL} {NEWS} --evidence form")).await;
        family
    }
}

#[tokio::test]
async fn resubscription_takes_effect_and_reports_remaining_opt_outs() {
    let family = Family::resubscribed().await;
    assert!(family.allows(BOTH).await && !family.allows("--id account:4711").await);
    let again = format!("opt-in {EMAIL} {NEWS} --evidence form");
    let remaining = json!([{ "purpose": "marketing.email", "named": false, "outranked": true }]);
    assert_eq!(family.json("root", &again).await["remaining_opt_outs"], remaining);
    assert_eq!(family.json("form", &again).await.get("remaining_opt_outs"), None);
    let linked = family.cli(&format!("identifiers link {BOTH} {NUMBER}")).await;
    assert!(linked.contains("one of these identifiers alone still denies"), "{linked}");
    let moved = "--id account:4711 --email new@example.com";
    let linked = family.cli(&format!("identifiers link {moved}")).await;
    assert!(linked.contains("If the person has consented since"), "{linked}");
    assert!(!family.allows(moved).await);
    family.cli(&format!("opt-in --id account:4711 {NEWS} --evidence form")).await;
    assert!(family.allows(moved).await);
    family.cli(&format!("opt-out {EMAIL} {NEWS}")).await;
    let linked = family.cli("identifiers link --id account:4711 --email third@example.com").await;
    assert!(linked.contains("An opt-out still denies marketing.email"), "{linked}");
}

#[tokio::test]
async fn verified_stamp_lets_the_address_decide() {
    let family = Family::resubscribed().await;
    let mut check = CheckRequest { want_stamp: true, ..check_request(ADA, "marketing.email") };
    check.identifiers.push(value("account", "4711"));
    let mut stamp = String::new();
    // The node's signing key may not be ready for the first checks.
    for _ in 0..100 {
        if stamp.is_empty() {
            let response = family.0.decisions().check(as_root(check.clone())).await;
            stamp = response.unwrap().into_inner().stamp;
        }
    }
    let request =
        VerifyStampRequest { stamp, purpose: check.purpose, ..VerifyStampRequest::default() };
    let verified = stamps(&family.0.channel).verify(as_root(request)).await.unwrap();
    assert_eq!(verified.get_ref().decision(), Decision::Allow);
}

#[tokio::test]
async fn deciding_type_needs_approval_unless_it_is_none() {
    let family = Family::resubscribed().await;
    family.cli("purpose put marketing.email --deciding-type none").await;
    assert!(!family.allows(BOTH).await);
    let line = "purpose put marketing.email --deciding-type email";
    let (status, _, stderr) = family.run("root", line).await;
    assert!(status != 0 && stderr.contains("approval"), "{stderr}");
    family.approve(&format!("{line} --propose")).await;
    family.cli("purpose put marketing.email --description News").await;
    assert!(family.allows(BOTH).await);
}

#[tokio::test]
async fn imported_bounce_stays_with_its_address() {
    let family = Family::start().await;
    let dir = tempfile::tempdir().unwrap();
    let list = dir.path().join("suppressions.csv");
    let rows = "ada@example.com,1,bounced\nbob@example.com,2,unsubscribed\n";
    std::fs::write(&list, format!("email,account,status\n{rows}")).unwrap();
    family.cli("identifiers link --email ada@example.com --id account:1").await;
    let imported = family
        .json("root", &format!("import {} {NEWS} --column account=account", list.display()))
        .await;
    assert_eq!((&imported["changed"], &imported["bounces"]), (&json!(2), &json!(1)));
    assert!(
        !family.allows(EMAIL).await && !family.allows(&format!("{EMAIL} --namespace brand")).await
    );
    assert!(family.allows("--id account:1").await && !family.allows("--id account:2").await);
    for view in ["preferences", "history"] {
        assert!(family.cli(&format!("{view} {EMAIL}")).await.contains("BOUNCE"));
    }
    let unmarked = dir.path().join("hard_bounces.csv");
    std::fs::write(&unmarked, "email\ncarol@example.com\n").unwrap();
    let (_, text, stderr) =
        family.run("root", &format!("import {} {NEWS}", unmarked.display())).await;
    assert!((text + &stderr).contains("--bounces"));
}

#[tokio::test]
async fn placeholder_is_not_linked_and_causes_a_warning() {
    let family = Family::start().await;
    let effect = family.approve("identifiers mark placeholder --email none@example.com").await;
    assert!(effect.contains("Other checks that name it would still be denied"), "{effect}");
    for address in ["none@example.com", "noemail@example.com"] {
        for account in 1..=2 {
            let line = format!("identifiers link --email {address} --id account:{account}");
            let text = family.cli(&format!("{line} --namespace brand")).await;
            assert!(text.contains("never linked") && text.contains("warning"), "{text}");
        }
    }
    family.cli(&format!("opt-out --id account:1 {NEWS} --namespace brand")).await;
    assert!(family.allows("--id account:2 --namespace brand").await);
}

#[tokio::test]
async fn unlink_of_an_old_address_keeps_its_resubscription() {
    let family = Family::start().await;
    family.cli(&format!("opt-out {BOTH} {NEWS}")).await;
    let linked = family.cli(&format!("identifiers link {EMAIL} --email new@example.com")).await;
    assert!(linked.contains("If the person has consented since"), "{linked}");
    family.cli(&format!("opt-in {BOTH} {NEWS} --evidence form")).await;
    let linked = family.cli(&format!("identifiers link {EMAIL} --email next@example.com")).await;
    assert!(!linked.contains("still denies"), "{linked}");
    let effect = family.approve(&format!("identifiers unlink {EMAIL}")).await;
    assert!(!effect.contains("First record that consent"), "{effect}");
    assert!(family.allows("--email next@example.com").await);
}

#[tokio::test]
async fn unlink_of_an_account_warns_about_its_resubscription() {
    let family = Family::start().await;
    family.cli(&format!("opt-out {BOTH} {NEWS}")).await;
    family.cli(&format!("opt-in --id account:4711 {NEWS} --evidence form")).await;
    assert!(family.allows(EMAIL).await);
    let effect = family.approve("identifiers unlink --id account:4711").await;
    assert!(effect.contains("First record that consent for the linked identifier"), "{effect}");
    assert!(!family.allows(EMAIL).await);
}

#[tokio::test]
async fn separation_advises_to_mark_a_shared_number() {
    let family = Family::start().await;
    let bob = format!("--email bob@example.com {NUMBER}");
    family.cli(&format!("identifiers link {bob}")).await;
    family.cli(&format!("opt-out {BOTH} {NUMBER} {NEWS}")).await;
    assert!(!family.allows(&bob).await);
    let effect = family.approve(&format!("identifiers unlink {BOTH} --together")).await;
    assert!(effect.contains("refrain identifiers mark shared"), "{effect}");
    assert!(family.allows(&bob).await && !family.allows(BOTH).await);
}

#[tokio::test]
async fn separation_in_the_parent_lasts_in_the_brands() {
    let family = Family::start().await;
    let home = "--email home@example.com";
    let ada = format!("{BOTH} {home} --namespace brand");
    let bob = format!("--email bob@example.com --id account:2 {home} --namespace sibling");
    let order = async || {
        family.cli(&format!("identifiers link {ada}")).await;
        family.cli(&format!("identifiers link {bob}")).await
    };
    order().await;
    family.cli(&format!("opt-out {EMAIL} {NEWS}")).await;
    assert!(!family.allows(&bob).await);
    let effect = family.approve(&format!("identifiers unlink {BOTH} --together")).await;
    assert!(effect.contains("The email identifier that connected"), "{effect}");
    assert!(order().await.contains("marked as shared"));
    assert!(family.allows(&bob).await && !family.allows(&ada).await);
    family.approve(&format!("identifiers mark personal {home}")).await;
    order().await;
    assert!(!family.allows(&bob).await);
}

#[tokio::test]
async fn pending_resubscription_is_listed() {
    let family = Family::start().await;
    family.cli(&format!("opt-out {EMAIL} {NEWS}")).await;
    family.cli(&format!("opt-in {EMAIL} {NEWS} --evidence form --confirm")).await;
    let preferences = family.cli(&format!("preferences {EMAIL}")).await;
    assert!(
        preferences.contains("UNCONFIRMED") && preferences.contains("OPT_OUT"),
        "{preferences}"
    );
    assert!(family.cli(&format!("history {EMAIL}")).await.contains("PENDING_OPT_IN"));
}

#[tokio::test]
async fn hints_complete_a_removal_from_a_list() {
    let family = Family::start().await;
    let dir = tempfile::tempdir().unwrap();
    let list = dir.path().join("old.csv");
    std::fs::write(&list, "email,phone\nada@example.com,+12025550101\n").unwrap();
    family.cli(&format!("import {} --list old --purpose marketing", list.display())).await;
    let remove = format!("opt-in --list old --evidence form {EMAIL}");
    let (_, _, stderr) = family.run("root", &format!("{remove} {NEWS}")).await;
    assert!(stderr.contains("for exactly these purposes"), "{stderr}");
    let partial = family.cli(&format!("{remove} --purpose marketing")).await;
    assert!(partial.contains("remove those from the list too"), "{partial}");
    let complete = family.cli(&format!("{remove} {NUMBER} --purpose marketing")).await;
    assert!(!complete.contains("from the list too") && family.allows(EMAIL).await, "{complete}");
}

#[tokio::test]
async fn explanation_mentions_that_an_erased_number_may_be_shared() {
    let family = Family::start().await;
    family.cli(&format!("erase {NUMBER} --yes")).await;
    let (_, text, _) =
        family.run("root", &format!("check --explain {EMAIL} {NUMBER} {NEWS}")).await;
    assert!(text.contains("even if the erasure was for someone else who used it"), "{text}");
}

#[tokio::test]
async fn opt_out_with_date_cancels_consent_of_same_day() {
    let family = Family::start().await;
    family
        .cli(&format!("opt-in {EMAIL} {NEWS} --evidence form --said-at 2025-03-05T18:00:00Z"))
        .await;
    let earlier = format!("opt-out {EMAIL} {NEWS} --said-at 2025-03-04");
    assert_eq!(
        family.json("root", &earlier).await["outranked_purposes"],
        json!(["marketing.email"])
    );
    assert!(family.allows(EMAIL).await);
    let same_day = format!("opt-out {EMAIL} {NEWS} --said-at 2025-03-05");
    assert_eq!(family.json("root", &same_day).await.get("outranked_purposes"), None);
    assert!(!family.allows(EMAIL).await);
}
