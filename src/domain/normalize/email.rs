//! Email address normalization: strips copy-and-paste artifacts, lowercases the address and
//! converts the domain to ASCII.

use std::borrow::Cow;

use super::{invalid, nfc};
use crate::rejection::Rejection;

/// Quotes and brackets that may enclose an address copied from text or a spreadsheet cell.
const ENCLOSING: &[char] = &[
    '"', '\'', '`', '\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}', '\u{ab}', '\u{bb}', '(', ')',
    '[', ']', '{', '}',
];

/// The plain apostrophe, and the characters with which keyboards and word processors replace it.
pub const APOSTROPHES: &[char] = &['\'', '\u{2019}', '\u{2018}', '\u{2bc}', '\u{b4}', '\u{2032}'];

/// Punctuation that may follow an address in a sentence or list.
const TRAILING: &[char] = &['.', ',', ';', ':', '/', '!', '?'];

/// Non-ASCII quotes and brackets, list bullets, and separators between addresses.
const DECORATIONS: &[char] = &[
    '\u{2026}', '\u{2192}', '\u{ff61}', '\u{ff62}', '\u{ff63}', '\u{ff64}', '\u{b4}', '\u{2032}',
    '\u{2033}', '\u{201a}', '\u{201b}', '\u{201e}', '\u{201f}', '\u{2039}', '\u{203a}', '\u{3001}',
    '\u{3002}', '\u{3008}', '\u{3009}', '\u{300a}', '\u{300b}', '\u{300c}', '\u{300d}', '\u{300e}',
    '\u{300f}', '\u{3010}', '\u{3011}', '\u{b7}', '\u{2022}', '\u{2023}', '\u{2043}', '\u{2219}',
    '\u{25aa}', '\u{25cf}', '\u{25e6}', '\u{2013}', '\u{2014}', '*',
];

/// Labels that commonly precede an address.
const LABELS: &[&str] = &["smtp:", "email:", "e-mail:", "mail:", "email=", "e-mail=", "mail="];

pub fn normalize(trimmed: &str) -> Result<String, Rejection> {
    if is_plain(trimmed) {
        return Ok(trimmed.to_ascii_lowercase());
    }
    normalize_full(trimmed)
}

fn normalize_full(trimmed: &str) -> Result<String, Rejection> {
    let text = strip_decorations(trimmed);
    // Do not treat `#`, `/`, `|` or `~` as separators, because they are valid in an address (RFC
    // 5322, section 3.2.3).
    let is_separator = |c: char| ":\\\"()".contains(c);
    let is_unexpected =
        |c: char| c.is_ascii_punctuation() && !".-_".contains(c) || APOSTROPHES.contains(&c);
    if !text.contains(is_separator) || text.starts_with("mailto:") {
        let address = parse_address(&text)?;
        let domain = address.split_once('@').map(|(_, domain)| domain);
        if domain.is_some_and(|domain| !domain.contains(is_unexpected)) {
            return Ok(address);
        }
    }
    invalid(
        "the email address contains `:`, a bracket or other unexpected punctuation; provide only \
         the address",
    )
}

/// Returns whether the address only needs lowercasing. Most addresses take this fast path, which is
/// about ten times faster than full normalization.
pub fn is_plain(trimmed: &str) -> bool {
    is_plain_with(trimmed, &const { domain_bytes(true) })
}

/// Returns whether the address is plain and already lowercase.
pub fn is_canonical(trimmed: &str) -> bool {
    is_plain_with(trimmed, &const { domain_bytes(false) })
}

fn is_plain_with(trimmed: &str, domain_bytes: &[bool; 256]) -> bool {
    let is_domain_byte = |byte: u8| domain_bytes[usize::from(byte)];
    let is_user_byte = |byte: u8| is_domain_byte(byte) || matches!(byte, b'+' | b'_');
    let user_bytes = trimmed.bytes().take_while(|byte| is_user_byte(*byte)).count();
    let Some((b'@', domain)) = trimmed.as_bytes()[user_bytes..].split_first() else {
        return false;
    };
    let is_punycode = |window: &[u8]| window[3] == b'-' && window.eq_ignore_ascii_case(b"xn--");
    user_bytes > 0
        && domain.iter().copied().all(is_domain_byte)
        && domain.last().is_some_and(u8::is_ascii_alphanumeric)
        && !domain.windows(4).any(is_punycode)
}

