//! Builds and prints the timeline of one request: an agent task, or a trace's other operations.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use super::notes::Note;
use super::{Act, Cost, Kind, grouping};
use crate::moment::{Moment, spoken};
use crate::{Name, printable};

/// One job that AI agents worked on, with its operations ([`Act`]s). `Display` gives its timeline.
///
/// It holds either all operations of one task (a job with an id), even across traces and leaders,
/// or all operations of one trace that belong to no task.
#[derive(Debug, Clone)]
pub struct Request {
    /// The trace id.
    pub trace: u128,
    /// The task id, if it is a task.
    pub task: Option<Name>,
    /// The start time.
    pub from: Moment,
    /// The time from its first act to its report, or else to the end of its last act or workflow.
    /// A task that [still waits](Request::is_waiting) lasts until the end of the input.
    pub lasted: Duration,
    /// The time spent queued, without a leader, or waiting. Does not overlap `worked`.
    pub waited: Duration,
    /// The time in which agents, models or tools worked on it.
    pub worked: Duration,
    /// The number of times that a new leader resumed it.
    pub resumed: usize,
    /// The acts, in time order.
    pub acts: Vec<Act>,
}

/// Groups `acts` into one [`Request`] per task and one for the remaining acts of each trace. The
/// requests are sorted by start time. If a task id runs again in a new trace, after its outcome was
/// reported or in another Raft group, that run is a separate request.
#[must_use]
pub fn requests(acts: &[Act]) -> Vec<Request> {
    let copy = |positions: Vec<usize>| positions.into_iter().map(|at| acts[at].clone()).collect();
    let groups = grouping::group(acts).into_iter();
    let mut requests: Vec<Request> = groups.map(copy).filter_map(Request::of).collect();
    requests.sort_by_key(|request| request.from);

    let ends = requests.iter().flat_map(|request| &request.acts).map(|act| act.end);
    let end = Moment(ends.max().unwrap_or_default());
    for request in &mut requests {
        request.wait_until(end);
    }
    requests
}

impl Request {
    fn of(mut acts: Vec<Act>) -> Option<Request> {
        acts.sort_by_key(|act| {
            let is_opening = matches!(act.kind, Kind::Announced | Kind::Resumed);
            (act.start, !is_opening, std::cmp::Reverse(act.end), act.kind)
        });
        let report = acts.iter().rfind(|act| act.kind == Kind::Reported).map(|act| act.end);
        let (first, end) = (acts.first()?, report.or(last_to_end(&acts).map(|act| act.end))?);
        let mut request = Request {
            trace: first.trace,
            task: acts.iter().find_map(|act| act.task.clone()),
            from: Moment(first.start),
            lasted: Moment(end).since(Moment(first.start)),
            waited: Duration::ZERO,
            worked: Duration::ZERO,
            resumed: takeovers(&acts).count(),
            acts,
        };
        request.divide_time();
        Some(request)
    }

    /// Extends a task that [still waits](Request::is_waiting) to `end`, the end of the input.
    pub fn wait_until(&mut self, end: Moment) {
        if self.is_waiting() {
            self.lasted = self.lasted.max(end.since(self.from));
            self.divide_time();
        }
    }

    fn divide_time(&mut self) {
        let shares = self.shares();
        self.waited = shares.queued + shares.no_leader + shares.other_waits;
        self.worked = shares.working;
    }

    pub(crate) fn is_announced(&self) -> bool {
        self.acts.iter().any(|act| act.kind == Kind::Announced)
    }

    /// Returns the outcome last reported for this request, such as `done`; `None` if there is none.
    #[must_use]
    pub fn outcome(&self) -> Option<&Name> {
        self.acts.iter().rev().find(|act| act.kind == Kind::Reported)?.about.as_ref()
    }

    /// Returns the error type of the request's operation that ended last; a workflow stands for
    /// the operations below it. Returns `None` if that operation succeeded, or if the request has a
    /// task id: use [`Request::outcome`] then.
    #[must_use]
    pub fn error(&self) -> Option<&Name> {
        last_to_end(&self.acts)?.error.as_ref().filter(|_| self.task.is_none())
    }

    /// Returns the number of this request's operations, such as model or tool calls, that failed.
    #[must_use]
    pub fn failures(&self) -> usize {
        self.acts.iter().filter(|act| act.error.is_some()).count()
    }

