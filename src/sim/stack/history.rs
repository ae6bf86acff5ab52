//! The actions of simulated applications, as they record them. The checker trusts these, not the
//! library's reports. `at` is a member's index, and E1, F1 and F2 are rules of `src/properties.md`.

mod succession;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

pub(super) use self::succession::Holder;
use self::succession::Succession;
use super::executor::{Executor, LaneId};
use crate::host::sync::{Arc, Mutex};
use crate::member::elector::{Leadership, RETRY_MAX, RETRY_MIN, StartWhen};
use crate::raft::event::{Event, EventKind, RecordCause};
use crate::raft::types::{NodeId, Term, Time};
use crate::sim::check::{CheckResult, Violation};
use crate::sim::log::{Detail, Log};

#[derive(Debug, Clone)]
pub(super) struct History {
    executor: Executor,
    entries: Arc<Mutex<Entries>>,
}

#[derive(Debug)]
pub(super) struct Entries {
    pub(super) works: BTreeMap<u64, Work>,
    pub(super) calls: BTreeMap<u64, Call>,
    /// For each member, the number of user tasks that wait for leadership or hold it.
    pub(super) contenders: Vec<usize>,
    /// For each member, its jobs and open requests. They may outlast the work that has begun them.
    pub(super) attempts: Vec<usize>,
    /// For each member, whether its user has declared it unfit.
    pub(super) unfit: Vec<bool>,
    /// The members whose work has failed in their current process.
    pub(super) has_failed: Vec<bool>,
    /// For each process, the fence and the cancellation token of each leadership that it got.
    leaderships: Vec<Vec<(u64, CancellationToken)>>,
    /// The highest fence of any exclusive action.
    highest_fence: u64,
    /// The fence of the last work that outlived its process, and when it ends.
    orphan: (u64, Time),
    succession: Succession,
    elected: BTreeMap<Term, NodeId>,
    /// The number of leaderships under which exclusive work began.
    pub(super) exclusive: usize,
    violation: Option<Violation>,
    log: Log,
    /// The last key that was used in `works` or `calls`.
    next: u64,
}

#[derive(Debug)]
pub(super) struct Work {
    pub(super) at: usize,
    pub(super) lane: LaneId,
    pub(super) fence: u64,
    /// Whether the work relies on exclusive leadership.
    pub(super) exclusive: bool,
    /// Whether the work can act, rather than only waiting for the library.
    pub(super) acts: bool,
    /// Cancelled when the work must end.
    /// The watchdog's own token. The public one reads the clock, and would hide a late watchdog.
    pub(super) token: CancellationToken,
}

/// A call of the library that has not returned.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) at: usize,
    pub(super) what: &'static str,
    /// The time left of its bound. Time in which its process is stalled does not count.
    pub(super) left: Duration,
    /// It returns only when a successor leads, for which that one's vote must be durable.
    pub(super) awaits_successor: bool,
}

/// Keeps work, a call or a contender in the history until it is dropped.
#[derive(Debug)]
pub(super) struct Entry {
    history: History,
    what: Kind,
}

#[derive(Debug)]
enum Kind {
    Work(u64),
    Call(u64),
    Contender(usize),
    Attempt(usize),
}

impl History {
    pub(super) fn new(executor: &Executor, members: usize, detail: Detail) -> History {
        let entries = Entries {
            works: BTreeMap::new(),
            calls: BTreeMap::new(),
            contenders: vec![0; members],
            attempts: vec![0; members],
            unfit: vec![false; members],
            has_failed: vec![false; members],
            leaderships: vec![Vec::new(); members],
            highest_fence: 0,
            orphan: (0, Time::ZERO),
            succession: Succession::default(),
            elected: BTreeMap::new(),
            exclusive: 0,
            violation: None,
            log: Log::new(detail),
            next: 0,
        };
        History { executor: executor.clone(), entries: Arc::new(Mutex::new(entries)) }
    }

    /// An empty history for another group of the same members.
    pub(super) fn of_another_group(&self) -> History {
        History::new(&self.executor, self.entries.lock().leaderships.len(), Detail::Hash)
    }

    pub(super) fn with<T>(&self, read: impl FnOnce(&mut Entries) -> T) -> T {
        read(&mut self.entries.lock())
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        self.entries.lock().violation.clone()
    }

    /// Records a violation. Only the first is kept.
    pub(super) fn report(&self, property: &'static str, text: String) {
        let time = self.executor.now();
        self.entries.lock().report(time, property, text);
    }

    pub(super) fn note(&self, name: &NodeId, what: &str) {
        self.entries.lock().log.note(self.executor.now(), name, what);
    }

    /// A hash of the log, which is equal for identical runs.
    pub(super) fn fingerprint(&self) -> u64 {
        self.entries.lock().log.fingerprint()
    }

    pub(super) fn take_log(&self) -> Vec<String> {
        self.entries.lock().log.take()
    }

