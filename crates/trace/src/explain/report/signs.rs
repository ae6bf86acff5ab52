//! Puts the evidence of a fault into words: its signs, and the causes that remain possible.

mod work;

use super::jobs::describe_losses;
use super::words::list;
use crate::explain::diagnosis::{Check, Disk, Doubt, OwnRecords, Sign, Silence};
use crate::explain::timeline::{Moment, Problem, Reason, Reported, spoken};
use crate::{Name, plain, printable};
use hustings::internal::conditions::{ConditionKind, FOLLOWER_DISK_WORDS, SECOND_PROCESS_WORDS};

impl Sign {
    /// `now` is the time that the report is about. The arms are in the order of the enum.
    #[allow(clippy::too_many_lines, reason = "one match, so that a new sign needs a sentence")]
    pub(crate) fn describe(&self, now: Moment) -> String {
        match self {
            // Starts and stops.
            Sign::FirstStart(nodes) => {
                format!("{} started, and there was no leader yet", list(nodes))
            }
            Sign::StartFailed { node, error } => {
                format!("{node} could not start: {}", printable(error))
            }
            Sign::ShutDown { node, back } => {
                format!("{node} shut down cleanly{}", describe_restart(*back, now))
            }
            Sign::StopReason { node, reason, detail } => {
                describe_stop(node, reason, detail.as_deref())
            }
            Sign::ShutdownUnfinished { node, back } => format!(
                "{node} began to shut down, but did not record the end of that{}",
                describe_restart(*back, now)
            ),
            Sign::StoppedEarly { node, unready } => {
                format!("{node} stopped before {unready} was ready again")
            }
            Sign::Crashed { node, back } => {
                format!(
                    "{node} exited without recording a shutdown{}",
                    describe_restart(*back, now)
                )
            }
            Sign::ExitUnrecorded { node, back, last } => format!(
                "{node} exited{}, but its records end earlier, at {}",
                describe_restart(*back, now),
                last.shown(now)
            ),
            Sign::RestartLoop { node, is_partial, count, within } => format!(
                "{node} restarted {}{count} times within {} without recording a shutdown",
                if *is_partial { "at least " } else { "" },
                spoken(*within)
            ),
            Sign::ConnectionsRefused(node) => format!("connections to {node} were refused"),

            // Pauses of a process.
            Sign::TimersLate { node, lag } => {
                format!("{node} stalled: its timers fired {} late", spoken(*lag))
            }
            Sign::TimersOftenLate { node, count, longest } => {
                format!("{node} stalled {count} times, for up to {}", spoken(*longest))
            }
            Sign::Vanished { node, how, records } => describe_silence(node, *how, *records, now),

            // Disks.
            Sign::RefusedForStorage(node) => format!("{node} refused its vote for a storage error"),
            Sign::WriteFailed { node, error } => format!("a disk write on {node} failed: {error}"),
            Sign::WritePending { node, took } => {
                format!("a disk write on {node} was pending for {}", spoken(*took))
            }
            Sign::ElectionWaitedForDisk { node, took } => format!(
                "the election waited for a disk write on {node} that took {}",
                spoken(*took)
            ),
            Sign::RestartedOn { node, at, disk } => {
                format!("{node} restarted at {} {}", at.shown(now), describe_disk(*disk))
            }
            Sign::StartedOn { node, at, disk } => {
                format!("{node} started at {} {}", at.shown(now), describe_disk(*disk))
            }
            Sign::DirectoryCopied { node, stopped } => format!(
                "two processes ran on copies of the data directory of {node}, and one stopped \
                 at {}",
                stopped.shown(now)
            ),

            // Handovers.
            Sign::HandedOver { node, to: Some(to), reason } => {
                format!("{node} gave up leadership to {to} ({})", describe_handover(reason))
            }
            Sign::HandedOver { node, to: None, reason } => {
                format!("{node} gave up leadership ({})", describe_handover(reason))
            }
            Sign::HandedOverForFailure(node) => {
                format!("{node} gave up leadership because its work failed or stalled")
            }
            Sign::HandoverReceived { node, reason, has_stalled } => format!(
                "{node} gave up leadership ({}), and its own records are missing",
                describe_received(reason, *has_stalled)
            ),
            Sign::UnrecordedHandover { leader, to } => {
                format!("{leader} handed leadership to {to}, and its records are missing")
            }
            Sign::ResignedForDisk(node) => {
                format!("{node} resigned because a disk write did not complete")
            }
            Sign::ResignedWithoutReason(node) => {
                format!("{node} resigned, and its record of the reason is missing")
            }
            Sign::DidNotResign(node) => format!("{node} did not resign"),

            // Elections.
            Sign::CampaignedOnRequest(node) => format!("{node} campaigned on request"),
            Sign::Deposed(node) => {
                format!("a rival's higher term deposed {node} just after its election")
            }
            Sign::TooFewVoters { running, voters } => {
                format!("{running} of {voters} voters ran, and {} are needed", quorum(*voters))
            }
            Sign::TooFewAnswered { running, voters } => format!(
                "{} of {voters} voters did not answer, and {} are needed",
                voters - running,
                quorum(*voters)
            ),
            Sign::TooFewForBootstrap { running, voters } => {
                format!("{running} of {voters} voters ran, and bootstrap needs all of them")
            }
            Sign::SplitVotes { split, failed } => format!(
                "in {split} of {failed} failed elections the votes went to several candidates"
            ),
            Sign::ElectionsFailed(lasted) => format!("elections failed for {}", spoken(*lasted)),
            Sign::SlowElection(took) => format!("the election took {}", spoken(*took)),
            Sign::ElectionTimeout(timeout) => {
                format!("the election timeout is {}", spoken(*timeout))
            }

            // Links.
            Sign::OutOfContact(node) => {
                format!("{node} was out of contact, and no record shows why")
            }
            Sign::LostContact { near, far } => format!(
                "{} lost contact with {}, while all of them were running",
                list(near),
                list(far)
            ),
            Sign::Unacknowledged(node) => format!(
                "{node} received no acknowledgements in time, and no other fault is recorded"
            ),
            Sign::ArrivedBothWays => "some messages arrived in each direction".to_owned(),
            Sign::ArrivedFrom(nodes) => format!("messages from {} still arrived", list(nodes)),
            Sign::RefusedWhileRunning { by, peer } => format!(
                "{by} and {peer} were both running but could not reach each other: connections \
                 were refused"
            ),
            Sign::Flapped { nodes, count } => {
                format!("contact with {} broke {count} times", list(nodes))
            }
            Sign::LeastLatency(least) => {
                format!("even the fastest request took {} one way", spoken(*least))
            }
            Sign::TooFar(nodes) => {
                format!("{} measured round trips that are too long for a lease", list(nodes))
            }
            Sign::CertificatesExpired(nodes) => {
                format!("a certificate of {} has expired, and TLS connections fail", list(nodes))
            }
            Sign::Volatile { node, peer } => format!(
                "{node} has volatile storage and {peer} has not, so they cannot form one cluster"
            ),
            Sign::ProblemReported { by, peers, problem } => describe_report(by, peers, problem),

            // The work.
            Sign::WorkFailed(failures) => work::describe_failures(failures, now),
            Sign::WorkFinished { node, at, leader, is_over } => {
                work::describe_finish(node, *at, leader, *is_over, now)
            }
            Sign::RestartDelayed { node } => format!(
                "the work on {node} has ended without an error several times, and each restart \
                 waits for a backoff"
            ),
            Sign::IdleLeader { leader, standby } => work::describe_idle(leader, *standby),
            Sign::NobodyTookOver { leader, standby } => {
                format!("{}, and no other member took over", work::describe_idle(leader, *standby))
            }
            Sign::ApplicationsDown { leader, down } => {
                format!("{}{down}", work::describe_idle(leader, None))
            }
            Sign::RunsLost(series) => describe_losses(series, now),
            Sign::StepLost(lost) => work::describe_lost_step(lost),
            Sign::JobsRunning { jobs, .. } => work::describe_interrupted(jobs),
            Sign::Condition(condition, end) => describe_condition(condition, true, *end, now),

            // Requests.
            Sign::CheckFailed { nodes, error, lasted, is_intermittent, unfit } => {
                work::describe_failed_check(nodes, error.as_ref(), *lasted, *is_intermittent)
                    + &work::describe_unfit(unfit)
            }
            Sign::AwaitedRequests { node, lasted } => {
                format!("{node} waited {} for open requests", spoken(*lasted))
            }
            Sign::SetUpRan { node, lasted } => {
                format!("{node} ran its set-up for {}", spoken(*lasted))
            }
            Sign::RequestsPaused => "an operator paused job requests".to_owned(),

            // Missing evidence.
            Sign::NoElectionRecorded => "no record shows why the group had no leader".to_owned(),
            Sign::NoWorkRecorded => "no record shows why no work ran".to_owned(),
            Sign::RecordsEnd => {
                "all records end here: every member went down, or the evidence is an older copy"
                    .to_owned()
            }
            Sign::OutsideEvidence { at, first, .. } if at < first => {
                let later = spoken(first.since(*at));
                format!("the evidence begins {later} later, at {} UTC", first.dated(now))
            }
            Sign::OutsideEvidence { at, last, .. } => {
                format!("the evidence ends {} earlier, at {last} UTC", spoken(at.since(*last)))
            }
        }
    }
}

