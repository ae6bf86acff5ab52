//! Collects everything that is drawn of one election group, in any format.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::downtime::{self, Downtime};
use super::election::{self, Election};
use super::job_lanes::JobLanes;
use super::lane::member_lane;
use super::marks::{Class, Lane};
use super::part::{Nothing, Part};
use super::tasks::Tasks;
use super::work_lane::work_lane;
use crate::explain::{Event, History, IntervalKind, Moment, Reviewer, campaigns};
use crate::time::{Band, length};
use crate::{Name, OrderBy};

const NODES_MAX: usize = 32;
/// The most elections that an image or a diagram shows in detail.
const ELECTIONS_MAX: usize = 6;
/// The most downtimes that an image or a diagram lists.
const DOWNTIMES_MAX: usize = 12;
/// The smallest correction of a clock that gets a remark, in nanoseconds.
const SKEW_MIN: u64 = 1_000_000;

/// The drawable data of one election group.
#[derive(Debug)]
pub(super) struct GroupChart {
    pub(super) name: String,
    pub(super) history: History,
    /// All members, including those without records, sorted by name.
    pub(super) nodes: Vec<Name>,
    /// The lane of each member, in the order of `nodes`.
    pub(super) lanes: Vec<Lane>,
    /// The leaderless and the unobserved intervals, which are shaded across all lanes.
    pub(super) outages: Lane,
    pub(super) elections: Vec<Election>,
    pub(super) has_work: bool,
    pub(super) first_start_end: Option<Moment>,
    pub(super) work: Lane,
    pub(super) jobs: JobLanes,
    /// The times without work.
    pub(super) downtimes: Vec<Downtime>,
    downtimes_left_out: usize,
    pub(super) tasks: Tasks,
    pub(super) part: Part,
    /// The time range that is drawn.
    pub(super) shown: Band,
}

/// The first few items of a list.
pub(super) struct Excerpt<'g, T> {
    pub(super) listed: Vec<&'g T>,
    pub(super) left_out: usize,
}

/// The text that gives the length of an outage, and the time that it measures.
pub(super) struct OutageLabel {
    pub(super) time: Band,
    pub(super) text: String,
}

/// The error of a member's clock. A larger error compares as greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Skew {
    nanos: u64,
    is_behind: bool,
}

impl GroupChart {
    pub(super) fn of(
        history: History,
        mut tasks: Tasks,
        part: Part,
    ) -> Result<GroupChart, Nothing> {
        let mut elections = election::elections(&history, campaigns(&history.events));
        let mut downtimes = downtime::downtimes(&history, &mut elections);

        // Narrow everything to the part before the diagnoses, which are costly.
        let shown = select(part, recorded_time(&history, &tasks), &mut elections)?;
        tasks.retain_overlapping(shown);
        downtimes.retain(|downtime| downtime.time.meets(shown));

        let reviewer = Reviewer::new(&history);
        let downtimes_left_out = downtime::diagnose(&reviewer, &mut downtimes);
        election::diagnose(&reviewer, &mut elections);
        let first_start_end = downtime::first_start_end(&history, &reviewer);

        let nodes = nodes(&history);
        let health = history.health();
        let lanes = nodes.iter().map(|node| member_lane(&history, &health, node)).collect();
        let jobs = JobLanes::of(&history, shown);

        Ok(GroupChart {
            name: name(&history),
            has_work: downtime::has_work(&history),
            first_start_end,
            work: work_lane(&history, &jobs.troubled),
            outages: outages(&history),
            jobs,
            history,
            nodes,
            lanes,
            elections,
            downtimes,
            downtimes_left_out,
            tasks,
            part,
            shown,
        })
    }

    /// Returns the index of a node, which is also that of its lane.
    pub(super) fn node(&self, name: &str) -> Option<usize> {
        self.nodes.binary_search_by(|node| str::cmp(node, name)).ok()
    }

    pub(super) fn events(&self, time: Band) -> &[Event] {
        self.history.during(Moment(time.from), Moment(time.to))
    }

    /// Returns the index in `downtimes` of the one that `election` is part of.
    pub(super) fn downtime_index(&self, election: &Election) -> Option<usize> {
        let from = election.downtime?.from;
        self.downtimes.binary_search_by_key(&from, |downtime| downtime.time.from).ok()
    }

    /// Whether `downtime` is only the wait for the group's first start, and so no outage.
    pub(super) fn is_first_start(&self, downtime: &Downtime) -> bool {
        downtime.is_first && self.first_start_end == Some(Moment(downtime.time.to))
    }

    /// Formats a time, with its date if the evidence ends on another day.
    pub(super) fn time_text(&self, at: Moment) -> String {
        let (_, last) = self.history.span();
        at.shown(last)
    }

    /// Returns the first elections. In a chart of the whole trace, a downtime has at most one.
    pub(super) fn first_elections(&self) -> Excerpt<'_, Election> {
        let all = self.elections.iter().filter(|one| one.term().is_some() || one.outage.is_some());
        let mut listed: Vec<&Election> = all.collect();
        let count = listed.len();

