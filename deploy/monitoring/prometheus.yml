# prometheus --config.file=deploy/monitoring/prometheus.yml
# Replace the targets with your nodes. The rules select nodes by these job names.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [lockstep.yml, raft.yml, live_files.yml, ../../examples/prkdb/monitoring/alerts.yml]
scrape_configs:
  - job_name: lockstep # cityhall, chat_node and sharded_kv with --http
    static_configs:
      - targets: ["127.0.0.1:9301"]
  - job_name: raft # raft_node --http
    static_configs:
      - targets: ["127.0.0.1:9101", "127.0.0.1:9102", "127.0.0.1:9103"]
  - job_name: live_files # live_node --http
    static_configs:
      - targets: ["127.0.0.1:9001", "127.0.0.1:9002", "127.0.0.1:9003"]
  - job_name: prkdb # prkdb --metrics
    static_configs:
      - targets: ["127.0.0.1:9091"]
