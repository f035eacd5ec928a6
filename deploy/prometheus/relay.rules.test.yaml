# promtool test rules relay.rules.test.yaml
rule_files:
  - refrain.rules.yaml

evaluation_interval: 5m

tests:
  - name: stopped, stalled and displaced relays alert, but a healthy standby does not
    interval: 1m
    input_series:
      - {series: 'up{job="refrain-relay",instance="stopped"}', values: '0x60'}
      - {series: 'refrain_relay_held{job="refrain-relay",instance="stalled"}', values: '1x60'}
      - {series: 'refrain_relay_lag_messages{job="refrain-relay",instance="stalled"}', values: '5000+100x60'}
      - {series: 'refrain_relay_held{job="refrain-relay",instance="active"}', values: '0x59 1'}
      - {series: 'refrain_relay_standby{job="refrain-relay",instance="active",consumer="clicks"}', values: '0x60'}
      - {series: 'refrain_relay_standby{job="refrain-relay",instance="spare",consumer="clicks"}', values: '1x60'}
      - {series: 'refrain_relay_standby{job="refrain-relay",instance="a",consumer="orders"}', values: '1x60'}
      - {series: 'refrain_relay_standby{job="refrain-relay",instance="b",consumer="orders"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="RefrainRelayDown",instance="stopped"}', value: 1}
          - {labels: '{alertname="RefrainRelayStalled",instance="stalled"}', value: 1}
          - {labels: '{alertname="RefrainRelayAllStandby",consumer="orders"}', value: 1}

  - name: lag alerts only if it is high and not shrinking
    interval: 1m
    input_series:
      - {series: 'refrain_relay_lag_messages{job="refrain-relay",instance="growing"}', values: '2000+100x40'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="growing",outcome="passed"}', values: '0+100x40'}
      - {series: 'refrain_relay_lag_messages{job="refrain-relay",instance="flat"}', values: '5000x40'}
      - {series: 'refrain_relay_lag_messages{job="refrain-relay",instance="small"}', values: '500x40'}
      - {series: 'refrain_relay_lag_messages{job="refrain-relay",instance="draining"}', values: '0x10 90000-100x30'}
      - {series: 'refrain_relay_lag_messages{job="refrain-relay",instance="busy"}', values: '5000x40'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="busy",outcome="passed"}', values: '0+900000x40'}
    promql_expr_test:
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RefrainRelayLagging",instance="growing"}', value: 1}
          - {labels: '{alertname="RefrainRelayLagging",instance="flat"}', value: 1}

  - name: unmatched selector alerts until it matches or is removed
    interval: 1m
    input_series:
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="renamed",selector="key"}', values: '0+50x10 500x29 550+50x20'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="renamed",selector="key"}', values: '0x10 50+50x29 1500x20'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="removed",selector="key"}', values: '0x40 stale'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="removed",selector="key"}', values: '0+50x40 stale'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="before-scrape",selector="key"}', values: '0x60'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="before-scrape",selector="key"}', values: '40x60'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="optional",selector="key"}', values: '0+1x60'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="optional",selector="key"}', values: '0+500x60'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="restarted",selector="key"}', values: '900+5x20 0x40'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="restarted",selector="key"}', values: '50+1x20 0x40'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="standby",selector="key"}', values: '0x60'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="standby",selector="key"}', values: '40x60'}
      - {series: 'refrain_relay_standby{job="refrain-relay",instance="standby",consumer="clicks"}', values: '1x60'}
      - {series: 'refrain_relay_standby{job="refrain-relay",instance="optional",consumer="clicks"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="renamed"}', value: 1}
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="removed"}', value: 1}
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="before-scrape"}', value: 1}
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="before-scrape"}', value: 1}

  - name: unmatched selector alerts on quiet topics, but not on idle ones
    interval: 5m
    input_series:
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="minutes",selector="key"}', values: '8 9x900'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="minutes",selector="key"}', values: '0+1x900'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="hours",selector="key"}', values: '8 9x900'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="hours",selector="key"}', values: '0x47 1x47 2x47 3x47 4x47 5x47 6x620'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="daily",selector="key"}', values: '9x900'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="daily",selector="key"}', values: '0x287 1x287 2x287 3x40'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="idle",selector="key"}', values: '0x900'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="idle",selector="key"}', values: '0x900'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="one-stray",selector="key"}', values: '9x900'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="one-stray",selector="key"}', values: '20x9 21x890'}
    promql_expr_test:
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="minutes"}', value: 1}
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 25h
        exp_samples:
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="minutes"}', value: 1}
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="hours"}', value: 1}
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 73h
        exp_samples:
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="minutes"}', value: 1}
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="hours"}', value: 1}
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="daily"}', value: 1}

  - name: undeliverable messages and many unreadable ones alert for an hour
    interval: 1m
    input_series:
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="once",outcome="undeliverable"}', values: '0x9 1x90'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="before-scrape",outcome="undeliverable"}', values: '1x100'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="many",outcome="passed"}', values: '0+80x100'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="many",outcome="unreadable"}', values: '0+20x30 600x70'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="few",outcome="passed"}', values: '0+99x100'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="few",outcome="unreadable"}', values: '0+1x100'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="few",outcome="undeliverable"}', values: '0x100'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="one-stray",outcome="unreadable"}', values: '0x5 1x95'}
      - {series: 'refrain_relay_messages_total{job="refrain-relay",instance="selector",outcome="unreadable"}', values: '0+20x100'}
      - {series: 'refrain_relay_selector_matches_total{job="refrain-relay",instance="selector",selector="key"}', values: '0x100'}
      - {series: 'refrain_relay_selector_misses_total{job="refrain-relay",instance="selector",selector="key"}', values: '0+20x100'}
    promql_expr_test:
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RefrainRelayUndeliverable",instance="once"}', value: 1}
          - {labels: '{alertname="RefrainRelayUndeliverable",instance="before-scrape"}', value: 1}
          - {labels: '{alertname="RefrainRelayUnreadable",instance="many"}', value: 1}
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="selector"}', value: 1}
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 100m
        exp_samples:
          - {labels: '{alertname="RefrainRelaySelectorUnmatched",instance="selector"}', value: 1}

  - name: a gap alerts for an hour, and failed commits only if they persist
    interval: 1m
    input_series:
      - {series: 'refrain_relay_offset_errors_total{job="refrain-relay",instance="running",kind="gap"}', values: '0x69 1x80'}
      - {series: 'refrain_relay_offset_errors_total{job="refrain-relay",instance="new",kind="gap"}', values: '_x70 1x80'}
      - {series: 'refrain_relay_offset_errors_total{job="refrain-relay",instance="restarted",kind="gap"}', values: '1x67 stale _ 1x80'}
      - {series: 'up{job="refrain-relay",instance="restarted"}', values: '1x67 0 0 1x80'}
      - {series: 'refrain_relay_offset_errors_total{job="refrain-relay",instance="rejected",kind="commit"}', values: '0+120x90 10800x60'}
      - {series: 'refrain_relay_offset_errors_total{job="refrain-relay",instance="rebalanced",kind="commit"}', values: '0x84 2x65'}
    promql_expr_test:
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="RefrainRelayMessagesLost",instance="running"}', value: 1}
          - {labels: '{alertname="RefrainRelayMessagesLost",instance="new"}', value: 1}
          - {labels: '{alertname="RefrainRelayMessagesLost",instance="restarted"}', value: 1}
          - {labels: '{alertname="RefrainRelayCommitsFailing",instance="rejected"}', value: 1}
      - expr: count by (alertname, instance, consumer) (ALERTS{alertstate="firing",alertname!="RefrainAbsent"})
        eval_time: 145m
        exp_samples: []
