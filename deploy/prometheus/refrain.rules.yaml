# Alerts for a Refrain cluster. If one fault would trigger several alerts, only the most specific
# one fires. The rules expect the job names in prometheus.yaml.
#
# `promtool test rules refrain.rules.test.yaml` tests them against synthetic series. The project's
# fault tests also trigger them in a real cluster.
groups:
  - name: refrain
    rules:
      - alert: RefrainAbsent
        expr: absent(up{job="refrain"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No Refrain nodes are being scraped
          description: Prometheus has no Refrain targets. Check the `refrain` scrape job.

      - alert: RefrainNoQuorum
        expr: max by (job) (refrain_ready{job="refrain"}) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: No node is serving checks
          description: >-
            All checks are denied. Restore a majority of the voters, or the network between their
            peer ports. `refrain cluster status` lists the unreachable nodes.

      - alert: RefrainNodeDown
        # A node shuts down when its disk is full. RefrainDiskFull covers that case.
        expr: >-
          up{job="refrain"} == 0
          unless on (instance)
          (last_over_time(refrain_disk_free_bytes[1h]) < 2 * last_over_time(refrain_disk_reserve_bytes[1h]))
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is down'
          description: >-
            Check the node's log for the cause and restart it. The other nodes keep serving as long
            as they have a quorum.

      - alert: RefrainPartition
        # Prometheus can reach the peer, but this node cannot.
        expr: >-
          refrain_peer_up{job="refrain"} == 0
          and on (peer)
          label_replace(refrain_node_info{job="refrain"}, "peer", "$1", "node", "(.+)")
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot reach node {{ $labels.peer }}, which is up'
          description: Check the network between the two nodes' peer ports.

      - alert: RefrainNodeNotReady
        # Excludes the cases that have a more specific alert.
        expr: >-
          refrain_ready{job="refrain"} == 0
          unless on (instance) refrain_peer_up{job="refrain"} == 0
          unless on (instance) refrain_health{job="refrain",reason=~"recovering|disk_stalled"} == 1
          unless on (job) max by (job) (refrain_ready{job="refrain"}) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is running but not serving checks'
          description: >-
            `/readyz` reports the reason. See the table of reasons in docs/guides/operate.md for the
            fix.

      - alert: RefrainLogLost
        expr: refrain_health{job="refrain",reason="recovering"} == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has lost part of its log'
          description: >-
            The node cannot vote until it has recovered its log. Recovery is automatic once a
            majority of the other nodes is running. Check whether the disk lost data or the data
            directory was replaced with an older copy.

      - alert: RefrainChangesReplaced
        expr: refrain_replaced_entries{job="refrain"} > 0
        labels: {severity: critical}
        annotations:
          summary: 'The cluster has replaced {{ $value }} changes that {{ $labels.instance }} had committed'
          description: >-
            Opt-outs among these changes are not in effect. Run `refrain cluster replaced` to list
            them, and add --send to reapply them.

      - alert: RefrainOptOutsKept
        # Also fires if the node has since stopped. The other nodes keep allowing processing, so
        # this fires in addition to the alert for the underlying fault.
        expr: last_over_time(refrain_kept_opt_outs{job="refrain"}[1d]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} opt-outs spooled on {{ $labels.instance }} are not yet in effect'
          description: >-
            The node replays them automatically once it reaches a quorum. Do not delete its data
            directory before then. If the node cannot start, run `refrain cluster bring-in` on the
            directory.

      - alert: RefrainDiskFull
        expr: >-
          last_over_time(refrain_disk_free_bytes{job="refrain"}[1h])
          < 2 * last_over_time(refrain_disk_reserve_bytes{job="refrain"}[1h])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The disk on {{ $labels.instance }} is full or nearly full'
          description: >-
            {{ $value | humanize1024 }}B free. Below the reserve, the node gives up leadership. With
            no space left, it shuts down. Free up space, and restart the node if it has stopped.

      - alert: RefrainDiskStalled
        expr: refrain_oldest_sync_seconds{job="refrain"} > 10
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: 'The disk on {{ $labels.instance }} has stopped completing writes'
          description: The node cannot acknowledge writes. Repair the disk, and stop no other node.

      - alert: RefrainCapacityLow
        expr: refrain_capacity_used_ratio{job="refrain"} >= 0.85
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its {{ $labels.capacity }}'
          description: '`refrain doctor` shows the limit and the remedy.'

      - alert: RefrainTimeAhead
        expr: max by (job) (refrain_time_ahead_seconds{job="refrain"}) > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster's time is {{ $value | humanizeDuration }} ahead of the clocks"
          description: >-
            Consents expire early and opt-ins can be rejected. Verify the clocks, and follow the
            advice of `refrain doctor`.

      - alert: RefrainDiskSlow
        expr: >-
          histogram_quantile(0.9, sum by (job, instance, le) (rate(refrain_log_sync_seconds_bucket{job="refrain"}[5m]))) > 0.1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The disk on {{ $labels.instance }} is slow'
          description: >-
            The p90 log fsync latency is {{ $value | humanizeDuration }}. If this node is the
            leader, or two nodes are slow, every write is delayed. Move the data directory to a
            dedicated disk.

      - alert: RefrainStalls
        expr: rate(refrain_stalled_seconds_total{job="refrain"}[5m]) > 0.05
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The node {{ $labels.instance }} stalls repeatedly'
          description: >-
            The node is unresponsive for {{ $value | humanizePercentage }} of the time. Stalls delay
            every call and can cause elections. Check for CPU throttling and swapping.

      - alert: RefrainClockOff
        expr: abs(refrain_clock_ahead_seconds{job="refrain"}) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The clock on {{ $labels.instance }} is off by {{ $value | humanizeDuration }}'
          description: >-
            Fix time synchronization on the node. A leader with a large clock skew transfers
            leadership.

      - alert: RefrainConfigDrift
        expr: refrain_config_drift{job="refrain"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The configuration of {{ $labels.instance }} differs from the other nodes'
          description: '{{ $value }} settings differ. `refrain cluster status` lists them.'

      - alert: RefrainConfigRefused
        expr: refrain_config_refused{job="refrain"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has a configuration error'
          description: >-
            The node rejected its new configuration and may fail to restart, or it serves a form
            with an unknown name. See `refrain cluster status` or the node's log for the error.

      - alert: RefrainLinksRejected
        # Anyone can send invalid links, so a few of them do not raise the alert.
        expr: >-
          sum by (job) (increase(refrain_links_rejected_total{job="refrain"}[6h])) > 5
          + sum by (job) (increase(refrain_link_key_uses_total{job="refrain",kind="link"}[6h])) / 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Many unsubscribe links are being rejected
          description: >-
            Unless the links are forged, opt-outs are being lost. Check that `link_key_file` lists
            the keys of all sent links, including the token key for links that predate the file.

      - alert: RefrainIssuerUnavailable
        expr: refrain_issuers_unavailable{job="refrain"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot fetch the signing keys of an OIDC issuer'
          description: The node rejects the issuer's tokens. Its log names the issuer and the cause.

      - alert: RefrainCertificateExpires
        expr: refrain_certificate_expiry_timestamp_seconds{job="refrain"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: 'The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: >-
            Clients will reject the expired certificate. Replace the `tls_cert` file; the node
            reloads it automatically.

      - alert: RefrainLagging
        expr: refrain_log_last_index{job="refrain"} - refrain_log_applied_index{job="refrain"} > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is lagging'
          description: >-
            The node has {{ $value }} unapplied log entries and cannot respond until it has applied
            them.

      - alert: RefrainJournalIncomplete
        expr: refrain_revision{job="refrain"} - refrain_journal_events{job="refrain"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has an incomplete journal'
          description: >-
            The node has not finished backfilling the events before its snapshot from its peers.
            Check its log for errors.

      - alert: RefrainRemovalStalled
        expr: refrain_removal_pending{job="refrain"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} still stores data of erased people'
          description: >-
            The node has not finished removing the events of erased people from its files. Check
            its log for errors, and its free disk space.

      - alert: RefrainCallsFailing
        expr: >-
          sum by (job, instance) (rate(refrain_calls_total{job="refrain",code=~"UNAVAILABLE|INTERNAL|RESOURCE_EXHAUSTED|DEADLINE_EXCEEDED|429|5.."}[5m]))
          / sum by (job, instance) (rate(refrain_calls_total{job="refrain"}[5m])) > 0.05
          and on (instance) refrain_ready{job="refrain"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of calls to {{ $labels.instance }} are failing
          description: >-
            The node reports that it is ready, but calls are failing. Failed checks count as
            denials.

      - alert: RefrainConnectorUnhealthy
        # A node that is cut off has outdated reports, so one healthy report is enough.
        expr: >-
          max by (connector) (refrain_connector_healthy{job="refrain"}) == 0
          and on () max(refrain_ready{job="refrain"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The connector {{ $labels.connector }} is failing, lagging or down
          description: Its target may be stale, or may block everyone. Run `refrain sync status`.

      - alert: RefrainConnectorSkipped
        # The first part finds growth, also after a restart has reset the count. The second finds a
        # reason that was absent at some time in the last hour, since a new series has no growth.
        expr: >-
          max by (connector, reason) (refrain_connector_skipped{job="refrain"})
          > min_over_time(
          (max by (connector, reason) (refrain_connector_skipped{job="refrain"}))[1h:1m])
          or (max by (connector, reason) (refrain_connector_skipped{job="refrain"}) > 0
          unless count_over_time(
          (max by (connector, reason) (refrain_connector_skipped{job="refrain"}))[1h:1m]) >= 60)
        labels: {severity: warning}
        annotations:
          summary: The connector {{ $labels.connector }} has skipped items ({{ $labels.reason }})
          description: Opt-outs may be missing. Run `refrain sync status` for the next step.

      - alert: RefrainConnectorReviewOverdue
        # A node that is cut off has outdated reports, so ignore the nodes that are not ready.
        expr: >-
          max by (connector) (refrain_connector_review_wait_seconds{job="refrain"}
          and on (instance) refrain_ready{job="refrain"} == 1) >= 3 * 86400
        labels: {severity: warning}
        annotations:
          summary: A text reply to {{ $labels.connector }} has waited three days for a review
          description: It may be an opt-out. Run `refrain sync review {{ $labels.connector }}`.

      - alert: RefrainSiteAuditFailed
        # A node that is cut off has outdated reports, so ignore the nodes that are not ready.
        expr: >-
          min by (site) (refrain_site_audit_passed{job="refrain"}
          and on (instance) refrain_ready{job="refrain"} == 1) == 0
        labels: {severity: warning}
        annotations:
          summary: The audit of {{ $labels.site }} failed or was inconclusive
          description: Trackers may ignore opt-outs. Open the audit's HTML report.

      - alert: RefrainSiteAuditOverdue
        expr: >-
          min by (site) (refrain_site_audit_overdue{job="refrain"}
          and on (instance) refrain_ready{job="refrain"} == 1) == 1
        labels: {severity: warning}
        annotations:
          summary: The audit of {{ $labels.site }} is overdue
          description: Check the job that runs `refrain audit site`.

      - alert: RefrainBackupOverdue
        # Uses the newest backup, so that neither a retired destination nor a node with outdated
        # reports raises the alert. The threshold allows a daily schedule.
        expr: min by (job) (refrain_backup_age_seconds{job="refrain"}) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last backup is {{ $value | humanizeDuration }} old
          description: Check the output of the job that runs `refrain backup`.

      - alert: RefrainBackupMissing
        # The range keeps a restart of the nodes from resetting the grace period.
        expr: max by (job) (last_over_time(refrain_backup_destinations{job="refrain"}[1h])) == 0
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: The cluster has no record of a backup
          description: Schedule `refrain backup`, using the same version as the nodes.

      - alert: RefrainViolations
        expr: >-
          max by (job, kind) (refrain_violations{job="refrain"})
          - max by (job, kind) (refrain_violations{job="refrain"} offset 15m) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} processing violations ({{ $labels.kind }}) in the last 15 minutes'
          description: Run `refrain violations` to identify the service.

      - alert: RefrainAnomalies
        expr: >-
          max by (job, kind) (refrain_anomalies{job="refrain"})
          - max by (job, kind) (refrain_anomalies{job="refrain"} offset 15m) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} anomalies ({{ $labels.kind }}) in the last 15 minutes'
          description: Run `refrain anomalies` for details.

      - alert: RefrainIdentifierTypeMistake
        # A node that is cut off does not learn of a repair, so ignore the nodes that are not ready.
        expr: >-
          min by (job, namespace, exported_namespace, service, exported_service, type, nearest_type,
          reason) (refrain_identifier_mistake_age_seconds{job="refrain",reason=~"TYPE_.*"}
          and on (instance) refrain_ready{job="refrain"} == 1) < 3600
        labels: {severity: warning}
        annotations:
          # In Kubernetes, the target's own labels displace `namespace` and `service`.
          summary: >-
            {{ or $labels.exported_service $labels.service }} uses the unexpected identifier type
            {{ $labels.type }}
          description: Checks may fail or miss opt-outs. Run `refrain doctor` for the fix.

      - alert: RefrainProbeFailed
        # Node outages and cluster alarms have their own alerts.
        expr: min by (job, instance) (refrain_probe_step_ok{job="refrain-probe",step!="members"}) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Probe {{ $labels.instance }} is failing'
          description: >-
            The probe has failed repeatedly. `refrain_probe_step_ok` identifies the failing step,
            and the probe's output shows the unexpected result.

      - alert: RefrainProbeStalled
        expr: refrain_probe_last_pass_age_seconds{job="refrain-probe"} > 900 or up{job="refrain-probe"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Probe {{ $labels.instance }} has stalled'
          description: >-
            The probe is unreachable or has not completed a pass recently. The cluster's guarantees
            are not being verified externally.

      - alert: RefrainUpgradeWaits
        expr: min by (job) (refrain_upgrade_waits{job="refrain"}) > 0
        for: 1d
        labels: {severity: info}
        annotations:
          summary: All nodes support a feature level that is not yet enabled
          description: >-
            `refrain cluster status` shows the level and `refrain cluster upgrade` enables it. Nodes
            cannot be downgraded afterward.

      - alert: RefrainOverrideActive
        expr: max by (job) (refrain_overrides_active{job="refrain"}) > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: An override has been suspending opt-outs for an hour
          description: '`refrain override list` shows the override, its approver and its end time.'

      - alert: RefrainDropDue
        # Exported by `refrain drop status --metrics` through the node exporter, under any job name.
        expr: refrain_drop_due_timestamp_seconds - time() < 10 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            California DROP deletion lists must be downloaded within {{ $value | humanizeDuration }}
          description: >-
            Run `refrain drop download`. `refrain drop status` lists other outstanding obligations.

  # The recorded series preserve each service's baseline after the samples behind it have expired,
  # so the default retention of 15 days is enough.
  - name: refrain-services
    interval: 2m
    rules:
      # A series appears with a service's first checks after a node starts, and `increase` would
      # miss those checks. A new series therefore counts in full.
      - record: refrain:service_checks:increase4h
        expr: >-
          sum by (job, calling_service) (
          refrain_service_checks_total{job="refrain"}
          unless refrain_service_checks_total{job="refrain"} offset 4h
          or increase(refrain_service_checks_total{job="refrain"}[4h]))

      # The quietest four hours of the week, for services that check around the clock. The count
      # excludes new services. Both baselines exclude `(other)`, `(unnamed)` and Refrain's tools.
      - record: refrain:service_checks:weekly_minimum
        expr: >-
          min_over_time(refrain:service_checks:increase4h{job="refrain",calling_service!~"[(].*|refrain-.*"}[7d]) >= 100
          and count_over_time(refrain:service_checks:increase4h{job="refrain"}[7d:1h]) >= 160

      # The smaller of the current volume and the peak about a week earlier. One-off use has none.
      - record: refrain:service_checks:recurring
        expr: >-
          (refrain:service_checks:increase4h{job="refrain",calling_service!~"[(].*|refrain-.*"}
          < max_over_time(refrain:service_checks:increase4h{job="refrain"}[2d] offset 6d)
          or max_over_time(refrain:service_checks:increase4h{job="refrain"}[2d] offset 6d)
          and refrain:service_checks:increase4h{job="refrain",calling_service!~"[(].*|refrain-.*"}) >= 100

      - alert: RefrainServiceSilent
        # Compares the last four hours with the first baseline, and the last eight days with the
        # second. `unless` also covers a service whose series disappeared in a restart, except if
        # the nodes may now count it as `(other)`. Cluster outages have their own alerts.
        expr: >-
          (max_over_time(refrain:service_checks:weekly_minimum{job="refrain"}[8d])
          unless max_over_time(refrain:service_checks:weekly_minimum{job="refrain"}[8d])
          <= 10 * refrain:service_checks:increase4h{job="refrain"}
          or max_over_time(refrain:service_checks:recurring{job="refrain"}[15d])
          unless max_over_time(refrain:service_checks:recurring{job="refrain"}[15d])
          <= 10 * max_over_time(refrain:service_checks:increase4h{job="refrain"}[8d]))
          unless (max_over_time(refrain:service_checks:increase4h{job="refrain"}[15d])
          unless refrain:service_checks:increase4h{job="refrain"}
          and on (job)
          max_over_time(refrain:service_checks:increase4h{job="refrain",calling_service="(other)"}[8d]) > 0)
          and on (job) max by (job) (refrain_ready{job="refrain"}) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.calling_service }} has stopped or nearly stopped checking'
          description: >-
            The service may be ignoring opt-outs. Ask its owners whether it still processes personal
            data, and review its latest deployment.

  - name: refrain-relay
    rules:
      - alert: RefrainRelayDown
        # The Helm chart extends this expression.
        expr: up{job="refrain-relay"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The relay {{ or $labels.instance $labels.relay }} is down
          description: Check the relay's log, or its pod's events. Messages wait in the broker.

      - alert: RefrainRelayStalled
        expr: refrain_relay_held{job="refrain-relay"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The relay {{ $labels.instance }} has stopped forwarding
          description: Fix the error shown in the relay's log. Messages wait in the broker.

      - alert: RefrainRelayAllStandby
        expr: min by (job, relay, consumer) (refrain_relay_standby{job="refrain-relay"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: All relays for {{ $labels.consumer }} are on standby
          description: >-
            Another application may be reading the unfiltered messages. List the broker's consumers,
            and check that every replica is scraped.

      - alert: RefrainRelayLagging
        # Comparing the extremes keeps a fluctuating backlog from resetting the delay. A backlog of
        # less than a minute's messages is normal on a busy topic.
        expr: >-
          refrain_relay_lag_messages{job="refrain-relay"} > 1000
          and max_over_time(refrain_relay_lag_messages{job="refrain-relay"}[5m])
          >= min_over_time(refrain_relay_lag_messages{job="refrain-relay"}[5m] offset 10m)
          unless refrain_relay_lag_messages{job="refrain-relay"}
          < 60 * sum without (outcome) (rate(refrain_relay_messages_total{job="refrain-relay"}[5m]))
          unless on (job, instance) min_over_time(refrain_relay_held{job="refrain-relay"}[2m]) == 1
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: The relay {{ $labels.instance }} is {{ $value | humanize }} messages behind
          description: The backlog is not shrinking. Check the latency of the broker and the nodes.

      - alert: RefrainRelaySelectorUnmatched
        # The longer ranges cover quiet topics, and the totals cover messages that precede the first
        # scrape. The alert keeps firing until the selector matches. The last two lines exclude
        # removed selectors and former active relays.
        expr: >-
          (increase(refrain_relay_selector_misses_total{job="refrain-relay"}[15m]) >= 100
          and increase(refrain_relay_selector_matches_total{job="refrain-relay"}[15m]) == 0
          or increase(refrain_relay_selector_misses_total{job="refrain-relay"}[2h]) >= 10
          and increase(refrain_relay_selector_matches_total{job="refrain-relay"}[2h]) == 0
          or increase(refrain_relay_selector_misses_total{job="refrain-relay"}[1d]) >= 5
          and increase(refrain_relay_selector_matches_total{job="refrain-relay"}[1d]) == 0
          or increase(refrain_relay_selector_misses_total{job="refrain-relay"}[7d]) >= 3
          and increase(refrain_relay_selector_matches_total{job="refrain-relay"}[7d]) == 0
          or increase(refrain_relay_selector_matches_total{job="refrain-relay"}[15m]) == 0
          and on (job, instance, selector)
          last_over_time(ALERTS{alertname="RefrainRelaySelectorUnmatched",alertstate="firing"}[10m])
          or refrain_relay_selector_misses_total{job="refrain-relay"} >= 3
          and refrain_relay_selector_matches_total{job="refrain-relay"} == 0)
          and refrain_relay_selector_misses_total{job="refrain-relay"} > 0
          unless on (job, instance) refrain_relay_standby{job="refrain-relay"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The selector {{ $labels.selector }} of {{ $labels.instance }} matches no messages
          description: >-
            The relay may forward messages of people who opted out, or reorder messages. Compare the
            selector with a recent message.

      - alert: RefrainRelayUndeliverable
        # The second part covers messages that precede the first scrape.
        expr: >-
          increase(refrain_relay_messages_total{job="refrain-relay",outcome="undeliverable"}[1h]) > 0
          or (refrain_relay_messages_total{job="refrain-relay",outcome="undeliverable"} > 0
          unless last_over_time(refrain_relay_messages_total{job="refrain-relay",outcome="undeliverable"}[1d] offset 1h))
        labels: {severity: warning}
        annotations:
          summary: The relay {{ $labels.instance }} could not deliver some messages
          description: Fix the error shown in the relay's log, and resend the messages.

      - alert: RefrainRelayMessagesLost
        # A gap usually shows right after a start, which the last two parts cover.
        expr: >-
          increase(refrain_relay_offset_errors_total{job="refrain-relay",kind="gap"}[1h]) > 0
          or (refrain_relay_offset_errors_total{job="refrain-relay",kind="gap"} > 0
          and on (job, instance) min_over_time(up{job="refrain-relay"}[1h]) == 0)
          or (refrain_relay_offset_errors_total{job="refrain-relay",kind="gap"} > 0
          unless refrain_relay_offset_errors_total{job="refrain-relay",kind="gap"} offset 1h)
        labels: {severity: critical}
        annotations:
          summary: Kafka may have deleted messages before {{ $labels.instance }} read them
          description: The relay's log has the offsets. Resend the messages, and raise the retention.

      - alert: RefrainRelayCommitsFailing
        expr: increase(refrain_relay_offset_errors_total{job="refrain-relay",kind="commit"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Kafka rejects the offset commits of the relay {{ $labels.instance }}
          description: A restart will repeat messages. Fix the error shown in the relay's log.

      - alert: RefrainRelayUnreadable
        expr: >-
          sum without (outcome) (increase(refrain_relay_messages_total{job="refrain-relay",outcome="unreadable"}[1h]) >= 5)
          / sum without (outcome) (increase(refrain_relay_messages_total{job="refrain-relay"}[1h])) > 0.05
          unless on (job, instance) ALERTS{alertname="RefrainRelaySelectorUnmatched"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The relay {{ $labels.instance }} cannot read {{ $value | humanizePercentage }} of its messages
          description: They are not forwarded. See their `Refrain-Reason` header in the dead-letter topic.
