//! Formats settings for errors and logs without the secrets that they may contain.

use std::path::{Component, Path};

/// Formats the path of a file with a secret. Operators sometimes pass the secret itself, so the
/// value is shown only if it looks like a path.
pub fn path(path: &Path) -> String {
    let text = path.to_string_lossy();
    let mut directories = path.ancestors().skip(1);
    let has_directory = directories.any(|directory| {
        directory.components().any(|part| part != Component::RootDir) && directory.is_dir()
    });
    let has_extension = text.rsplit_once('.').is_some_and(|(stem, extension)| {
        (2..=5).contains(&extension.len())
            && extension.bytes().all(|byte| byte.is_ascii_lowercase())
            && stem.chars().all(|c| c.is_alphanumeric() || "/.~_-".contains(c))
    });
    let has_plain_names = text.contains('/')
        && text.bytes().all(|byte| byte.is_ascii_lowercase() || b"/.~_-".contains(&byte));
    if has_directory || has_extension || has_plain_names || path.exists() {
        text.into_owned()
    } else {
        "[redacted, in case it is the secret instead of a path]".to_owned()
    }
}

/// Formats a URL without its user information and query. The text need not be a valid URL.
pub fn url(url: &str) -> String {
    let is_scheme = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let start = url.find("://").filter(|end| is_scheme(&url[..*end])).map_or(0, |end| end + 3);
    let (scheme, rest) = url.split_at(start);
    let end = rest.find(['?', '#']).map_or(rest.len(), |at| at + 1);
    match rest.rfind('@') {
        // The `@` may be a part of the query, or the `?` a part of the password.
        Some(at) if at >= end => format!("{scheme}[redacted]"),
        Some(at) => format!("{scheme}[redacted]{}", &rest[at..end]),
        None => format!("{scheme}{}", &rest[..end]),
    }
}

/// Formats a serde error message without the value that an `invalid type` error quotes.
pub fn type_error(message: &str) -> String {
    match message.rsplit_once(", expected ") {
        Some((found, expected)) if found.starts_with("invalid type: ") => {
            let found = found.split(['"', '`']).next().unwrap_or_default();
            format!("{}, expected {expected}", found.trim_end())
        }
        _ => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plausible_paths_are_shown() {
        let in_directory = std::env::temp_dir().join("missing/token").display().to_string();
        for shown in ["backup.key", "/missing/node.pem", "./token", "/secrets/token", &in_directory]
        {
            assert_eq!(path(Path::new(shown)), shown);
        }
        for secret in ["hunter2", "/9j4AAQ/c2Vj+w==", "SG.a1B2.c3D4e5F6", "{\"a\": \"b@c.com\"}"] {
            assert!(path(Path::new(secret)).starts_with("[redacted"), "{secret}");
        }
    }

    #[test]
    fn url_loses_credentials_and_query() {
        for (text, expected) in [
            ("https://example.org/a", "https://example.org/a"),
            ("https://ada:p/w@d@example.org/a?key=k", "https://[redacted]@example.org/a?"),
            ("amqp://ada:p?w@example.org", "amqp://[redacted]"),
            ("ada:p://w@example.org", "[redacted]@example.org"),
        ] {
            assert_eq!(url(text), expected);
        }
    }
}
