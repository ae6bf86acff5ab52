//! The releases of OpenTelemetry that the crate says it uses.

use hustings::internal::{OPENTELEMETRY_VERSION, TRACING_OPENTELEMETRY_VERSION};

#[test]
fn the_version_constants_match_the_manifest() {
    let manifest = include_str!("../../../../Cargo.toml");
    for (start, version) in [
        ("opentelemetry = ", OPENTELEMETRY_VERSION),
        ("tracing-opentelemetry = ", TRACING_OPENTELEMETRY_VERSION),
    ] {
        let line = manifest.lines().find(|line| line.starts_with(start)).expect("a dependency");
        assert!(line.contains(&format!("version = \"{version}.")), "{line}");
    }
}
