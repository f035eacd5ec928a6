//! Cluster-wide alarms, derived from the members' status reports.

use refrain_domain::{Millis, NodeId};
use refrain_proto::peer::DescribeReply;

use crate::{
    core::{
        clocks::median,
        drift::{Drift, NodeSettings, drift},
    },
    errors::{Health, Unavailable},
    limits::{CERTIFICATE_WARNING_MS, MAX_CLOCK_AHEAD_MS},
    spool::DAMAGED_FILE,
};

/// Name of the pseudo-setting that a node uses to report why it rejected its latest configuration.
/// This setting never appears in a configuration file.
pub const CONFIG_REJECTED: &str = "refused configuration";

/// Name of the pseudo-setting that lists the unknown names in the public forms that a node serves.
pub const FORMS_INCOMPLETE: &str = "incomplete forms";

/// Returns all alarms, most severe first. `quorum` is the quorum alarm, if any.
pub fn alarms(quorum: Option<String>, nodes: &[&DescribeReply]) -> Vec<String> {
    let mut alarms: Vec<String> = quorum.into_iter().collect();
    alarms.extend(nodes.iter().flat_map(|node| node.alarms.clone()));
    alarms.extend(replaced(nodes));
    alarms.extend(recovering(nodes));
    alarms.extend(spooled(nodes));
    alarms.extend(damaged_spools(nodes));
    alarms.extend(damaged_journals(nodes));
    alarms.extend(incomplete_journal(nodes));
    divergence(nodes, &mut alarms);
    alarms.extend(clock_skew(nodes));
    alarms.extend(low_disk_space(nodes));
    alarms.extend(expiring_certificates(nodes));
    alarms.extend(config_problems(nodes));
    let node_settings =
        nodes.iter().map(|node| NodeSettings { node: node.node_id, settings: &node.settings });
    let node_settings: Vec<_> = node_settings.collect();
    alarms.extend(drift(&node_settings).iter().map(Drift::alarm));
    alarms
}

/// Returns an alarm if too few voters are up to form a quorum. The quorum can be lost before this
/// node notices that the leader is gone. `silent` is the number of voters that did not respond.
pub fn lost_quorum(voters: &[u64], nodes: &[&DescribeReply], silent: usize) -> Option<String> {
    // A node that is recovering its log cannot vote.
    let up = |id: &&u64| {
        let mut nodes = nodes.iter();
        nodes.any(|node| node.node_id == **id && !node.recovering)
    };
    let up = voters.iter().filter(up).count();
    if silent * 2 > voters.len() {
        return Some(format!(
            "NO QUORUM: this node reaches {up} of {} voters, and cannot serve requests. The others \
             may be serving without it, so run `refrain cluster status` against each of them. \
             Keep every data directory, and follow \"No quorum\" in the operations guide",
            voters.len()
        ));
    }
    (up * 2 <= voters.len()).then(|| {
        format!(
            "NO QUORUM: {up} of {} voters are available. The cluster cannot serve reads or commit \
             writes until a majority is up. If too many disks are permanently lost for that, keep \
             every remaining data directory and follow \"After a loss\" in the backup guide: run \
             `refrain restore` into a new directory, then `refrain cluster bring-in` on each old \
             one",
            voters.len()
        )
    })
}

/// Returns an alarm for each node that has lost part of its log.
fn recovering(nodes: &[&DescribeReply]) -> Vec<String> {
    let lost = nodes.iter().filter(|node| node.recovering);
    lost.map(|node| {
        let start = node.start.map_or(0, |start| start.number);
        format!(
            "{} HAS LOST PART OF ITS LOG: the node cannot vote until it recovers the log from a \
             majority of the other nodes. If those nodes are permanently unavailable, restart the \
             affected node with --accept-loss {start}, which discards any data that was stored \
             only on the unavailable nodes",
            NodeId(node.node_id)
        )
    })
    .collect()
}

/// Returns an alarm for each node that had committed log entries overwritten by the cluster.
fn replaced(nodes: &[&DescribeReply]) -> Vec<String> {
    let nodes = nodes.iter().filter(|node| node.replaced > 0);
    nodes
        .map(|node| {
            format!(
                "COMMITTED WRITES WERE OVERWRITTEN: the leader overwrote {} committed log entries \
                 on node {}. Run `refrain cluster replaced --endpoint {}` to list the affected \
                 opt-outs, and add --send to resubmit them",
                node.replaced,
                NodeId(node.node_id),
                node.client_address
            )
        })
        .collect()
}

/// Returns an alarm for each node that has spooled opt-outs awaiting replay.
fn spooled(nodes: &[&DescribeReply]) -> Vec<String> {
    let nodes = nodes.iter().filter(|node| node.kept_opt_outs > 0);
    nodes
        .map(|node| {
            format!(
                "{} OPT-OUTS ARE NOT IN EFFECT: node {} has spooled them to disk and will replay \
                 them when a quorum is reachable. If the node cannot rejoin the cluster, stop the \
                 node and run `refrain cluster bring-in` to copy the opt-outs from its data \
                 directory to the cluster. Do not delete the directory until the opt-outs have \
                 been copied or replayed",
                node.kept_opt_outs,
                NodeId(node.node_id)
            )
        })
        .collect()
}

