//! Unlink options and previews, unshared links, and linking from a file.

use refrain::node::auth::Permission;
use serde_json::{Value, json};

use super::{
    cli::{command_for, run},
    console::Browser,
    principals::{grant, with_principals},
    resubscription::{BOTH, EMAIL},
    support::Node,
};

/// The namespace `default` with the children `brand` and `sibling`. `owner` manages only `brand`,
/// and `form` can only opt in.
pub struct Family(pub Node);

impl Family {
    pub async fn start() -> Self {
        let users = [("root", None), ("second", None), ("owner", Some(&["brand"][..]))];
        let users = users.map(|(name, scope)| {
            let all = scope.map_or(&Permission::ALL[..], |_| &[Permission::Registry]);
            (name.to_owned(), vec![grant(all, scope, None)])
        });
        let form = ("form".to_owned(), vec![grant(&[Permission::OptIn], None, None)]);
        let family = Self(with_principals(users.into_iter().chain([form])).await);
        for name in ["brand", "sibling"] {
            family.cli(&format!("namespace add {name}")).await;
            family.cli(&format!("namespace configure {name} --parent default")).await;
        }
        family
    }

    pub async fn run(&self, user: &str, line: &str) -> (i32, String, String) {
        run(command_for(&self.0, line).env("REFRAIN_TOKEN", user)).await
    }

    pub async fn json(&self, user: &str, line: &str) -> Value {
        let (status, stdout, stderr) = self.run(user, &format!("{line} -o json")).await;
        assert_eq!(status, 0, "{line}: {stderr}");
        serde_json::from_str(&stdout).unwrap()
    }

    pub async fn cli(&self, line: &str) -> String {
        let (status, stdout, stderr) = self.run("root", line).await;
        assert_eq!(status, 0, "{line}: {stderr}");
        stdout + &stderr
    }

    async fn link_and_opt_out(&self, linked_in: &str, opted_out_in: &[&str]) {
        self.cli(&format!("identifiers link {BOTH} --namespace {linked_in}")).await;
        for name in opted_out_in {
            self.cli(&format!("opt-out {EMAIL} --purpose sale --namespace {name}")).await;
        }
    }
}

#[tokio::test]
async fn options_decide_which_opt_outs_end() {
    let together = "--id account:4711 --together";
    for (second_account, flags, label, ends) in [
        (BOTH, "", "a remaining account identifier would lose", true),
        (BOTH, "--keep-opt-outs", "keeping opt-outs", false),
        ("--id account:4711", together, "together", false),
        // Both accounts use the address, so it is marked as shared and speaks for neither.
        (BOTH, together, "a named account identifier would lose", true),
    ] {
        let family = Family::start().await;
        family.link_and_opt_out("default", &["default"]).await;
        family.cli(&format!("identifiers link {second_account} --id account:2")).await;
        let line = format!("identifiers unlink {EMAIL} {flags}");
        let proposed = family.json("root", line.trim()).await;
        assert_eq!(proposed["unlink_effect"]["stays_linked"], false);
        let listed = family.cli("changes list").await;
        assert!(listed.contains(label), "{listed}");
        let id = proposed["change_id"].as_str().unwrap();
        let (status, _, stderr) = family.run("second", &format!("changes approve {id}")).await;
        assert_eq!(status, 0, "{stderr}");
        assert!(!ends || stderr.contains(label), "{stderr}");
        let check = family.run("root", "check --id account:4711 --purpose sale");
        assert_eq!(check.await.0 == 0, ends, "{second_account}, {flags}");
    }
}

#[tokio::test]
async fn preview_hides_sibling_from_brand_principal() {
    let family = Family::start().await;
    family.link_and_opt_out("brand", &["brand", "sibling"]).await;
    let line = format!("identifiers unlink {EMAIL} --namespace brand");
    let ended = |name| {
        json!({
            "namespace": name, "identifier_type": "account", "named": false, "purposes": ["sale"],
        })
    };
    let effect = &family.json("owner", &line).await["unlink_effect"];
    assert_eq!(effect["ended"], json!([ended("brand")]));
    assert_eq!(effect["omits_namespaces"], true);
    let listed = &family.json("owner", "changes list").await["changes"][0];
    assert_eq!(&listed["unlink_effect"], effect);
    let listed = &family.json("second", "changes list").await["changes"][0];
    assert_eq!(listed["unlink_effect"]["ended"], json!(["default", "brand", "sibling"].map(ended)));
}

#[tokio::test]
async fn preview_reports_link_of_relative() {
    let family = Family::start().await;
    family.link_and_opt_out("brand", &["brand"]).await;
    family.link_and_opt_out("sibling", &[]).await;
    let text = family.cli(&format!("identifiers unlink {EMAIL} --namespace brand")).await;
    assert!(text.contains("No opt-outs would end") && text.contains("in the parent"), "{text}");
}

