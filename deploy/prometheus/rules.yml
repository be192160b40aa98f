# Alerts for Prometheus: rule_files in its configuration names this file. What each metric means: docs/reference/metrics.md.
groups:
  - name: shardwright
    rules:
      - alert: ShardwrightProxyDown
        expr: up{job="shardwright"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Proxy {{ $labels.instance }} does not answer"
          description: "Its clients have to go to another proxy. Look at its log, and start it again."
      - alert: ShardwrightShardDown
        expr: shardwright_shard_up == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Shard {{ $labels.shard }} does not answer proxy {{ $labels.instance }}"
          description: "Statements that need it fail. `shardctl inspect` has the reason."
      - alert: ShardwrightTransactionsPartlyCommitted
        expr: increase(shardwright_multi_shard_transactions_total{outcome="partially_committed"}[10m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "A transaction committed on some of its shards alone"
          description: "This happens in mode best_effort. The log of proxy {{ $labels.instance }} names it; what is missing has to be repaired by hand."
      - alert: ShardwrightTransactionsInDoubt
        expr: shardwright_prepared_branches_oldest_ms > 5000
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "A transaction over several shards has waited for its end for {{ $value }} ms"
          description: "The shard that decides is away. Rows stay locked until it is back."
      - alert: ShardwrightTransactionsBlocked
        expr: shardwright_blocked_branches > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} branches of aborted transactions cannot be undone"
          description: "Something is in the way of their undo. `shardctl txn list` says what, `shardctl txn resolve` decides."
      - alert: ShardwrightManyErrors
        expr: |
          sum by (instance) (rate(shardwright_statement_errors_total[5m]))
            / sum by (instance) (rate(shardwright_statement_duration_seconds_count[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the statements at {{ $labels.instance }} fail"
          description: "The dashboard (Slow SQL, sorted by errors) says which."
      - alert: ShardwrightManySlowStatements
        expr: sum by (instance) (rate(shardwright_slow_statements_total[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} slow statements a second at {{ $labels.instance }}"
          description: "The dashboard (Slow SQL) says which, on which shards, and what to do."
      - alert: ShardwrightWaitingForConnections
        expr: shardwright_pool_waiting > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Statements wait for connections to shard {{ $labels.shard }}"
          description: "Long transactions hold them, or the server's max_connections is too low."
      - alert: ShardwrightJobStuck
        expr: shardwright_jobs > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A job has been on its way for an hour"
          description: "SHOW DDL JOBS names it. The same statement again resumes it."
      - alert: ShardwrightSchemaDrift
        expr: shardwright_schema_drift > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Tables on the shards are not what the catalog says"
          description: "`shardctl inspect` names them."
      - alert: ShardwrightBackgroundTaskFailing
        expr: increase(shardwright_task_restarts_total[10m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "Background task {{ $labels.task }} panicked and was restarted"
          description: "Report the proxy's log as a bug."
      - alert: ShardwrightRecoveryStalled
        expr: time() - shardwright_task_last_success_timestamp_seconds{task="transaction_recovery"} > 60
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Transaction recovery has not scanned all shards for two minutes"
          description: "In-doubt transactions keep their locks. Check SHOW SHARDS and the proxy's log."
