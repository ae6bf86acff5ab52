//! Describes one recorded event in plain text.

use std::fmt::Display;
use std::time::Duration;

use super::describe::{self, answer, ballot};
use crate::explain::{Answer, Problem, spoken};
use crate::{Fact, Name, Role, plain, printable};

impl Fact {
    /// Describes this event as text. `term` is the recording node's term after the event, if known.
    #[must_use]
    pub fn told(&self, term: Option<u64>) -> String {
        event(self, &clause(" T", term))
    }
}

#[allow(clippy::too_many_lines, reason = "a table")]
fn event(fact: &Fact, in_term: &str) -> String {
    match fact {
        Fact::Started { amnesiac, quarantine, .. } => {
            let withholds = clause(", withholds votes for ", positive(Some(*quarantine)));
            let disk = if *amnesiac { ", cannot vote until its disk is admitted" } else { "" };
            format!("starts{withholds}{disk}")
        }
        Fact::Stopped { cause } => format!("stops{}", after_colon(cause.as_ref())),
        Fact::RoleChanged { to: Role::Stopped, .. } => "shuts down".to_owned(),
        Fact::RoleChanged { to, .. } => format!("becomes {}", role(*to)),
        Fact::TermAdvanced { from } => format!("enters{in_term} from T{from}"),
        Fact::WorkStarted => "work starts".to_owned(),
        Fact::WorkEnded { term } => format!("work of T{term} ends"),
        Fact::Paused { lag } => format!("stalled for {}", spoken(*lag)),
        Fact::Alarm { alarm, about: None } => format!("alarm: {}", plain(alarm)),
        Fact::Alarm { alarm, about: Some(about) } => format!("alarm: {} ({about})", plain(alarm)),
        Fact::WillingnessChanged { willingness, why } => {
            format!("willingness to lead: {}{}", plain(willingness), after_colon(why.as_ref()))
        }
        Fact::StepLost { task, step, attempt, .. } => {
            format!("finds attempt {attempt} of step {step} of task {task} without an outcome")
        }
        Fact::CollectiveState { status, members } if members.is_empty() => {
            format!("reports status {:?}", status.as_deref().unwrap_or_default())
        }
        Fact::CollectiveState { status: None, members } => format!("sees {}", list(members)),
        Fact::CollectiveState { status: Some(status), members } => {
            format!("reports status {status:?}; sees {}", list(members))
        }
        Fact::HeartbeatGap { peer, gap } => {
            format!("no heartbeat{} for {}", clause(" from ", peer.as_ref()), spoken(*gap))
        }
        Fact::Alive(sign) => format!("is alive as {}{in_term}", role(sign.role)),
        Fact::PeerLost { peer, cause, .. } => {
            format!("loses contact with {peer}: {}", plain(cause))
        }
        Fact::Stopping { reason, detail: None } => format!("begins to stop: {}", plain(reason)),
        Fact::Stopping { detail: Some(text), .. } => format!("begins to stop: {}", printable(text)),
        Fact::StartFailed { error, .. } => format!("cannot start: {}", printable(error)),
        Fact::CommandStarted => "starts its command".to_owned(),
        Fact::CommandExited { exit } => format!("its command ended: {}", printable(exit)),
        Fact::HolderKilled { pid, term, .. } => {
            format!("kills process {pid}, whose work of T{term} did not end")
        }
        Fact::WorkOutcome { term, failure: None, .. } => format!("work of T{term} finished"),
        Fact::WorkOutcome { term, failure: Some(failure), .. } => {
            format!("work of T{term} failed: {}", printable(failure))
        }
        Fact::WorkStalled { term, holds: false, .. } => {
            format!("work of T{term} shows progress again")
        }
        Fact::WorkStalled { term, silent_for, .. } => {
            format!("work of T{term} has shown no progress for {}", spoken(*silent_for))
        }
        Fact::Handover { reason } => format!("gives up leadership: {}", plain(reason)),
        Fact::HandoverReceived { from, reason, .. } => {
            format!("learns why {from} gave up leadership: {}", plain(reason))
        }
        Fact::WorkDropped { term, cause, .. } => format!("drops work of T{term}: {}", plain(cause)),
        Fact::PeerRegained { peer } => format!("reaches {peer} again"),
        Fact::Condition(it) if it.holds => format!("warns: {}", it.text),
        Fact::Condition(it) => format!("condition ended: {}", plain(&it.condition)),
        Fact::JobAttempt(attempt) => attempt.to_string(),
        Fact::JobDeclared { job, schedule, before } => match (schedule, before) {
            (Some(now), Some(before)) => format!("declares job {job} as {now} (was {before})"),
            (Some(schedule), None) => format!("declares the new job {job} as {schedule}"),
            (None, _) => format!("does not declare job {job}"),
        },
        Fact::JobWaiting { job, waits_for, until: Some(until) } => {
            format!("job {job} waits for: {}, until {until}", plain(waits_for))
        }
        Fact::JobWaiting { job, waits_for, until: None } => {
            format!("job {job} waits for: {}", plain(waits_for))
        }
        Fact::Requests { state, error, .. } => {
            format!("requests: {}{}", plain(state), clause(": ", error.as_ref()))
        }
        Fact::JobLost { job, due, count: 1, reason, uncertain, .. } => {
            let doubt = if *uncertain { "; it may have done its work" } else { "" };
            format!("job {job} lost the run due {due}: {}{doubt}", plain(reason))
        }
        Fact::JobLost { job, first, due, count, reason, .. } => {
            format!("job {job} lost {count} runs, due {first} to {due}: {}", plain(reason))
        }
        Fact::JobOrdered { job, id, action, by, due } => {
            format!(
                "commits order {id} by {by}: {action} job {job}{}",
                clause(", due ", due.as_ref())
            )
        }
        Fact::RoutineCommits { .. } => "replicates the job table".to_owned(),
        Fact::Thinned { .. } => "repeats were thinned up to here".to_owned(),
        Fact::Repeated { events, .. } => format!("{events} repeated events omitted"),
        Fact::Dropped { events } => format!("{events} events dropped: the journal queue was full"),
        Fact::Other { name } => plain(name.trim_start_matches("raft.")).replace('.', " "),
        Fact::ElectionStarted { attempt, trigger, timeout, previous, contact_age } => {
            let mut text = format!("campaigns: {}", describe::trigger(trigger));
            text += &clause(" after ", timeout.map(|timeout| spoken(timeout.elapsed)));
            if let (Some((leader, term)), Some(age)) = (previous, contact_age) {
                text += &format!(", leader {leader} of T{term} last heard {} ago", spoken(*age));
            }
            if *attempt > 1 {
                text += &format!(", attempt {attempt}");
            }
            text
        }
        Fact::RoundStarted { ballot: kind, term, quorum, voters, .. } => {
            format!("{} for T{term}: {quorum} of {voters} needed", ballot(*kind))
        }
        Fact::RoundEnded { ballot: kind, won, granted, denied, unanswered, .. } => {
            let won = won.map_or("over", |won| if won { "won" } else { "not won" });
            let counts = [(granted, "granted"), (denied, "refused"), (unanswered, "unanswered")];
            let counts = counts.iter().filter_map(|(n, what)| n.map(|n| format!("{n} {what}")));
            format!("{} {won}: {}", ballot(*kind), counts.collect::<Vec<_>>().join(", "))
        }
        Fact::ElectionEnded { outcome, lost_to, retry_in, .. } => {
            let again = clause(", retries in ", retry_in.map(spoken));
            format!("campaign ends: {}{}{again}", plain(outcome), clause(" to ", lost_to.as_ref()))
        }
        Fact::VoteRequested { ballot: kind, voter, term, .. } => {
            format!("asks {voter} for a {} in T{term}", ballot(*kind))
        }
        Fact::VoteCast { granted: true, ballot: kind, candidate, term, remaining, .. } => {
            let rest = clause(", former lease ends in ", positive(*remaining));
            format!("grants {candidate} a {} in T{term}{rest}", ballot(*kind))
        }
        Fact::VoteCast { ballot: kind, candidate, term, reason, remaining, voted_for, .. } => {
            let why = answer(&Answer::Refused(reason.clone(), voted_for.clone()));
            let rest = clause(", for another ", positive(*remaining));
            format!("refuses {candidate} a {} in T{term}: {why}{rest}", ballot(*kind))
        }
        Fact::VoteCounted { ballot: kind, voter, granted, reason, counted, .. } => {
            let kind = ballot(*kind);
            let late = if *counted == Some(false) { ", not counted" } else { "" };
            match granted {
                true => format!("receives a {kind} from {voter}{late}"),
                false => format!("is refused a {kind} by {voter}: {}{late}", plain(reason)),
            }
        }
        Fact::CallFailed { to, error, .. } if Problem::of(error) == Problem::Unanswered => {
            format!("stops waiting for {to}")
        }
        Fact::CallFailed { to, error, .. } => format!("cannot reach {to}: {}", plain(error)),
        Fact::Elected { barrier } if barrier.is_zero() => format!("is elected leader{in_term}"),
        Fact::Elected { barrier } => {
            format!("is elected leader{in_term}, former leases end in {}", spoken(*barrier))
        }
        Fact::Established { leaderless: None, .. } => "establishes its leadership".to_owned(),
        Fact::Established { leaderless: Some(gap), .. } => {
            format!("establishes its leadership, after {} without a leader", spoken(*gap))
        }
        Fact::Exclusive { after } => {
            format!("holds the exclusive lease, {} after its election", spoken(*after))
        }
        Fact::GuardRevoked { cause, .. } => {
            format!("may no longer act as leader: {}", plain(cause))
        }
        Fact::LeadershipEnded { term, cause, lasted, missing, .. } => {
            let lasted = spoken(*lasted);
            let missing = list_clause(", no response from: ", missing);
            format!("leadership of T{term} ends after {lasted}: {}{missing}", plain(cause))
        }
        Fact::Resigned { term } => format!("resigns from T{term}"),
        Fact::LeaderKnown { leader, .. } => format!("follows leader {leader}{in_term}"),
        Fact::LeaderLost { leader, term, contact_age, cause } => format!(
            "loses leader {leader} of T{term}: {}, last heard {} ago",
            plain(cause),
            spoken(*contact_age)
        ),
        Fact::Leaderless { lasted, cause, leader, .. } => {
            let lasted = spoken(*lasted);
            format!("was without a leader for {lasted} ({}), until {leader} led", plain(cause))
        }
        Fact::TransferStarted { to, cause } => {
            format!("hands over to {to}{}", after_colon(cause.as_ref()))
        }
        Fact::TransferEnded { to, outcome } => format!("handover to {to}: {}", plain(outcome)),
        Fact::Appended { entry, cause, .. } => format!("appends record {entry}: {}", plain(cause)),
        Fact::Accepted { entry, from, .. } => format!("accepts record {entry} from {from}"),
        Fact::Adopted { entry, from } => format!("adopts record {entry} from {from}"),
        Fact::Acknowledged { leader, accepted: true, .. } => {
            format!("sends an acknowledgement to {leader}")
        }
        Fact::Acknowledged { leader, reason, .. } => format!("refuses {leader}: {}", plain(reason)),
        Fact::AcknowledgementReceived { follower, accepted: true, .. } => {
            format!("receives an acknowledgement from {follower}")
        }
        Fact::AcknowledgementReceived { follower, reason, .. } => {
            format!("is refused by {follower}: {}", plain(reason))
        }
        Fact::Committed { entry } => format!("commits record {entry}"),
        Fact::MembersChanged { voters, non_voters, .. } => {
            let others = list_clause(", non-voters: ", non_voters);
            format!("members: {}{others}", list(voters))
        }
        Fact::PersistStarted { causes, .. } => {
            let causes: Vec<String> = causes.iter().map(|cause| plain(cause)).collect();
            format!("writes to disk: {}", causes.join(", "))
        }
        Fact::PersistEnded { took, error: None, .. } => {
            format!("disk write completes after {}", spoken(*took))
        }
        Fact::PersistEnded { took, error: Some(error), .. } => {
            format!("disk write fails after {}: {}", spoken(*took), plain(error))
        }
        Fact::PersistStalled { outstanding } => {
            format!("disk write pending for {}", spoken(*outstanding))
        }
    }
}

fn role(role: Role) -> String {
    plain(role.code())
}

fn after_colon(text: Option<&Name>) -> String {
    clause(": ", text.map(|text| plain(text)))
}

/// Returns `value` prefixed with `before`, or an empty string without a value.
fn clause(before: &str, value: Option<impl Display>) -> String {
    value.map(|value| format!("{before}{value}")).unwrap_or_default()
}

/// Returns `names` prefixed with `before`, or an empty string without names.
fn list_clause(before: &str, names: &[Name]) -> String {
    if names.is_empty() { String::new() } else { format!("{before}{}", list(names)) }
}

fn positive(duration: Option<Duration>) -> Option<String> {
    duration.filter(|duration| !duration.is_zero()).map(spoken)
}

fn list(names: &[Name]) -> String {
    names.iter().map(Name::to_string).collect::<Vec<_>>().join(", ")
}