        if self.part == Part::All {
            listed
                .dedup_by(|next, first| next.downtime.is_some() && next.downtime == first.downtime);
        }
        listed.truncate(ELECTIONS_MAX);
        Excerpt { left_out: count - listed.len(), listed }
    }

    /// Returns the most important downtimes in time order.
    pub(super) fn worst_downtimes(&self) -> Excerpt<'_, Downtime> {
        let mut listed: Vec<&Downtime> = self.downtimes.iter().collect();
        listed.order_by_key(|downtime| downtime.rank());
        listed.truncate(DOWNTIMES_MAX);
        listed.order_by_key(|downtime| downtime.time.from);

        let left_out = self.downtimes.len() - listed.len() + self.downtimes_left_out;
        Excerpt { listed, left_out }
    }

    /// Returns each outage's label, the longest first. An outage is a time without work or, if no
    /// work is recorded, without a leader.
    pub(super) fn outage_labels(&self) -> Vec<OutageLabel> {
        let mut labels = Vec::new();
        for downtime in &self.downtimes {
            labels.push(OutageLabel { time: downtime.time, text: downtime.label() });
        }

        if !self.has_work {
            for outage in self.elections.iter().filter_map(|election| election.outage.as_ref()) {
                let text = format!("no leader for {}", outage.figure);
                labels.push(OutageLabel { time: outage.time, text });
            }
        }

        labels.order_by_key(|label| Reverse(label.time.len()));
        labels
    }

    /// Returns notes on corrected clocks, and on what is not drawn.
    pub(super) fn remarks(&self) -> Vec<String> {
        let name = &self.name;
        let mut remarks = Vec::new();
        for (node, skew) in largest_skews(&self.history) {
            let amount = length(skew.nanos);
            let side = if skew.is_behind { "behind" } else { "ahead" };
            remarks.push(format!(
                "{name}: the clock of {node} was {amount} {side}; its times are corrected"
            ));
        }

        if let Some(note) = self.history.left_out_note() {
            remarks.push(format!("{name}: {note}"));
        }
        if let count @ 1.. = self.downtimes_left_out {
            remarks.push(format!("{name}: {count} short times without work are not listed"));
        }
        if let count @ 1.. = self.jobs.left_out {
            remarks.push(format!("{name}: {count} jobs have no lane; `hustings stats` lists all"));
        }
        if self.nodes.len() == NODES_MAX {
            remarks.push(format!("{name}: only {NODES_MAX} members are drawn"));
        }
        remarks
    }
}

/// Returns the time that the records and the tasks cover. A leader's tasks may run long after the
/// last record of any member.
fn recorded_time(history: &History, tasks: &Tasks) -> Band {
    let (first, last) = history.span();
    let records = Band::new(first.0, last.0);
    match tasks.extent() {
        Some(tasks) if history.events.is_empty() => tasks,
        Some(tasks) => records.with(tasks),
        None => records,
    }
}

/// Keeps the elections that belong to `part`, and returns the time range to draw.
fn select(part: Part, recorded: Band, elections: &mut Vec<Election>) -> Result<Band, Nothing> {
    match part {
        Part::All => Ok(recorded),
        Part::Term(term) => {
            let terms = elections.iter().filter_map(Election::term);
            let known = terms.clone().min().zip(terms.max());

            elections.retain(|election| election.is_of(term));
            let time = elections.iter().map(|election| election.time).reduce(Band::with);
            time.map(Band::widened).ok_or(Nothing::Term { term, known })
        }
        Part::At(when) => {
            let Some(at) = when.within(recorded) else {
                return Err(Nothing::At { known: recorded.to_string() });
            };

            elections.retain(|election| election.whole().meets(at));
            Ok(elections.iter().map(|election| election.time.widened()).fold(at, Band::with))
        }
    }
}

fn name(history: &History) -> String {
    if history.cluster.is_empty() {
        return "agents".to_owned();
    }
    format!("{}/{}", history.cluster, history.group)
}

fn nodes(history: &History) -> Vec<Name> {
    let mut nodes = BTreeSet::from_iter([history.nodes(), history.silent()].concat());
    nodes.extend(history.eras().iter().map(|era| era.leader.clone()));
    nodes.into_iter().take(NODES_MAX).collect()
}

fn outages(history: &History) -> Lane {
    Lane::from([
        (Class::Leaderless, intervals(history, IntervalKind::Leaderless)),
        (Class::Unobserved, intervals(history, IntervalKind::Unobserved)),
    ])
}

fn intervals(history: &History, kind: IntervalKind) -> Vec<Band> {
    let intervals = history.intervals().iter().filter(|interval| interval.kind == kind);
    intervals.map(|interval| Band::new(interval.from.0, interval.until.0)).collect()
}

/// Returns each node's largest clock correction, if it is at least `SKEW_MIN`.
fn largest_skews(history: &History) -> BTreeMap<&Name, Skew> {
    let mut skews = BTreeMap::new();
    for event in &history.events {
        let Some(wall) = event.record.wall else { continue };
        let skew = Skew { nanos: wall.abs_diff(event.at.0), is_behind: wall < event.at.0 };
        if skew.nanos >= SKEW_MIN {
            let largest = skews.entry(event.node()).or_insert(skew);
            *largest = skew.max(*largest);
        }
    }
    skews
}
