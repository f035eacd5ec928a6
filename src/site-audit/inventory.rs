//! The assignment of hosts and cookies to purposes.

use std::{collections::BTreeMap, fmt::Write as _, path::Path};

use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use wildmatch::WildMatchPattern;

use crate::{
    known::VENDORS,
    plan::{Plan, read_toml},
    purposes::{self, ESSENTIAL},
    report::{Report, Subject},
    site::{is_within, parse_host, registrable_domain},
};

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    hosts: BTreeMap<String, Vec<String>>,
    cookies: BTreeMap<String, Vec<String>>,
}

#[derive(Debug)]
pub struct Entry {
    pub subject: Subject,
    /// Empty if the user has not classified the entry yet.
    pub purposes: Vec<String>,
    pub vendor: Option<&'static str>,
    pub is_built_in: bool,
}

/// The built-in list, followed by the user's entries.
#[derive(Debug)]
pub struct Inventory {
    pub(crate) entries: Vec<Entry>,
    pub(crate) has_file: bool,
}

impl Inventory {
    /// Loads the built-in list and, if `path` is set, the user's inventory.
    pub fn load(path: Option<&Path>, plan: &Plan) -> anyhow::Result<Self> {
        let mut inventory = Self { entries: Vec::new(), has_file: path.is_some() };
        for (vendor, purposes, hosts, cookies) in VENDORS {
            let hosts = hosts.split_whitespace().map(|host| Subject::Host(host.into()));
            let cookies = cookies.split_whitespace().map(|name| Subject::Cookie(name.into()));
            inventory.entries.extend(hosts.chain(cookies).map(|subject| Entry {
                subject,
                purposes: purposes::to_owned(purposes),
                vendor: Some(vendor),
                is_built_in: true,
            }));
        }
        if let Some(path) = path {
            inventory.add(read_toml(path)?, plan).with_context(|| path.display().to_string())?;
        }
        // A misspelled purpose would exempt trackers from the audit, so a custom purpose must
        // appear in both files.
        for purpose in plan.purposes().filter(|name| !purposes::is_built_in(name)) {
            ensure!(
                (inventory.entries.iter()).any(|entry| entry.purposes.contains(purpose)),
                "the purpose `{purpose}` is neither built in nor used in the inventory"
            );
        }
        Ok(inventory)
    }

    fn add(&mut self, file: File, plan: &Plan) -> anyhow::Result<()> {
        let mut entries = Vec::new();
        for (pattern, purposes) in file.hosts {
            let (name, path) = split_path(&pattern);
            let host = parse_host(name).filter(|_| !path.contains(['*', '?', '#', ' ']));
            let Some(host) = host else {
                bail!(
                    "`{pattern}` must be a host name with an optional path, such as `ads.example` \
                     or `shop.example/pixel`; subdomains are included, and wildcards, schemes, \
                     ports and queries are not supported"
                );
            };
            let path = if path == "/" { "" } else { path };
            entries.push((Subject::Host(host + path), purposes));
        }
        let cookies = file.cookies.into_iter();
        entries.extend(cookies.map(|(name, purposes)| (Subject::Cookie(name), purposes)));
        for (subject, purposes) in entries {
            let name = subject.name();
            for purpose in &purposes {
                ensure!(
                    purposes::is_built_in(purpose) || plan.purposes().any(|own| own == purpose),
                    "`{name}` has the unknown purpose `{purpose}`; use one of {}, or add it to \
                     `gpc_purposes` or `opt_out_purposes`",
                    purposes::TITLES.map(|(name, _)| name).join(", ")
                );
            }
            let previous = self.entries.iter().position(|old| old.subject == subject);
            let previous = previous.filter(|_| !purposes.is_empty());
            let previous = previous.map(|index| self.entries.remove(index));
            ensure!(
                previous.as_ref().is_none_or(|entry| entry.is_built_in),
                "`{name}` is listed twice"
            );
            self.entries.push(Entry {
                subject,
                purposes,
                vendor: previous.and_then(|entry| entry.vendor),
                is_built_in: false,
            });
        }
        Ok(())
    }

