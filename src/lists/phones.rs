//! Parses the phone numbers in a cell.

use std::{collections::HashMap, sync::LazyLock};

use refrain_domain::{
    Region, has_national_pattern, is_valid_phone, national_suffix, region_for_calling_code,
};

use super::{
    columns::{is_placeholder, simplified},
    normalize::normalized,
    time,
};

const LOST_DIGITS: &str = "the number is in scientific notation and has lost digits, probably in \
    a spreadsheet; export the list again with the column formatted as text";

const INVALID_IN_COUNTRY: &str = "the phone number is not valid in the assumed country; add its \
    country code, or correct the row's country (see --country-column)";

pub const NO_COUNTRY: &str = "the phone number has no country code; add one, or set the list's \
    country with --region";

pub const UNKNOWN_COUNTRY: &str = "the row's country is not recognized, and the phone number has \
    no country code; use an ISO country code such as MX, or exclude the column with --column \
    ignore=NAME";

/// The countries in which a number without a country code is interpreted.
#[derive(Debug, Clone, Copy, Default)]
pub struct Countries {
    pub row: Option<Region>,
    pub default: Option<Region>,
    /// Whether the row states a country that is not recognized.
    is_row_unknown: bool,
    /// Whether `default` is the namespace's phone country, which may not suit the list.
    is_default_implied: bool,
}

impl Countries {
    /// Returns the countries of a row that states none.
    pub fn of_list(default: Option<Region>, is_default_implied: bool) -> Self {
        Self { default, is_default_implied, ..Self::default() }
    }

    /// Returns the countries of a row whose country cell is `text`.
    pub fn for_row(self, text: &str) -> Self {
        let text = Some(text).filter(|text| !text.is_empty());
        let row = text.and_then(parse_country);
        let is_row_unknown = row.is_none() && !text.is_none_or(is_placeholder);
        Self { row, is_row_unknown, ..self }
    }

    /// Returns whether the number `text` falls back to the default country only because the row's
    /// country is not recognized.
    pub fn is_uncertain_for(self, text: &str) -> bool {
        let is_international = || {
            let number = normalized("phone", text, self.default);
            has_plus(text) || number.is_ok_and(|number| has_exit_code(text, &number))
        };
        self.is_row_unknown
            && self.default.is_some()
            && text.contains(char::is_numeric)
            && !is_international()
    }

    /// Returns the countries in order of preference.
    pub fn iter(self) -> impl Iterator<Item = Region> {
        let default = self.default.filter(|default| Some(*default) != self.row);
        self.row.into_iter().chain(default)
    }
}

/// ISO 3166-1 countries by their simplified names and alpha-3 codes.
static COUNTRY_NAMES: LazyLock<HashMap<&str, &str>> = LazyLock::new(|| {
    let lines = include_str!("countries.txt").lines();
    let entries = lines.filter_map(|line| line.split_once(' '));
    entries.flat_map(|(code, names)| names.split(' ').map(move |name| (name, code))).collect()
});

/// Parses a country's ISO code, name or calling code.
fn parse_country(text: &str) -> Option<Region> {
    if text.is_empty() {
        return None;
    }
    // Drop an addition, as in `Italy (IT)`.
    let key = simplified(text.split(" (").next().unwrap_or_default());
    if let Ok(calling_code) = key.parse() {
        return region_for_calling_code(calling_code);
    }
    let code = COUNTRY_NAMES.get(&*key).copied().unwrap_or(&key);
    Region::parse(code).ok().filter(|region| region.is_country())
}

/// Parses a region's code or a country's name. A calling code can stand for several countries.
pub fn parse_region(text: &str) -> Option<Region> {
    let is_name = !text.contains(|letter: char| letter.is_ascii_digit());
    Region::parse(text).ok().or_else(|| is_name.then(|| parse_country(text))?)
}

/// Maximum length in bytes of a cell that is tried as two numbers without a clear separator.
const PAIR_BYTES_MAX: usize = 256;

/// Splits a cell that contains several phone numbers. Returns any other cell whole.
pub fn split(text: &str) -> Vec<String> {
    let has_number = |part: &&str| part.bytes().filter(u8::is_ascii_digit).count() >= 7;
    if text.bytes().filter(u8::is_ascii_digit).count() < 14 {
        return vec![text.to_owned()];
    }
    let separators = [":::", " / ", " or ", " and "].into_iter();
    let separated =
        separators.fold(text.to_owned(), |text, separator| text.replace(separator, ";"));
    let separated = separated.replace(" +", ";+");
    let parts = separated.split([',', ';', '|', '\n', '\r']).map(str::trim);
    // A part with a few digits could be the alternative ending of the previous number.
    let parts: Vec<&str> =
        parts.filter(|part| part.contains(|c: char| c.is_ascii_digit())).collect();
    if parts.len() > 1 && parts.iter().all(has_number) {
        return parts.into_iter().map(str::to_owned).collect();
    }
    // Without a clear separator, accept two complete numbers of the same length.
    let mut halves = text
        .match_indices([' ', '/', '&'])
        .take_while(|_| text.len() <= PAIR_BYTES_MAX)
        .map(|(at, _)| (&text[..at], &text[at + 1..]));
    let is_pair = |(first, second): &(&str, &str)| {
        let length = digits(first).len();
        length >= 10 && length == digits(second).len()
    };
    match halves.find(is_pair) {
        Some(pair) => {
            <[&str; 2]>::from(pair).map(|half| half.trim_matches([' ', '/', '&']).to_owned()).into()
        }
        None => vec![text.to_owned()],
    }
}

