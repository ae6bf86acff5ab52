//! Keeps `kill_holder` from killing the last application that is up.
//!
//! When a database stalls, the work hangs wherever it moves, and a killed application cannot start
//! again. So while a *victim* (a holder that was killed for a hang) is still down and no other
//! member's application is up, the present holder is not killed.
//!
//! This is done by postponing the handover, which precedes any kill. A spared holder keeps its
//! leadership, so no other holder works beside it, and its renewals show that it still responds.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hustings::elector::{Elector, Leadership};
use hustings::event::Event;
use hustings::internal::reports::Report;
use hustings::internal::{ApplicationEvent, InternalNotice, WorkEvent};
use hustings::internal::{ElectorInternals, LeadershipInternals};
use hustings::message::{FaultKind, Willingness};
use hustings::observer::{MemberState, Notice, Observer};
use hustings::types::{NodeId, Time};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::Policy;
use super::process::Process;
use super::queue::REPLACEMENT_LIMIT;
use crate::commands::run::deadline::TICK;

const LOG_TARGET: &str = "hustings::run::socket::sparing";

/// The longest that a holder is spared. It exceeds a database's failover, but is finite because a
/// call on a dead connection may never return.
const SPARE_LIMIT: Duration = Duration::from_mins(5);
/// An application in a crash loop counts as up once it has waited for leadership this long.
const RECOVERY_TIME: Duration = Duration::from_secs(5);

/// The members whose holders have lost leadership for a hang. As an observer, it learns of the
/// other members from the reasons of their handovers.
#[derive(Debug, Clone, Default)]
pub(in crate::commands::run) struct Victims(Arc<Mutex<BTreeSet<NodeId>>>);

/// Decides, during one leadership, when a hang leads to a handover.
pub(super) struct Sparing<'a> {
    elector: &'a Elector,
    lead: &'a Leadership,
    policy: &'a Policy,
    spared: Option<Hang>,
}

#[derive(Debug, Clone, Copy)]
struct Hang {
    since: Time,
    /// The last time that the other members' applications were all down, or else `since`.
    alone_at: Time,
}

/// The state of another member's application, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Application {
    Down,
    /// It waits for leadership, but has kept crashing.
    Recovering,
    Up,
}

/// Marks this member's application as down, until it has as many `workers` as before a kill.
///
/// The surviving workers prove nothing: uvicorn and gunicorn end them if the replacement fails. A
/// server that has outlived the kill for [`REPLACEMENT_LIMIT`] is up, even without a replacement.
pub(super) async fn await_replacement(
    elector: Elector,
    policy: Arc<Policy>,
    victim: Arc<Process>,
    workers: usize,
) {
    let replaced = async {
        // The victim may count as a client until its task has ended, which drops the other handle.
        while Arc::strong_count(&victim) > 1 || policy.queue.len() < workers {
            sleep(TICK).await;
        }
    };

    elector.report_application(ApplicationEvent::ReplacementAwaited);
    let _ = timeout(REPLACEMENT_LIMIT, replaced).await;
    elector.report_application(ApplicationEvent::ReplacementSettled);
}

impl Victims {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Observer for Victims {
    fn observe(&mut self, _: &Event) {}

    fn notice(&mut self, notice: &Notice) {
        if let Notice::Internal(InternalNotice::Report(report)) = notice
            && let Report::HandoverReceived(handover) = &report.content
            && handover.has_stalled == Some(true)
            && let Ok(from) = NodeId::new(&handover.from)
        {
            self.lock().insert(from);
        }
    }
}

impl<'a> Sparing<'a> {
    /// From now on, only [`Sparing::check`] hands over for a hang.
    pub(super) fn begin(elector: &'a Elector, lead: &'a Leadership, policy: &'a Policy) -> Self {
        lead.report_work(WorkEvent::HangsDeferred);
        Sparing { elector, lead, policy, spared: None }
    }

