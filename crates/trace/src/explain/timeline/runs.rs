//! Reconstructs the runs of the work from one leader's records. Its signs of life fill in for
//! missing starts and ends. With jobs, the work is their scheduler, and each success is progress.

use std::time::Duration;

use super::codes::{JobOutcome, Reason};
use super::members::CLOCK_ERROR;
use crate::moment::Moment;
use crate::{Fact, JobAttempt, Name, Progress, Role, SignOfLife, legacy};
use hustings::internal::conditions::ConditionKind::{LeadsWithoutWork, WorkStalled};

/// Records of one end of a run lie within this time of each other.
const SAME_END: Duration = Duration::from_secs(1);
/// A shorter pause between reports of progress says nothing.
const QUIET_MIN: Duration = Duration::from_secs(1);
/// A journal omits (thins) the repetitions of events that recur within this time.
pub(super) const LOOP_PERIOD_MAX: Duration = Duration::from_mins(20);

/// One execution of the work, or one failed attempt of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    /// False if the run began before `from`.
    pub(crate) has_start: bool,
    /// False if the run ended at an unknown time before `until`, or is a job's overdue attempt.
    pub(crate) has_exact_until: bool,
    pub(crate) end: End,
    /// The job whose attempt this is, or whose failure ended this run of the scheduler.
    pub(crate) job: Option<Name>,
    /// The first and the last progress that it reported.
    pub(crate) progress: Option<(Moment, Moment)>,
    /// The time that its stall took to be noticed, or its job to fail.
    pub(crate) waited: Option<Duration>,
    /// Whether the socket client that ran it stopped renewing too, when it stalled.
    pub(crate) is_frozen: bool,
    /// Whether it failed by the death of its process, not by an error that it may have waited for.
    pub(crate) has_died: bool,
    /// Its last progress or renewal, if that was no longer recent at the last sign of life.
    pub(crate) quiet_since: Option<Moment>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    /// No end is recorded: it still runs, or was lost with its leader.
    Open,
    /// Asked to stop, or killed.
    Stopped,
    /// Ended without an error.
    Finished,
    Failed(Box<str>),
    /// It stopped showing progress. The run counts as ended at its last progress.
    Stalled,
    /// Ended by itself, and no record says whether it failed.
    Returned,
}

/// The runs of one leadership.
#[derive(Debug, Clone, Default)]
pub(crate) struct Runs {
    pub(crate) all: Vec<Run>,
    /// The time ranges in which the records do not show whether work ran.
    pub(crate) unrecorded: Vec<(Moment, Moment)>,
    /// When the leader reported that no work runs or waits, and whether it had finished.
    pub(crate) idle: Vec<(Moment, bool)>,
    /// Whether the leader recorded that a planned stop interrupted a scheduled run.
    pub(crate) has_cut_off_run: bool,
    /// The time of the last record that showed the state of the work.
    known: Option<Moment>,
    /// Set after the work has stalled or finished. Signs of life may still say `is_working` then,
    /// which must not be taken for a new run.
    is_masked: bool,
    /// The newest attempt of a job, and when it ended.
    last_attempt: Option<(Moment, Box<JobAttempt>)>,
}

impl Run {
    pub(crate) fn new(from: Moment, until: Moment, end: End) -> Run {
        Run {
            from,
            until,
            has_start: true,
            has_exact_until: true,
            end,
            progress: None,
            waited: None,
            is_frozen: false,
            has_died: false,
            quiet_since: None,
            job: None,
        }
    }

    fn add_progress(&mut self, first: Moment, last: Moment) {
        let (earliest, latest) = self.progress.unwrap_or((first, last));
        let first = first.min(earliest).max(self.from);
        let last = last.max(latest).max(self.from);
        self.progress = Some((first, last));
    }

    pub(crate) fn lasted(&self) -> Duration {
        self.until.since(self.from)
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.end, End::Failed(_) | End::Stalled | End::Returned)
    }

    /// A start that fails within a second counts as no work.
    pub(crate) fn is_work(&self) -> bool {
        let is_brief = self.has_start && self.lasted() < Duration::from_secs(1);
        !(is_brief && matches!(self.end, End::Failed(_)))
    }
}

impl End {
    /// Compares errors by their first words, because the rest often holds an id or a time.
    pub(crate) fn is_like(&self, other: &End) -> bool {
        match (self, other) {
            (End::Failed(one), End::Failed(other)) => {
                one.split(' ').next() == other.split(' ').next()
            }
            _ => self == other,
        }
    }

    pub(crate) fn of_failed(attempt: &JobAttempt) -> Option<End> {
        match attempt.ending() {
            JobOutcome::Failed => Some(End::Failed(attempt.error.clone().unwrap_or_default())),
            JobOutcome::TimedOut => Some(End::Stalled),
            _ => None,
        }
    }
}

