# Prometheus on loopback: metrics in by OTLP or by scrape, rules of the service levels.
#   prometheus --config.file=examples/backends/prometheus.yaml --web.enable-otlp-receiver \
#     --enable-feature=created-timestamp-zero-ingestion --web.listen-address=127.0.0.1:9090
# Members send there by HTTP, every 10 s unless OTEL_METRIC_EXPORT_INTERVAL says otherwise (in milliseconds):
#   OTEL_EXPORTER_OTLP_METRICS_PROTOCOL=http/protobuf
#   OTEL_EXPORTER_OTLP_METRICS_ENDPOINT=http://127.0.0.1:9090/api/v1/otlp/v1/metrics
# A histogram that is seen for the first time stands at 1 already, and its increase would be 0. With the feature above it begins at 0 when
# the process starts; the rules and the dashboard see to the rest.
global:
  evaluation_interval: 15s

rule_files:
  - rules.yaml

# The replicas of examples/scrape.rs. A member needs either this or OTLP, not both.
scrape_configs:
  - job_name: hustings
    scrape_interval: 10s
    static_configs:
      - targets: ["127.0.0.1:7320", "127.0.0.1:7321", "127.0.0.1:7322"]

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
