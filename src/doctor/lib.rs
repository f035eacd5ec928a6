//! Cluster diagnostics for the CLI and the console. Detects unhealthy nodes, differences between
//! nodes, and deviations from a configuration template, and suggests fixes.

mod identifiers;
mod reach;
mod serving;

use std::collections::BTreeMap;

use refrain_config::{PROXIED, REJECTED_LINKS, WITHOUT_SERVICES};
use refrain_consensus::{NodeSettings, Setting, drift};
use refrain_domain::MIN_SERVED_LEVEL;
use refrain_formats::labels::size;
use refrain_proto::v1::{Member, StatusResponse};
use refrain_storage::space::ACCEPT_FROM;

pub use self::{
    identifiers::TypeReport,
    serving::{TrialCheck, is_outdated, unready},
};

/// Clock skew above this many milliseconds is reported, because IDs and expiry times depend on the
/// clock.
const MAX_CLOCK_SKEW_MS: i64 = 1_000;
/// Maximum difference between the nodes' clocks and the caller's clock.
const MAX_CALLER_SKEW_SECONDS: u64 = 300;
/// Free disk space below this many bytes is reported.
const LOW_DISK_BYTES: u64 = 2 << 30;
/// Anyone can send invalid links, so this many rejections, plus a tenth of the accepted requests,
/// are only noted. The alert rule has the same threshold.
const TOLERATED_LINK_REJECTIONS: u64 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// A problem that must be fixed.
    Fix,
    /// A potential problem that is worth reviewing.
    Note,
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Fix => "mend",
            Self::Note => "note",
        }
    }
}

/// A severity and a message that describes the problem.
pub type Finding = (Severity, String);

/// Returns all findings, most severe first.
pub fn examine(status: &StatusResponse, template: Option<&[Setting]>) -> Vec<Finding> {
    let fix = |message: String| (Severity::Fix, message);
    let note = |message: String| (Severity::Note, message);
    let mut findings: Vec<Finding> = Vec::new();
    findings.extend(status.alarms.iter().cloned().map(fix));
    findings.extend(unready(status).into_iter().map(fix));
    if is_outdated(status) {
        findings.push(fix(format!(
            "the cluster is at feature level {}, which this version does not support: follow \
             \"Upgrade from below level {MIN_SERVED_LEVEL}\" in the upgrade guide",
            status.feature_level
        )));
    } else if status.feature_level > 0 && !status.waits_for_upgrade.is_empty() {
        findings.push(fix(format!(
            "the cluster still follows the rules of feature level {}: when all nodes run this \
             version, run `refrain cluster upgrade`",
            status.feature_level
        )));
    }
    let nodes: Vec<&Member> = status.members.iter().filter(|member| member.reachable).collect();
    let reported: Vec<(u64, Vec<Setting>)> = nodes.iter().map(|node| settings(node)).collect();
    let all = reported.iter().map(|(node, settings)| NodeSettings { node: *node, settings });
    let drifts = drift(&all.collect::<Vec<_>>());
    findings.extend(drifts.iter().map(|drift| fix(drift.alarm())));
    if let Some(template) = template {
        for (node, settings) in nodes.iter().zip(&reported) {
            findings.extend(template_mismatches(node, &settings.1, template).map(fix));
        }
    }
    if let Some(values) = differing_values(&nodes, |node| node.version.clone()) {
        findings
            .push(note(format!("the nodes run different versions ({values}): finish the upgrade")));
    }
    if let Some(values) = differing_values(&nodes, |node| node.key_fingerprint.clone()) {
        findings.push(fix(format!(
            "the nodes have different token keys ({values}): configure the cluster's token key on \
             every node, and restart each node that had the wrong key"
        )));
    }
    let settings = reported.iter().flat_map(|(_, settings)| settings);
    let unlisted = settings.filter(|setting| setting.name == WITHOUT_SERVICES);
    findings.extend(unlisted.map(|setting| {
        note(format!(
            "these principals can impersonate any service and use that service's overrides: {}; \
             restrict each principal with a `services` list in the node configuration",
            setting.value
        ))
    }));
    let proxied = nodes.iter().zip(&reported);
    let proxied =
        proxied.filter(|(_, (_, reported))| reported.iter().any(|setting| setting.name == PROXIED));
    findings.extend(proxied.map(|(node, _)| {
        note(format!(
            "node {} has rejected requests that arrived through a proxy, because the node has no \
             principals configured and cannot authenticate the callers: add principals to the \
             node configuration",
            node.node_id
        ))
    }));
    let without_peer_key =
        |setting: &Setting| setting.name == "peer_key_file" && setting.value.is_empty();
    if status.members.len() > 1
        && reported.iter().flat_map(|(_, settings)| settings).any(without_peer_key)
    {
        findings.push(note(
            "the nodes use the token key to authenticate each other, so anyone with that key can \
             impersonate a node and decrypt consent evidence: set `peer_key_file` on every node"
                .to_owned(),
        ));
    }
    findings.extend(rejected_links(&nodes));
    findings.extend(two_voters(status));
    findings.extend(clock_skew(&nodes).into_iter().map(note));
    for node in &nodes {
        let (id, free) = (&node.node_id, node.disk_free_bytes);
        if free < ACCEPT_FROM {
            findings.push(fix(format!(
                "{id} has {} of free disk space, but a leader needs at least {}: free up disk \
                 space",
                size(free),
                size(ACCEPT_FROM)
            )));
        } else if free < LOW_DISK_BYTES {
            findings.push(note(format!("{id} has {} left on its disk", size(free))));
        }
    }
    findings.sort_unstable();
    findings.dedup();
    findings
}

