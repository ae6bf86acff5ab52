//! Renders outages and elections as an HTML page, an SVG image or a Mermaid diagram.
//!
//! ```
//! use hustings_trace::Reader;
//! use hustings_trace::internal::render::{Part, Timeline};
//!
//! let mut timeline = Timeline::new(Part::All);
//! Reader::new().read("planner.journal", &b""[..], &mut |read| {
//!     if let Ok(record) = read {
//!         timeline.add(record);
//!     }
//! });
//! let error = timeline.finish().unwrap_err();
//! assert_eq!(error.to_string(), "there are no election events");
//! ```
//!
//! The page also shows agent tasks, if given the [acts](super::Reader::take_acts).
//!
//! All three formats draw the [history](super::explain::History) that `why`, `terms` and `stats`
//! use: roles, vote requests and responses, disk writes, and leaderless or unobserved intervals.
//! The page adds each incident's cause and advice. Text from a trace is untrusted, and is escaped.

mod describe;
mod downtime;
mod election;
mod job_lanes;
mod lane;
mod mermaid;
mod message;
mod network;
mod page;
mod picture;
mod review;
mod svg;
mod tasks;

use std::collections::{BTreeMap, BTreeSet};

use super::agents::Act;
use super::explain::{Event, Histories, History, IntervalKind, Moment, Reviewer, campaigns};
use super::time::{Band, length};
pub use super::time::{NoTime, When};
use super::{Fact, Name, OrderBy, Record};
use downtime::Downtime;
use election::Election;
use job_lanes::JobLanes;
use lane::Lane;
use tasks::Tasks;

/// For [`Part::At`], the limit on records far from that time. Beyond it, all far ones are dropped.
const FAR_MAX: usize = 50_000;
const NODES_MAX: usize = 32;
const GROUPS_MAX: usize = 1024;

/// The part of a trace to draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Everything.
    All,
    /// The election of a term.
    Term(u64),
    /// A time, with every election that overlaps it.
    At(When),
}

/// Collects the records for a [`Chart`].
#[derive(Debug)]
pub struct Timeline {
    part: Part,
    histories: Histories,
    acts: Vec<Act>,
    /// The records that are far from the time to draw; `None` once there are too many.
    far: Option<Vec<Record>>,
    has_untimed: bool, // Whether some record lacks a wall time.
}

/// The elections of a trace, ready to be rendered as HTML, SVG or Mermaid.
#[derive(Debug)]
pub struct Chart {
    groups: Vec<GroupChart>,
    remarks: Vec<String>,
}

/// The error when there is nothing to draw.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Nothing {
    /// The input has no election events.
    #[error("there are no election events")]
    Empty,
    /// No record has a wall time, because the journals' first lines are missing.
    #[error("no event has a time: the journal's first line, which records the time, is missing")]
    Untimed,
    /// Nobody campaigned in that term.
    #[error("there is no election of term {term}{}", other_terms(.known.as_ref()))]
    Term {
        /// The requested term.
        term: u64,
        /// The terms that have an election: the first and the last.
        known: Option<(u64, u64)>,
    },
    /// The requested time is outside the trace.
    #[error("no events at that time: the trace covers {known}")]
    At {
        /// The time range of the trace, as text.
        known: String,
    },
}

/// The drawable data of one election group.
#[derive(Debug)]
struct GroupChart {
    name: String,
    history: History,
    /// All members, including those without records, sorted by name.
    nodes: Vec<Name>,
    lanes: Vec<Lane>,
    /// The leaderless intervals, and the unobserved ones.
    outages: [Vec<Band>; 2],
    elections: Vec<Election>,
    has_work: bool,
    first_start_end: Option<Moment>,
    /// The bands of the work's lane, in the order of [`lane::WORK`].
    work: [Vec<Band>; 6],
    jobs: JobLanes,
    downtimes: Vec<Downtime>, // The times without work.
    downtimes_left_out: usize,
    tasks: Tasks,
    part: Part,
    shown: Band, // The time range that is drawn. Every `Band` is a time range.
}

impl Timeline {
    /// Returns an empty collector of records, whose chart will show the given `part` of the trace.
    #[must_use]
    pub fn new(part: Part) -> Timeline {
        // Skip the same records as `why` does (`is_detail`), so that every figure is the same.
        let (histories, acts, has_untimed) = (Histories::without(is_detail), Vec::new(), false);
        Timeline { part, histories, acts, far: Some(Vec::new()), has_untimed }
    }

    /// Adds the recorded operations of agents, which only [`Chart::html`] draws.
    pub fn add_acts(&mut self, acts: Vec<Act>) {
        self.acts.extend(acts);
    }

    /// Adds a record. Records may come in any order.
    pub fn add(&mut self, record: Record) {
        self.has_untimed |= record.wall.is_none();
        match (self.part, record.wall, &mut self.far) {
            (Part::At(at), Some(wall), far) if !at.is_near(wall) => match far {
                Some(far) if far.len() < FAR_MAX => far.push(record),
                _ => *far = None,
            },
            _ => self.histories.add(record),
        }
    }