    /// Returns the `cluster/group` of the request's last leader; `None` if no span names one.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.acts.iter().rev().find_map(Act::group)
    }

    /// Returns a line such as `Time: no leader 171 ms (55 %), working 140 ms (45 %); 1910 tokens`.
    #[must_use]
    pub fn summary(&self) -> String {
        let spent = spent(&self.acts).replacen(',', ";", 1);
        format!("Time: {}{spent}", self.shares())
    }

    /// Counts the leader changes during this request for which no span records how long the request
    /// was stalled. The field `waited` does not include those stalls.
    #[must_use]
    pub fn unknown_gaps(&self) -> usize {
        takeovers(&self.acts).filter(|(before, _)| !before.iter().any(Act::is_stall)).count()
    }

    /// Returns the fraction of the task's time without work.
    pub(crate) fn overhead(&self) -> f64 {
        let lasted = self.lasted.as_secs_f64();
        if lasted > 0.0 { (1.0 - self.worked.as_secs_f64() / lasted).max(0.0) } else { 0.0 }
    }

    /// Returns how long the task stalled at each change of leader, where that is known.
    pub(crate) fn resumptions(&self) -> impl Iterator<Item = Duration> {
        takeovers(&self.acts).filter_map(|(before, act)| {
            let wait = before.iter().rev().find(|act| act.is_stall()).map(|wait| wait.start);
            // Without a wait span, use the gap, unless a killed leader ran its own step in it.
            let last = before.iter().max_by_key(|act| act.end).filter(|_| act.detail.is_some());
            let gap = last.filter(|last| last.kind != Kind::Awarded || last.by != last.about);
            Some(Moment(act.start).since(Moment(wait.or(gap.map(|last| last.end))?)))
        })
    }
}

/// Returns the act that ends a request without a report. Of several that end together, the first.
fn last_to_end(acts: &[Act]) -> Option<&Act> {
    acts.iter().rev().max_by_key(|act| (!act.is_in_workflow(), act.end))
}

/// Returns each leader's first resumption, with the acts since the previous one.
pub(super) fn takeovers(acts: &[Act]) -> impl Iterator<Item = (&[Act], &Act)> {
    let (mut seen, mut from) = (HashSet::new(), 0);
    let resumed = acts.iter().enumerate().filter(|(_, act)| act.kind == Kind::Resumed);
    resumed
        .filter(move |(_, act)| act.election.as_ref().is_none_or(|id| seen.insert(id)))
        .map(move |(at, act)| (&acts[std::mem::replace(&mut from, at)..at], act))
}

/// Returns the usage of `acts` as a suffix such as `, at least 1910 tokens`.
pub(super) fn spent<'a>(acts: impl IntoIterator<Item = &'a Act> + Clone) -> String {
    let is_lower_bound = acts
        .clone()
        .into_iter()
        .any(|act| act.lacks_usage() || act.shows_loss() || act.is_sampled());
    usage(&Cost::of(acts), is_lower_bound)
}

fn usage(cost: &Cost, is_lower_bound: bool) -> String {
    let bound = if is_lower_bound { "at least " } else { "" };
    let mut text = match cost.tokens[0].saturating_add(cost.tokens[1]) {
        0 if is_lower_bound => ", tokens unknown".to_owned(),
        0 => String::new(),
        tokens => format!(", {bound}{tokens} tokens"),
    };
    for (currency, amount) in &cost.money {
        text += &format!(", {bound}{amount:.6} {currency}");
    }
    text
}