/// Returns the bytes of a plain domain. A table avoids the unpredictable branches of range checks.
const fn domain_bytes(allows_uppercase: bool) -> [bool; 256] {
    let (mut table, mut byte) = ([false; 256], 0_u8);
    while byte.is_ascii() {
        table[byte as usize] = matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-')
            || (allows_uppercase && byte.is_ascii_uppercase());
        byte += 1;
    }
    table
}

/// Converts an address to lowercase and to half-width characters, then repeatedly strips
/// surrounding quotes, labels and list markers.
fn strip_decorations(trimmed: &str) -> String {
    let mut text = lowercase_nfc(&trimmed.chars().map(half_width).collect::<String>());
    loop {
        // Python string literals, such as `b'ada@example.com'`.
        let bytes = ['\'', '"'].into_iter().find_map(|quote| {
            let rest = text.strip_prefix(['b', 'u'])?.strip_prefix(quote)?;
            rest.strip_suffix(quote)
        });
        let stripped = strip_enclosing(bytes.unwrap_or(&text)).trim_matches(DECORATIONS).trim();
        let stripped =
            strip_label(stripped.trim_start_matches(['/', '=']).trim_end_matches(['-', ' ']));
        if stripped.len() == text.len() {
            return text;
        }
        text = stripped.to_owned();
    }
}

/// Maps a full-width character, as typed on East Asian keyboards, to its ASCII equivalent.
fn half_width(c: char) -> char {
    match c {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - 0xfee0).unwrap_or(c),
        _ => c,
    }
}

/// Strips a leading label or list marker, such as `smtp:`, `1)` or `- `.
fn strip_label(text: &str) -> &str {
    if let Some(rest) = LABELS.iter().find_map(|label| text.strip_prefix(label)) {
        return rest.trim_start();
    }
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let numbered = rest.strip_prefix(')').filter(|_| rest.len() < text.len());
    let marked = || rest.strip_prefix(['.', '-'])?.strip_prefix(' ');
    numbered.or_else(marked).unwrap_or(text).trim_start()
}

/// Validates and normalizes an address. Earlier versions used only this step, without
/// [`strip_decorations`].
fn parse_address(trimmed: &str) -> Result<String, Rejection> {
    let folded = lowercase_nfc(strip_enclosing(trimmed));
    if folded.starts_with("mailto:") {
        return invalid(
            "the value is a percent-encoded `mailto:` link; provide only the email address",
        );
    }
    if folded.contains([',', ';', '<', '>']) {
        return invalid(
            "the email address contains `,`, `;`, `<` or `>`; provide a single address without a \
             display name",
        );
    }
    if folded.matches('@').count() > 1 {
        return invalid("the email address contains more than one `@`; provide a single address");
    }
    let Some((user, domain)) = folded
        .split_once('@')
        .filter(|(user, domain)| !user.is_empty() && !domain.is_empty())
        .filter(|_| !folded.chars().any(char::is_whitespace))
    else {
        return invalid("the email address must have the form `user@host`, without whitespace");
    };
    let domain = ascii_domain(domain);
    if domain.ends_with('.') || domain.is_empty() {
        return invalid("the email address must not end with a dot");
    }
    Ok(format!("{user}@{domain}"))
}

/// Lowercases `text` and normalizes it to NFC. NFC is applied again at the end because lowercasing
/// can decompose a character.
fn lowercase_nfc(text: &str) -> String {
    nfc(&nfc(text).to_lowercase())
}

/// Converts a domain to ASCII using IDNA 2008 with the UTS 46 mappings. A domain that cannot be
/// converted is returned unchanged.
fn ascii_domain(domain: &str) -> Cow<'_, str> {
    if domain.is_ascii() {
        return domain.into();
    }
    let is_host =
        |host: &String| host.bytes().all(|b| b.is_ascii_alphanumeric() || b".-_".contains(&b));
    let ascii_domain = idna::domain_to_ascii(domain).ok().filter(is_host);
    ascii_domain.map_or(domain.into(), Cow::from)
}

