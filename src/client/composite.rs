//! Composite identifiers, in the format that California uses for its deletion lists.
//!
//! Each field is normalized and hashed with SHA-256. The Base64-encoded hashes are concatenated and
//! hashed again. Two parties can then match their records by comparing hashes, without exchanging
//! names.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use refrain_proto::v1::Identifier;
use sha2::{Digest as _, Sha256};
use unicode_normalization::UnicodeNormalization as _;

use super::identifier;

/// Builds a hashed `name_birth_zip` identifier from a person's first name, last name, birth date
/// and ZIP code.
///
/// The date must be formatted as `1985-07-04` or `19850704`. Returns `None` if a field is empty or
/// the date has any other format, since other formats are ambiguous.
pub fn name_birth_zip(
    first_name: &str,
    last_name: &str,
    birth_date: &str,
    zip: &str,
) -> Option<Identifier> {
    let fields = [
        normalize_name(first_name),
        normalize_name(last_name),
        normalize_date(birth_date)?,
        normalize_zip(zip),
    ];
    digest("name_birth_zip", &fields)
}

/// Builds a hashed `name_vin` identifier from a person's first name, last name and vehicle
/// identification number (VIN).
///
/// Returns `None` if a name is empty or the VIN does not have exactly 17 letters and digits.
pub fn name_vin(first_name: &str, last_name: &str, vin: &str) -> Option<Identifier> {
    let vin = letters_and_digits(vin);
    let fields = [normalize_name(first_name), normalize_name(last_name), vin];
    (fields[2].len() == 17).then(|| digest("name_vin", &fields))?
}

fn digest(kind: &str, fields: &[String]) -> Option<Identifier> {
    if fields.iter().any(String::is_empty) {
        return None;
    }
    let hashes = fields.iter().map(Sha256::digest);
    let joined: String = hashes.map(|hash| BASE64_STANDARD.encode(hash)).collect();
    Some(identifier::sha256(kind, Sha256::digest(joined).into()))
}

/// Lowercases a name, removes non-alphanumeric characters, and transliterates Latin, Greek and
/// Cyrillic letters to ASCII. Other scripts are preserved.
fn normalize_name(text: &str) -> String {
    let mut normalized = String::new();
    for letter in text.to_lowercase().nfkc() {
        match letter {
            // The Latin, Greek and Cyrillic Unicode blocks and their extensions.
            '\0'..='\u{24f}' | '\u{370}'..='\u{52f}' | '\u{1e00}'..='\u{1fff}' => {
                normalized.push_str(deunicode::deunicode_char(letter).unwrap_or_default());
            }
            _ => normalized.push(letter),
        }
    }
    normalized.retain(char::is_alphanumeric);
    normalized.to_lowercase()
}

/// Normalizes a date to `YYYYMMDD`.
fn normalize_date(text: &str) -> Option<String> {
    let text = text.trim();
    let bytes = text.as_bytes();
    let digits = match bytes {
        [_, _, _, _, b'-', _, _, b'-', _, _] => text.replace('-', ""),
        _ => text.to_owned(),
    };
    let is_date = digits.len() == 8 && digits.bytes().all(|byte| byte.is_ascii_digit());
    // Require `YYYYMMDD`. A date in `DDMMYYYY` or `MMDDYYYY` format has the century (19 or 20) in
    // the position of the month, so it fails the month check.
    let is_in_order =
        is_date && ("01"..="12").contains(&&digits[4..6]) && ("01"..="31").contains(&&digits[6..]);
    is_in_order.then_some(digits)
}

/// Normalizes a ZIP code. Removes any ZIP+4 suffix and leading zeros, then keeps the first five
/// letters or digits.
fn normalize_zip(text: &str) -> String {
    let mut code = letters_and_digits(text);
    if code.len() == 9 && code.bytes().all(|byte| byte.is_ascii_digit()) {
        code.truncate(5);
    }
    code.trim_start_matches('0').chars().take(5).collect()
}

