//! E-mail addresses: one person's however they were copied, with the domain as mail servers write it.

use std::borrow::Cow;

use unicode_normalization::UnicodeNormalization as _;

use super::invalid;
use crate::refusal::Refusal;

/// What encloses an address that was copied from a text, or a cell.
const AROUND: &[char] = &[
    '"', '\'', '`', '\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}', '\u{ab}', '\u{bb}', '(', ')',
    '[', ']', '{', '}',
];

/// What follows an address in a sentence or a list.
const BEHIND: &[char] = &['.', ',', ';', ':', '/', '!', '?'];

/// Quotation marks and brackets of other languages, and what marks a line of a list or stands between two addresses.
const FOREIGN: &[char] = &[
    '\u{2026}', '\u{2192}', '\u{ff61}', '\u{ff62}', '\u{ff63}', '\u{ff64}', '\u{b4}', '\u{2032}',
    '\u{2033}', '\u{201a}', '\u{201b}', '\u{201e}', '\u{201f}', '\u{2039}', '\u{203a}', '\u{3001}',
    '\u{3002}', '\u{3008}', '\u{3009}', '\u{300a}', '\u{300b}', '\u{300c}', '\u{300d}', '\u{300e}',
    '\u{300f}', '\u{3010}', '\u{3011}', '\u{b7}', '\u{2022}', '\u{2023}', '\u{2043}', '\u{2219}',
    '\u{25aa}', '\u{25cf}', '\u{25e6}', '\u{2013}', '\u{2014}', '*',
];

/// What programs and people write before an address to say that it is one.
const LABELS: &[&str] = &[
    "smtp:", "email:", "e-mail:", "mail:", "email=", "e-mail=", "mail=",
];

pub fn normalise(trimmed: &str) -> Result<String, Refusal> {
    if is_plain(trimmed) {
        return Ok(trimmed.to_ascii_lowercase());
    }
    thorough(trimmed)
}

fn thorough(trimmed: &str) -> Result<String, Refusal> {
    let text = bare(trimmed);
    // `#`, `/`, `|` and `~` can be a part of an address (RFC 5322, section 3.2.3).
    let separates = |it: char| ":\\\"()".contains(it);
    let is_foreign = |it: char| it.is_ascii_punctuation() && !".-_".contains(it);
    if !text.contains(separates) || text.starts_with("mailto:") {
        let read = read(&text)?;
        let domain = read.split_once('@').map(|(_, domain)| domain);
        if domain.is_some_and(|it| !it.contains(is_foreign)) {
            return Ok(read);
        }
    }
    invalid("it holds `:`, a bracket or the like: give the address alone")
}

/// Whether small letters are all that an address needs, as most do: the rest of this file takes ten times as long.
pub fn is_plain(trimmed: &str) -> bool {
    let Some((user, domain)) = trimmed.split_once('@') else {
        return false;
    };
    let of_domain = |it: u8| it.is_ascii_alphanumeric() || matches!(it, b'.' | b'-');
    let of_user = |it: u8| of_domain(it) || matches!(it, b'+' | b'_');
    let ends = |text: &str| text.ends_with(|it: char| it.is_ascii_alphanumeric());
    let mut fours = domain.as_bytes().windows(4);
    !user.is_empty()
        && user.bytes().all(of_user)
        && domain.bytes().all(of_domain)
        && ends(domain)
        && !fours.any(|it| it.eq_ignore_ascii_case(b"xn--"))
}

/// An address in small and plain letters, without what is around it in lists and in other languages.
fn bare(trimmed: &str) -> String {
    let mut text = fold(&trimmed.chars().map(half_width).collect::<String>());
    loop {
        // `b'ada@example.com'`, as Python writes it.
        let bytes = ['\'', '"'].into_iter().find_map(|quote| {
            let rest = text.strip_prefix(['b', 'u'])?.strip_prefix(quote)?;
            rest.strip_suffix(quote)
        });
        let less = alone(bytes.unwrap_or(&text)).trim_matches(FOREIGN).trim();
        let less = unlabelled(
            less.trim_start_matches(['/', '='])
                .trim_end_matches(['-', ' ']),
        );
        if less.len() == text.len() {
            return text;
        }
        text = less.to_owned();
    }
}

