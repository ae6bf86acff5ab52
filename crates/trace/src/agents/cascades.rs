//! Finds the agents in which chains of errors and slowdowns began. An agent's waits and its calls
//! to other agents do not count towards its own time.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Act, Ancestors, Kind, covered};
use crate::moment::{Moment, spoken};
use crate::{Name, OrderBy};

const NAMED_MAX: usize = 5;
/// An agent's own time is slow above this multiple of its usual one, plus `NOISE`.
const SLOW_FACTOR: u32 = 3;
const NOISE: Duration = Duration::from_millis(50);

/// The AI agents in which errors and slowdowns began. `Display` prints one finding per line.
///
/// Both spread to callers. So an error is attributed to the deepest failing agent in a call chain,
/// and a slowdown to the agent whose time, excluding waits and calls to other agents, grew first.
#[derive(Debug, Clone, Default)]
pub struct Cascades {
    errors: Vec<ErrorOrigin>,
    slowdowns: Vec<Slowdown>,
}

#[derive(Debug, Clone)]
struct ErrorOrigin {
    agent: Name,
    /// Whether the agent recorded an error itself. If not, only calls to it are known to fail.
    is_confirmed: bool,
    count: u64,
    first: Moment,
    error: Option<Name>,
    /// The model or tool whose call failed within the first error.
    source: Option<Name>,
    /// The calling agents that failed as a result.
    reached: BTreeSet<Name>,
}

#[derive(Debug, Clone)]
struct Slowdown {
    agent: Name,
    since: Moment,
    usual: Duration,
    slow: Duration,
}

impl Cascades {
    /// Finds where errors and slowdowns began among `acts`, the recorded operations of agents.
    #[must_use]
    pub fn of(acts: &[Act]) -> Cascades {
        let ancestors = Ancestors::of(acts);
        Cascades { errors: error_origins(acts, &ancestors), slowdowns: slowdowns(acts, &ancestors) }
    }

    /// Returns the agent that slowed down first, with its median time per call before and after,
    /// excluding waits and calls to other agents. Returns `None` if no agent slowed down.
    #[must_use]
    pub fn first_slowdown(&self) -> Option<(&Name, Duration, Duration)> {
        self.slowdowns.first().map(|first| (&first.agent, first.usual, first.slow))
    }

    /// Returns a JSON object: `error_origins` (most frequent first), `slowdowns` (earliest first).
    #[must_use]
    pub fn to_json(&self) -> Value {
        let error = |origin: &ErrorOrigin| {
            json!({
                "agent": &*origin.agent,
                "confirmed": origin.is_confirmed,
                "errors": origin.count,
                "first": origin.first.to_string(),
                "error": origin.error.as_deref(),
                "model_or_tool": origin.source.as_deref(),
                "reached": origin.reached.iter().map(|name| &**name).collect::<Vec<_>>(),
            })
        };

        let slowdown = |slowdown: &Slowdown| {
            json!({
                "agent": &*slowdown.agent,
                "since": slowdown.since.to_string(),
                "usual_s": slowdown.usual.as_secs_f64(),
                "slow_s": slowdown.slow.as_secs_f64(),
            })
        };

        json!({
            "error_origins": self.errors.iter().map(error).collect::<Vec<_>>(),
            "slowdowns": self.slowdowns.iter().map(slowdown).collect::<Vec<_>>(),
        })
    }
}

/// A step that the leader runs itself has no agent, and is named after the step. A workflow is no
/// agent.
fn agent_of(act: &Act) -> Option<Name> {
    match act.step().filter(|_| act.is_local_step()) {
        Some(step) => Some(format!("step {}", &**step).as_str().into()),
        None => act.about.clone().filter(|_| !act.is_workflow()),
    }
}

fn error_origins(acts: &[Act], ancestors: &Ancestors<'_>) -> Vec<ErrorOrigin> {
    let is_agent = |act: &&Act| matches!(act.kind, Kind::Worked | Kind::Asked);
    let mut failed: Vec<&Act> = acts.iter().filter(|act| act.has_own_error()).collect();
    failed.order_by_key(|act| act.end);
    let callers = |act| ancestors.chain(act).skip(1).take_while(|act| act.error.is_some());

    // `propagated` has the callers that failed along with an agent below them, `sources` the failed
    // model or tool below each span, and `workers` the agents that recorded their own failure.
    let (mut propagated, mut sources, mut workers) =
        (HashSet::new(), HashMap::new(), HashSet::new());
    for act in &failed {
        if is_agent(act) {
            propagated.extend(callers(act).map(Act::key));
            // A worker's span is a sibling of its step's span.
            let is_worker = act.kind == Kind::Worked;
            workers.extend(is_worker.then_some((act.trace, act.parent, &act.about)));
        } else {
            sources.insert((act.trace, act.parent), &act.about);
        }
    }

    // The other failed agents are origins. A failed call is skipped if its worker has the error.
    let mut origins: BTreeMap<(Name, bool), ErrorOrigin> = BTreeMap::new();
    for act in failed.into_iter().filter(is_agent).filter(|act| !propagated.contains(&act.key())) {
        let is_confirmed = act.kind == Kind::Worked;
        let is_explained = !is_confirmed && workers.contains(&(act.trace, act.parent, &act.about));
        let Some(agent) = agent_of(act).filter(|_| !is_explained) else { continue };
        let origin = origins.entry((agent.clone(), is_confirmed)).or_insert_with(|| ErrorOrigin {
            agent,
            is_confirmed,
            count: 0,
            first: Moment(act.end),
            error: act.error.clone(),
            source: sources.get(&act.key()).copied().cloned().flatten(),
            reached: BTreeSet::new(),
        });
        origin.count += 1;
        let reached = callers(act).filter(|act| act.kind == Kind::Worked).filter_map(agent_of);
        origin.reached.extend(reached.filter(|caller| *caller != origin.agent));
    }
    let mut origins: Vec<_> = origins.into_values().collect();
    origins.order_by_key(|origin| (std::cmp::Reverse(origin.count), origin.first));
    origins
}

