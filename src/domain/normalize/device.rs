//! Device ID normalization. Mobile advertising IDs match regardless of case and hyphens.

use super::nfc;

/// Lengths of the hyphen-separated groups in a UUID.
const GROUPS: [usize; 5] = [8, 4, 4, 4, 12];

pub fn normalize(trimmed: &str) -> String {
    uuid(trimmed).unwrap_or_else(|| nfc(trimmed))
}

/// Normalizes a connected TV ID the way data brokers do before hashing it: keeps only ASCII letters
/// and digits, and converts them to lowercase. An ID without any such characters is normalized to
/// NFC instead.
pub fn normalize_ctv(trimmed: &str) -> String {
    let filtered = trimmed.chars().filter(char::is_ascii_alphanumeric);
    let filtered: String = filtered.map(|c| c.to_ascii_lowercase()).collect();
    if filtered.is_empty() { nfc(trimmed) } else { filtered }
}

/// Returns whether `text` is a UUID, with or without hyphens or braces.
pub fn is_uuid(text: &str) -> bool {
    uuid::Uuid::try_parse(text).is_ok() && !text.starts_with("urn:")
}

/// Returns the 32 lowercase hex digits of `text` if it is a UUID.
fn uuid(text: &str) -> Option<String> {
    let groups = text.split('-').map(str::len);
    let is_uuid = text.len() == 32 || groups.eq(GROUPS);
    let digits = text.replace('-', "").to_ascii_lowercase();
    (is_uuid && digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .then_some(digits)
}

/// Returns the alternate forms of an advertising ID. Android formats the ID in lowercase and iOS in
/// uppercase, both with hyphens. Earlier versions of Refrain hashed IDs without normalizing them,
/// so existing records may use either form.
pub fn alternates(value: &str, trimmed: &str) -> Vec<String> {
    if uuid(value).is_none() {
        return Vec::new();
    }
    let mut rest = value;
    let groups = GROUPS.map(|length| {
        let (group, after) = rest.split_at(length);
        rest = after;
        group
    });
    let hyphenated = groups.join("-");
    vec![hyphenated.to_uppercase(), hyphenated, trimmed.to_owned()]
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "a3f1c2d4567890abcdef1234567890ab";

    #[test]
    fn advertising_id_ignores_case_and_hyphens() {
        for form in [
            ID,
            "A3F1C2D4567890ABCDEF1234567890AB",
            "a3f1c2d4-5678-90ab-cdef-1234567890ab",
            "A3F1C2D4-5678-90AB-CDEF-1234567890AB",
        ] {
            assert_eq!(normalize(form), ID);
            let alternates = alternates(ID, form);
            assert!(alternates.contains(&"a3f1c2d4-5678-90ab-cdef-1234567890ab".to_owned()));
            assert!(alternates.contains(&"A3F1C2D4-5678-90AB-CDEF-1234567890AB".to_owned()));
            assert!(alternates.contains(&form.to_owned()), "the legacy spelling must be included");
        }
    }

    #[test]
    fn ctv_id_keeps_only_letters_and_digits() {
        assert_eq!(normalize_ctv("SmartTV_9F8E-7D6C"), "smarttv9f8e7d6c");
        assert_eq!(normalize_ctv("--"), "--");
    }

    #[test]
    fn non_uuid_id_is_unchanged() {
        for other in
            ["AbC", "a3f1c2d4-567890abcdef1234567890ab-0", "G3F1C2D4567890ABCDEF1234567890AB"]
        {
            assert_eq!(normalize(other), other);
            assert_eq!(alternates(other, other), [""; 0]);
        }
    }
}
