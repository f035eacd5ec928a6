//! Classifies columns by name.

use std::fmt;

use unicode_normalization::UnicodeNormalization as _;

use super::column_names::{PHONE, qualified_identifier_type};

/// The kind of data in a column that identifies a person or names purposes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnKind {
    /// A plaintext identifier of the given type.
    Value(String),
    /// The SHA-256 of an identifier of the given type.
    Sha256(String),
    /// An identifier written as `TYPE:VALUE`.
    Id,
    Purposes,
    /// A column that is excluded from detection.
    Ignored,
}

/// Formats the kind as it is written in a mapping.
impl fmt::Display for ColumnKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value(kind) => f.write_str(kind),
            Self::Sha256(kind) => write!(f, "sha256_{kind}"),
            Self::Id => f.write_str("id"),
            Self::Purposes => f.write_str("purposes"),
            Self::Ignored => f.write_str("ignore"),
        }
    }
}

impl ColumnKind {
    /// Returns the kind for a recognized column name.
    pub fn by_name(name: &str) -> Option<Self> {
        Some(match &*simplified(name) {
            "id" => Self::Id,
            "purposes" => Self::Purposes,
            // Refrain adds these to the rows that it denies or rejects.
            "refraindecided" | "refraindetail" | "refrainline" | "refrainreason"
            | "refrainresult" => Self::Ignored,
            "sha256email" | "emailsha256" => Self::Sha256("email".to_owned()),
            "sha256phone" | "phonesha256" => Self::Sha256("phone".to_owned()),
            key => Self::Value(qualified_identifier_type(key)?.to_owned()),
        })
    }

    /// Parses a kind as it is written in a mapping: an identifier type, `sha256_email`,
    /// `sha256_phone`, `id`, `purposes` or `ignore`.
    pub fn parse(word: &str) -> Self {
        match word {
            "id" => Self::Id,
            "purposes" => Self::Purposes,
            "ignore" => Self::Ignored,
            _ => match word.strip_prefix("sha256_") {
                Some(kind) => Self::Sha256(kind.to_owned()),
                None => Self::Value(word.to_owned()),
            },
        }
    }

    pub fn is_identifier(&self) -> bool {
        matches!(self, Self::Value(_) | Self::Sha256(_) | Self::Id)
    }

    /// Returns whether the column has plaintext identifiers of a type other than email or phone.
    pub fn is_custom(&self) -> bool {
        matches!(self, Self::Value(kind) if kind != "email" && kind != "phone")
    }

    /// Returns the identifier type of the column, unless each cell states its own.
    pub fn identifier_type(&self) -> Option<&str> {
        match self {
            Self::Value(kind) | Self::Sha256(kind) => Some(kind),
            _ => None,
        }
    }
}

/// Returns the index of the column that a mapping refers to as `name`.
pub fn position(names: &[String], name: &str) -> Option<usize> {
    let exact = names.iter().position(|other| other == name);
    exact.or_else(|| {
        let key = name_key(name);
        names.iter().position(|other| match other.trim() {
            other if other.is_ascii() => other.eq_ignore_ascii_case(&key),
            other => name_key(other) == key,
        })
    })
}

/// Returns the form in which column names are compared.
pub fn name_key(name: &str) -> String {
    name.trim().to_lowercase()
}

/// Splits a name into lowercase words at punctuation and at camel-case boundaries. Omits numbers.
pub fn name_words(name: &str) -> Vec<String> {
    let chars: Vec<char> = name.nfc().collect();
    let mut spaced = String::new();
    for (index, c) in chars.iter().enumerate() {
        let previous = index.checked_sub(1).map(|index| chars[index]);
        let ends_acronym = previous.is_some_and(char::is_uppercase)
            && chars.get(index + 1).is_some_and(|next| next.is_lowercase());
        let starts_word = previous.is_some_and(char::is_lowercase) || ends_acronym;
        // `WhatsApp` is one word.
        if c.is_uppercase()
            && starts_word
            && !["Whats", "whats"].iter().any(|start| spaced.ends_with(start))
        {
            spaced.push(' ');
        }
        spaced.push(if c.is_alphabetic() { *c } else { ' ' });
    }
    spaced.split_whitespace().map(simplified).collect()
}

/// Returns whether a space-separated list contains `word`.
pub fn is_in(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|entry| entry == word)
}

/// Returns whether a name has one of the space-separated `words`.
pub fn has_word(name: &str, words: &str) -> bool {
    name_words(name).iter().any(|word| is_in(words, word))
}

/// Returns whether a name has words, and each is in one of the space-separated `lists`.
pub fn has_only(name: &str, lists: &[&str]) -> bool {
    let words = name_words(name);
    !words.is_empty() && words.iter().all(|word| lists.iter().any(|list| is_in(list, word)))
}

/// Returns whether a name suggests phone numbers, though not necessarily the person's own.
pub fn is_phone_name(name: &str) -> bool {
    let is_phone = |word: &String| {
        PHONE.contains(&&**word) || word.contains("phone") || word.contains("telefo")
    };
    let words = name_words(name);
    let is_label =
        |word: &String| matches!(&**word, "alt" | "business" | "home" | "office" | "work");
    words.iter().any(is_phone) || matches!(&words[..], [word] if is_label(word))
}

/// Returns whether a cell is empty or stands for a missing value, as `N/A` and `null` do.
pub fn is_placeholder(text: &str) -> bool {
    text == "NaT" || matches!(&*simplified(text), "" | "na" | "nan" | "none" | "null")
}

/// Lowercases `text`, strips accents and removes everything except letters and digits.
pub fn simplified(text: &str) -> String {
    // Fast path for ASCII: this runs for many cells, and Unicode decomposition is slow.
    if text.is_ascii() {
        let mut simplified = text.to_ascii_lowercase();
        simplified.retain(|c| c.is_ascii_alphanumeric());
        return simplified;
    }
    let chars = text.nfkd().filter(|c| c.is_alphanumeric());
    chars.flat_map(char::to_lowercase).collect()
}
