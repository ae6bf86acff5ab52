# Prometheus on loopback: receives metrics over OTLP or scrapes them, and evaluates rules.yaml.
#   prometheus --config.file=examples/backends/prometheus.yaml --web.enable-otlp-receiver \
#     --enable-feature=created-timestamp-zero-ingestion --web.listen-address=127.0.0.1:9090
# With these variables, members push over HTTP every 10 s (or every OTEL_METRIC_EXPORT_INTERVAL milliseconds):
#   OTEL_EXPORTER_OTLP_METRICS_PROTOCOL=http/protobuf
#   OTEL_EXPORTER_OTLP_METRICS_ENDPOINT=http://127.0.0.1:9090/api/v1/otlp/v1/metrics
# The first sample of a histogram already has a count of 1, so its increase would be 0. The feature flag above inserts a 0 at the start of
# the process. The rules and the dashboard handle the remaining cases.
global:
  evaluation_interval: 15s

rule_files:
  - rules.yaml

# A member needs either this or OTLP. With both, the rules and the dashboard count it once.
# For members with TLS, see "Scrape metrics" in docs/http.md.
scrape_configs:
  - job_name: hustings
    scrape_interval: 10s
    static_configs:
      # The members' own ports in docs/guide, then the replicas of examples/scrape.rs.
      - targets: ["127.0.0.1:7301", "127.0.0.1:7302", "127.0.0.1:7303", "127.0.0.1:7320", "127.0.0.1:7321", "127.0.0.1:7322"]

otlp:
  # The member's name and its cluster are attributes of each metric already.
  promote_resource_attributes:
    - service.name
    - service.namespace
    - service.instance.id

storage:
  tsdb:
    # Members' exports arrive a little out of order.
    out_of_order_time_window: 1m
