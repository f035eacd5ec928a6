//! Phone number normalization, based on libphonenumber's numbering plans.

use std::{
    collections::BTreeMap,
    sync::{LazyLock, OnceLock},
};

use rlibphonenumber::{
    NumberLengthType, PHONE_NUMBER_UTIL, PhoneNumber, PhoneNumberFormat, PhoneNumberType,
    Region as Plan, ValidationError,
};

use super::invalid;
use crate::{limits, region::Region, rejection::Rejection};

/// The number of digits in a phone number from a suppression list that omits country codes.
const SUFFIX_DIGITS: usize = 10;

const MEXICO: i32 = 52;

pub fn normalize(trimmed: &str, country: Option<Region>) -> Result<String, Rejection> {
    let plans = &*PHONE_NUMBER_UTIL;
    let country: Option<Plan> = country.and_then(|region| region.as_str().get(..2)?.parse().ok());
    let trimmed = strip_fraction(trimmed);
    let typed = digits_only(trimmed);
    let joined = join_area_code(trimmed);
    let text = joined.as_deref().unwrap_or(trimmed);
    if text.contains(',') || text.split(';').skip(1).any(|part| !part.contains('=')) {
        return invalid("the phone number contains `,` or `;`; provide a single number");
    }
    if contains_two_numbers(text, country) {
        return invalid(
            "the value appears to contain two phone numbers separated by `/`; provide a single \
             number",
        );
    }
    let Some(number) = parse_number(text, country)?.map(strip_mexican_mobile_prefix) else {
        // Accept numbers with an unassigned country code, because earlier versions accepted them.
        return typed.filter(|number| number.len() > 4).map_or_else(
            || {
                invalid(
                    "the phone number must start with `+` and the country code (such as \
                     +442079460958), unless the namespace has a country for phone numbers \
                     (`refrain namespace configure --phone-country`)",
                )
            },
            Ok,
        );
    };
    // libphonenumber converts letters to keypad digits, so arbitrary text can parse as a phone
    // number. Count the digits in the input to detect this case.
    let digit_count = trimmed.chars().filter(|c| c.is_numeric()).count();
    let e164 = plans.format(&number, PhoneNumberFormat::E164).into_owned();
    match plans.is_possible_number_with_reason(&number) {
        _ if digit_count + 1 < e164.len() && country.is_none() => invalid(
            "the phone number contains letters; provide a single phone number written in digits",
        ),
        Err(ValidationError::TooLong) => invalid(
            "the phone number is too long for the country's numbering plan; provide a single \
             number, and put `ext.` before any extension",
        ),
        Ok(NumberLengthType::IsPossible) => Ok(e164),
        _ if typed.is_none() => invalid(
            "the phone number is too short for the country's numbering plan; provide the \
                complete number",
        ),
        Err(_) => Ok(typed.unwrap_or(e164)),
        Ok(_) => Ok(e164),
    }
}

/// Strips the `.0` that is appended when a tool such as a spreadsheet treats a phone number as a
/// float.
fn strip_fraction(text: &str) -> &str {
    let is_integer =
        |number: &&str| number.trim_start_matches('+').bytes().all(|b| b.is_ascii_digit());
    [".0", ".00"]
        .iter()
        .find_map(|fraction| text.strip_suffix(fraction))
        .filter(is_integer)
        .unwrap_or(text)
}

/// Returns whether a `/` follows a complete number, as in `030 1234567/68`, which denotes two
/// numbers.
fn contains_two_numbers(text: &str, country: Option<Plan>) -> bool {
    text.match_indices('/').any(|(at, _)| {
        let before = &text[..at];
        let digits = before.bytes().filter(u8::is_ascii_digit).count();
        parse_valid(before, country).is_some() || country.is_none() && digits >= SUFFIX_DIGITS
    })
}

/// Parses `text` and returns the number if it is valid in its country's numbering plan.
fn parse_valid(text: &str, country: Option<Plan>) -> Option<PhoneNumber> {
    let number = strip_mexican_mobile_prefix(PHONE_NUMBER_UTIL.parse(text, country).ok()?);
    let is_valid = PHONE_NUMBER_UTIL.is_valid_number(&number);
    is_valid.then_some(number)
}

/// Returns whether a number in E.164 format is valid in its country's numbering plan. This is
/// stricter than normalization, which checks only the length.
pub fn is_valid_phone(number: &str) -> bool {
    parse_valid(number, None).is_some()
}

