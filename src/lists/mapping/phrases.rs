//! Recognizes a request for no contact in an English sentence, such as `stop sending me emails`.
//!
//! A request consists of an opening, any number of fillers and a subject.

use super::scope::is_topic_word;
use crate::columns::{is_in, name_words};

/// Each opening is written without the spaces between its words.
const OPENINGS: &str = "askedforno cease doesntwant doesntwish dontwant dontwish never nofurther \
    nolongerwant nolongerwants nolongerwish nolongerwishes nomore notbe notever notto notwant \
    notwish prefersno remove removed requestedno requestsno saidno stop takeheroff takehimoff \
    takenoff takeoff takethemoff takeusoff wantno wantsno";

/// Maximum number of words in an opening.
const OPENING_WORDS_MAX: usize = 3;

const FILLERS: &str = "all and any be e from further get getting her him me more my or our \
    promotional receive receiving send sending the them these to us your";

/// Maximum number of fillers, which bounds the time for a long cell.
const FILLERS_MAX: usize = 6;

const SUBJECTS: &str = "call calling calls communication communications contact contacting email \
    emailing emails hear list lists mail mailing mailings mails marketing messages messaging \
    newsletter newsletters offers promotions sms text texting texts";

/// Subjects that count only after `be`, because `never contacted` describes a lead.
const PARTICIPLES: &str = "called contacted emailed mailed messaged phoned texted";

/// Maximum number of characters that are examined after a comma, which bounds the time for a long
/// cell.
const ENUMERATION_CHARS_MAX: usize = 48;

/// Words that do not change the meaning of a short request.
const COURTESIES: &str = "again ever please pls said says thank thanks you";

/// Returns the texts with which a request can start, without spaces.
pub fn beginnings() -> impl Iterator<Item = String> {
    let short = SUBJECTS.split_whitespace().map(|subject| format!("no{subject}"));
    OPENINGS.split_whitespace().map(str::to_owned).chain(short)
}

/// Returns whether `words` start with a request.
pub fn starts_with_request(words: &[String]) -> bool {
    (1..words.len().min(OPENING_WORDS_MAX + 1)).any(|length| {
        let mut rest = words[length..].iter().take(FILLERS_MAX + 1);
        is_in(OPENINGS, &words[..length].concat())
            && rest.position(|word| !is_in(FILLERS, word)).is_some_and(|fillers| {
                let (previous, word) = (&words[length + fillers - 1], &words[length + fillers]);
                is_in(SUBJECTS, word) || (previous == "be" && is_in(PARTICIPLES, word))
            })
    })
}

/// Returns whether a whole sentence is a request such as `no calls or texts please`. With other
/// words, as in `no email on file`, it states a fact.
pub fn is_short_request(words: &[String]) -> bool {
    let words: Vec<&str> =
        words.iter().map(String::as_str).filter(|word| !is_in(COURTESIES, word)).collect();
    match words[..] {
        ["stop"] => true,
        ["no", ref between @ .., last] => {
            is_in(SUBJECTS, last)
                && between.iter().all(|word| is_in(SUBJECTS, word) || is_in(FILLERS, word))
        }
        _ => false,
    }
}

/// Returns whether the text after a comma continues an enumeration of subjects, as in `text or
/// email`.
pub fn continues_enumeration(text: &str) -> bool {
    let beginning: String = text.chars().take(ENUMERATION_CHARS_MAX).collect();
    let words = name_words(beginning.split([';', '|', '\n']).next().unwrap_or_default());
    let mut rest = words.iter().skip_while(|word| is_subject(word));
    rest.next().is_some_and(|word| is_in("and nor or", word))
        && rest.find(|word| !is_in(FILLERS, word)).is_some_and(|word| is_subject(word))
}

fn is_subject(word: &str) -> bool {
    is_in(SUBJECTS, word) || is_in(PARTICIPLES, word) || is_topic_word(word)
}