impl Runs {
    /// Applies one of the leader's records. Those that show the state of the work advance `known`.
    /// `since`: the first evidence of the leadership.
    pub(crate) fn apply(&mut self, since: Moment, at: Moment, fact: &Fact) {
        let known = self.known.unwrap_or(since);
        match fact {
            // No work runs at the election, so the state is known from here on.
            Fact::Elected { .. } => {}
            Fact::WorkStarted => self.apply_start(known, at),
            Fact::WorkEnded { .. } => self.apply_end(known, at),
            Fact::WorkOutcome { ran, failure, .. } => {
                self.apply_outcome(at, *ran, failure.clone().map_or(End::Finished, End::Failed));
                self.blame_job(at);
            }
            Fact::WorkStalled { silent_for, holds: true, progress, .. } => {
                self.stall(at.before(*silent_for));
                self.apply_silence(*silent_for, progress);
            }
            // In a steady range nothing changed. Any other may hide starts and ends.
            Fact::Thinned { lasted, is_steady: false, .. } => {
                return self.apply_thinned(at.before(*lasted), at);
            }
            // The commits in a steady range are those of runs that succeeded.
            Fact::Thinned { lasted, committed: Some(_), .. } => {
                let Some(run) = self.all.last_mut() else { return };
                return run.add_progress(at.before(*lasted), at);
            }
            // The records begin during a run, which a success shows before any sign of life does.
            Fact::JobAttempt(attempt) if self.known.is_none() && attempt.has_succeeded() => {
                self.unrecorded.push((known, at));
                self.open(at, false);
                self.apply_attempt(at, attempt);
            }
            Fact::JobAttempt(attempt) => return self.apply_attempt(at, attempt),
            // The stall is over (`holds` is false), and the resumed work counts as a new run.
            Fact::WorkStalled { silent_for, .. } if self.is_masked => {
                self.open(at.before(*silent_for), true);
            }
            Fact::Condition(it) if it.holds && it.condition == LeadsWithoutWork.code() => {
                return self.idle.push((at, false));
            }
            Fact::Alive(sign) if sign.role == Role::Leader => {
                self.apply_sign_of_life(known, at, sign);
            }
            _ => return,
        }

        self.known = Some(at);
        self.apply_progress(at, fact);
    }

    fn apply_progress(&mut self, at: Moment, fact: &Fact) {
        let progress = match fact {
            Fact::Alive(sign) => &sign.progress,
            Fact::WorkOutcome { progress, .. } | Fact::WorkStalled { progress, .. } => progress,
            _ => return,
        };
        let Some(run) = self.all.last_mut() else { return };
        run.has_died |= matches!(fact, Fact::WorkOutcome { has_died: true, .. });
        if let Some((first, last)) = progress.first_ago.zip(progress.last_ago) {
            run.add_progress(at.before(first), at.before(last));
        }

        if let Fact::Alive(sign) = fact
            && run.end == End::Open
        {
            let unrenewed = progress.renewed_ago.filter(|ago| *ago > sign.election_timeout / 2);
            // A scheduler is quiet between its due times.
            let unreported =
                progress.last_ago.filter(|ago| *ago > QUIET_MIN && self.last_attempt.is_none());
            run.quiet_since = unrenewed.max(unreported).map(|ago| at.before(ago));
        }
    }

    /// Marks a thinned range as unrecorded if a run ended shortly before it: the omitted
    /// repetitions are then taken to be further runs.
    fn apply_thinned(&mut self, from: Moment, until: Moment) {
        let ended = self.all.iter().rfind(|run| run.end != End::Open);
        if ended.is_some_and(|run| from.since(run.until) <= LOOP_PERIOD_MAX) {
            self.close(from, End::Stopped);
            self.unrecorded.push((from, until));
            self.known = Some(until);
        }
    }

    /// Adds the details of a reported stall to the last run.
    fn apply_silence(&mut self, silent_for: Duration, progress: &Progress) {
        let Some(run) = self.all.last_mut() else { return };
        run.waited.get_or_insert(silent_for);
        run.is_frozen =
            progress.renewed_ago.is_some_and(|ago| ago >= silent_for / 2 && ago > 2 * QUIET_MIN);

        if legacy::lacks_progress(progress) && run.lasted() > CLOCK_ERROR {
            run.add_progress(run.from, run.until);
        }
    }

    fn apply_attempt(&mut self, at: Moment, attempt: &JobAttempt) {
        if let Some(run) = self.all.last_mut()
            && attempt.has_succeeded()
        {
            run.add_progress(at, at);
        }
        self.has_cut_off_run |=
            attempt.due.is_some() && attempt.ending() == JobOutcome::PlannedStop;
        self.last_attempt = Some((at, Box::new(attempt.clone())));
    }

