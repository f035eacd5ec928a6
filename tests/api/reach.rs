//! Opt-outs that reach other brands, devices and spellings, through the CLI.

use super::{resubscription::EMAIL, unlink::Family};

const UUID: &str = "3f2b8c1e-9d4a-4b7e-8a51-0c6d2e7f9a11";

impl Family {
    async fn denies_sale(&self, who: &str) -> bool {
        let (status, _, stderr) = self.run("root", &format!("check {who} --purpose sale")).await;
        assert!(matches!(status, 0 | 3), "{stderr}");
        status == 3
    }

    async fn choose(&self, command: &str, account: &str) -> String {
        self.cli(&format!("{command} --id account:{account} --purpose sale")).await
    }
}

#[tokio::test]
async fn earlier_opt_outs_spread_when_a_family_gains_a_purpose() {
    let family = Family::start().await;
    family.approve("namespace configure default --family-purposes none --propose").await;
    family.cli(&format!("opt-out {EMAIL} --all --namespace brand")).await;
    let in_sibling = format!("{EMAIL} --namespace sibling");
    assert!(!family.denies_sale(&in_sibling).await);
    let text = family.cli("namespace configure default --family-purposes sale").await;
    assert!(text.contains("background") || family.denies_sale(&in_sibling).await, "{text}");
    let (status, _, stderr) =
        family.run("root", "namespace configure brand --family-purposes sale").await;
    assert!(status != 0 && stderr.contains("only a parent"), "{stderr}");
}

#[tokio::test]
async fn device_is_denied_under_every_spelling() {
    let family = Family::start().await;
    let text = family.cli(&format!("identifiers link {EMAIL} --id device:{UUID}")).await;
    assert!(text.contains("passes nothing back"), "{text}");
    family.cli(&format!("opt-out {EMAIL} --purpose sale")).await;
    let spellings = [UUID.to_uppercase(), format!("{{{UUID}}}")];
    for device in &spellings {
        assert!(family.denies_sale(&format!("--id device:{device}")).await, "{device}");
    }
    let effect = family.approve(&format!("identifiers unlink --id device:{UUID}")).await;
    assert!(effect.contains("device identifier would lose its opt-out of sale"), "{effect}");
    assert!(!effect.contains("has no links"), "{effect}");
    assert!(!family.denies_sale(&format!("--id device:{UUID}")).await);
}

#[tokio::test]
async fn spellings_of_an_id_are_one_account() {
    let family = Family::start().await;
    for (n, (usual, other)) in [
        (UUID, &*UUID.replace('-', "")),
        ("7000000000102", "gid://shopify/Customer/7000000000102"),
        ("0035g00000AbCdE", "0035g00000abcdeaav"),
    ]
    .into_iter()
    .enumerate()
    {
        let address = format!("--email customer{n}@example.com");
        family.cli(&format!("identifiers link {address} --id account:{usual}")).await;
        family.choose("opt-out", other).await;
        assert!(family.denies_sale(&address).await, "{other}");
        family.choose("opt-in --evidence form", usual).await;
        assert!(!family.denies_sale(&format!("--id account:{other}")).await, "{other}");
        family.choose("opt-out", usual).await;
        assert!(family.denies_sale(&format!("--id account:{other}")).await, "{other}");
        family.cli(&format!("erase {address} --linked --yes")).await;
    }
}

#[tokio::test]
async fn leading_zeros_share_opt_outs_but_no_consent_link_or_history() {
    let family = Family::start().await;
    for (one, other) in [("0042", "42"), ("43", "0043"), ("044", "0044")] {
        let address = format!("--email customer{other}@example.com");
        family.cli(&format!("identifiers link {address} --id account:{other}")).await;
        family.choose("opt-out", one).await;
        family.choose("opt-in --evidence form", one).await;
        assert!(!family.denies_sale(&format!("--id account:{one}")).await, "{one}");
        assert!(family.denies_sale(&format!("--id account:{other}")).await, "{other}");
        assert!(!family.denies_sale(&address).await, "{other}");
        let history = family.json("root", &format!("history --id account:{other}")).await;
        assert!(!history.to_string().contains("OPT_IN"), "{history}");
        family.choose("opt-in --evidence form", other).await;
        assert!(!family.denies_sale(&format!("--id account:{other}")).await, "{other}");
    }
}

#[tokio::test]
async fn opt_in_reports_a_device_that_stays_denied() {
    let family = Family::start().await;
    let opt_in = "opt-in --id subscriber:1 --purpose sale --evidence form";
    family.cli("identifiers link --id subscriber:1 --id ctv:tv").await;
    family.cli("opt-out --id subscriber:1 --purpose sale").await;
    let text = family.cli(opt_in).await;
    assert!(!text.contains("still denies") && !family.denies_sale("--id ctv:tv").await, "{text}");
    family.cli("opt-out --id subscriber:1 --id ctv:tv --purpose sale").await;
    let text = family.cli(opt_in).await;
    assert!(family.denies_sale("--id ctv:tv").await);
    assert!(text.contains("still denies sale for a linked identifier or device"), "{text}");
}

#[tokio::test]
async fn erasure_removes_the_events_of_a_zero_padded_account() {
    let family = Family::start().await;
    family.cli(&format!("opt-out {EMAIL} --id account:0088 --purpose analytics")).await;
    let preview = family.cli(&format!("erase {EMAIL} --linked --dry-run")).await;
    let plain = "--email bob@example.com";
    family.cli(&format!("opt-out {plain} --id account:99 --purpose analytics")).await;
    let expected = family.cli(&format!("erase {plain} --linked --dry-run")).await;
    for (line, expected) in preview.lines().zip(expected.lines()) {
        // The deadline depends on the time of the call.
        assert_eq!(line.split(", by ").next(), expected.split(", by ").next());
    }
    assert_eq!(preview.lines().count(), expected.lines().count());

    family.choose("opt-in --evidence form", "77").await;
    family.cli("erase --id account:0077 --yes").await;
    assert!(family.denies_sale("--id account:77").await);
    family.choose("opt-in --evidence form", "77").await;
    assert!(!family.denies_sale("--id account:77").await);
}
