//! The spellings that exports and APIs give to one account ID or custom ID.

use uuid::Uuid;

use super::is_uuid;

/// For each family of spellings, a function that returns the usual one.
const SPELLINGS: [fn(&str) -> Option<String>; 3] = [hyphenated_uuid, shopify_number, salesforce_id];

/// The digits of a Salesforce ID's suffix. Each gives the letter case of five characters.
const CASE_DIGITS: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ012345";

/// Returns the spelling under which an ID is also recorded, unless that differs only in case.
pub fn usual_spelling(id: &str) -> Option<String> {
    let usual = SPELLINGS.iter().find_map(|usual| usual(id))?;
    (!usual.eq_ignore_ascii_case(id)).then_some(usual)
}

/// Returns a UUID without hyphens, under which only older records are stored alone.
pub fn compact_uuid(id: &str) -> Option<String> {
    let compact = parse_uuid(id)?.simple().to_string();
    (!compact.eq_ignore_ascii_case(id)).then_some(compact)
}

/// Returns a number without its leading zeros, or `None` if the ID is no positive number.
pub fn significant_digits(id: &str) -> Option<&str> {
    let digits = id.trim_start_matches('0');
    is_number(digits).then_some(digits)
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn parse_uuid(id: &str) -> Option<Uuid> {
    let bare = id.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(id);
    is_uuid(bare).then(|| Uuid::try_parse(bare).ok()).flatten()
}

fn hyphenated_uuid(id: &str) -> Option<String> {
    Some(parse_uuid(id)?.hyphenated().to_string())
}

fn shopify_number(id: &str) -> Option<String> {
    let number = id.strip_prefix("gid://shopify/Customer/")?;
    is_number(number).then(|| number.to_owned())
}

/// Returns the 15 characters of an 18-character ID whose suffix is right. The suffix restores the
/// letter case of an ID that was converted to lowercase or uppercase.
fn salesforce_id(id: &str) -> Option<String> {
    let (short, suffix) = id.split_at_checked(15)?;
    // The first three characters name the kind of object, and include a digit.
    if suffix.len() != 3
        || !id.bytes().all(|byte| byte.is_ascii_alphanumeric())
        || !id.bytes().take(3).any(|byte| byte.is_ascii_digit())
    {
        return None;
    }
    let mut restored = String::new();
    for (group, digit) in short.as_bytes().chunks(5).zip(suffix.bytes()) {
        let bits = CASE_DIGITS.iter().position(|one| *one == digit.to_ascii_uppercase())?;
        for (at, character) in group.iter().map(|byte| char::from(*byte)).enumerate() {
            restored.push(match bits >> at & 1 {
                0 => character.to_ascii_lowercase(),
                _ if character.is_ascii_digit() => return None,
                _ => character.to_ascii_uppercase(),
            });
        }
    }
    let has_one_case = !id.contains(char::is_uppercase) || !id.contains(char::is_lowercase);
    (has_one_case || restored == short).then_some(restored)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_leads_to_the_usual_one() {
        let uuid = Some("3f2b8c1e-9d4a-4b7e-8a51-0c6d2e7f9a11");
        for (id, usual) in [
            ("3f2b8c1e9d4a4b7e8a510c6d2e7f9a11", uuid),
            ("{3F2B8C1E-9D4A-4B7E-8A51-0C6D2E7F9A11}", uuid),
            ("{3f2b8c1e9d4a4b7e8a510c6d2e7f9a11}", uuid),
            ("3F2B8C1E-9D4A-4B7E-8A51-0C6D2E7F9A11", None),
            ("gid://shopify/Customer/7000000000102", Some("7000000000102")),
            ("gid://shopify/Order/7000000000102", None),
            ("0035g00000AbCdEAAV", Some("0035g00000AbCdE")),
            ("0035g00000abcdeaav", Some("0035g00000AbCdE")),
            ("0035G00000ABCDEAAF", Some("0035g00000AbCde")),
            ("0035g00000AbCdEAAF", None),
            ("123456789012345000", None),
            ("abcdefghijklmnoaaa", None),
            ("0035g00000AbCd\u{e9}AA", None),
        ] {
            assert_eq!(usual_spelling(id).as_deref(), usual, "{id}");
        }
    }
}
