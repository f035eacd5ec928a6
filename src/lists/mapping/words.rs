//! The built-in vocabulary of status values.

use std::{collections::HashMap, sync::LazyLock};

use crate::columns::simplified;

/// The general meaning of a value, regardless of its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Word {
    Blank,
    Yes,
    No,
    /// An explicit opt-out, such as `unsubscribed`.
    OptOut,
    /// A value that means an opt-out only in a column about subscriptions, such as `cancelled`.
    Ended,
    Subscribed,
    /// A status that is neither consent nor its withdrawal, such as `verified`.
    Neutral,
    /// A value that means "not opted out" only in contrast to an opt-out. For example, `active`
    /// describes either a subscription or a suppression.
    Active,
    Bounce,
    /// An ordinary message event, such as `delivered`.
    Activity,
    /// A text message keyword other than an opt-out, such as `START`.
    Keyword,
    Date,
    /// A non-empty JSON array.
    List,
    Unknown,
}

const VOCABULARY: &[(Word, &str)] = &[
    (Word::Blank, "blank na nan nil none notapplicable null"),
    (
        Word::Yes,
        "-1 1 checked da j ja on oui si sim t true vero verdadero vrai waar wahr x y yes да истина \
         ✓ ✔ ☑ ✅",
    ),
    (
        Word::No,
        "0 f false falsch falso faux n nao nee nein nej no non off onwaar unchecked ложь нет ☐",
    ),
    (
        Word::OptOut,
        "abgemeldet afgemeld ausgetragen blacklisted blocklisted cleaned complained desabonne \
         desabonnee desinscrit desinscrite disiscritto groupunsubscribe markedasspam optedout \
         optout spamcomplaint spamreport suppressed uitgeschreven unsub unsubscribe unsubscribed \
         unsubscribeemail",
    ),
    (
        Word::Ended,
        "abuse baja blocked cancel canceled cancelled declined denied dnc gesperrt junk noconsent \
         refused revoke revoked spam spammed stop stopall stopped widerrufen withdraw withdrawn",
    ),
    (
        Word::Subscribed,
        "abonne abonnee abonniert angemeldet confirmedoptin consented ingeschreven inscrit \
         inscrite iscritto optedin optin resubscribed softoptin subscribe subscribed suscrito",
    ),
    (
        Word::Neutral,
        "complete completed done marketingcontact nonmarketingcontact notsubscribed processing \
         valid verified",
    ),
    (
        Word::Active,
        "actief actif active activo aktiv allow attivo confirmed enabled given grant granted \
         neversubscribed nonsubscribed transactional",
    ),
    (
        Word::Bounce,
        "bounce bounced bounces dropped hardbounce hardbounced hardbounces undeliverable",
    ),
    (
        Word::Activity,
        "accepted click clicked clickedemail clickemail deferred delivered delivery \
         groupresubscribe open opened openedemail openemail processed queued received \
         receivedemail resubscribe send sendemail sent softbounce",
    ),
    (Word::Keyword, "help info join start unstop"),
];

/// Yes and no in further languages and notations. They only reveal that a column is a flag, so they
/// are too weak for a rule.
const OTHER_FLAGS: [(bool, &str); 2] = [
    (
        true,
        "+ active aktiv allow allowed ano co enabled evet granted igaz igen ita jah joo kylla \
         oo ok prawda sant sand taip tak tosi ya ναι так כן نعم بله हाँ ใช่ はい 是 有 可 예 네 ○ ◯ 〇",
    ),
    (
        false,
        "disabled ei epatosi falsk falskt falsz hamis hayır hayir hindi inactive inaktiv \
         khong ne nem nie nu tidak όχι не ні לא لا خیر नहीं ไม่ いいえ 否 無 无 不可 아니요 아니오 × ✗ ✘ ❌",
    ),
];

/// Parts of longer values that denote an opt-out, as in `USER_SUPPRESSED`.
const OPT_OUT_STEMS: &[&str] = &[
    "blacklist",
    "blocklist",
    "complain",
    "donot",
    "optedout",
    "optout",
    "spamreport",
    "suppress",
    "unsubscrib",
];

