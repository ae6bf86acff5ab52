//! Plays a story in the simulator, with a real journal for each member.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use hustings::event::Event;
use hustings::internal::sim::story::Story;
use hustings::message::RequestId;
use hustings::observer::journal::Journal;
use hustings::observer::{Observer, Propagator};
use hustings::types::{GroupId, NodeId, TraceContext};

use crate::support::log::Buffer;

/// Holds all events of a story, because the simulator emits them faster than they are written.
const QUEUE_MAX: usize = 1 << 20;
/// The wall clock at the start of a story, in Unix nanoseconds.
const BEGINNING: u64 = 1_797_765_238_000_000_000;

struct JournalObserver(Journal);

impl Observer for JournalObserver {
    fn observe(&mut self, event: &Event) {
        self.0.observe(event);
    }
}

impl Propagator for JournalObserver {
    fn request(&mut self, _: &GroupId, _: RequestId) -> TraceContext {
        TraceContext::NONE
    }
    fn election(&mut self, _: &GroupId) -> TraceContext {
        TraceContext::NONE
    }
}

/// Runs a story, and returns each member's journal by name. The seed sets the skew of their clocks.
pub(crate) fn play(story: &str, seed: u64) -> BTreeMap<String, String> {
    let buffers: Arc<Mutex<BTreeMap<NodeId, Buffer>>> = Arc::default();
    let known = Arc::clone(&buffers);
    let result = Story::parse("a play", story).expect("a story").tell_to(move |node: &NodeId| {
        let buffer = known.lock().unwrap().entry(node.clone()).or_default().clone();
        JournalObserver(Journal::to_writer(buffer, QUEUE_MAX).expect("a thread"))
    });
    assert!(result.failures.is_empty(), "{:#?}\n{}", result.failures, result.text);

    let buffers = buffers.lock().unwrap();
    let read = |(node, buffer): (&NodeId, &Buffer)| {
        let ahead = u64::from(node.as_str().as_bytes()[0] - b'a') * seed * 700_000_000;
        (node.to_string(), in_story_time(&buffer.text(), BEGINNING + ahead))
    };
    buffers.iter().map(read).collect()
}

/// Replaces the real wall clock in a journal's run headers with `beginning`.
fn in_story_time(journal: &str, beginning: u64) -> String {
    let line = |line: &str| {
        if !line.starts_with("{\"v\":2,\"run\"") {
            return format!("{line}\n");
        }

        let mut run: serde_json::Value = serde_json::from_str(line).expect("JSON");
        run["run"]["wall_unix_ns"] = beginning.into();
        run["run"]["at"] = 0.into();
        format!("{run}\n")
    };
    journal.lines().map(line).collect()
}
