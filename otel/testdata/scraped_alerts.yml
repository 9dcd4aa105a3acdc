# Cases for "promtool test rules". The test inserts the path of alerts.yml, the scrape interval, and numbers
# of scrapes: <10m> is the number in ten minutes. A case without exp_samples expects no alert.
rule_files: [RULES]
evaluation_interval: INTERVAL
tests:
  - name: the database is unavailable from 10m to 20m
    interval: INTERVAL
    input_series:
      - {series: &readable 'ackafter_status_readable{job="shop"}', values: 1x<10m> 0x<10m> 1x<10m>}
    promql_expr_test:
      - eval_time: 13m
        expr: &firing 'group by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples: &unreadable [{labels: '{alertname="AckafterTablesUnreadable"}', value: 1}]
      - {eval_time: 20m, expr: *firing, exp_samples: *unreadable}
      - {eval_time: 23m, expr: *firing}

  - name: an outage lasts for 35 s
    interval: INTERVAL
    input_series:
      - {series: *readable, values: 1x<10m> 0x<35s> 1x<10m>}
    promql_expr_test:
      - {eval_time: 20m, expr: &ever 'group(count_over_time(ALERTS{alertstate="firing"}[1d]))'}

  - name: an hourly webhook is rejected from 1h, and accepted again at 7h
    interval: INTERVAL
    input_series:
      - series: &accepted 'ackafter_webhook_duration_seconds_count{job="shop", ackafter_source="bank", ackafter_outcome="200"}'
        values: 8x<30m> 9x<6h30m> 10x<1h>
      - series: &rejected 'ackafter_webhook_duration_seconds_count{job="shop", ackafter_source="bank", ackafter_outcome="401"}'
        values: &hourly _x<1h> 1x<1h> 2x<1h> 3x<1h> 4x<1h> 5x<1h> 6x<2h>
    promql_expr_test:
      - eval_time: 6h
        expr: *firing
        exp_samples: &webhooks [{labels: '{alertname="AckafterWebhooksRejected"}', value: 1}]
      - {eval_time: 7h, expr: *firing, exp_samples: *webhooks}
      - {eval_time: 7h5m, expr: *firing}

  - name: no webhook is accepted, until the first one creates its series at 7h
    interval: INTERVAL
    input_series:
      - {series: *accepted, values: _x<7h> 1x<1h>}
      - {series: *rejected, values: *hourly}
    promql_expr_test:
      - {eval_time: 5h, expr: *firing, exp_samples: *webhooks}
      - {eval_time: 7h5m, expr: *firing}

  - name: a crawler sends GET requests to a quiet source
    interval: INTERVAL
    input_series:
      - {series: 'ackafter_webhook_duration_seconds_count{job="shop", ackafter_source="bank", ackafter_outcome="405"}', values: *hourly}
    promql_expr_test:
      - {eval_time: 7h, expr: *ever}

  - name: unsigned requests arrive between accepted webhooks
    interval: INTERVAL
    input_series:
      - {series: *accepted, values: 8x<2h> 9x<2h> 10x<2h> 11x<2h>}
      - {series: *rejected, values: *hourly}
    promql_expr_test:
      - {eval_time: 7h, expr: *ever}

  - name: a scanner sends a burst of unsigned requests to a quiet source
    interval: INTERVAL
    input_series:
      - {series: *accepted, values: 8x<7h>}
      - {series: *rejected, values: 1x<5h30m> 9x<1m> 20x<2h>}
    promql_expr_test:
      - {eval_time: 7h, expr: *ever}

  - name: a process with the right secret accepts two webhooks at 7h, and is replaced
    interval: INTERVAL
    input_series:
      - {series: *accepted, values: _x<7h> 2x<10m> stale}
      - {series: *rejected, values: *hourly}
    promql_expr_test:
      - {eval_time: 6h, expr: *firing, exp_samples: *webhooks}
      - {eval_time: 7h5m, expr: *firing}
      - {eval_time: 7h40m, expr: *firing}

  - name: a scrape has failed five hours before a source's alert
    interval: INTERVAL
    input_series:
      - {series: *accepted, values: 8x<1h> stale 8x<6h>}
      - {series: *rejected, values: *hourly}
    promql_expr_test:
      - {eval_time: 6h5m, expr: *firing, exp_samples: *webhooks}
