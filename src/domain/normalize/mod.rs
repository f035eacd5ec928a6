//! Identifier normalization. Identifiers are converted to a canonical form before hashing, so that
//! all spellings of an identifier map to the same subject.

mod device;
mod email;
pub(crate) mod ids;
mod phone;

use std::{cmp::Ordering, sync::LazyLock};

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};
use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

use super::names::IdentifierType;
use super::region::Region;
use super::rejection::Rejection;
use crate::limits;

pub use device::is_uuid;
pub use phone::{
    has_country_code, has_national_pattern, is_valid_phone, load_numbering_plans, national_suffix,
    region_for_calling_code,
};

/// The forms under which an identifier may have been hashed.
#[derive(Debug, PartialEq, Eq)]
pub struct Spellings {
    /// The source of the primary token. Callers store that token, so this form keeps a UUID's
    /// letter case and a typographic apostrophe.
    pub value: Zeroizing<String>,
    /// Other spellings of the identifier that earlier versions or other systems may have hashed.
    /// Contains no duplicates and does not include `value`.
    pub alternates: Vec<Zeroizing<String>>,
    /// The last ten digits of a phone number, used to match suppression lists that omit the country
    /// code. Other people's numbers may end in the same digits.
    pub suffix: Option<Zeroizing<String>>,
}

/// Returns whether `raw` is a valid email address that normalization would only lowercase.
pub fn is_plain_address(raw: &str) -> bool {
    raw.len() <= limits::MAX_IDENTIFIER_BYTES && email::is_plain(raw)
}

/// Returns whether `raw` is a valid email address that normalization would leave unchanged.
pub fn is_canonical_address(raw: &str) -> bool {
    raw.len() <= limits::MAX_IDENTIFIER_BYTES && email::is_canonical(raw)
}

/// Returns the canonical form of a raw identifier. Normalization is idempotent.
///
/// All values are trimmed. The remaining steps depend on the type:
///
/// - `email`: NFC, lowercase, with plain apostrophes and an ASCII domain.
/// - `phone`: E.164.
/// - `device`: 32 lowercase hex digits if the value is a UUID.
/// - `ctv` (connected TV): lowercase letters and digits only.
/// - Any other type: NFC, and lowercase if the value is a UUID.
pub fn normalize(
    identifier_type: &IdentifierType,
    raw: &str,
    country: Option<Region>,
) -> Result<Zeroizing<String>, Rejection> {
    let mut value = normalize_trimmed(identifier_type, trim_and_validate(raw)?, country)?;
    if identifier_type.as_str() == "email" && !value.is_ascii() {
        value = Zeroizing::new(value.replace(email::APOSTROPHES, "'"));
    } else if is_uuid(&value) {
        value.make_ascii_lowercase();
    }
    Ok(value)
}

fn normalize_trimmed(
    identifier_type: &IdentifierType,
    trimmed: &str,
    country: Option<Region>,
) -> Result<Zeroizing<String>, Rejection> {
    let normalized = match identifier_type.as_str() {
        "email" => email::normalize(trimmed)?,
        "phone" => phone::normalize(trimmed, country)?,
        "device" => device::normalize(trimmed),
        "ctv" => device::normalize_ctv(trimmed),
        _ => nfc(trimmed),
    };
    // NFC can lengthen a string. Check the limit again so that the normalized form is itself a
    // valid input.
    if normalized.len() > limits::MAX_IDENTIFIER_BYTES {
        return invalid("the value exceeds 512 bytes after normalization");
    }
    Ok(Zeroizing::new(normalized))
}

/// Returns every form of an identifier that must be hashed. `country` is assumed for phone numbers
/// that have no country code.
pub fn spellings(
    identifier_type: &IdentifierType,
    raw: &str,
    country: Option<Region>,
) -> Result<Spellings, Rejection> {
    let trimmed = trim_and_validate(raw)?;
    if identifier_type.as_str() == "email" && email::is_plain(trimmed) {
        return Ok(Spellings {
            value: Zeroizing::new(trimmed.to_ascii_lowercase()),
            alternates: Vec::new(),
            suffix: None,
        });
    }
    let value = normalize_trimmed(identifier_type, trimmed, country)?;
    let (mut alternates, suffix) = match identifier_type.as_str() {
        "email" => (email::alternates(&value, trimmed), None),
        "phone" => (phone::alternates(&value, trimmed), phone::suffix(&value)),
        "device" => (device::alternates(&value, trimmed), None),
        "ctv" => (vec![nfc(trimmed)], None),
        _ => (Vec::new(), None),
    };
    if alternates.is_empty() && is_uuid(&value) {
        alternates = vec![value.to_ascii_lowercase(), value.to_ascii_uppercase()];
    }
    alternates.retain(|alternate| *alternate != *value);
    alternates.sort_unstable();
    alternates.dedup();
    Ok(Spellings {
        value,
        alternates: alternates.into_iter().map(Zeroizing::new).collect(),
        suffix: suffix.map(Zeroizing::new),
    })
}

