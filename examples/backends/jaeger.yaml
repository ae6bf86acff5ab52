# Jaeger 2 on loopback: receives traces over OTLP, and serves its UI at http://127.0.0.1:16686.
#   jaeger --config examples/backends/jaeger.yaml
# To change an address, set the environment variable on its line.
# Jaeger sends traces of its own queries to 127.0.0.1:4317, unless you set OTEL_TRACES_SAMPLER=always_off for it.
service:
  extensions: [jaeger_storage, jaeger_query]
  pipelines:
    traces:
      receivers: [otlp]
      processors: [batch]
      exporters: [jaeger_storage_exporter]
  telemetry:
    metrics:
      level: none

extensions:
  jaeger_storage:
    backends:
      main:
        memory:
          max_traces: 100000
  jaeger_query:
    storage:
      traces: main
    # Leave max_clock_skew_adjust off: it moves the late answer of a frozen member into the election that replaced it.
    http:
      endpoint: ${env:JAEGER_PAGE:-127.0.0.1:16686}
    grpc:
      endpoint: ${env:JAEGER_QUERY_GRPC:-127.0.0.1:16685}
    ui:
      # Makes the mirrored links of an election clickable. The path is from where jaeger is started.
      config_file: ${env:JAEGER_UI_CONFIG:-examples/backends/jaeger-ui.json}
      assets_path: ${env:JAEGER_UI_ASSETS:-}

receivers:
  otlp:
    protocols:
      grpc:
        endpoint: ${env:JAEGER_OTLP_GRPC:-127.0.0.1:4317}
      http:
        endpoint: ${env:JAEGER_OTLP_HTTP:-127.0.0.1:4318}

processors:
  batch:
    timeout: 100ms

exporters:
  jaeger_storage_exporter:
    trace_storage: main
