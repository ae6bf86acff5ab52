//! Applies a [`Control`], by which a driver sets what only it can know. None has an output: the next
//! step acts on the change.

use super::Node;
use super::io::Control;
use super::linger::Linger;
use super::role::Role;
use crate::raft::types::Time;

impl Node {
    pub(super) fn apply_control(&mut self, control: Control) {
        let common = &mut self.common;
        let now = common.now;
        match (control, &mut self.role) {
            (Control::Consent(consent), _) => self.bootstrap.set_consent(common, now, consent),
            (Control::FirstPlace(place), _) => common.first_place = Some(place),
            (Control::EarlyElection(is_early), _) => common.early_election = is_early,

            (Control::SuccessorAfterFailure(successor), Role::Leader(leader)) => {
                leader.successor_after_failure = successor;
            }
            (Control::AbandonCommit, Role::Leader(leader)) => leader.cannot_commit = true,
            (Control::SuccessorAfterFailure(_) | Control::AbandonCommit, _) => {}
            (Control::DeferStallResignation(defers), _) => common.defers_stall_resignation = defers,
            (Control::StorageBlocked(is_blocked), _) => {
                common.storage.is_blocked = is_blocked;
                self.campaign_after_obstacle();
            }

            (Control::AbandonWork, _) => common.abandoned_work = common.working,
            (Control::Linger { signalled_ago, limit }, _) => {
                let signalled_at = Time::ZERO + now.since(Time::ZERO).saturating_sub(signalled_ago);
                common.linger.get_or_insert(Linger::new(signalled_at, now + limit));
            }
            (Control::LimitLinger(limit), _) => {
                if let Some(linger) = &mut common.linger {
                    linger.leave_by(now + limit);
                }
            }

            (Control::WorkIsIdle(is_idle), _) => common.is_work_idle = is_idle,
            (Control::AvoidSuccession(avoids), _) => common.report.avoids_succession = avoids,
            (Control::Status(status), _) => common.report.set_status(status),
            (Control::Health(health), _) => common.report.set_health(health),
            (Control::Standing(standing), _) => common.report.standing = Some(standing),
        }
    }
}
