//! Reports mistakes in identifiers, with the commands that repair them.

use std::collections::BTreeSet;

use refrain_domain::{MistakeKind, TypeLabel, TypeSettings, is_similar};
use refrain_formats::labels::{pluralize, utc_minute};
use refrain_proto::v1::{
    IdentifierMistake, IdentifierWarning, ListNamespacesResponse, ListServicesResponse,
    NamespaceSettings,
};

use crate::{Finding, Severity};

/// The most mistakes that are described for one namespace.
const MAX_DESCRIBED: usize = 32;

/// The identifier types that a cluster has seen and that its namespaces configure.
pub struct TypeReport {
    pub services: ListServicesResponse,
    /// Empty if the caller may not list namespaces. The findings then contain no commands.
    pub namespaces: ListNamespacesResponse,
}

/// A change of settings that resolves a finding.
enum Repair<'a> {
    Join(&'a str, &'a str),
    Declare(&'a str),
}

impl TypeReport {
    /// Returns the recent mistakes and the similar written types, most severe first.
    pub fn findings(&self) -> Vec<Finding> {
        let mistaken = self.services.mistakes.iter().map(|row| &row.namespace);
        let written = self.services.written_types.iter().map(|row| &row.namespace);
        let names: BTreeSet<_> = mistaken.chain(written).collect();
        let mut findings: Vec<_> = names.iter().flat_map(|name| self.examine(name)).collect();
        findings.sort_by_key(|finding| finding.0);
        findings
    }

    /// Returns whether `update` restricts the identifier types.
    pub fn declares_types(update: &NamespaceSettings) -> bool {
        update.identifier_types.iter().any(|name| name != "any")
    }

    /// Warns if the types that `update` declares omit one that has been written.
    pub fn omitted_types(&self, namespace: &str, update: &NamespaceSettings) -> Option<String> {
        if !Self::declares_types(update) {
            return None;
        }
        let current = self.settings(namespace).unwrap_or(update);
        let own = if update.type_aliases.is_empty() { current } else { update };
        let inherited = self.settings(&current.parent).into_iter();
        let grouping = if update.group_types.is_empty() { current } else { update };
        let groups = inherited.clone().chain([grouping]).flat_map(|settings| &settings.group_types);
        let aliases = inherited.chain([own]).flat_map(|settings| &settings.type_aliases);
        let pairs = aliases.filter_map(|entry| entry.split_once('='));
        let mut accepted: BTreeSet<_> =
            update.identifier_types.iter().chain(groups).map(String::as_str).collect();
        while let Some((alias, target)) = pairs
            .clone()
            .find(|(alias, target)| accepted.contains(alias) != accepted.contains(target))
        {
            accepted.extend([alias, target]);
        }
        let written = self.written(namespace);
        let omitted = written.filter(|label| !accepted.iter().any(|name| is_label_of(label, name)));
        let omitted = omitted.collect::<Vec<_>>().join(", ");
        (!omitted.is_empty()).then(|| {
            format!(
                "the declared types of {namespace} omit types that have been written: {omitted}; \
                 checks and opt-ins with those fail unless you declare them or add an alias"
            )
        })
    }

    fn settings(&self, namespace: &str) -> Option<&NamespaceSettings> {
        let mut names = self.namespaces.namespaces.iter();
        self.namespaces.settings.get(names.position(|name| name == namespace)?)
    }

    fn written(&self, namespace: &str) -> impl Iterator<Item = &str> {
        let mut rows = self.services.written_types.iter();
        let row = rows.find(|row| row.namespace == namespace);
        row.into_iter().flat_map(|row| &row.types).map(String::as_str)
    }

