//! AWS Signature Version 4 for the SES API.

use anyhow::Result;
use http::HeaderValue;
use object_store::{
    aws::{AwsAuthorizer, AwsCredential},
    client::HttpRequestBody,
};
use reqwest::Request;

/// Signs a request's method, URL and body with the current time.
pub fn sign(request: &mut Request, region: &str, credentials: &AwsCredential) -> Result<()> {
    // The authorizer panics if one of these is not valid in a header.
    let token = credentials.token.as_deref().unwrap_or_default();
    for text in [region, credentials.key_id.as_str(), token] {
        HeaderValue::from_str(text)?;
    }
    let body = request.body().and_then(reqwest::Body::as_bytes);
    let mut copy = http::Request::builder()
        .method(request.method().clone())
        .uri(request.url().as_str())
        .body(HttpRequestBody::from(body.unwrap_or_default().to_vec()))?;
    AwsAuthorizer::new(credentials, "ses", region).try_authorize(&mut copy, None)?;
    request.headers_mut().extend(copy.into_parts().0.headers);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signed_request(token: &str) -> Result<Request> {
        let credentials = AwsCredential {
            key_id: "AKIDEXAMPLE".to_owned(),
            secret_key: "secret".to_owned(),
            token: Some(token.to_owned()),
        };
        let mut request = Request::new(http::Method::PUT, "https://example.com/v2".parse()?);
        *request.body_mut() = Some("abc".into());
        sign(&mut request, "us-east-1", &credentials)?;
        Ok(request)
    }

    #[test]
    fn signature_covers_body_and_session_token() {
        let request = signed_request("token").unwrap();
        let digest = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(request.headers()["x-amz-content-sha256"], digest);
        let authorization = request.headers()["authorization"].to_str().unwrap();
        let expected = "/us-east-1/ses/aws4_request, \
            SignedHeaders=host;x-amz-content-sha256;x-amz-date;x-amz-security-token,";
        assert!(authorization.contains(expected), "{authorization}");
    }

    #[test]
    fn session_token_with_line_break_is_an_error() {
        assert!(signed_request("first\nsecond").is_err());
    }
}
