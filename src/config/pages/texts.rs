//! Which text a page shows: the company's in the reader's language, else the one that ships, else the English one.

use std::{collections::BTreeSet, sync::LazyLock};

use refrain_domain::{Purpose, default_purposes};

use super::{Pages, Texts};

const ENGLISH: &str = "en";

#[allow(clippy::expect_used, reason = "a test reads them")]
pub(super) static SHIPPED: LazyLock<Pages> = LazyLock::new(|| {
    let all = concat!(
        include_str!("en.toml"),
        include_str!("de.toml"),
        include_str!("fr.toml"),
        include_str!("es.toml")
    );
    toml::from_str(all).expect("texts")
});

fn find<'a>(texts: &'a Texts, language: &str, name: &str) -> Option<&'a str> {
    Some(texts.get(language)?.get(name)?)
}

impl Pages {
    pub fn languages(&self) -> BTreeSet<&str> {
        let all = SHIPPED.texts.keys().chain(self.texts.keys());
        all.map(String::as_str).collect()
    }

    /// The language for a reader who wants these, written as in `Accept-Language` (RFC 9110, 12.5.4).
    pub fn language_for(&self, wanted: &str) -> &str {
        let known = self.languages();
        let wanted = wanted.split(',').filter_map(|it| {
            let (tag, weight) = it.split_once(';').unwrap_or((it, "q=1"));
            let weight: f32 = weight.trim().strip_prefix("q=")?.parse().ok()?;
            let tag = tag.trim().to_ascii_lowercase();
            let language = known.get(&*tag).or(known.get(tag.split('-').next()?))?;
            (weight > 0.0).then_some((weight, *language))
        });
        // The first of those with the most weight.
        let best = wanted.min_by(|one, other| other.0.total_cmp(&one.0));
        best.map(|it| it.1)
            .or(self.language.as_deref())
            .unwrap_or(ENGLISH)
    }

    pub fn text(&self, language: &str, name: &str) -> &str {
        let of =
            |language| find(&self.texts, language, name).or(find(&SHIPPED.texts, language, name));
        let text = of(language).or_else(|| of(ENGLISH));
        debug_assert!(text.is_some(), "there is no text `{name}`");
        text.unwrap_or_default()
    }

    /// What a purpose means. A text that ships counts only while the purpose has the description that it shipped with.
    pub fn meaning<'a>(&'a self, language: &str, name: &'a str, description: &'a str) -> &'a str {
        static FIRST: LazyLock<Vec<Purpose>> = LazyLock::new(default_purposes);
        let is_unchanged = |it: &Purpose| it.name.as_str() == name && it.description == description;
        let shipped =
            find(&SHIPPED.purposes, language, name).filter(|_| FIRST.iter().any(is_unchanged));
        let registered = if description.is_empty() {
            name
        } else {
            description
        };
        find(&self.purposes, language, name)
            .or(shipped)
            .unwrap_or(registered)
    }

    pub(super) fn check_texts(&self) -> Result<(), String> {
        for (language, texts) in &self.texts {
            if language.is_empty()
                || !language
                    .bytes()
                    .all(|it| it.is_ascii_lowercase() || it == b'-')
            {
                return Err(format!(
                    "texts.{language}: expected a language in lower case, such as `it` or `pt-br`"
                ));
            }
            if let Some(name) = texts
                .keys()
                .find(|it| find(&SHIPPED.texts, ENGLISH, it).is_none())
            {
                return Err(format!("texts.{language}: no page has a text `{name}`"));
            }
            if !SHIPPED.texts.contains_key(language) && !texts.contains_key("language_name") {
                return Err(format!(
                    "texts.{language}: a new language needs its `language_name`"
                ));
            }
        }
        let mut named = self.purposes.keys().chain(&self.language);
        match named.find(|it| !self.languages().contains(it.as_str())) {
            Some(language) => Err(format!(
                "the language `{language}` has no texts: add [texts.{language}]"
            )),
            None => Ok(()),
        }
    }
}