/// Converts text to Unicode Normalization Form C, which leaves ASCII unchanged.
fn nfc(text: &str) -> String {
    if text.is_ascii() { text.to_owned() } else { text.nfc().collect() }
}

/// Trims whitespace, and rejects values that are empty, too long, or contain control or invisible
/// characters.
fn trim_and_validate(raw: &str) -> Result<&str, Rejection> {
    let trimmed = raw.trim();
    let why = if raw.len() > limits::MAX_IDENTIFIER_BYTES {
        "the value must be at most 512 bytes"
    } else if trimmed.is_empty() {
        "the value is empty"
    } else if trimmed.chars().any(char::is_control) {
        "the value contains control characters"
    } else if !raw.is_ascii() && trimmed.chars().any(is_invisible) {
        "the value contains an invisible character, such as a zero-width space; remove it"
    } else {
        return Ok(trimmed);
    };
    Err(Rejection::IdentifierInvalid { why })
}

/// Unicode format characters and default-ignorable code points. These invisible characters often
/// slip in through copy and paste, and would make an address hash to a different subject token.
static INVISIBLE: LazyLock<ClassUnicode> = LazyLock::new(|| {
    let parsed = regex_syntax::parse(r"[\p{Cf}\p{Default_Ignorable_Code_Point}]");
    match parsed.map(Hir::into_kind) {
        Ok(HirKind::Class(Class::Unicode(class))) => class,
        // A test verifies that this arm is unreachable with the bundled Unicode tables. If it is
        // ever reached, fail closed by treating every character as invisible.
        _ => ClassUnicode::new([ClassUnicodeRange::new('\0', char::MAX)]),
    }
});

fn is_invisible(c: char) -> bool {
    let at = INVISIBLE.ranges().binary_search_by(|range| {
        if range.end() < c {
            Ordering::Less
        } else if range.start() > c {
            Ordering::Greater
        } else {
            Ordering::Equal
        }
    });
    at.is_ok()
}

