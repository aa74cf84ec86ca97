# Alerts for live_node. docs/operations.md says what to do about each.
# live_paths_skipped has no rule, because it also counts the paths that are ignored on purpose.
groups:
  - name: live_files
    rules:
      - alert: LiveDown
        expr: up{job="live_files"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: LiveNoLeader
        expr: live_leader == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader, so its edits stay local"

      - alert: LiveBacklog
        expr: live_paths_to_send + live_paths_to_place > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had paths waiting for 30 minutes; live_ctl status names them"

      - alert: LivePolling
        expr: live_polling == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has too few inotify watches, and polls"
