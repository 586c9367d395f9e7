# For `promtool test rules`. In each test, alerts fire for the instance "bad" and not for "good".
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: errors of each protocol count, and preparing again does not
    interval: 1m
    input_series:
      - series: 'nodedb_requests_total{instance="bad",protocol="cql",operation="write"}'
        values: 0+60000x20
      - series: 'nodedb_requests_total{instance="bad",protocol="postgres",operation="write"}'
        values: 0+600x20
      - series: 'nodedb_request_errors_total{instance="bad",protocol="postgres",kind="invalid"}'
        values: 0+60x20
      - series: 'nodedb_requests_total{instance="bad",protocol="http",operation="write"}'
        values: 0+600x20
      - series: 'nodedb_request_errors_total{instance="bad",protocol="http",kind="timeout"}'
        values: 0+12x20
      - series: 'nodedb_requests_total{instance="good",protocol="cql",operation="write"}'
        values: 0+600x20
      - series: 'nodedb_request_errors_total{instance="good",protocol="cql",kind="unprepared"}'
        values: 0+300x20
      - series: 'nodedb_request_errors_total{instance="good",protocol="cql",kind="invalid"}'
        values: 0+12x20
    promql_expr_test:
      - expr: count by (alertname, instance, protocol) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NodedbErrors",instance="bad",protocol="postgres"}', value: 1}
          - {labels: '{alertname="NodedbRequestsFail",instance="bad",protocol="http"}', value: 1}
  - name: overload
    interval: 1m
    input_series:
      - series: 'nodedb_request_errors_total{instance="bad",protocol="http",kind="overloaded"}'
        values: 0+1x20
      - series: 'nodedb_request_errors_total{instance="good",protocol="http",kind="overloaded"}'
        values: 5x20
    promql_expr_test:
      - expr: count by (alertname, instance, protocol) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NodedbOverloaded",instance="bad"}', value: 1}
  - name: latency
    interval: 1m
    input_series:
      - series: 'nodedb_request_duration_seconds_bucket{instance="bad",protocol="cql",operation="read",le="0.5"}'
        values: 0+95x20
      - series: 'nodedb_request_duration_seconds_bucket{instance="bad",protocol="cql",operation="read",le="1"}'
        values: 0+100x20
      - series: 'nodedb_request_duration_seconds_bucket{instance="bad",protocol="cql",operation="read",le="+Inf"}'
        values: 0+100x20
      - series: 'nodedb_request_duration_seconds_bucket{instance="good",protocol="cql",operation="read",le="0.5"}'
        values: 0+100x20
      - series: 'nodedb_request_duration_seconds_bucket{instance="good",protocol="cql",operation="read",le="+Inf"}'
        values: 0+100x20
      - series: 'nodedb_request_duration_seconds_bucket{instance="good",protocol="cql",operation="sql",le="5"}'
        values: 0+100x20
      - series: 'nodedb_request_duration_seconds_bucket{instance="good",protocol="cql",operation="sql",le="+Inf"}'
        values: 0+100x20
    promql_expr_test:
      - expr: count by (alertname, instance, protocol) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NodedbHighLatency",instance="bad",protocol="cql"}', value: 1}
  - name: background work
    interval: 1m
    input_series:
      - series: 'nodedb_repair_age_seconds{instance="bad"}'
        values: 180000x70
      - series: 'nodedb_repair_age_seconds{instance="good"}'
        values: 90000x70
      - series: 'nodedb_repair_target_seconds{instance="bad"}'
        values: 86400x70
      - series: 'nodedb_repair_target_seconds{instance="good"}'
        values: 86400x70
      - series: 'nodedb_backup_age_seconds{instance="bad"}'
        values: 130000x70
      - series: 'nodedb_backup_age_seconds{instance="skipped",job="another"}'
        values: 130000x70
      - series: 'nodedb_backup_age_seconds{instance="good",job="another"}'
        values: 90000x70
      - series: 'nodedb_certificate_expires_soon{instance="bad",certificate="node"}'
        values: 1x70
      - series: 'nodedb_certificate_expires_soon{instance="good",certificate="node"}'
        values: 0x70
      - series: 'nodedb_certificate_refused{instance="bad"}'
        values: 1x70
      - series: 'nodedb_certificate_refused{instance="good"}'
        values: 0x70
      - series: 'nodedb_storage_compaction_debt_bytes{instance="bad"}'
        values: 20000000000x70
      - series: 'nodedb_storage_compaction_debt_bytes{instance="good"}'
        values: 1000000000x70
      - series: 'nodedb_stream_pending_ranges{instance="bad"}'
        values: 5x70
      - series: 'nodedb_stream_pending_ranges{instance="good"}'
        values: 5x70
      - series: 'nodedb_stream_received_bytes_total{instance="bad"}'
        values: 9x70
      - series: 'nodedb_stream_received_bytes_total{instance="good"}'
        values: 9+9x70
      - series: 'nodedb_members_down{instance="bad"}'
        values: 1x70
      - series: 'nodedb_members_down{instance="good"}'
        values: 0x70
    promql_expr_test:
      - expr: count by (alertname, instance, protocol) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="NodedbRepairOverdue",instance="bad"}', value: 1}
          - {labels: '{alertname="NodedbBackupOverdue",instance="bad"}', value: 1}
          - {labels: '{alertname="NodedbCertificateExpires",instance="bad"}', value: 1}
          - {labels: '{alertname="NodedbCertificateRefused",instance="bad"}', value: 1}
          - {labels: '{alertname="NodedbCompactionBehind",instance="bad"}', value: 1}
          - {labels: '{alertname="NodedbStreamingStalled",instance="bad"}', value: 1}
          - {labels: '{alertname="NodedbMemberDown",instance="bad"}', value: 1}
