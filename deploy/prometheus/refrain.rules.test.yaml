# promtool test rules refrain.rules.test.yaml
rule_files:
  - refrain.rules.yaml

evaluation_interval: 15s

tests:
  - name: healthy cluster raises no alerts
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x80'}
      - {series: 'up{job="refrain",instance="b"}', values: '1x80'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x80'}
      - {series: 'refrain_ready{job="refrain",instance="b"}', values: '1x80'}
      - {series: 'refrain_peer_up{job="refrain",instance="a",peer="0b"}', values: '1x80'}
      - {series: 'refrain_node_info{job="refrain",instance="b",node="0b"}', values: '1x80'}
      - {series: 'refrain_disk_free_bytes{job="refrain",instance="a"}', values: '9000000000x80'}
      - {series: 'refrain_disk_reserve_bytes{job="refrain",instance="a"}', values: '100000000x80'}
      - {series: 'refrain_config_drift{job="refrain",instance="a"}', values: '0x80'}
      - {series: 'refrain_clock_ahead_seconds{job="refrain",instance="a"}', values: '-0.02x80'}
      - {series: 'refrain_log_sync_seconds_bucket{job="refrain",instance="a",le="0.005"}', values: '0+50x80'}
      - {series: 'refrain_log_sync_seconds_bucket{job="refrain",instance="a",le="+Inf"}', values: '0+50x80'}
      - {series: 'refrain_calls_total{job="refrain",instance="a",code="OK"}', values: '0+100x80'}
      - {series: 'refrain_calls_total{job="refrain",instance="a",code="UNAVAILABLE"}', values: '0+1x80'}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 20m, exp_samples: []}

  - name: stopped node is not reported as partitioned
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'up{job="refrain",instance="b"}', values: '1x10 0x30'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'refrain_ready{job="refrain",instance="b"}', values: '1x10 stale'}
      - {series: 'refrain_peer_up{job="refrain",instance="a",peer="0b"}', values: '1x10 0x30'}
      - {series: 'refrain_node_info{job="refrain",instance="b",node="0b"}', values: '1x10 stale'}
      - {series: 'refrain_disk_free_bytes{job="refrain",instance="b"}', values: '9000000000x10 stale'}
      - {series: 'refrain_disk_reserve_bytes{job="refrain",instance="b"}', values: '100000000x10 stale'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RefrainNodeDown",instance="b"}', value: 1}

  - name: node stopped by a full disk
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'up{job="refrain",instance="b"}', values: '1x10 0x30'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'refrain_peer_up{job="refrain",instance="a",peer="0b"}', values: '1x10 0x30'}
      - {series: 'refrain_node_info{job="refrain",instance="b",node="0b"}', values: '1x10 stale'}
      - {series: 'refrain_disk_free_bytes{job="refrain",instance="b"}', values: '4096x10 stale'}
      - {series: 'refrain_disk_reserve_bytes{job="refrain",instance="b"}', values: '100000000x10 stale'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RefrainDiskFull",instance="b"}', value: 1}

  - name: partitioned node
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'up{job="refrain",instance="b"}', values: '1x40'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'refrain_ready{job="refrain",instance="b"}', values: '1x10 0x30'}
      - {series: 'refrain_peer_up{job="refrain",instance="a",peer="0b"}', values: '1x10 0x30'}
      - {series: 'refrain_peer_up{job="refrain",instance="b",peer="0a"}', values: '1x10 0x30'}
      - {series: 'refrain_node_info{job="refrain",instance="a",node="0a"}', values: '1x40'}
      - {series: 'refrain_node_info{job="refrain",instance="b",node="0b"}', values: '1x40'}
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RefrainPartition",instance="a",peer="0b"}', value: 1}
          - {labels: '{alertname="RefrainPartition",instance="b",peer="0a"}', value: 1}

  - name: node with spooled opt-outs is down
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x80'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x80'}
      - {series: 'refrain_kept_opt_outs{job="refrain",instance="a"}', values: '0x80'}
      - {series: 'refrain_kept_opt_outs{job="refrain",instance="b"}', values: '0x20 7x20 stale'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="RefrainOptOutsKept",instance="b"}', value: 1}

  - name: connector is unhealthy on every node
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'refrain_connector_healthy{job="refrain",instance="a",connector="crm"}', values: '0x40'}
      - {series: 'refrain_connector_healthy{job="refrain",instance="a",connector="mail"}', values: '1x40'}
      - {series: 'refrain_connector_healthy{job="refrain",instance="b",connector="mail"}', values: '0x40'}
    promql_expr_test:
      - expr: count by (alertname, connector) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RefrainConnectorUnhealthy",connector="crm"}', value: 1}

  - name: site audit fails or is overdue
    interval: 1m
    input_series:
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x10'}
      - {series: 'refrain_ready{job="refrain",instance="b"}', values: '0x10'}
      - {series: 'refrain_site_audit_passed{job="refrain",instance="a",site="blog"}', values: '1x10'}
      - {series: 'refrain_site_audit_passed{job="refrain",instance="b",site="blog"}', values: '0x10'}
      - {series: 'refrain_site_audit_passed{job="refrain",instance="a",site="shop"}', values: '1x4 0x5'}
      - {series: 'refrain_site_audit_overdue{job="refrain",instance="a",site="blog"}', values: '0x4 1x5'}
      - {series: 'refrain_site_audit_overdue{job="refrain",instance="a",site="shop"}', values: '0x10'}
      - {series: 'refrain_site_audit_overdue{job="refrain",instance="b",site="shop"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, site) (ALERTS{alertname=~"RefrainSiteAudit.*",alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: count by (alertname, site) (ALERTS{alertname=~"RefrainSiteAudit.*",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="RefrainSiteAuditFailed",site="shop"}', value: 1}
          - {labels: '{alertname="RefrainSiteAuditOverdue",site="blog"}', value: 1}

  - name: skipped count appears or grows
    interval: 1m
    input_series:
      - {series: 'refrain_connector_skipped{job="refrain",instance="a",connector="appears",reason="invalid"}', values: '_x70 1x80'}
      - {series: 'refrain_connector_skipped{job="refrain",instance="a",connector="grows",reason="invalid"}', values: '5x70 6x80'}
      - {series: 'refrain_connector_skipped{job="refrain",instance="a",connector="resets",reason="invalid"}', values: '9x70 0 2x80'}
      - {series: 'refrain_connector_skipped{job="refrain",instance="a",connector="returns",reason="invalid"}', values: '9x60 stale _x8 2x80'}
      - {series: 'refrain_connector_skipped{job="refrain",instance="a",connector="shrinks",reason="invalid"}', values: '5x70 4x80'}
      - {series: 'refrain_connector_skipped{job="refrain",instance="a",connector="steady",reason="invalid"}', values: '5x150'}
      - {series: 'refrain_connector_skipped{job="refrain",instance="b",connector="steady",reason="invalid"}', values: '_x70 5x80'}
      - {series: 'refrain_connector_skipped{job="refrain",instance="a",connector="zero",reason="invalid"}', values: '_x70 0x80'}
    promql_expr_test:
      - expr: count by (connector) (ALERTS{alertname="RefrainConnectorSkipped",alertstate="firing"})
        eval_time: 65m
        exp_samples: []
      - expr: count by (connector) (ALERTS{alertname="RefrainConnectorSkipped",alertstate="firing"})
        eval_time: 75m
        exp_samples:
          - {labels: '{connector="appears"}', value: 1}
          - {labels: '{connector="grows"}', value: 1}
          - {labels: '{connector="resets"}', value: 1}
          - {labels: '{connector="returns"}', value: 1}
      - expr: count by (connector) (ALERTS{alertname="RefrainConnectorSkipped",alertstate="firing"})
        eval_time: 140m
        exp_samples: []

  - name: text reply waits for three days
    interval: 1m
    input_series:
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x10'}
      - {series: 'refrain_ready{job="refrain",instance="b"}', values: '0x10'}
      - {series: 'refrain_connector_review_wait_seconds{job="refrain",instance="a",connector="sms"}', values: '258900+60x10'}
      - {series: 'refrain_connector_review_wait_seconds{job="refrain",instance="a",connector="reviewed"}', values: '0x10'}
      - {series: 'refrain_connector_review_wait_seconds{job="refrain",instance="b",connector="reviewed"}', values: '300000x10'}
    promql_expr_test:
      - expr: count by (connector) (ALERTS{alertname="RefrainConnectorReviewOverdue",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (connector) (ALERTS{alertname="RefrainConnectorReviewOverdue",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{connector="sms"}', value: 1}

  - name: node is running but not ready
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'refrain_ready{job="refrain",instance="b"}', values: '0x40'}
      - {series: 'refrain_peer_up{job="refrain",instance="b",peer="0a"}', values: '1x40'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RefrainNodeNotReady",instance="b"}', value: 1}

  - name: no node is ready
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x40'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '0x40'}
      - {series: 'refrain_ready{job="refrain",instance="b"}', values: '0x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RefrainNoQuorum"}', value: 1}

  - name: slow disk, clock skew, configuration drift and long-running override
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x300'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x300'}
      - {series: 'refrain_log_sync_seconds_bucket{job="refrain",instance="a",le="0.1"}', values: '0+1x300'}
      - {series: 'refrain_log_sync_seconds_bucket{job="refrain",instance="a",le="1.0"}', values: '0+50x300'}
      - {series: 'refrain_log_sync_seconds_bucket{job="refrain",instance="a",le="+Inf"}', values: '0+50x300'}
      - {series: 'refrain_stalled_seconds_total{job="refrain",instance="a"}', values: '0+2x300'}
      - {series: 'refrain_stalled_seconds_total{job="refrain",instance="b"}', values: '0x270 3x30'}
      - {series: 'refrain_clock_ahead_seconds{job="refrain",instance="b"}', values: '-7x300'}
      - {series: 'refrain_config_drift{job="refrain",instance="c"}', values: '2x300'}
      - {series: 'refrain_config_refused{job="refrain",instance="c"}', values: '1x300'}
      - {series: 'refrain_oldest_sync_seconds{job="refrain",instance="c"}', values: '0+15x300'}
      - {series: 'refrain_time_ahead_seconds{job="refrain",instance="c"}', values: '9000x300'}
      - {series: 'refrain_capacity_used_ratio{job="refrain",instance="b",capacity="slots"}', values: '0.8x300'}
      - {series: 'refrain_capacity_used_ratio{job="refrain",instance="c",capacity="memory_bytes"}', values: '0.9x300'}
      # Test time starts at the Unix epoch.
      - {series: 'refrain_certificate_expiry_timestamp_seconds{job="refrain",instance="a"}', values: '1200000x300'}
      - {series: 'refrain_certificate_expiry_timestamp_seconds{job="refrain",instance="b"}', values: '1900000x300'}
      - {series: 'refrain_overrides_active{job="refrain",instance="a"}', values: '1x300'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="RefrainDiskSlow",instance="a"}', value: 1}
          - {labels: '{alertname="RefrainStalls",instance="a"}', value: 1}
          - {labels: '{alertname="RefrainClockOff",instance="b"}', value: 1}
          - {labels: '{alertname="RefrainDiskStalled",instance="c"}', value: 1}
          - {labels: '{alertname="RefrainCapacityLow",instance="c"}', value: 1}
          - {labels: '{alertname="RefrainTimeAhead"}', value: 1}
          - {labels: '{alertname="RefrainConfigDrift",instance="c"}', value: 1}
          - {labels: '{alertname="RefrainConfigRefused",instance="c"}', value: 1}
          - {labels: '{alertname="RefrainCertificateExpires",instance="a"}', value: 1}
          - {labels: '{alertname="RefrainOverrideActive"}', value: 1}

  - name: lagging node with an incomplete journal, a stalled removal and failing calls
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x300'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x300'}
      - {series: 'refrain_log_last_index{job="refrain",instance="a"}', values: '50000x300'}
      - {series: 'refrain_log_applied_index{job="refrain",instance="a"}', values: '10x300'}
      - {series: 'refrain_revision{job="refrain",instance="a"}', values: '900x300'}
      - {series: 'refrain_journal_events{job="refrain",instance="a"}', values: '100x300'}
      - {series: 'refrain_removal_pending{job="refrain",instance="a"}', values: '1x300'}
      - {series: 'refrain_calls_total{job="refrain",instance="a",code="OK"}', values: '0+90x300'}
      - {series: 'refrain_calls_total{job="refrain",instance="a",code="UNAVAILABLE"}', values: '0+10x300'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="RefrainLagging",instance="a"}', value: 1}
          - {labels: '{alertname="RefrainJournalIncomplete",instance="a"}', value: 1}
          - {labels: '{alertname="RefrainRemovalStalled",instance="a"}', value: 1}
          - {labels: '{alertname="RefrainCallsFailing",instance="a"}', value: 1}

  - name: a service ignores opt-outs
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x80'}
      - {series: 'refrain_violations{job="refrain",instance="a",kind="after_opt_out"}', values: '3x70 4x10'}
      - {series: 'refrain_violations{job="refrain",instance="a",kind="no_check"}', values: '5x80'}
    promql_expr_test:
      - expr: count by (alertname, kind) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="RefrainViolations",kind="after_opt_out"}', value: 1}

  - name: flapping preference
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x80'}
      - {series: 'refrain_anomalies{job="refrain",instance="a",kind="flapping"}', values: '2x70 3x10'}
      - {series: 'refrain_anomalies{job="refrain",instance="a",kind="burst"}', values: '1x80'}
    promql_expr_test:
      - expr: count by (alertname, kind) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="RefrainAnomalies",kind="flapping"}', value: 1}

  - name: failing, stalled and unreachable probes
    interval: 15s
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x80'}
      - {series: 'up{job="refrain-probe",instance="p"}', values: '1x80'}
      - {series: 'refrain_probe_step_ok{job="refrain-probe",instance="p",step="read"}', values: '1x10 0x70'}
      - {series: 'refrain_probe_step_ok{job="refrain-probe",instance="p",step="watch"}', values: '1x80'}
      - {series: 'refrain_probe_last_pass_age_seconds{job="refrain-probe",instance="p"}', values: '30x80'}
      - {series: 'up{job="refrain-probe",instance="q"}', values: '1x80'}
      - {series: 'refrain_probe_step_ok{job="refrain-probe",instance="q",step="read"}', values: '1x80'}
      - {series: 'refrain_probe_step_ok{job="refrain-probe",instance="q",step="members"}', values: '0x80'}
      - {series: 'refrain_probe_last_pass_age_seconds{job="refrain-probe",instance="q"}', values: '0+60x80'}
      - {series: 'up{job="refrain-probe",instance="r"}', values: '0x80'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="RefrainProbeFailed",instance="p"}', value: 1}
          - {labels: '{alertname="RefrainProbeStalled",instance="q"}', value: 1}
          - {labels: '{alertname="RefrainProbeStalled",instance="r"}', value: 1}

  - name: only the newest backup counts, on any node and at any destination
    interval: 5m
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x20'}
      - series: 'refrain_backup_age_seconds{job="refrain",instance="a",destination="/new"}'
        values: '90000+300x16 0+300x3'
      - series: 'refrain_backup_age_seconds{job="refrain",instance="a",destination="/old"}'
        values: '900000+300x20'
      - series: 'refrain_backup_age_seconds{job="refrain",instance="b",destination="/new"}'
        values: '200000+300x20'
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 60m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="RefrainBackupOverdue"}', value: 1}
      - {expr: 'count(ALERTS)', eval_time: 90m, exp_samples: []}

  - name: cluster without a backup alerts after the grace period, despite a restart
    interval: 5m
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x320'}
      - series: 'refrain_backup_destinations{job="refrain",instance="a"}'
        values: '0x100 stale _x3 0x210 1x4'
      - series: 'refrain_backup_destinations{job="refrain",instance="b"}'
        values: '0x100 stale _x3 0x215'
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 1555m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1565m
        exp_samples:
          - {labels: '{alertname="RefrainBackupMissing"}', value: 1}
      - {expr: 'count(ALERTS)', eval_time: 1590m, exp_samples: []}

  - name: no scrape targets
    interval: 15s
    input_series:
      - {series: 'up{job="other",instance="a"}', values: '1x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RefrainAbsent"}', value: 1}

  - name: lost log, replaced changes and pending upgrade
    interval: 5m
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x300'}
      - {series: 'up{job="refrain",instance="b"}', values: '1x300'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '0x300'}
      - {series: 'refrain_ready{job="refrain",instance="b"}', values: '1x300'}
      - {series: 'refrain_health{job="refrain",instance="a",reason="recovering"}', values: '1x300'}
      - {series: 'refrain_replaced_entries{job="refrain",instance="a"}', values: '0x300'}
      - {series: 'refrain_replaced_entries{job="refrain",instance="b"}', values: '3x300'}
      - {series: 'refrain_upgrade_waits{job="refrain",instance="a"}', values: '1x300'}
      - {series: 'refrain_upgrade_waits{job="refrain",instance="b"}', values: '1x300'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1500m
        exp_samples:
          - {labels: '{alertname="RefrainLogLost",instance="a"}', value: 1}
          - {labels: '{alertname="RefrainChangesReplaced",instance="b"}', value: 1}
          - {labels: '{alertname="RefrainUpgradeWaits"}', value: 1}

  - name: the deletion lists are due in ten days
    interval: 5m
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x300'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x300'}
      - {series: 'refrain_drop_due_timestamp_seconds{job="node",instance="c"}', values: '900000x300'}
      - {series: 'refrain_drop_due_timestamp_seconds{job="node",instance="d"}', values: '4000000x300'}
    promql_expr_test:
      # 900,000 s after the start of the series. Ten days is 864,000 s.
      - {expr: 'count(ALERTS)', eval_time: 590m, exp_samples: []}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 620m
        exp_samples:
          - {labels: '{alertname="RefrainDropDue",instance="c"}', value: 1}

  - name: a mistaken identifier type alerts once, for an hour after its last use
    interval: 1m
    input_series:
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x70'}
      - {series: 'refrain_ready{job="refrain",instance="b"}', values: '1x70'}
      - {series: 'refrain_ready{job="refrain",instance="c"}', values: '0x70'}
      - {series: 'refrain_identifier_mistake_age_seconds{job="refrain",instance="a",namespace="default",service="mailer",type="emial",nearest_type="email",reason="TYPE_UNKNOWN"}', values: '0+60x70'}
      - {series: 'refrain_identifier_mistake_age_seconds{job="refrain",instance="b",namespace="default",service="mailer",type="emial",nearest_type="email",reason="TYPE_UNKNOWN"}', values: '0+60x70'}
      - {series: 'refrain_identifier_mistake_age_seconds{job="refrain",instance="c",namespace="default",service="repaired",type="mail",reason="TYPE_UNKNOWN"}', values: '0+60x70'}
      - {series: 'refrain_identifier_mistake_age_seconds{job="refrain",instance="a",namespace="default",service="ads",type="device",reason="VALUE_PLACEHOLDER"}', values: '0x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: RefrainIdentifierTypeMistake
        exp_alerts:
          - exp_labels: {job: refrain, namespace: default, service: mailer, type: emial, nearest_type: email, reason: TYPE_UNKNOWN, severity: warning}
            exp_annotations:
              summary: mailer uses the unexpected identifier type emial
              description: Checks may fail or miss opt-outs. Run `refrain doctor` for the fix.
      - {eval_time: 65m, alertname: RefrainIdentifierTypeMistake, exp_alerts: []}

  - name: missing link keys and issuer keys alert, but a few invalid links do not
    interval: 1m
    input_series:
      - {series: 'up{job="refrain",instance="a"}', values: '1x60'}
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x60'}
      - {series: 'refrain_link_key_uses_total{job="refrain",instance="a",kind="link"}', values: '0+20x30 600x29'}
      - {series: 'refrain_links_rejected_total{job="refrain",instance="a",kind="link"}', values: '0+1x30 50+20x29'}
      - {series: 'refrain_issuers_unavailable{job="refrain",instance="a"}', values: '0x30 1x29'}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="RefrainLinksRejected"}', value: 1}
          - {labels: '{alertname="RefrainIssuerUnavailable"}', value: 1}
