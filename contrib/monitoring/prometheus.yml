# Scrapes a cluster and evaluates the rules of alerts.yml. As targets, list the members' client URLs, or their --listen-metrics-urls if that
# flag is set.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: [127.0.0.1:9093]

scrape_configs:
  # One job for each cluster, with "etcd" in its name: alerts and dashboards tell clusters apart by it.
  - job_name: etcd
    static_configs:
      - targets: [127.0.0.1:2379]
    # For members that use TLS:
    # scheme: https
    # tls_config:
    #   ca_file: /etc/etcd/ca.pem
    #   cert_file: /etc/etcd/client.pem
    #   key_file: /etc/etcd/client.key
