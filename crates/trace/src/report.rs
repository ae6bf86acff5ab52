//! Converts the reports in journal lines and spans to facts. `src/observe/reports.rs` declares their fields.

use std::time::Duration;

use super::fact::{Condition, Fact, JobAttempt, Peer, Progress, Role, SignOfLife, Troubles};
use super::name::{Name, Names};
use super::span::Span;
use super::value::Fields;
use super::{State, legacy};
use hustings::internal::conditions::parse_severity;
use hustings::internal::reports::{
    self, ALIVE_INTERVAL, Declaration, Field, Form, Kind, Report, Source, Value,
};

/// The span that covers an attempt of a job. It is the only record of a success.
const JOB_SPAN: &str = "raft.job";

/// Parses the member's role, leader and vote from a report line. A sign of life has the role under
/// `alive`. A leader does not name itself, and `vote` is omitted if it went to the leader.
pub(super) fn state(line: &Fields<'_>, node: &Name, names: &mut Names) -> Option<State> {
    let role = Role::of(line.text("alive").or_else(|| line.text("role"))?)?;
    let mut name = |key| Some(names.get(line.text(key)?));
    let leader = if role == Role::Leader { Some(node.clone()) } else { name("leader") };
    let names_vote = line.0.iter().any(|(key, _)| key == "vote");
    let voted_for = if names_vote { name("vote") } else { leader.clone() };
    Some(State { role, leader, voted_for })
}

/// Returns `None` if the kind is unknown, or a required field is missing.
pub(super) fn of_line(line: &Fields<'_>, state: Option<&State>, names: &mut Names) -> Option<Fact> {
    let mut report = Report::read(line)?;

    // A leader that a sign of life does not list is in contact.
    if let Report::Alive(sign) = &mut report
        && let Some(State { role, leader: Some(leader), .. }) = state
        && *role != Role::Leader
        && sign.peers.iter().all(|word| word.split('=').next() != Some(leader))
    {
        sign.peers.insert(0, [leader, "=ok"].concat());
    }
    if let Report::Alive(sign) = report {
        let release = line.get("run").and_then(|run| run.fields()?.text("library"));
        let sign = SignOfLife {
            release: release.filter(|it| *it != env!("CARGO_PKG_VERSION")).map(|it| names.get(it)),
            ..sign_of_life(sign, state?, names)
        };
        return Some(Fact::Alive(Box::new(sign)));
    }
    fact(report, state, names)
}

/// Returns `None` if the span is no report, or a required field is missing.
pub(super) fn of_span(span: &Span<'_>, names: &mut Names) -> Option<Fact> {
    let mut report = Report::read(span)?;
    if let (Report::JobAttempt(attempt), JOB_SPAN) = (&mut report, span.name) {
        attempt.ran = attempt.ran.or(span.end.checked_sub(span.start).map(Duration::from_nanos));
    }

    let role = span.attributes.text("raft.role").and_then(Role::of);
    let leader = span.attributes.text("raft.leader.id").map(|leader| names.get(leader));
    let state = role.map(|role| State { role, leader, voted_for: None });
    fact(report, state.as_ref(), names)
}

