//! Defines the kinds of band that a lane can have, and the shape of each. `marks.css` has their
//! colours. A *band* is a time range, and a *lane* is one row of the chart.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};

use crate::time::Band;

/// The bands of one row, by kind.
pub(super) type Lane = BTreeMap<Class, Vec<Band>>;

/// The kind of a band. The tables of marks below give the meaning of each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    Candidate,
    Condition,
    FailedWrite,
    Failing,
    Failure,
    Follower,
    GivenUp,
    Gone,
    Hung,
    Interrupted,
    Leader,
    Leaderless,
    Lease,
    Missed,
    Pause,
    PreCandidate,
    Promise,
    Stopped,
    Troubled,
    Unobserved,
    Work,
    Workless,
    Write,
}

/// The appearance of one kind of band.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) class: Class,
    pub(super) legend: &'static str,
    /// The offset of the band's top from the lane's middle, in pixels. Negative is upwards.
    pub(super) top: f64,
    /// In pixels. A band without height is drawn as a line.
    pub(super) height: f64,
}

/// Each role has its own height. A time without records is a dashed line.
pub(super) const ROLES: [Mark; 6] = [
    Mark { class: Class::Gone, legend: "no record", top: 0.0, height: 0.0 },
    Mark { class: Class::Stopped, legend: "stopped", top: -1.0, height: 2.0 },
    Mark { class: Class::Follower, legend: "follower", top: -2.5, height: 5.0 },
    Mark { class: Class::PreCandidate, legend: "pre-candidate", top: -5.0, height: 10.0 },
    Mark { class: Class::Candidate, legend: "candidate", top: -7.0, height: 14.0 },
    Mark { class: Class::Leader, legend: "leader", top: -9.0, height: 18.0 },
];

/// Work, leases and lease grants are drawn above the role, and disk writes below it.
pub(super) const DETAILS: [Mark; 7] = [
    Mark { class: Class::Work, legend: "work runs", top: -22.0, height: 3.0 },
    Mark { class: Class::Failing, legend: "failing attempt", top: -23.0, height: 4.0 },
    Mark { class: Class::Lease, legend: "exclusive lease", top: -16.0, height: 3.0 },
    Mark { class: Class::Promise, legend: "lease grant", top: -16.0, height: 3.0 },
    Mark { class: Class::Write, legend: "disk write", top: 14.0, height: 6.0 },
    Mark { class: Class::FailedWrite, legend: "write failed", top: 14.0, height: 6.0 },
    Mark { class: Class::Pause, legend: "paused", top: -23.0, height: 46.0 },
];

/// The marks of the lane that shows the whole group's work. `page.html` relies on their order.
pub(super) const WORK: [Mark; 6] = [
    Mark { class: Class::Work, legend: "work runs", top: -5.0, height: 10.0 },
    Mark { class: Class::Workless, legend: "no work", top: -1.5, height: 3.0 },
    Mark { class: Class::Unobserved, legend: "unobserved", top: -5.0, height: 10.0 },
    Mark { class: Class::Failing, legend: "failing attempt", top: -4.0, height: 8.0 },
    Mark { class: Class::Failure, legend: "work failed", top: -7.0, height: 14.0 },
    Mark { class: Class::Troubled, legend: "a job hangs or fails", top: -5.0, height: 10.0 },
];

/// The marks of a job's lane. Each covers those before it. `page.html` relies on their order.
pub(super) const JOB: [Mark; 8] = [
    Mark { class: Class::Unobserved, legend: "unobserved", top: -4.0, height: 8.0 },
    Mark { class: Class::Work, legend: "work runs", top: -4.0, height: 8.0 },
    Mark { class: Class::Failing, legend: "failing attempt", top: -4.0, height: 8.0 },
    Mark { class: Class::Interrupted, legend: "interrupted attempt", top: -3.0, height: 6.0 },
    Mark { class: Class::Hung, legend: "job hangs", top: -5.0, height: 10.0 },
    Mark { class: Class::Condition, legend: "job has a condition", top: 5.0, height: 2.0 },
    Mark { class: Class::Missed, legend: "due, not started", top: -2.0, height: 4.0 },
    Mark { class: Class::GivenUp, legend: "run lost", top: -7.0, height: 14.0 },
];

/// The shading across all lanes. Only a legend uses the height.
pub(super) const OUTAGES: [Mark; 2] = [
    Mark { class: Class::Leaderless, legend: "no leader", top: 0.0, height: 14.0 },
    Mark { class: Class::Unobserved, legend: "unobserved", top: 0.0, height: 14.0 },
];

impl Class {
    /// Returns the CSS class that colours the band.
    pub(super) fn css(self) -> &'static str {
        match self {
            Class::Candidate => "candidate",
            Class::Condition => "condition",
            Class::FailedWrite => "failed",
            Class::Failing => "failing",
            Class::Failure => "failure",
            Class::Follower => "follower",
            Class::GivenUp => "given-up",
            Class::Gone => "gone",
            Class::Hung => "hung",
            Class::Interrupted => "interrupted",
            Class::Leader => "leader",
            Class::Leaderless => "leaderless",
            Class::Lease => "lease",
            Class::Missed => "missed",
            Class::Pause => "pause",
            Class::PreCandidate => "pre",
            Class::Promise => "promise",
            Class::Stopped => "stopped",
            Class::Troubled => "troubled",
            Class::Unobserved => "unobserved",
            Class::Work => "work",
            Class::Workless => "workless",
            Class::Write => "write",
        }
    }
}

impl Mark {
    /// Returns the bands of `lane` that are drawn with this mark.
    pub(super) fn bands(self, lane: &Lane) -> &[Band] {
        lane.get(&self.class).map_or(&[], Vec::as_slice)
    }
}

/// `page.html` reads a mark as an array.
impl Serialize for Mark {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.class.css(), self.legend, self.top, self.height).serialize(serializer)
    }
}
