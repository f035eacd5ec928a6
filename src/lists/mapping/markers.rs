//! Recognizes a request for no contact in a tag, a sales stage or a note.
//!
//! A match is too weak to record an opt-out, so it only raises a question.

use std::{borrow::Cow, collections::BTreeSet, sync::LazyLock};

use super::{phrases, scope, words::Word};
use crate::{
    cell::is_printable,
    columns::{has_only, has_word, is_in, name_words, simplified},
};

/// Stems that start at a word and may span several words.
const STEMS: &str = "abgemeldet blacklist blocklist ceaseanddesist complainedaboutspam \
    consentwithdrawn desabonn desinscri excludefromemail excludefrommarketing keinewerbung \
    markedasspam naocontactar naocontatar nepascontacter nichtanschreiben nichtkontaktieren \
    nietbenaderen nocontactar noncontattare optedout optout removefromemail removefromlist \
    removefrommailing removefromnewsletter removeme repliedstop revokedconsent spamcomplaint \
    spamreport stopcalling stopcontacting stopemailing stoptexting suppressed suppressionlist \
    takemeoff textedstop unsub werbesperre withdrewconsent";

/// The verbs that complete `do not`. Others, as in `do not bend`, are about something else.
const VERBS: &str = "advertise allow bulk call communicate contact disturb email fax mail market \
    message phone post sell send share sms solicit target text track trade";

/// Abbreviations, which count only as whole words.
const ABBREVIATIONS: &str = "dnc dncc dncl dnd dne";

/// Values that count only as a whole tag.
const TAGS: &str = "askedtoberemoved cleaned complained nocalls nocontact noemail noemails \
    nomarketing nonewsletter nosms notext notexts stop suppress suppression";

/// The nouns and the verb forms that name each channel without doubt, unlike `mail` or `phone`.
const CHANNELS: [(&str, &str, &str); 3] = [
    ("marketing.email", "email emails", "emailed emailing"),
    ("marketing.phone", "call calls", "called calling phoned"),
    ("marketing.sms", "sms text texts", "texted texting"),
];

/// The other words of a tag that opts out of one channel, such as `sms opt out`.
const TAG_WORDS: &str = "do no not opt opted optout out unsub unsubscribe unsubscribed";

/// The other words of a note that does so, such as `asked not to be called`.
const NOTE_WORDS: &str = "again asked be do does further me more never no not please prefers \
    requested sending stop to want wish";

/// Words after which a channel may only say how the request arrived, as in `unsubscribed by phone`.
const ROUTES: &str = "by on over via";

/// Words after which a channel may belong to another statement.
const BREAKS: &str = "after and as because but during following he she since so they when while";

/// Maximum number of requests that are examined in one sentence, which bounds the time for a long
/// cell.
const REQUESTS_MAX: usize = 8;

/// The first letters of everything above, by their initial.
static PREFIXES: LazyLock<[Vec<Vec<u8>>; 26]> = LazyLock::new(|| {
    let mut prefixes = [const { Vec::new() }; 26];
    let entries = [STEMS, ABBREVIATIONS, TAGS, "donot dont"].map(str::split_whitespace);
    let entries = entries.into_iter().flatten().map(str::to_owned).chain(phrases::beginnings());
    let entries: BTreeSet<Vec<u8>> = entries.map(|entry| entry.bytes().take(6).collect()).collect();
    for entry in entries {
        prefixes[usize::from(entry[0] - b'a')].push(entry);
    }
    prefixes
});

/// Splits a cell into tags.
pub fn tags(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ';', '|', '\n']).map(trim)
}

/// Returns the [`tags`], followed by each enumeration such as `do not call, text or email`.
pub fn clauses(text: &str) -> impl Iterator<Item = &str> {
    let ends = text.match_indices([',', ';', '|', '\n']).filter(|(at, separator)| {
        *separator != "," || !phrases::continues_enumeration(&text[at + 1..])
    });
    let mut start = 0;
    let ends = ends.map(|(at, _)| at).chain([text.len()]);
    let parts = ends.map(move |end| trim(&text[std::mem::replace(&mut start, end + 1)..end]));
    tags(text).chain(parts.filter(|part| part.contains(',')))
}

/// Splits a clause into its sentences and asides.
fn sentences(text: &str) -> impl Iterator<Item = &str> {
    let sentences = text.split(". ").flat_map(|part| part.split("! "));
    sentences.flat_map(|part| part.split(" - ")).flat_map(|part| part.split(" ("))
}

fn trim(tag: &str) -> &str {
    tag.trim_matches(|c: char| c.is_whitespace() || "[]\"'".contains(c))
}

/// Returns the [`clauses`] of `text` that suggest an opt-out of one of `purposes`. An empty list
/// means every purpose.
pub fn find_all<'a>(text: &'a str, purposes: &[String]) -> impl Iterator<Item = &'a str> {
    let is_requested = |channel| {
        purposes.is_empty() || purposes.iter().any(|purpose| scope::applies(Some(channel), purpose))
    };
    let clauses = may_match(text).then(|| clauses(text)).into_iter().flatten();
    clauses.filter(move |clause| {
        // A later sentence can extend a request, or can be about something else.
        let mut parts = sentences(clause).filter(|part| part != clause).chain([*clause]);
        parts.any(|part| has_request(part, purposes))
            && !is_unset_field(clause)
            && plain_channel(clause).is_none_or(is_requested)
    })
}

/// Returns the first result of [`find_all`].
pub fn find<'a>(text: &'a str, purposes: &[String]) -> Option<&'a str> {
    find_all(text, purposes).next()
}

