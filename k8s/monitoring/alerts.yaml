# Prometheus rules for executors with a store, as in ../components/ha. Other programs have metrics named `process_*` and
# `rpc_*` too; `otel_scope_name` selects Switchyard's.
groups:
  - name: switchyard
    rules:
      - alert: SwitchyardNoExecutor
        expr: absent(switchyard_store_up)
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: No executor reports metrics.
          description: Nothing can be deployed, or Prometheus cannot reach the pods. An executor that cannot open its store logs why and exits.
      - alert: SwitchyardNoPlanner
        expr: absent(target_info{service_name="switchyard-planner"})
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: No planner reports metrics.
          description: Nothing can be planned, or Prometheus cannot reach the pods. Check their events and logs.
      - alert: SwitchyardSingleExecutor
        expr: count by (job) (switchyard_store_up) < 2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Only one executor of {{ $labels.job }} is running.
          description: If it fails, nobody takes over its runs. Find out why the other pods do not start.
      - alert: SwitchyardStoreDown
        expr: switchyard_store_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The store of executor {{ $labels.instance }} does not respond, or refuses writes.
          description: It refuses new runs, and callers get no events. The executor's log has the cause, such as a full disk, a read-only database or a missing standby.
      - alert: SwitchyardStoreErrors
        expr: increase(switchyard_store_errors_total[5m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Requests of executor {{ $labels.instance }} to its store keep failing.
          description: The executor's log has the errors.
      - alert: SwitchyardStoreSlow
        expr: histogram_quantile(0.99, sum by (job, le) (rate(switchyard_store_commit_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Commits of {{ $labels.job }} take {{ $value | humanizeDuration }} (99th percentile).
          description: Events are late, and runs that can roll back wait for these commits. Check the database's disk and load.
      - alert: SwitchyardAuthClusterDown
        expr: |
          sum by (job) (increase(switchyard_auth_reviews_total{result="failed"}[2m]))
          > sum by (job) (increase(switchyard_auth_reviews_total{result="answered"}[2m]))
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: The auth cluster of {{ $labels.job }} does not answer most reviews.
          description: Callers are refused with AUTH_UNAVAILABLE. Check its API server, and the credentials and rights of the service there.
      - alert: SwitchyardCertificateExpiresSoon
        expr: switchyard_tls_certificate_expiry_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: Renew the Secret switchyard-tls. The services read it without a restart.
      - alert: SwitchyardCertificateExpires
        expr: switchyard_tls_certificate_expiry_seconds - time() < 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The certificate of {{ $labels.instance }} has expired, or will within a day.
          description: No caller can connect after that, and no pod can start. Renew the Secret switchyard-tls.
      - alert: SwitchyardRunsEndedByTakeover
        expr: sum by (job) (increase(switchyard_runs_taken_over_total{result="ended"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: Runs of {{ $labels.job }} lost their executor and were not continued.
          description: Their designs may be deployed in part. Find them with ListRuns, and deploy again.
      - alert: SwitchyardWebhookFails
        expr: sum by (job) (increase(switchyard_webhook_events_total{result="failed"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A webhook of {{ $labels.job }} does not accept the events of rollouts.
          description: A rollout may wait for a person who does not know of it. The log names the webhook and the cause.
      - alert: SwitchyardAtCapacity
        expr: sum by (job, reason) (rate(switchyard_runs_refused_total{reason=~"TOO_MANY_RUNS|TOO_BUSY"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Executors of {{ $labels.job }} keep refusing runs with {{ $labels.reason }}.
          description: Add replicas, or raise --max-runs or --max-held-bytes.
      - alert: SwitchyardInternalErrors
        # INTERNAL and DATA_LOSS. A series begins with its first error, which `increase` alone would miss.
        expr: |
          sum by (job, rpc_method) (
            increase(rpc_server_call_duration_seconds_count{otel_scope_name="switchyard", rpc_grpc_status_code=~"13|15"}[15m]) > 0
            or (
              rpc_server_call_duration_seconds_count{otel_scope_name="switchyard", rpc_grpc_status_code=~"13|15"}
              unless rpc_server_call_duration_seconds_count{otel_scope_name="switchyard", rpc_grpc_status_code=~"13|15"} offset 15m
            )
          )
        labels:
          severity: warning
        annotations:
          summary: Calls of {{ $labels.rpc_method }} end with INTERNAL or DATA_LOSS.
          description: A bug, a damaged store, or a key that is missing from the key file. The log has the details.
      - alert: SwitchyardExecutorMemory
        # Three quarters of the limit in ../base/executor.yaml.
        expr: process_memory_usage_bytes{otel_scope_name="switchyard"} > 1.5 * 1024 * 1024 * 1024
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} holds {{ $value | humanize1024 }}B of memory."
          description: Raise the pod's memory limit, or lower --max-held-bytes or --max-runs.
