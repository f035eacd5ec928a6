//! Parsing of HTML form submissions and query strings.

use std::convert::Infallible;

use axum::{
    body::{Body, to_bytes},
    http::{HeaderMap, Uri, header},
};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use multer::Multipart;
use refrain_authority::Unavailable;
use refrain_base::limits;
use tokio::{
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

use refrain_api::status::{Failure, Input, Transport};

/// Maximum number of fields in a multipart form.
const FIELDS_MAX: usize = 1_024;

/// A file uploaded with a form.
pub struct UploadedFile {
    pub name: String,
    pub bytes: Bytes,
}

impl UploadedFile {
    /// Returns the file name without its extension.
    pub fn stem(&self) -> &str {
        self.name.rsplit_once('.').map_or(&self.name, |parts| parts.0)
    }
}

/// Form fields as name-value pairs. A name can occur more than once.
#[derive(Default)]
pub struct Fields(Vec<(String, String)>);

impl Fields {
    fn parse(form: &[u8]) -> Self {
        Self(form_urlencoded::parse(form).into_owned().collect())
    }

    pub fn from_query(uri: &Uri) -> Self {
        Self::parse(uri.query().unwrap_or_default().as_bytes())
    }

    /// Reads a URL-encoded form of at most `max_bytes` bytes.
    pub async fn read(body: Body, max_bytes: usize, deadline: Instant) -> Result<Self, Failure> {
        let form = timeout_at(deadline, to_bytes(body, max_bytes)).await;
        let form = form.map_err(|_| Unavailable::Deadline)?;
        Ok(Self::parse(&form.map_err(|_| Transport::MessageTooLarge)?))
    }

    /// Reads a multipart form with an upload of at most `max_file_bytes` in the `file` field. The
    /// other fields and all names are limited to `max_field_bytes` in total.
    pub async fn with_file(
        headers: &HeaderMap,
        body: Body,
        (max_file_bytes, max_field_bytes): (usize, usize),
        deadline: Instant,
    ) -> Result<(Self, UploadedFile), Failure> {
        let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let boundary = multer::parse_boundary(kind.unwrap_or_default());
        let boundary = boundary.map_err(|_| Input::FileRequired)?;
        let form = receive(body, max_file_bytes + max_field_bytes, deadline).await?;
        let parsed = spawn_blocking(move || {
            let form = Multipart::new(stream::iter([Ok::<_, Infallible>(form)]), boundary);
            // The body is complete, so the parser never waits.
            Self::split_parts(form, max_field_bytes).now_or_never()
        });
        let parsed = parsed.await.map_err(|_| Failure::Panicked)?;
        let (fields, file) = parsed.ok_or(Input::FileRequired)??;
        if file.bytes.len() > max_file_bytes {
            return Err(Transport::MessageTooLarge.into());
        }
        Ok((fields, file))
    }

    async fn split_parts(
        mut form: Multipart<'_>,
        max_field_bytes: usize,
    ) -> Result<(Self, UploadedFile), Failure> {
        let malformed = |_| Input::FileRequired;
        let (mut fields, mut file, mut field_bytes) = (Vec::new(), None, 0);
        while let Some(part) = form.next_field().await.map_err(malformed)? {
            let field = part.name().unwrap_or_default().to_owned();
            let name = part.file_name().unwrap_or_default().to_owned();
            field_bytes += field.len() + name.len();
            if field == "file" && !name.is_empty() {
                let bytes = part.bytes().await.map_err(malformed)?;
                // Processing only one of several files would ignore the others silently.
                if file.replace(UploadedFile { name, bytes }).is_some() {
                    return Err(Input::FileRequired.into());
                }
            } else {
                let text = part.text().await.map_err(malformed)?;
                field_bytes += text.len();
                fields.push((field, text));
            }
            if field_bytes > max_field_bytes || fields.len() > FIELDS_MAX {
                return Err(Transport::MessageTooLarge.into());
            }
        }
        Ok((Self(fields), file.ok_or(Input::FileRequired)?))
    }

    /// Iterates over all name-value pairs.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    /// Splits a field's value on spaces and commas.
    pub fn split_list(&self, name: &str) -> Vec<String> {
        let split_list = self.get(name).split([' ', ',']);
        split_list.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    /// Parses a number entered by the user, ignoring commas. Returns `None` if the field is empty.
    pub fn optional_number(&self, name: &str) -> Result<Option<u32>, Input> {
        let number = self.has(name).then(|| self.get(name).replace(',', "").parse());
        number.transpose().map_err(|_| Input::NumberInvalid)
    }

    /// Returns a field's trimmed value, or an empty string if the field is missing.
    pub fn get(&self, name: &str) -> &str {
        let mut fields = self.0.iter();
        let found = fields.find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value.trim())
    }

    /// Returns all non-empty values of a field.
    pub fn all(&self, name: &str) -> Vec<String> {
        let named = self.0.iter().filter(|(key, _)| key == name);
        let values = named.map(|(_, value)| value.trim().to_owned());
        values.filter(|value| !value.is_empty()).collect()
    }

    pub fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// Parses a field as a number. Returns 0 if the field is missing or invalid.
    pub fn number(&self, name: &str) -> u64 {
        self.get(name).replace(',', "").parse().unwrap_or_default()
    }
}

/// Reads a body of at most `max_bytes` bytes. Fails at `deadline`, or sooner if the sender stalls.
async fn receive(body: Body, max_bytes: usize, deadline: Instant) -> Result<Vec<u8>, Failure> {
    let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
    loop {
        let until = deadline.min(Instant::now() + limits::UPLOAD_IDLE_TIMEOUT);
        let next = timeout_at(until, chunks.next()).await;
        let Some(chunk) = next.map_err(|_| Transport::MessageSlow)? else {
            return Ok(bytes);
        };
        let chunk = chunk.map_err(|_| Input::FileRequired)?;
        if bytes.len() + chunk.len() > max_bytes {
            return Err(Transport::MessageTooLarge.into());
        }
        bytes.extend_from_slice(&chunk);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stalled_upload_fails_before_its_deadline() {
        let chunks = stream::iter([Ok::<_, Infallible>("--")]).chain(stream::pending());
        let deadline = Instant::now() + limits::UPLOAD_TIMEOUT;
        let received = receive(Body::from_stream(chunks), 100, deadline).await;
        assert!(matches!(received, Err(Failure::Transport(Transport::MessageSlow))));
        assert!(Instant::now() < deadline);
    }

    #[test]
    fn urlencoded_fields_are_decoded_and_trimmed() {
        let fields = Fields::parse(
            b"who=+ada%40example.com+&purpose=sale&purpose=&purpose=marketing&n=8%2C011",
        );
        assert_eq!(fields.get("who"), "ada@example.com");
        assert_eq!(fields.all("purpose"), ["sale", "marketing"]);
        assert_eq!((fields.number("n"), fields.number("who")), (8_011, 0));
        assert!(!fields.has("nothing") && fields.get("nothing").is_empty());
    }
}