    fn examine(&self, namespace: &str) -> Vec<Finding> {
        let written = self.services.written_types.iter();
        let similar = written.filter(|row| row.namespace == namespace).flat_map(|row| &row.similar);
        let mut found = Vec::new();
        for (alias, target) in similar.filter_map(|entry| entry.split_once('=')) {
            let text = format!(
                "namespace {namespace} has records under both `{alias}` and `{target}`, and a \
                 check with one type misses the opt-outs under the other; if they differ on \
                 purpose, declare both"
            );
            found.push((Severity::Fix, text, vec![Repair::Join(alias, target)]));
        }
        // An alias for a wrong guess would join different people, so no command includes it.
        let rows = self.services.written_types.iter().filter(|row| row.namespace == namespace);
        let synonyms = rows.flat_map(|row| &row.synonyms);
        for (alias, target) in synonyms.filter_map(|entry| entry.split_once('=')) {
            let text = format!(
                "namespace {namespace} has records under both `{alias}` and `{target}`, which may \
                 name the same IDs; if they do, add `{alias}={target}` to its `--type-aliases`, \
                 and otherwise declare both with `--identifier-types`"
            );
            found.push((Severity::Note, text, Vec::new()));
        }
        let omitted =
            self.settings(namespace).and_then(|settings| self.omitted_types(namespace, settings));
        found.extend(omitted.map(|text| (Severity::Note, text, Vec::new())));
        let mistakes = self.services.mistakes.iter().filter(|row| row.namespace == namespace);
        found.extend(mistakes.filter_map(|row| Some(self.describe(row, row.warning.as_ref()?))));
        found.sort_by_key(|(severity, _, repairs)| (*severity, repairs.is_empty()));
        if let Some((severity, ..)) = found.get(MAX_DESCRIBED) {
            let more = pluralize((found.len() - MAX_DESCRIBED) as u64, "more identifier mistake");
            let text = format!("namespace {namespace} has {more}: see `refrain services -o json`");
            found[MAX_DESCRIBED] = (*severity, text, Vec::new());
            found.truncate(MAX_DESCRIBED + 1);
        }

        // A list replaces the previous one, so each command contains the current entries and all
        // suggested ones. The commands can then be run in any order.
        let mut settings = self.settings(namespace).cloned();
        let mut choose = |repairs: Vec<_>| {
            let settings = settings.as_mut()?;
            repairs.into_iter().find(|repair| Repair::add_to(repair, settings))
        };
        let found =
            found.into_iter().map(|(severity, text, repairs)| (severity, text, choose(repairs)));
        let found: Vec<_> = found.collect();
        let settings = settings.unwrap_or_default();
        let findings = found.into_iter().map(|(severity, text, repair)| {
            let (condition, flag, list) = match repair {
                Some(Repair::Join(..)) => {
                    ("each pair names the same identifier", "type-aliases", &settings.type_aliases)
                }
                Some(Repair::Declare(_)) => {
                    ("each type is correct", "identifier-types", &settings.identifier_types)
                }
                None => return (severity, text),
            };
            let list = list.join(",");
            let command = format!("refrain namespace configure {namespace} --{flag} {list}");
            (severity, format!("{text} or, if {condition}, run `{command}`"))
        });
        findings.collect()
    }

    /// Returns a mistake's severity, its description and its possible repairs, best first.
    fn describe<'a>(
        &self,
        mistake: &IdentifierMistake,
        warning: &'a IdentifierWarning,
    ) -> (Severity, String, Vec<Repair<'a>>) {
        let namespace = &mistake.namespace;
        let (name, nearest) = (unhashed(&warning.identifier_type), &warning.nearest_type);
        let kind = MistakeKind::from_reason(&warning.reason);
        let is_undeclared = kind == Some(MistakeKind::TypeUndeclared);
        // An unknown type can be correct if nobody has opted out with it yet.
        let parent = self.settings(namespace).map_or("", |settings| &settings.parent);
        let mut written = self.written(namespace).chain(self.written(parent));
        // An alias for a weak guess would join the IDs of different people.
        let is_same = is_similar(name, nearest);
        let is_serious =
            is_undeclared || is_same && written.any(|label| is_label_of(label, nearest));
        // An alias would silence the warning for a hash without making it match.
        let is_hash = ["hash", "md5", "sha1", "sha2"].iter().any(|word| name.contains(word));
        let mut repairs = Vec::new();
        if is_serious && is_same && !is_hash {
            repairs.extend([Repair::Join(name, nearest), Repair::Join(nearest, name)]);
        }
        if is_undeclared && !name.starts_with('#') {
            repairs.push(Repair::Declare(name));
        }
        let service = match &*mistake.service {
            "" => "an unnamed service".to_owned(),
            service => format!("service {service}"),
        };
        let calls = pluralize(mistake.calls, "call");
        let last = utc_minute(&mistake.last_seen.unwrap_or_default());
        let message = &warning.message;
        let text = format!("{service} in namespace {namespace}: {message} ({calls}, last {last})");
        if is_serious {
            (Severity::Fix, text + "; correct the service", repairs)
        } else if matches!(kind, Some(MistakeKind::TypeUnknown | MistakeKind::TypeNotEmail)) {
            (Severity::Note, text + "; if the type is correct, declare it", repairs)
        } else {
            (Severity::Note, text, repairs)
        }
    }
}

impl Repair<'_> {
    /// Adds the repair to `settings`. Returns `false` if the cluster would reject the result.
    fn add_to(&self, settings: &mut NamespaceSettings) -> bool {
        let mut new = settings.clone();
        let (list, entry) = match *self {
            Self::Declare(name) => (&mut new.identifier_types, name.to_owned()),
            Self::Join(alias, target) => {
                // Aliases cannot be chained.
                let pairs = settings.type_aliases.iter();
                let mut pairs = pairs.filter_map(|entry| entry.split_once('='));
                let target = pairs.find(|pair| pair.0 == target).map_or(target, |pair| pair.1);
                (&mut new.type_aliases, format!("{alias}={target}"))
            }
        };
        if !list.contains(&entry) {
            list.push(entry);
        }
        let types = TypeSettings::parse(&new.identifier_types, &new.type_aliases, &new.group_types);
        let is_valid = types.is_ok_and(|types| types.validate().is_ok());
        if is_valid {
            *settings = new;
        }
        is_valid
    }
}

fn unhashed(name: &str) -> &str {
    refrain_domain::hashed_type(name).unwrap_or(name)
}

/// Returns whether an entry of the written types, which may be a checksum, stands for `name`.
fn is_label_of(label: &str, name: &str) -> bool {
    !name.is_empty() && unhashed(label) == TypeLabel::of(unhashed(name)).as_str()
}