fn letters_and_digits(text: &str) -> String {
    let alphanumeric = text.chars().filter(char::is_ascii_alphanumeric);
    alphanumeric.map(|character| character.to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::identifier::Form;

    use super::*;

    fn base64(id: Option<Identifier>) -> Option<String> {
        match id?.form? {
            Form::Sha256(hash) => Some(BASE64_STANDARD.encode(hash)),
            _ => None,
        }
    }

    /// Uses the test vectors published by the California agency.
    #[test]
    fn digests_match_published_examples() {
        for date in ["1985-07-04", "19850704"] {
            let id = name_birth_zip("Danielle", "Johnson", date, "91790");
            assert_eq!(id.as_ref().unwrap().r#type, "name_birth_zip");
            let expected = "PQOfn1RffEKmqMmNAzDKKaoZCwxWbQZkQzPWmQo9REA=";
            assert_eq!(base64(id).as_deref(), Some(expected));
        }
        let id = name_vin("Eve", "Genesis", "1HGCM82633A004352");
        assert_eq!(id.as_ref().unwrap().r#type, "name_vin");
        let expected = "rtnDuXIe63jXYQQXW5r07GJ7lSsrib8+46QuKFwkOmk=";
        assert_eq!(base64(id).as_deref(), Some(expected));
    }

    #[test]
    fn normalized_fields_match_published_examples() {
        for (actual, expected, hash) in [
            (
                normalize_name("Juan Pablo"),
                "juanpablo",
                "91hIbrbzNeqHs3o81O5yNrXUj7wDd2shvZ6THKi9qz8=",
            ),
            (
                normalize_name("Martinez"),
                "martinez",
                "2wRPGbwBNxhShjRczx8GfS2c4cjvs4NJskeWloUNtp8=",
            ),
            (
                normalize_date("1776-07-04").unwrap(),
                "17760704",
                "skXYXxBER6HQTZ3rXSZH1wVGLQ054mS5rbR/bwvzy4I=",
            ),
            (normalize_zip("91790-3771"), "91790", "2FPZucR4x7U8KlM+SFAX4LPGhwNz/PIZUCSUdDh0o/s="),
            (normalize_zip("M1B 1A1"), "m1b1a", "n8L9q8mVeT6Xt9/EeUNiTukGDrkbPJ3DvOEx14uElxk="),
            (normalize_zip("00712345"), "71234", "aeNUYKh7Xw5sqpxSbSP9eOHsj6iXewbUyavv89DIuhQ="),
            (
                letters_and_digits("1HGCM82633A004352"),
                "1hgcm82633a004352",
                "iNswy1m+0VSt8jAfFrvaiQ1R/0HAbgSwNGkwqo6QBss=",
            ),
        ] {
            assert_eq!(actual, expected);
            assert_eq!(BASE64_STANDARD.encode(Sha256::digest(actual)), hash);
        }
    }

    #[test]
    fn name_normalization_transliterates_only_latin_greek_cyrillic() {
        for (input, expected) in [
            ("José", "jose"),
            ("Jose\u{301}", "jose"),
            ("O'Brien-Łukasz 3rd", "obrienlukasz3rd"),
            ("Groß", "gross"),
            ("Иван", "ivan"),
            ("Νίκος", "nikos"),
            ("田中", "田中"),
            ("  ", ""),
        ] {
            assert_eq!(normalize_name(input), expected, "{input}");
        }
    }

    #[test]
    fn missing_or_ambiguous_field_yields_no_identifier() {
        for date in [
            "",
            "07/04/1985",
            "07041985",
            "12041985",
            "1985-7-4",
            "1985",
            "1985-13-04",
            "1985-07-00",
            "é9850704",
        ] {
            assert_eq!(name_birth_zip("Ada", "Lovelace", date, "91790"), None);
        }
        assert_eq!(name_birth_zip("Ada", " ", "1985-07-04", "91790"), None);
        assert_eq!(name_birth_zip("Ada", "Lovelace", "1985-07-04", "000"), None);
        assert_eq!(name_vin("Ada", "Lovelace", "1HGCM82633A00435"), None);
    }
}
