//! Parses the fields of a journal line that thinning depends on. Other fields, such as durations
//! and progress, may differ between lines that count as repeats.
//!
//! A line's *kind* is a hash of the words that matter. Lines of one kind repeat each other.
//! `thinning.rs` decides which lines stay.

use std::borrow::Cow;

use serde::Deserialize;

use super::super::JOURNAL_VERSION;
use super::{SECOND, key};
use crate::observe::reports::{
    self, ALIVE_INTERVAL, Declaration, Field, Form, Kind, Report, Source, Value,
};

/// The steps of an election or a commit. When elections repeat, chance decides which of them occur
/// each time, so they count as one kind.
const STEPS: [&str; 21] = [
    "became_exclusive",
    "call_failed",
    "committed",
    "elected",
    "election_ended",
    "election_started",
    "established",
    "leader_changed",
    "persist_ended",
    "persist_started",
    "quorum_reached",
    "record_accepted",
    "record_adopted",
    "record_appended",
    "reply_received",
    "request_answered",
    "request_received",
    "request_sent",
    "role_changed",
    "round_ended",
    "round_started",
];

pub(super) enum Parsed<'a> {
    Line(Box<Line<'a>>),
    /// A line that only identifies the process: its `run` object has no `start`.
    Header,
    /// A `dropped` line, a damaged one, or one of another release.
    Unknown,
}

pub(super) struct Line<'a> {
    pub(super) who: Who<'a>,
    /// The wall-clock time, in Unix nanoseconds.
    pub(super) wall: u64,
    /// The time on the process's monotonic clock, in nanoseconds.
    pub(super) at: u64,
    pub(super) term: Option<u64>,
    /// The first and last sequence number of the events that it stands for.
    pub(super) sequences: Option<(u64, u64)>,
    /// An error text.
    pub(super) text: Option<String>,
    pub(super) is_failure: bool,
    pub(super) body: Body,
    /// The report, if it is an attempt or a loss of a job.
    pub(super) job: Option<Box<Report>>,
}

/// The content of a line. Each `u32` is a hash from [`key`].
pub(super) enum Body {
    /// The application's status. A busy agent changes it every second, so that counts as no change.
    Status,
    Sign(Sign),
    Event {
        kind: u32,
        vote: Option<u32>,
    },
    /// A count of events that the writer left out as repeats.
    Repeated,
    Report {
        kind: u32,
    },
    /// A summary of routine commits of the job table, or an attempt of a job, or both.
    Jobs {
        committed: Option<u64>,
        attempt: Option<Attempt>,
    },
}

/// A sign of life: the report that a member writes every `interval` nanoseconds.
#[derive(Clone, Copy)]
pub(super) struct Sign {
    /// The term, a hash of role and leader, `is_exclusive` and `is_working`.
    pub(super) state: (Option<u64>, u32, Option<bool>, Option<bool>),
    /// A hash of the conditions, the lost or slow peers, the reason for being idle, and the state
    /// of the requests.
    pub(super) health: u32,
    pub(super) has_stalled: bool,
    pub(super) interval: u64,
}

/// One attempt to run a job.
pub(super) struct Attempt {
    pub(super) job: u32,
    pub(super) kind: u32,
    /// Whether it succeeded at once, was not ordered, and missed no due time.
    pub(super) is_routine: bool,
}

/// The `run` object of a report, or the `who` object of an event.
#[derive(Deserialize)]
pub(super) struct Who<'a> {
    #[serde(alias = "version")]
    pub(super) protocol: u16,
    #[serde(borrow)]
    pub(super) cluster: Cow<'a, str>,
    pub(super) cluster_hash: u64,
    #[serde(borrow)]
    pub(super) group: Cow<'a, str>,
    #[serde(borrow)]
    pub(super) node: Cow<'a, str>,
    pub(super) disk: &'a str,
    pub(super) incarnation: u64,
    start: Option<&'a str>,
    start_id: Option<u64>,
    wall_unix_ns: Option<u64>,
    at: Option<u64>,
}

/// The fields of all types of line. Names and texts may have escapes, so only codes are borrowed.
#[derive(Deserialize)]
struct Fields<'a> {
    v: u64,
    #[serde(borrow)]
    run: Option<Who<'a>>,
    event: Option<Event<'a>>,
    repeated: Option<Repeated<'a>>,
    wall_unix_ns: Option<u64>,
    #[serde(alias = "in_term", alias = "at_term")]
    term: Option<u64>,
    leader: Option<String>,
    status: Option<serde::de::IgnoredAny>,

    jobs_term: Option<u64>,
    omitted: Option<(u64, u64)>,
    committed: Option<u64>,

    #[serde(flatten)]
    report: serde_json::Map<String, serde_json::Value>,
}

