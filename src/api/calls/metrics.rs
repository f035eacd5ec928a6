//! The Prometheus metrics page: accumulated metrics plus gauges sampled at scrape time.

use refrain_authority::NodeStats;
use refrain_domain::{AnomalyKind, Millis, NodeId, ServiceName, ViolationKind};
use refrain_formats::site_audit::{SiteAudit, Verdict};
use refrain_proto::v1;
use refrain_telemetry::metrics::MetricsPage;

use super::check::without_prefix;
use crate::{Api, Call, status::Failure};

impl Api {
    pub fn metrics(&self, call: &Call) -> Result<String, Failure> {
        let stats = self.authority().stats(&call.caller)?;
        let mut page = MetricsPage::with_meters(&self.parts().meters);
        page.counters(
            "links_rejected",
            "Number of well-formed unsubscribe links that no link key verified",
            "kind",
            &[("link", self.parts().link_key.rejected.get())],
        );
        page.gauge(
            "issuers_unavailable",
            "Number of OIDC issuers whose tokens the node rejects because it lacks their keys",
            count(self.parts().principals.keys().unavailable_issuers()),
        );
        let (checks, overflow) = self.authority().usage().check_totals();
        add_service_checks(&mut page, &checks, overflow);
        add_gauges(&mut page, &stats);
        add_labeled(&mut page, &stats);
        add_backups(&mut page, &stats.backups);
        let (audits, connectors): (Vec<_>, Vec<_>) = stats
            .connectors
            .into_iter()
            .partition(|report| report.status.as_ref().and_then(SiteAudit::from_status).is_some());
        add_connectors(&mut page, &connectors);
        add_site_audits(&mut page, &audits);
        let mistakes = self.authority().with_local_state(|state| self.identifier_mistakes(state));
        add_mistakes(&mut page, mistakes, self.parts().clock.now());
        page.text().map_err(|error| {
            tracing::error!(%error, "cannot encode the metrics page");
            Failure::Panicked
        })
    }
}

/// Adds gauges to a metrics page. Each entry consists of a name, a help text and a value.
macro_rules! gauges {
    ($page:ident: $($name:literal $description:literal $value:expr;)+) => {
        $($page.gauge($name, $description, $value);)+
    };
}

fn add_gauges(page: &mut MetricsPage, stats: &NodeStats) {
    gauges! { page:
        "ready" "Whether the node is ready to serve checks" flag(stats.health.ready);
        "config_drift" "Number of settings whose value on this node differs from the value on most \
            cluster members"
            count(stats.drift);
        "leads" "Whether the node is the leader" flag(stats.is_leader);
        "leader_known" "Whether the node currently recognizes a leader" flag(stats.leader_known);
        "term" "Current Raft term of the node" count(stats.term);
        "log_last_index" "Index of the last entry in the node's Raft log"
            count(stats.last_index);
        "log_applied_index" "Index of the last Raft log entry that the node has applied"
            count(stats.applied_index);
        "log_bytes" "Size of the Raft log on disk, in bytes" count(stats.log_bytes);
        "snapshot_bytes" "Size of the latest snapshot, in bytes" count(stats.snapshot_bytes);
        "journal_events"
            "Number of journal events readable on this node. After installing a snapshot, the node \
             must backfill older events, so this value can temporarily lag behind the revision"
            count(stats.journal_events);
        "removal_pending"
            "Whether the node has yet to delete events of erased people after the leader authorized \
             their removal"
            flag(stats.removal_pending);
        "disk_free_bytes" "Free space on the data directory's disk, in bytes"
            count(stats.disk_free_bytes);
        "disk_reserve_bytes" "Minimum free disk space required to accept writes, in bytes"
            count(stats.disk_reserve_bytes);
        "oldest_sync_seconds" "Age of the oldest unfinished disk sync, in seconds"
            stats.oldest_sync.as_secs_f64();
        "time_ahead_seconds"
            "Time by which the cluster's time on this node is ahead of the members' clocks"
            count(stats.time_ahead_ms) / 1_000.0;
        "revision" "Number of events that the node has applied" count(stats.revision);
        "feature_level" "Active feature level of the cluster" count(stats.feature_level);
        "upgrade_waits"
            "Number of supported feature levels that are not yet enabled; run `refrain cluster \
             upgrade` to enable them"
            count(stats.waits_for_upgrade);
        "replaced_entries"
            "Number of log entries that were committed on this node but later overwritten by the \
             cluster. Resets to 0 after you successfully resend the opt-outs in those entries \
             with `refrain cluster replaced --send`"
            count(stats.replaced);
        "kept_opt_outs"
            "Number of opt-outs from unsubscribe links and browser signals that are queued on \
             this node's disk, waiting for a quorum"
            count(stats.spooled_opt_outs);
        "overrides_active" "Number of overrides that currently suspend opt-outs"
            count(stats.overrides);
        "subjects" "Number of subject tokens with a recorded preference" count(stats.subjects);
    }
    if let Some(expires) = stats.certificate_expires_at {
        gauges! { page:
            "certificate_expiry_timestamp_seconds"
                "Expiry time of the TLS certificate presented to clients, in seconds since the \
                 Unix epoch"
                count(expires.0 / 1_000);
        }
    }
    if let Some(ahead) = stats.clock_ahead_ms {
        #[allow(
            clippy::cast_precision_loss,
            reason = "precision is lost only for clock offsets above 2^53 ms"
        )]
        let seconds = ahead as f64 / 1_000.0;
        gauges! { page:
            "clock_ahead_seconds"
                "Offset of the node's clock from the median of the members' clocks, in seconds; \
                 negative if the node is behind"
                seconds;
        }
    }
}

