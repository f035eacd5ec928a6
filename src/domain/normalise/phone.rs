//! Telephone numbers, by the numbering plans of all countries as libphonenumber has them.

use std::{collections::BTreeMap, sync::LazyLock};

use rlibphonenumber::{
    NumberLengthType, PHONE_NUMBER_UTIL, PhoneNumber, PhoneNumberFormat, PhoneNumberType,
    Region as Plan, ValidationError,
};

use super::invalid;
use crate::{limits, refusal::Refusal, region::Region};

/// How many digits lists have that leave the country out.
const END: usize = 10;

const MEXICO: i32 = 52;

pub fn normalise(trimmed: &str, country: Option<Region>) -> Result<String, Refusal> {
    let plans = &*PHONE_NUMBER_UTIL;
    let country: Option<Plan> = country.and_then(|it| it.as_str().get(..2)?.parse().ok());
    let trimmed = without_fraction(trimmed);
    let typed = digits(trimmed);
    let joined = area_and_rest(trimmed);
    let text = joined.as_deref().unwrap_or(trimmed);
    if text.contains(',') || text.split(';').skip(1).any(|it| !it.contains('=')) {
        return invalid("it holds `,` or `;`: give one telephone number");
    }
    if holds_two(text, country) {
        return invalid("it holds `/` behind a whole number: give one telephone number");
    }
    let Some(number) = read(text, country)?.map(as_dialled) else {
        // Of a country that has no numbers yet; it was taken before.
        return typed.filter(|it| it.len() > 4).map_or_else(
            || {
                invalid(
                    "a telephone number is `+`, the country code and the number, such as +442079460958; where `+` is missing, its country must be known",
                )
            },
            Ok,
        );
    };
    // Letters on keys stand for digits, and in a name for nothing.
    let spelled = trimmed.chars().filter(|it| it.is_numeric()).count();
    let e164 = plans.format(&number, PhoneNumberFormat::E164).into_owned();
    match plans.is_possible_number_with_reason(&number) {
        _ if spelled + 1 < e164.len() && country.is_none() => {
            invalid("it holds letters: give one telephone number in digits")
        }
        Err(ValidationError::TooLong) => invalid(
            "it is longer than the telephone numbers of its country: give one number, and an extension behind `ext.`",
        ),
        Ok(NumberLengthType::IsPossible) => Ok(e164),
        _ if typed.is_none() => {
            invalid("it is shorter than the telephone numbers of its country: give all of it")
        }
        Err(_) => Ok(typed.unwrap_or(e164)),
        Ok(_) => Ok(e164),
    }
}

/// Leaves out the `.0` of a number that a program took for a fraction.
fn without_fraction(text: &str) -> &str {
    let is_whole = |it: &&str| {
        it.trim_start_matches('+')
            .bytes()
            .all(|b| b.is_ascii_digit())
    };
    [".0", ".00"]
        .iter()
        .find_map(|it| text.strip_suffix(it))
        .filter(is_whole)
        .unwrap_or(text)
}

/// Whether a `/` stands behind a number that is whole without the rest: `030 1234567/68`.
fn holds_two(text: &str, country: Option<Plan>) -> bool {
    text.match_indices('/').any(|(at, _)| {
        let before = &text[..at];
        let digits = before.bytes().filter(u8::is_ascii_digit).count();
        valid(before, country).is_some() || country.is_none() && digits >= END
    })
}

/// A number that its country's plan has.
fn valid(text: &str, country: Option<Plan>) -> Option<PhoneNumber> {
    let number = as_dialled(PHONE_NUMBER_UTIL.parse(text, country).ok()?);
    let is_valid = PHONE_NUMBER_UTIL.is_valid_number(&number);
    is_valid.then_some(number)
}