/// Beginnings that negate or reverse a stem, as in `not suppressed`.
const NEGATIONS: &[&str] = &["never", "no", "removed", "resub", "unbl", "undo", "unsuppress"];

/// Maximum length in bytes of a value that is searched for a stem.
const PHRASE_BYTES_MAX: usize = 40;

static WORDS: LazyLock<HashMap<&str, Word>> = LazyLock::new(|| {
    let entries = VOCABULARY.iter();
    entries.flat_map(|(word, keys)| keys.split_whitespace().map(|key| (key, *word))).collect()
});

/// Searches `key` only for the stems whose letters it has, because this runs for most cells.
fn has_opt_out_stem(key: &str) -> bool {
    fn letters(text: &str) -> u32 {
        text.bytes().fold(0, |set, byte| set | 1 << (byte % 32))
    }
    static STEMS: LazyLock<Vec<(u32, &str)>> =
        LazyLock::new(|| OPT_OUT_STEMS.iter().map(|stem| (letters(stem), *stem)).collect());
    let present = letters(key);
    STEMS.iter().any(|(needed, stem)| needed & !present == 0 && key.contains(stem))
}

/// Returns the form in which values are compared: without case, accents and punctuation.
pub fn key(text: &str) -> String {
    if matches!(text, "+" | "-1") {
        return text.to_owned();
    }
    // Database dumps write `\N` for null, and pandas writes `NaT` or `<NA>`.
    if matches!(text, r"\N" | "NaT" | "<NA>") {
        return String::new();
    }
    // Tools that store booleans as floats write `1.0` and `0.0`.
    let key = simplified(text.strip_suffix(".0").unwrap_or(text));
    if key.is_empty() && !text.is_ascii() {
        return text.chars().filter(|c| !"\u{fe0f}–—".contains(*c)).collect();
    }
    key
}

/// Returns whether `text` means yes or no, or `None` if it is not a flag value.
pub fn flag(text: &str) -> Option<bool> {
    static FLAGS: LazyLock<HashMap<String, bool>> = LazyLock::new(|| {
        let lists = OTHER_FLAGS.iter();
        let flags = lists.flat_map(|(meaning, values)| {
            values.split_whitespace().map(|value| (key(value), *meaning))
        });
        flags.collect()
    });
    let key = key(text);
    match Word::exact(&key) {
        Some(word @ (Word::Yes | Word::No)) => Some(word == Word::Yes),
        _ => FLAGS.get(&key).copied(),
    }
}

/// Returns the status values that mean an opt-out, in lowercase ASCII without spaces.
pub fn opt_out_statuses() -> impl Iterator<Item = &'static str> {
    let entries = VOCABULARY.iter().filter(|(word, _)| word.is_opt_out());
    entries.flat_map(|(_, keys)| keys.split_whitespace())
}

impl Word {
    pub fn is_opt_out(self) -> bool {
        matches!(self, Self::OptOut | Self::Ended)
    }

    pub fn of(text: &str) -> Self {
        Self::classify(text, &key(text))
    }

    /// Returns the word for a key that is in the vocabulary.
    pub fn exact(key: &str) -> Option<Self> {
        WORDS.get(key).copied()
    }

    /// Returns whether a text message with this key is a request to opt out.
    pub fn is_stop_keyword(key: &str) -> bool {
        matches!(key, "arret" | "cancel" | "end" | "quit" | "revoke" | "stop" | "stopall")
            || Self::exact(key) == Some(Self::OptOut)
    }

    /// Classifies `text`, whose comparison form is `key`.
    pub fn classify(text: &str, key: &str) -> Self {
        if key.is_empty() {
            return Self::Blank;
        }
        if let Some(word) = Self::exact(key) {
            return word;
        }
        let is_phrase = (6..=PHRASE_BYTES_MAX).contains(&key.len()) && !text.contains('@');
        if is_phrase
            && has_opt_out_stem(key)
            && !NEGATIONS.iter().any(|negation| key.starts_with(negation))
        {
            return Self::Ended;
        }
        if text.starts_with('[') { Self::List } else { Self::Unknown }
    }
}