    /// Builds the chart.
    ///
    /// # Errors
    ///
    /// If there is nothing to draw.
    pub fn finish(self) -> Result<Chart, Nothing> {
        let Timeline { part, mut histories, acts, far, has_untimed } = self;
        let mut remarks = Vec::new();
        match far {
            Some(far) => far.into_iter().for_each(|record| histories.add(record)),
            None => remarks.push("only the 10 minutes before and after that time are read".into()),
        }
        let mut histories = histories.finish();
        if histories.len() > GROUPS_MAX {
            histories.truncate(GROUPS_MAX);
            remarks.push(format!("only {GROUPS_MAX} groups are drawn"));
        }
        if histories.is_empty() && !acts.is_empty() {
            histories.push(History::empty());
        }

        let mut error = if has_untimed { Nothing::Untimed } else { Nothing::Empty };
        let mut requests = tasks::clock_corrected_requests(acts, &histories);
        let is_only_group = histories.len() == 1;
        let mut groups = Vec::new();
        for history in histories {
            let name = format!("{}/{}", &*history.cluster, &*history.group);
            let name = (!history.cluster.is_empty()).then_some(&*name);
            match GroupChart::of(history, Tasks::take(&mut requests, name, is_only_group), part) {
                Ok(group) => groups.push(group),
                Err(reason) => error = reason,
            }
        }

        remarks.extend(groups.iter().flat_map(GroupChart::remarks));
        if !requests.is_empty() && !groups.is_empty() {
            remarks.push(format!(
                "{} tasks are not shown: they belong to no leader that is drawn here",
                requests.len()
            ));
        }
        groups.order_by_key(|group| {
            (group.history.replaced_at.is_some(), std::cmp::Reverse(group.elections.len()))
        });
        if groups.is_empty() { Err(error) } else { Ok(Chart { groups, remarks }) }
    }
}

impl AsMut<Histories> for Timeline {
    fn as_mut(&mut self) -> &mut Histories {
        &mut self.histories
    }
}

impl GroupChart {
    fn of(history: History, mut tasks: Tasks, part: Part) -> Result<GroupChart, Nothing> {
        let (first, last) = history.span();
        // A leader's tasks may run long after the last record of any member.
        let recorded = Band::new(first.0, last.0);
        let time = match tasks.extent() {
            Some(time) if history.events.is_empty() => time,
            time => time.into_iter().fold(recorded, Band::with),
        };
        let mut elections = election::elections(&history, campaigns(&history.events));
        let mut downtimes = downtime::downtimes(&history, &mut elections);
        let mut nodes = BTreeSet::from_iter([history.nodes(), history.silent()].concat());
        nodes.extend(history.eras().iter().map(|era| era.leader.clone()));
        let nodes: Vec<Name> = nodes.into_iter().take(NODES_MAX).collect();

        let shown = match part {
            Part::All => time,
            Part::Term(term) => {
                let terms = elections.iter().filter_map(Election::term);
                let known = terms.clone().min().zip(terms.max());
                elections.retain(|election| election.is_of(term));
                let times = elections.iter().map(|election| election.time);
                times.reduce(Band::with).ok_or(Nothing::Term { term, known })?.widened()
            }
            Part::At(moment) => {
                let at =
                    moment.within(time).ok_or_else(|| Nothing::At { known: time.to_string() })?;
                elections.retain(|election| election.whole().meets(at));
                elections.iter().map(|election| election.time.widened()).fold(at, Band::with)
            }
        };

        tasks.retain_overlapping(shown);
        downtimes.retain(|downtime| downtime.time.meets(shown));
        let reviewer = Reviewer::new(&history);
        let downtimes_left_out = downtime::diagnose(&reviewer, &mut downtimes);
        election::diagnose(&reviewer, &mut elections);
        let first_start_end = downtime::first_start_end(&history, &reviewer);
        let jobs = JobLanes::of(&history, shown);

        let outages = [IntervalKind::Leaderless, IntervalKind::Unobserved].map(|kind| {
            let intervals = history.intervals().iter().filter(|interval| interval.kind == kind);
            intervals.map(|interval| Band::new(interval.from.0, interval.until.0)).collect()
        });
        let health = history.health();
        let lanes = nodes.iter().map(|node| lane::lane(&history, &health, node)).collect();
        let name = match history.cluster.is_empty() {
            true => "agents".to_owned(),
            false => format!("{}/{}", history.cluster, history.group),
        };
        Ok(GroupChart {
            name,
            has_work: downtime::has_work(&history),
            first_start_end,
            work: lane::work(&history, &jobs.troubled),
            jobs,
            history,
            nodes,
            lanes,
            outages,
            elections,
            downtimes,
            downtimes_left_out,
            tasks,
            part,
            shown,
        })
    }

