//! Guesses which type names mean the same.

use super::hashed_type;

/// Endings that do not change the meaning of a name, longest first.
const ENDINGS: [&str; 11] =
    ["identifier", "address", "number", "addr", "uuid", "guid", "key", "num", "_no", "_nr", "id"];

/// Each list starts with a built-in type.
const SYNONYMS: [&[&str]; 3] = [
    &["account", "user", "customer", "member", "client", "uid", "id"],
    &["device", "advertising", "idfa", "gaid", "aaid", "adid", "maid", "ifa"],
    &["ctv", "tv", "roku", "rida", "tifa"],
];

/// Returns the significant part of a name, such as `account` for `account_id`.
pub fn stem(name: &str) -> &str {
    let name = hashed_type(name).unwrap_or(name);
    let short = ENDINGS.iter().find_map(|ending| name.strip_suffix(ending));
    let short = short.filter(|short| short.len() > 2).unwrap_or(name);
    match short.trim_end_matches('_') {
        hashed if ["hash", "md5", "sha1"].iter().any(|word| hashed.contains(word)) => hashed,
        "mail" | "e_mail" => "email",
        "mobile" | "cell" | "sms" | "tel" | "telephone" | "msisdn" => "phone",
        "acct" | "accnt" => "account",
        qualified if qualified.ends_with("_email") => "email",
        qualified if qualified.ends_with("_phone") => "phone",
        other => other,
    }
}

/// Returns whether two different names have the same stem, apart from one typing error.
pub fn is_similar(one: &str, other: &str) -> bool {
    let (first, second) = (stem(one), stem(other));
    // Names such as `shop_de` and `shop_dk` differ on purpose.
    let is_word = |stem: &str| stem.bytes().all(|byte| byte.is_ascii_lowercase());
    let is_typo = || {
        first.len().max(second.len()) > 4
            && is_word(first)
            && is_word(second)
            && strsim::osa_distance(first, second) == 1
    };
    one != other && (first == second || is_typo())
}

/// Returns whether two names are often, but not always, used for the same identifier.
pub fn is_synonym(name: &str, known: &str) -> bool {
    let (first, second) = (stem(name), stem(known));
    SYNONYMS.iter().any(|stems| stems.contains(&first) && stems.contains(&second))
        || name.contains("hash") && name.split('_').any(|word| word == known)
}

/// Returns whether two names are different words for an account or a device. Two kinds of device
/// ID, such as `idfa` and `gaid`, never have the same values.
pub fn is_other_word(one: &str, other: &str) -> bool {
    let [accounts, devices @ ..] = SYNONYMS;
    let stems = [stem(one), stem(other)];
    let are_in = |words: &[&str]| stems.iter().all(|stem| words.contains(stem));
    let is_device = |words: &[&str]| are_in(words) && stems.contains(&words[0]);
    stems[0] != stems[1] && (are_in(accounts) || devices.into_iter().any(is_device))
}

/// Returns whether `known` is worth suggesting for `name`, although they may differ in meaning.
pub fn is_related(name: &str, known: &str) -> bool {
    is_synonym(name, known)
        || name.contains(stem(known))
        || strsim::osa_distance(name, known) <= name.len() / 4
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vendor_name_is_another_word_for_a_tv() {
        assert!(is_other_word("roku_id", "ctv") && !is_other_word("roku_id", "tifa"));
    }

    #[test]
    fn names_are_similar_only_if_they_mean_the_same() {
        for (one, other, expected) in [
            ("account_id", "account", true),
            ("userid", "user_id", true),
            ("emial", "email", true),
            ("emailaddress", "email", true),
            ("mobile_number", "phone", true),
            ("sha256_email", "email", true),
            ("md5_email", "email", false),
            ("user_id", "account", false),
            ("idfa", "idfv", false),
            ("crm_id", "erp_id", false),
            ("shop_de_id", "shop_dk_id", false),
        ] {
            assert_eq!(is_similar(one, other), expected, "{one} {other}");
        }
    }
}
