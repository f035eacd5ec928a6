# promtool test rules services.rules.test.yaml
rule_files:
  - refrain.rules.yaml

# These tests span weeks.
evaluation_interval: 1h

tests:
  - name: busy service that stops is reported within hours and until it recovers
    interval: 1h
    input_series:
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x400'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="stopped"}', values: '0+1000x200 200000x200'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="trickle"}', values: '0+1000x200 200010+10x199'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="restarted"}', values: '0+1000x200'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="recovered"}', values: '0+1000x200 200000x9 201000+1000x190'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="halved"}', values: '0+1000x200 200500+500x199'}
    promql_expr_test:
      - expr: count by (calling_service) (ALERTS{alertname="RefrainServiceSilent",alertstate="firing"})
        eval_time: 202h
        exp_samples: []
      - expr: count by (calling_service) (ALERTS{alertname="RefrainServiceSilent",alertstate="firing"})
        eval_time: 206h
        exp_samples:
          - {labels: '{calling_service="stopped"}', value: 1}
          - {labels: '{calling_service="trickle"}', value: 1}
          - {labels: '{calling_service="restarted"}', value: 1}
          - {labels: '{calling_service="recovered"}', value: 1}
      - expr: count by (calling_service) (ALERTS{alertname="RefrainServiceSilent",alertstate="firing"})
        eval_time: 300h
        exp_samples:
          - {labels: '{calling_service="stopped"}', value: 1}
          - {labels: '{calling_service="trickle"}', value: 1}
          - {labels: '{calling_service="restarted"}', value: 1}
      - expr: count by (calling_service) (ALERTS{alertname="RefrainServiceSilent",alertstate="firing"})
        eval_time: 400h
        exp_samples:
          - {labels: '{calling_service="stopped"}', value: 1}
          - {labels: '{calling_service="trickle"}', value: 1}
          - {labels: '{calling_service="restarted"}', value: 1}

  - name: weekly job is reported only after it misses a run
    interval: 1h
    input_series:
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x400'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="weekly"}', values: '500x167 1000x232'}
    promql_expr_test:
      - expr: count by (calling_service) (ALERTS{alertname="RefrainServiceSilent",alertstate="firing"})
        eval_time: 360h
        exp_samples: []
      - expr: count by (calling_service) (ALERTS{alertname="RefrainServiceSilent",alertstate="firing"})
        eval_time: 368h
        exp_samples:
          - {labels: '{calling_service="weekly"}', value: 1}

  - name: late jobs, restarts, failovers and occasional use raise no alert
    interval: 1h
    input_series:
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x600'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="weekly"}', values: '500x20 _x147 500x20 _x167 500x20 _x127 500x20'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="reset"}', values: '0+1000x200 0+1000x399'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="moved"}', values: '0+1000x200 200000x399'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="b",calling_service="moved"}', values: '_x200 1000+1000x400'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="new"}', values: '0+1000x100 100000x499'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="once"}', values: '_x10 1000000x590'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="(unnamed)"}', values: '0+1000x200'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="refrain-probe"}', values: '0+1000x200'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="RefrainServiceSilent"}[600h])', eval_time: 600h, exp_samples: []}

  - name: service that may have overflowed after a restart raises no alert
    interval: 1h
    input_series:
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x220'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="shop"}', values: '0+1000x200'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="(other)"}', values: '0x200 1000+1000x19'}
    promql_expr_test:
      - expr: count by (calling_service) (ALERTS{alertname="RefrainServiceSilent",alertstate="firing"})
        eval_time: 210h
        exp_samples: []

  - name: cluster outage does not report every service
    interval: 1h
    input_series:
      - {series: 'refrain_ready{job="refrain",instance="a"}', values: '1x200 0x19'}
      - {series: 'refrain_service_checks_total{job="refrain",instance="a",calling_service="shop"}', values: '0+1000x200 200000x19'}
    promql_expr_test:
      - expr: count by (calling_service) (ALERTS{alertname="RefrainServiceSilent",alertstate="firing"})
        eval_time: 210h
        exp_samples: []