/// Reports the unsubscribe links that the nodes have rejected in the last 24 hours.
fn rejected_links(nodes: &[&Member]) -> Option<Finding> {
    let counts = nodes.iter().filter_map(|node| {
        let setting = node.settings.iter().find(|setting| setting.name == REJECTED_LINKS)?;
        let (rejected, total) = setting.value.split_once(" of ")?;
        Some((&node.node_id, rejected.parse::<u64>().ok()?, total.parse::<u64>().ok()?))
    });
    let counts: Vec<_> = counts.collect();
    let rejected: u64 = counts.iter().map(|(_, rejected, _)| rejected).sum();
    let total: u64 = counts.iter().map(|(_, _, total)| total).sum();
    let by_node: Vec<String> = counts
        .iter()
        .filter(|(_, rejected, _)| *rejected > 0)
        .map(|(id, rejected, _)| format!("{rejected} on {id}"))
        .collect();
    let text = format!(
        "the nodes rejected {rejected} of {total} requests for unsubscribe links in the last 24 \
         hours ({}); unless a bot sent them, each is a lost opt-out: check that `link_key_file` \
         lists the keys of all sent links, including the token key for links that predate the \
         file, and test the link in a delivered message",
        by_node.join(", ")
    );
    let tolerated = TOLERATED_LINK_REJECTIONS + total.saturating_sub(rejected) / 10;
    let severity = if rejected > tolerated { Severity::Fix } else { Severity::Note };
    (rejected > 0).then_some((severity, text))
}

fn two_voters(status: &StatusResponse) -> Option<Finding> {
    let voters = status.members.iter().filter(|node| node.role == "voter");
    let text = "the cluster has only two voters and stops if either fails: add a third with \
                `refrain cluster add`";
    (voters.count() == 2).then(|| (Severity::Note, text.to_owned()))
}

/// Reports if every node's clock is far from the caller's, which the nodes cannot detect.
pub fn caller_skew(status: &StatusResponse, unix_seconds: i64) -> Option<Finding> {
    let clocks = status.members.iter().filter_map(|node| node.clock);
    let skew = clocks.map(|at| at.seconds.abs_diff(unix_seconds)).min()?;
    let text = format!(
        "every node's clock differs from this machine's by at least {} minutes: check time \
         synchronization on the nodes and on this machine",
        skew / 60
    );
    (skew > MAX_CALLER_SKEW_SECONDS).then_some((Severity::Fix, text))
}

fn settings(node: &Member) -> (u64, Vec<Setting>) {
    let id = u64::from_str_radix(&node.node_id, 16).unwrap_or_default();
    let settings = node.settings.iter().map(|setting| Setting {
        name: setting.name.clone(),
        value: setting.value.clone(),
        own: setting.own,
    });
    (id, settings.collect())
}

/// Returns a message for each cluster-wide setting whose value on `node` differs from the template.
fn template_mismatches<'a>(
    node: &'a Member,
    settings: &'a [Setting],
    template: &'a [Setting],
) -> impl Iterator<Item = String> + 'a {
    template.iter().filter(|setting| !setting.own).filter_map(|expected| {
        let actual = settings.iter().find(|setting| setting.name == expected.name)?;
        (actual.value != expected.value).then(|| {
            format!(
                "{}: {} is `{}`, but the template specifies `{}`: change the setting to match \
                     the template and restart the node",
                node.node_id, expected.name, actual.value, expected.value
            )
        })
    })
}

