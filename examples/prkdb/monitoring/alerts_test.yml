# promtool test rules alerts_test.yml: exactly these alerts fire after 15 minutes.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'prkdb_replication_lag_seconds{node_id="well"}', values: 1+0x15}
      - {series: 'prkdb_replication_follower_connected{node_id="well"}', values: 1+0x14 0}
      - {series: 'prkdb_replication_sync_errors_total{node_id="well"}', values: 0+0x14 1}
      - {series: 'prkdb_replication_healthy{node_id="well"}', values: 1+0x14 0}
      - {series: 'prkdb_replication_fenced{node_id="well"}', values: 0+0x15}
      - {series: 'prkdb_replication_split_brain_total{node_id="well"}', values: 1+0x15}
      - {series: 'up{job="prkdb",node_id="well"}', values: 1+0x15}
      - {series: 'prkdb_replication_lag_seconds{node_id="cut-off"}', values: 0+60x15}
      - {series: 'prkdb_replication_follower_connected{node_id="cut-off"}', values: 0+0x15}
      - {series: 'prkdb_replication_sync_errors_total{node_id="cut-off"}', values: 0+1x15}
      - {series: 'prkdb_replication_healthy{node_id="cut-off"}', values: 0+0x15}
      - {series: 'prkdb_replication_sync_errors_total{node_id="flapping"}', values: 0+30x15}
      - {series: 'prkdb_replication_fenced{node_id="fenced"}', values: 1+0x15}
      - {series: 'prkdb_replication_split_brain_total{node_id="successor"}', values: 0+0x14 1}
      - {series: 'up{job="prkdb",node_id="dead"}', values: 0+0x15}
    promql_expr_test:
      - expr: count by (node_id, alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{node_id="cut-off",alertname="ReplicationLagHigh"}', value: 1}
          - {labels: '{node_id="cut-off",alertname="ReplicationDisconnected"}', value: 1}
          - {labels: '{node_id="cut-off",alertname="ReplicationErrorsPersist"}', value: 1}
          - {labels: '{node_id="cut-off",alertname="ReplicationUnhealthy"}', value: 1}
          - {labels: '{node_id="flapping",alertname="ReplicationErrorRate"}', value: 1}
          - {labels: '{node_id="flapping",alertname="ReplicationErrorsPersist"}', value: 1}
          - {labels: '{node_id="fenced",alertname="ReplicationSplitBrain"}', value: 1}
          - {labels: '{node_id="successor",alertname="ReplicationSplitBrain"}', value: 1}
          - {labels: '{node_id="dead",alertname="PrkdbDown"}', value: 1}