fn add_labeled(page: &mut MetricsPage, stats: &NodeStats) {
    let cluster = stats.cluster_id.map_or_default(hex::encode);
    let labels = vec![
        ("node", NodeId(stats.node_id).to_string()),
        ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ("cluster", cluster),
    ];
    page.info("node", "Node ID, version and cluster ID", labels);
    page.gauges(
        "health",
        "Node health. The `reason` label is `ok` or the cause of the problem, such as `no_quorum` \
         or `disk_nearly_full`",
        "reason",
        [(stats.health.reason.clone(), 1.0)],
    );
    let members = [("voter", stats.voters), ("learner", stats.learners)];
    page.gauges(
        "members",
        "Number of cluster members as seen by this node, including the node itself",
        "role",
        members.map(|(role, members)| (role.to_owned(), count(members))),
    );
    page.gauges(
        "capacity_used_ratio",
        "Used fraction of the memory limit and of each table with a fixed size",
        "capacity",
        stats
            .capacities
            .iter()
            .map(|one| (one.name.to_owned(), count(one.used) / count(one.limit))),
    );
    let peers = stats.peers.iter();
    page.gauges(
        "peer_up",
        "Whether the peer responded to this node's most recent probe; peers are probed every few \
         seconds",
        "peer",
        peers.map(|(id, reached)| (NodeId(*id).to_string(), flag(*reached))),
    );
    let kinds = ViolationKind::ALL.into_iter().zip(stats.violations);
    page.gauges(
        "violations",
        "Number of violations found in processing reports in the last two weeks",
        "kind",
        kinds.map(|(kind, found)| {
            let kind = v1::ViolationKind::try_from(i32::from(kind)).unwrap_or_default();
            let name = without_prefix(kind.as_str_name(), "VIOLATION_KIND_");
            (name.to_lowercase(), count(found))
        }),
    );
    let kinds = AnomalyKind::ALL.into_iter().zip(stats.anomalies);
    page.gauges(
        "anomalies",
        "Total number of anomalies that the cluster has detected",
        "kind",
        kinds.map(|(kind, found)| {
            let kind = v1::AnomalyKind::try_from(i32::from(kind)).unwrap_or_default();
            let name = without_prefix(kind.as_str_name(), "ANOMALY_KIND_");
            (name.to_lowercase(), count(found))
        }),
    );
}

fn add_service_checks(page: &mut MetricsPage, checks: &[(ServiceName, u64)], overflow: u64) {
    // A `ServiceName` contains only letters, digits and `._-`, so it needs no escaping and cannot
    // collide with the labels in parentheses.
    let mut series = vec![("(other)", overflow)];
    for (service, total) in checks {
        series.push((if service.is_none() { "(unnamed)" } else { service.as_str() }, *total));
    }
    // The label is not `service`, which Kubernetes targets already have.
    page.counters(
        "service_checks",
        "Number of decided checks by service, counting each item of a batch separately. Services \
         after the first 256 since the node started share the label `(other)`",
        "calling_service",
        &series,
    );
}

fn add_backups(page: &mut MetricsPage, backups: &[(String, u64)]) {
    gauges! { page:
        "backup_destinations"
            "Number of destinations with a reported backup; 0 if no backup has ever been reported"
            count(backups.len());
    }
    page.gauges(
        "backup_age_seconds",
        "Time since `refrain backup` last reported a complete, verified backup at the destination",
        "destination",
        backups.iter().map(|(name, age_ms)| (name.clone(), count(*age_ms) / 1_000.0)),
    );
}

