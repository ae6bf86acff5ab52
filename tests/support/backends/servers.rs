//! Jaeger, Tempo and the collector, each started from its file in `examples/backends`.

use super::program::{Program, addresses, config, port, variables};
use crate::support::process::find;
use crate::support::waiting::poll;

/// Starts Jaeger. Also returns its query address, and its OTLP endpoints for gRPC and HTTP.
pub fn jaeger() -> (Program, String, [String; 2]) {
    let program = find("jaeger");
    let [query_http, query_grpc, grpc, http] = addresses();
    let mut jaeger = Program::start("jaeger", &program, |command, _| {
        command.arg("--config").arg(config("jaeger.yaml"));
        // Jaeger would export traces of its own queries to port 4317, whoever listens there.
        command.env("OTEL_TRACES_SAMPLER", "always_off");
        let all = [
            ("JAEGER_PAGE", &query_http),
            ("JAEGER_QUERY_GRPC", &query_grpc),
            ("JAEGER_OTLP_GRPC", &grpc),
            ("JAEGER_OTLP_HTTP", &http),
        ];
        variables(command, all);
    });

    jaeger.ready(&query_http, "/api/v3/services");
    (jaeger, query_http, [grpc, http].map(|address| format!("http://{address}")))
}

/// Starts Tempo. Also returns its query address and its OTLP/gRPC endpoint.
pub fn tempo() -> (Program, String, String) {
    let program = find("tempo");
    let [query_http, inner, gossip, grpc, http] = addresses();
    let mut tempo = Program::start("tempo", &program, |command, folder| {
        command
            .args(["-target=all", "-config.expand-env=true"])
            .arg(format!("-config.file={}", config("tempo.yaml").display()));
        let ports = [
            ("TEMPO_HTTP_PORT", port(&query_http)),
            ("TEMPO_GRPC_PORT", port(&inner)),
            ("TEMPO_GOSSIP_PORT", port(&gossip)),
        ];
        variables(command, ports);
        variables(command, [("TEMPO_OTLP_GRPC", &grpc), ("TEMPO_OTLP_HTTP", &http)]);
        command.env("TEMPO_DATA", folder);
    });

    tempo.ready(&query_http, "/ready");
    (tempo, query_http, format!("http://{grpc}"))
}

/// Starts a collector that keeps `share` percent of uneventful traces. Also returns its OTLP
/// endpoints for gRPC and HTTP.
pub fn otelcol(files: &[&str], share: &str, zipkin: Option<&str>) -> (Program, [String; 2]) {
    otelcol_after("", files, share, zipkin)
}

/// Like [`otelcol`], with the `earlier` exports of a previous collector in its file.
pub fn otelcol_after(
    earlier: &str,
    files: &[&str],
    share: &str,
    zipkin: Option<&str>,
) -> (Program, [String; 2]) {
    let [grpc, http] = addresses();
    let collector = Program::start("otelcol", &find("otelcol"), |command, folder| {
        for file in files {
            command.arg("--config").arg(config(file));
        }
        variables(command, [("OTELCOL_OTLP_GRPC", &grpc), ("OTELCOL_OTLP_HTTP", &http)]);
        std::fs::write(folder.join("traces.jsonl"), earlier).expect("the collector's file");
        command.env("OTELCOL_FILE", folder.join("traces.jsonl"));
        variables(command, [("OTELCOL_DECISION_WAIT", "2s"), ("OTELCOL_SHARE", share)]);
        variables(
            command,
            zipkin.map(|address| ("ZIPKIN_SPANS", format!("http://{address}/api/v2/spans"))),
        );
    });

    for address in [&grpc, &http] {
        poll("the collector to listen", || std::net::TcpStream::connect(address).ok());
    }
    (collector, [grpc, http].map(|address| format!("http://{address}")))
}