    /// Attributes the last run's failure to the job that has just failed. A scheduler whose jobs
    /// all fail ends with the failure of the last.
    fn blame_job(&mut self, at: Moment) {
        let Some(((ended, attempt), run)) = self.last_attempt.as_ref().zip(self.all.last_mut())
        else {
            return;
        };
        if at.since(*ended) > SAME_END || !matches!(run.end, End::Failed(_)) {
            return;
        }

        if let Some(end) = End::of_failed(attempt) {
            run.end = end;
            run.job = Some(attempt.job.clone());
            run.has_died = attempt.has_died;
            // A continuous job may have worked for most of its attempt.
            run.waited = if attempt.due.is_some() { attempt.ran } else { None };
        }
    }

    pub(crate) fn reports_idleness(&self, from: Moment, until: Moment) -> bool {
        let next = self.idle.get(self.idle.partition_point(|(at, _)| *at < from));
        next.is_some_and(|(at, _)| *at <= until)
    }

    pub(crate) fn has_jobs(&self) -> bool {
        self.last_attempt.is_some()
    }

    pub(crate) fn apply_finished(&mut self, at: Moment) {
        self.close(at, End::Finished);
        self.is_masked = true;
        self.idle.push((at, true));
    }

    /// Sets how a run of length `ran` ended, or adds the run if its start is not recorded.
    pub(crate) fn apply_outcome(&mut self, at: Moment, ran: Duration, end: End) {
        let began = at.before(ran);
        match self.all.last_mut() {
            Some(run) if run.end == End::Open => {
                run.until = at;
                run.end = end;
            }
            // This run has ended already. Only a plain stop leaves open how.
            Some(run) if began <= run.until => {
                if run.end == End::Stopped {
                    run.end = end;
                }
            }
            _ if self.is_masked => {}
            _ => self.all.push(Run::new(began, at, end)),
        }
    }

    /// Begins a run. One that is still open has lost the record of its end, and ends at `known`.
    fn apply_start(&mut self, known: Moment, at: Moment) {
        // A sign of life can announce the run just before its start is recorded.
        let announced = self.all.pop_if(|run| {
            run.end == End::Open && !run.has_start && at.since(run.from) <= CLOCK_ERROR
        });
        if announced.is_some() {
            self.unrecorded.pop();
        }

        self.close(known, End::Stopped);
        self.open(at, true);
    }

    /// Ends the open run. If no run explains this end, the time since `known` is unrecorded.
    fn apply_end(&mut self, known: Moment, at: Moment) {
        let has_ended = self.all.last().is_some_and(|run| at.since(run.until) <= SAME_END);
        if !(self.is_open() || has_ended || self.is_masked) {
            self.unrecorded.push((known, at));
            self.open(at, false);
        }
        self.close(at, End::Stopped);
        self.is_masked = false;
    }

    fn apply_sign_of_life(&mut self, known: Moment, at: Moment, sign: &SignOfLife) {
        if sign.reports(LeadsWithoutWork) {
            let has_finished = sign.idle.as_ref().map(Reason::of) == Some(Reason::Finished);
            self.idle.push((at, has_finished));
        }

        // Stalled work has recovered if a later sign no longer reports the stall.
        let reports_stall = sign.reports(WorkStalled);
        let was_stalled = self.all.last().is_some_and(|run| run.end == End::Stalled);
        let is_unrenewed = sign.progress.renewed_ago.is_some_and(|ago| at.before(ago) < known);
        if was_stalled && !reports_stall && !is_unrenewed && at.since(known) > SAME_END {
            self.is_masked = false;
        }

        // If the sign contradicts the records so far, a start or an end is missing from them.
        let is_working = sign.is_working && !self.is_masked;
        let contradicts_records = match self.all.last() {
            _ if self.known.is_none() => true,
            Some(run) if run.end == End::Open => !is_working,
            // A sign of life may still report the run that has just ended.
            Some(run) if at.since(run.until) <= SAME_END => false,
            _ => is_working,
        };
        if contradicts_records {
            self.unrecorded.push((known, at));
            self.close(known, End::Stopped);
            if is_working {
                self.open(at, false);
            }
        }

        if reports_stall && self.is_open() {
            self.stall(at);
            if let Some(run) = self.all.last_mut() {
                run.has_exact_until = false;
            }
        }
    }

