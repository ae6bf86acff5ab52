//! Chooses an election's trace id for the driver's loop, so that its requests wait for no span, and
//! applies the rate limit. It shares no state with the observer thread, which may lag or block.

use std::collections::HashMap;

use super::budget::Budgets;
use super::source::Source;
use super::{ELECTIONS_PER_MINUTE, Spans};
use crate::host::sync::{Mutex, Once};
use crate::observe::observer::{Reservation, Reserver};
use crate::raft::event::Event;
use crate::raft::types::GroupId;
use crate::telemetry::TARGET;
use crate::telemetry::setup_check::Support;

#[derive(Debug)]
pub(in crate::telemetry) struct Reservations(Mutex<State>);

#[derive(Debug)]
struct State {
    source: Source,
    elections_per_minute: u32,
    budgets: HashMap<GroupId, Budgets>,
}

impl Reservations {
    /// Reserves for the global provider, until [`Reservations::configure`] names another.
    pub(in crate::telemetry) fn new() -> Reservations {
        Reservations(Mutex::new(State {
            source: Source::Global,
            elections_per_minute: ELECTIONS_PER_MINUTE,
            budgets: HashMap::new(),
        }))
    }

    pub(in crate::telemetry) fn configure(&self, spans: &Spans) {
        self.with_state(|state| {
            state.source = spans.shared.source.clone();
            state.elections_per_minute = spans.shared.setup.elections_per_minute;
        });
    }

    fn with_state<T>(&self, action: impl FnOnce(&mut State) -> T) -> T {
        action(&mut self.0.lock())
    }
}

impl State {
    fn budgets(&mut self, group: &GroupId) -> &mut Budgets {
        self.budgets.entry(group.clone()).or_insert_with(|| Budgets::new(self.elections_per_minute))
    }
}

impl Reserver for Reservations {
    fn reserve(&self, started: &Event) -> Option<Reservation> {
        self.with_state(|state| {
            (state.source.support(&started.who) == Support::Full).then(|| Reservation {
                trace_id: rand::random::<u128>().max(1),
                is_sampled: state.budgets(&started.who.group).elections.take(started.at),
            })
        })
    }

    fn samples_term(&self, advanced: &Event) -> bool {
        self.with_state(|state| state.budgets(&advanced.who.group).votes.take(advanced.at))
    }

    fn record_leader(&self, changed: &Event) {
        self.with_state(|state| state.budgets.remove(&changed.who.group));
    }

    fn warn_of_missed_context(&self) {
        static WARNED: Once = Once::new();
        if WARNED.is_completed() {
            return;
        }

        let source = self.with_state(|state| state.source.clone());
        crate::host::logging::defer(move || {
            if source.has_provider() {
                WARNED.call_once(log_missed_context);
            }
        });
    }
}

/// A busy machine causes this in a correct set-up too, so it is no warning.
fn log_missed_context() {
    tracing::debug!(
        name: "raft.telemetry.context_missed",
        target: TARGET,
        "a vote request left without its trace context, because the observer thread was late. Build \
         the tracer provider with hustings::telemetry::tracer_provider(exporter, sampler) (feature \
         `otel-sdk`), and do not replace its sampler or id generator"
    );
}