/// Returns the value to send to the cluster for one phone number.
///
/// A number with a country code only needs a possible length, because numbering plans lag behind
/// assignments. Any other number must be valid in one of `countries`.
pub fn parse(text: &str, countries: Countries) -> Result<String, &'static str> {
    if !text.contains(char::is_numeric) {
        return Err("the phone number has no digits");
    }
    let expanded = expand_exponent(text).transpose()?;
    let text = expanded.as_deref().unwrap_or(text);
    if countries.iter().next().is_none() {
        return match normalized("phone", text, None) {
            Ok(_) => Ok(text.to_owned()),
            Err(_) if !has_plus(text) && digits(text).len() >= 7 => Err(NO_COUNTRY),
            Err(reason) => Err(reason),
        };
    }
    if has_plus(text) {
        return normalized("phone", text, countries.iter().next());
    }
    let mut error = INVALID_IN_COUNTRY;
    for country in countries.iter() {
        match normalized("phone", text, Some(country)) {
            Ok(number) if is_valid_phone(&number) || has_exit_code(text, &number) => {
                return Ok(number);
            }
            Ok(_) => error = INVALID_IN_COUNTRY,
            Err(reason) => error = reason,
        }
    }
    Err(error)
}

/// Accepts a national number that [`parse`] rejects only because its range may be new.
///
/// Bare digits are more likely another country's number, unless the country was stated.
pub fn parse_new_range(text: &str, countries: Countries) -> Option<String> {
    let number = normalized("phone", text, Some(countries.iter().next()?)).ok()?;
    let is_stated = countries.row.is_some() || !countries.is_default_implied;
    let groups = text.split(|c: char| !c.is_ascii_digit());
    let is_grouped = groups.filter(|group| !group.is_empty()).count() > 2;
    ((is_stated || is_grouped) && has_national_pattern(&number, text)).then_some(number)
}

/// Returns whether a cell is punctuated like a phone number, unlike an ID or an amount.
pub fn has_phone_format(text: &str) -> bool {
    let groups = text.split([' ', '-', '.', '/']).filter(|group| !group.is_empty());
    let lengths: Vec<usize> = groups.map(str::len).collect();
    let is_grouped = match lengths[..] {
        [3, 3, 4] => true,
        _ if text.contains('.') => lengths.len() == 5,
        _ => text.contains(' '),
    };
    let has_trunk_prefix = text.starts_with('0') && !text.starts_with("000");
    (9..=15).contains(&text.bytes().filter(u8::is_ascii_digit).count())
        && (is_grouped || has_trunk_prefix || text.starts_with(['(', '+']))
}

/// Returns the punctuated phone number at the start of a cell. It may be followed by an extension,
/// a label or another number.
pub fn leading_number(text: &str) -> Option<&str> {
    let end = text.find(|c: char| !c.is_ascii_digit() && !" +()-.".contains(c));
    let number = text[..end.unwrap_or(text.len())].trim_end_matches([' ', '(']);
    let is_time = end.is_some_and(|end| text[end..].starts_with(':'));
    (!is_time
        && number.len() >= 9
        && has_phone_format(number)
        && time::parse_earliest(text, None).is_err())
    .then_some(number)
}

/// Accepts a number whose country is unknown. The cluster matches it against all numbers that end
/// in the same ten digits.
pub fn parse_without_country(text: &str) -> Option<String> {
    let expanded = expand_exponent(text).transpose().ok()?;
    let text = expanded.unwrap_or_else(|| text.to_owned());
    national_suffix(&text).map(|_| text)
}

fn has_plus(text: &str) -> bool {
    text.chars().take_while(|c| !c.is_numeric()).any(|c| matches!(c, '+' | '＋'))
}

/// Returns whether `text` spells out the country code of `number` after an international prefix.
fn has_exit_code(text: &str, number: &str) -> bool {
    let digits = digits(text);
    matches!(digits.strip_suffix(&number[1..]), Some("00" | "011"))
}

pub fn digits(text: &str) -> String {
    text.chars().filter(char::is_ascii_digit).collect()
}

/// Returns the digits of a number in scientific notation, or an error if some of them are lost.
/// Returns `None` for any other text.
pub fn expand_exponent(text: &str) -> Option<Result<String, &'static str>> {
    let (mantissa, exponent) = text.split_once(['E', 'e'])?;
    let exponent: usize = exponent.parse().ok()?;
    let (sign, mantissa) = mantissa.split_at(usize::from(mantissa.starts_with('+')));
    let (whole, fraction) = mantissa.split_once(['.', ',']).unwrap_or((mantissa, ""));
    let mut digits = format!("{whole}{fraction}");
    if whole.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let is_exact =
        fraction.get(exponent..).is_some_and(|rest| rest.bytes().all(|byte| byte == b'0'));
    // A fixed number of decimal places pads a rounded number with zeros.
    if !is_exact || fraction[..exponent].ends_with("0000") {
        return Some(Err(LOST_DIGITS));
    }
    digits.truncate(whole.len() + exponent);
    Some(Ok(format!("{sign}{digits}")))
}