/// Strips common copy-and-paste artifacts: a display name with angle brackets, `mailto:`, quotes,
/// brackets and trailing punctuation.
fn strip_enclosing(text: &str) -> &str {
    // Do not strip a display name that contains `@`. Such input has two possible addresses, and it
    // is unclear which one was intended.
    let bracketed = text
        .trim_end_matches(TRAILING)
        .strip_suffix('>')
        .and_then(|rest| rest.split_once('<'))
        .filter(|(name, _)| !name.contains('@'));
    let text = bracketed.map_or(text, |(_, address)| address.trim());
    let text = text.trim_start_matches(ENCLOSING);
    let link = text
        .split_at_checked("mailto:".len())
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("mailto:"));
    // Do not strip `mailto:` from a percent-encoded link. The link is not decoded here, so
    // stripping the prefix would yield the wrong address. Keep the prefix so that the caller
    // rejects the value.
    let text = link.filter(|(_, address)| !address.contains('%')).map_or(text, |(_, address)| {
        address.split_once('?').map_or(address, |(address, _)| address)
    });
    text.trim_matches(ENCLOSING)
        .trim_end_matches(|c| ENCLOSING.contains(&c) || TRAILING.contains(&c))
}

/// Returns the forms of an email address that earlier versions of Refrain would have hashed. Those
/// versions did not convert Unicode domains to ASCII, and they treated surrounding punctuation as
/// part of the address. Also returns the address with the two most common apostrophes.
pub fn alternates(value: &str, trimmed: &str) -> Vec<String> {
    let mut alternates = Vec::new();
    if let Some((user, domain)) =
        value.split_once('@').filter(|(_, domain)| domain.contains("xn--"))
    {
        let (domain, result) = idna::domain_to_unicode(domain);
        if result.is_ok() {
            alternates.push(lowercase_nfc(&format!("{user}@{domain}")));
        }
    }
    if value.contains(APOSTROPHES) {
        alternates.extend(["'", "\u{2019}"].map(|usual| value.replace(APOSTROPHES, usual)));
    }
    // Include the address as typed, but only if earlier versions would have accepted it.
    let typed = lowercase_nfc(trimmed);
    let rejected = typed.starts_with("mailto:")
        || typed.ends_with('.')
        || typed.contains([',', ';', '<', '>', '\u{ff0e}', '\u{3002}', '\u{ff61}'])
        || typed.chars().any(char::is_whitespace);
    if !rejected {
        alternates.push(typed);
    }
    alternates.extend(parse_address(trimmed).ok().filter(|legacy| legacy != value));
    alternates
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fast_path_matches_full_normalization(
            text in "[A-Za-z0-9.+_-]{0,4}[ -~\u{e4}]?@[A-Za-z0-9.-]{0,6}(xn--b|[ -~\u{e4}]|[a-z])?"
        ) {
            if is_plain(&text) {
                let plain = text.to_ascii_lowercase();
                prop_assert!(alternates(&plain, &text).iter().all(|alternate| *alternate == plain));
                prop_assert_eq!(normalize_full(&text), Ok(plain));
            }
        }
    }

    #[test]
    fn address_is_lowercased_and_composed() {
        let normalized = |raw| normalize(raw).ok();
        assert_eq!(normalized("Ada@Example.COM").as_deref(), Some("ada@example.com"));
        // `E` followed by a combining acute accent matches the precomposed character.
        assert_eq!(normalized("E\u{301}@x.y"), normalized("\u{e9}@x.y"));
        assert_eq!(normalized("a.b+c@d.e").as_deref(), Some("a.b+c@d.e"));
        for bad in ["ada", "@x", "ada@", "a b@x.y", "ada@...", "ada@\u{3002}"] {
            assert_eq!(normalized(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn unicode_and_punycode_domains_match() {
        let punycode = "ada@xn--bcher-kva.example";
        for form in [punycode, "Ada@B\u{fc}cher.example", "ada@bu\u{308}cher\u{3002}example"] {
            assert_eq!(normalize(form).as_deref(), Ok(punycode), "{form}");
            let alternates = alternates(punycode, form);
            assert!(
                alternates.contains(&"ada@b\u{fc}cher.example".to_owned()),
                "the legacy spelling must be included"
            );
        }
        // A domain that is not valid IDNA is kept unchanged.
        assert_eq!(normalize("ada@b\u{fc}_\u{378}.x").as_deref(), Ok("ada@b\u{fc}_\u{378}.x"));
    }

    #[test]
    fn copy_and_paste_artifacts_are_stripped() {
        for copied in [
            "Ada Example <Ada@b.c>",
            "\"Example, Ada\" <ada@b.c>",
            "< ada@b.c >",
            "Ada <ada@b.c>;",
            "mailto:ada@b.c",
            "<MAILTO:ada@b.c?subject=Stop>",
            "ada@b.c.",
            "ada@b.c/",
            "ada@b.c,",
            "'ada@b.c'",
            "\"ada@b.c\"",
            "\u{201c}ada@b.c\u{201d}.",
            "[ada@b.c]",
            "(ada@b.c)",
            "'ada@b.c",
            "SMTP:ada@b.c",
            "smtp: ada@b.c",
            "<smtp:ada@b.c>",
            "Email:ada@b.c",
            "E-Mail: ada@b.c",
            "email=ada@b.c",
            "mailto://ada@b.c",
            "\u{201e}ada@b.c\u{201c}",
            "\u{201a}ada@b.c\u{2018}",
            "\u{2039}ada@b.c\u{203a}",
            "\u{b4}ada@b.c\u{b4}",
            "\u{ff08}ada@b.c\u{ff09}",
            "\u{300c}ada@b.c\u{300d}",
            "\u{ff1c}ada@b.c\u{ff1e}",
            "Ada \u{ff1c}ada@b.c\u{ff1e}",
            "ada@b.c\u{3001}",
            "ada@b.c\u{ff1b}",
            "ada@b.c\u{ff0c}",
            "ada@b.c \u{2013}",
            "\u{2022} ada@b.c",
            "\u{2022}ada@b.c",
            "* ada@b.c",
            "*ada@b.c",
            "- ada@b.c",
            "1) ada@b.c",
            "12)ada@b.c",
            "1. ada@b.c",
            "b'ada@b.c'",
            "u'ada@b.c'",
            "=ada@b.c",
            "ada@b.c -",
            "ada@b.c\u{2026}",
            "\u{2192} ada@b.c",
            "\u{ff62}ada@b.c\u{ff63}",
            "b\"ada@b.c\"",
            "\u{ff41}\u{ff44}\u{ff41}\u{ff20}\u{ff42}\u{ff0e}\u{ff43}",
        ] {
            assert_eq!(normalize(copied).as_deref(), Ok("ada@b.c"), "{copied}");
        }
        assert_eq!(
            alternates("ada@b.c", "'Ada@b.c'"),
            ["'ada@b.c'"],
            "the legacy spelling must be included"
        );
        assert!(
            alternates("ada@b.c", "\u{201e}ada@b.c\u{201c}")
                .contains(&"\u{201e}ada@b.c".to_owned()),
            "the legacy spelling must be included"
        );
        for whole in [
            "o'hara@b.c",
            "b'ada@b.c",
            "-ada@b.c",
            "_ada_@b.c",
            "1.ada@b.c",
            "a.d+a@b.c",
            "smtp@b.c",
            "email@b.c",
            "list+ada=x.y@b.c",
            "a/b@b.c",
            "a#b~c|d@b.c",
        ] {
            assert_eq!(normalize(whole).as_deref(), Ok(whole));
        }
    }

    #[test]
    fn malformed_address_error_names_the_problem() {
        for (bad, expected) in [
            ("a@b.c,x@y.z", "`,`"),
            ("a@b.c;x@y.z", "`;`"),
            ("bob@b.c <ada@b.c>", "`<`"),
            ("Ada <ada@b.c", "`<`"),
            ("MailTo:ada%2B1@b.c", "encoded"),
            ("ada@home@b.c", "more than one"),
            ("ada@b.c:Ada", "`:`"),
            ("Ada:ada@b.c", "`:`"),
            ("ada@b.c?subject=Stop", "punctuation"),
            ("ada@b.c&x=1", "punctuation"),
        ] {
            let message = normalize(bad).unwrap_err().to_string();
            assert!(message.contains(expected), "{bad}: {message}");
            assert!(!message.contains("ada"), "{message}");
        }
    }
}