/// Letters and signs of East Asian keyboards that are as wide as ideographs, as ASCII has them.
fn half_width(letter: char) -> char {
    match letter {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(letter) - 0xfee0).unwrap_or(letter),
        _ => letter,
    }
}

/// Takes off what says that an address follows, or which one of a list it is: `smtp:`, `1)`, `- `.
fn unlabelled(text: &str) -> &str {
    if let Some(rest) = LABELS.iter().find_map(|it| text.strip_prefix(it)) {
        return rest.trim_start();
    }
    let rest = text.trim_start_matches(|it: char| it.is_ascii_digit());
    let numbered = rest.strip_prefix(')').filter(|_| rest.len() < text.len());
    let marked = || rest.strip_prefix(['.', '-'])?.strip_prefix(' ');
    numbered.or_else(marked).unwrap_or(text).trim_start()
}

/// Reads an address as it was read before there was [`bare`].
fn read(trimmed: &str) -> Result<String, Refusal> {
    let folded = fold(alone(trimmed));
    if folded.starts_with("mailto:") {
        return invalid("it is a link with encoded letters: give the address alone");
    }
    if folded.contains([',', ';', '<', '>']) {
        return invalid("it holds `,`, `;`, `<` or `>`: give one address, without a name");
    }
    if folded.matches('@').count() > 1 {
        return invalid("it has more than one `@`: give one address");
    }
    let Some((user, domain)) = folded
        .split_once('@')
        .filter(|(user, domain)| !user.is_empty() && !domain.is_empty())
        .filter(|_| !folded.chars().any(char::is_whitespace))
    else {
        return invalid("an e-mail address is `user@host`, without white space");
    };
    let domain = ascii(domain);
    if domain.ends_with('.') || domain.is_empty() {
        return invalid("it ends with a dot: leave that out");
    }
    Ok(format!("{user}@{domain}"))
}

/// Composed, in small letters. Lower-casing can take a composed letter apart, so that NFC has the last word.
fn fold(text: &str) -> String {
    let composed: String = text.nfc().collect();
    composed.to_lowercase().nfc().collect()
}

/// A domain as DNS has it, IDNA 2008 with the mappings of UTS 46. One that has no such form stays as it is.
fn ascii(domain: &str) -> Cow<'_, str> {
    if domain.is_ascii() {
        return domain.into();
    }
    let is_host = |it: &String| {
        it.bytes()
            .all(|b| b.is_ascii_alphanumeric() || b".-_".contains(&b))
    };
    let ascii = idna::domain_to_ascii(domain).ok().filter(is_host);
    ascii.map_or(domain.into(), Cow::from)
}

/// An address without what comes along when text is copied: a name and angle brackets, `mailto:`, quotation marks, brackets, a final dot.
fn alone(text: &str) -> &str {
    // With an `@` in the name, it isn't clear who is meant.
    let bracketed = text
        .trim_end_matches(BEHIND)
        .strip_suffix('>')
        .and_then(|it| it.split_once('<'))
        .filter(|(name, _)| !name.contains('@'));
    let text = bracketed.map_or(text, |(_, address)| address.trim());
    let text = text.trim_start_matches(AROUND);
    let link = text
        .split_at_checked("mailto:".len())
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("mailto:"));
    // What is encoded in a link would be another address as it stands.
    let text = link
        .filter(|(_, it)| !it.contains('%'))
        .map_or(text, |(_, address)| {
            address
                .split_once('?')
                .map_or(address, |(address, _)| address)
        });
    text.trim_matches(AROUND)
        .trim_end_matches(|it| AROUND.contains(&it) || BEHIND.contains(&it))
}

