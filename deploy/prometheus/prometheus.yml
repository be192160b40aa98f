# Scrapes a proxy on this machine. /metrics requires no authentication: scrape over loopback or a private network.
global:
  scrape_interval: 10s
rule_files:
  - rules.yml
scrape_configs:
  - job_name: shardwright
    static_configs:
      - targets: ["127.0.0.1:8080"]