fn invalid<T>(why: &'static str) -> Result<T, Rejection> {
    Err(Rejection::IdentifierInvalid { why })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use proptest::prelude::*;

    fn try_normalize(kind: &str, raw: &str) -> Option<String> {
        let normalized = normalize(&IdentifierType::parse(kind).unwrap(), raw, None);
        normalized.ok().map(|value| value.to_string())
    }

    #[test]
    fn domain_with_any_kind_of_apostrophe_is_rejected() {
        for address in ["ada@o'brien.example", "ada@o\u{b4}brien.example"] {
            assert_eq!(try_normalize("email", address), None, "{address}");
        }
    }

    #[test]
    fn value_over_limit_after_nfc_is_rejected() {
        // NFC decomposes this 3-byte character into 6 bytes.
        let many = |count| "\u{958}".repeat(count);
        assert_eq!(try_normalize("account", &many(85)).map(|value| value.len()), Some(510));
        assert_eq!(try_normalize("account", &many(86)), None);
        assert_eq!(try_normalize("email", &format!("{}@x.org", many(86))), None);
    }

    #[test]
    fn invisible_characters_are_rejected() {
        for invisible in ['\u{200b}', '\u{feff}', '\u{ad}', '\u{200d}', '\u{2060}', '\u{fe0f}'] {
            for kind in ["email", "account"] {
                let kind = IdentifierType::parse(kind).unwrap();
                let raw = format!("ada{invisible}@example.com");
                let rejection = normalize(&kind, &raw, None).unwrap_err();
                assert_eq!(rejection.reason(), "IDENTIFIER_INVALID", "{:x}", u32::from(invisible));
                assert!(!rejection.to_string().contains("ada"));
            }
        }
    }

    #[test]
    fn invisible_character_set_matches_expected_ranges() {
        // The ranges from the original hand-written table.
        let before = [
            0xad..=0xad,
            0x34f..=0x34f,
            0x600..=0x605,
            0x61c..=0x61c,
            0x6dd..=0x6dd,
            0x70f..=0x70f,
            0x115f..=0x1160,
            0x17b4..=0x17b5,
            0x180b..=0x180f,
            0x200b..=0x200f,
            0x202a..=0x202e,
            0x2060..=0x206f,
            0x3164..=0x3164,
            0xfe00..=0xfe0f,
            0xfeff..=0xfeff,
            0xffa0..=0xffa0,
            0xfff0..=0xfffb,
            0x1bca0..=0x1bca3,
            0x1d173..=0x1d17a,
            0xe0000..=0xe0fff,
        ];
        // Arabic, Kaithi and Egyptian format characters, which were missing from the original
        // table.
        let missed =
            [0x890..=0x891, 0x8e2..=0x8e2, 0x110bd..=0x110bd, 0x110cd..=0x110cd, 0x13430..=0x1343f];
        let rejected: BTreeSet<u32> =
            ('\0'..=char::MAX).filter(|c| is_invisible(*c)).map(u32::from).collect();
        let listed: BTreeSet<u32> = before.into_iter().chain(missed).flatten().collect();
        let passed: Vec<_> = listed.difference(&rejected).collect();
        assert!(passed.is_empty(), "{passed:x?}");
        // Require the two sets to be equal, so that this test fails if a Unicode update causes more
        // characters to be rejected.
        let new: Vec<_> = rejected.difference(&listed).collect();
        assert!(new.is_empty(), "{new:x?}");
        assert_eq!(try_normalize("account", "a\u{110bd}da"), None);
    }

    #[test]
    fn blank_or_control_characters_are_rejected() {
        for bad in ["", "  ", "a\u{0}@x.y", "a@x.y\nb@x.y"] {
            assert_eq!(try_normalize("email", bad), None, "{bad:?}");
        }
    }

    #[test]
    fn opaque_device_id_keeps_case() {
        assert_eq!(try_normalize("device", " AbC "), Some("AbC".to_owned()));
        assert_eq!(try_normalize("device", &"x".repeat(512)).map(|s| s.len()), Some(512));
        assert_eq!(try_normalize("device", &"x".repeat(513)), None);
    }

    /// Returns common alternative spellings of an identifier.
    fn variants(kind: &str, plain: &str) -> Vec<String> {
        match kind {
            "email" => {
                let (user, domain) = plain.split_once('@').unwrap();
                let ascii = idna::domain_to_ascii(domain).unwrap();
                vec![
                    plain.to_uppercase(),
                    format!("{user}@{ascii}"),
                    format!("<{plain}>"),
                    format!("Somebody <{user}@{ascii}>"),
                    format!("mailto:{plain}"),
                    format!(" '{plain}'. "),
                ]
            }
            "phone" => {
                let (code, rest) = plain.split_at(3);
                let (area, rest) = rest.split_at(2);
                vec![
                    format!("{code} (0){area} {rest}"),
                    format!("{code} {area}-{rest}"),
                    format!("{code}.{area}.{rest} ext. 7"),
                    format!("tel:{code}-{area}-{rest}"),
                ]
            }
            _ => vec![plain.to_uppercase(), plain.replace('-', "")],
        }
    }

    proptest! {
        #[test]
        fn ascii_fast_path_matches_nfc(text in "[\\x00-\\x7f]{0,24}[e\u{301}\u{958}]{0,2}") {
            prop_assert_eq!(nfc(&text), text.nfc().collect::<String>());
        }

        #[test]
        fn all_spellings_normalize_to_same_value(
            user in "[a-z][a-z0-9.+_-]{0,8}[a-z0-9]",
            domain in "[a-z\u{e4}\u{f6}\u{fc}]{2,10}\\.(com|example)",
            number in "[1-9][0-9]{7}",
            device in "[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}",
        ) {
            let phone = format!("+4420{number}");
            for (kind, plain) in
                [("email", format!("{user}@{domain}")), ("phone", phone), ("device", device)]
            {
                let expected = try_normalize(kind, &plain);
                prop_assert!(expected.is_some(), "{}", plain);
                for form in variants(kind, &plain) {
                    prop_assert_eq!(try_normalize(kind, &form), expected.clone(), "{}", form);
                }
            }
        }

        #[test]
        fn normalization_is_idempotent(raw in "\\PC{0,24}", host in "\\PC{1,12}") {
            for (kind, raw) in [
                ("device", raw.clone()),
                ("email", format!("{raw}@{host}")),
                ("phone", format!("+{raw}")),
            ] {
                if let Some(once) = try_normalize(kind, &raw)
                    && once.len() <= limits::MAX_IDENTIFIER_BYTES
                {
                    prop_assert_eq!(try_normalize(kind, &once), Some(once));
                }
            }
        }
    }
}