fn damaged_spools<'a>(nodes: &'a [&DescribeReply]) -> impl Iterator<Item = String> + 'a {
    nodes.iter().filter(|node| node.spool_damaged).map(|node| {
        format!(
            "DAMAGED SPOOL: {} may have lost opt-outs that it accepted without a quorum. Search \
             your access logs for requests that returned HTTP 202, and resend those requests. \
             Then delete {DAMAGED_FILE} from the node's data directory",
            NodeId(node.node_id)
        )
    })
}

fn damaged_journals<'a>(nodes: &'a [&DescribeReply]) -> impl Iterator<Item = String> + 'a {
    let damaged = nodes.iter().filter(|node| !node.damaged_journal_files.is_empty());
    damaged.map(|node| {
        format!(
            "DAMAGED JOURNAL: node {} cannot read {} and will fail to restart. Copy each file from \
             another node, or from a backup restored into a new directory. Then restart the node, \
             which verifies its other files too. If no copy exists, keep the node running",
            NodeId(node.node_id),
            node.damaged_journal_files.join(", ")
        )
    })
}

fn incomplete_journal(nodes: &[&DescribeReply]) -> Option<String> {
    let text = "no reachable node has the complete journal, so older events cannot be read: start \
        the nodes that are down, or restore a backup if the journal was lost";
    (!nodes.is_empty() && nodes.iter().all(|node| node.journal_events < node.revision))
        .then(|| text.to_owned())
}

/// Returns an alarm for each problem that a node reports about its own configuration.
fn config_problems<'a>(nodes: &'a [&DescribeReply]) -> impl Iterator<Item = String> + 'a {
    nodes.iter().flat_map(|node| {
        let id = NodeId(node.node_id);
        node.settings.iter().filter_map(move |setting| {
            let problem = match setting.name.as_str() {
                CONFIG_REJECTED => {
                    "rejected its new configuration and is still using the previous one"
                }
                FORMS_INCOMPLETE => "serves a form that cannot record all of its opt-outs",
                _ => return None,
            };
            Some(format!("node {id} {problem}: {}", setting.value))
        })
    })
}

/// Returns an alarm for each node whose disk is nearly full, whether or not it is still serving.
fn low_disk_space(nodes: &[&DescribeReply]) -> Vec<String> {
    let full = Health::degraded(Unavailable::DiskNearlyFull).reason;
    let full = nodes.iter().filter(|node| node.health == full);
    full.map(|node| {
        let (id, left) = (NodeId(node.node_id), node.disk_free_bytes >> 20);
        format!(
            "the disk on {id} is nearly full ({left} MiB left): free up space for writes and \
             snapshots"
        )
    })
    .collect()
}

/// Returns an alarm for each node whose TLS certificate has expired or expires soon, according to
/// that node's own clock.
fn expiring_certificates(nodes: &[&DescribeReply]) -> Vec<String> {
    let with_certificate = nodes.iter().filter(|node| node.certificate_expires_ms > 0);
    let soon = with_certificate
        .filter(|node| node.certificate_expires_ms < node.clock_ms + CERTIFICATE_WARNING_MS);
    soon.map(|node| {
        let when = match node.certificate_expires_ms.checked_sub(node.clock_ms) {
            Some(left) => format!("expires in {} days", left / (24 * 60 * 60 * 1_000)),
            None => "has expired, and clients will reject it".to_owned(),
        };
        format!(
            "the certificate of {} {when}: replace the tls_cert file; the node reloads the file \
             automatically",
            NodeId(node.node_id)
        )
    })
    .collect()
}

/// Adds an alarm for each pair of nodes whose state hashes or journal roots differ at the same
/// revision.
fn divergence(nodes: &[&DescribeReply], alarms: &mut Vec<String>) {
    for (i, a) in nodes.iter().enumerate() {
        for b in &nodes[i + 1..] {
            let differs = a.hashes.iter().rev().find_map(|x| {
                let y = b.hashes.iter().find(|y| y.revision == x.revision)?;
                Some((x.revision, x.hash != y.hash))
            });
            if let Some((revision, true)) = differs {
                alarms.insert(0, format!(
                    "STATE DIFFERS: {} and {} have different state hashes at revision {revision}. \
                     Compare them with the other nodes, and stop only the one that has diverged. \
                     Run `refrain cluster bring-in` on its data directory and keep that directory. \
                     Then remove the node, and add it back with a new data directory",
                    NodeId(a.node_id), NodeId(b.node_id)
                ));
            }
            if a.revision == b.revision && a.journal_root != b.journal_root {
                alarms.insert(
                    0,
                    format!(
                        "JOURNAL DIFFERS: {} and {} have different journal roots at revision {}",
                        NodeId(a.node_id),
                        NodeId(b.node_id),
                        a.revision
                    ),
                );
            }
        }
    }
}