impl Doubt {
    pub(crate) fn describe(&self) -> String {
        let labels: Vec<String> = self.candidates.iter().map(|cause| plain(cause.code())).collect();
        let possible = format!("possible causes: {}", list(&labels));
        match self.describe_check() {
            Some(check) => format!("{possible}; to find out, {check}"),
            None => format!("{possible}; this release does not record which"),
        }
    }

    pub(super) fn describe_check(&self) -> Option<String> {
        let check = match &self.check {
            Check::JournalOrLog => "add its journal or read its log",
            Check::Log => "read its log",
            Check::JournalsOrLoad => {
                "add the journals of all members, or check packet loss and CPU pressure at that time"
            }
            Check::EarlierJournals => {
                "add the journals of all members from a few seconds earlier, or read their logs \
                 if the journals have rotated"
            }
            Check::EarlierRecords => "add its records from a few seconds earlier",
            Check::CompleteJournal => "add its complete journal",
            Check::EarlierRecordsOrHost => {
                "read its records from an earlier time, or check its host"
            }
            Check::Host => "check the process and its host, or add a current journal",
            Check::Load => "check packet loss and CPU pressure on the hosts at that time",
            Check::RoundTrip => "measure the round trip between them",
            Check::Addresses => "check the peer addresses in their configuration",
            Check::Status => "run `hustings status`; for an older copy, pass its time as --until",
            Check::JournalsOf(nodes) => &format!("add the journal of {}", list(nodes)),
            Check::Impossible => return None,
        };
        Some(check.to_owned())
    }
}

