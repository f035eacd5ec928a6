//! Normalizes identifiers to the form that DROP hashes, and parses birth dates.
//!
//! The functions return an empty string for a value that cannot appear on a list. They return
//! `None` if the cell is invalid or contains several values. Callers must report `None` as an
//! error, because skipping the cell could miss a listed consumer.

use jiff::civil::Date;

/// Maximum number of digits in a phone number, including the international dialing prefix.
const PHONE_DIGITS_MAX: usize = 18;

/// The component that comes first in a birth date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DateOrder {
    /// For example, 1985-07-04.
    Year,
    /// For example, 07/04/1985.
    Month,
    /// For example, 04.07.1985.
    Day,
}

/// Trims and lowercases an email address, which may contain non-ASCII letters. Replaces a
/// typographic apostrophe with a plain one.
///
/// DROP strips all whitespace before hashing. This function rejects whitespace inside the value
/// instead, because the value may be a display name followed by an address.
pub fn email(text: &str) -> Option<String> {
    let plain = text.trim().replace('\u{2019}', "'");
    let address: String = plain.chars().flat_map(char::to_lowercase).collect();
    let (name, host) = address.split_once('@')?;
    let is_name = |c: char| c.is_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(c);
    let is_host = |c: char| c.is_alphanumeric() || "-.".contains(c);
    let is_valid = !name.is_empty()
        && !host.is_empty()
        && name.chars().all(is_name)
        && host.chars().all(is_host);
    is_valid.then_some(address)
}

/// Returns the last ten digits of a phone number. Returns `None` if extra digits follow a complete
/// phone number. The extra digits could be an extension, a second phone number or a `.0` suffix
/// added by a spreadsheet.
pub fn phone(text: &str) -> Option<String> {
    let is_allowed = |c: char| c.is_ascii_digit() || c.is_whitespace() || "+-.()".contains(c);
    let groups = text.split(|c: char| !c.is_ascii_digit());
    let groups: Vec<&str> = groups.filter(|group| !group.is_empty()).collect();
    let digits = groups.concat();
    let first = text.find(|c: char| c.is_ascii_digit())?;
    let has_country = text[..first].contains('+') || digits.starts_with('0');
    let is_valid = if digits.starts_with('1') {
        digits.len() <= 11
    } else if has_country {
        digits.len() <= PHONE_DIGITS_MAX
    } else {
        let ends = groups.iter().scan(0, |end, group| {
            *end += group.len();
            Some(*end)
        });
        digits.len() <= PHONE_DIGITS_MAX
            && (digits.len() == 10 || !ends.into_iter().any(|end| end == 10))
    };
    let is_valid = is_valid && text.chars().all(is_allowed) && !text[first..].contains('+');
    is_valid.then(|| digits[digits.len().saturating_sub(10)..].to_owned())
}

pub fn device(text: &str) -> Option<String> {
    let digits = text.chars().filter(char::is_ascii_hexdigit);
    let digits: String = digits.map(|c| c.to_ascii_lowercase()).collect();
    match digits.len() {
        32 => Some(digits),
        0..32 => Some(String::new()),
        _ => None,
    }
}

pub fn ctv(text: &str) -> Option<String> {
    let id = text.chars().filter(char::is_ascii_alphanumeric);
    let id: String = id.map(|c| c.to_ascii_lowercase()).collect();
    match id.len() {
        _ if !is_single_value(text) => None,
        8..=32 => Some(id),
        0..8 => Some(String::new()),
        _ => None,
    }
}

/// Returns whether `text` appears to be a single value, meaning that it contains no list
/// separators.
pub fn is_single_value(text: &str) -> bool {
    !text.contains([',', ';', '|', '/'])
}

/// Validates a vehicle identification number: 17 letters and digits, with optional spaces and
/// hyphens.
pub fn vin(text: &str) -> Option<&str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == ' ' || c == '-';
    let count = text.chars().filter(char::is_ascii_alphanumeric).count();
    (count == 17 && text.chars().all(is_allowed)).then_some(text)
}

/// Strips the state prefix from a US ZIP code. Foreign postal codes are returned unchanged.
pub fn zip(text: &str) -> Option<&str> {
    if !text.chars().all(|c| c.is_alphanumeric() || " -".contains(c)) {
        return None;
    }
    let number = text.trim_start_matches(|c: char| !c.is_ascii_digit());
    let digits = number.chars().filter(char::is_ascii_digit).count();
    if !number.contains(char::is_alphabetic) && (5..=9).contains(&digits) {
        return Some(number);
    }
    let count = text.chars().filter(|c| c.is_alphanumeric()).count();
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    let is_code = digits > 0 && count <= 8 && numbers.all(|group| group.len() < 5);
    is_code.then_some(text)
}

/// Converts a date to `YYYY-MM-DD`, ignoring a time after a space or `T`.
pub fn date(text: &str, order: DateOrder) -> Option<String> {
    let text = text.split([' ', 'T']).next()?.replace(['/', '.'], "-");
    let format = match order {
        _ if text.find('-') == Some(4) => "%Y-%m-%d",
        DateOrder::Year => "%Y-%m-%d",
        DateOrder::Month => "%m-%d-%Y",
        DateOrder::Day => "%d-%m-%Y",
    };
    let parse = |format: &str| Date::strptime(format, &text).ok();
    let date = if text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_digit()) {
        // Try `YYYYMMDD` first. A date that ends with the year cannot be misread in this format:
        // its century (18, 19 or 20) would be parsed as the month, which is invalid.
        let mut dates = ["%Y%m%d", &format.replace('-', "")].map(parse).into_iter().flatten();
        dates.find(|date| (1800..2100).contains(&date.year()))
    } else {
        // `%Y` also accepts two digits, which leave the century open.
        parse(format).filter(|date| date.year() > 0 && text.split('-').any(|part| part.len() == 4))
    };
    Some(date?.to_string())
}