#[derive(Deserialize)]
struct Event<'a> {
    at: u64,
    sequence: u64,
    #[serde(borrow)]
    who: Who<'a>,
    term: u64,
    voted_for: Option<String>,
    kind: EventKind<'a>,
}

#[derive(Deserialize)]
struct EventKind<'a> {
    event: &'a str,
    #[serde(alias = "alarm", alias = "willingness")]
    cause: Option<&'a str>,
    error: Option<serde_json::Value>,
}

#[derive(Deserialize)]
struct Repeated<'a> {
    #[serde(borrow)]
    who: Who<'a>,
    until: u64,
}

impl<'a> Line<'a> {
    pub(super) fn parse(text: &'a str) -> Parsed<'a> {
        match serde_json::from_str::<Fields<'a>>(text) {
            Ok(fields) if fields.v != JOURNAL_VERSION => Parsed::Unknown,
            Ok(Fields { run: Some(Who { start: None, .. }), .. }) => Parsed::Header,
            Ok(fields) => fields.into_line().map(Box::new).map_or(Parsed::Unknown, Parsed::Line),
            Err(_) => Parsed::Unknown,
        }
    }

    fn new(who: Who<'a>, wall: u64, at: u64, body: Body) -> Line<'a> {
        Line {
            who,
            wall,
            at,
            term: None,
            sequences: None,
            text: None,
            is_failure: false,
            body,
            job: None,
        }
    }
}

impl<'a> Who<'a> {
    /// Names a member in a group, across its restarts.
    pub(super) fn stream(&self) -> [Cow<'a, str>; 3] {
        [self.cluster.clone(), self.group.clone(), self.node.clone()]
    }

    pub(super) fn start_id(&self) -> Option<u64> {
        self.start_id.or_else(|| u64::from_str_radix(self.start?, 16).ok())
    }
}

impl<'a> Fields<'a> {
    fn into_line(self) -> Option<Line<'a>> {
        if let Some(event) = self.event {
            return Some(event.into_line(self.wall_unix_ns?));
        }
        if let Some(Repeated { who, until }) = self.repeated {
            return Some(Line::new(who, self.wall_unix_ns?, until, Body::Repeated));
        }

        let report = Report::read(&self);
        let committed = self.committed;
        let body = match &report {
            Some(Report::JobAttempt(it)) => Body::Jobs { committed, attempt: Some(attempt(it)) },
            Some(Report::Alive(sign)) => Body::Sign(self.sign(sign)?),
            // Treat it as unknown, which keeps it: a marker must name a process that has run.
            Some(Report::StartFailed(_)) => return None,
            Some(report) => Body::Report { kind: report_kind(report) },
            None if self.jobs_term.is_some() => Body::Jobs { committed, attempt: None },
            None if self.status.is_some() => Body::Status,
            None => return None,
        };

        // The text of a condition only repeats an error, with changing counts.
        let (is_failure, text) = match &report {
            Some(Report::WorkFailed(failed)) => (true, Some(failed.failure.text.clone())),
            Some(Report::CommandExited(exited)) => (true, Some(exited.exit.text.clone())),
            Some(Report::JobAttempt(it)) if has_failed(it) => (true, it.error.clone()),
            Some(Report::Requests(requests)) => (false, requests.error.clone()),
            _ => (false, None),
        };

        let who = self.run?;
        let (wall, at) = (who.wall_unix_ns?, who.at?);
        Some(Line {
            term: self.term.or(self.jobs_term),
            sequences: self.omitted,
            text,
            is_failure,
            job: report
                .filter(|it| matches!(it, Report::JobAttempt(_) | Report::JobLost(_)))
                .map(Box::new),
            ..Line::new(who, wall, at, body)
        })
    }