/// Returns whether `typed` is how its country writes `number`, which is in E.164 format.
///
/// A country's formats cover more numbers than its assigned ranges, so this accepts a number in a
/// range that is newer than the bundled numbering plan.
pub fn has_national_pattern(number: &str, typed: &str) -> bool {
    let digits = |text: &str| -> String { text.chars().filter(char::is_ascii_digit).collect() };
    let plans = &*PHONE_NUMBER_UTIL;
    plans.parse(number, None).is_ok_and(|parsed| {
        // A number that matches none of the formats is returned without separators.
        let national = plans.format(&parsed, PhoneNumberFormat::National);
        national.contains(|c: char| !c.is_ascii_digit())
            && [digits(&national), digits(number)].contains(&digits(strip_fraction(typed)))
    })
}

/// Returns whether `raw` starts with `+` and an assigned country code, and is accepted without a
/// default country.
pub fn has_country_code(raw: &str) -> bool {
    let text = raw.trim();
    raw.len() <= limits::MAX_IDENTIFIER_BYTES
        && text.starts_with('+')
        && PHONE_NUMBER_UTIL.parse(text, None).is_ok()
        && normalize(text, None).is_ok()
}

/// Loads the numbering plans, which otherwise happens when the first phone number is parsed.
pub fn load_numbering_plans() {
    LazyLock::force(&PHONE_NUMBER_UTIL);
}

/// Returns the main country that uses a calling code, such as `GB` for 44.
pub fn region_for_calling_code(code: i32) -> Option<Region> {
    let mut codes = PHONE_NUMBER_UTIL.get_supported_calling_codes();
    let code = codes.find(|known| *known == code)?;
    let plan = PHONE_NUMBER_UTIL.get_region_for_country_code(code)?;
    Region::parse(&format!("{plan:?}")).ok()
}

/// Parses a phone number. Many systems omit the leading `+`, so the input may be in international
/// format without it, even when `country` is set.
fn parse_number(text: &str, country: Option<Plan>) -> Result<Option<PhoneNumber>, Rejection> {
    let plans = &*PHONE_NUMBER_UTIL;
    let bare = text.trim_start_matches(|c: char| !c.is_numeric() && c != '+');
    let international = |text: &str| parse_valid(&format!("+{text}"), None);
    if let Some(number) = bare.strip_prefix("00").and_then(international) {
        return Ok(Some(number));
    }
    let national = plans.parse(text, country).ok();
    if country.is_none() || bare.starts_with('+') {
        return Ok(national);
    }
    let Some(national) = national else {
        return Ok(international(bare));
    };
    let digits = |text: &str| -> String { text.chars().filter(char::is_ascii_digit).collect() };
    let typed = digits(text);
    let is_national_format = digits(&plans.format(&national, PhoneNumberFormat::National)) == typed;
    let is_valid = plans.is_valid_number(&national);
    if is_valid && is_national_format {
        return Ok(Some(national));
    }
    let international = international(bare);
    if international.is_some() && !is_valid {
        return Ok(international);
    }
    if is_national_format || international.as_ref() == Some(&national) {
        return Ok(Some(national));
    }
    let has_code = typed.starts_with(&national.country_code.to_string());
    let is_typical_international = international.as_ref().is_some_and(has_typical_length);
    match (has_typical_length(&national), is_typical_international) {
        (true, false) => return Ok(Some(national)),
        (false, true) => return Ok(international),
        (false, false) if international.is_none() && !has_code => return Ok(Some(national)),
        _ => {}
    }
    invalid(
        "the phone number is ambiguous; put `+` before the country code, or 0 before the area code",
    )
}

/// Returns whether the number has a typical length for its country. Some numbering plans also allow
/// much longer or shorter numbers.
fn has_typical_length(number: &PhoneNumber) -> bool {
    let plans = &*PHONE_NUMBER_UTIL;
    let length = |number: &PhoneNumber| plans.format(number, PhoneNumberFormat::E164).len();
    let Some(region) = plans.get_region_for_country_code(number.country_code) else {
        return false;
    };
    let examples = [PhoneNumberType::FixedLine, PhoneNumberType::Mobile];
    let examples = examples.map(|kind| plans.get_example_number_for_type_and_region(region, kind));
    let lengths = || examples.iter().flatten().map(length);
    let length = length(number);
    lengths().any(|example_length| example_length <= length)
        && lengths().any(|example_length| example_length >= length)
}

/// Joins an area code and a seven-digit number that are separated by a comma, as in the US National
/// Do Not Call Registry.
fn join_area_code(text: &str) -> Option<String> {
    let (area, rest) = text.split_once(',')?;
    let all_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    (area.len() == 3 && rest.len() == 7 && all_digits(area) && all_digits(rest))
        .then(|| format!("{area}{rest}"))
}