#[allow(clippy::too_many_lines, reason = "a table")]
fn fact(mut report: Report, state: Option<&State>, names: &mut Names) -> Option<Fact> {
    legacy::complete(&mut report);

    let is_stall = matches!(report, Report::WorkStalled(_));
    Some(match report {
        Report::Alive(sign) => Fact::Alive(Box::new(sign_of_life(sign, state?, names))),
        Report::PeerLost(lost) => Fact::PeerLost {
            peer: names.get(&lost.peer),
            cause: names.get(&lost.cause),
            silent_for: lost.silent_for,
            error: lost.error.as_deref().map(Into::into),
        },
        Report::PeerRegained(regained) => Fact::PeerRegained { peer: names.get(&regained.peer) },
        Report::Condition(condition) => Fact::Condition(Box::new(condition_of(&condition, names))),
        Report::WorkDropped(reports::WorkDropped { cause, term, drain_limit }) => {
            Fact::WorkDropped { term, cause: names.get(&cause), drain_limit }
        }
        Report::WorkFinished(reports::WorkFinished { term, ran, progress }) => Fact::WorkOutcome {
            term,
            ran,
            failure: None,
            has_died: false,
            progress: progress_of(&progress),
        },
        Report::WorkFailed(failed) => Fact::WorkOutcome {
            term: failed.term,
            ran: failed.ran,
            failure: Some(failed.failure.text.into()),
            has_died: failed.failure.has_died == Some(true),
            progress: progress_of(&failed.progress),
        },
        Report::WorkStalled(reports::WorkStalled { term, silent_for, progress })
        | Report::WorkResumed(reports::WorkResumed { term, silent_for, progress }) => {
            let progress = progress_of(&progress);
            Fact::WorkStalled { term, silent_for, holds: is_stall, progress }
        }
        Report::JobAttempt(attempt) => Fact::JobAttempt(Box::new(JobAttempt {
            job: names.get(&attempt.job),
            due: attempt.due.map(Into::into),
            attempt: attempt.attempt,
            outcome: names.get(&attempt.outcome),
            error: attempt.error.map(Into::into),
            gave_up: attempt.gave_up,
            missed: attempt.missed.unwrap_or(0),
            ran: attempt.ran,
            reason: attempt.reason.filter(|it| *it != attempt.outcome).map(|it| names.get(&it)),
            late: attempt.late,
            order: attempt.order.map(Into::into),
            has_died: attempt.has_died == Some(true),
            silent_for: attempt.silent_for,
        })),
        Report::JobWaiting(wait) => Fact::JobWaiting {
            job: names.get(&wait.job),
            waits_for: names.get(&wait.waits_for),
            until: wait.until.as_deref().map(Into::into),
        },
        Report::Requests(reports::Requests { state, term, error }) => Fact::Requests {
            term,
            state: names.get(&state),
            error: error.as_deref().map(Into::into),
        },
        Report::JobDeclared(declared) => Fact::JobDeclared {
            job: names.get(&declared.job),
            schedule: declared.schedule.map(|schedule| names.get(&schedule)),
            before: declared.before.map(|before| names.get(&before)),
        },
        Report::JobLost(loss) => Fact::JobLost {
            job: names.get(&loss.job),
            first: loss.first.as_str().into(),
            due: loss.due.as_str().into(),
            count: loss.count,
            reason: names.get(&loss.reason),
            uncertain: loss.uncertain,
            error: loss.error.map(Into::into),
        },
        Report::JobOrdered(order) => Fact::JobOrdered {
            job: names.get(&order.job),
            id: order.id.as_str().into(),
            action: names.get(&order.action),
            by: names.get(&order.by),
            due: order.due.as_deref().map(Into::into),
        },
        Report::CommandStarted(_) => Fact::CommandStarted,
        Report::CommandExited(exited) => Fact::CommandExited { exit: exited.exit.text.into() },
        Report::HolderKilled(reports::HolderKilled { pid, term, jobs, descendants }) => {
            let jobs = jobs.iter().map(|job| names.get(job)).collect();
            Fact::HolderKilled { pid, term, jobs, descendants }
        }
        Report::StepLost(reports::StepLost { step, task, attempt, gave_up }) => {
            Fact::StepLost { task: names.get(&task), step: names.get(&step), attempt, gave_up }
        }
        Report::Stopping(reports::Stopping { reason, detail }) => {
            Fact::Stopping { reason: names.get(&reason), detail: detail.map(Into::into) }
        }
        Report::StartFailed(reports::StartFailed { reason, error }) => {
            Fact::StartFailed { reason: names.get(&reason), error: error.into() }
        }
        Report::Handover(handover) => Fact::Handover { reason: names.get(&handover.reason) },
        Report::HandoverReceived(handover) => Fact::HandoverReceived {
            from: names.get(&handover.from),
            reason: names.get(&handover.reason),
            has_stalled: handover
                .has_stalled
                .unwrap_or(handover.failure.as_deref() == Some("stalled")),
        },
    })
}

fn condition_of(condition: &reports::Condition, names: &mut Names) -> Condition {
    let clocks = condition.clocks_ahead_ms.iter().filter_map(|word| word.split_once('='));
    let peers = condition.peers.iter().filter_map(|word| word.split_once('='));
    let links = condition.links.iter().filter_map(|word| word.split_once('='));
    Condition {
        condition: names.get(&condition.kind),
        holds: condition.holds,
        text: condition.text.as_str().into(),
        severity: parse_severity(condition.severity.as_deref().unwrap_or_default()),
        blocks_rollout: condition.blocks_rollout,
        lasted: condition.lasted,
        cause: condition.cause.as_ref().map(|cause| names.get(cause)),
        peers: peers.map(|(node, cause)| (names.get(node), names.get(cause))).collect(),
        jobs: condition.jobs.iter().map(|job| names.get(job)).collect(),
        blocked_jobs: condition.blocked_jobs.iter().map(|job| names.get(job)).collect(),
        in_progress: condition.in_progress.iter().map(|job| names.get(job)).collect(),
        until: condition.until.as_deref().map(Into::into),
        links: links.map(|(from, to)| (names.get(from), names.get(to))).collect(),
        clocks_ahead_ms: clocks
            .filter_map(|(node, ahead)| Some((names.get(node), ahead.parse().ok()?)))
            .collect(),
    }
}

