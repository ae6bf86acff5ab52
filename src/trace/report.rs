//! Parses what members report in journal lines and spans: periodic status (signs of life), lost
//! peers, the outcome of leader-only work, and conditions (lasting problems).
//!
//! `of_line` reads a journal's JSON line, as `observer/journal/report.rs` writes it, and `of_span`
//! an exported span. Both give the same `Fact` (`fact.rs`), or `None` if the kind is unknown or a
//! required field is missing. `Names` interns strings.

use std::time::Duration;

use super::State;
use super::fact::{Fact, JobAttempt, Peer, Progress, Role, SignOfLife};
use super::name::{Name, Names};
use super::span::Span;
use super::value::Fields;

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

/// Parses a report line, whose keys show its kind.
pub(super) fn of_line(line: &Fields<'_>, state: &State, names: &mut Names) -> Option<Fact> {
    let millis = |key| line.number(key).map(duration_of_millis);
    let mut name = |key| Some(names.get(line.text(key)?));
    if let Some(peer) = name("peer_lost") {
        let (cause, silent_for) = (name("cause")?, millis("silent_ms"));
        return Some(Fact::PeerLost { peer, cause, silent_for });
    } else if let Some(peer) = name("peer_regained") {
        return Some(Fact::PeerRegained { peer });
    } else if let Some(cause) = name("work_dropped") {
        let (term, drain_limit) = (line.number("work_term")?, millis("drain_limit_ms")?);
        return Some(Fact::WorkDropped { term, cause, drain_limit });
    } else if let Some(work @ ("stalled" | "resumed")) = line.text("work") {
        let (term, silent_for) = (line.number("work_term")?, millis("silent_ms")?);
        let progress = progress_of_line(line);
        return Some(Fact::WorkStalled { term, silent_for, holds: work == "stalled", progress });
    } else if let Some(work) = line.text("work") {
        let failure = if work == "finished" { None } else { Some(line.text("text")?.into()) };
        let (term, ran) = (line.number("work_term")?, millis("ran_ms")?);
        return Some(Fact::WorkOutcome { term, ran, failure, progress: progress_of_line(line) });
    } else if line.text("command") == Some("started") {
        return Some(Fact::CommandStarted);
    } else if line.text("command") == Some("exited") {
        return Some(Fact::CommandExited { exit: line.text("text")?.into() });
    } else if let Some(step) = name("step_lost") {
        return Some(Fact::StepLost {
            task: name("task")?,
            step,
            attempt: line.number("attempt")?,
            gave_up: line.flag("gave_up")?,
        });
    } else if line.get("job_lost").is_some() {
        return loss_of_line(line, names);
    } else if let Some(order) = line.get("job_order") {
        return order_of_line(order.fields()?, names);
    } else if let Some(reason) = name("handover") {
        return Some(Fact::Handover { reason });
    } else if let Some(from) = name("handover_from") {
        let (reason, has_stalled) = (name("reason")?, line.flag("stalled")?);
        return Some(Fact::HandoverReceived { from, reason, has_stalled });
    } else if let Some(code) = name("condition") {
        return condition(code, line.flag("holds")?, line.text("peers"), line.text("text"), names);
    }

    // Any other line is a sign of life. A leader that it does not list counts as in contact.
    let mut peers = peers(line.text("peers")?, names);
    let leads = state.role == Role::Leader;
    if let Some(node) = state.leader.clone().filter(|_| !leads)
        && peers.iter().all(|peer| peer.node != node)
    {
        let in_contact = Some(true);
        peers.insert(0, Peer { node, votes: true, in_contact, cause: None, round_trip: None });
    }
    Some(Fact::Alive(Box::new(SignOfLife {
        interval: Duration::from_secs(line.number("interval_s").unwrap_or(5).min(1 << 32)),
        role: state.role,
        leader: state.leader.clone(),
        is_exclusive: line.flag("exclusive").unwrap_or(leads),
        is_working: line.flag("working").unwrap_or(leads),
        has_custom_transport: line.flag("custom_transport").unwrap_or(false),
        idle: line.text("idle").map(|why| names.get(why)),
        peers: peers.into(),
        election_timeout: millis("timeout_ms")?,
        stall: millis("stall_ms")?,
        conditions: words(line.text("conditions")).map(|code| names.get(code)).collect(),
        progress: progress_of_line(line),
    })))
}

