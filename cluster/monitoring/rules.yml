# Alerts for Catena's services, by the label `job`: see docs/operations/monitoring.md.
# The objectives are 99.9 % without a server error, and 99 % within 256 ms, a bound of the histogram.
groups:
  - name: catena-objectives
    rules:
      - record: job:request_errors:ratio_rate5m
        expr: sum by (job) (rate(catena_requests_total{status=~"5.."}[5m])) / sum by (job) (rate(catena_requests_total[5m]))
      - record: job:request_slow:ratio_rate5m
        expr: 1 - sum by (job) (rate(catena_request_seconds_bucket{le="0.256"}[5m])) / sum by (job) (rate(catena_request_seconds_count[5m]))
      - record: job:request_errors:ratio_rate30m
        expr: sum by (job) (rate(catena_requests_total{status=~"5.."}[30m])) / sum by (job) (rate(catena_requests_total[30m]))
      - record: job:request_slow:ratio_rate30m
        expr: 1 - sum by (job) (rate(catena_request_seconds_bucket{le="0.256"}[30m])) / sum by (job) (rate(catena_request_seconds_count[30m]))
      - record: job:request_errors:ratio_rate1h
        expr: sum by (job) (rate(catena_requests_total{status=~"5.."}[1h])) / sum by (job) (rate(catena_requests_total[1h]))
      - record: job:request_slow:ratio_rate1h
        expr: 1 - sum by (job) (rate(catena_request_seconds_bucket{le="0.256"}[1h])) / sum by (job) (rate(catena_request_seconds_count[1h]))
      - record: job:request_errors:ratio_rate6h
        expr: sum by (job) (rate(catena_requests_total{status=~"5.."}[6h])) / sum by (job) (rate(catena_requests_total[6h]))
      - record: job:request_slow:ratio_rate6h
        expr: 1 - sum by (job) (rate(catena_request_seconds_bucket{le="0.256"}[6h])) / sum by (job) (rate(catena_request_seconds_count[6h]))
      - alert: CatenaErrors
        expr: >-
          ((job:request_errors:ratio_rate1h > 14.4 * 0.001 and job:request_errors:ratio_rate5m > 14.4 * 0.001)
          or (job:request_errors:ratio_rate6h > 6 * 0.001 and job:request_errors:ratio_rate30m > 6 * 0.001))
          and job:request_errors:ratio_rate30m * sum by (job) (increase(catena_requests_total[30m])) >= 5
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Too many requests fail"}
      - alert: CatenaLatency
        expr: >-
          ((job:request_slow:ratio_rate1h > 14.4 * 0.01 and job:request_slow:ratio_rate5m > 14.4 * 0.01)
          or (job:request_slow:ratio_rate6h > 6 * 0.01 and job:request_slow:ratio_rate30m > 6 * 0.01))
          and job:request_slow:ratio_rate30m * sum by (job) (increase(catena_requests_total[30m])) >= 5
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Too many requests are slow"}
  - name: catena-limits
    rules:
      - alert: CatenaStoreQuota
        expr: >-
          predict_linear(catena_store_size_bytes[1h], 6 * 3600) > 0.98 * catena_store_quota_bytes
          and catena_store_size_bytes > 0.6 * catena_store_quota_bytes
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The store will reach its quota"}
      - alert: CatenaDefragmentation
        expr: catena_server_defrag_failing > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "A member cannot defragment its database"}
      - alert: CatenaQueueBudget
        expr: >-
          predict_linear(catena_queue_size_bytes[1h], 6 * 3600) > 0.98 * catena_queue_budget_bytes
          and catena_queue_size_bytes > 0.6 * catena_queue_budget_bytes
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The queue will reach its budget"}
      - alert: CatenaOutbox
        expr: >-
          predict_linear(catena_outbox_messages[1h], 6 * 3600) > 0.98 * catena_outbox_messages_max
          and catena_outbox_messages > 0.6 * catena_outbox_messages_max
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "An outbox will reach its limit"}
      - alert: CatenaDisk
        expr: >-
          predict_linear(catena_disk_free_bytes[1h], 6 * 3600) < 0.02 * catena_disk_size_bytes
          and catena_disk_free_bytes < 0.4 * catena_disk_size_bytes
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A disk will be full"}
      - alert: CatenaLag
        expr: >-
          deriv(catena_queue_lag[10m]) > 0 and min_over_time(catena_queue_lag[10m]) > 100
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A consumer falls behind"}
      - alert: CatenaCertificate
        expr: >-
          catena_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "A certificate expires within 14 days"}
      - alert: CatenaClientCertificate
        expr: >-
          max by (job, client) (catena_server_client_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "The certificate of a client of the store expires within 14 days"}
      - alert: CatenaHealed
        expr: >-
          time() - catena_server_healed_timestamp_seconds < 3600
        labels: {severity: warning}
        annotations: {summary: "A member has replaced its lost or damaged data: check its disk"}
      - alert: CatenaStalled
        expr: catena_server_stalled_seconds > 20
        labels: {severity: critical}
        annotations: {summary: "A member applies no writes although some wait"}
      - alert: CatenaMemberDisk
        expr: catena_server_sync_age_seconds > 20 or min_over_time(catena_server_disk_slow[1m]) == 1
        labels: {severity: warning}
        annotations: {summary: "The disk of a member hangs or is slow"}
      - alert: CatenaRollback
        expr: catena_server_rollback_age_seconds >= 0 < 3600
        labels: {severity: warning}
        annotations: {summary: "A member has returned with an earlier state of its disk"}
      - alert: CatenaHashes
        expr: min_over_time(catena_server_hashes_differ[3m]) == 1
        labels: {severity: critical}
        annotations: {summary: "The members have different keys"}
      - alert: CatenaAcme
        expr: >-
          catena_acme_overdue == 1
        labels: {severity: warning}
        annotations: {summary: "A gateway cannot get or renew a certificate"}
