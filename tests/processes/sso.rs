//! Console SSO against a mock OIDC provider that reproduces the requirements of Okta, Entra ID and
//! Dex.

use std::{collections::BTreeMap, fs};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use reqwest::{Method, header, redirect::Policy};
use serde_json::json;
use tempfile::TempDir;
use test_support::{
    Node, assert_contains, eventually, http_client,
    issuer::{MockIssuer, Options, REDIRECT_URI, SUBJECT, group},
    token_key,
};

/// A simulated browser with a cookie jar, along with the node and the OIDC provider under test.
struct Browser {
    provider: MockIssuer,
    node: Node,
    cookies: BTreeMap<String, String>,
    _directory: TempDir,
}

struct Page {
    status: u16,
    location: String,
    body: String,
}

impl Browser {
    /// Starts an OIDC provider and a node. `settings` returns extra lines for the `[[issuer]]`
    /// section.
    ///
    /// If the user belongs to any groups, the node's principal is matched by the last group.
    /// Otherwise, it is matched by the `sub` claim.
    async fn start(options: Options, settings: impl FnOnce(&MockIssuer) -> String) -> Self {
        let provider = MockIssuer::start(options).await;
        let directory = tempfile::tempdir().unwrap();
        let claim = match options.groups {
            0 => format!("sub = '{SUBJECT}'"),
            count => format!("groups = '{}'", group(count - 1)),
        };
        let (url, settings) = (&provider.url, settings(&provider));
        let config = format!(
            "[[issuer]]\n\
             url = '{url}'\n\
             audience = ['refrain', 'api://refrain']\n\
             redirect_url = '{REDIRECT_URI}'\n\
             {settings}\n\
             [[principal]]\n\
             name = 'operator'\n\
             issuer = '{url}'\n\
             claims = {{ {claim} }}\n\
             [[principal.grant]]\n\
             permissions = ['check']\n"
        );
        let file = directory.path().join("refrain.toml");
        fs::write(&file, config).unwrap();
        let node = Node::start(
            &directory.path().join("node"),
            &token_key(directory.path()),
            &["--config", file.to_str().unwrap()],
        )
        .await;
        Self { provider, node, cookies: BTreeMap::new(), _directory: directory }
    }

    fn cookie_header(&self) -> String {
        let pairs = self.cookies.iter();
        let pairs = pairs.map(|(name, value)| format!("{name}={value}"));
        pairs.collect::<Vec<_>>().join("; ")
    }

    async fn send(&mut self, method: Method, url: &str) -> Page {
        let client = refrain::net::http::plaintext().unwrap();
        let client = client.redirect(Policy::none()).build().unwrap();
        let request = client.request(method, url);
        let request = request.header("sec-fetch-site", "same-origin");
        let request = request.header(header::COOKIE, self.cookie_header());
        let response = request.send().await.unwrap();
        for cookie in response.headers().get_all(header::SET_COOKIE) {
            let cookie = cookie.to_str().unwrap();
            assert!(cookie.len() <= 4_096, "browsers drop cookies larger than 4,096 bytes");
            let (name, value) = cookie.split(';').next().unwrap().split_once('=').unwrap();
            if cookie.contains("Max-Age=0") {
                self.cookies.remove(name);
            } else {
                self.cookies.insert(name.to_owned(), value.to_owned());
            }
        }
        let location = response.headers().get(header::LOCATION);
        let location = location.map_or("", |value| value.to_str().unwrap());
        Page {
            status: response.status().as_u16(),
            location: location.to_owned(),
            body: response.text().await.unwrap(),
        }
    }

    async fn open(&mut self, method: Method, path: &str) -> Page {
        let url = format!("http://{}{path}", self.node.client);
        self.send(method, &url).await
    }

    /// Follows the authorization code flow and returns the node's last response.
    async fn sign_in(&mut self) -> Page {
        let path = format!("/console/sign-on?issuer={}", self.provider.url);
        let to_provider = self.open(Method::GET, &path).await;
        assert_eq!(to_provider.status, 303, "{}", self.node.log());
        let to_node = self.send(Method::GET, &to_provider.location).await;
        let query = to_node.location.strip_prefix(REDIRECT_URI).unwrap();
        let path = format!("/console/signed-on{query}");
        self.open(Method::GET, &path).await
    }

    async fn is_signed_in(&mut self) -> bool {
        let page = self.open(Method::GET, "/console/person").await;
        page.status == 200 && page.body.contains("operator")
    }

    async fn assert_signs_in(&mut self) {
        let page = self.sign_in().await;
        assert_eq!(page.status, 303, "{}\n{}", page.body, self.node.log());
        assert!(self.is_signed_in().await);
    }
}

const PUBLIC_CLIENT: Options = Options {
    public_client: true,
    query: "",
    groups: 0,
    groups_need_scope: false,
    user_info: None,
};

fn secret_file(provider: &MockIssuer) -> String {
    let path = provider.secret.path().display();
    format!("client_secret_file = '{path}'")
}

async fn member_of(groups: usize) -> Browser {
    let options = Options { groups, ..PUBLIC_CLIENT };
    Browser::start(options, |_| String::new()).await
}

