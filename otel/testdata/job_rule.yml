# Cases for "promtool test rules". The test inserts the manual's rule for a daily job.
# Time begins at 0, so 86400 is the tick at 24h. A case without exp_samples expects no alert.
evaluation_interval: 1h
tests:
  - name: the job succeeds each day
    interval: 1h
    input_series:
      - series: &invoices ackafter_periodic_last_success_timestamp_seconds{job="shop", ackafter_job="invoices"}
        values: _x24 86400x23 172800x23
    promql_expr_test:
      - {eval_time: 47h, expr: &rule 'count(RULE)'}
      - {eval_time: 71h, expr: *rule}

  - name: the job fails, and its gauge vanishes at 60h
    interval: 1h
    input_series:
      - {series: *invoices, values: _x24 86400x35 stale}
    promql_expr_test:
      - {eval_time: 49h, expr: *rule}
      - {eval_time: 51h, expr: *rule, exp_samples: &firing [{labels: '{}', value: 1}]}
      - {eval_time: 61h, expr: *rule, exp_samples: *firing}
      - {eval_time: 200h, expr: *rule, exp_samples: *firing}

  - name: the gauge vanishes between two successful ticks
    interval: 1h
    input_series:
      - {series: *invoices, values: _x24 86400 stale _x22 172800}
    promql_expr_test:
      - {eval_time: 47h, expr: *rule}
      - {eval_time: 51h, expr: *rule}

  - name: only another job and another service succeed
    interval: 1h
    input_series:
      - series: ackafter_periodic_last_success_timestamp_seconds{job="shop", ackafter_job="rates"}
        values: 0+3600x48
      - series: ackafter_periodic_last_success_timestamp_seconds{job="mail", ackafter_job="invoices"}
        values: 0+3600x48
    promql_expr_test:
      - {eval_time: 48h, expr: *rule, exp_samples: *firing}
