# Alerts for raft_node. docs/operations.md says what to do about each.
groups:
  - name: raft
    rules:
      - alert: RaftDown
        expr: up{job="raft"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: RaftNotReady
        expr: raft_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot serve clients; /readyz says why"

      - alert: RaftPeerSilent
        expr: raft_peer_heard == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The leader does not hear node {{ $labels.peer }}"

      - alert: RaftPeerLagging
        expr: raft_peer_lag > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} is {{ $value }} entries behind"

      # The term is stored, so a restart does not reset it. A new node's term jumps once, which changes() ignores.
      - alert: RaftElectionsFrequent
        expr: changes(raft_term[10m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen more than 5 elections in 10 minutes"

      - alert: RaftRequestsFailing
        expr: sum without (command, outcome) (rate(raft_requests_total{outcome=~"no_leader|outcome_unknown|failed"}[2m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Requests to {{ $labels.instance }} keep timing out or failing"
