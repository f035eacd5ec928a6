//! Parsing of the `authorization: Bearer TOKEN` header (RFC 6750).

use std::fmt;

/// The bearer token of a request. The `Debug` output omits the token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Bearer<'a> {
    Missing,
    Token(&'a [u8]),
    /// The header is not a valid bearer token, or it occurs more than once.
    Malformed,
}

impl<'a> Bearer<'a> {
    /// Parses the values of all `authorization` headers of a request.
    pub fn from_values(mut values: impl Iterator<Item = &'a [u8]>) -> Self {
        match (values.next(), values.next()) {
            (None, _) => Self::Missing,
            (Some(value), None) => Self::parse(value),
            (Some(_), Some(_)) => Self::Malformed,
        }
    }

    fn parse(value: &'a [u8]) -> Self {
        let space = value.iter().position(|byte| *byte == b' ');
        let (scheme, rest) = value.split_at(space.unwrap_or(value.len()));
        let token = rest.trim_ascii();
        let valid = scheme.eq_ignore_ascii_case(b"bearer")
            && !token.is_empty()
            && token.iter().all(u8::is_ascii_graphic);
        if valid { Self::Token(token) } else { Self::Malformed }
    }
}

impl fmt::Debug for Bearer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "Missing",
            Self::Token(_) => "Token(..)",
            Self::Malformed => "Malformed",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_headers(values: &[&'static str]) -> Bearer<'static> {
        Bearer::from_values(values.iter().map(|value| value.as_bytes()))
    }

    #[test]
    fn only_single_well_formed_header_is_accepted() {
        assert_eq!(parse_headers(&[]), Bearer::Missing);
        for good in ["Bearer abc", "bearer abc", "BEARER   abc", "Bearer abc "] {
            assert_eq!(parse_headers(&[good]), Bearer::Token(b"abc"), "{good}");
        }
        for bad in [
            "",
            "abc",
            "Bearer",
            "Bearer ",
            "Bearerabc",
            "Basic abc",
            "Bearer a b",
            "Bearer a\tb",
            "Bearer \u{e4}",
            " Bearer abc",
        ] {
            assert_eq!(parse_headers(&[bad]), Bearer::Malformed, "{bad}");
        }
        assert_eq!(parse_headers(&["Bearer abc", "Bearer abc"]), Bearer::Malformed);
    }

    #[test]
    fn debug_output_omits_token() {
        assert_eq!(format!("{:?}", Bearer::Token(b"secret")), "Token(..)");
    }
}