/// `end` is a time up to which the condition was observed.
pub(super) fn describe_condition(
    condition: &Reported,
    names_reporter: bool,
    end: Moment,
    now: Moment,
) -> String {
    let Reported { code, node, from, until, .. } = condition;

    let message = match &condition.details {
        Some(details) if condition.is(ConditionKind::WorkSilent) => {
            let lasted = spoken(until.unwrap_or(end).since(*from));
            let work = work::subject(&details.jobs);
            let began = from.shown(now);
            return format!("{work} on {node} reported no progress for {lasted} after {began}");
        }
        Some(details) => details.text.to_string(),
        None if condition.is_of_second_process => SECOND_PROCESS_WORDS.to_owned(),
        None if condition.is_of_follower_disks => FOLLOWER_DISK_WORDS.to_owned(),
        None => ConditionKind::from_code(code).map_or(plain(code), |kind| kind.words().into()),
    };
    if names_reporter { format!("{node} reports: {message}") } else { message }
}

pub(super) fn describe_handover(reason: &Reason) -> String {
    match reason {
        Reason::Drain | Reason::Drained => "it was drained".to_owned(),
        Reason::Witness => "it is a witness".to_owned(),
        Reason::Failback => "failback to a higher priority".to_owned(),
        Reason::Balance => "it led more than its share of the groups".to_owned(),
        Reason::CommitStalled => {
            "its heartbeats arrived but not its records, for a time that the gap omits".to_owned()
        }
        Reason::Removal => "it was being removed".to_owned(),
        Reason::Shutdown => "it shut down".to_owned(),
        Reason::Request | Reason::Resigning => "on request".to_owned(),
        Reason::Released => "its application left, as a recycled worker does".to_owned(),
        Reason::Api => "a transfer".to_owned(),
        Reason::Finished => "its work finished".to_owned(),
        Reason::WorkEnded => "its work ended".to_owned(),
        Reason::Idle => "it had no work".to_owned(),
        other => plain(other.code()),
    }
}

/// Describes a handover's reason that is known only from the member that received it.
fn describe_received(reason: &Reason, has_stalled: bool) -> String {
    match reason {
        Reason::Failure if has_stalled => {
            "its work stalled, for a time that the gap omits".to_owned()
        }
        Reason::Failure => "its work failed".to_owned(),
        other => describe_handover(other),
    }
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

fn describe_stop(node: &Name, reason: &Reason, detail: Option<&str>) -> String {
    let mut text = format!("{node} gave its reason to stop: {}", plain(reason.code()));
    if let Some(detail) = detail {
        text += &format!(" ({})", printable(detail));
    }
    text
}

fn describe_restart(at: Option<Moment>, now: Moment) -> String {
    at.map(|at| format!(", and restarted at {}", at.shown(now))).unwrap_or_default()
}

fn describe_disk(disk: Disk) -> &'static str {
    match disk {
        Disk::Empty => "without its stored state",
        Disk::OldCopy => "with an old copy of its data",
        Disk::Replaced => "on a disk that another has replaced",
    }
}

fn describe_silence(node: &Name, how: Silence, records: OwnRecords, now: Moment) -> String {
    let records = match records {
        OwnRecords::Missing => "there are no records from it".to_owned(),
        OwnRecords::EndAt(at) => format!("its records end at {}", at.shown(now)),
        OwnRecords::BeginAt(at, None) => format!("its records begin only at {}", at.shown(now)),
        OwnRecords::BeginAt(at, Some(disk)) => {
            format!("its records begin at {}, {}", at.shown(now), describe_disk(disk))
        }
    };
    match how {
        Silence::GaveUpLeadership => format!("{node} gave up leadership, and {records}"),
        Silence::ConnectionsRefused => format!("connections to {node} were refused, and {records}"),
        Silence::StoppedLeading => format!("{node} stopped leading, and {records}"),
        Silence::NoAnswer => format!("{node} does not answer, and {records}"),
    }
}

fn describe_report(by: &Name, peers: &[Name], problem: &Problem) -> String {
    let problem = plain(problem.code());
    match peers {
        [] => format!("{by} reports: {problem}"),
        _ => format!("{by} reports about {}: {problem}", list(peers)),
    }
}