    pub(super) fn elections(&self) -> usize {
        self.entries.lock().elected.len()
    }

    pub(super) fn highest_term(&self) -> u64 {
        self.entries.lock().elected.keys().next_back().map_or(0, |term| term.0)
    }

    /// Whether work that has not been cancelled runs on the member.
    pub(super) fn works_at(&self, at: usize) -> bool {
        self.entries.lock().works.values().any(|work| work.at == at && !work.token.is_cancelled())
    }

    /// Logs an event of another group, whose own history checks it.
    pub(super) fn log_event(&self, event: &Event) {
        let (now, log) = (self.executor.now(), &mut self.entries.lock().log);
        log.note(now, &event.who.node, event.who.group.as_str());
        log.event(now, event);
    }

    /// Records an event of a node, and checks S1: one leader per term.
    pub(super) fn event(&self, event: &Event) {
        let now = self.executor.now();
        let entries = &mut *self.entries.lock();
        entries.log.event(now, event);
        if let EventKind::RecordAppended {
            cause: RecordCause::AddVoter | RecordCause::Remove,
            ..
        } = event.kind
        {
            entries.succession.change_voters();
        }

        if let EventKind::Elected { .. } = event.kind {
            let first = entries.elected.entry(event.term).or_insert_with(|| event.who.node.clone());
            if *first != event.who.node {
                let text = format!(
                    "term {} has two leaders: {first} and {}",
                    event.term.0, event.who.node
                );
                entries.report(now, "S1", text);
            }
        }
    }

    /// Resets the member's state for a new process.
    pub(super) fn forget(&self, at: usize) {
        let mut entries = self.entries.lock();
        entries.leaderships[at].clear();
        (entries.unfit[at], entries.has_failed[at]) = (false, false);
    }

    /// Records that the work with this fence outlives its process until `until`.
    pub(super) fn orphan(&self, fence: u64, until: Time) {
        self.entries.lock().orphan = (fence, until);
    }

    pub(super) fn record_failure(&self, at: usize) {
        self.entries.lock().has_failed[at] = true;
    }

    /// The longest delay that `member/work/short_terms.rs` may put before this member's work: the
    /// one that applies if the work gave up each leadership of this process at once.
    pub(super) fn short_work_backoff(&self, at: usize) -> Duration {
        let runs = self.entries.lock().leaderships[at].len();
        let Some(doublings) = runs.checked_sub(2) else { return Duration::ZERO };
        RETRY_MAX.min(RETRY_MIN * (1 << doublings.min(16)))
    }

    pub(super) fn set_fit(&self, at: usize, fit: bool) {
        self.entries.lock().unfit[at] = !fit;
    }

    /// Records the start of work. F2: the process's former leadership has ended. F1: no higher
    /// fence has acted. E1: no work of a killed process still runs.
    pub(super) fn begin(&self, at: usize, lane: LaneId, lead: &Leadership) -> Entry {
        let (fence, exclusive) = (lead.fence().get(), lead.started_when() == StartWhen::Exclusive);
        let now = self.executor.now();
        let entries = &mut *self.entries.lock();

        if let Some((old, _)) = entries.leaderships[at]
            .iter()
            .find(|(old, token)| *old != fence && !token.is_cancelled())
        {
            let text = format!(
                "member {at} starts work of term {fence} before that of {old} is cancelled"
            );
            entries.report(now, "F2", text);
        }
        if entries.leaderships[at].iter().all(|(old, _)| *old != fence) {
            entries.leaderships[at].push((fence, lead.session.stop_token().clone()));
            entries.exclusive += usize::from(exclusive);
        }
        if let Some(old) =
            entries.works.values().find(|work| work.at == at && work.acts && work.fence != fence)
        {
            let text =
                format!("member {at} has work of term {fence} while that of {} runs", old.fence);
            entries.report(now, "F2", text);
        }

        let (old, until) = entries.orphan;
        if exclusive && now < until {
            let text =
                format!("member {at} starts with fence {fence} while orphaned work of {old} runs");
            entries.report(now, "E1", text);
        }
        if exclusive && fence < entries.highest_fence {
            let text = format!(
                "member {at} starts work with fence {fence} after an action with fence {}",
                entries.highest_fence
            );
            entries.report(now, "F1", text);
        }
        if exclusive {
            entries.check(now, |succession| succession.lead(now, at, fence));
        }

        entries.next += 1;
        let number = entries.next;
        entries.works.insert(
            number,
            Work {
                at,
                lane,
                fence,
                exclusive,
                acts: true,
                token: lead.session.stop_token().clone(),
            },
        );
        entries.log.user_action(now, at, fence, "begins");
        Entry { history: self.clone(), what: Kind::Work(number) }
    }

