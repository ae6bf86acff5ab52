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

mod axis;
mod describe;
mod downtime;
mod election;
mod event;
mod group;
mod job_lanes;
mod lane;
mod marks;
mod mermaid;
mod message;
mod network;
mod page;
mod part;
mod picture;
mod review;
mod svg;
mod tasks;
mod work_lane;

use std::cmp::Reverse;

use super::agents::Act;
use super::explain::{Histories, History};
pub use super::time::{NoTime, Origin, When};
use super::{Fact, OrderBy, Record};
use election::Election;
use group::GroupChart;
pub use part::{Nothing, Part};
use tasks::Tasks;

/// For [`Part::At`], the limit on records far from that time. Beyond it, all far ones are dropped.
const FAR_MAX: usize = 50_000;
const GROUPS_MAX: usize = 1024;

/// Collects the records for a [`Chart`].
#[derive(Debug)]
pub struct Timeline {
    part: Part,
    histories: Histories,
    acts: Vec<Act>,
    /// The records that are far from the time to draw; `None` once there are too many.
    far: Option<Vec<Record>>,
    /// Whether some record lacks a wall time.
    has_untimed: bool,
}

/// The elections of a trace, ready to be rendered as HTML, SVG or Mermaid.
#[derive(Debug)]
pub struct Chart {
    groups: Vec<GroupChart>,
    remarks: Vec<String>,
}

impl Timeline {
    /// Returns an empty collector of records, whose chart will show the given `part` of the trace.
    #[must_use]
    pub fn new(part: Part) -> Timeline {
        Timeline {
            part,
            histories: Histories::without(is_detail),
            acts: Vec::new(),
            far: Some(Vec::new()),
            has_untimed: false,
        }
    }

    /// Adds the recorded operations of agents, which only [`Chart::html`] draws.
    pub fn add_acts(&mut self, acts: Vec<Act>) {
        self.acts.extend(acts);
    }

    /// Adds a record. Records may come in any order.
    pub fn add(&mut self, record: Record) {
        self.has_untimed |= record.wall.is_none();

        let is_far = match (self.part, record.wall) {
            (Part::At(at), Some(wall)) => !at.is_near(wall),
            _ => false,
        };
        if !is_far {
            return self.histories.add(record);
        }

        match &mut self.far {
            Some(far) if far.len() < FAR_MAX => far.push(record),
            _ => self.far = None,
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
        // Agents that run without elections still need a group to be drawn in.
        if histories.is_empty() && !acts.is_empty() {
            histories.push(History::empty());
        }

        // A group that lacks the part is skipped. Its reason is reported only if all are skipped.
        let mut error = if has_untimed { Nothing::Untimed } else { Nothing::Empty };
        let mut requests = tasks::clock_corrected_requests(acts, &histories);
        let is_only_group = histories.len() == 1;
        let mut groups = Vec::new();
        for history in histories {
            let tasks = Tasks::take(&mut requests, &history, is_only_group);
            match GroupChart::of(history, tasks, part) {
                Ok(group) => groups.push(group),
                Err(reason) => error = reason,
            }
        }
        if groups.is_empty() {
            return Err(error);
        }

        remarks.extend(groups.iter().flat_map(GroupChart::remarks));
        if !requests.is_empty() {
            remarks.push(format!(
                "{} tasks are not shown: they belong to no leader that is drawn here",
                requests.len()
            ));
        }

        // The page opens on the first group: a current cluster, with the most elections.
        groups.order_by_key(|group| {
            (group.history.replaced_at.is_some(), Reverse(group.elections.len()))
        });
        Ok(Chart { groups, remarks })
    }
}

impl AsMut<Histories> for Timeline {
    fn as_mut(&mut self) -> &mut Histories {
        &mut self.histories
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
        page::page(&self.groups, &self.remarks)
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

/// Whether `why` skips this fact. A chart skips the same, so that every figure is the same.
fn is_detail(fact: &Fact) -> bool {
    matches!(fact, Fact::Other { .. } | Fact::PersistStarted { .. }) && !fact.is_crash_evidence()
}
