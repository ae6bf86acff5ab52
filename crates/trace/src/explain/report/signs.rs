//! Puts the evidence of a fault into words: its signs, and the causes that remain possible.

use super::jobs::describe_losses;
use super::words::{list, short_list};
use crate::explain::diagnosis::{
    Check, Disk, Doubt, Failures, LostStep, OwnRecords, Sign, Silence,
};
use crate::explain::timeline::{End, Moment, Problem, Reason, Reported, Standby, spoken};
use crate::{Name, plain, printable};
use hustings::internal::conditions::{ConditionKind, FOLLOWER_DISK_WORDS, SECOND_PROCESS_WORDS};

impl Sign {
    /// `now` is the time that the report is about.
    #[allow(clippy::too_many_lines, reason = "a table")]
    pub(crate) fn describe(&self, now: Moment) -> String {
        match self {
            Sign::StoppedEarly { node, unready } => {
                format!("{node} stopped before {unready} was ready again")
            }
            Sign::CampaignedOnRequest(node) => format!("{node} campaigned on request"),
            Sign::UnrecordedHandover { leader, to } => {
                format!("{leader} handed leadership to {to}, and its records are missing")
            }
            Sign::FirstStart(nodes) => {
                format!("{} started, and there was no leader yet", list(nodes))
            }
            Sign::OutOfContact(node) => {
                format!("{node} was out of contact, and no record shows why")
            }
            Sign::Deposed(node) => {
                format!("a rival's higher term deposed {node} just after its election")
            }
            Sign::ResignedForDisk(node) => {
                format!("{node} resigned because a disk write did not complete")
            }
            Sign::ResignedWithoutReason(node) => {
                format!("{node} resigned, and its record of the reason is missing")
            }
            Sign::NoElectionRecorded => "no record shows why the group had no leader".to_owned(),
            Sign::RecordsEnd => {
                "all records end here: every member went down, or the evidence is an older copy"
                    .to_owned()
            }
            Sign::TooFewVoters { running, voters } => {
                format!("{running} of {voters} voters ran, and {} are needed", voters / 2 + 1)
            }
            Sign::TooFewAnswered { running, voters } => format!(
                "{} of {voters} voters did not answer, and {} are needed",
                voters - running,
                voters / 2 + 1
            ),
            Sign::TooFewForBootstrap { running, voters } => {
                format!("{running} of {voters} voters ran, and bootstrap needs all of them")
            }
            Sign::ElectionWaitedForDisk { node, took } => format!(
                "the election waited for a disk write on {node} that took {}",
                spoken(*took)
            ),
            Sign::SplitVotes { split, failed } => format!(
                "in {split} of {failed} failed elections the votes went to several candidates"
            ),
            Sign::ElectionsFailed(lasted) => format!("elections failed for {}", spoken(*lasted)),
            Sign::SlowElection(took) => format!("the election took {}", spoken(*took)),
            Sign::DirectoryCopied { node, stopped } => format!(
                "two processes ran on copies of the data directory of {node}, and one stopped at {}",
                stopped.shown(now)
            ),
            Sign::HandedOverForFailure(node) => {
                format!("{node} gave up leadership because its work failed or stalled")
            }
            Sign::HandedOver { node, to, reason } => format!(
                "{node} gave up leadership{} ({})",
                to.as_ref().map(|to| format!(" to {to}")).unwrap_or_default(),
                describe_handover(reason)
            ),
            Sign::HandoverReceived { node, reason, has_stalled } => format!(
                "{node} gave up leadership ({}), and its own records are missing",
                describe_received(reason, *has_stalled)
            ),
            Sign::ConnectionsRefused(node) => format!("connections to {node} were refused"),
            Sign::DidNotResign(node) => format!("{node} did not resign"),
            Sign::RestartedOn { node, at, disk } => {
                format!("{node} restarted at {} {}", at.shown(now), describe_disk(*disk))
            }
            Sign::StartedOn { node, at, disk } => {
                format!("{node} started at {} {}", at.shown(now), describe_disk(*disk))
            }
            Sign::ShutDown { node, back } => {
                format!("{node} shut down cleanly{}", describe_restart(*back, now))
            }
            Sign::StopReason { node, reason, detail } => {
                let detail =
                    detail.as_ref().map(|it| format!(" ({})", printable(it))).unwrap_or_default();
                format!("{node} gave its reason to stop: {}{detail}", plain(reason.code()))
            }
            Sign::StartFailed { node, error } => {
                format!("{node} could not start: {}", printable(error))
            }
            Sign::Condition(condition, end) => describe_condition(condition, true, *end, now),
            Sign::RunsLost(series) => describe_losses(series, now),
            Sign::ShutdownUnfinished { node, back } => format!(
                "{node} began to shut down, but did not record the end of that{}",
                describe_restart(*back, now)
            ),
            Sign::ExitUnrecorded { node, back, last } => format!(
                "{node} exited{}, but its records end earlier, at {}",
                describe_restart(*back, now),
                last.shown(now)
            ),
            Sign::Crashed { node, back } => {
                format!(
                    "{node} exited without recording a shutdown{}",
                    describe_restart(*back, now)
                )
            }
            Sign::RestartLoop { node, is_partial, count, within } => format!(
                "{node} restarted {}{count} times within {} without recording a shutdown",
                if *is_partial { "at least " } else { "" },
                spoken(*within)
            ),
            Sign::RefusedForStorage(node) => format!("{node} refused its vote for a storage error"),
            Sign::WriteFailed { node, error } => format!("a disk write on {node} failed: {error}"),
            Sign::WritePending { node, took } => {
                format!("a disk write on {node} was pending for {}", spoken(*took))
            }
            Sign::TimersOftenLate { node, count, longest } => {
                format!("{node} stalled {count} times, for up to {}", spoken(*longest))
            }
            Sign::TimersLate { node, lag } => {
                format!("{node} stalled: its timers fired {} late", spoken(*lag))
            }
            Sign::Vanished { node, how, records } => describe_silence(node, *how, *records, now),
            Sign::ProblemReported { by, peers, problem } => describe_report(by, peers, problem),
            Sign::Volatile { node, peer } => format!(
                "{node} has volatile storage and {peer} has not, so they cannot form one cluster"
            ),
            Sign::CertificatesExpired(nodes) => {
                format!("a certificate of {} has expired, and TLS connections fail", list(nodes))
            }
            Sign::LeastLatency(least) => {
                format!("even the fastest request took {} one way", spoken(*least))
            }
            Sign::TooFar(nodes) => {
                format!("{} measured round trips that are too long for a lease", list(nodes))
            }
            Sign::ElectionTimeout(timeout) => {
                format!("the election timeout is {}", spoken(*timeout))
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
                "{by} and {peer} were both running but could not reach each other: connections were refused"
            ),
            Sign::Flapped { nodes, count } => {
                format!("contact with {} broke {count} times", list(nodes))
            }
            Sign::WorkFinished { node, at, leader, is_over } => {
                describe_finish(node, *at, leader, *is_over, now)
            }
            Sign::IdleLeader { leader, standby } => describe_idle(leader, *standby),
            Sign::NobodyTookOver { leader, standby } => {
                format!("{}, and no other member took over", describe_idle(leader, *standby))
            }
            Sign::ApplicationsDown { leader, down } => {
                format!("{}{down}", describe_idle(leader, None))
            }
            Sign::StepLost(LostStep { task, step, count, gave_up }) => {
                let times = if *count > 1 { format!(" {count} times") } else { String::new() };
                let end = if *gave_up { ", and has given up" } else { "" };
                format!("step {step} of task {task} was cut off{times}{end}")
            }
            Sign::JobsRunning { jobs, .. } => {
                let was = if jobs.len() == 1 { "was" } else { "were" };
                format!("{} {was} running when the process ended", describe_work(jobs))
            }
            Sign::RestartDelayed { node } => format!(
                "the work on {node} has ended without an error several times, and each restart waits for a backoff"
            ),
            Sign::OutsideEvidence { at, first, .. } if at < first => {
                let later = spoken(first.since(*at));
                format!("the evidence begins {later} later, at {} UTC", first.dated(now))
            }
            Sign::OutsideEvidence { at, last, .. } => {
                format!("the evidence ends {} earlier, at {last} UTC", spoken(at.since(*last)))
            }
            Sign::CheckFailed { nodes, error, lasted, is_intermittent, unfit } => {
                let how = if *is_intermittent { "repeatedly within" } else { "for" };
                let error = error.as_ref().map(|it| format!(" ({it})")).unwrap_or_default();
                let others = match &**unfit {
                    [] => String::new(),
                    [node] => format!("; {node} was unfit too"),
                    nodes => format!("; {} were unfit too", list(nodes)),
                };
                let (nodes, lasted) = (list(nodes), spoken(*lasted));
                format!("the health check on {nodes} failed {how} {lasted}{error}{others}")
            }
            Sign::AwaitedRequests { node, lasted } => {
                format!("{node} waited {} for open requests", spoken(*lasted))
            }
            Sign::SetUpRan { node, lasted } => {
                format!("{node} ran its set-up for {}", spoken(*lasted))
            }
            Sign::RequestsPaused => "an operator paused job requests".to_owned(),
            Sign::NoWorkRecorded => "no record shows why no work ran".to_owned(),
            Sign::WorkFailed(failures) => describe_failures(failures, now),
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
                "add the journals of all members from a few seconds earlier, or read their logs if the journals have rotated"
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
            let work = describe_work(&details.jobs);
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

fn describe_finish(
    node: &Name,
    at: Option<Moment>,
    leader: &Name,
    is_over: bool,
    now: Moment,
) -> String {
    let when = at.map(|at| format!(" at {}", at.shown(now))).unwrap_or_default();
    let leads = if is_over { "led, and did" } else { "leads, and does" };
    format!(
        "the work on {node} ended without an error (a command exits with 0){when}; {leader} \
         {leads} not start it again"
    )
}

fn describe_idle(leader: &Name, standby: Option<Standby>) -> String {
    match standby {
        Some(Standby::Drained) => format!("{leader} leads but is drained"),
        Some(Standby::Witness) => format!("{leader} leads but is a witness"),
        None => format!("{leader} leads, and no work runs or waits there"),
    }
}

/// Describes `count` failed runs of the work or of jobs, from the run `first` to the run `last`.
fn describe_failures(failures: &Failures, now: Moment) -> String {
    let Failures { nodes, jobs, errors, has_stalled, count, is_partial, first, last } = failures;
    let is_overdue_attempt = last.job.is_some() && !last.has_exact_until;
    let what = match (errors.is_empty(), has_stalled) {
        (true, true) if is_overdue_attempt && *count == 1 => "overran its next due time".to_owned(),
        (true, true) if first.job.is_some() && last.job.is_some() => "timed out".to_owned(),
        (true, true) => "stopped showing progress".to_owned(),
        (true, false) => "ended by itself".to_owned(),
        (false, _) => format!("failed ({})", printable(&errors.join("; "))),
    };

    let first_end = first.until.shown(now);
    let last_end = last.until.shown(now);
    let when = match count {
        1 if first.has_exact_until => format!("at {first_end}"),
        1 => format!("before {first_end}"),
        _ if *is_partial => format!("at least {count} times from {first_end} to {last_end}"),
        _ => format!("{count} times from {first_end} to {last_end}"),
    };

    let subject = describe_work(&Vec::from_iter(jobs.iter().cloned()));
    let mut text = format!("{subject} on {} {what} {when}", list(nodes));
    if last.has_start && last.has_exact_until {
        let run = if *count == 1 { "it" } else { "the last run" };
        let had = if last.end == End::Stalled && jobs.is_empty() {
            "had shown progress"
        } else {
            "had run"
        };
        text += &format!("; {run} {had} for {}", spoken(last.lasted()));
    }
    text
}

fn describe_work(jobs: &[Name]) -> String {
    match jobs {
        [] => "the work".to_owned(),
        [job] => format!("job {job}"),
        jobs => format!("jobs {}", short_list(jobs.iter())),
    }
}
