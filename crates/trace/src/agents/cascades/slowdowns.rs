//! Finds the agents whose *own time* grew: their time without waits and calls to other agents.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use serde_json::{Value, json};

use super::agent_of;
use crate::agents::act::SpanKey;
use crate::agents::intervals::{Interval, covered};
use crate::agents::{Act, Ancestors, Kind};
use crate::moment::Moment;
use crate::{Name, OrderBy};

/// An agent's own time is slow above this multiple of its usual one, plus `NOISE`.
const SLOW_FACTOR: u32 = 3;
const NOISE: Duration = Duration::from_millis(50);

#[derive(Debug, Clone)]
pub(super) struct Slowdown {
    pub(super) agent: Name,
    pub(super) since: Moment,
    pub(super) usual: Duration,
    pub(super) slow: Duration,
}

/// One span of an agent's work.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Sample {
    start: u64,
    own_time: Duration,
}

/// Returns the slowdowns, the earliest first.
pub(super) fn find<'a>(acts: &'a [Act], ancestors: &Ancestors<'a>) -> Vec<Slowdown> {
    let mut blocked = blocked_intervals(acts, ancestors);

    let mut by_agent: BTreeMap<Name, Vec<Sample>> = BTreeMap::new();
    for act in acts.iter().filter(|act| act.kind == Kind::Worked) {
        let Some(agent) = agent_of(act) else { continue };
        let blocked_for = blocked.get_mut(&act.key()).map_or(Duration::ZERO, |it| covered(it));
        let own_time = act.took().saturating_sub(blocked_for);
        by_agent.entry(agent).or_default().push(Sample { start: act.start, own_time });
    }

    let mut found: Vec<Slowdown> =
        by_agent.into_iter().filter_map(|(agent, samples)| Slowdown::of(agent, samples)).collect();
    found.order_by_key(|slowdown| slowdown.since);
    found
}

/// Returns the intervals that each agent's span spent waiting or calling other agents.
fn blocked_intervals<'a>(
    acts: &'a [Act],
    ancestors: &Ancestors<'a>,
) -> HashMap<SpanKey, Vec<Interval>> {
    let mut blocked: HashMap<SpanKey, Vec<Interval>> = HashMap::new();
    for act in acts {
        if matches!(act.kind, Kind::Worked | Kind::Asked | Kind::Waited)
            && let Some(caller) = ancestors.above(act).find(|act| act.kind == Kind::Worked)
        {
            blocked.entry(caller.key()).or_default().push(act.interval().within(caller.interval()));
        }
    }
    blocked
}

impl Slowdown {
    /// Finds the first run of mostly slow samples.
    fn of(agent: Name, mut samples: Vec<Sample>) -> Option<Slowdown> {
        samples.sort_unstable();

        // The first fifth is the baseline.
        let baseline = sorted_own_times(samples.iter().take((samples.len() / 5).max(3)));
        let usual = baseline[baseline.len() / 2];
        let p90 = baseline[baseline.len() * 9 / 10];
        let limit = usual.saturating_mul(SLOW_FACTOR).max(p90).saturating_add(NOISE);

        // A longer recording has more chances of a run by accident, so it needs a longer run.
        let run_length = (2 * samples.len().ilog2() as usize + 1).max(7);
        let first_run = samples
            .windows(run_length)
            .position(|run| 2 * slower_than(limit, run).count() > run_length)?;

        let rest = &samples[first_run..];
        let since = Moment(slower_than(limit, rest).next()?.start);
        let slow = sorted_own_times(slower_than(limit, rest));
        Some(Slowdown { agent, since, usual, slow: slow[slow.len() / 2] })
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "agent": &*self.agent,
            "since": self.since.to_string(),
            "usual_s": self.usual.as_secs_f64(),
            "slow_s": self.slow.as_secs_f64(),
        })
    }
}

fn slower_than(limit: Duration, samples: &[Sample]) -> impl Iterator<Item = &Sample> {
    samples.iter().filter(move |sample| sample.own_time > limit)
}

fn sorted_own_times<'a>(samples: impl Iterator<Item = &'a Sample>) -> Vec<Duration> {
    let mut times: Vec<Duration> = samples.map(|sample| sample.own_time).collect();
    times.sort_unstable();
    times
}