/// Returns an alarm for each node whose clock is too far from the median.
fn clock_skew(nodes: &[&DescribeReply]) -> Vec<String> {
    let with_clock = || nodes.iter().filter(|node| node.clock_ms > 0);
    let Some((median, _)) = median(with_clock().map(|node| Millis(node.clock_ms)).collect()) else {
        return Vec::new();
    };
    with_clock()
        .filter(|node| node.clock_ms.abs_diff(median.0) > MAX_CLOCK_AHEAD_MS)
        .map(|node| {
            let seconds = node.clock_ms.abs_diff(median.0) / 1_000;
            let (direction, consequence) = if node.clock_ms > median.0 {
                (
                    "ahead of",
                    "; while its clock is ahead, this node cannot propose writes as the leader",
                )
            } else {
                ("behind", "")
            };
            format!(
                "the clock on node {} is {seconds} s {direction} the cluster's median time; \
                 correct the clock{consequence}",
                NodeId(node.node_id)
            )
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use refrain_proto::peer::StateHash;

    use super::*;

    fn node(node_id: u64, hashes: &[(u64, u8)]) -> DescribeReply {
        DescribeReply {
            node_id,
            revision: hashes.last().map_or(0, |(revision, _)| *revision),
            hashes: hashes
                .iter()
                .map(|(revision, byte)| StateHash {
                    revision: *revision,
                    hash: vec![*byte; 32].into(),
                })
                .collect(),
            ..DescribeReply::default()
        }
    }

    #[test]
    fn hash_mismatch_is_reported_at_newest_common_revision() {
        let (a, b) =
            (node(1, &[(1024, 1), (2048, 2), (2050, 3)]), node(2, &[(1024, 1), (2048, 9)]));
        let mut alarms = Vec::new();
        divergence(&[&a, &b], &mut alarms);
        assert_eq!(alarms.len(), 1);
        assert!(alarms[0].starts_with("STATE DIFFERS") && alarms[0].contains("2048"), "{alarms:?}");
    }

    #[test]
    fn damaged_journal_raises_alarm_that_names_the_file() {
        let mut damaged = node(1, &[]);
        damaged.damaged_journal_files = vec!["journal/tile/entries/001".to_owned()];
        let alarms = alarms(None, &[&damaged, &node(2, &[])]);
        assert_eq!(alarms.len(), 1);
        assert!(alarms[0].contains("journal/tile/entries/001"), "{alarms:?}");
    }

    #[test]
    fn journal_must_be_complete_on_some_node() {
        let [partial, complete] = [132, 900].map(|journal_events| DescribeReply {
            revision: 900,
            journal_events,
            ..node(1, &[])
        });
        assert!(incomplete_journal(&[&partial]).unwrap().contains("complete journal"));
        assert_eq!(incomplete_journal(&[&partial, &complete]), None);
    }

    #[test]
    fn lost_quorum_raises_alarm_despite_known_leader() {
        let (a, b) = (node(1, &[]), node(2, &[]));
        assert_eq!(lost_quorum(&[1, 2, 3], &[&a, &b], 1), None);
        // Node 2 is not a voter here, so it does not count toward the quorum.
        for nodes in [vec![&a], vec![&a, &a], vec![&a, &b], vec![]] {
            let alarm = lost_quorum(&[1, 3, 4], &nodes, 0).unwrap();
            assert!(alarm.starts_with("NO QUORUM"), "{alarm}");
            assert!(alarm.contains("cluster bring-in"), "{alarm}");
        }
        assert!(lost_quorum(&[1, 2, 3, 4], &[&a, &b], 2).is_some());
    }

    #[test]
    fn restore_is_advised_only_if_no_majority_can_be_serving() {
        for (silent, advises_restore) in [(1, true), (2, false)] {
            let alarm = lost_quorum(&[1, 2, 3], &[&node(1, &[])], silent).unwrap();
            assert_eq!(alarm.contains("restore"), advises_restore, "{alarm}");
        }
    }

    #[test]
    fn hashes_at_different_revisions_are_not_compared() {
        let (a, b) = (node(1, &[(1024, 1), (1025, 2)]), node(2, &[(1024, 1), (1026, 3)]));
        let mut alarms = Vec::new();
        divergence(&[&a, &b], &mut alarms);
        assert!(alarms.is_empty(), "{alarms:?}");
    }

    #[test]
    fn clock_skew_raises_alarm() {
        let node =
            |node_id, clock_ms| DescribeReply { node_id, clock_ms, ..DescribeReply::default() };
        let nodes = [
            node(1, 1_000_000),
            node(2, 1_010_001),
            node(3, 980_000),
            node(4, 1_000_001),
            node(5, 0),
        ];
        let alarms = clock_skew(&nodes.each_ref());
        assert_eq!(alarms.len(), 2, "{alarms:?}");
        assert!(alarms[0].contains("0000000000000002 is 10 s ahead"), "{alarms:?}");
        assert!(alarms[1].contains("0000000000000003 is 20 s behind"), "{alarms:?}");
        assert_eq!(clock_skew(&[&node(5, 0)]), [""; 0]);
    }
}
