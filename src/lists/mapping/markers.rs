//! Recognizes a request for no contact in a tag, a sales stage or a note.
//!
//! A match is too weak to record an opt-out, so it only raises a question.

use std::sync::LazyLock;

use super::{scope, words::Word};
use crate::columns::{has_only, has_word, name_words, simplified};

/// Stems that start at a word and may span several words.
const STEMS: &str = "abgemeldet blacklist blocklist ceaseanddesist desabonn desinscri keinewerbung \
    markedasspam naocontactar naocontatar nepascontacter nichtanschreiben nichtkontaktieren \
    nietbenaderen nocontactar noncontattare optedout optout removefromemail removefromlist \
    removefrommailing removefromnewsletter removeme repliedstop spamcomplaint spamreport \
    stopcalling stopcontacting stopemailing stoptexting suppressed suppressionlist takemeoff \
    textedstop unsub werbesperre";

/// The verbs that complete `do not`. Others, as in `do not bend`, are about something else.
const VERBS: &str = "advertise allow bulk call communicate contact disturb email fax mail market \
    message phone post sell send share sms solicit target text track trade";

/// Abbreviations, which count only as whole words.
const ABBREVIATIONS: &str = "dnc dncc dncl dnd";

/// Values that count only as a whole tag.
const TAGS: &str = "cleaned complained nocalls nocontact noemail noemails nomarketing \
    nonewsletter nosms notext notexts stop suppress suppression";

/// Words that name one channel without doubt, unlike `mail` or `phone`.
const CHANNELS: &str = "call calls email emails sms text texts";

/// The other words of a tag that opts out of one channel.
const REFUSALS: &str = "do no not opt opted optout out unsub unsubscribe unsubscribed";

/// Maximum number of requests that are examined in one tag, which bounds the time for a long cell.
const REQUESTS_MAX: usize = 8;

/// The first letters of everything above, by their initial.
static PREFIXES: LazyLock<[Vec<&[u8]>; 26]> = LazyLock::new(|| {
    let mut prefixes = [const { Vec::new() }; 26];
    let entries = [STEMS, ABBREVIATIONS, TAGS, "donot dont"].map(str::split_whitespace);
    for entry in entries.into_iter().flatten().map(str::as_bytes) {
        prefixes[usize::from(entry[0] - b'a')].push(&entry[..entry.len().min(6)]);
    }
    prefixes
});

/// Splits a cell into tags, or a note into clauses.
pub fn tags(text: &str) -> impl Iterator<Item = &str> {
    let tags = text.split([',', ';', '|', '\n']);
    tags.map(|tag| tag.trim_matches(|c: char| c.is_whitespace() || "[]\"'".contains(c)))
}

/// Returns the first tag in `text` that suggests an opt-out of one of `purposes`. An empty list
/// stands for every purpose.
pub fn find<'a>(text: &'a str, purposes: &[String]) -> Option<&'a str> {
    if !may_match(text) {
        return None;
    }
    let concerns = |words: &[String]| {
        let is_general = ["optout", "optedout"].map(|stem| words.concat().contains(stem));
        scope::concerns(words, is_general.contains(&true), purposes)
    };
    tags(text).find(|tag| {
        let tokens = tag.split_whitespace();
        let tokens = tokens.filter(|token| !token.contains('@') && !token.contains("://"));
        let words: Vec<String> = tokens.flat_map(name_words).collect();
        positions(&words).into_iter().filter(|_| !is_unset_field(tag)).any(|start| {
            // In a sentence, the words before the request describe something else.
            let first = if words.len() > 3 { start } else { 0 };
            // In `unsubscribed by phone`, the channel may only say how the request arrived.
            let route = (start..words.len()).find(|at| matches!(&*words[*at], "by" | "via"));
            let route = route.filter(|_| !is_prohibition(&words[start..].concat()));
            concerns(&words[first..]) || route.is_some_and(|end| concerns(&words[first..end]))
        })
    })
}

/// Returns the channel of a tag that only opts out of it, such as `do not email`.
pub fn channel(tag: &str) -> Option<&'static str> {
    let is_plain = find(tag, &[]).is_some() && has_only(tag, &[CHANNELS, REFUSALS]);
    match scope::topics(&name_words(tag))[..] {
        [topic] if is_plain && has_word(tag, CHANNELS) => Some(topic),
        _ => None,
    }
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
    if TAGS.split_whitespace().any(|tag| tag == joined) {
        return vec![0];
    }
    let mut offset = 0;
    let starts = (0..words.len()).filter(|index| {
        let tail = &joined[offset..];
        offset += words[*index].len();
        let previous = index.checked_sub(1).map(|index| &*words[index]);
        !matches!(previous, Some("never" | "no" | "not"))
            && (is_prohibition(tail)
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
