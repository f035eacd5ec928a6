//! Parses the identifiers in a cell. Importing and scrubbing share these rules.

use std::num::NonZeroU64;

use refrain_base::limits::MAX_IDENTIFIERS;
use refrain_domain::{
    Placeholder, Region, is_plain_address, national_suffix, parse_sha256, value_sha256,
};
use refrain_proto::v1::{Identifier, identifier::Form};

use super::{
    cell::{UNCALCULATED, unescape_separators},
    columns::{ColumnKind, is_placeholder},
    fillers::{Filler, address_filler, is_visitor_id, phone_filler},
    normalize::{normalized, spellings},
    phones::{self, Countries},
};

pub const GUESSED_ENCODING: &str = "the character encoding is unknown, so non-ASCII characters may \
    have been misread; save the list as UTF-8";

pub const NO_RESULT: &str =
    "the cell is a formula without a saved result; open the workbook and save it again";

const WHOLE_DOMAIN: &str = "the entry is a whole domain or lacks `@`; Refrain stores only \
    individual addresses, so use `refrain scrub --suppress` to filter by domain";

pub const MD5_HASH: &str = "the entry seems to be an MD5 hash; Refrain stores only SHA-256 hashes, \
    so use `refrain scrub --suppress` to filter by MD5";

/// One value in a cell, and the result of parsing it.
pub struct Parsed {
    pub text: String,
    pub result: Result<Identifier, &'static str>,
    pub filler: Filler,
    /// Whether the value is a phone number that depends on an unrecognized country.
    pub has_unknown_country: bool,
    /// Whether the value is a phone number outside the known ranges of its country.
    pub is_new_range: bool,
}

/// Parses each value in a cell. A cell that is empty or marks a missing value has none.
pub fn parse_cell(kind: &ColumnKind, text: &str, countries: Countries) -> Vec<Parsed> {
    let text = &*unescape_separators(text);
    match kind {
        _ if text.is_empty() => Vec::new(),
        _ if text == UNCALCULATED && kind.is_identifier() => vec![unsplit(text, Err(NO_RESULT))],
        ColumnKind::Value(kind) if kind == "email" && is_plain_address(text) => {
            vec![parse_value(kind, text.to_owned(), countries)]
        }
        ColumnKind::Value(kind) | ColumnKind::Sha256(kind)
            if is_md5(text) && matches!(&**kind, "email" | "phone") =>
        {
            vec![unsplit(text, Err(MD5_HASH))]
        }
        // Google and Meta audience files store hashes in columns that are named just `email` and
        // `phone`, so detect hashes by their content.
        ColumnKind::Value(kind) if is_hash(text) && matches!(&**kind, "email" | "phone") => {
            parse_cell(&ColumnKind::Sha256(kind.clone()), text, countries)
        }
        ColumnKind::Value(kind) if matches!(&**kind, "email" | "phone") => {
            // One column often contains both addresses and numbers.
            let parts =
                if text.contains('@') { split_addresses(text) } else { phones::split(text) };
            let parse = |part: String| {
                let is_phone = !part.contains('@') && (kind == "phone" || part.starts_with('+'));
                parse_value(if is_phone { "phone" } else { "email" }, part, countries)
            };
            parts.into_iter().map(parse).collect()
        }
        ColumnKind::Value(kind) => {
            let parse = |text: &str| parse_value(kind, text.to_owned(), countries);
            // The integer is a guess, so an import must not link it.
            let integer = whole_number(text)
                .map(|digits| Parsed { filler: Filler::Possibly, ..parse(digits) });
            [parse(text)].into_iter().chain(integer).collect()
        }
        ColumnKind::Sha256(kind) => vec![unsplit(text, parse_hash(kind, text))],
        ColumnKind::Id => vec![match text.split_once(':') {
            Some((kind, value)) => parse_value(kind, value.to_owned(), countries),
            None => unsplit(text, Err("an `id` must have the form TYPE:VALUE")),
        }],
        ColumnKind::Purposes | ColumnKind::Ignored => Vec::new(),
    }
}

/// Returns `42` for `42.0`, which is how pandas exports an ID column that has missing values.
fn whole_number(text: &str) -> Option<&str> {
    let digits = text.strip_suffix(".0").or(text.strip_suffix(".00"))?;
    digits.parse::<NonZeroU64>().is_ok().then_some(digits)
}

