groups:
  - name: replication
    rules:
      - alert: ReplicationLagHigh
        expr: prkdb_replication_lag_seconds > 10
        for: 5m
        annotations:
          summary: "Replication lag is high"

      - alert: ReplicationDisconnected
        expr: prkdb_replication_follower_connected == 0
        for: 2m
        annotations:
          summary: "Follower disconnected from leader"

      - alert: ReplicationErrorRate
        expr: rate(prkdb_replication_sync_errors_total[5m]) > 0.1
        for: 5m
        annotations:
          summary: "High replication error rate"

  - name: prkdb
    rules:
      # The backoff allows one error a minute, which is below the rate of ReplicationErrorRate.
      - alert: ReplicationErrorsPersist
        expr: increase(prkdb_replication_sync_errors_total[3m]) > 0
        for: 5m
        annotations:
          summary: "Replication fails again and again"

      - alert: ReplicationUnhealthy
        expr: prkdb_replication_healthy == 0
        for: 2m
        annotations:
          summary: "A node is unhealthy; /health says why"

      - alert: ReplicationSplitBrain
        expr: prkdb_replication_fenced == 1 or increase(prkdb_replication_split_brain_total[5m]) > 0
        annotations:
          summary: "A leader was deposed while it was running"

      - alert: PrkdbDown
        expr: up{job="prkdb"} == 0
        for: 2m
        annotations:
          summary: "A node does not answer"
