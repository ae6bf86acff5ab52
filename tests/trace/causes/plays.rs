//! Plays a story in the simulator, with a real journal for each member.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use hustings::event::Event;
use hustings::message::RequestId;
use hustings::observer::journal::Journal;
use hustings::observer::{Observer, Propagator};
use hustings::sim::story::Story;
use hustings::types::{GroupId, NodeId, TraceContext};

use crate::support::log::Buffer;

/// More events than a story has: a simulated hour takes less time than a disk would.
const QUEUE_MAX: usize = 1 << 20;
/// When stories begin: nanoseconds since 1970.
const BEGINNING: u64 = 1_797_765_238_000_000_000;

struct Scribe(Journal);

impl Observer for Scribe {
    fn observe(&mut self, event: &Event) {
        self.0.observe(event);
    }
}

impl Propagator for Scribe {
    fn request(&mut self, _: &GroupId, _: RequestId) -> TraceContext {
        TraceContext::NONE
    }
    fn election(&mut self, _: &GroupId) -> TraceContext {
        TraceContext::NONE
    }
}

/// The journals of all members, by their names. Their clocks are up to some seconds apart.
pub(crate) fn play(story: &str, seed: u64) -> BTreeMap<String, String> {
    let buffers: Arc<Mutex<BTreeMap<NodeId, Buffer>>> = Arc::default();
    let known = Arc::clone(&buffers);
    let told = Story::parse("a play", story).expect("a story").tell_to(move |node: &NodeId| {
        let buffer = known.lock().unwrap().entry(node.clone()).or_default().clone();
        Scribe(Journal::to_writer(buffer, QUEUE_MAX).expect("a thread"))
    });
    assert!(told.failures.is_empty(), "{:#?}\n{}", told.failures, told.text);
    let buffers = buffers.lock().unwrap();
    let read = |(node, buffer): (&NodeId, &Buffer)| {
        let ahead = u64::from(node.as_str().as_bytes()[0] - b'a') * seed * 700_000_000;
        (node.to_string(), in_story_time(&buffer.text(), BEGINNING + ahead))
    };
    buffers.iter().map(read).collect()
}

/// The clock that a journal reads is that of the machine on which the story is played.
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
