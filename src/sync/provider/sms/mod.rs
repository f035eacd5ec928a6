//! Classifies replies to text messages.
//!
//! A word list cannot recognize every revocation, so only a message that is harmless as a whole
//! escapes review.

#[cfg(test)]
mod tests;
mod vocabulary;

use unicode_normalization::{UnicodeNormalization as _, char::is_combining_mark};

use self::vocabulary::{Term, is_pleasantry, lookup, terms};

const CLAUSE_ENDS: [char; 11] = ['.', ',', '!', '?', ';', ':', '\n', '—', '–', '(', ')'];
const QUOTATION_MARKS: [char; 5] = ['"', '“', '”', '„', '«'];
const STOP_EMOJI: [char; 8] = ['🛑', '⛔', '🚫', '✋', '❌', '🙅', '🖕', '👎'];

/// The symbols that a harmless message may contain. Any other symbol could be an objection.
const HARMLESS_SYMBOLS: &str = ".,!¡'’-#👍👌🙏😊🙂😀❤✅\u{fe0f}🏻🏼🏽🏾🏿";

/// The meaning of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    /// A keyword or a clear revocation.
    OptOut,
    /// A likely opt-out that needs review.
    Doubtful,
    /// A message without a known meaning, which also needs review.
    Unrecognized,
    /// A message that is clearly not an opt-out.
    Harmless,
}

/// Classifies a message.
///
/// `phrases` and `harmless` are the operator's additions. A harmless phrase must be the whole
/// message, and it never overrides an opt-out.
pub fn classify(message: &str, phrases: &[String], harmless: &[String]) -> Reply {
    let message = fold(message);
    let text = words(&message);
    let all = terms(&text);
    let phrases = phrases.iter().map(|phrase| normalize(phrase));
    let phrases: Vec<_> = phrases.filter(|phrase| !phrase.trim().is_empty()).collect();

    // A reaction or a quote repeats the sender's own words.
    let unquoted = message.split(QUOTATION_MARKS).next().unwrap_or_default();
    if phrases.contains(&text)
        || is_keyword(&text, &all, message.contains('?'))
        || !all.contains(&Term::Veto)
            && (has_revocation(unquoted) || has_phrase(unquoted, &phrases))
    {
        return Reply::OptOut;
    }
    if message.contains(STOP_EMOJI) {
        return Reply::Doubtful;
    }
    if !text.trim().is_empty() && harmless.iter().any(|phrase| normalize(phrase) == text) {
        return Reply::Harmless;
    }
    if all.iter().any(|term| term.is_suspicious())
        || phrases.iter().any(|phrase| text.contains(phrase))
    {
        Reply::Doubtful
    } else if is_harmless(&message, text.trim()) {
        Reply::Harmless
    } else {
        Reply::Unrecognized
    }
}

/// Returns the folded words of a text, each with a space on both sides. The result is blank if
/// the text has no word.
pub fn normalize(text: &str) -> String {
    words(&fold(text))
}

/// Removes case, accents, compatibility forms, apostrophes and invisible characters.
fn fold(text: &str) -> String {
    let is_ignored = |character: &char| {
        matches!(character, '\'' | '’' | '‘' | 'ʼ' | '`' | '\u{ad}' | '\u{300}'..='\u{36f}'
            | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}'
            | '\u{fe00}'..='\u{fe0f}' | '\u{feff}')
    };
    // An acute accent used as an apostrophe would decompose to a space.
    let characters = text.chars().filter(|character| *character != '´').nfkd();
    let text: String = characters.filter(|character| !is_ignored(character)).collect();
    text.to_lowercase().replace('ß', "ss")
}

/// Replaces the punctuation of a folded text with single spaces.
fn words(text: &str) -> String {
    // The remaining combining marks are vowels or tones in scripts such as Devanagari.
    let words = text.split(|next: char| !next.is_alphanumeric() && !is_combining_mark(next));
    let words: Vec<_> = words.filter(|word| word.contains(char::is_alphanumeric)).collect();
    format!(" {} ", words.join(" ")).replace(" do not ", " dont ")
}

