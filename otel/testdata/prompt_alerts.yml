# Cases for "promtool test rules". The test inserts the path of alerts.yml. Each incident begins at 30s.
rule_files: [RULES]
evaluation_interval: 10s
tests:
  - name: findings fire at once
    interval: 10s
    input_series:
      - {series: 'ackafter_problem{job="shop", ackafter_level="critical"}', values: _x3 1}
      - {series: 'ackafter_problem{job="shop", ackafter_level="warning"}', values: _x3 1}
    promql_expr_test:
      - {eval_time: 20s, expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})'}
      - eval_time: 30s
        expr: *firing
        exp_samples:
          - {labels: '{alertname="AckafterCritical"}', value: 1}
          - {labels: '{alertname="AckafterWarning"}', value: 1}

  - name: the death of the only process fires within half a minute
    interval: 10s
    input_series:
      - {series: 'ackafter_status_readable{job="shop"}', values: 1 1 1 stale}
    promql_expr_test:
      - {eval_time: 30s, expr: *firing}
      - {eval_time: 60s, expr: *firing, exp_samples: [{labels: '{alertname="AckafterServiceDown"}', value: 1}]}
