//! Rotation of the keys that sign links.

use refrain::proto::v1::{CreatePageLinkRequest, Decision, SetOptInRequest, StatusRequest};
use tempfile::NamedTempFile;
use test_support::{
    builders::{email, link_request, opt_in},
    http::{get, send},
};

use super::support::{Node, TOKEN_KEY};

const ADA: &str = "ada@example.com";
const OLD: [u8; 32] = [1; 32];
const NEW: [u8; 32] = [2; 32];

fn file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

async fn start(link_keys: &[[u8; 32]], peer_keys: &[[u8; 32]]) -> Node {
    let [link, peer] = [link_keys, peer_keys]
        .map(|keys| file(&keys.iter().map(hex::encode).collect::<Vec<_>>().join("\n")));
    Node::start_with(|config| {
        config.link_key_file = Some(link.path().to_owned());
        config.peer_key_file = Some(peer.path().to_owned());
    })
    .await
}

async fn unsubscribe_link(node: &Node) -> String {
    let request = link_request(ADA, &["sale"]);
    let link = node.preferences().create_link(request).await;
    link.unwrap().into_inner().path
}

/// Returns the number of uses of each key, in the order of the file.
async fn uses(node: &Node, kind: &str) -> Vec<u64> {
    let page = get(node, "/metrics").await.body;
    let prefix = format!("refrain_link_key_uses_total{{kind=\"{kind}\",position=");
    let mut lines: Vec<_> = page.lines().filter(|line| line.starts_with(&prefix)).collect();
    lines.sort_unstable();
    let count = |line: &str| line.rsplit(' ').next().unwrap().parse().unwrap();
    lines.into_iter().map(count).collect()
}

#[tokio::test]
async fn unsubscribe_link_works_until_its_key_is_retired() {
    let sent = unsubscribe_link(&Node::start().await).await;
    let rotated = start(&[NEW, TOKEN_KEY], &[OLD]).await;
    send(&rotated, "POST", &sent, &[], "").await.assert_status(200);
    assert_eq!(rotated.check(ADA, "sale").await.decision(), Decision::Deny);
    assert_eq!(uses(&rotated, "link").await, [0, 1]);

    let retired = start(&[NEW], &[TOKEN_KEY]).await;
    send(&retired, "POST", &sent, &[], "").await.assert_status(404);
    assert_eq!(retired.check(ADA, "sale").await.decision(), Decision::Allow);
    get(&retired, &unsubscribe_link(&rotated).await).await.assert_status(200);
    assert_eq!(uses(&retired, "link").await, [1]);
    assert_eq!(uses(&retired, "peer").await, [0]);
    // A truncated link does not indicate a missing key.
    get(&retired, &sent[..sent.len() - 8]).await.assert_status(404);
    let metrics = get(&retired, "/metrics").await;
    metrics.assert_contains("refrain_links_rejected_total{kind=\"link\"} 1\n");
}

#[tokio::test]
async fn page_and_confirmation_links_work_while_their_peer_key_is_listed() {
    let node = start(&[OLD], &[OLD]).await;
    let request = CreatePageLinkRequest { identifiers: vec![email(ADA)], ..Default::default() };
    let page = node.preferences().create_page_link(request).await.unwrap();
    let request = SetOptInRequest { confirm: true, ..opt_in(ADA, "sale") };
    let pending = node.preferences().set_opt_in(request).await.unwrap();

    let rotated = start(&[OLD], &[NEW, OLD]).await;
    let retired = start(&[OLD], &[NEW]).await;
    for path in [&page.get_ref().path, &pending.get_ref().confirmation_path] {
        get(&rotated, path).await.assert_status(200);
        get(&retired, path).await.assert_status(404);
    }
    assert_eq!(uses(&rotated, "peer").await, [0, 2]);
    assert_eq!(uses(&rotated, "link").await, [0]);
}

#[tokio::test]
async fn status_counts_retired_and_mangled_links_but_not_stray_requests() {
    let retired = unsubscribe_link(&start(&[OLD], &[OLD]).await).await;
    let node = start(&[NEW], &[NEW]).await;
    let valid = unsubscribe_link(&node).await;
    get(&node, &valid).await.assert_status(200);
    for path in [retired.as_str(), &valid[..valid.len() - 8], "/u/robots.txt"] {
        get(&node, path).await.assert_status(404);
    }
    send(&node, "POST", "/u/", &[], "").await.assert_status(404);
    let status = node.cluster().status(StatusRequest {}).await.unwrap();
    let settings = status.into_inner().members.remove(0).settings;
    let counts = settings.iter().find(|setting| setting.name == "rejected unsubscribe links");
    assert_eq!(counts.unwrap().value, "3 of 4");
}

#[tokio::test]
async fn rejected_link_leads_to_the_forms() {
    let sent = unsubscribe_link(&start(&[OLD], &[OLD]).await).await;
    let pages = file("[forms.stop]\npurposes = ['sale']");
    let node = Node::start_with(|config| config.pages = Some(pages.path().to_owned())).await;
    for (method, suffix, href) in [
        ("GET", "", "form/stop?lang=en"),
        ("POST", "?lang=de", "form/stop?lang=de"),
        ("GET", "/a/", "../../form/stop?lang=en"),
    ] {
        let path = format!("{sent}{suffix}");
        let response = send(&node, method, &path, &[("accept", "text/html")], "").await;
        response.assert_status(404);
        response.assert_contains(&format!("href=\"{href}\""));
    }
    get(&node, "/u/form/stop?lang=en").await.assert_status(200);
}

#[tokio::test]
async fn nodes_compare_link_and_peer_keys_in_any_order() {
    let shared_settings = async |link_keys: &[[u8; 32]], peer_keys: &[[u8; 32]]| {
        let node = start(link_keys, peer_keys).await;
        let status = node.cluster().status(StatusRequest {}).await.unwrap();
        let mut settings = status.into_inner().members.remove(0).settings;
        settings.retain(|setting| !setting.own);
        settings
    };
    let both = shared_settings(&[OLD, NEW], &[OLD, NEW]).await;
    assert_eq!(both, shared_settings(&[NEW, OLD], &[NEW, OLD]).await);
    assert_ne!(both, shared_settings(&[OLD], &[OLD, NEW]).await);
    assert_ne!(both, shared_settings(&[OLD, NEW], &[NEW]).await);
}