/// Removes the `1` that followed the country code in Mexican mobile numbers until 2019. Many lists
/// still include it.
fn strip_mexican_mobile_prefix(mut number: PhoneNumber) -> PhoneNumber {
    let after = number.national_number.checked_sub(10_000_000_000);
    if let Some(after) =
        after.filter(|rest| number.country_code == MEXICO && *rest < 10_000_000_000)
    {
        number.national_number = after;
    }
    number
}

/// Returns the legacy normalized form: `+` and up to 15 digits, with separators removed.
fn digits_only(trimmed: &str) -> Option<String> {
    let stripped = trimmed.chars().filter(|c| {
        !c.is_whitespace() && !matches!(c, '.' | '-' | '(' | ')' | '\u{2010}'..='\u{2015}')
    });
    let stripped: String = stripped.collect();
    let digits_only = stripped.strip_prefix('+')?;
    let is_valid = (1..=limits::MAX_PHONE_DIGITS).contains(&digits_only.len())
        && digits_only.bytes().all(|b| b.is_ascii_digit())
        && !digits_only.starts_with('0');
    is_valid.then_some(stripped)
}

/// Returns the national trunk prefix for a country code, such as the `0` in `+44 (0)20`.
///
/// Each prefix is derived on first use. Deriving all of them would compile the patterns of every
/// numbering plan, which takes most of a second.
fn trunk_prefix(code: i32) -> Option<&'static str> {
    static PREFIXES: LazyLock<BTreeMap<i32, OnceLock<Option<String>>>> = LazyLock::new(|| {
        let codes = PHONE_NUMBER_UTIL.get_supported_calling_codes();
        codes.map(|code| (code, OnceLock::new())).collect()
    });
    let derive = || {
        let plans = &*PHONE_NUMBER_UTIL;
        let example = plans.get_region_for_country_code(code)?;
        let example = plans.get_example_number(example).ok()?;
        let dialed = plans.format(&example, PhoneNumberFormat::National);
        let international = plans.format(&example, PhoneNumberFormat::E164);
        let dialed: String = dialed.chars().filter(char::is_ascii_digit).collect();
        let prefix = dialed.strip_suffix(international.strip_prefix(&format!("+{code}"))?)?;
        (!prefix.is_empty()).then(|| prefix.to_owned())
    };
    match code {
        MEXICO => Some("1"),
        _ => PREFIXES.get(&code)?.get_or_init(derive).as_deref(),
    }
}

/// Returns the alternate spellings of a phone number. These are needed because other systems hash
/// the number without the `+`, and earlier versions of Refrain did not remove the national trunk
/// prefix.
pub fn alternates(value: &str, trimmed: &str) -> Vec<String> {
    let mut alternates = vec![value.trim_start_matches('+').to_owned()];
    alternates.extend(digits_only(trimmed));
    // Country codes are prefix-free, so at most one length matches.
    let national = (1..=3).find_map(|length| {
        let (code, national) = value.strip_prefix('+')?.split_at_checked(length)?;
        let prefix = trunk_prefix(code.parse().ok()?)?;
        Some(format!("+{code}{prefix}{national}"))
    });
    alternates.extend(national.as_deref().and_then(digits_only));
    alternates
}

/// Returns the last ten digits of a number that has more than ten.
pub fn suffix(value: &str) -> Option<String> {
    let digits = value.strip_prefix('+')?;
    let (_, suffix) = digits.split_at_checked(digits.len().checked_sub(SUFFIX_DIGITS)?)?;
    (suffix.len() < digits.len()).then(|| suffix.to_owned())
}