fn slowdowns(acts: &[Act], ancestors: &Ancestors<'_>) -> Vec<Slowdown> {
    // The intervals that each agent's span spent waiting or calling other agents.
    let mut blocked: HashMap<(u128, u64), Vec<(u64, u64)>> = HashMap::new();
    for act in acts.iter().filter(|it| matches!(it.kind, Kind::Worked | Kind::Asked | Kind::Waited))
    {
        if let Some(caller) = ancestors.chain(act).skip(1).find(|act| act.kind == Kind::Worked) {
            let within = (act.start.max(caller.start), act.end.min(caller.end));
            blocked.entry(caller.key()).or_default().push(within);
        }
    }

    // The start and own time of each span, by agent.
    let mut own: BTreeMap<Name, Vec<(u64, Duration)>> = BTreeMap::new();
    for act in acts.iter().filter(|act| act.kind == Kind::Worked) {
        let blocked =
            Duration::from_nanos(blocked.get_mut(&act.key()).map_or(0, |blocked| covered(blocked)));
        if let Some(agent) = agent_of(act) {
            own.entry(agent).or_default().push((act.start, act.took().saturating_sub(blocked)));
        }
    }
    let mut found: Vec<_> =
        own.into_iter().filter_map(|(agent, own)| slowdown(agent, own)).collect();
    found.order_by_key(|slowdown| slowdown.since);
    found
}

/// Finds the first run of mostly slow requests. The first fifth is the baseline.
fn slowdown(agent: Name, mut own: Vec<(u64, Duration)>) -> Option<Slowdown> {
    own.sort_unstable();
    let sorted = |mut times: Vec<Duration>| {
        times.sort_unstable();
        times
    };
    let baseline = sorted(own.iter().take((own.len() / 5).max(3)).map(|(_, own)| *own).collect());
    let (usual, p90) = (baseline[baseline.len() / 2], baseline[baseline.len() * 9 / 10]);
    let limit = usual.saturating_mul(SLOW_FACTOR).max(p90).saturating_add(NOISE);
    let is_slow = |(_, own): &&(u64, Duration)| *own > limit;
    // A longer recording has more chances of a run by accident, so it needs a longer run.
    let length = (2 * own.len().ilog2() as usize + 1).max(7);
    let at = own.windows(length).position(|run| 2 * run.iter().filter(is_slow).count() > length)?;
    let slow = sorted(own[at..].iter().filter(is_slow).map(|(_, own)| *own).collect());
    let since = Moment(own[at..].iter().find(is_slow)?.0);
    Some(Slowdown { agent, since, usual, slow: slow[slow.len() / 2] })
}

impl fmt::Display for Cascades {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.errors.iter().take(NAMED_MAX).try_for_each(|origin| writeln!(f, "{origin}"))?;
        for (at, slowdown) in self.slowdowns.iter().take(NAMED_MAX).enumerate() {
            let Slowdown { agent, since, usual, slow } = slowdown;
            let what = if at == 0 { "origin of the slowdown" } else { "slowed down later" };
            let (usual, slow) = (spoken(*usual), spoken(*slow));
            writeln!(f, "{what}: {agent}, whose own time grew from {usual} to {slow} at {since}")?;
        }
        match [self.errors.len(), self.slowdowns.len()].iter().any(|count| *count > NAMED_MAX) {
            true => writeln!(f, "--json lists further origins"),
            false => Ok(()),
        }
    }
}

impl fmt::Display for ErrorOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ErrorOrigin { agent, count, first, .. } = self;
        let times = if *count == 1 { "once".to_owned() } else { format!("{count} times") };
        match self.is_confirmed {
            true => write!(f, "origin of errors: {agent} failed {times}")?,
            false => write!(f, "calls to {agent} failed {times} with no error recorded there")?,
        }
        write!(f, ", first at {first}")?;
        self.error.iter().try_for_each(|error| write!(f, " with {error}"))?;
        self.source.iter().try_for_each(|source| write!(f, ", in its call of {source}"))?;
        let reached: Vec<String> = self.reached.iter().map(Name::to_string).collect();
        match reached.is_empty() {
            true => Ok(()),
            false => write!(f, "; that made {} fail too", reached.join(", ")),
        }
    }
}
