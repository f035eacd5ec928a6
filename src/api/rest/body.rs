//! Reading of JSON request bodies, with content type validation, size limits and a timeout.

use axum::{
    body::{Body, to_bytes},
    http::{HeaderMap, HeaderValue, header},
};
use bytes::Bytes;
use http_body_util::LengthLimitError;
use tokio::time::{Instant, timeout_at};

use super::super::status::Transport;
use crate::limits;

pub(super) async fn read(
    headers: &HeaderMap,
    body: Body,
    deadline: Instant,
) -> Result<Bytes, Transport> {
    require_json(headers)?;
    let text = timeout_at(deadline, read_limited(headers, body))
        .await
        .map_err(|_| Transport::MessageSlow)??;
    if text.is_empty() {
        return Err(Transport::MessageMissing);
    }
    // Count commas as a cheap upper bound on the number of array items and object fields.
    if text.split(|byte| *byte == b',').count() > 2 * limits::MAX_MESSAGE_ITEMS {
        return Err(Transport::TooManyItems);
    }
    Ok(text)
}

/// Checks that the headers declare uncompressed JSON in UTF-8.
fn require_json(headers: &HeaderMap) -> Result<(), Transport> {
    if headers.contains_key(header::CONTENT_ENCODING) {
        return Err(Transport::EncodingUnknown);
    }
    let kind = headers.get(header::CONTENT_TYPE).map(HeaderValue::to_str);
    let Some(Ok(kind)) = kind else {
        return Err(Transport::MediaTypeUnknown);
    };
    let mut parts = kind.split(';').map(str::trim);
    let json = parts.next().is_some_and(|essence| essence.eq_ignore_ascii_case("application/json"));
    let utf8 = parts.all(|parameter| {
        parameter.is_empty()
            || parameter.eq_ignore_ascii_case("charset=utf-8")
            || parameter.eq_ignore_ascii_case("charset=\"utf-8\"")
    });
    if json && utf8 { Ok(()) } else { Err(Transport::MediaTypeUnknown) }
}

/// Reads the whole body, and fails if it exceeds the size limit.
async fn read_limited(headers: &HeaderMap, body: Body) -> Result<Bytes, Transport> {
    let content_length = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
    if content_length.is_some_and(|length| length > limits::MAX_MESSAGE_BYTES) {
        return Err(Transport::MessageTooLarge);
    }
    to_bytes(body, limits::MAX_MESSAGE_BYTES).await.map_err(|error| {
        let source = std::error::Error::source(&error);
        if source.is_some_and(<dyn std::error::Error>::is::<LengthLimitError>) {
            Transport::MessageTooLarge
        } else {
            Transport::MessageInvalid { why: "the body was truncated".to_owned() }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_utf8_json_content_type_is_accepted() {
        let check = |kind: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
            require_json(&headers)
        };
        for good in [
            "application/json",
            "Application/JSON; charset=UTF-8",
            "application/json;charset=\"utf-8\"",
        ] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in [
            "text/plain",
            "application/jsonp",
            "application/json; charset=latin1",
            "application/grpc",
            "",
        ] {
            assert_eq!(check(bad), Err(Transport::MediaTypeUnknown), "{bad}");
        }
        assert_eq!(require_json(&HeaderMap::new()), Err(Transport::MediaTypeUnknown));
    }
}