/// Lists each distinct value of a property with the nodes that report it. Returns `None` if all
/// nodes agree.
fn differing_values(nodes: &[&Member], property: impl Fn(&Member) -> String) -> Option<String> {
    let mut nodes_by_value: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        nodes_by_value.entry(property(node)).or_default().push(&node.node_id);
    }
    (nodes_by_value.len() > 1).then(|| {
        let each = nodes_by_value.iter();
        let each = each.map(|(value, node_ids)| format!("{value} on {}", node_ids.join(", ")));
        each.collect::<Vec<_>>().join("; ")
    })
}

/// Returns a message for each node whose clock is too far from the median.
fn clock_skew(nodes: &[&Member]) -> Vec<String> {
    let clock = |node: &&Member| {
        let clock = node.clock.as_ref()?;
        Some(clock.seconds.saturating_mul(1_000) + i64::from(clock.nanos / 1_000_000))
    };
    let mut times: Vec<i64> = nodes.iter().filter_map(clock).collect();
    times.sort_unstable();
    let Some(median) = times.get(times.len().saturating_sub(1) / 2).copied() else {
        return Vec::new();
    };
    nodes
        .iter()
        .filter_map(|node| {
            let skew = clock(node)?.saturating_sub(median);
            (skew.abs() > MAX_CLOCK_SKEW_MS).then(|| {
                let direction = if skew > 0 { "ahead of" } else { "behind" };
                format!(
                    "the clock of {} is {} ms {direction} the median: check time synchronization \
                     on that node",
                    node.node_id,
                    skew.abs()
                )
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64, max_calls: &str) -> Member {
        let setting = |name: &str, value: &str, own| refrain_proto::v1::Setting {
            name: name.to_owned(),
            value: value.to_owned(),
            own,
        };
        Member {
            node_id: format!("{id:016x}"),
            reachable: true,
            health: Some(refrain_proto::v1::Health { ready: true, reason: "ok".to_owned() }),
            version: "0.1.0".to_owned(),
            key_fingerprint: "ab".repeat(16),
            disk_free_bytes: 1 << 40,
            clock: Some(prost_types::Timestamp { seconds: 1_700_000_000, nanos: 0 }),
            settings: vec![
                setting("listen", &format!("10.0.0.{id}:7400"), true),
                setting("max_calls", max_calls, false),
            ],
            ..Member::default()
        }
    }

    fn found(nodes: &[Member; 3], template: Option<&[Setting]>) -> Vec<Finding> {
        let status = StatusResponse { members: nodes.to_vec(), ..StatusResponse::default() };
        examine(&status, template)
    }

    #[test]
    fn identical_nodes_have_no_findings() {
        let nodes = [1, 2, 3].map(|id| node(id, "64"));
        assert_eq!(found(&nodes, None), []);
    }

    #[test]
    fn each_difference_is_reported_with_its_node() {
        let identical = || [1, 2, 3].map(|id| node(id, "64"));
        let finding_after = |change: &dyn Fn(&mut Member)| {
            let mut nodes = identical();
            change(&mut nodes[1]);
            let found = found(&nodes, None);
            assert_eq!(found.len(), 1, "{found:?}");
            assert!(found[0].1.contains("0000000000000002"), "{found:?}");
            found[0].clone()
        };
        let drifted = finding_after(&|node| node.settings[1].value = "8".to_owned());
        assert_eq!(drifted.0, Severity::Fix);
        assert!(drifted.1.contains("max_calls is `8`"), "{drifted:?}");
        let old = finding_after(&|node| node.version = "0.0.9".to_owned());
        assert_eq!(old.0, Severity::Note);
        let other = finding_after(&|node| node.key_fingerprint = "cd".repeat(16));
        assert_eq!(other.0, Severity::Fix);
        let late = finding_after(&|node| {
            node.clock =
                node.clock.map(|at| prost_types::Timestamp { seconds: at.seconds - 3, ..at });
        });
        assert!(late.1.contains("3000 ms behind"), "{late:?}");
        let full = finding_after(&|node| node.disk_free_bytes = 1 << 20);
        assert_eq!(full.0, Severity::Fix);
        let filling = finding_after(&|node| node.disk_free_bytes = 1 << 30);
        assert_eq!(filling.0, Severity::Note);
    }

    #[test]
    fn unready_nodes_need_a_fix_even_if_all_are_identical() {
        for count in [1, 3] {
            let mut nodes = [1, 2, 3].map(|id| node(id, "64"));
            for node in &mut nodes[..count] {
                node.health = Some(refrain_proto::v1::Health {
                    ready: false,
                    reason: "token_key_mismatch".to_owned(),
                });
            }
            let found = found(&nodes, None);
            assert_eq!(found.len(), count, "{found:?}");
            let is_expected = |(severity, text): &Finding| {
                *severity == Severity::Fix && text.contains("cluster's token key")
            };
            assert!(found.iter().all(is_expected), "{found:?}");
        }
    }

    #[test]
    fn node_that_awaits_the_raise_is_not_told_to_catch_up() {
        let health = refrain_proto::v1::Health { ready: false, reason: "starting".to_owned() };
        let members = vec![Member { health: Some(health), ..node(1, "64") }];
        for (feature_level, advice) in [(12, "level is raised"), (19, "caught up")] {
            let members = members.clone();
            let alarms = unready(&StatusResponse { feature_level, members, ..Default::default() });
            assert!(alarms[0].contains(advice), "{alarms:?}");
        }
    }

    #[test]
    fn pending_feature_level_needs_a_fix() {
        let waits_for_upgrade = vec!["the rules of feature level 20".to_owned()];
        let status = StatusResponse { feature_level: 19, waits_for_upgrade, ..Default::default() };
        let found = examine(&status, None);
        let [(Severity::Fix, message)] = &found[..] else { panic!("{found:?}") };
        assert!(message.contains("`refrain cluster upgrade`"), "{message}");
    }

    #[test]
    fn only_two_voters_are_noted() {
        let mut nodes = [1, 2, 3].map(|id| node(id, "64"));
        for (index, notes) in [(0, 0), (1, 1), (2, 0)] {
            nodes[index].role.push_str("voter");
            assert_eq!(found(&nodes, None).len(), notes);
        }
    }

    #[test]
    fn clocks_far_from_caller_need_a_fix() {
        let status = StatusResponse {
            members: vec![node(1, "64"), Member::default()],
            ..StatusResponse::default()
        };
        for (offset, fails) in [(-301, true), (300, false), (86_400, true)] {
            let finding = caller_skew(&status, 1_700_000_000 + offset);
            assert_eq!(finding.map(|(severity, _)| severity), fails.then_some(Severity::Fix));
        }
    }

    #[test]
    fn principals_without_services_are_noted_once() {
        let mut nodes = [1, 2, 3].map(|id| node(id, "64"));
        for node in &mut nodes {
            node.settings.push(refrain_proto::v1::Setting {
                name: WITHOUT_SERVICES.to_owned(),
                value: "mailer, shop".to_owned(),
                own: true,
            });
        }
        let mut found = found(&nodes, None);
        found.dedup();
        let [(Severity::Note, message)] = &found[..] else { panic!("{found:?}") };
        assert!(
            message.contains("mailer, shop; restrict each principal with a `services` list"),
            "{message}"
        );
    }

    #[test]
    fn proxied_node_without_principals_is_noted() {
        let mut nodes = [1, 2, 3].map(|id| node(id, "64"));
        nodes[1].settings.push(refrain_proto::v1::Setting {
            name: PROXIED.to_owned(),
            value: "refused".to_owned(),
            own: true,
        });
        let found = found(&nodes, None);
        let [(Severity::Note, message)] = &found[..] else { panic!("{found:?}") };
        assert!(
            message.starts_with("node 0000000000000002 has rejected requests that arrived"),
            "{message}"
        );
    }

    #[test]
    fn rejected_links_need_a_fix_only_above_the_cluster_wide_threshold() {
        for (values, expected) in [
            (["0 of 9", "0 of 1"], None),
            (["1 of 1", "0 of 1"], Some(Severity::Note)),
            (["3 of 3", "3 of 3"], Some(Severity::Fix)),
            (["6 of 6", "0 of 900"], Some(Severity::Note)),
        ] {
            let mut nodes = [1, 2, 3].map(|id| node(id, "64"));
            for (node, value) in nodes.iter_mut().zip(values) {
                node.settings.push(refrain_proto::v1::Setting {
                    name: REJECTED_LINKS.to_owned(),
                    value: value.to_owned(),
                    own: true,
                });
            }
            let found = found(&nodes, None);
            assert_eq!(found.first().map(|finding| finding.0), expected, "{found:?}");
        }
    }

    #[test]
    fn template_comparison_ignores_per_node_settings() {
        let setting = |name: &str, value: &str, own| Setting {
            name: name.to_owned(),
            value: value.to_owned(),
            own,
        };
        let template = [setting("listen", "0.0.0.0:7400", true), setting("max_calls", "64", false)];
        let nodes = || [1, 2, 3].map(|id| node(id, "64"));
        assert_eq!(found(&nodes(), Some(&template)), []);
        let other = [setting("max_calls", "128", false)];
        assert_eq!(found(&nodes(), Some(&other)).len(), 3);
    }
}
