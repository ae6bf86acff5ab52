//! Publishes, as spans, the state of an agent that is not a member of the cluster.

use std::time::Duration;

use tokio::sync::watch;
use tracing::instrument::WithSubscriber;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::{Agent, AgentState, TARGET, set, setup};
use crate::host::debug::debug_in_one_line;

/// An unchanged state is recorded again after this time, so that a reader can tell a dead agent.
const REFRESH: Duration = Duration::from_secs(10);

/// Publishes an agent's state until it is dropped. [`Agent::publish`] creates it.
#[must_use = "the state is withdrawn when this is dropped"]
pub struct StatePublisher {
    source: Source,
    state: watch::Sender<Option<String>>,
}

debug_in_one_line!(StatePublisher);

#[derive(Debug, Clone)]
struct Source {
    agent: Agent,
    /// Tells replicas and restarts of one agent apart.
    instance: u64,
}

impl Agent {
    /// Publishes `state` as an `agent.state` span on each change and every 10 s, until the result
    /// is dropped. `hustings state` reads these spans. This is for agents outside the Raft cluster;
    /// a member uses [`Elector::set_status`](crate::Elector::set_status) instead.
    ///
    /// ```no_run
    /// use hustings::agent::{Activity, Agent, AgentState};
    ///
    /// let state = Agent::new("writer").publish(&AgentState::new(Activity::Idle));
    /// state.set(&AgentState::new(Activity::Working).goal("write trip-44").queue(1));
    /// ```
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn publish(&self, state: &AgentState) -> StatePublisher {
        let source = Source { agent: self.clone(), instance: rand::random() };
        let publisher = StatePublisher { source: source.clone(), state: watch::Sender::new(None) };
        publisher.set(state);
        let mut current = publisher.state.subscribe();
        let refresh = async move {
            loop {
                match tokio::time::timeout(REFRESH, current.changed()).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) => return,
                    // The borrow keeps a change from being recorded before this older state.
                    Err(_) => source.record(current.borrow().as_deref()),
                }
            }
        };
        tokio::spawn(refresh.with_current_subscriber());
        publisher
    }
}

impl StatePublisher {
    /// Replaces the published state, and records a span if it has changed.
    pub fn set(&self, state: &AgentState) {
        self.replace(Some(state.to_string()));
    }

    fn replace(&self, state: Option<String>) {
        self.state.send_if_modified(|current| {
            let is_new = *current != state;
            if is_new {
                self.source.record(state.as_deref());
                *current = state;
            }
            is_new
        });
    }
}

impl Drop for StatePublisher {
    fn drop(&mut self) {
        self.replace(None);
    }
}

impl Source {
    /// Records an `agent.state` span. `None` withdraws the state.
    fn record(&self, state: Option<&str>) {
        let span = tracing::info_span!(target: TARGET, parent: None, "agent.state");
        setup::set_first(&span, "gen_ai.agent.name", &self.agent.name);
        set(&span, "agent.instance", Some(&format!("{:016x}", self.instance)));
        set(&span, "agent.status", state);
        span.set_attribute("agent.status.interval", REFRESH.as_secs_f64());
    }
}