    /// Ends the last run as stalled, at its last progress.
    fn stall(&mut self, last_progress: Moment) {
        if self.all.is_empty() {
            self.open(last_progress, false);
        }

        // If the records begin during a run, its first sign can be later than its last progress.
        if let Some(run) = self.all.last_mut().filter(|run| run.end == End::Open && !run.has_start)
        {
            run.from = run.from.min(last_progress);
            self.end_unrecorded_by(last_progress);
        }

        // A sign of life that came just before the report has ended the run too late.
        if let Some(run) = self.all.last_mut().filter(|run| run.end == End::Stalled) {
            run.until = run.until.min(last_progress.max(run.from));
            run.has_exact_until |= run.has_start || run.from <= last_progress;
        }

        self.close(last_progress, End::Stalled);
        self.is_masked = true;
    }

    /// Ends the evidence at `until`. The leader's records are complete up to `recorded`.
    pub(crate) fn finish(&mut self, since: Moment, recorded: Moment, until: Moment) {
        let recorded = self.known.map_or(since, |known| known.max(recorded).min(until));
        self.end_unrecorded_by(until);
        self.unrecorded.push((recorded, until));
        if let Some(run) = self.all.last_mut().filter(|run| run.end == End::Open) {
            run.until = recorded.max(run.from);
        }
    }

    fn end_unrecorded_by(&mut self, until: Moment) {
        for (_, end) in &mut self.unrecorded {
            *end = until.min(*end);
        }
    }

    /// Shortens the last run to `until`, and forgets how it ended. A leader that stalled past its
    /// lease records the end of its work only when it wakes.
    pub(crate) fn cut(&mut self, until: Moment) {
        if let Some(run) = self.all.last_mut().filter(|run| run.until > until) {
            run.until = until.max(run.from);
            run.end = End::Open;
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.all.last().is_some_and(|run| run.end == End::Open)
    }

    fn open(&mut self, at: Moment, has_start: bool) {
        self.all.push(Run { has_start, ..Run::new(at, at, End::Open) });
        self.is_masked = false;
    }

    fn close(&mut self, at: Moment, end: End) {
        if let Some(run) = self.all.last_mut().filter(|run| run.end == End::Open) {
            run.until = at.max(run.from);
            run.end = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn sign(is_working: bool, renewed_ago: Option<Duration>) -> Fact {
        Fact::Alive(Box::new(SignOfLife {
            interval: 5 * SECOND,
            role: Role::Leader,
            leader: None,
            is_exclusive: true,
            is_working,
            idle: None,
            has_custom_transport: false,
            release: None,
            settings: Box::default(),
            peers: Box::default(),
            election_timeout: SECOND,
            stall: Duration::ZERO,
            conditions: Box::default(),
            minor_conditions: Box::default(),
            continuous_jobs: 0,
            declares_no_job: false,
            troubles: None,
            requests: None,
            progress: Progress { renewed_ago, ..Progress::default() },
        }))
    }

    fn stalled(seconds: u32) -> Fact {
        Fact::WorkStalled {
            term: 1,
            silent_for: seconds * SECOND,
            holds: true,
            progress: Progress::default(),
        }
    }

    #[test]
    fn signs_of_life_fill_in_only_what_the_records_lack() {
        let started = || (1, Fact::WorkStarted); // Each record has its time in seconds.
        let ended = || (8, Fact::WorkEnded { term: 1 }); // An expected run is (from, until, end).
        for (case, records, expected) in [
            (
                "a whole run",
                vec![started(), (5, sign(true, None)), ended()],
                vec![(1, 8, End::Stopped)],
            ),
            ("no start", vec![(5, sign(true, None)), ended()], vec![(5, 8, End::Stopped)]),
            (
                "no end",
                vec![started(), (5, sign(true, None)), (10, sign(false, None))],
                vec![(1, 5, End::Stopped)],
            ),
            (
                "a late sign",
                vec![started(), ended(), (8, sign(true, None))],
                vec![(1, 8, End::Stopped)],
            ),
            (
                "a recovery",
                vec![started(), (6, stalled(3)), (10, sign(true, None))],
                vec![(1, 3, End::Stalled), (10, 10, End::Open)],
            ),
            (
                "a frozen holder", // No recovery: its last renewal (at 3 s) precedes the report.
                vec![started(), (6, stalled(3)), (10, sign(true, Some(7 * SECOND)))],
                vec![(1, 3, End::Stalled)],
            ),
        ] {
            let mut runs = Runs::default();
            for (second, fact) in records {
                runs.apply(Moment(0), Moment(0).after(second * SECOND), &fact);
            }

            let second = |at: Moment| at.since(Moment(0)).as_secs();
            let found =
                runs.all.into_iter().map(|run| (second(run.from), second(run.until), run.end));
            assert_eq!(Vec::from_iter(found), expected, "{case}");
        }
    }
}
