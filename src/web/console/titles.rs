//! Display titles of purposes, such as "AI training" for `ai_training`.

use std::{collections::HashSet, fmt::Display, sync::Arc};

use maud::{Markup, html};
use refrain_config::pages::Pages;
use refrain_domain::Registry;
use refrain_formats::labels;
use refrain_proto::v1::{NamespaceSettings, Purpose};

use super::visitor::Visitor;

const LANGUAGE: &str = "en";

/// The preference center's English titles. Creating this reads every purpose, so reuse it for all
/// rows of a table.
pub struct Titles {
    pages: Arc<Pages>,
    registry: Arc<Registry>,
    /// Titles that belong to more than one purpose.
    ambiguous: HashSet<String>,
}

impl Titles {
    pub fn new(visitor: &Visitor) -> Self {
        let pages = visitor.web.parts().pages.current();
        let registry = visitor.web.authority().registry();
        let mut seen = HashSet::new();
        let ambiguous = registry
            .purposes()
            .map(|purpose| title(&pages, &registry, purpose.name.as_str()))
            .filter_map(|title| seen.replace(title))
            .collect();
        Self { pages, registry, ambiguous }
    }

    /// Returns a purpose's title, followed by its name if another purpose has the same title.
    pub fn text(&self, name: &str) -> String {
        if name == "*" {
            return "all purposes".to_owned();
        }
        let title = title(&self.pages, &self.registry, name);
        if self.ambiguous.contains(&title) { format!("{title} ({name})") } else { title }
    }

    /// Renders comma-separated titles, each with the purpose's name as its tooltip.
    pub fn list<T: Display>(&self, names: impl IntoIterator<Item = T>) -> Markup {
        html! {
            @for (index, name) in names.into_iter().enumerate() {
                @if index > 0 { ", " }
                @let name = name.to_string();
                @if name == "*" { (self.text(&name)) }
                @else { span.purpose title=(name) { (self.text(&name)) } }
            }
        }
    }

    pub fn texts(&self, names: &[String]) -> Vec<String> {
        names.iter().map(|name| self.text(name)).collect()
    }

    /// Like [`labels::settings`], but with titles.
    pub fn settings(&self, settings: &NamespaceSettings) -> String {
        let plain =
            |kind: &String| if kind == "ctv" { "connected TV".to_owned() } else { kind.clone() };
        labels::settings(&NamespaceSettings {
            linked_types: settings.linked_types.iter().map(plain).collect(),
            identifier_types: settings.identifier_types.iter().map(plain).collect(),
            gpc_purposes: self.texts(&settings.gpc_purposes),
            ..settings.clone()
        })
    }

    /// Like [`labels::purpose_annotations`], but with titles.
    pub fn annotations(&self, purpose: &Purpose) -> String {
        labels::purpose_annotations(&Purpose {
            also_denied_by: self.texts(&purpose.also_denied_by),
            ..purpose.clone()
        })
    }
}

fn title(pages: &Pages, registry: &Registry, name: &str) -> String {
    pages.purpose_title(LANGUAGE, &pages.title_key(registry, LANGUAGE, name))
}
