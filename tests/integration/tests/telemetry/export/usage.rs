//! Spans with tokens or costs are exported before a kill can lose many of them.

use std::time::{Duration, Instant};

use hustings::telemetry::{Init, init};
use opentelemetry::trace::{Span, Tracer};
use opentelemetry::{KeyValue, global};

use super::receiver::Receiver;
use crate::support::process;
use crate::support::waiting::wait_for;

#[test]
fn spans_with_usage_are_exported_promptly_and_in_batches() {
    if process::passed_in_child() {
        return;
    }
    let receiver = Receiver::grpc(None);
    let _exporter = init(Init::new("planner").endpoint(receiver.address())).expect("it is set up");
    let assert_prompt = |emit: &dyn Fn()| {
        let expected = receiver.spans().len() + 100;
        let began = Instant::now();
        (0..100).for_each(|_| emit());
        wait_for("the spans arrive", || receiver.spans().len() == expected);
        assert!(began.elapsed() < Duration::from_secs(4), "they waited for the routine export");
    };

    for key in ["llm.token_count.prompt", "operation.cost"] {
        assert_prompt(&|| global::tracer("sdk").start("call").set_attribute(KeyValue::new(key, 9)));
    }
    assert_prompt(&|| drop(tracing::info_span!("call", gen_ai.usage.input_tokens = 9_u64)));

    let exports = receiver.posts().iter().filter(|post| !post.of_metrics).count();
    assert!(exports < 30, "{exports} exports for 300 spans");
}