#[tokio::test]
async fn preview_reports_misspelled_identifier() {
    let family = Family::start().await;
    family.link_and_opt_out("default", &[]).await;
    let text = family.cli(&format!("identifiers unlink {EMAIL} --id account:4171")).await;
    assert!(
        text.contains("account identifier has no links") && !text.contains("email identifier"),
        "{text}"
    );
}

#[tokio::test]
async fn new_phone_country_asks_to_resend_links() {
    let family = Family::start().await;
    let line = "namespace configure brand --phone-country GB";
    assert!(family.cli(line).await.contains("link --file"));
    assert!(!family.cli(line).await.contains("link --file"));
    let line = "namespace configure brand --phone-country US --propose";
    assert!(family.cli(line).await.contains("link --file"));
}

#[tokio::test]
async fn console_shows_effect_to_proposer_and_approver() {
    let family = Family::start().await;
    family.link_and_opt_out("default", &["default"]).await;
    let proposer = Browser::signed_in(&family.0, "root").await;
    let approver = Browser::signed_in(&family.0, "second").await;
    for (extra, text) in
        [("", "No opt-outs would end"), ("&wrong=yes", "would lose its opt-out of sale")]
    {
        let form = format!("who=ada%40example.com&namespace=default&reason=moved{extra}");
        (proposer.post("/console/person/unlink", &form).await).assert_contains(text);
        (approver.get("/console/approvals").await).assert_contains(text);
    }
}

#[tokio::test]
async fn new_child_reports_its_earlier_opt_outs_of_sale_until_they_are_sent_again() {
    const WARNING: &str = "bought has opt-outs of the family purposes";
    let opt_out = |purpose| format!("opt-out {EMAIL} --purpose {purpose} --namespace bought");
    let family = Family::start().await;
    family.cli("namespace add bought").await;
    family.cli(&opt_out("sale")).await;
    family.cli("opt-out --email bob@example.com --purpose marketing --namespace bought").await;
    let text = family.cli("namespace configure bought --parent default").await;
    assert!(text.contains(WARNING), "{text}");
    assert!(family.run("root", "doctor").await.1.contains(WARNING));
    family.cli(&opt_out("sale")).await;
    assert!(!family.run("root", "doctor").await.1.contains(WARNING));
}

#[tokio::test]
async fn file_shares_earlier_links_and_reports_bad_rows() {
    const WARNING: &str = "bought has 2 linked identifiers";
    let family = Family::start().await;
    family.cli("namespace add bought").await;
    family.link_and_opt_out("bought", &[]).await;
    let text = family.cli("namespace configure bought --parent default").await;
    assert!(text.contains(WARNING) && text.contains("IDs overlap"), "{text}");
    assert!(family.run("root", "doctor").await.1.contains(WARNING));
    assert!(text.contains("resend them in the parent"), "{text}");
    let text = family.cli(&format!("identifiers unlink {EMAIL} --namespace bought")).await;
    assert!(text.contains("an unlink in each child"), "{text}");

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("customers.csv");
    let line = format!(
        "identifiers link --namespace bought --column account=number --file {}",
        path.display()
    );
    let good = "email,number,status\nada@example.com,4711.0,subscribed\n";
    std::fs::write(
        &path,
        format!("{good}bob@example.com,,subscribed\nbroken,7,subscribed\ncy@example.com,N/A,\n"),
    )
    .unwrap();
    let (_, stdout, _) = family.run("root", &format!("{line} --dry-run")).await;
    assert!(stdout.contains("would link 1 row"), "{stdout}");
    assert!(family.run("root", "doctor").await.1.contains(WARNING));
    let (status, stdout, stderr) = family.run("root", &line).await;
    assert_eq!(status, 65, "{stderr}");
    assert!(stdout.contains("linked 1 row; 2 with nothing to link; 1 with problems"), "{stdout}");
    assert!(!stderr.contains("line 3:") && stderr.contains("line 4:"), "{stderr}");
    assert!(!family.run("root", "doctor").await.1.contains("not shared"));

    std::fs::write(&path, "email,number,Recipient Email\nada@example.com,4711,bob@example.com\n")
        .unwrap();
    assert!(family.run("root", &line).await.2.contains("gift"));
    let gift = "email,number,ShippingPhone\nada@example.com,4711,+12025550166\n";
    std::fs::write(&path, gift).unwrap();
    assert_eq!(family.run("root", &line).await.0, 65);
    family.cli(&format!("{line} --column ignore=ShippingPhone")).await;

    std::fs::write(&path, good).unwrap();
    assert_eq!(family.json("root", &line).await["linked"], 1);
    assert_ne!(family.run("owner", &line).await.0, 0);
    assert_eq!(family.run("root", &format!("{line} {EMAIL}")).await.0, 64);
}