    /// Returns the index of a node, which is also that of its lane.
    fn node(&self, name: &Name) -> Option<usize> {
        self.nodes.binary_search(name).ok()
    }

    fn events(&self, time: Band) -> &[Event] {
        self.history.during(Moment(time.from), Moment(time.to))
    }

    /// Returns the first elections, at most one of each downtime, and the number left out.
    fn first_elections(&self) -> (Vec<&Election>, usize) {
        const DRAWN_MAX: usize = 6;
        let all = self.elections.iter().filter(|one| one.term().is_some() || one.outage.is_some());
        let mut drawn: Vec<&Election> = all.collect();
        let count = drawn.len();

        if self.part == Part::All {
            drawn
                .dedup_by(|next, first| next.downtime.is_some() && next.downtime == first.downtime);
        }
        drawn.truncate(DRAWN_MAX);
        let rest = count - drawn.len();
        (drawn, rest)
    }

    /// Returns the most important downtimes in time order, and the number left out.
    fn worst_downtimes(&self) -> (Vec<&Downtime>, usize) {
        const LISTED_MAX: usize = 12;
        let mut listed: Vec<&Downtime> = self.downtimes.iter().collect();
        listed.order_by_key(|downtime| downtime.rank());
        listed.truncate(LISTED_MAX);
        listed.order_by_key(|downtime| downtime.time.from);
        (listed, self.downtimes.len().saturating_sub(LISTED_MAX) + self.downtimes_left_out)
    }

    /// Returns each outage's time and label, the longest first. An outage is a time without work
    /// or, if no work is recorded, without a leader.
    fn outage_labels(&self) -> Vec<(Band, String)> {
        let mut labels: Vec<_> = self.downtimes.iter().map(|one| (one.time, one.label())).collect();
        if !self.has_work {
            let outages = self.elections.iter().filter_map(|election| election.outage.as_ref());
            labels.extend(outages.map(|(time, text)| (*time, format!("no leader for {text}"))));
        }
        labels.order_by_key(|(time, _)| std::cmp::Reverse(time.len()));
        labels
    }

    fn remarks(&self) -> Vec<String> {
        let GroupChart { name, history, .. } = self;

        // Find each node's largest clock correction, if it is at least 1 ms.
        let mut clocks: BTreeMap<&Name, (u64, &str)> = BTreeMap::new();
        for event in &history.events {
            let wall = event.record.wall.unwrap_or(event.at.0);
            let skew =
                (wall.abs_diff(event.at.0), if wall > event.at.0 { "ahead" } else { "behind" });
            if skew.0 >= 1_000_000 {
                clocks.entry(event.node()).and_modify(|max| *max = skew.max(*max)).or_insert(skew);
            }
        }
        let corrected = clocks.into_iter().map(|(node, (by, way))| {
            format!("{name}: the clock of {node} was {} {way}; its times are corrected", length(by))
        });
        let mut remarks: Vec<String> = corrected.collect();

        remarks.extend(history.left_out_note().map(|note| format!("{name}: {note}")));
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

impl Chart {
    /// Returns the number of elections drawn.
    #[must_use]
    pub fn elections(&self) -> usize {
        self.groups.iter().flat_map(|group| &group.elections).filter_map(Election::term).count()
    }

    /// Returns the number of AI agents' jobs ([`Request`](super::agents::Request)s) in the drawn
    /// time range. [`Timeline::add_acts`] supplies them, and only [`Chart::html`] shows them.
    #[must_use]
    pub fn tasks(&self) -> usize {
        self.groups.iter().map(|group| group.tasks.count()).sum()
    }

    /// Adds a note on the input, which the picture shows with its own.
    pub fn add_remark(&mut self, remark: String) {
        self.remarks.push(remark);
    }

    /// Returns notes on corrected clocks and omitted events.
    #[must_use]
    pub fn remarks(&self) -> &[String] {
        &self.remarks
    }

    /// Renders a self-contained HTML page, which needs no network.
    #[must_use]
    pub fn html(&self) -> String {
        page::page(self)
    }

    /// Renders an SVG image, readable on light and dark backgrounds.
    #[must_use]
    pub fn svg(&self) -> String {
        picture::picture(&self.groups)
    }

    /// Renders a Mermaid sequence diagram.
    #[must_use]
    pub fn mermaid(&self) -> String {
        mermaid::diagram(&self.groups)
    }
}

/// The end of the message for a term without an election, which names the `known` terms.
fn other_terms(known: Option<&(u64, u64)>) -> String {
    match known {
        Some((first, last)) => format!(": there are terms {first} to {last}"),
        None => ", nor of any other".to_owned(),
    }
}

fn is_detail(fact: &Fact) -> bool {
    matches!(fact, Fact::Other { .. } | Fact::PersistStarted { .. }) && !fact.is_crash_evidence()
}
