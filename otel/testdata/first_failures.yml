# Cases for "promtool test rules". The test replaces a panel's title by its first query, with an interval of 300 s.
tests:
  - name: 150 failures create their series at 10m
    interval: 1m
    input_series:
      - {series: &process 'ackafter_status_readable{job="shop", instance="a"}', values: 1x20}
      - {series: &requests 'ackafter_request_duration_seconds_count{job="shop", instance="a"}', values: &burst _x10 150x10}
      - {series: 'ackafter_webhook_duration_seconds_count{job="shop", instance="a"}', values: *burst}
      - {series: 'ackafter_step_duration_seconds_count{job="shop", instance="a"}', values: *burst}
      - {series: 'ackafter_messages_total{job="shop", instance="a", ackafter_subscriber="billing"}', values: *burst}
    promql_expr_test:
      - {eval_time: 10m, expr: <Requests>, exp_samples: &half [{labels: '{job="shop"}', value: 0.5}]}
      - {eval_time: 14m, expr: <Requests>, exp_samples: *half}
      - {eval_time: 16m, expr: <Requests>, exp_samples: &zero [{labels: '{job="shop"}', value: 0}]}
      - {eval_time: 12m, expr: <Webhooks received>, exp_samples: *half}
      - {eval_time: 12m, expr: <Steps>, exp_samples: *half}
      - {eval_time: 12m, expr: <Messages>, exp_samples: [{labels: '{job="shop", ackafter_subscriber="billing"}', value: 0.5}]}

  - name: the first calls take between 20 and 30 s
    interval: 1m
    input_series:
      - {series: *process, values: 1x20}
      - {series: 'ackafter_step_duration_seconds_bucket{job="shop", instance="a", le="20"}', values: &none _x10 0x10}
      - {series: 'ackafter_step_duration_seconds_bucket{job="shop", instance="a", le="30"}', values: *burst}
      - {series: 'ackafter_step_duration_seconds_bucket{job="shop", instance="a", le="+Inf"}', values: *burst}
      - {series: 'messaging_process_duration_seconds_bucket{job="shop", instance="a", ackafter_subscriber="billing", le="20"}', values: *none}
      - {series: 'messaging_process_duration_seconds_bucket{job="shop", instance="a", ackafter_subscriber="billing", le="30"}', values: *burst}
      - {series: 'messaging_process_duration_seconds_bucket{job="shop", instance="a", ackafter_subscriber="billing", le="+Inf"}', values: *burst}
    promql_expr_test:
      - {eval_time: 12m, expr: <Duration of steps>, exp_samples: [{labels: '{job="shop"}', value: 25}]}
      - {eval_time: 12m, expr: <Duration of handler and commit>, exp_samples: [{labels: '{job="shop", ackafter_subscriber="billing"}', value: 25}]}

  - name: the types of a Mux are separate
    interval: 1m
    input_series:
      - {series: *process, values: 1x20}
      - {series: 'messaging_process_duration_seconds_count{job="shop", instance="a", ackafter_subscriber="billing"}', values: *burst}
      - {series: 'messaging_process_duration_seconds_count{job="shop", instance="a", ackafter_subscriber="billing", ackafter_message_type="paid"}', values: *burst}
      - {series: 'messaging_process_duration_seconds_bucket{job="shop", instance="a", ackafter_subscriber="billing", ackafter_message_type="paid", le="20"}', values: *none}
      - {series: 'messaging_process_duration_seconds_bucket{job="shop", instance="a", ackafter_subscriber="billing", ackafter_message_type="paid", le="120"}', values: *burst}
      - {series: 'messaging_process_duration_seconds_bucket{job="shop", instance="a", ackafter_subscriber="billing", ackafter_message_type="paid", le="+Inf"}', values: *burst}
    promql_expr_test:
      - {eval_time: 12m, expr: <Handlers by type>, exp_samples: [{labels: &paid '{job="shop", ackafter_subscriber="billing", ackafter_message_type="paid"}', value: 0.5}]}
      - {eval_time: 12m, expr: <Duration by type>, exp_samples: [{labels: *paid, value: 119}]}

  - name: old counts are not new after scrapes have failed
    interval: 1m
    input_series:
      - {series: *process, values: 1x4 stale _x4 1x10}
      - {series: *requests, values: 9000x4 stale _x4 9000x10}
    promql_expr_test:
      - {eval_time: 12m, expr: <Requests>, exp_samples: *zero}
