//! Elections drawn: as a page of HTML, as a picture, and as a diagram for Mermaid.
//!
//! ```
//! use hustings::trace::Reader;
//! use hustings::trace::render::{Part, Timeline};
//!
//! let mut timeline = Timeline::new(Part::All);
//! Reader::new().read("planner.journal", &b""[..], &mut |read| {
//!     if let Ok(record) = read {
//!         timeline.add(record);
//!     }
//! });
//! let error = timeline.finish().unwrap_err();
//! assert_eq!(error.to_string(), "there is no event of an election");
//! ```
//!
//! The page also shows what agents did for each task, beside the leader who had it done: give it the
//! acts of [`Reader::take_acts`](super::Reader::take_acts).
//!
//! All three show the same of elections: what each node was, who asked whom, what was answered and why, which
//! writes that took, and how long nobody led. Names and texts of a trace are hostile input: nothing
//! of them becomes markup.

mod campaign;
mod election;
mod group;
mod lane;
mod leadership;
mod mermaid;
mod message;
mod moment;
mod network;
mod page;
mod picture;
mod sketch;
mod tasks;
mod words;

use std::collections::BTreeMap;
use std::fmt;

use super::agents::Act;
use super::{Clocks, Fact, Name, Record};
use election::Election;
use group::Group;
use lane::Lane;
use leadership::Leadership;
use moment::Band;
pub use moment::{NoTime, When};
pub(super) use moment::{clock, date, duration, length, nanos, signed};
pub(super) use network::network;
use tasks::Tasks;
pub(super) use words::plain;

/// More events than these are not kept: about half a gigabyte.
const EVENTS_MAX: usize = 1 << 20;
/// More groups than one process has.
const GROUPS_MAX: usize = 1024;

/// What to draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Everything.
    All,
    /// The election of a term.
    Term(u64),
    /// What happened at a time, with each election that it touches.
    At(When),
}

/// Collects what is to be drawn.
#[derive(Debug)]
pub struct Timeline {
    part: Part,
    /// By cluster and group.
    groups: BTreeMap<(Name, Name), Vec<Record>>,
    /// By cluster.
    clocks: BTreeMap<Name, Clocks>,
    acts: Vec<Act>,
    kept: usize,
    beyond: usize,
    untimed: usize,
}

/// What was collected, ready to be drawn.
#[derive(Debug)]
pub struct Chart {
    stories: Vec<Story>,
    remarks: Vec<String>,
}

/// Why there is nothing to draw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Nothing {
    /// No record tells of a node.
    Empty,
    /// No record says when it happened: the beginning of the journals is missing.
    Untimed,
    /// Nobody campaigned in that term.
    Term {
        /// Which.
        term: u64,
        /// The terms that have an election: the first and the last.
        known: Option<(u64, u64)>,
    },
    /// Nothing happened then.
    At {
        /// When the trace begins and ends.
        known: String,
    },
}

/// What happened in one group, seen from all sides.
#[derive(Debug)]
struct Story {
    group: Group,
    lanes: Vec<Lane>,
    leaderships: Vec<Leadership>,
    /// When nobody led.
    leaderless: Vec<Band>,
    elections: Vec<Election>,
    tasks: Tasks,
    /// What of it is drawn.
    shown: Band,
}

impl Timeline {
    /// Without events.
    #[must_use]
    pub fn new(part: Part) -> Timeline {
        let (groups, clocks) = (BTreeMap::new(), BTreeMap::new());
        Timeline { part, groups, clocks, acts: Vec::new(), kept: 0, beyond: 0, untimed: 0 }
    }

    /// Takes what agents did, for the page.
    pub fn add_acts(&mut self, acts: Vec<Act>) {
        self.acts.extend(acts);
    }

    /// Takes a record, in any order.
    pub fn add(&mut self, record: Record) {
        let Some(wall) = record.wall else {
            self.untimed += 1;
            return;
        };
        if is_noise(&record.fact) || matches!(self.part, Part::At(at) if !at.is_near(wall)) {
            return;
        }
        let key = (record.who.cluster.clone(), record.who.group.clone());
        let is_new_group = !self.groups.contains_key(&key);
        if self.kept >= EVENTS_MAX || is_new_group && self.groups.len() >= GROUPS_MAX {
            self.beyond += 1;
            return;
        }
        self.kept += 1;
        self.clocks.entry(key.0.clone()).or_default().add(&record);
        self.groups.entry(key).or_default().push(record);
    }

