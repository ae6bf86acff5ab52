//! Warns when a custom transport stalls together with the application's tokio runtime.
//!
//! A member has its own thread, but a broker's client does its I/O on the runtime that connected it.

use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::host::sync::Mutex;
use crate::raft::types::{Millis, NodeId, whole_millis};

const WARN_EVERY: Duration = Duration::from_mins(1);

pub(crate) struct RuntimeWatch {
    node: NodeId,
    runtime: Handle,
    /// A longer stall endangers the lease.
    stall_max: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// An empty task on the application's runtime, and when it was spawned.
    probe: Option<(JoinHandle<()>, Instant)>,
    /// The time of the first request since the last answer.
    unanswered_since: Option<Instant>,
    warned_at: Option<Instant>,
}

impl RuntimeWatch {
    /// Watches the caller's runtime, if it has one.
    pub(crate) fn of_current(node: NodeId, lease: Duration) -> Option<RuntimeWatch> {
        let runtime = Handle::try_current().ok()?;
        Some(RuntimeWatch { node, runtime, stall_max: lease / 2, state: Mutex::default() })
    }

    /// Warns if both a request and an empty probe task have been waiting for over `stall_max`.
    pub(super) fn record_request(&self) {
        let now = Instant::now();
        let mut state = self.state.lock();
        let unanswered_since = *state.unanswered_since.get_or_insert(now);

        state.probe.take_if(|(task, _)| task.is_finished());
        let (_, probed_at) = state.probe.get_or_insert_with(|| (self.runtime.spawn(async {}), now));

        let stalled = now.duration_since(unanswered_since.max(*probed_at));
        if stalled > self.stall_max && state.warned_at.is_none_or(|at| now > at + WARN_EVERY) {
            state.warned_at = Some(now);
            warn(self.node.clone(), Millis(whole_millis(stalled)));
        }
    }

    pub(super) fn record_answer(&self) {
        self.state.lock().unanswered_since = None;
    }
}

fn warn(node: NodeId, stalled: Millis) {
    crate::host::logging::defer(move || {
        tracing::warn!(
            target: "hustings::transport", %node,
            "the application's tokio runtime has been blocked for {stalled}, and the custom transport got no answer \
             meanwhile, which can cost the lease. Find the blocking call, and connect the transport's client on a \
             runtime of its own"
        );
    });
}