/// Reads a number. Where its country is known, it may still have a country code without the `+`, as many programs write it.
fn read(text: &str, country: Option<Plan>) -> Result<Option<PhoneNumber>, Refusal> {
    let plans = &*PHONE_NUMBER_UTIL;
    let bare = text.trim_start_matches(|it: char| !it.is_numeric() && it != '+');
    let abroad = |text: &str| valid(&format!("+{text}"), None);
    if let Some(number) = bare.strip_prefix("00").and_then(abroad) {
        return Ok(Some(number));
    }
    let national = plans.parse(text, country).ok();
    if country.is_none() || bare.starts_with('+') {
        return Ok(national);
    }
    let abroad = abroad(bare);
    let Some(national) = national.filter(|it| abroad.is_none() || plans.is_valid_number(it)) else {
        return Ok(abroad);
    };
    let digits = |text: &str| -> String { text.chars().filter(char::is_ascii_digit).collect() };
    let typed = digits(text);
    let at_home = plans.format(&national, PhoneNumberFormat::National);
    if digits(&at_home) == typed || abroad.as_ref() == Some(&national) {
        return Ok(Some(national));
    }
    let has_code = typed.starts_with(&national.country_code.to_string());
    let is_usual_abroad = abroad.as_ref().is_some_and(is_usual);
    match (is_usual(&national), is_usual_abroad) {
        (true, false) => return Ok(Some(national)),
        (false, true) => return Ok(abroad),
        (false, false) if abroad.is_none() && !has_code => return Ok(Some(national)),
        _ => {}
    }
    invalid(
        "it isn't clear whether it begins with a country code: write `+` before that, or the 0 before the area code",
    )
}

/// Whether a number is as long as most of its country: some plans allow far longer and shorter ones.
fn is_usual(number: &PhoneNumber) -> bool {
    let plans = &*PHONE_NUMBER_UTIL;
    let length = |it: &PhoneNumber| plans.format(it, PhoneNumberFormat::E164).len();
    let Some(region) = plans.get_region_for_country_code(number.country_code) else {
        return false;
    };
    let examples = [PhoneNumberType::FixedLine, PhoneNumberType::Mobile];
    let examples = examples.map(|it| plans.get_example_number_for_type_and_region(region, it));
    let lengths = || examples.iter().flatten().map(length);
    let length = length(number);
    lengths().any(|it| it <= length) && lengths().any(|it| it >= length)
}

/// Joins an area code and the seven digits behind it, as the National Do Not Call Registry of the United States has them in two fields.
fn area_and_rest(text: &str) -> Option<String> {
    let (area, rest) = text.split_once(',')?;
    let digits = |text: &str| text.bytes().all(|it| it.is_ascii_digit());
    (area.len() == 3 && rest.len() == 7 && digits(area) && digits(rest))
        .then(|| format!("{area}{rest}"))
}

/// Mobile numbers of Mexico had a 1 behind the country code until 2019, and many lists still have it.
fn as_dialled(mut number: PhoneNumber) -> PhoneNumber {
    let after = number.national_number.checked_sub(10_000_000_000);
    if let Some(after) = after.filter(|it| number.country_code == MEXICO && *it < 10_000_000_000) {
        number.national_number = after;
    }
    number
}

/// A number by its digits alone, as it was hashed before: `+` and at most 15 digits.
fn digits(trimmed: &str) -> Option<String> {
    let kept = trimmed.chars().filter(|c| {
        !c.is_whitespace() && !matches!(c, '.' | '-' | '(' | ')' | '\u{2010}'..='\u{2015}')
    });
    let kept: String = kept.collect();
    let digits = kept.strip_prefix('+')?;
    let fits = (1..=limits::PHONE_DIGITS).contains(&digits.len())
        && digits.bytes().all(|b| b.is_ascii_digit())
        && !digits.starts_with('0');
    fits.then_some(kept)
}

/// What is dialled at home before a number, by country code: the 0 of `+44 (0)20`. Countries without it are left out.
static HOME_PREFIXES: LazyLock<BTreeMap<i32, String>> = LazyLock::new(|| {
    let plans = &*PHONE_NUMBER_UTIL;
    let prefix = |code: i32| {
        let example = plans.get_region_for_country_code(code)?;
        let example = plans.get_example_number(example).ok()?;
        let dialled = plans.format(&example, PhoneNumberFormat::National);
        let abroad = plans.format(&example, PhoneNumberFormat::E164);
        let dialled: String = dialled.chars().filter(char::is_ascii_digit).collect();
        let prefix = dialled.strip_suffix(abroad.strip_prefix(&format!("+{code}"))?)?;
        (!prefix.is_empty()).then(|| (code, prefix.to_owned()))
    };
    let prefixes = plans.get_supported_calling_codes().filter_map(prefix);
    prefixes.chain([(MEXICO, "1".to_owned())]).collect()
});