fn unsplit(text: &str, result: Result<Identifier, &'static str>) -> Parsed {
    Parsed {
        text: text.to_owned(),
        result,
        filler: Filler::No,
        has_unknown_country: false,
        is_new_range: false,
    }
}

fn parse_hash(kind: &str, text: &str) -> Result<Identifier, &'static str> {
    let hash = parse_sha256(text);
    let hash = hash.ok_or("a SHA-256 hash must be 64 hex digits or 44 Base64 characters")?;
    Ok(by_hash(kind, hash))
}

/// Validates an identifier locally, so that an invalid value can be dropped on its own. The cluster
/// would reject the entire row.
pub fn parse_value(kind: &str, text: String, countries: Countries) -> Parsed {
    let mut is_new_range = false;
    let (result, filler) = match kind {
        "phone" => {
            let result = phones::parse(&text, countries).or_else(|reason| {
                let number = phones::parse_new_range(&text, countries);
                let number = number.filter(|_| phone_filler(&text, None) == Filler::No);
                is_new_range = number.is_some();
                number.ok_or(reason)
            });
            let filler = phone_filler(&text, result.as_deref().ok());
            (result, filler)
        }
        "email" => (parse_address(&text), address_filler(&text)),
        _ => {
            // Account IDs such as `12E5` are plausible, but spreadsheets write `1.2E+06`.
            let expanded = phones::expand_exponent(&text).filter(|_| text.contains('+'));
            let value = expanded.unwrap_or_else(|| Ok(text.clone()));
            let value = value.and_then(|value| normalized(kind, &value, None).map(|_| value));
            let filler = match Placeholder::of_type(kind, &text) {
                _ if is_placeholder(&text) => Filler::Yes,
                Some(Placeholder::Zeros | Placeholder::Filler) => Filler::Yes,
                Some(Placeholder::Word) => Filler::Possibly,
                None if is_visitor_id(&text) => Filler::Possibly,
                None => Filler::No,
            };
            (value, filler)
        }
    };
    Parsed {
        result: result.map(|value| by_value(kind, value)),
        has_unknown_country: kind == "phone" && countries.is_uncertain_for(&text),
        is_new_range,
        text,
        filler,
    }
}

fn parse_address(text: &str) -> Result<String, &'static str> {
    if is_plain_address(text) {
        return Ok(text.to_owned());
    }
    if is_domain(text) {
        return Err(WHOLE_DOMAIN);
    }
    let address = normalized("email", text, None)?;
    // Stray punctuation suggests a wrongly split cell or leftover quoting.
    let host = address.rsplit('@').next().unwrap_or_default();
    let is_stray = |c: char| c.is_ascii_punctuation() && !".-_[]:".contains(c);
    if address.contains('|') || text.starts_with("[{") || host.contains(is_stray) {
        return Err("the email address contains extra characters, such as a quotation mark");
    }
    Ok(text.to_owned())
}

/// Splits a cell that contains an email address and other identifiers. Drops names and labels such
/// as `(work)`.
fn split_addresses(text: &str) -> Vec<String> {
    let has_several = |part: &str| part.matches('@').nth(1).is_some();
    let has_number = |part: &str| part.bytes().filter(u8::is_ascii_digit).count() >= 7;
    let separated = text.replace(":::", ";").replace(" (", ";");
    let parts = separated.split([',', ';', '|', '\n', '\r']);
    let is_boundary = |c: char| c.is_whitespace() || "/<>".contains(c);
    let parts = parts.flat_map(|part| {
        let has_several = has_several(part);
        part.split(move |c| has_several && is_boundary(c))
    });
    // A part such as `ada(at)example.com` is kept, so that it is reported.
    let parts = parts.map(str::trim).filter(|part| {
        part.contains('@')
            || has_number(part)
            || (part.trim_end_matches(['.', ')']).contains('.') && !part.contains(' '))
    });
    let parts: Vec<&str> = parts.collect();
    match parts[..] {
        [address] if text.strip_prefix(address).is_some_and(|label| label.starts_with(" (")) => {
            vec![address.to_owned()]
        }
        // A separator inside a single address is a typo that normalization must see.
        _ if !has_several(text)
            && !parts.iter().any(|part| !part.contains('@') && has_number(part)) =>
        {
            vec![text.to_owned()]
        }
        _ => parts.iter().map(|part| part.trim_end_matches(')').to_owned()).collect(),
    }
}