/// Returns whether the whole message consists of keywords and filler.
fn is_keyword(text: &str, all: &[Term], is_question: bool) -> bool {
    // Joining the words also matches `S.T.O.P.`
    match lookup(&text.replace(' ', "")) {
        Some(Term::Stop | Term::Request) => true,
        _ if is_question => false,
        Some(Term::Keyword) => true,
        _ => {
            let mut rest = all.iter().filter(|term| !term.is_filler()).peekable();
            rest.peek().is_some() && rest.all(|term| matches!(term, Term::Keyword | Term::Stop))
        }
    }
}

/// Returns whether any clause of a folded message is a revocation.
fn has_revocation(message: &str) -> bool {
    let mut is_staccato = !message.contains('?');
    for clause in message.split_inclusive(CLAUSE_ENDS) {
        let text = words(clause);
        let terms = terms(&text);
        let is_imperative = terms.first() == Some(&Term::Demand) || terms.contains(&Term::Polite);
        let is_question = clause.ends_with('?') && !is_imperative;
        if !is_question && (is_stop_clause(&terms) || has_request(&terms)) {
            return true;
        }
        is_staccato &= !text.trim().contains(' ');
    }
    // `Do. Not. Text. Me.` is one clause, unlike `No. More texts, please`.
    is_staccato && has_request(&terms(&words(message)))
}

/// Returns whether a clause is an unambiguous keyword with no other object.
fn is_stop_clause(terms: &[Term]) -> bool {
    let fits = |term: &Term| term.is_filler() || matches!(term, Term::Stop | Term::Hint);
    terms.contains(&Term::Stop) && terms.iter().all(fits)
}

/// Returns whether a clause has a request that is not negated, not conditional and not followed
/// by another object.
fn has_request(terms: &[Term]) -> bool {
    // The latest verb. It becomes a `Request` once it has the messages as its object.
    let mut pending = None;
    // The number of unknown words that the latest negation still spans.
    let mut negation = 0_u8;
    for &term in terms {
        let is_complete = matches!(pending, Some(Term::Request | Term::Demand));
        match term {
            Term::Condition => return false,
            Term::Conjunction if is_complete => return true,
            Term::Conjunction => pending = None,
            Term::Unknown | Term::Negation if pending == Some(Term::Demand) => return true,
            Term::Unknown => (pending, negation) = (None, negation.saturating_sub(1)),
            Term::Negation => (pending, negation) = (None, 2),
            Term::Channel if pending.is_some() && !is_complete => pending = Some(Term::Request),
            Term::Stop | Term::Keyword | Term::Refusal | Term::Request | Term::Demand => {
                if pending == Some(Term::Refusal) {
                    // A double negative, as in `I don't want to unsubscribe`.
                    (pending, negation) = (None, 2);
                } else if negation == 0 && !is_complete {
                    pending = Some(term);
                }
            }
            _ => {}
        }
    }
    matches!(pending, Some(Term::Request | Term::Demand))
}

/// Returns whether a folded message has one of the normalized phrases, outside a question and
/// with no negation among the three preceding words of its clause.
fn has_phrase(message: &str, phrases: &[String]) -> bool {
    let is_affirmed = |text: &str| {
        let mut found = phrases.iter().flat_map(|phrase| text.match_indices(phrase));
        found.any(|(start, _)| {
            let window = text[..=start].rmatch_indices(' ').take(4).last();
            let before = terms(&text[window.map_or(0, |(index, _)| index)..=start]);
            !before
                .iter()
                .any(|term| matches!(term, Term::Negation | Term::Refusal | Term::Condition))
        })
    };
    // A phrase can span several clauses.
    let whole = (!message.contains('?')).then_some(message);
    let mut clauses = message.split_inclusive(CLAUSE_ENDS).chain(whole);
    !phrases.is_empty()
        && clauses.any(|clause| !clause.ends_with('?') && is_affirmed(&words(clause)))
}

/// Returns whether a folded message is only pleasantries, a short code or a friendly emoji.
fn is_harmless(message: &str, text: &str) -> bool {
    let is_plain = |next: char| {
        next.is_alphanumeric() || next.is_whitespace() || HARMLESS_SYMBOLS.contains(next)
    };
    if !message.chars().all(is_plain) {
        return false;
    }
    if text.is_empty() {
        return message.contains(|next: char| next > '\u{2700}');
    }
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    let is_code =
        text.len() <= 8 && (digits == text.len() || digits >= 4 && text.len() <= digits + 2);
    is_code || is_pleasantry(text)
}
