//! `telemetry::init` where nothing is exported: log lines are written all the same. Each run is a
//! process of its own, since a subscriber is installed once.

use crate::support::process;

/// Runs the test as a child with these settings, and returns what it wrote to standard error.
fn lines(settings: &[(&str, &str)]) -> String {
    let done = process::child()
        .env_remove("RUST_LOG")
        .envs(settings.iter().copied())
        .output()
        .expect("it runs");
    assert!(done.status.success(), "{done:?}");
    String::from_utf8(done.stderr).expect("text")
}

fn write_lines() {
    let guard = hustings::telemetry::init("planner").expect("the settings will do");
    tracing::warn!("a warning of the application");
    tracing::info!("a line of the application");
    assert!(guard.shutdown());
}

#[test]
fn a_disabled_sdk_still_writes_log_lines() {
    if process::is_child() {
        return write_lines();
    }
    let quiet = lines(&[("OTEL_SDK_DISABLED", "true")]);
    assert!(
        quiet.contains("a warning of the application")
            && !quiet.contains("a line of the application"),
        "{quiet}"
    );
    let told = lines(&[("OTEL_SDK_DISABLED", "true"), ("RUST_LOG", "info")]);
    assert!(told.contains("a line of the application"), "{told}");
    assert!(!told.contains('\u{1b}'), "no colours where nobody looks: {told:?}");
    let none = lines(&[
        ("OTEL_TRACES_EXPORTER", "none"),
        ("OTEL_METRICS_EXPORTER", "none"),
        ("RUST_LOG", "info"),
    ]);
    assert!(none.contains("a line of the application"), "{none}");
    for text in [told, none] {
        assert_eq!(text.matches("WARN").count(), 1, "switching export off is no fault: {text}");
        assert!(text.contains("nothing is exported, service planner; OTEL_"), "{text}");
    }
}

#[test]
fn a_wrong_setting_is_a_warning() {
    if process::is_child() {
        return write_lines();
    }
    let told = lines(&[
        ("OTEL_TRACES_EXPORTER", "none"),
        ("OTEL_METRICS_EXPORTER", "none"),
        ("OTEL_SDK_DISABLED", "no"),
    ]);
    assert!(
        told.contains("WARN") && told.contains("OTEL_SDK_DISABLED=no is neither true nor false"),
        "{told}"
    );
}
