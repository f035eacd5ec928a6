//! Text lookup for the preference center: custom text first, then the built-in translation, then
//! English.

use std::{collections::BTreeSet, sync::LazyLock};

use refrain_domain::{Purpose, PurposeName, Registry, default_purposes};

use super::{Pages, Texts};

const ENGLISH: &str = "en";

#[allow(clippy::expect_used, reason = "a test verifies that the built-in texts parse")]
pub(super) static BUILT_IN: LazyLock<Pages> = LazyLock::new(|| {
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

/// Returns the current or former name under which `texts` has an entry for a purpose.
fn find_key(texts: &Texts, registry: &Registry, language: &str, name: &str) -> Option<String> {
    let aliases = registry.aliases(&PurposeName::parse(name).ok()?);
    let mut names = std::iter::once(name).chain(aliases.iter().map(PurposeName::as_str));
    names.find(|name| find(texts, language, name).is_some()).map(str::to_owned)
}

impl Pages {
    pub fn languages(&self) -> BTreeSet<&str> {
        let all = BUILT_IN.texts.keys().chain(self.texts.keys());
        all.map(String::as_str).collect()
    }

    /// Selects the best available language for an `Accept-Language` header (RFC 9110, section
    /// 12.5.4).
    pub fn language_for(&self, accepted: &str) -> &str {
        let known = self.languages();
        let accepted = accepted.split(',').filter_map(|entry| {
            let (tag, weight) = entry.split_once(';').unwrap_or((entry, "q=1"));
            let weight: f32 = weight.trim().strip_prefix("q=")?.parse().ok()?;
            let tag = tag.trim().to_ascii_lowercase();
            let language = known.get(&*tag).or(known.get(tag.split('-').next()?))?;
            (weight > 0.0).then_some((weight, *language))
        });
        // Pick the highest weight. On a tie, the first entry wins.
        let best = accepted.min_by(|one, other| other.0.total_cmp(&one.0));
        best.map(|best| best.1).or(self.language.as_deref()).unwrap_or(ENGLISH)
    }

    pub fn text(&self, language: &str, name: &str) -> &str {
        let lookup =
            |language| find(&self.texts, language, name).or(find(&BUILT_IN.texts, language, name));
        let text = lookup(language).or_else(|| lookup(ENGLISH));
        debug_assert!(text.is_some(), "unknown text `{name}`");
        text.unwrap_or_default()
    }

    /// Returns the localized description of a purpose. The built-in translations are ignored if the
    /// purpose's description has been changed from its default.
    pub fn purpose_description<'a>(
        &'a self,
        language: &str,
        name: &'a str,
        description: &'a str,
    ) -> &'a str {
        static DEFAULTS: LazyLock<Vec<Purpose>> = LazyLock::new(default_purposes);
        let is_unchanged =
            |purpose: &Purpose| purpose.name.as_str() == name && purpose.description == description;
        let built_in =
            find(&BUILT_IN.purposes, language, name).filter(|_| DEFAULTS.iter().any(is_unchanged));
        let registered = if description.is_empty() { name } else { description };
        find(&self.purposes, language, name).or(built_in).unwrap_or(registered)
    }

    /// Returns the localized title of a purpose. Without one, derives a title from the last part of
    /// the name, so that `marketing.weekly_news` becomes "Weekly news".
    pub fn purpose_title(&self, language: &str, name: &str) -> String {
        let lookup = |language| {
            find(&self.titles, language, name).or(find(&BUILT_IN.titles, language, name))
        };
        if let Some(title) = lookup(language).or_else(|| lookup(ENGLISH)) {
            return title.to_owned();
        }
        let mut title = name.rsplit('.').next().unwrap_or(name).replace(['_', '-'], " ");
        if let Some(first) = title.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        title
    }

    /// Returns the name to pass to [`Self::purpose_title`], so that a title survives a rename.
    pub fn title_key(&self, registry: &Registry, language: &str, name: &str) -> String {
        let lookup = |language| find_key(&self.titles, registry, language, name);
        lookup(language).or_else(|| lookup(ENGLISH)).unwrap_or_else(|| name.to_owned())
    }

    /// Like [`Self::title_key`], for [`Self::purpose_description`].
    pub fn description_key(&self, registry: &Registry, language: &str, name: &str) -> String {
        find_key(&self.purposes, registry, language, name).unwrap_or_else(|| name.to_owned())
    }

    pub(super) fn check_texts(&self) -> Result<(), String> {
        for (language, texts) in &self.texts {
            if language.is_empty()
                || !language.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-')
            {
                return Err(format!(
                    "texts.{language}: expected a lowercase language tag, such as `it` or `pt-br`"
                ));
            }
            if let Some(name) =
                texts.keys().find(|name| find(&BUILT_IN.texts, ENGLISH, name).is_none())
            {
                return Err(format!("texts.{language}: unknown text `{name}`"));
            }
            if !BUILT_IN.texts.contains_key(language) && !texts.contains_key("language_name") {
                return Err(format!(
                    "texts.{language}: `language_name` is required for a language that is not \
                     built in"
                ));
            }
        }
        let mut named = self.purposes.keys().chain(self.titles.keys()).chain(&self.language);
        match named.find(|language| !self.languages().contains(language.as_str())) {
            Some(language) => {
                Err(format!("no translations for language `{language}`: add [texts.{language}]"))
            }
            None => Ok(()),
        }
    }
}
