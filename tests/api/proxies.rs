//! Who may ask for a proxy, and that no error looks like a yes.

use refrain::node::admission::Permission::{Check, Watch};

use super::{
    http::ask,
    principals::{entry, grant},
    support::Node,
};

#[tokio::test]
async fn only_the_principal_of_a_rule_gets_a_yes_whatever_the_visitor_sends() {
    let rules = tempfile::NamedTempFile::new().unwrap();
    let rule = "[shop]\nprincipal = 'proxy'\npurpose = 'header:X-For'\nperson.account = 'cookie:id'\nallow_anonymous = true";
    std::fs::write(&rules, rule).unwrap();
    let node = Node::start_with(|config| {
        config.proxies = Some(rules.path().to_owned());
        for (name, permission) in [("proxy", Check), ("other", Check), ("watcher", Watch)] {
            config
                .principals
                .add(entry(name, vec![grant(&[permission], None, None)]))
                .unwrap();
        }
    })
    .await;
    let sale = "Cookie: id=7\r\nX-For: sale\r\n";
    for (rule, token, more, code) in [
        ("shop", "proxy", sale, 200),
        ("shop", "proxy", "", 200),
        ("shop", "proxy", "Cookie: id=7\r\n", 403),
        ("shop", "proxy", "Cookie: id=7\r\nX-For: profiling\r\n", 403),
        ("shop", "other", sale, 403),
        ("shop", "watcher", sale, 403),
        ("shop", "guessed", sale, 401),
        ("shpo", "proxy", sale, 403),
        ("shop/", "proxy", sale, 404),
    ] {
        let visitor = "Authorization: Bearer proxy\r\nContent-Type: application/grpc\r\nAccept: text/event-stream\r\n";
        let headers = format!("Refrain-Authorization: Bearer {token}\r\n{visitor}{more}");
        let answer = ask(&node, "GET", &format!("/authorize/{rule}"), &headers, b"").await;
        assert_eq!(answer.code, code, "{rule} {token} {more}: {}", answer.body);
    }
}