/// Parses how long ago the work first and last reported progress, and a socket client last renewed
/// its lease.
fn progress_of_line(line: &Fields<'_>) -> Progress {
    let times = line.list("ago_ms");
    let ago = |index: usize| times.get(index)?.number().map(duration_of_millis);
    Progress { first_ago: ago(0), last_ago: ago(1), renewed_ago: ago(2) }
}

/// Limits the value, so that sums of durations from a damaged line cannot overflow.
fn duration_of_millis(millis: u64) -> Duration {
    Duration::from_millis(millis.min(1 << 42))
}

/// Parses the outcome of one attempt of a job.
pub(super) fn attempt_of_line(line: &Fields<'_>, names: &mut Names) -> Option<Fact> {
    Some(Fact::JobAttempt(Box::new(JobAttempt {
        job: names.get(line.text("job")?),
        due: line.text("due").map(Into::into),
        attempt: line.number("attempt")?,
        outcome: names.get(line.text("outcome")?),
        error: line.text("error").map(Into::into),
        gave_up: line.flag("gave_up").unwrap_or(false),
        missed: line.number("missed").unwrap_or(0),
        ran: line.number("ran_ms").map(duration_of_millis),
        reason: line.text("reason").map(|reason| names.get(reason)),
        late: line.flag("late").unwrap_or(false),
        order: line.text("order").map(Into::into),
    })))
}

fn loss_of_line(line: &Fields<'_>, names: &mut Names) -> Option<Fact> {
    Some(Fact::JobLost {
        job: names.get(line.text("job_lost")?),
        first: line.text("first")?.into(),
        due: line.text("due")?.into(),
        count: line.number("count")?,
        reason: names.get(line.text("reason")?),
        uncertain: line.flag("uncertain")?,
    })
}

fn order_of_line(order: &Fields<'_>, names: &mut Names) -> Option<Fact> {
    Some(Fact::JobOrdered {
        job: names.get(order.text("job")?),
        id: order.text("id")?.into(),
        action: names.get(order.text("action")?),
        by: names.get(order.text("by")?),
        due: order.text("due").map(Into::into),
    })
}

// tidy: a table, one arm each
pub(super) fn of_span(span: &Span<'_>, names: &mut Names) -> Option<Fact> {
    let attributes = &span.attributes;
    let mut name = |key| Some(names.get(attributes.text(key)?));
    Some(match span.name {
        "raft.alive" => Fact::Alive(Box::new(sign_of_span(span, names)?)),
        "raft.peer.lost" => Fact::PeerLost {
            peer: name("raft.peer.id")?,
            cause: name("raft.peer.cause")?,
            silent_for: attributes.seconds("raft.peer.silence"),
        },
        "raft.peer.regained" => Fact::PeerRegained { peer: name("raft.peer.id")? },
        "raft.work.dropped" => Fact::WorkDropped {
            term: attributes.number("raft.term.work")?,
            cause: name("raft.work.drop_cause")?,
            drain_limit: attributes.seconds("raft.work.drain_limit")?,
        },
        "raft.work.finished" | "raft.work.failed" => Fact::WorkOutcome {
            term: attributes.number("raft.term.work")?,
            ran: attributes.seconds("raft.work.duration")?,
            failure: match span.name {
                "raft.work.failed" => Some(attributes.text("raft.work.error")?.into()),
                _ => None,
            },
            progress: progress_of_span(span),
        },
        "raft.work.stalled" | "raft.work.resumed" => Fact::WorkStalled {
            term: attributes.number("raft.term.work")?,
            silent_for: attributes.seconds("raft.work.silence")?,
            holds: span.name == "raft.work.stalled",
            progress: progress_of_span(span),
        },
        // Any other outcome is read from `raft.job.failed`.
        "raft.job" if attributes.text("raft.job.outcome") != Some("succeeded") => return None,
        "raft.job" | "raft.job.failed" => attempt_of_span(span, names)?,
        "raft.job.lost" => Fact::JobLost {
            job: name("raft.job.name")?,
            first: attributes.text("raft.job.loss.first")?.into(),
            due: attributes.text("raft.job.due")?.into(),
            count: attributes.number("raft.job.loss.count")?,
            reason: name("raft.job.reason")?,
            uncertain: attributes.flag("raft.job.loss.uncertain")?,
        },
        "raft.job.ordered" => Fact::JobOrdered {
            job: name("raft.job.name")?,
            id: attributes.text("raft.job.order.id")?.into(),
            action: name("raft.job.order.action")?,
            by: name("raft.job.order.by")?,
            due: attributes.text("raft.job.due").map(Into::into),
        },
        "raft.command.started" => Fact::CommandStarted,
        "raft.command.exited" => {
            Fact::CommandExited { exit: attributes.text("raft.work.error")?.into() }
        }
        "raft.step.lost" => Fact::StepLost {
            task: name("raft.step.task")?,
            step: name("raft.step.name")?,
            attempt: attributes.number("raft.step.attempt")?,
            gave_up: attributes.flag("raft.step.gave_up")?,
        },
        "raft.handover" => Fact::Handover { reason: name("raft.handover.reason")? },
        "raft.handover.received" => Fact::HandoverReceived {
            from: name("raft.peer.id")?,
            reason: name("raft.handover.reason")?,
            has_stalled: attributes.text("raft.work.failure") == Some("stalled"),
        },
        "raft.condition" => {
            let (code, holds) = (name("raft.condition.kind")?, "raft.condition.holds");
            let [peers, text] =
                ["raft.peers", "raft.condition.text"].map(|key| attributes.text(key));
            condition(code, attributes.flag(holds)?, peers, text, names)?
        }
        _ => return None,
    })
}