/// Before domains were hashed in ASCII, they were as people write them; and what stands around an address was taken for a part of it.
pub fn others(value: &str, trimmed: &str) -> Vec<String> {
    let mut others = Vec::new();
    if let Some((user, domain)) = value.split_once('@').filter(|(_, it)| it.contains("xn--")) {
        let (domain, read) = idna::domain_to_unicode(domain);
        if read.is_ok() {
            others.push(fold(&format!("{user}@{domain}")));
        }
    }
    // The rest was refused then.
    let typed = fold(trimmed);
    let refused = typed.starts_with("mailto:")
        || typed.ends_with('.')
        || typed.contains([',', ';', '<', '>', '\u{ff0e}', '\u{3002}', '\u{ff61}'])
        || typed.chars().any(char::is_whitespace);
    if !refused {
        others.push(typed);
    }
    others.extend(read(trimmed).ok().filter(|it| it != value));
    others
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_plain_address_is_read_as_all_others_are(text in "[A-Za-z0-9.+_-]{0,4}@[A-Za-z0-9.-]{0,6}(xn--b|[a-zB])?") {
            if is_plain(&text) {
                let plain = text.to_ascii_lowercase();
                prop_assert!(others(&plain, &text).iter().all(|it| *it == plain));
                prop_assert_eq!(thorough(&text), Ok(plain));
            }
        }
    }

    #[test]
    fn an_address_is_trimmed_composed_and_in_small_letters() {
        let of = |raw| normalise(raw).ok();
        assert_eq!(of("Ada@Example.COM").as_deref(), Some("ada@example.com"));
        // A combining acute after `e`, and the composed letter.
        assert_eq!(of("E\u{301}@x.y"), of("\u{e9}@x.y"));
        assert_eq!(of("a.b+c@d.e").as_deref(), Some("a.b+c@d.e"));
        for bad in ["ada", "@x", "ada@", "a b@x.y", "ada@...", "ada@\u{3002}"] {
            assert_eq!(of(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn a_domain_is_one_in_letters_and_in_ascii() {
        let ascii = "ada@xn--bcher-kva.example";
        for form in [
            ascii,
            "Ada@B\u{fc}cher.example",
            "ada@bu\u{308}cher\u{3002}example",
        ] {
            assert_eq!(normalise(form).as_deref(), Ok(ascii), "{form}");
            let others = others(ascii, form);
            assert!(
                others.contains(&"ada@b\u{fc}cher.example".to_owned()),
                "as it was hashed before"
            );
        }
        // No domain of DNS, and still a word of its own.
        assert_eq!(
            normalise("ada@b\u{fc}_\u{378}.x").as_deref(),
            Ok("ada@b\u{fc}_\u{378}.x")
        );
    }

    #[test]
    fn what_is_copied_with_an_address_is_taken_off() {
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
            assert_eq!(normalise(copied).as_deref(), Ok("ada@b.c"), "{copied}");
        }
        assert_eq!(
            others("ada@b.c", "'Ada@b.c'"),
            ["'ada@b.c'"],
            "as it was hashed before"
        );
        assert!(
            others("ada@b.c", "\u{201e}ada@b.c\u{201c}").contains(&"\u{201e}ada@b.c".to_owned()),
            "as it was hashed before"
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
            assert_eq!(normalise(whole).as_deref(), Ok(whole));
        }
    }

    #[test]
    fn what_is_more_than_one_plain_address_is_refused_by_what_is_wrong() {
        for (bad, what) in [
            ("a@b.c,x@y.z", "`,`"),
            ("a@b.c;x@y.z", "`;`"),
            ("bob@b.c <ada@b.c>", "`<`"),
            ("Ada <ada@b.c", "`<`"),
            ("MailTo:ada%2B1@b.c", "encoded"),
            ("ada@home@b.c", "more than one"),
            ("ada@b.c:Ada", "`:`"),
            ("Ada:ada@b.c", "`:`"),
            ("ada@b.c?subject=Stop", "alone"),
            ("ada@b.c&x=1", "alone"),
        ] {
            let said = normalise(bad).unwrap_err().to_string();
            assert!(said.contains(what), "{bad}: {said}");
            assert!(!said.contains("ada"), "{said}");
        }
    }
}