#[tokio::test]
async fn link_summary_counts_omitted_identifiers_and_joined_accounts() {
    let family = Family::start().await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("customers.csv");
    let rows = [
        "id,email",
        "206,family@example.com",
        "207,family@example.com",
        "guest,ada@example.com",
        "208,noemail@example.com",
        "209,unknown@example.com",
    ];
    std::fs::write(&path, rows.join("\n")).unwrap();
    let line = format!("identifiers link --column account=id --file {}", path.display());
    let summary: Value =
        serde_json::from_str(&family.run("root", &format!("{line} -o json")).await.1).unwrap();
    let counts = ["linked", "joined_accounts", "left_out", "problems"].map(|name| &summary[name]);
    assert_eq!(counts, [2, 1, 3, 0], "{summary}");
    let lines: Vec<_> =
        summary["notes"].as_array().unwrap().iter().map(|note| &note["line"]).collect();
    assert_eq!(lines, [3, 4, 5, 6], "{summary}");
    let (_, stdout, _) = family.run("root", &line).await;
    assert!(stdout.contains("0 with problems; 3 identifiers left out"), "{stdout}");
}

#[tokio::test]
async fn link_fails_if_more_than_a_tenth_of_the_identifiers_is_left_out() {
    let family = Family::start().await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("customers.csv");
    let line = format!("identifiers link --column account=id --file {}", path.display());
    for (guests, expected) in [(0, 0), (2, 0), (3, 65)] {
        let rows = (0..10).map(|n| {
            let id = if n < guests { "guest".to_owned() } else { format!("20{n}") };
            format!("\n{id},customer12{n}@example.com")
        });
        std::fs::write(&path, format!("id,email{}", rows.collect::<String>())).unwrap();
        let (status, stdout, stderr) = family.run("root", &line).await;
        assert!(stdout.contains(&format!("linked {} rows", 10 - guests)), "{stdout}");
        assert_eq!((status, stderr.contains("a tenth")), (expected, expected != 0), "{stderr}");
    }
}

#[tokio::test]
async fn placeholder_notes_do_not_displace_a_problem() {
    let family = Family::start().await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("orders.csv");
    let guests: Vec<_> = (0..105).map(|n| format!("GUEST_USER,buyer{n}@example.com\n")).collect();
    let rows = format!(
        "id,email\n{}guest_7,ada@example.com\n8,bob@\n-1,cy@example.com\n",
        guests.concat()
    );
    std::fs::write(&path, rows).unwrap();
    let line = format!("identifiers link --column account=id --file {} -o json", path.display());
    let (status, output, _) = family.run("root", &line).await;
    let summary: serde_json::Value = serde_json::from_str(&output).unwrap();
    assert_eq!(status, 65);
    assert_eq!([&summary["linked"], &summary["omitted_notes"]], [1, 6], "{summary}");
    assert_eq!(summary["notes"][100]["kind"], "problem");
}

#[tokio::test]
async fn erasure_hints_describe_remaining_data() {
    let family = Family::start().await;
    family
        .cli(&format!("identifiers link {BOTH} --id email:bob@example.com --namespace brand"))
        .await;
    let text = family.cli(&format!("erase {EMAIL} --linked --dry-run")).await;
    assert!(text.contains("2 addresses may belong") && !text.contains("spelling"), "{text}");
    let text = family.cli(&format!("erase {EMAIL} --namespace brand --only-named --yes")).await;
    assert!(
        text.contains("another customer's") && text.contains("name every identifier"),
        "{text}"
    );
}

#[tokio::test]
async fn console_omits_sibling_that_has_only_the_parents_opt_out() {
    let family = Family::start().await;
    family.link_and_opt_out("default", &["default"]).await;
    let browser = Browser::signed_in(&family.0, "root").await;
    let page = browser.post("/console/person", "who=ada%40example.com&namespace=brand");
    page.await.assert_contains("a record in 1 other namespace");
}

#[tokio::test]
async fn approver_of_an_undo_is_warned_about_links() {
    let family = Family::start().await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("list.csv");
    std::fs::write(&path, "email\nada@example.com\n").unwrap();
    let line = format!("import {} --purpose sale", path.display());
    let imported = family.json("root", &line).await;
    family.cli(&format!("import undo {}", imported["import_id"].as_str().unwrap())).await;
    assert!(family.cli("changes list").await.contains("would end too"));
}
