//! AWS Signature Version 4 for the SES API.

use anyhow::Result;
use aws_lc_rs::{digest, hmac::HMAC_SHA256};
use http::HeaderValue;
use object_store::aws::AwsCredential;
use reqwest::Request;

use super::{event::rfc3339, webhook::mac};

/// Signs a request whose path and query escape every character that is not unreserved.
pub fn sign(
    request: &mut Request,
    region: &str,
    credentials: &AwsCredential,
    now: u64,
) -> Result<()> {
    let sha256 = |bytes: &[u8]| hex::encode(digest::digest(&digest::SHA256, bytes));
    let time = rfc3339(now).replace(['-', ':'], "");
    let url = request.url().clone();
    let mut headers = vec![("host", url.authority()), ("x-amz-date", &time)];
    let token = credentials.token.as_deref();
    headers.extend(token.map(|token| ("x-amz-security-token", token)));
    let names: Vec<_> = headers.iter().map(|(name, _)| *name).collect();
    let lines = headers
        .iter()
        .map(|(name, value)| format!("{name}:{value}"));
    let mut query: Vec<_> = url.query().unwrap_or_default().split('&').collect();
    query.sort_unstable();
    let body = request.body().and_then(reqwest::Body::as_bytes);
    let canonical = [
        request.method().as_str(),
        // Every service except S3 escapes the path twice.
        &url.path().replace('%', "%25"),
        &query.join("&"),
        &lines.collect::<Vec<_>>().join("\n"),
        "",
        &names.join(";"),
        &sha256(body.unwrap_or_default()),
    ];
    let scope = format!("{time:.8}/{region}/ses/aws4_request");
    let hash = sha256(canonical.join("\n").as_bytes());
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}");
    let key = format!("AWS4{}", credentials.secret_key).into_bytes();
    let signature = scope
        .split('/')
        .chain([&*text])
        .fold(key, |key, part| mac(HMAC_SHA256, &key, &[part.as_bytes()]));
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={}, Signature={}",
        credentials.key_id,
        names.join(";"),
        hex::encode(signature)
    );
    headers.push(("authorization", &authorization));
    for (name, value) in headers {
        request
            .headers_mut()
            .insert(name, HeaderValue::from_str(value)?);
    }
    Ok(())
}
