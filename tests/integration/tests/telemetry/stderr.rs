//! The output of [`init`] when standard error is not a terminal and `RUST_LOG` is unset.
//!
//! The test runs itself a second time, as a process whose standard error is a pipe.

use hustings::telemetry::{Init, init};

use crate::support::process;

#[test]
fn a_pipe_gets_warnings_and_no_colours() {
    if process::is_child() {
        return write_lines();
    }
    let output = process::child()
        .env_remove("RUST_LOG")
        .env_remove("NO_COLOR")
        .output()
        .expect("it runs once more");
    let text = String::from_utf8(output.stderr).expect("text");
    assert!(output.status.success(), "{text}");
    assert!(!text.contains('\u{1b}'), "colours in a pipe: {text:?}");
    for wanted in ["WARN hustings::election", "trace_id=abc", "spans cannot be exported"] {
        assert!(text.contains(wanted), "{wanted} is missing: {text}");
    }
    assert!(!text.contains("not worth a person's time"), "{text}");
}

/// Emits a library warning, an INFO line of the application, and a span whose export fails.
fn write_lines() {
    let exporter = init(Init::new("planner").endpoint("http://127.0.0.1:1")).expect("it is set up");
    tracing::warn!(target: "hustings::election", trace_id = %"abc", "a quorum is missing");
    tracing::info!("not worth a person's time");
    tracing::info_span!("application.task").in_scope(|| {});
    assert!(!exporter.shutdown(), "nobody listens there");
}