#[tokio::test]
async fn basic_auth_token_request_omits_client_id() {
    let mut browser = Browser::start(Options::default(), secret_file).await;
    browser.assert_signs_in().await;
}

#[tokio::test]
async fn endpoint_urls_keep_their_query() {
    let options = Options { query: "?appid=refrain&tenant=a@b", ..PUBLIC_CLIENT };
    let mut discovered = Browser::start(options, |_| String::new()).await;
    discovered.assert_signs_in().await;
    let jwks_url =
        |provider: &MockIssuer| format!("jwks_url = '{}/keys{}'", provider.url, options.query);
    let mut configured = Browser::start(options, jwks_url).await;
    configured.assert_signs_in().await;
}

#[tokio::test]
async fn configured_scopes_are_requested() {
    let options = Options { groups: 1, groups_need_scope: true, ..PUBLIC_CLIENT };
    let mut browser = Browser::start(options, |_| "scopes = ['groups']".to_owned()).await;
    browser.assert_signs_in().await;
}

#[tokio::test]
async fn first_sign_in_after_a_key_rotation_succeeds() {
    let mut browser = member_of(0).await;
    browser.assert_signs_in().await;
    browser.provider.rotate("second");
    browser.assert_signs_in().await;
}

#[tokio::test]
async fn user_info_supplies_claims_also_after_a_restart() {
    let options = Options { groups: 2, user_info: Some(SUBJECT), ..PUBLIC_CLIENT };
    let mut browser = Browser::start(options, |_| String::new()).await;
    browser.assert_signs_in().await;
    browser.node.restart().await;
    assert!(browser.is_signed_in().await);
}

#[tokio::test]
async fn user_info_of_another_subject_is_rejected_and_the_missed_claim_is_logged() {
    let options = Options { groups: 1, user_info: Some("other"), ..PUBLIC_CLIENT };
    let mut browser = Browser::start(options, |_| String::new()).await;
    assert_eq!(browser.sign_in().await.status, 401);
    let log = eventually("the failure is logged", || async {
        Some(browser.node.log()).filter(|log| log.contains("`groups` is missing"))
    })
    .await;
    assert!(log.contains("different `sub`") && !log.contains(&group(0)), "{log}");
}

#[tokio::test]
async fn every_configured_audience_is_accepted() {
    let browser = member_of(0).await;
    for (audience, is_accepted) in [("refrain", true), ("api://refrain", true), ("other", false)] {
        let token = browser.provider.token_with(SUBJECT, &json!({ "aud": audience }));
        let url = format!("http://{}/v1/default/imports", browser.node.client);
        let response = http_client().get(url).bearer_auth(token).send().await.unwrap();
        // The principal is known, but may not list imports.
        assert_eq!(response.status(), if is_accepted { 403 } else { 401 }, "{audience}");
    }
}

#[tokio::test]
async fn client_secret_in_place_of_its_path_is_not_logged() {
    let settings = |_: &_| "client_secret_file = 'hunter2'".to_owned();
    let mut browser = Browser::start(Options::default(), settings).await;
    assert_eq!(browser.sign_in().await.status, 401);
    let log = eventually("the failure is logged", || async {
        Some(browser.node.log()).filter(|log| log.contains("client_secret_file"))
    })
    .await;
    assert!(!log.contains("hunter2"), "{log}");
}

#[tokio::test]
async fn id_token_with_200_groups_signs_in_and_out() {
    let mut browser = member_of(200).await;
    browser.assert_signs_in().await;
    // The cookies must fit within nginx's default size limit for a request header.
    assert!(browser.cookie_header().len() < 8_000);
    let cookies = browser.cookies.clone();
    for name in cookies.keys() {
        browser.cookies.remove(name);
        assert!(!browser.is_signed_in().await, "without {name}");
        browser.cookies.clone_from(&cookies);
    }
    browser.open(Method::POST, "/console/sign-out").await;
    assert_eq!(browser.cookie_header(), "");
}

#[tokio::test]
async fn oversized_id_token_is_rejected_with_advice() {
    let page = member_of(1_000).await.sign_in().await;
    assert_eq!(page.status, 401);
    assert_contains(&page.body, &["reduce the number of groups"]);
}

#[tokio::test]
async fn provider_error_is_logged_without_credentials() {
    let mut browser = Browser::start(Options::default(), secret_file).await;
    fs::write(browser.provider.secret.path(), "s3cr/3t").unwrap();
    let page = browser.sign_in().await;
    assert_eq!(page.status, 401);
    assert!(!page.body.contains("invalid_client"), "{}", page.body);
    let log = eventually("the failure is logged", || async {
        Some(browser.node.log()).filter(|log| log.contains("400 Bad Request"))
    })
    .await;
    assert_contains(
        &log,
        &[
            "invalid_client: client authentication failed",
            "code=[redacted]&",
            "code_verifier=[redacted]",
        ],
    );
    let basic = STANDARD.encode("refrain:s3cr%2F3t");
    assert!(!log.contains("s3cr") && !log.contains(&basic), "{log}");
}
