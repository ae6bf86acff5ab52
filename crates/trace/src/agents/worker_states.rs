//! Collects the states that workers (AI agents outside the cluster) publish as spans.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::moment::Moment;
use crate::name::{Name, Names};
use crate::span::Span;

/// Each state with the interval of its repetitions. `None` withdraws the state.
pub(crate) type Records = BTreeMap<Moment, (Option<Name>, Duration)>;

/// The states that workers have published with `Agent::publish`.
#[derive(Debug, Clone, Default)]
pub struct WorkerStates {
    pub(crate) records: BTreeMap<(Name, Name), Records>, // By agent name and instance.
}

impl WorkerStates {
    pub(super) fn add(&mut self, span: &Span<'_>, names: &mut Names) {
        let mut name = |key| span.attributes.text(key).map(|text| names.get(text));
        let Some(worker) = name("gen_ai.agent.name").zip(name("agent.instance")) else { return };
        let interval = span.attributes.float("agent.status.interval").unwrap_or_default();
        let record =
            (name("agent.status"), Duration::try_from_secs_f64(interval).unwrap_or_default());
        self.records.entry(worker).or_default().insert(Moment(span.start), record);
    }

    /// Returns the time at which any worker last published its state; `None` if none has.
    #[must_use]
    pub fn end(&self) -> Option<Moment> {
        self.records.values().filter_map(|records| records.keys().next_back()).copied().max()
    }
}
