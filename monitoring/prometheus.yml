# Prometheus for one cluster of three brokers. docs/operate/monitoring.md explains the steps.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The rules and the dashboard find the brokers by this name.
  - job_name: chronik
    # For a protected admin port:
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/chronik-ca.pem}
    # basic_auth: {username: prometheus, password_file: /etc/prometheus/chronik-password}
    static_configs:
      # The admin port of every broker. For a further cluster, add such an entry with another label.
      - targets: ["kafka1.example.com:13092", "kafka2.example.com:13092", "kafka3.example.com:13092"]
        labels:
          cluster: main

# Prometheus only shows alerts. An Alertmanager sends them to people:
# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["localhost:9093"]