fn add_mistakes(page: &mut MetricsPage, mut mistakes: Vec<v1::IdentifierMistake>, now: Millis) {
    let last_seen = |mistake: &v1::IdentifierMistake| mistake.last_seen.unwrap_or_default().seconds;
    // Of several mistakes with the same labels, the last one sets the value.
    mistakes.sort_by_key(last_seen);
    page.labeled_gauges(
        "identifier_mistake_age_seconds",
        "Time since the service last made this mistake in an identifier, for at most 1,024 \
         mistakes of the last day. The type is `#` if its name could be a misplaced identifier",
        mistakes.into_iter().filter_map(|mistake| {
            let age = (now.timestamp().seconds - last_seen(&mistake)).max(0);
            let mut warning = mistake.warning?;
            // A caller that swaps type and value must not create a series for each checksum.
            if warning.identifier_type.starts_with('#') {
                warning.identifier_type.truncate(1);
            }
            let labels = [
                ("namespace", mistake.namespace),
                ("service", mistake.service),
                ("type", warning.identifier_type),
                ("nearest_type", warning.nearest_type),
                ("reason", warning.reason),
            ];
            Some((labels, count(age)))
        }),
    );
}

fn add_site_audits(page: &mut MetricsPage, reports: &[v1::Connector]) {
    let values = |read: fn(SiteAudit<'_>) -> f64| {
        let statuses = reports.iter().filter_map(|report| report.status.as_ref());
        statuses
            .filter_map(SiteAudit::from_status)
            .map(move |audit| (audit.name.to_owned(), read(audit)))
    };
    page.gauges(
        "site_audit_passed",
        "Whether the site's latest audit passed, as opposed to failing or being inconclusive",
        "site",
        values(|audit| flag(audit.verdict == Verdict::Pass)),
    );
    page.gauges(
        "site_audit_overdue",
        "Whether the site's latest audit is older than its `--overdue-after` setting",
        "site",
        values(|audit| flag(audit.is_overdue())),
    );
}

fn add_connectors(page: &mut MetricsPage, connectors: &[v1::Connector]) {
    let values = |read: fn(&v1::Connector, &v1::ConnectorStatus) -> Option<f64>| {
        connectors.iter().filter_map(move |connector| {
            let status = connector.status.as_ref()?;
            Some((status.name.clone(), read(connector, status)?))
        })
    };
    page.gauges(
        "connector_healthy",
        "Whether the connector has no current error and its lag is within its limit",
        "connector",
        values(|connector, _| Some(flag(connector.healthy))),
    );
    page.gauges(
        "connector_lag_seconds",
        "Age of the newest cluster state that the connector's target is known to reflect",
        "connector",
        values(|_, status| Some(count(status.lag_ms?) / 1_000.0)),
    );
    page.gauges(
        "connector_full_run_timestamp_seconds",
        "End of the connector's last full run, in seconds since the Unix epoch",
        "connector",
        values(|_, status| Some(count(status.last_full_run_at?.seconds.max(0)))),
    );
    page.gauges(
        "connector_errors",
        "Number of errors since the connector started",
        "connector",
        values(|_, status| Some(count(status.errors))),
    );
    page.gauges(
        "connector_pending",
        "Number of addresses that are waiting to be suppressed at the provider",
        "connector",
        values(|_, status| Some(count(status.pending))),
    );
    page.gauges(
        "connector_drift",
        "Number of addresses that the provider suppresses although Refrain allows them",
        "connector",
        values(|_, status| Some(count(status.drift))),
    );
    page.gauges(
        "connector_to_review",
        "Number of text messages that need a manual review",
        "connector",
        values(|_, status| Some(count(status.to_review))),
    );
    page.gauges(
        "connector_review_wait_seconds",
        "Time for which the oldest text message has been waiting for a manual review",
        "connector",
        values(|_, status| Some(count(status.review_wait_ms) / 1_000.0)),
    );
    let statuses = connectors.iter().filter_map(|connector| connector.status.as_ref());
    page.labeled_gauges(
        "connector_skipped",
        "Number of items that the connector has skipped, dropped or could not verify. Events are \
         counted since the connector started",
        statuses.flat_map(|status| {
            status.skipped.iter().map(move |skipped| {
                let labels =
                    [("connector", status.name.clone()), ("reason", skipped.reason.clone())];
                (labels, count(skipped.count))
            })
        }),
    );
}

fn flag(flag: bool) -> f64 {
    f64::from(u8::from(flag))
}

#[allow(
    clippy::cast_precision_loss,
    reason = "Prometheus samples are f64, and rounding above 2^53 is acceptable"
)]
fn count(count: impl TryInto<u64>) -> f64 {
    count.try_into().unwrap_or(u64::MAX) as f64
}
