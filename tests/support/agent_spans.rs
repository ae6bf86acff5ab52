//! Builds agent spans by hand. Times are in milliseconds.

use hustings_trace::agents::Act;
use hustings_trace::internal::agents::Notes;
use serde_json::{Value, json};

pub const EPOCH_MS: u64 = 1_800_000_000_000;

#[derive(Clone)]
pub struct Span(pub Value);

fn nanos(ms: u64) -> String {
    ((EPOCH_MS + ms) * 1_000_000).to_string()
}

fn attribute(key: &str, value: impl Into<Value>) -> Value {
    json!({ "key": key, "value": { "value": value.into() } })
}

/// Returns a span in OTLP JSON. The array has the ids of its trace, of the span and of its parent,
/// which is 0 for a root.
pub fn span(name: &str, [trace, id, parent]: [u64; 3], from: u64, to: u64) -> Span {
    Span(json!({
        "traceId": format!("{trace:032x}"), "spanId": format!("{id:016x}"),
        "parentSpanId": format!("{parent:016x}"), "name": name, "attributes": [], "events": [],
        "links": [], "startTimeUnixNano": nanos(from), "endTimeUnixNano": nanos(to),
    }))
}

pub fn agent(name: &str, ids: [u64; 3], from: u64, to: u64) -> Span {
    span(&format!("invoke_agent {name}"), ids, from, to).with("gen_ai.agent.name", name)
}

pub fn chat(tokens: u64, ids: [u64; 3], from: u64, to: u64) -> Span {
    let span = span("chat small", ids, from, to).with("gen_ai.request.model", "small");
    span.with("gen_ai.usage.input_tokens", tokens)
}

impl Span {
    fn push(mut self, list: &str, value: Value) -> Span {
        self.0[list].as_array_mut().unwrap().push(value);
        self
    }

    pub fn with(self, key: &str, value: impl Into<Value>) -> Span {
        self.push("attributes", attribute(key, value))
    }

    pub fn of(self, task: &str) -> Span {
        self.with("agent.task.id", task)
    }

    /// Attributes the span to the leader of `term`, whose node is named `n{term}`.
    pub fn led(self, term: u64) -> Span {
        self.with("raft.node.id", format!("n{term}"))
            .with("raft.election.id", format!("c/g/{term}"))
    }

    pub fn step(self, step: &str, worker: &str) -> Span {
        self.with("agent.task.step", step).with("agent.task.worker", worker)
    }

    pub fn failed(mut self, message: &str) -> Span {
        self.0["status"] = json!({ "code": 2, "message": message });
        self
    }

    pub fn client(mut self) -> Span {
        self.0["kind"] = json!(3);
        self
    }

    pub fn event(self, name: &str, at: u64, key: &str, value: impl Into<Value>) -> Span {
        let attributes = [attribute(key, value)];
        self.push(
            "events",
            json!({ "name": name, "timeUnixNano": nanos(at), "attributes": attributes }),
        )
    }

    pub fn triggered_by(self, trace: u64, id: u64) -> Span {
        let (trace, id) = (format!("{trace:032x}"), format!("{id:016x}"));
        let attributes = [attribute("agent.link.type", "triggered_by")];
        self.push("links", json!({ "traceId": trace, "spanId": id, "attributes": attributes }))
    }
}

pub fn read(spans: &[Span]) -> (Vec<Act>, Notes) {
    let text = json!({ "spans": spans.iter().map(|span| &span.0).collect::<Vec<_>>() }).to_string();
    let mut reader = Notes::reader();
    reader.read("spans", text.as_bytes(), &mut |read| drop(read.expect("it can be read")));
    Notes::take_with_acts(&mut reader)
}
