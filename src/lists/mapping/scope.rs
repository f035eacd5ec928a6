//! Decides whether a column about one purpose applies to another.

use refrain_base::purpose_tree::is_within;

pub const MARKETING: &str = "marketing";

/// The top-level purposes of a new cluster, other than marketing.
const OTHER_ROOTS: &[&str] =
    &["advertising", "ai_training", "analytics", "personalization", "profiling", "sale", "sharing"];

/// Words in column and purpose names, and the purpose that each implies.
const TOPICS: &[(&str, &[&str])] = &[
    ("sale", &["ccpa", "sale", "sell", "selling", "trade"]),
    ("sharing", &["share", "sharing"]),
    ("analytics", &["analytics", "cookie", "cookies", "track", "tracking"]),
    ("advertising", &["ads", "advertising"]),
    ("personalization", &["personalization"]),
    ("profiling", &["profiling"]),
    ("ai_training", &["ai", "training"]),
    ("marketing.push", &["push"]),
    ("marketing.whatsapp", &["whatsapp"]),
    ("marketing.fax", &["fax"]),
    ("marketing.post", &["post", "postal"]),
    ("marketing.sms", &["mobile", "sms", "text", "texts"]),
    ("marketing.phone", &["call", "calls", "dnc", "phone", "telephone"]),
    ("marketing.email", &["email", "emails", "mail", "mailing", "newsletter", "newsletters"]),
];

/// Returns the purposes that the words of a name imply.
pub fn topics(words: &[String]) -> Vec<&'static str> {
    // Names without separators, such as `donotphone`, are one word.
    let is_compound = |word: &str| {
        ["donot", "optout", "optin", "subscri", "status", "blacklist"]
            .iter()
            .any(|stem| word.contains(stem))
    };
    let is_named = |key: &&str| {
        let is_part = |word: &String| {
            (key.len() > 3 || matches!(*key, "sms" | "fax"))
                && is_compound(word)
                && word.contains(key)
        };
        words.iter().any(|word| word == key || is_part(word))
    };
    let named = TOPICS.iter().filter(|(_, keys)| keys.iter().any(is_named));
    let mut topics: Vec<&str> = named.map(|topic| topic.0).collect();
    if words.concat().contains("directmail") && !topics.contains(&"marketing.post") {
        topics.push("marketing.post");
    }
    // In `postal mail` and `email tracking`, the channel is only a qualifier. In `sale emails`, it
    // is the subject.
    if words.iter().any(|word| word == "emails") && !is_named(&"sell") {
        topics.retain(|topic| is_within(topic, MARKETING));
    } else if topics.iter().any(|topic| !is_within(topic, MARKETING)) {
        topics.retain(|topic| !is_within(topic, MARKETING));
    } else if topics.contains(&"marketing.post") && !is_named(&"email") {
        topics.retain(|topic| *topic != "marketing.email");
    } else if topics.contains(&"marketing.push") && !is_named(&"sms") {
        topics.retain(|topic| *topic != "marketing.sms");
    }
    let is_marketing = |word: &String| word == MARKETING || word.contains("subscri");
    if topics.is_empty() && words.iter().any(is_marketing) {
        topics.push(MARKETING);
    }
    topics
}

/// Returns the purposes that a name implies, other than marketing as a whole.
pub fn specific_topics(name: &str) -> Vec<&'static str> {
    let mut topics = topics(&crate::columns::name_words(name));
    topics.retain(|topic| *topic != MARKETING);
    topics
}

/// Returns whether a name implies a purpose.
pub fn has_topic(name: &str) -> bool {
    !topics(&crate::columns::name_words(name)).is_empty()
}

pub fn is_topic_word(word: &str) -> bool {
    TOPICS.iter().any(|(_, keys)| keys.contains(&word))
}

