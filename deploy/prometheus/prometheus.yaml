# Scrapes each Refrain node individually on its client port.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - refrain.rules.yaml

scrape_configs:
  - job_name: refrain
    metrics_path: /metrics
    # Omit `scheme` and `tls_config` if the nodes have no certificate.
    scheme: https
    tls_config:
      # A copy of the `ca.pem` that `refrain cert` creates.
      ca_file: /etc/prometheus/refrain-ca.pem
    # Access token of a principal with the `metrics` permission. Omit this section if no principals
    # are configured.
    authorization:
      type: Bearer
      credentials_file: /etc/prometheus/refrain.token
    static_configs:
      # Each host name must be in its node's certificate.
      - targets:
          - node-1.example.org:7400
          - node-2.example.org:7400
          - node-3.example.org:7400

  # Scrapes `refrain probe --every 30s --metrics-listen 0.0.0.0:9101`. Omit this job if you do not
  # run a probe.
  - job_name: refrain-probe
    static_configs:
      - targets:
          - probe.example.org:9101

  # Scrapes each replica of `refrain relay --metrics-listen 0.0.0.0:7412`. If relays on different
  # brokers have the same consumer name, give their targets different `relay` labels.
  - job_name: refrain-relay
    static_configs:
      - targets: []