    /// If the work hangs, either spares the holder for now or hands over.
    pub(super) async fn check(&mut self, is_renewing: bool) {
        let Some((since, failure)) = self.lead.hang() else { return };
        let fence = self.lead.fence().get();
        let spared = self.spared.filter(|hang| hang.since == since);
        let mut hang = spared.unwrap_or(Hang { since, alone_at: since });

        let others = self.other_applications().await;
        let best = others.iter().map(|(_, state)| *state).max().unwrap_or(Application::Down);
        let verdict = hang
            .check(hustings::clock::now(), is_renewing, best)
            .and_then(|()| self.missing_victim(&others).ok_or("no earlier victim is down"));

        match verdict {
            Ok(victim) => {
                self.spared = Some(hang);
                if spared.is_none() {
                    warn!(
                        target: LOG_TARGET,
                        fence,
                        failure = failure.to_string(),
                        "kill_holder spares the client whose work hangs: it is the last \
                         application that is up, and the one that hung on {victim} is still down. \
                         It keeps leadership while it renews, for at most {SPARE_LIMIT:?}. Check \
                         what the work waits for, such as a database"
                    );
                }
            }
            Err(reason) => {
                if spared.is_some() {
                    warn!(target: LOG_TARGET, fence, "kill_holder no longer spares the client: {reason}");
                }
                self.hand_over();
            }
        }
    }

    async fn other_applications(&self) -> Vec<(NodeId, Application)> {
        let members = self.elector.collective_state().await.into_iter().flat_map(|it| it.members);
        let others = members.filter(|member| member.node != *self.lead.node());
        others.map(|member| (member.node.clone(), Application::of(&member))).collect()
    }

    /// Returns a member whose victim is down, given that none of the `others` is up.
    fn missing_victim(&self, others: &[(NodeId, Application)]) -> Option<NodeId> {
        // A victim on this member was one of several workers. It is down if the holder is alone.
        let own = (self.policy.queue.len() == 1).then(|| self.lead.node());

        let victims = self.policy.victims.lock();
        others.iter().map(|(node, _)| node).chain(own).find(|node| victims.contains(*node)).cloned()
    }

    fn hand_over(&self) {
        self.lead.report_work(WorkEvent::HangConfirmed);

        // If the holder was the only client, any later holder here proves that it was replaced.
        let has_other_clients = self.policy.queue.len() > 1;
        let mut victims = self.policy.victims.lock();
        if has_other_clients {
            victims.insert(self.lead.node().clone());
        } else {
            victims.remove(self.lead.node());
        }
    }
}

impl Hang {
    /// Fails with the reason not to spare the holder. `best`: the best of the other applications.
    fn check(
        &mut self,
        now: Time,
        is_renewing: bool,
        best: Application,
    ) -> Result<(), &'static str> {
        if best == Application::Down {
            self.alone_at = now;
        }

        if !is_renewing {
            Err("it has stopped renewing its lease")
        } else if now >= self.since + SPARE_LIMIT {
            Err("its work still hangs at the time limit")
        } else if best == Application::Up || now >= self.alone_at + RECOVERY_TIME {
            Err("another member's application is up")
        } else {
            Ok(())
        }
    }
}

impl Application {
    /// A witness has no application, and that of a drained member cannot be relied on.
    fn of(member: &MemberState) -> Application {
        let waits =
            matches!(member.willingness, Some(Willingness::Willing | Willingness::WorkFailed));
        if !waits || member.in_contact != Some(true) {
            return Application::Down;
        }

        match member.health.fault.as_ref().map(|fault| fault.kind) {
            Some(FaultKind::WorkerKilled) => Application::Down,
            Some(FaultKind::CommandFailing) => Application::Recovering,
            _ => Application::Up,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HANG: Hang = Hang { since: Time::ZERO, alone_at: Time::ZERO };

    fn is_spared(hang: &mut Hang, seconds: u64, best: Application) -> bool {
        hang.check(Time::ZERO + Duration::from_secs(seconds), true, best).is_ok()
    }

    #[test]
    fn a_holder_is_spared_for_five_minutes() {
        let mut hang = HANG;
        assert!(is_spared(&mut hang, 299, Application::Down));
        assert!(!is_spared(&mut hang, 300, Application::Down));
    }

    #[test]
    fn an_application_in_a_crash_loop_counts_only_once_it_stays() {
        let mut hang = HANG;
        assert!(is_spared(&mut hang, 4, Application::Recovering));
        assert!(is_spared(&mut hang, 6, Application::Down));
        assert!(is_spared(&mut hang, 10, Application::Recovering));
        assert!(!is_spared(&mut hang, 11, Application::Recovering));
    }
}