fn sign_of_life(sign: reports::Alive, state: &State, names: &mut Names) -> SignOfLife {
    let leads = state.role == Role::Leader;
    let troubles = troubles_of(&sign, names);
    let settings = sign.settings.iter().filter_map(|word| word.split_once('='));
    SignOfLife {
        interval: sign.interval.unwrap_or(ALIVE_INTERVAL),
        role: state.role,
        leader: state.leader.clone(),
        release: None,
        settings: settings.map(|(name, value)| (names.get(name), names.get(value))).collect(),
        is_exclusive: sign.is_exclusive.unwrap_or(leads),
        is_working: sign.is_working.unwrap_or(leads),
        has_custom_transport: sign.has_custom_transport.unwrap_or(false),
        declares_no_job: sign.declares_no_job,
        troubles,
        idle: sign.idle.map(|why| names.get(&why)),
        peers: sign.peers.iter().map(|word| peer(word, names)).collect(),
        election_timeout: sign.election_timeout,
        stall: sign.stall,
        conditions: sign.conditions.iter().map(|code| names.get(code)).collect(),
        minor_conditions: sign.minor_conditions.iter().map(|code| names.get(code)).collect(),
        progress: progress_of(&sign.progress),
        continuous_jobs: sign.continuous_jobs.unwrap_or(0),
        requests: sign
            .requests
            .map(|it| (names.get(&it), sign.check_error.as_deref().map(Into::into))),
    }
}

fn troubles_of(sign: &reports::Alive, names: &mut Names) -> Option<Box<Troubles>> {
    if sign.cannot_vote.is_empty() && sign.journal_error.is_none() {
        return None;
    }

    Some(Box::new(Troubles {
        cannot_vote: sign.cannot_vote.iter().map(|node| names.get(node)).collect(),
        journal_error: sign.journal_error.as_ref().map(|error| names.get(error)),
    }))
}

fn progress_of(progress: &reports::Progress) -> Progress {
    let reports::Progress { first_ago, last_ago, renewed_ago } = *progress;
    Progress { first_ago, last_ago, renewed_ago }
}

/// Parses `b=140`, `c=silent`, `d=non_voter,ok` or `e`. A number is a round trip in microseconds
/// and, like `ok`, shows contact. Any other word but `non_voter` is the cause of lost contact. With
/// a bare name, contact is unknown.
fn peer(word: &str, names: &mut Names) -> Peer {
    let (node, known) = word.split_once('=').unwrap_or((word, ""));
    let (mut votes, mut answers, mut cause, mut round_trip) = (true, false, None, None);
    for part in known.split_terminator(',') {
        match (part, part.parse()) {
            (_, Ok(micros)) => round_trip = Some(Duration::from_micros(micros)),
            ("non_voter", _) => votes = false,
            ("ok", _) => answers = true,
            _ => cause = Some(names.get(part)),
        }
    }

    let is_known = answers || cause.is_some() || round_trip.is_some();
    let in_contact = is_known.then_some(cause.is_none());
    Peer { node: names.get(node), votes, in_contact, cause, round_trip }
}

impl Source for Fields<'_> {
    fn is(&self, report: &Declaration) -> bool {
        let tag = self.get(report.tag);
        tag.is_some_and(|tag| report.tag_value.is_none_or(|value| tag.text() == Some(value)))
    }

    fn value(&self, report: &Declaration, field: &Field) -> Option<Value> {
        let value = match field.form {
            Form::Nested => self.get(report.tag)?.fields()?.get(field.key)?,
            Form::Item(index) => self.list(field.key).get(index)?,
            _ => self.get(field.key)?,
        };
        typed(field, value)
    }
}

impl Source for Span<'_> {
    fn is(&self, report: &Declaration) -> bool {
        if self.name == JOB_SPAN && report.span == reports::JobAttempt::DECLARATION.span {
            // Other outcomes have a report's span too. A start that was withdrawn has no duration.
            return match self.attributes.text("raft.job.outcome") {
                Some("stopped") => self.attributes.get("raft.work.duration").is_some(),
                outcome => outcome == Some("succeeded"),
            };
        }
        self.name == report.span
    }

    fn value(&self, _: &Declaration, field: &Field) -> Option<Value> {
        match field.kind {
            Kind::Duration => self.attributes.seconds(field.attribute).map(Value::Duration),
            _ => typed(field, self.attributes.get(field.attribute)?),
        }
    }
}

fn typed(field: &Field, value: &super::value::Value<'_>) -> Option<Value> {
    Some(match field.kind {
        Kind::Flag => Value::Flag(value.flag()?),
        Kind::Count => Value::Count(value.number()?),
        Kind::Signed => Value::Signed(value.float()? as i32),
        Kind::Duration => Value::Duration(field.duration(value.number()?)),
        Kind::Text => Value::Text(value.text()?.to_owned()),
    })
}
