//! `telemetry::init` still writes log lines when nothing is exported. Each case runs in a child
//! process, because a global subscriber can be installed only once.

use crate::support::process;

/// Runs the test as a child with these settings, and returns what it wrote to standard error.
fn stderr_with(settings: &[(&str, &str)]) -> String {
    let output = process::child()
        .env_remove("RUST_LOG")
        .envs(settings.iter().copied())
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).expect("text")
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

    let quiet = stderr_with(&[("OTEL_SDK_DISABLED", "true")]);
    assert!(
        quiet.contains("a warning of the application")
            && !quiet.contains("a line of the application"),
        "{quiet}"
    );

    let verbose = stderr_with(&[("OTEL_SDK_DISABLED", "true"), ("RUST_LOG", "info")]);
    assert!(verbose.contains("a line of the application"), "{verbose}");
    assert!(!verbose.contains('\u{1b}'), "no colours where nobody looks: {verbose:?}");

    let no_exporters = stderr_with(&[
        ("OTEL_TRACES_EXPORTER", "none"),
        ("OTEL_METRICS_EXPORTER", "none"),
        ("RUST_LOG", "info"),
    ]);
    assert!(no_exporters.contains("a line of the application"), "{no_exporters}");

    for text in [verbose, no_exporters] {
        assert_eq!(text.matches("WARN").count(), 1, "switching export off is no fault: {text}");
        assert!(text.contains("nothing is exported, service planner; OTEL_"), "{text}");
    }
}

#[test]
fn a_wrong_setting_is_a_warning() {
    if process::is_child() {
        return write_lines();
    }

    let stderr = stderr_with(&[
        ("OTEL_TRACES_EXPORTER", "none"),
        ("OTEL_METRICS_EXPORTER", "none"),
        ("OTEL_SDK_DISABLED", "no"),
    ]);

    assert!(
        stderr.contains("WARN")
            && stderr.contains("OTEL_SDK_DISABLED=no is neither true nor false"),
        "{stderr}"
    );
}
