//! Three state machines that exchange votes by hand, without a runtime, a network or a clock.
//!
//! ```text
//! cargo run --example nodes
//! ```

#![allow(clippy::print_stdout, reason = "the example reports what happens")]

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};

use hustings::BoxError;
use hustings::config::Config;
use hustings::event::CallId;
use hustings::node::{Input, Node, Output};
use hustings::record::HardState;
use hustings::types::{ClusterId, DiskId, Incarnation, NodeId, Time, TraceContext};

/// The inputs that are under way, each with its recipient.
type Queue = VecDeque<(NodeId, Input)>;

static CALLS: AtomicU64 = AtomicU64::new(0);

pub(crate) fn main() -> Result<(), BoxError> {
    let names = vec![NodeId::new("a")?, NodeId::new("b")?, NodeId::new("c")?];
    let (mut now, mut out, mut queue) = (Time(1), Output::default(), Queue::new());

    let mut nodes = BTreeMap::new();
    for (number, name) in (1_u8..).zip(&names) {
        let config = Config::new(ClusterId::new("example")?, name.clone(), names.clone());
        // A real node gets this state from `storage::recover`, which counts its starts on disk.
        let mut state = HardState::new(DiskId(number.into()), config.timing.promise_max);
        state.incarnation = Incarnation(1);

        nodes.insert(name.clone(), Node::new(config, state, number.into(), now, &mut out));
        execute(name, &mut out, &mut queue);
    }

    loop {
        // Messages take no time here. When none is left, the clock jumps to the next deadline.
        while let Some((name, input)) = queue.pop_front() {
            nodes.get_mut(&name).ok_or("no such node")?.step(now, input, &mut out);
            execute(&name, &mut out, &mut queue);
        }

        let may_act = |node: &Node| node.lease().is_some_and(|lease| lease.is_exclusive(now));
        if let Some((name, node)) = nodes.iter().find(|(_, node)| may_act(node)) {
            println!("{name} leads term {}, and no other node can", node.term().0);
            return Ok(());
        }

        let (name, node) = nodes.iter().min_by_key(|(_, node)| node.deadline()).ok_or("no node")?;
        now = now.max(node.deadline());
        queue.push_back((name.clone(), Input::Tick));
    }
}

/// Does what a step of the node `name` has asked for.
fn execute(name: &NodeId, out: &mut Output, queue: &mut Queue) {
    // The disk is instant. A real one answers only once the write is durable.
    queue.extend(out.persist.take().map(|persist| (name.clone(), Input::Persisted(persist.write))));

    for event in out.events.iter().filter(|event| !event.kind.is_routine()) {
        println!("{name}: {}", event.kind);
    }

    for request in out.requests.drain(..) {
        // The reply comes back with this id, which must be unique among a node's open calls.
        let call = CallId(CALLS.fetch_add(1, Ordering::Relaxed));
        let to = request.to.clone();
        queue.push_back((
            to,
            Input::Request { call, request, context: TraceContext::NONE, peer: None },
        ));
    }
    for (_, reply) in out.replies.drain(..) {
        queue.push_back((reply.to.node.clone(), Input::Reply(reply)));
    }
    out.clear();
}
