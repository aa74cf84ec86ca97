# Alerts on the metrics that all programs serve. docs/operations.md says what to do about each.
groups:
  - name: lockstep
    rules:
      # The other programs have such rules of their own.
      - alert: NodeUnavailable
        expr: up{job="lockstep"} == 0 or lockstep_ready{job="lockstep"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer, or cannot serve clients; /readyz says why"

      - alert: NodeDiskLow
        expr: lockstep_disk_free_bytes < 2 ^ 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has less than 1 GiB of free space"

      - alert: NodeCertificateExpires
        expr: lockstep_certificate_expiry_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days"

      # The count begins at 0 with each start, so the alert lasts until the node is restarted.
      - alert: NodeRepaired
        expr: lockstep_repairs_total > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired damaged files"
