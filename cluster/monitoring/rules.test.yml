# promtool test rules rules.test.yml
# Only the job `bad` must alert.
rule_files: [rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'catena_requests_total{job="good", status="200"}', values: 0+100x70}
      - {series: 'catena_requests_total{job="good", status="503"}', values: 0+0x70}
      - {series: 'catena_request_seconds_count{job="good"}', values: 0+100x70}
      - {series: 'catena_request_seconds_bucket{job="good", le="0.256"}', values: 0+100x70}
      - {series: 'catena_requests_total{job="bad", status="200"}', values: 0+100x70}
      - {series: 'catena_requests_total{job="bad", status="503"}', values: 0+5x70}
      - {series: 'catena_request_seconds_count{job="bad"}', values: 0+100x70}
      - {series: 'catena_request_seconds_bucket{job="bad", le="0.256"}', values: 0+50x70}
      - {series: 'catena_requests_total{job="idle", status="503"}', values: 0+0x65 1+0x5}
    alert_rule_test:
      - alertname: CatenaErrors
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: critical}
            exp_annotations: {summary: Too many requests fail}
      - alertname: CatenaLatency
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: critical}
            exp_annotations: {summary: Too many requests are slow}
  - interval: 1m
    input_series:
      - {series: 'catena_store_size_bytes{job="good"}', values: 700+0x70}
      - {series: 'catena_store_quota_bytes{job="good"}', values: 1000+0x70}
      - {series: 'catena_queue_size_bytes{job="good"}', values: 700+0x70}
      - {series: 'catena_queue_budget_bytes{job="good"}', values: 1000+0x70}
      - {series: 'catena_outbox_messages{job="good"}', values: 700+0x70}
      - {series: 'catena_outbox_messages_max{job="good"}', values: 1000+0x70}
      - {series: 'catena_disk_free_bytes{job="good"}', values: 300+0x70}
      - {series: 'catena_disk_size_bytes{job="good"}', values: 1000+0x70}
      - {series: 'catena_queue_lag{job="good"}', values: 900-10x70}
      - {series: 'catena_certificate_expiry_timestamp_seconds{job="good"}', values: 9000000+0x70}
      - {series: 'catena_server_client_certificate_expiry_timestamp_seconds{job="good", client="a", instance="1"}', values: 9000+0x70}
      - {series: 'catena_server_client_certificate_expiry_timestamp_seconds{job="good", client="a", instance="2"}', values: 9000000+0x70}
      - {series: 'catena_server_client_certificate_expiry_timestamp_seconds{job="bad", client="a"}', values: 9000+0x70}
      - {series: 'catena_server_healed_timestamp_seconds{job="good"}', values: 1+0x70}
      - {series: 'catena_server_healed_timestamp_seconds{job="bad"}', values: 3000+0x70}
      - {series: 'catena_server_stalled_seconds{job="good"}', values: 0+0x70}
      - {series: 'catena_server_stalled_seconds{job="bad"}', values: 60+0x70}
      - {series: 'catena_server_sync_age_seconds{job="good"}', values: 0+0x70}
      - {series: 'catena_server_sync_age_seconds{job="bad"}', values: 60+0x70}
      - {series: 'catena_server_rollback_age_seconds{job="good"}', values: -1+0x70}
      - {series: 'catena_server_rollback_age_seconds{job="bad"}', values: 60+0x70}
      - {series: 'catena_server_hashes_differ{job="good"}', values: 0+0x70}
      - {series: 'catena_server_hashes_differ{job="bad"}', values: 1+0x70}
      - {series: 'catena_acme_overdue{job="good"}', values: 0+0x70}
      - {series: 'catena_acme_overdue{job="bad"}', values: 1+0x70}
      - {series: 'catena_server_defrag_failing{job="good"}', values: 0+0x70}
      - {series: 'catena_server_defrag_failing{job="bad"}', values: 1+0x70}
      - {series: 'catena_store_size_bytes{job="bad"}', values: 100+10x70}
      - {series: 'catena_store_quota_bytes{job="bad"}', values: 1000+0x70}
      - {series: 'catena_queue_size_bytes{job="bad"}', values: 100+10x70}
      - {series: 'catena_queue_budget_bytes{job="bad"}', values: 1000+0x70}
      - {series: 'catena_outbox_messages{job="bad"}', values: 100+10x70}
      - {series: 'catena_outbox_messages_max{job="bad"}', values: 1000+0x70}
      - {series: 'catena_disk_free_bytes{job="bad"}', values: 900-10x70}
      - {series: 'catena_disk_size_bytes{job="bad"}', values: 1000+0x70}
      - {series: 'catena_queue_lag{job="bad"}', values: 100+10x70}
      - {series: 'catena_certificate_expiry_timestamp_seconds{job="bad"}', values: 900000+0x70}
    alert_rule_test:
      - alertname: CatenaStoreQuota
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: The store will reach its quota}
      - alertname: CatenaDefragmentation
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: A member cannot defragment its database}
      - alertname: CatenaQueueBudget
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: The queue will reach its budget}
      - alertname: CatenaOutbox
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: An outbox will reach its limit}
      - alertname: CatenaDisk
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: A disk will be full}
      - alertname: CatenaLag
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: A consumer falls behind}
      - alertname: CatenaClientCertificate
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, client: a, severity: warning}
            exp_annotations: {summary: The certificate of a client of the store expires within 14 days}
      - alertname: CatenaHealed
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: "A member has replaced its lost or damaged data: check its disk"}
      - alertname: CatenaStalled
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: critical}
            exp_annotations: {summary: A member applies no writes although some wait}
      - alertname: CatenaMemberDisk
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: The disk of a member hangs or is slow}
      - alertname: CatenaRollback
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: A member has returned with an earlier state of its disk}
      - alertname: CatenaHashes
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: critical}
            exp_annotations: {summary: The members have different keys}
      - alertname: CatenaAcme
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: "A gateway cannot get or renew a certificate"}
      - alertname: CatenaCertificate
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: bad, severity: warning}
            exp_annotations: {summary: A certificate expires within 14 days}
