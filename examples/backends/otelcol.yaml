# An OpenTelemetry Collector between the members and the backends: it keeps the story of the elections, and a share of the rest.
#   otelcol --config examples/backends/otelcol.yaml
# With a second file of exporters what is kept goes on to Zipkin, too:
#   otelcol --config examples/backends/otelcol.yaml --config examples/backends/otelcol-zipkin.yaml
# A trace is judged once it is whole: OTELCOL_DECISION_WAIT after its first span.
service:
  pipelines:
    traces:
      receivers: [otlp]
      processors: [tail_sampling, batch]
      exporters: [file]
  telemetry:
    metrics:
      level: none

receivers:
  otlp:
    protocols:
      grpc:
        endpoint: ${env:OTELCOL_OTLP_GRPC:-127.0.0.1:4317}
      http:
        endpoint: ${env:OTELCOL_OTLP_HTTP:-127.0.0.1:4318}

processors:
  tail_sampling:
    decision_wait: ${env:OTELCOL_DECISION_WAIT:-10s}
    num_traces: 10000
    policies:
      # Every election, also where only its voters could export, every leadership and hand-over, and each time without a leader. They are
      # few: members leave out the repeats of an election that fails again and again.
      - name: the-story
        type: ottl_condition
        ottl_condition:
          error_mode: ignore
          span:
            - IsMatch(span.name, "^raft[.](election|pre_vote|vote|leaderless|leadership|transfer|transition|alive|peer|condition|lease_wait)")
      # Every request of an application that met a change of leader.
      - name: interrupted-tasks
        type: ottl_condition
        ottl_condition:
          error_mode: ignore
          span:
            - IsMatch(span.name, "^task[.](resume|wait)$")
      # Everything else in which something failed, but for heartbeats: with a member down, each round has an error.
      - name: errors
        type: ottl_condition
        ottl_condition:
          error_mode: ignore
          span:
            - span.status.code == STATUS_CODE_ERROR and not IsMatch(span.name, "^raft[.]heartbeat")
      # Of all the others, heartbeats and the application's own traces, a share.
      - name: the-rest
        type: probabilistic
        probabilistic:
          sampling_percentage: ${env:OTELCOL_SHARE:-10}
  batch:
    timeout: 200ms

exporters:
  file:
    path: ${env:OTELCOL_FILE:-/tmp/hustings-traces.jsonl}