    /// Puts everything in order.
    ///
    /// # Errors
    ///
    /// If there is nothing to draw.
    pub fn finish(self) -> Result<Chart, Nothing> {
        let Timeline { part, groups, clocks, acts, beyond, untimed, .. } = self;
        let mut remarks = Vec::new();
        if untimed > 0 {
            remarks.push(format!(
                "{untimed} events have no time, and are left out: the beginning of their journal is \
                 missing"
            ));
        }
        if beyond > 0 {
            remarks.push(format!(
                "{beyond} events are left out: {EVENTS_MAX} are the most. Draw a part, by its time"
            ));
        }
        let empty = if untimed > 0 { Nothing::Untimed } else { Nothing::Empty };
        let (mut stories, mut nothing) = (Vec::new(), empty);
        let (mut requests, is_alone) = (tasks::corrected(acts, &clocks), groups.len() == 1);
        for ((cluster, name), records) in groups {
            let group = Group::new(&cluster, &name, records, clocks.get(&cluster), &mut remarks);
            let tasks = Tasks::take(&mut requests, &group.name, is_alone);
            match Story::of(group, tasks, part) {
                Ok(story) => stories.push(story),
                Err(reason) => nothing = reason,
            }
        }
        if !requests.is_empty() && !stories.is_empty() {
            remarks.push(format!(
                "{} tasks are left out: no leader that is drawn here had them done",
                requests.len()
            ));
        }
        // The one with most to tell comes first.
        stories.sort_by_key(|story| std::cmp::Reverse(story.elections.len()));
        if stories.is_empty() { Err(nothing) } else { Ok(Chart { stories, remarks }) }
    }
}

/// Half of one exchange: the other half, or an answer, tells more.
fn is_noise(fact: &Fact) -> bool {
    const HALVES: [&str; 6] = [
        "request_sent",
        "request_received",
        "request_answered",
        "reply_received",
        "quorum_reached",
        "raft.quorum.reached",
    ];
    matches!(fact, Fact::Other { name } if HALVES.contains(&&**name))
}

impl Story {
    fn of(mut group: Group, mut tasks: Tasks, part: Part) -> Result<Story, Nothing> {
        // A leader may have work done long after its election. Whether anybody led is told by members
        // alone.
        let told = group.time;
        group.time = tasks.time().map_or(told, |time| told.with(time));
        let lanes = lane::lanes(&group);
        let leaderships = leadership::leaderships(&group, &lanes);
        let leaderless = leadership::leaderless(&leaderships, told);
        let mut elections = election::elections(&group, &leaderships, &leaderless);
        let shown = match part {
            Part::All => group.time,
            Part::Term(term) => {
                let terms = elections.iter().map(|election| election.term);
                let known = terms.clone().min().zip(terms.max());
                elections.retain(|election| election.term == term);
                let times = elections.iter().map(|election| election.time);
                times.reduce(Band::with).ok_or(Nothing::Term { term, known })?.widened()
            }
            Part::At(moment) => {
                let at = moment.within(group.time);
                let at = at.ok_or_else(|| Nothing::At { known: group.time.to_string() })?;
                elections.retain(|election| election.time.meets(at));
                let times = elections.iter().map(|election| election.time.widened());
                times.fold(at, Band::with)
            }
        };
        tasks.keep(shown);
        Ok(Story { group, lanes, leaderships, leaderless, elections, tasks, shown })
    }
}

impl Chart {
    /// How many elections are drawn.
    #[must_use]
    pub fn elections(&self) -> usize {
        self.stories.iter().map(|story| story.elections.len()).sum()
    }

    /// How many tasks of agents are on the page.
    #[must_use]
    pub fn tasks(&self) -> usize {
        self.stories.iter().map(|story| story.tasks.all).sum()
    }

    /// What a reader should know: clocks that were corrected, events that were left out.
    #[must_use]
    pub fn remarks(&self) -> &[String] {
        &self.remarks
    }

    /// A page that needs nothing else: one file, which opens without a network.
    #[must_use]
    pub fn html(&self) -> String {
        page::page(self)
    }

    /// A picture, readable on light and on dark pages.
    #[must_use]
    pub fn svg(&self) -> String {
        picture::picture(&self.stories)
    }

    /// A sequence diagram for Mermaid, which GitHub draws.
    #[must_use]
    pub fn mermaid(&self) -> String {
        mermaid::diagram(&self.stories)
    }
}

impl fmt::Display for Nothing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Nothing::Empty => f.write_str("there is no event of an election"),
            Nothing::Untimed => f.write_str(
                "no event has a time: the first line of a journal tells it, and is missing",
            ),
            Nothing::Term { term, known: None } => {
                write!(f, "there is no election of term {term}, nor of any other")
            }
            Nothing::Term { term, known: Some((first, last)) } => {
                write!(f, "there is no election of term {term}: there are terms {first} to {last}")
            }
            Nothing::At { known } => write!(f, "nothing happened then: the trace is of {known}"),
        }
    }
}

impl std::error::Error for Nothing {}