/// Returns whether `text` names a domain instead of an address, as in `*@example.com`,
/// `@example.com` or `example.com`.
pub fn is_domain(text: &str) -> bool {
    let host = match text.split_once('@') {
        Some(("" | "*" | "%" | ".*", host)) => host,
        Some(_) => return false,
        None => text.trim_start_matches(['*', '.']),
    };
    let is_host_char = |c: char| c.is_alphanumeric() || ".-*".contains(c);
    let top_level = host.rsplit_once('.').map(|(_, label)| label.to_ascii_lowercase());
    // A dotted name such as `user.email` is a column name.
    let is_top_level = |label: String| {
        label.len() > 1
            && label.bytes().all(|byte| byte.is_ascii_lowercase())
            && label != "address"
            && label != "value"
            && ColumnKind::by_name(&label).is_none()
    };
    host.chars().all(is_host_char) && top_level.is_some_and(is_top_level)
}

pub fn by_value(kind: &str, value: impl Into<String>) -> Identifier {
    Identifier { r#type: kind.to_owned(), form: Some(Form::Value(value.into())) }
}

pub fn by_hash(kind: &str, hash: [u8; 32]) -> Identifier {
    Identifier { r#type: kind.to_owned(), form: Some(Form::Sha256(hash.to_vec())) }
}

pub fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

pub fn is_md5(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Adds an identifier unless the cluster would reject it as a duplicate. A value replaces its hash,
/// because it also matches other spellings. Beyond the limit for one row, duplicates are not
/// searched for.
pub fn push_unique(identifiers: &mut Vec<Identifier>, new: Identifier) {
    let hash = |identifier: &Identifier| match &identifier.form {
        Some(Form::Value(value)) => {
            let primary = spellings(&identifier.r#type, value).next();
            let hashed = primary.or_else(|| national_suffix(value))?;
            Some(value_sha256(&hashed).to_vec())
        }
        Some(Form::Sha256(hash)) => Some(hash.clone()),
        _ => None,
    };
    let is_same = |existing: &Identifier| {
        existing.r#type == new.r#type
            && (*existing == new || hash(existing).is_some_and(|known| hash(&new) == Some(known)))
    };
    if identifiers.len() <= MAX_IDENTIFIERS
        && let Some(index) = identifiers.iter().position(is_same)
    {
        if matches!(identifiers[index].form, Some(Form::Sha256(_))) {
            identifiers[index] = new;
        }
    } else {
        identifiers.push(new);
    }
}

/// Returns `"email"` or `"phone"` if the text is a valid email address or international phone
/// number.
pub fn detect_type(text: &str) -> Option<&'static str> {
    detect_cell_type(text, None)
}

/// Like [`detect_type`], but also detects numbers that have a possible length in `country`.
pub fn detect_cell_type(text: &str, country: Option<Region>) -> Option<&'static str> {
    if text.contains('@') {
        return parse_address(text).is_ok().then_some("email");
    }
    let country = country.filter(|_| may_be_identifier(text));
    normalized("phone", text, country).ok().map(|_| "phone")
}

/// Returns whether a cell might contain an email address or phone number, even a malformed one.
pub fn may_be_identifier(text: &str) -> bool {
    text.contains('@') || resembles_number(text)
}

/// Returns whether a cell has the shape of a phone number rather than that of a date or an amount.
pub fn resembles_number(text: &str) -> bool {
    if !text.bytes().all(|byte| byte.is_ascii_digit() || b" +()-./".contains(&byte)) {
        return text.contains('+') && phones::expand_exponent(text).is_some();
    }
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    digits > 8 || (digits > 6 && text.split(['.', '/', '-']).count() != 3)
}

/// Returns whether a cell that starts with `#` is an email address rather than a comment.
pub fn is_address(text: &str) -> bool {
    let first = text.split([' ', ',', ';']).next().unwrap_or_default();
    detect_type(first) == Some("email")
}

/// Returns whether a cell is an identifier behind a comment marker, such as `# ada@example.com`.
/// A comment that only mentions an identifier does not count.
pub fn is_commented_out(text: &str) -> bool {
    let rest = text.trim_start_matches(['#', ' ', '\t']);
    text.starts_with('#') && (is_address(rest) || detect_type(rest) == Some("phone"))
}