    /// Records an action (a simulated write) if `lead` is valid, and returns whether it is. E1: no
    /// other exclusive work is running, and no action with a higher fence came before.
    pub(super) fn act(&self, at: usize, lead: &Leadership) -> bool {
        if !lead.is_valid() {
            return false;
        }
        lead.alive();
        if !lead.is_exclusive() {
            return true;
        }
        let fence = lead.fence().get();
        let now = self.executor.now();
        let entries = &mut *self.entries.lock();
        entries.log.user_action(now, at, fence, "acts");
        // Work on a stalled thread is no rival: it cannot act, nor have seen its cancellation yet.
        let rival = |work: &&Work| {
            work.at != at && work.exclusive && work.acts && self.executor.is_running(work.lane)
        };
        if let Some(work) = entries.works.values().find(rival) {
            let text = format!(
                "member {at} acts with {fence} while member {} works exclusively with {}",
                work.at, work.fence
            );
            entries.report(now, "E1", text);
        }
        if fence < entries.highest_fence {
            let text = format!(
                "member {at} acts exclusively with fence {fence} after an action with fence {}",
                entries.highest_fence
            );
            entries.report(now, "E1", text);
        }
        entries.check(now, |succession| succession.lead(now, at, fence));
        entries.highest_fence = entries.highest_fence.max(fence);
        true
    }

    /// Records a job's attempt or an open request, until the result is dropped.
    pub(super) fn attempt(&self, at: usize) -> Entry {
        self.entries.lock().attempts[at] += 1;
        Entry { history: self.clone(), what: Kind::Attempt(at) }
    }

    /// Records that the member has admitted a request.
    pub(super) fn admit(&self, at: usize, fence: u64) {
        let now = self.executor.now();
        let entries = &mut *self.entries.lock();
        entries.log.user_action(now, at, fence, "admits");
        entries.check(now, |succession| succession.admit(now, at, fence));
    }

    /// Records that a handler has completed its answer before `lease_lost` returned.
    pub(super) fn answer(&self, at: usize, fence: u64) {
        let now = self.executor.now();
        let entries = &mut *self.entries.lock();
        entries.log.user_action(now, at, fence, "answers");
        entries.check(now, |succession| succession.answer(at, fence));
    }

    /// Records a `valid_until`, in true time. No successor may begin before it.
    pub(super) fn add_deadline(&self, holder: Holder, until: Time) {
        self.entries.lock().succession.add_deadline(holder, until);
    }

    /// Records that the holder has ended by itself, and so needs its deadline no longer.
    pub(super) fn release(&self, holder: Holder) {
        self.entries.lock().succession.release(holder);
    }

    /// The same for all code of a process.
    pub(super) fn release_member(&self, at: usize) {
        self.entries.lock().succession.release_member(at);
    }

    /// Counts a user task that waits for leadership or holds it, until the entry is dropped.
    pub(super) fn contend(&self, at: usize) -> Entry {
        self.entries.lock().contenders[at] += 1;
        Entry { history: self.clone(), what: Kind::Contender(at) }
    }

    /// Records the start of a library call that must return within `bound`.
    pub(super) fn call(&self, at: usize, what: &'static str, bound: Duration) -> Entry {
        let now = self.executor.now();
        let entries = &mut *self.entries.lock();
        entries.next += 1;
        let number = entries.next;
        entries.calls.insert(number, Call { at, what, left: bound, awaits_successor: false });
        // In place of a fence, the log has 0 for the start of a call and 1 for its end.
        entries.log.user_action(now, at, 0, what);
        Entry { history: self.clone(), what: Kind::Call(number) }
    }
}

impl Entries {
    fn check(&mut self, time: Time, check: impl FnOnce(&mut Succession) -> CheckResult) {
        if let Err((property, text)) = check(&mut self.succession) {
            self.report(time, property, text);
        }
    }

    fn report(&mut self, time: Time, property: &'static str, text: String) {
        self.violation.get_or_insert(Violation { property, time, text });
    }
}

impl Entry {
    /// Marks the call as one that returns only when a successor leads.
    pub(super) fn awaits_successor(&self) {
        if let Kind::Call(number) = self.what
            && let Some(call) = self.history.entries.lock().calls.get_mut(&number)
        {
            call.awaits_successor = true;
        }
    }

    /// Sets whether the work can act, or only waits for the library.
    pub(super) fn acts(&self, acts: bool) {
        if let Kind::Work(number) = self.what
            && let Some(work) = self.history.entries.lock().works.get_mut(&number)
        {
            work.acts = acts;
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let now = self.history.executor.now();
        let entries = &mut *self.history.entries.lock();
        match self.what {
            Kind::Work(number) => {
                if let Some(work) = entries.works.remove(&number) {
                    entries.log.user_action(now, work.at, work.fence, "ends");
                }
            }
            Kind::Call(number) => {
                if let Some(call) = entries.calls.remove(&number) {
                    entries.log.user_action(now, call.at, 1, call.what);
                }
            }
            Kind::Contender(at) => entries.contenders[at] -= 1,
            Kind::Attempt(at) => entries.attempts[at] -= 1,
        }
    }
}