/// Returns whether a rule about `scope` applies to `purpose`.
pub fn applies(scope: Option<&str>, purpose: &str) -> bool {
    let Some(scope) = scope else {
        return true;
    };
    let overlaps = |purpose: &str| is_within(purpose, scope) || is_within(scope, purpose);
    // "Do not sell or share" is one choice.
    let is_sale = |purpose: &str| matches!(purpose, "sale" | "sharing");
    let standard = standard_purpose(purpose);
    purpose == "*"
        || overlaps(purpose)
        || overlaps(standard)
        || (scope == "sale" && is_sale(standard))
}

/// Returns whether text with these words may be about one of `purposes`, or about any if there are
/// none. Text that names no topic is about marketing, unless it `is_general`.
pub fn concerns(words: &[String], is_general: bool, purposes: &[String]) -> bool {
    // `DNC` stands for both "do not call" and "do not contact".
    let words: Vec<String> = words.iter().filter(|word| *word != "dnc").cloned().collect();
    let is_about = |topic| purposes.iter().any(|purpose| applies(Some(topic), purpose));
    purposes.is_empty()
        || match &topics(&words)[..] {
            [] => is_general || is_about(MARKETING),
            topics => topics.iter().copied().any(is_about),
        }
}

/// Returns the parts of `requested` that a row has not `left`. `marketing` is replaced by its
/// known channels.
pub fn kept_purposes(requested: &[String], left: &[String]) -> Vec<String> {
    let is_kept = |purpose: &&str| !left.iter().any(|left| is_within(purpose, left));
    let mut kept = Vec::new();
    for purpose in requested.iter().map(String::as_str).filter(is_kept) {
        if purpose == MARKETING {
            let channels =
                TOPICS.iter().map(|topic| topic.0).filter(|topic| is_within(topic, MARKETING));
            kept.extend(channels.filter(is_kept).map(str::to_owned));
        } else {
            kept.push(purpose.to_owned());
        }
    }
    kept
}

/// Returns whether `purpose` is about calls or text messages.
pub fn needs_phone(purpose: &str) -> bool {
    matches!(
        standard_purpose(purpose),
        "marketing.fax" | "marketing.phone" | "marketing.sms" | "marketing.whatsapp"
    )
}

/// Returns whether a check for one of `purposes` could use an identifier of type `kind`, which is
/// `email` or `phone`. An empty list means every purpose.
pub fn may_need(kind: &str, purposes: &[String]) -> bool {
    let is_other_channel = |purpose: &String| match kind {
        "email" => needs_phone(purpose),
        _ => standard_purpose(purpose) == "marketing.email",
    };
    purposes.is_empty() || !purposes.iter().all(is_other_channel)
}

/// Returns whether messages for `purpose` are sent to an identifier of type `kind`.
pub fn is_sent_to(kind: &str, purpose: &str) -> bool {
    match kind {
        "email" => standard_purpose(purpose) == "marketing.email",
        "phone" => needs_phone(purpose),
        _ => false,
    }
}

/// Returns whether `purpose` is a channel that a new cluster lacks, such as `marketing.post`.
pub fn is_extra_channel(purpose: &str) -> bool {
    matches!(purpose, "marketing.fax" | "marketing.post" | "marketing.push" | "marketing.whatsapp")
}

/// Returns whether `purpose` is `channel`, or a custom purpose that resembles it.
pub fn is_about_channel(purpose: &str, channel: &str) -> bool {
    standard_purpose(purpose) == channel
}

pub fn is_marketing(purpose: &str) -> bool {
    is_within(standard_purpose(purpose), MARKETING)
}

/// Maps a purpose to the standard one that it resembles. A custom purpose such as `promotions` is
/// assumed to be a kind of marketing.
fn standard_purpose(purpose: &str) -> &'static str {
    let root = OTHER_ROOTS.iter().find(|root| is_within(purpose, root));
    let named = || topics(&crate::columns::name_words(purpose)).pop();
    root.copied().or_else(named).unwrap_or(MARKETING)
}