/// Others hash the digits without `+`. And what is dialled at home only was once taken for a part of the number.
pub fn others(value: &str, trimmed: &str) -> Vec<String> {
    let mut others = vec![value.trim_start_matches('+').to_owned()];
    others.extend(digits(trimmed));
    // No country code begins another.
    let national = (1..=3).find_map(|length| {
        let (code, national) = value.strip_prefix('+')?.split_at_checked(length)?;
        let prefix = HOME_PREFIXES.get(&code.parse().ok()?)?;
        Some(format!("+{code}{prefix}{national}"))
    });
    others.extend(national.as_deref().and_then(digits));
    others
}

/// The last ten digits of a number that has more.
pub fn end(value: &str) -> Option<String> {
    let digits = value.strip_prefix('+')?;
    let (_, end) = digits.split_at_checked(digits.len().checked_sub(END)?)?;
    (end.len() < digits.len()).then(|| end.to_owned())
}

/// What a list means that leaves the country out, as the National Do Not Call Registry does: the last ten digits. None where a country is named
/// by `+`, or where it takes one to tell: a number that hasn't ten digits without the 0 before them.
pub fn without_country(raw: &str) -> Option<String> {
    let text = without_fraction(raw.trim());
    let joined = area_and_rest(text);
    let text = joined.as_deref().unwrap_or(text);
    let kept = text.chars().filter(|c| {
        !c.is_whitespace() && !matches!(c, '.' | '-' | '(' | ')' | '/' | '\u{2010}'..='\u{2015}')
    });
    let kept: String = kept.collect();
    if !kept.bytes().all(|it| it.is_ascii_digit()) || holds_two(text, None) {
        return None;
    }
    match kept.strip_prefix('0') {
        None if kept.len() == END => Some(kept),
        Some(rest) if rest.len() == END && !rest.starts_with('0') => {
            let mut plans = PHONE_NUMBER_UTIL.get_supported_regions();
            plans
                .any(|it| valid(&kept, Some(it)).is_some())
                .then(|| rest.to_owned())
        }
        Some(rest) if !rest.starts_with('0') => None,
        _ => {
            let number = text.strip_prefix("00").unwrap_or(text);
            let number = valid(&format!("+{number}"), None)?;
            end(&PHONE_NUMBER_UTIL.format(&number, PhoneNumberFormat::E164))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(raw: &str) -> Option<String> {
        normalise(raw, None).ok()
    }

    #[test]
    fn a_number_is_one_in_every_form() {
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
                assert_eq!(of(form).as_deref(), Some(number), "{form}");
            }
        }
    }

    #[test]
    fn what_is_no_number_of_anybody_is_refused() {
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
            assert_eq!(of(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn a_national_number_is_taken_where_its_country_is_known() {
        let of = |raw, country| normalise(raw, Some(Region::parse(country).unwrap())).ok();
        assert_eq!(of("(202) 555-0101", "US").as_deref(), Some("+12025550101"));
        assert_eq!(of("020 7946 0958", "GB").as_deref(), Some("+442079460958"));
        assert_eq!(of("+49 30 123456", "US-CA").as_deref(), Some("+4930123456"));
        assert_eq!(of("01 23 45 67 89", "FR").as_deref(), Some("+33123456789"));
        assert_eq!(of("202,5550101", "US").as_deref(), Some("+12025550101"));
        assert_eq!(of("555-0101", "US"), None, "an area code is missing");
        assert_eq!(of("01 23 45 67 89", "EU"), None);
    }

    #[test]
    fn a_country_code_without_its_plus_is_told_from_an_area_code() {
        let of = |raw, country| normalise(raw, Some(Region::parse(country).unwrap())).ok();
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
            // Without the zero before it, as spreadsheets leave it.
            ("15112345678", "DE", Some("+4915112345678")),
            ("2031234567", "GB", Some("+442031234567")),
            // Written as at home, though Hungary and the United States have such numbers.
            ("(361) 234-5678", "US", Some("+13612345678")),
            ("13012345678", "CN", Some("+8613012345678")),
            ("04931 123456", "DE", Some("+494931123456")),
            ("tel:4915112345678", "DE", Some("+4915112345678")),
            ("'0044 20 7946 0958", "US", Some("+442079460958")),
            // Of Germany or of the United States.
            ("16012345678", "DE", None),
            // A digit is missing, or it is a far longer number than others.
            ("491511234567", "DE", None),
        ] {
            assert_eq!(of(raw, country).as_deref(), number, "{raw} {country}");
        }
    }

    #[test]
    #[ignore = "slow: .ci/run"]
    fn no_number_of_any_country_is_taken_for_another() {
        let plans = &*PHONE_NUMBER_UTIL;
        let kinds = [PhoneNumberType::FixedLine, PhoneNumberType::Mobile];
        let (mut read, mut refused) = (0, 0);
        for (plan, kind) in plans
            .get_supported_regions()
            .flat_map(|plan| kinds.map(|kind| (plan, kind)))
        {
            let example = plans.get_example_number_for_type_and_region(plan, kind);
            let (Ok(region), Ok(example)) = (Region::parse(&format!("{plan:?}")), example) else {
                continue;
            };
            let number = plans.format(&example, PhoneNumberFormat::E164);
            let at_home = plans.format(&example, PhoneNumberFormat::National);
            let without_plus = number.trim_start_matches('+');
            for form in [&*at_home, without_plus, &format!("00{without_plus}")] {
                match normalise(form, Some(region)) {
                    Ok(it) => assert_eq!(it, number, "{form} {region:?}"),
                    Err(_) => refused += 1,
                }
                read += 1;
            }
        }
        assert!(read > 1_000 && refused < 10, "{refused} of {read}");
    }

    #[test]
    fn two_numbers_are_not_one() {
        let of = |raw, country| normalise(raw, Some(Region::parse(country).unwrap()));
        for (raw, country) in [
            ("030 1234567/68", "DE"),
            ("030/1234567/68", "DE"),
            ("202-555-0101/0102", "US"),
        ] {
            let said = of(raw, country).unwrap_err().to_string();
            assert!(said.contains("`/`"), "{raw}: {said}");
        }
        for (raw, number) in [
            ("030/1234567", "+49301234567"),
            ("0171/1234567", "+491711234567"),
        ] {
            assert_eq!(of(raw, "DE").as_deref(), Ok(number), "{raw}");
        }
    }

    #[test]
    fn two_zeros_stand_for_the_plus() {
        for (raw, number) in [
            ("0041 (0)79 123 45 67", "+41791234567"),
            ("0031 (0)6 12345678", "+31612345678"),
            ("0032 (0)470 12 34 56", "+32470123456"),
            ("0033 (0)6 12 34 56 78", "+33612345678"),
            ("0046 (0)70 123 45 67", "+46701234567"),
            ("0049 (0)30 123456", "+4930123456"),
        ] {
            assert_eq!(of(raw).as_deref(), Some(number), "{raw}");
            assert_eq!(without_country(raw), end(number), "{raw}");
        }
    }

    #[test]
    fn what_others_hash_of_a_number_is_known() {
        let others = others("+442079460958", "+44 (0)20 7946 0958");
        assert!(others.contains(&"442079460958".to_owned()));
        assert!(
            others.contains(&"+4402079460958".to_owned()),
            "as it was hashed before"
        );
        assert_eq!(
            super::others("+12025550101", "+12025550101"),
            ["12025550101", "+12025550101"]
        );
        assert_eq!(end("+12025550101").as_deref(), Some("2025550101"));
        assert_eq!(end("+4791234567"), None, "it is all of it");
    }

    #[test]
    fn a_list_without_countries_has_the_last_ten_digits() {
        for (raw, end) in [
            ("2025550101", Some("2025550101")),
            ("(202) 555-0101", Some("2025550101")),
            ("202,5550101", Some("2025550101")),
            ("1-202-555-0101", Some("2025550101")),
            ("020 7946 0958", Some("2079460958")),
            ("0044 20 7946 0958", Some("2079460958")),
            // Of +33 1 23 45 67 89 the last ten digits are others.
            ("01 23 45 67 89", None),
            ("555-0101", None),
            ("+12025550101", None),
            ("n/a", None),
            ("12025550101.0", Some("2025550101")),
            ("2025550101.0", Some("2025550101")),
            ("2025550101.00", Some("2025550101")),
            ("4915112345678", Some("5112345678")),
            // Two numbers.
            ("202-555-0101/0102", None),
            ("919-555-0101/02", None),
            ("030 1234567/68", None),
            // What is dialled at home before a number isn't a part of it.
            ("8 029 123-45-67", None),
            ("011 15-2345-6789", None),
        ] {
            assert_eq!(without_country(raw).as_deref(), end, "{raw}");
        }
    }
}
