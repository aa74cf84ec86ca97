# promtool test rules alerts_test.yml: after 40 minutes exactly these alerts fire.
# "well" is healthy, and "brief" has each fault for less time than its rule waits.
rule_files: [../../deploy/monitoring/lockstep.yml, ../../deploy/monitoring/raft.yml, ../../deploy/monitoring/live_files.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="raft",instance="well"}', values: 1+0x40}
      - {series: 'raft_ready{instance="well"}', values: 1+0x40}
      - {series: 'raft_peer_heard{instance="well",peer="2"}', values: 1+0x40}
      - {series: 'raft_peer_lag{instance="well",peer="2"}', values: 10000+0x40}
      - {series: 'raft_term{instance="well"}', values: 0+0x35 90+0x4}
      - {series: 'raft_requests_total{instance="well",command="get",outcome="absent"}', values: 0+60x40}
      - {series: 'raft_requests_total{instance="well",command="put",outcome="failed"}', values: 7+0x40}
      - {series: 'up{job="raft",instance="brief"}', values: 1+0x38 0 0}
      - {series: 'raft_ready{instance="brief"}', values: 1+0x39 0}
      - {series: 'raft_peer_heard{instance="brief",peer="2"}', values: 1+0x38 0 0}
      - {series: 'raft_peer_lag{instance="brief",peer="2"}', values: 0+0x35 20000+0x4}
      - {series: 'raft_term{instance="brief"}', values: 1+0x35 2+1x4}
      - {series: 'raft_requests_total{instance="brief",command="put",outcome="no_leader"}', values: 0+0x35 1+1x4}
      - {series: 'up{job="raft",instance="ill"}', values: 1+0x37 0 0 0}
      - {series: 'raft_ready{instance="ill"}', values: 1+0x38 0 0}
      - {series: 'raft_peer_heard{instance="ill",peer="2"}', values: 1+0x37 0 0 0}
      - {series: 'raft_peer_lag{instance="ill",peer="2"}', values: 0+0x34 10001+0x5}
      - {series: 'raft_term{instance="ill"}', values: 1+0x34 2+1x5}
      - {series: 'raft_requests_total{instance="ill",command="put",outcome="outcome_unknown"}', values: 0+0x34 1+1x5}
      - {series: 'up{job="another",instance="ill"}', values: 0+0x40}

      - {series: 'up{job="live_files",instance="well"}', values: 1+0x40}
      - {series: 'live_leader{instance="well"}', values: 2+0x40}
      - {series: 'live_paths_to_send{instance="well"}', values: 0+0x40}
      - {series: 'live_paths_to_place{instance="well"}', values: 0+0x40}
      - {series: 'live_polling{instance="well"}', values: 0+0x40}
      - {series: 'up{job="live_files",instance="brief"}', values: 1+0x38 0 0}
      - {series: 'live_leader{instance="brief"}', values: 2+0x38 0 0}
      - {series: 'live_paths_to_send{instance="brief"}', values: 0+0x10 5+0x29}
      - {series: 'live_paths_to_place{instance="brief"}', values: 0+0x40}
      - {series: 'live_polling{instance="brief"}', values: 0+0x35 1+0x4}
      - {series: 'up{job="live_files",instance="ill"}', values: 1+0x37 0 0 0}
      - {series: 'live_leader{instance="ill"}', values: 2+0x37 0 0 0}
      - {series: 'live_paths_to_send{instance="ill"}', values: 0+0x9 5+0x15 0+0x14}
      - {series: 'live_paths_to_place{instance="ill"}', values: 0+0x25 5+0x14}
      - {series: 'live_polling{instance="ill"}', values: 0+0x34 1+0x5}

      - {series: 'lockstep_ready{job="lockstep",instance="well"}', values: 1+0x40}
      - {series: 'lockstep_disk_free_bytes{instance="well"}', values: 2000000000+0x40}
      - {series: 'lockstep_certificate_expiry_seconds{instance="well"}', values: 1300000+0x40}
      - {series: 'lockstep_repairs_total{instance="well"}', values: 0+0x40}
      - {series: 'lockstep_ready{job="lockstep",instance="brief"}', values: 1+0x38 0 0}
      - {series: 'lockstep_disk_free_bytes{instance="brief"}', values: 2000000000+0x35 0+0x4}
      - {series: 'lockstep_ready{job="lockstep",instance="ill"}', values: 1+0x37 0 0 0}
      - {series: 'lockstep_disk_free_bytes{instance="ill"}', values: 2000000000+0x34 0+0x5}
      - {series: 'lockstep_certificate_expiry_seconds{instance="ill"}', values: 1200000+0x40}
      - {series: 'lockstep_repairs_total{instance="ill"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (instance, alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{instance="ill",alertname="RaftDown"}', value: 1}
          - {labels: '{instance="ill",alertname="RaftNotReady"}', value: 1}
          - {labels: '{instance="ill",alertname="RaftPeerSilent"}', value: 1}
          - {labels: '{instance="ill",alertname="RaftPeerLagging"}', value: 1}
          - {labels: '{instance="ill",alertname="RaftElectionsFrequent"}', value: 1}
          - {labels: '{instance="ill",alertname="RaftRequestsFailing"}', value: 1}
          - {labels: '{instance="ill",alertname="LiveDown"}', value: 1}
          - {labels: '{instance="ill",alertname="LiveNoLeader"}', value: 1}
          - {labels: '{instance="ill",alertname="LiveBacklog"}', value: 1}
          - {labels: '{instance="ill",alertname="LivePolling"}', value: 1}
          - {labels: '{instance="ill",alertname="NodeUnavailable"}', value: 1}
          - {labels: '{instance="ill",alertname="NodeDiskLow"}', value: 1}
          - {labels: '{instance="ill",alertname="NodeCertificateExpires"}', value: 1}
          - {labels: '{instance="ill",alertname="NodeRepaired"}', value: 1}