fn sign_of_span(span: &Span<'_>, names: &mut Names) -> Option<SignOfLife> {
    let attributes = &span.attributes;
    let mut name = |key| Some(names.get(attributes.text(key)?));
    Some(SignOfLife {
        interval: attributes.seconds("raft.alive.interval")?,
        role: Role::of(attributes.text("raft.role")?)?,
        leader: name("raft.leader.id"),
        is_exclusive: attributes.flag("raft.alive.exclusive")?,
        is_working: attributes.flag("raft.work.running")?,
        has_custom_transport: attributes.flag("raft.transport.custom").unwrap_or(false),
        idle: name("raft.work.idle"),
        peers: peers(attributes.text("raft.peers").unwrap_or_default(), names).into(),
        election_timeout: attributes.seconds("raft.timeout.min")?,
        stall: attributes.seconds("raft.driver.lag")?,
        conditions: attributes.names("raft.conditions", names),
        progress: progress_of_span(span),
    })
}

fn progress_of_span(span: &Span<'_>) -> Progress {
    Progress {
        first_ago: span.attributes.seconds("raft.work.first_progress.age"),
        last_ago: span.attributes.seconds("raft.work.last_progress.age"),
        renewed_ago: span.attributes.seconds("raft.work.renewal.age"),
    }
}

fn attempt_of_span(span: &Span<'_>, names: &mut Names) -> Option<Fact> {
    let attributes = &span.attributes;
    let ran = match span.name {
        "raft.job" => span.end.checked_sub(span.start).map(Duration::from_nanos),
        _ => attributes.seconds("raft.work.duration"),
    };

    let mut name = |key| Some(names.get(attributes.text(key)?));
    let outcome = name("raft.job.outcome")?;
    Some(Fact::JobAttempt(Box::new(JobAttempt {
        job: name("raft.job.name")?,
        due: attributes.text("raft.job.due").map(Into::into),
        attempt: attributes.number("raft.job.attempt")?,
        reason: name("raft.job.reason").filter(|reason| *reason != outcome),
        outcome,
        error: attributes.text("raft.work.error").map(Into::into),
        gave_up: attributes.flag("raft.job.gave_up").unwrap_or(false),
        missed: 0,
        ran,
        late: attributes.flag("raft.job.late").unwrap_or(false),
        order: attributes.text("raft.job.order.id").map(Into::into),
    })))
}

/// Builds the fact that a condition `holds` or has ended. `peers` has words of the form
/// `NODE=CAUSE`.
fn condition(
    condition: Name,
    holds: bool,
    peers: Option<&str>,
    text: Option<&str>,
    names: &mut Names,
) -> Option<Fact> {
    let peers = words(peers).filter_map(|word| word.split_once('='));
    let peers = peers.map(|(node, cause)| (names.get(node), names.get(cause))).collect();
    Some(Fact::Condition { condition, holds, peers, text: text?.into() })
}

/// Parses a list such as `b=140 c=silent d=non_voter,ok e`. A number is a round trip in
/// microseconds and, like `ok`, shows contact. Any other word but `non_voter` is the cause of lost
/// contact. With a bare name, contact is unknown.
fn peers(text: &str, names: &mut Names) -> Vec<Peer> {
    let peer = |word: &str| {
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
    };
    words(Some(text)).map(peer).collect()
}

fn words(text: Option<&str>) -> impl Iterator<Item = &str> {
    text.unwrap_or_default().split_whitespace()
}