/// Returns the text by which questions and rules refer to a clause. If a request could contain an
/// identifier, `#` replaces its digits, addresses and links.
pub fn label(clause: &str) -> Cow<'_, str> {
    if is_printable(clause) || find(clause, &[]).is_none() {
        return Cow::Borrowed(clause);
    }
    let tokens = clause.split_whitespace().map(|token| if is_address(token) { "#" } else { token });
    Cow::Owned(tokens.collect::<Vec<_>>().join(" ").replace(char::is_numeric, "#"))
}

fn is_address(token: &str) -> bool {
    token.contains('@') || token.contains("://")
}

fn has_request(text: &str, purposes: &[String]) -> bool {
    let tokens = text.split_whitespace().filter(|token| !is_address(token));
    let words: Vec<String> = tokens.flat_map(name_words).collect();
    let concerns = |words: &[String]| {
        let joined = words.concat();
        let is_general = joined.contains("optout") || joined.contains("optedout");
        // `do not call or contact` is about more than the channel that it names.
        let words = if joined.contains("orcontact") { &[] } else { words };
        scope::concerns(words, is_general, purposes)
    };
    positions(&words).into_iter().any(|start| {
        // In a sentence, the words before the request describe something else.
        let first = if words.len() > 3 { start } else { 0 };
        // In `do not contact by phone`, the channel is the one that the person declines.
        let declines = is_prohibition(&words[start..].concat())
            || phrases::starts_with_request(&words[start..]);
        let is_end = |word: &str| is_in(BREAKS, word) || (!declines && is_in(ROUTES, word));
        let end = (start..words.len()).find(|at| is_end(&words[*at]));
        concerns(&words[first..]) || end.is_some_and(|end| concerns(&words[first..end]))
    })
}

/// Returns the channel of a tag that only opts out of it, such as `do not email`.
pub fn channel(tag: &str) -> Option<&'static str> {
    plain_channel(tag).filter(|_| find(tag, &[]).is_some())
}

/// Returns the channel of a tag that is one sentence about nothing else.
fn plain_channel(tag: &str) -> Option<&'static str> {
    // In `called to stop`, the channel is the one on which the request arrived.
    let is_note = name_words(tag).first().is_some_and(|word| is_in(NOTE_WORDS, word));
    let (channel, ..) = CHANNELS.iter().find(|(_, nouns, verbs)| {
        (has_word(tag, nouns) || has_word(tag, verbs))
            && (has_only(tag, &[nouns, TAG_WORDS])
                || (is_note && has_only(tag, &[nouns, verbs, NOTE_WORDS])))
    })?;
    (sentences(tag).count() == 1).then_some(channel)
}

/// Returns whether `text` continues `do not` or `don't` with a way of processing.
fn is_prohibition(text: &str) -> bool {
    let rest = text.strip_prefix("donot").or(text.strip_prefix("dont"));
    rest.is_some_and(|rest| VERBS.split_whitespace().any(|verb| rest.starts_with(verb)))
}

/// Returns whether `tag` is a serialized field such as `unsubscribed: false`.
fn is_unset_field(tag: &str) -> bool {
    let value = tag.rsplit_once([':', '=']).map(|(_, value)| Word::of(value));
    matches!(value, Some(Word::No | Word::Blank))
}

/// Returns the indexes of the words at which a request starts.
fn positions(words: &[String]) -> Vec<usize> {
    let joined = words.concat();
    if TAGS.split_whitespace().any(|tag| tag == joined) || phrases::is_short_request(words) {
        return vec![0];
    }
    let mut offset = 0;
    let starts = (0..words.len()).filter(|index| {
        let tail = &joined[offset..];
        offset += words[*index].len();
        let previous = index.checked_sub(1).map(|index| &*words[index]);
        !matches!(previous, Some("never" | "no" | "not"))
            && !matches!((previous, &*words[*index]), (Some("non" | "one"), "stop"))
            && (is_prohibition(tail)
                || phrases::starts_with_request(&words[*index..])
                || ABBREVIATIONS.split(' ').any(|word| word == words[*index])
                || STEMS.split_whitespace().any(|stem| tail.starts_with(stem)))
    });
    starts.take(REQUESTS_MAX).collect()
}

/// Rejects most cells cheaply.
fn may_match(text: &str) -> bool {
    let has_prefix = |bytes: &[u8]| {
        // The limit keeps a cell with long runs of other characters from taking quadratic time.
        let letters = bytes.iter().take(16).filter(|byte| byte.is_ascii_alphabetic());
        let initial = bytes[0].to_ascii_lowercase().wrapping_sub(b'a');
        let mut prefixes = PREFIXES.get(usize::from(initial)).into_iter().flatten();
        prefixes.any(|prefix| {
            let letters = letters.clone().map(u8::to_ascii_lowercase);
            letters.take(prefix.len()).eq(prefix.iter().copied())
        })
    };
    if !text.is_ascii() {
        let key = simplified(text);
        return (0..key.len()).any(|at| has_prefix(&key.as_bytes()[at..]));
    }
    let (bytes, mut previous) = (text.as_bytes(), b' ');
    bytes.iter().enumerate().any(|(at, byte)| {
        let previous = std::mem::replace(&mut previous, *byte);
        let starts_word = !previous.is_ascii_alphabetic()
            || (previous.is_ascii_lowercase() && byte.is_ascii_uppercase());
        starts_word && byte.is_ascii_alphabetic() && has_prefix(&bytes[at..])
    })
}