/// Returns the last ten digits of a phone number that has no country code. Such numbers appear in
/// lists like the US National Do Not Call Registry.
///
/// Returns `None` if the number starts with `+`. Also returns `None` if the number starts with a
/// single `0` that is not followed by exactly ten digits, because the result would then depend on
/// the country.
pub fn national_suffix(raw: &str) -> Option<String> {
    let text = strip_fraction(raw.trim());
    let joined = join_area_code(text);
    let text = joined.as_deref().unwrap_or(text);
    let stripped = text.chars().filter(|c| {
        !c.is_whitespace() && !matches!(c, '.' | '-' | '(' | ')' | '/' | '\u{2010}'..='\u{2015}')
    });
    let stripped: String = stripped.collect();
    if !stripped.bytes().all(|byte| byte.is_ascii_digit()) || contains_two_numbers(text, None) {
        return None;
    }
    match stripped.strip_prefix('0') {
        None if stripped.len() == SUFFIX_DIGITS => Some(stripped),
        Some(rest) if rest.len() == SUFFIX_DIGITS && !rest.starts_with('0') => {
            let mut plans = PHONE_NUMBER_UTIL.get_supported_regions();
            plans.any(|plan| parse_valid(&stripped, Some(plan)).is_some()).then(|| rest.to_owned())
        }
        Some(rest) if !rest.starts_with('0') => None,
        _ => {
            let number = text.strip_prefix("00").unwrap_or(text);
            let number = parse_valid(&format!("+{number}"), None)?;
            suffix(&PHONE_NUMBER_UTIL.format(&number, PhoneNumberFormat::E164))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_normalize(raw: &str) -> Option<String> {
        normalize(raw, None).ok()
    }

    #[test]
    fn all_formats_normalize_to_e164() {
        for (forms, number) in [
            (
                &[
                    "+44 (0)20 7946 0958",
                    "+44 20 7946 0958",
                    "+4402079460958",
                    "tel:+44-20-7946-0958",
                    "+44.20.79\u{2011}46\u{a0}0958",
                    "+44 20 7946 0958 ext. 12",
                    "+44 20 7946 0958 x12",
                    "+\u{664}\u{664} 20 7946 0958",
                ][..],
                "+442079460958",
            ),
            (&["+49 (0)30 123456", "+49 (30) 123-456"], "+4930123456"),
            (&["+39 06 698 12345"], "+390669812345"),
            (&["+52 1 55 1234 5678", "+52 55 1234 5678"], "+525512345678"),
            (&["+1 (202) 555-0101", "+1 1 202 555 0101"], "+12025550101"),
        ] {
            for form in forms {
                assert_eq!(try_normalize(form).as_deref(), Some(number), "{form}");
            }
        }
    }

    #[test]
    fn invalid_numbers_are_rejected() {
        for bad in [
            "+1",
            "+44",
            "+",
            "2025550101",
            "+0301",
            "+1234567890123456",
            "+49x",
            "n/a",
            "+44 20 7946 0958 or 0959",
            "+44 20 7946 0958/0959",
            "+44 20 7946 0958 12",
            "+1 202 call me",
            "+47 12 34 56 78,87654321",
            "+47 12 34 56 78;87654321",
        ] {
            assert_eq!(try_normalize(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn national_number_is_accepted_with_default_country() {
        let try_normalize =
            |raw, country| normalize(raw, Some(Region::parse(country).unwrap())).ok();
        assert_eq!(try_normalize("(202) 555-0101", "US").as_deref(), Some("+12025550101"));
        assert_eq!(try_normalize("020 7946 0958", "GB").as_deref(), Some("+442079460958"));
        assert_eq!(try_normalize("+49 30 123456", "US-CA").as_deref(), Some("+4930123456"));
        assert_eq!(try_normalize("01 23 45 67 89", "FR").as_deref(), Some("+33123456789"));
        assert_eq!(try_normalize("202,5550101", "US").as_deref(), Some("+12025550101"));
        assert_eq!(try_normalize("555-0101", "US"), None, "the area code is missing");
        assert_eq!(try_normalize("01 23 45 67 89", "EU"), None);
    }

    #[test]
    fn bare_country_code_is_distinguished_from_area_code() {
        let try_normalize =
            |raw, country| normalize(raw, Some(Region::parse(country).unwrap())).ok();
        for (raw, country, number) in [
            ("4915112345678", "DE", Some("+4915112345678")),
            ("491711234567", "DE", Some("+491711234567")),
            ("491761234567", "DE", Some("+491761234567")),
            ("4917612345678", "DE", Some("+4917612345678")),
            ("491601234567", "DE", Some("+491601234567")),
            ("49 (0)151 12345678", "DE", Some("+4915112345678")),
            ("4915112345678.0", "DE", Some("+4915112345678")),
            ("436601234567", "DE", Some("+436601234567")),
            ("0044 20 7946 0958", "US", Some("+442079460958")),
            // Spreadsheets drop the leading zero.
            ("15112345678", "DE", Some("+4915112345678")),
            ("2031234567", "GB", Some("+442031234567")),
            // A number is interpreted in the given country's national format first. With a leading
            // `+`, the next two inputs would also be valid as a Hungarian number and a US number,
            // respectively.
            ("(361) 234-5678", "US", Some("+13612345678")),
            ("13012345678", "CN", Some("+8613012345678")),
            ("04931 123456", "DE", Some("+494931123456")),
            ("tel:4915112345678", "DE", Some("+4915112345678")),
            ("'0044 20 7946 0958", "US", Some("+442079460958")),
            // Ambiguous: could be a German or a US number.
            ("16012345678", "DE", None),
            // Ambiguous: either a digit is missing or the number is unusually long.
            ("491511234567", "DE", None),
        ] {
            assert_eq!(try_normalize(raw, country).as_deref(), number, "{raw} {country}");
        }
    }

    #[test]
    #[ignore = "slow: .ci/run"]
    fn example_numbers_are_never_misparsed() {
        let plans = &*PHONE_NUMBER_UTIL;
        let kinds = [PhoneNumberType::FixedLine, PhoneNumberType::Mobile];
        let (mut total, mut rejected) = (0, 0);
        for (plan, kind) in
            plans.get_supported_regions().flat_map(|plan| kinds.map(|kind| (plan, kind)))
        {
            let example = plans.get_example_number_for_type_and_region(plan, kind);
            let (Ok(region), Ok(example)) = (Region::parse(&format!("{plan:?}")), example) else {
                continue;
            };
            let number = plans.format(&example, PhoneNumberFormat::E164);
            let national_format = plans.format(&example, PhoneNumberFormat::National);
            let without_plus = number.trim_start_matches('+');
            for form in [&*national_format, without_plus, &format!("00{without_plus}")] {
                match normalize(form, Some(region)) {
                    Ok(normalized) => assert_eq!(normalized, number, "{form} {region:?}"),
                    Err(_) => rejected += 1,
                }
                total += 1;
            }
        }
        assert!(total > 1_000 && rejected < 10, "{rejected} of {total}");
    }

    #[test]
    fn slash_after_complete_number_is_rejected() {
        let try_normalize = |raw, country| normalize(raw, Some(Region::parse(country).unwrap()));
        for (raw, country) in
            [("030 1234567/68", "DE"), ("030/1234567/68", "DE"), ("202-555-0101/0102", "US")]
        {
            let message = try_normalize(raw, country).unwrap_err().to_string();
            assert!(message.contains("`/`"), "{raw}: {message}");
        }
        for (raw, number) in [("030/1234567", "+49301234567"), ("0171/1234567", "+491711234567")] {
            assert_eq!(try_normalize(raw, "DE").as_deref(), Ok(number), "{raw}");
        }
    }

    #[test]
    fn double_zero_prefix_is_treated_as_plus() {
        for (raw, number) in [
            ("0041 (0)79 123 45 67", "+41791234567"),
            ("0031 (0)6 12345678", "+31612345678"),
            ("0032 (0)470 12 34 56", "+32470123456"),
            ("0033 (0)6 12 34 56 78", "+33612345678"),
            ("0046 (0)70 123 45 67", "+46701234567"),
            ("0049 (0)30 123456", "+4930123456"),
        ] {
            assert_eq!(try_normalize(raw).as_deref(), Some(number), "{raw}");
            assert_eq!(national_suffix(raw), suffix(number), "{raw}");
        }
    }

    #[test]
    fn alternates_include_legacy_and_plusless_forms() {
        let alternates = alternates("+442079460958", "+44 (0)20 7946 0958");
        assert!(alternates.contains(&"442079460958".to_owned()));
        assert!(
            alternates.contains(&"+4402079460958".to_owned()),
            "the legacy spelling must be included"
        );
        assert_eq!(
            super::alternates("+12025550101", "+12025550101"),
            ["12025550101", "+12025550101"]
        );
        assert_eq!(suffix("+12025550101").as_deref(), Some("2025550101"));
        assert_eq!(suffix("+4791234567"), None, "a ten-digit number has no separate suffix");
    }

    #[test]
    fn national_list_entry_yields_last_ten_digits() {
        for (raw, suffix) in [
            ("2025550101", Some("2025550101")),
            ("(202) 555-0101", Some("2025550101")),
            ("202,5550101", Some("2025550101")),
            ("1-202-555-0101", Some("2025550101")),
            ("020 7946 0958", Some("2079460958")),
            ("0044 20 7946 0958", Some("2079460958")),
            // The international form is +33 1 23 45 67 89. Its last ten digits include part of the
            // country code, so they cannot be derived from the national form.
            ("01 23 45 67 89", None),
            ("555-0101", None),
            ("+12025550101", None),
            ("n/a", None),
            ("12025550101.0", Some("2025550101")),
            ("2025550101.0", Some("2025550101")),
            ("2025550101.00", Some("2025550101")),
            ("4915112345678", Some("5112345678")),
            // Each value contains two numbers.
            ("202-555-0101/0102", None),
            ("919-555-0101/02", None),
            ("030 1234567/68", None),
            // National dialing prefixes are not part of the number.
            ("8 029 123-45-67", None),
            ("011 15-2345-6789", None),
        ] {
            assert_eq!(national_suffix(raw).as_deref(), suffix, "{raw}");
        }
    }
}
