//! Authenticates Amazon SNS messages and confirms subscriptions.

use std::{cell::RefCell, collections::BTreeMap, path::Path};

use anyhow::{Context as _, Result, anyhow};
use aws_lc_rs::signature::{
    RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey,
};
use http::Method;
use reqwest::Url;
use serde_json::Value;
use x509_parser::pem::parse_x509_pem;

use crate::provider::{
    api::{Api, check_status},
    event::text,
    webhook::{BAD_SIGNATURE, Request, WebhookRejection, require, unbase64},
};

const MAX_CACHED_KEYS: usize = 16;
const NOTIFICATION_FIELDS: &str = "Message MessageId Subject Timestamp TopicArn Type";
const CONFIRMATION_FIELDS: &str = "Message MessageId SubscribeURL Timestamp Token TopicArn Type";

/// The public key of each certificate URL.
pub type KeyCache = RefCell<BTreeMap<Url, Vec<u8>>>;

pub struct Topic<'a> {
    pub arn: Option<&'a str>,
    /// The only origin to which a message may send the connector.
    pub url: Url,
    pub certificate_file: Option<&'a Path>,
    pub keys: &'a KeyCache,
}

impl Topic<'_> {
    /// Returns the text of an authenticated notification, or `None` for any other message.
    pub async fn receive(
        &self,
        api: &Api,
        request: &Request,
    ) -> Result<Option<String>, WebhookRejection> {
        require(
            request.header("x-amz-sns-rawdelivery") != "true",
            WebhookRejection::Malformed("raw message delivery has no signature; disable it"),
        )?;
        let message = request.json()?;
        // Any AWS customer can obtain valid signatures for a topic of their own.
        require(
            self.arn.is_some_and(|arn| message["TopicArn"] == arn),
            WebhookRejection::Unauthenticated(
                "`TopicArn` does not match the connector's `topic_arn`",
            ),
        )?;
        let origin = self.url.origin();
        let sns_url = |field: &str| {
            let url = Url::parse(&text(&message[field])).ok();
            url.filter(|url| url.origin() == origin && url.username().is_empty())
        };
        let key = if let Some(file) = self.certificate_file {
            public_key(api.secret(file)?.as_bytes())?
        } else {
            let url = sns_url("SigningCertURL").filter(is_certificate_url);
            let url = url.ok_or(WebhookRejection::Unauthenticated(
                "`SigningCertURL` is not an SNS certificate of this region",
            ));
            self.fetch_key(api, url?).await?
        };
        require(is_signed(&key, &message), BAD_SIGNATURE)?;
        if message["Type"] == "SubscriptionConfirmation" {
            let url = sns_url("SubscribeURL").ok_or(WebhookRejection::Malformed(
                "`SubscribeURL` is not an SNS URL of this region",
            ))?;
            let response = api.send_external(reqwest::Request::new(Method::GET, url));
            check_status(response.await?.status).context("cannot confirm the subscription")?;
        }
        let subscription = match message["Type"].as_str() {
            Some("UnsubscribeConfirmation") => Err(anyhow!(
                "the subscription has ended, so no events arrive; subscribe the webhook again"
            )),
            _ => Ok(()),
        };
        api.status.set("SNS", subscription);
        Ok((message["Type"] == "Notification").then(|| text(&message["Message"])))
    }

    async fn fetch_key(&self, api: &Api, url: Url) -> Result<Vec<u8>, WebhookRejection> {
        if let Some(key) = self.keys.borrow().get(&url) {
            return Ok(key.clone());
        }
        let request = reqwest::Request::new(Method::GET, url.clone());
        let response = api.send_external(request).await?;
        require(!matches!(response.status, 400 | 403 | 404), BAD_SIGNATURE)?;
        check_status(response.status).context("cannot download the SNS certificate")?;
        let (key, mut keys) = (public_key(&response.body)?, self.keys.borrow_mut());
        if keys.len() == MAX_CACHED_KEYS {
            keys.pop_first();
        }
        keys.insert(url, key.clone());
        Ok(key)
    }
}

/// Rejects queries and nested paths, with which SNS could be made to return a sender's own text.
fn is_certificate_url(url: &Url) -> bool {
    let name = url.path().strip_prefix('/').and_then(|name| name.strip_suffix(".pem"));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    url.query().is_none() && name.is_some_and(|name| name.bytes().all(is_allowed))
}

pub fn public_key(pem: &[u8]) -> Result<Vec<u8>> {
    let key = parse_x509_pem(pem).ok().and_then(|(_, pem)| {
        let certificate = pem.parse_x509().ok()?;
        Some(certificate.public_key().subject_public_key.data.to_vec())
    });
    key.context("the SNS certificate is not valid PEM")
}

pub fn is_signed(key: &[u8], message: &Value) -> bool {
    let algorithm = match message["SignatureVersion"].as_str() {
        Some("1") => &RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
        Some("2") => &RSA_PKCS1_2048_8192_SHA256,
        _ => return false,
    };
    let fields =
        if message["Type"] == "Notification" { NOTIFICATION_FIELDS } else { CONFIRMATION_FIELDS };
    let lines = fields
        .split(' ')
        .filter_map(|name| Some([name, "\n", message[name].as_str()?, "\n"]))
        .flatten();
    let signature = unbase64(&text(&message["Signature"]));
    let key = UnparsedPublicKey::new(algorithm, key);
    key.verify(lines.collect::<String>().as_bytes(), &signature).is_ok()
}