    /// Returns the matching entry with the longest path, and then with the longest host. Marking a
    /// host as essential therefore does not exempt the known trackers below it.
    pub(crate) fn host(&self, host: &str, path: &str) -> Option<&Entry> {
        self.best(|subject| {
            let Subject::Host(pattern) = subject else {
                return None;
            };
            let (domain, prefix) = split_path(pattern);
            let rest = path.strip_prefix(prefix)?;
            let ends_word = prefix.is_empty()
                || prefix.ends_with('/')
                || !rest.starts_with(char::is_alphanumeric);
            (ends_word && is_within(host, domain)).then_some((prefix.len(), domain.len()))
        })
    }

    /// Returns whether a host belongs to Google, whose tags are the only ones with Consent Mode.
    pub(crate) fn is_google(host: &str) -> bool {
        let vendors = VENDORS.iter().filter(|(name, ..)| name.starts_with("Google"));
        let mut patterns = vendors.flat_map(|(_, _, hosts, _)| hosts.split_whitespace());
        registrable_domain(host).starts_with("google.")
            || patterns.any(|pattern| is_within(host, split_path(pattern).0))
    }

    /// Returns the classified entry that matches the most characters literally.
    pub(crate) fn cookie(&self, name: &str) -> Option<&Entry> {
        self.best(|subject| match subject {
            Subject::Cookie(pattern) if matches_glob(pattern, name) => {
                let wildcards = pattern.matches('*').count();
                Some((pattern.len() - wildcards, usize::from(wildcards == 0)))
            }
            _ => None,
        })
    }

    /// Returns the matching entry with the highest rank. Classified entries come first.
    fn best(&self, rank: impl Fn(&Subject) -> Option<(usize, usize)>) -> Option<&Entry> {
        let ranked = self.entries.iter().filter_map(|entry| Some((rank(&entry.subject)?, entry)));
        // An entry without purposes is a placeholder. It must not hide a classification.
        let best = ranked.max_by_key(|(rank, entry)| (!entry.purposes.is_empty(), *rank));
        best.map(|(_, entry)| entry)
    }

    /// Returns an inventory file that lists the hosts and cookies in a report, or `None` if the
    /// report has none.
    pub fn draft(report: &Report) -> Option<String> {
        let mut text = format!(
            "# The third parties and cookies of {}. Replace each [] with a list of purposes:\n\
             #\n\
             #   [\"advertising.targeted\", \"sale\", \"sharing\"]  must stop after an opt-out\n\
             #   [\"analytics\"] or [\"personalization\"]        must stop if the audit covers them\n\
             #   [\"{ESSENTIAL}\"]                               may always run\n\
             #\n\
             # A host includes its subdomains and may have a path. Add any tracker that runs on your\n\
             # own domain. In a cookie name, * matches any text.\n",
            report.site
        );
        for (section, is_host) in [("hosts", true), ("cookies", false)] {
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "\n[{section}]");
            for tracker in &report.trackers {
                if matches!(tracker.subject, Subject::Host(_)) != is_host || !tracker.is_listable {
                    continue;
                }
                let name = serde_json::Value::from(tracker.subject.name());
                let vendor = tracker.vendor.map(|vendor| format!("  # {vendor}"));
                let vendor = vendor.unwrap_or_default();
                let _ = writeln!(text, "{name} = {:?}{vendor}", tracker.purposes);
            }
        }
        (!report.trackers.is_empty()).then_some(text)
    }
}

fn split_path(pattern: &str) -> (&str, &str) {
    pattern.split_at(pattern.find('/').unwrap_or(pattern.len()))
}

/// Only `*` is a wildcard. NUL, which no cookie name contains, takes the place of `?`.
fn matches_glob(pattern: &str, name: &str) -> bool {
    WildMatchPattern::<'*', '\0'>::new(pattern).matches(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_asterisk_is_a_wildcard() {
        for (pattern, name, expected) in [
            ("_ga", "_ga", true),
            ("_ga", "_gat", false),
            ("_ga_*", "_ga_", true),
            ("*_id*x", "a_id_bx", true),
            ("ab*ba", "aba", false),
            ("a?", "ab", false),
            ("a?", "a?", true),
        ] {
            assert_eq!(matches_glob(pattern, name), expected, "{pattern}: {name}");
        }
    }
}
