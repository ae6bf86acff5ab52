# The backends in containers: docker compose -f examples/backends/compose.yaml up
#
#   Jaeger   traces in at 127.0.0.1:4317, page at http://127.0.0.1:16686
#   Tempo    traces in at 127.0.0.1:5317, API at http://127.0.0.1:3200, Grafana with the dashboard at http://127.0.0.1:3000 (admin / admin)
#   metrics  in at http://127.0.0.1:9090/api/v1/otlp/v1/metrics, by http/protobuf. Push them: this Prometheus cannot scrape the host's loopback.
#
# The containers use the configuration files of this directory, with other addresses.
services:
  jaeger:
    image: jaegertracing/jaeger:2.23.0
    command: ["--config", "/etc/hustings/jaeger.yaml"]
    environment:
      JAEGER_PAGE: 0.0.0.0:16686
      JAEGER_OTLP_GRPC: 0.0.0.0:4317
      JAEGER_OTLP_HTTP: 0.0.0.0:4318
      JAEGER_UI_CONFIG: /etc/hustings/jaeger-ui.json
    volumes: ["./:/etc/hustings:ro"]
    ports: ["127.0.0.1:16686:16686", "127.0.0.1:4317:4317", "127.0.0.1:4318:4318"]

  tempo:
    image: grafana/tempo:3.0.3
    command: ["-target=all", "-config.expand-env=true", "-config.file=/etc/hustings/tempo.yaml"]
    environment:
      TEMPO_HTTP_ADDRESS: 0.0.0.0
      TEMPO_OTLP_GRPC: 0.0.0.0:4317
      TEMPO_OTLP_HTTP: 0.0.0.0:4318
      TEMPO_DATA: /tmp/tempo
    volumes: ["./:/etc/hustings:ro"]
    ports: ["127.0.0.1:5317:4317", "127.0.0.1:3200:3200"]

  prometheus:
    image: prom/prometheus:v3.15.0
    command:
      - --config.file=/etc/hustings/prometheus.yaml
      - --web.enable-otlp-receiver
      - --enable-feature=created-timestamp-zero-ingestion
      - --storage.tsdb.path=/prometheus
    volumes: ["./:/etc/hustings:ro"]
    ports: ["127.0.0.1:9090:9090"]

  grafana:
    image: grafana/grafana:12.2.0
    depends_on: [tempo, prometheus]
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana-dashboard.json:/var/lib/grafana/dashboards/hustings.json:ro
    ports: ["127.0.0.1:3000:3000"]