    fn sign(&self, sign: &reports::Alive) -> Option<Sign> {
        // From this delay on, `why` names a stall or a slow link.
        let slow_ms = sign.election_timeout.as_millis() / 2;

        // `peers` has words such as `b=412`. After `=` come codes, or a round trip in microseconds.
        let conditions = sign.conditions.join(" ");
        let mut health = vec![conditions.as_str(), sign.idle.as_deref().unwrap_or_default()];
        health.extend(sign.requests.as_deref());
        for (peer, status) in sign.peers.iter().filter_map(|word| word.split_once('=')) {
            for part in status.split(',').filter(|part| *part != "ok") {
                match part.parse::<u128>() {
                    Ok(micros) if micros / 1000 < slow_ms => {}
                    Ok(_) => health.extend([peer, "slow"]),
                    Err(_) => health.extend([peer, part]),
                }
            }
        }

        let role = self.report.get(reports::Alive::DECLARATION.tag)?.as_str()?;
        let role = key([role, self.leader.as_deref().unwrap_or_default()]);
        Some(Sign {
            state: (self.term, role, sign.is_exclusive, sign.is_working),
            health: key(health),
            has_stalled: sign.stall.as_millis() >= slow_ms,
            interval: sign.interval.unwrap_or(ALIVE_INTERVAL).as_secs().saturating_mul(SECOND),
        })
    }
}

impl Source for Fields<'_> {
    fn is(&self, report: &Declaration) -> bool {
        let tag = self.report.get(report.tag);
        tag.is_some_and(|tag| report.tag_value.is_none_or(|value| tag == value))
    }

    fn value(&self, report: &Declaration, field: &Field) -> Option<Value> {
        let value = match field.form {
            Form::Nested => self.report.get(report.tag)?.get(field.key)?,
            Form::Item(index) => self.report.get(field.key)?.get(index)?,
            _ => self.report.get(field.key)?,
        };
        Some(match field.kind {
            Kind::Flag => Value::Flag(value.as_bool()?),
            Kind::Count => Value::Count(value.as_u64()?),
            Kind::Signed => Value::Signed(value.as_i64()?.try_into().ok()?),
            Kind::Duration => Value::Duration(field.duration(value.as_u64()?)),
            Kind::Text => Value::Text(value.as_str()?.to_owned()),
        })
    }
}

fn attempt(attempt: &reports::JobAttempt) -> Attempt {
    let (job, outcome) = (attempt.job.as_str(), attempt.outcome.as_str());
    let gave_up = if attempt.gave_up { "gave_up" } else { "" };
    let missed = if attempt.missed.is_some() && outcome == "succeeded" { "missed" } else { "" };
    let details = attempt.reason.as_deref().into_iter().chain(attempt.order.as_deref());
    let is_on_schedule = attempt.missed.is_none() && attempt.order.is_none();
    Attempt {
        job: key([job]),
        kind: key([job, outcome, gave_up, missed].into_iter().chain(details)),
        is_routine: outcome == "succeeded" && attempt.attempt == 1 && is_on_schedule,
    }
}

fn has_failed(attempt: &reports::JobAttempt) -> bool {
    !matches!(&*attempt.outcome, "succeeded" | "stopped")
        && !matches!(attempt.reason.as_deref(), Some("planned_stop" | "cancelled"))
}

fn report_kind(report: &Report) -> u32 {
    let words: &[&str] = match report {
        // Each order is a kind of its own, so none is omitted.
        Report::JobOrdered(order) => &[&order.id],
        Report::JobLost(loss) => &[&loss.job, &loss.reason],
        Report::JobWaiting(wait) => &[&wait.job, &wait.waits_for],
        Report::JobDeclared(it) => &[&it.job, it.schedule.as_deref().unwrap_or_default()],
        Report::Requests(requests) => &[&requests.state],
        Report::PeerLost(lost) => &[&lost.peer],
        Report::PeerRegained(regained) => &[&regained.peer],
        Report::Condition(condition) => &[&condition.kind],
        Report::WorkDropped(dropped) => &[&dropped.cause],
        Report::Handover(handover) => &[&handover.reason],
        Report::HandoverReceived(handover) => &[&handover.reason],
        Report::StepLost(lost) => &[&lost.step],
        Report::Stopping(stop) => &[&stop.reason],
        _ => &[],
    };
    key(words.iter().copied().chain([report.declaration().span]))
}

impl<'a> Event<'a> {
    fn into_line(self, wall: u64) -> Line<'a> {
        let EventKind { event, cause, error } = self.kind;
        let (kind, text) = match STEPS.contains(&event) {
            true => (key(["step"]), None),
            false => (key([event, cause.unwrap_or_default()]), error.map(|it| it.to_string())),
        };

        let body = Body::Event { kind, vote: self.voted_for.map(|vote| key([vote.as_str()])) };
        Line {
            term: Some(self.term),
            sequences: Some((self.sequence, self.sequence)),
            text,
            ..Line::new(self.who, wall, self.at, body)
        }
    }
}