#[cfg(test)]
mod tests {
    use base64::{Engine as _, prelude::BASE64_STANDARD};
    use sha2::{Digest as _, Sha256};

    use super::*;

    /// Uses the test vectors published by the agency.
    #[test]
    fn digests_match_published_examples() {
        for (normalized, hash) in [
            (email("Anna.Smith@Domain.com"), "KA18MT/ph6IHYjzT9zwETySDQyvSh87YuoSBpOQtkhE="),
            (phone("+1(415)555-9317"), "vGM7y5n+hBXRSEAklhHDPCbysyNgYTmXdMcagGUOY8E="),
            (
                device("A3F1C2D4-5678-90ab-cdef-1234567890ab"),
                "250KY6lOgzYUB3EHrkbDCE2kMEZQE69SF38muhoDudI=",
            ),
            (ctv("SmartTV_9F8E7D6C"), "d9fxuTIrKksBXYDlaWsvQbcyUUfCbUx7v78gd+KP+tc="),
        ] {
            assert_eq!(BASE64_STANDARD.encode(Sha256::digest(normalized.unwrap())), hash);
        }
        assert_eq!(email(" A.b+c@d.e ").unwrap(), "a.b+c@d.e");
        assert_eq!(email("O’Hara@d.e").unwrap(), "o'hara@d.e");
        assert_eq!(phone("555-93").unwrap(), "55593");
        assert_eq!((device("ab").unwrap(), ctv("abc").unwrap()), Default::default());
    }

    #[test]
    fn malformed_and_multi_value_cells_are_rejected() {
        for (text, expected) in [
            ("(415) 555-9317", Some("4155559317")),
            ("+1.415.555.9317", Some("4155559317")),
            ("1 415 555 9317", Some("4155559317")),
            ("+44 7911 123456", Some("7911123456")),
            ("0044 7911 123456", Some("7911123456")),
            ("447911123456", Some("7911123456")),
            ("4155559317.0", None),
            ("14155559317.0", None),
            ("415 555 9317 12", None),
            ("415-555-9317 x12", None),
            ("4155559317 4155559318", None),
            ("+14155559317 +14155559318", None),
            ("4.155559317E9", None),
            ("unlisted", None),
        ] {
            assert_eq!(phone(text).as_deref(), expected, "{text}");
        }
        for text in
            ["a@x.org;b@x.org", "a@x.org,", "Ada <a@x.org>", "Ada a@x.org", "a", "@x.org", "a@"]
        {
            assert_eq!(email(text), None, "{text}");
        }
        let device_id = "A3F1C2D4-5678-90ab-cdef-1234567890ab";
        assert_eq!(device(&format!("{device_id};{device_id}")), None);
        assert_eq!(ctv("abcdefgh;ijklmnop"), None);
        for text in ["1HGCM82633A00435", "1HGCM82633A004352 x", ""] {
            assert_eq!(vin(text), None, "{text}");
        }
        assert!(vin("1HGCM-82633-A004352").is_some());
    }

    #[test]
    fn zip_strips_state_prefix() {
        for (text, expected) in [
            ("91790", Some("91790")),
            ("91790-3771", Some("91790-3771")),
            ("501", Some("501")),
            ("CA 91790", Some("91790")),
            ("M1B 1A1", Some("M1B 1A1")),
            ("SW1A 1AA", Some("SW1A 1AA")),
            ("91790 USA", None),
            ("91790 91791", None),
            ("91790/91791", None),
            ("91790.0", None),
            ("West Covina", None),
        ] {
            assert_eq!(zip(text), expected, "{text}");
        }
    }

    #[test]
    fn dates_are_parsed_in_configured_order() {
        use DateOrder::{Day, Month, Year};
        for (text, order, expected) in [
            ("1985-07-04", Year, Some("1985-07-04")),
            ("1985-07-04T00:00:00Z", Month, Some("1985-07-04")),
            ("19850704", Year, Some("1985-07-04")),
            ("19850704", Day, Some("1985-07-04")),
            ("7/4/1985", Month, Some("1985-07-04")),
            ("04.07.1985 00:00", Day, Some("1985-07-04")),
            ("07/04/1985", Year, None),
            ("07041985", Month, Some("1985-07-04")),
            ("07041985", Day, Some("1985-04-07")),
            ("07041985", Year, None),
            ("10122010", Year, None),
            ("20101210", Month, Some("2010-12-10")),
            ("07/04/85", Month, None),
            ("13/04/1985", Month, None),
            ("02/30/1985", Month, None),
            ("0000-01-01", Year, None),
            ("0001-01-01", Day, Some("0001-01-01")),
            ("July 4, 1985", Month, None),
        ] {
            assert_eq!(date(text, order).as_deref(), expected, "{text}");
        }
    }
}