impl Act {
    /// Returns a line such as `planner-0 assigns research to writer (elected in T4)`.
    pub(crate) fn sentence(&self) -> String {
        let name =
            |name: &Option<Name>| name.as_ref().map_or("(unknown)".to_owned(), Name::to_string);
        let by = name(&self.by);
        let about = name(&self.about);
        let took = spoken(self.took());
        let detail = self.detail.as_ref().map_or("a step".to_owned(), Name::to_string);

        let mut text = match self.kind {
            Kind::Announced => "the task is announced".to_owned(),
            Kind::Awarded if self.by.is_some() && self.by == self.about => {
                format!("{by} begins {detail}")
            }
            Kind::Awarded => format!("{by} assigns {detail} to {about}"),
            Kind::Waited if self.by.is_some() => format!("{by} waits {took} for {about}"),
            Kind::Waited => format!("stalled for {took}: no {about}"),
            Kind::Resumed if self.detail.is_none() => {
                format!("{by} takes over, after an unknown time without a leader")
            }
            Kind::Resumed => format!("{by} takes over from {detail}"),
            Kind::Reported => format!("{by} reports: {about}"),
            Kind::Worked if self.step().is_some() => format!("{about} runs {detail} for {took}"),
            Kind::Asked if self.step().is_some() => format!("{about} takes {took} for {detail}"),
            Kind::Worked if self.is_workflow() => format!("the workflow {about} takes {took}"),
            Kind::Worked => format!("{about} works for {took}"),
            Kind::Asked => format!("the call to {about} takes {took}"),
            Kind::Model => format!("{by} calls the model {about}: {took}"),
            Kind::Tool if self.is_retrieval() => format!("{by} calls {about}: {took}"),
            Kind::Tool => format!("{by} calls the tool {about}: {took}"),
        };

        text += &usage(
            &Cost::of([self]),
            self.lacks_usage() || self.kind == Kind::Model && self.is_cut_short(),
        );
        if let Some(error) = &self.error {
            text += &match self.error_message().map(printable) {
                Some(message) if error == "error" => format!(", FAILED: {message}"),
                Some(message) => format!(", FAILED: {error} ({message})"),
                None => format!(", FAILED: {error}"),
            };
        }

        let leads = matches!(self.kind, Kind::Awarded | Kind::Resumed | Kind::Reported);
        match self.term() {
            Some(term) if leads => format!("{text} (elected in T{})", printable(term)),
            _ => text,
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &[])
    }
}

impl Request {
    pub(super) fn write(&self, f: &mut fmt::Formatter<'_>, notes: &[Note]) -> fmt::Result {
        let task = self.task.as_ref().map_or("a request".to_owned(), Name::to_string);
        write!(f, "{task}, {}: {}", self.from, spoken(self.lasted))?;
        self.error().map_or(Ok(()), |error| write!(f, ", FAILED: {error}"))?;
        if self.task.is_some() && !self.is_announced() {
            f.write_str(" or more, as its announcement is not in the input")?;
        }
        if self.task.is_some() && !self.acts.iter().any(|act| act.kind == Kind::Reported) {
            f.write_str(", with no recorded end")?;
        }
        if self.is_waiting() {
            f.write_str(", still waiting")?;
        }
        match self.resumed {
            0 => writeln!(f)?,
            1 => writeln!(f, ", resumed by another leader")?,
            times => writeln!(f, ", resumed by {times} other leaders")?,
        }

        // A compensation is appended to its act's line. Other notes get their own lines.
        let (marks, events): (Vec<_>, _) = notes.iter().partition(|it| it.kind == "compensation");
        let marks: HashMap<_, _> = marks.into_iter().map(|it| ((it.trace, it.span), it)).collect();
        let line = |act: &Act| {
            let indent = if matches!(act.kind, Kind::Model | Kind::Tool) { "  " } else { "" };
            let mark = marks.get(&act.key()).map(|mark| format!(", {}", mark.sentence()));
            (act.start, format!("{indent}{}{}", act.sentence(), mark.unwrap_or_default()))
        };
        let events = events.into_iter().map(|note| (note.at, format!("  {}", note.sentence())));
        let mut lines: Vec<_> = self.acts.iter().map(line).chain(events).collect();
        lines.sort_by_key(|(at, _)| *at);
        for (at, line) in lines {
            let since = Moment(at).since(self.from).as_secs_f64() * 1000.0;
            writeln!(f, "{since:>9.1} ms  {line}")?;
        }
        self.repeated_steps().iter().try_for_each(|step| writeln!(f, "{step}"))?;
        self.write_leader(f)?;
        f.write_str(&self.summary())
    }

    /// Names the leader of work outside tasks. A task's own lines name its leaders.
    fn write_leader(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let with_term = self.acts.iter().find_map(|act| Some((act, act.term()?)));
        let (None, Some((act, term))) = (&self.task, with_term) else { return Ok(()) };

        let leader = printable(act.leader().unwrap_or("(unknown)"));
        let job = act.job().map(|job| format!(", job {}", printable(job))).unwrap_or_default();
        writeln!(f, "Leader: {leader} (elected in T{}){job}", printable(term))
    }
}
