//! The builder's settings for vote-only members (witnesses), failback and the balance of groups.

use std::time::Duration;

use super::ElectorBuilder;
use crate::member::elector::groups::balancer;
use crate::raft::config::Config;

impl ElectorBuilder {
    /// Makes this member a witness, which votes but never runs work: for example, a small third
    /// machine beside two replicas. Its [`while_leader`](crate::Elector::while_leader) calls wait
    /// without running their closure, so that all three can run one program.
    ///
    /// A witness needs a data directory like any voter. It can win an election, and must if it
    /// alone has the newest membership record. It hands over once another member has the record.
    pub fn witness(mut self) -> Self {
        self.options.is_witness = true;
        self
    }

    /// Enables failback: as leader, this member hands over to the member with the highest
    /// [`priority`](ElectorBuilder::priority) above its own, once that one has been in contact and
    /// willing to lead for `stable` without a break. Set it on every member. Off by default.
    ///
    /// `stable` is raised to the longest election timeout if it is shorter. The wait doubles, up to
    /// 32 times `stable`, each time a failback fails or this member soon becomes leader again.
    ///
    /// With [`start_groups`](ElectorBuilder::start_groups), which varies priorities per group, set
    /// the preferred member's priority higher than the others' by at least twice the member count.
    pub fn failback_after(mut self, stable: Duration) -> Self {
        self.options.failback_after = Some(stable);
        self
    }

    /// Keeps the groups of [`start_groups`](ElectorBuilder::start_groups) evenly spread after
    /// restarts and failovers. This member hands over the groups beyond its share, once a member
    /// with fewer has been [able to run their work](crate::guide::work#planned-moves) for `stable`.
    /// Set it on every member. Off by default, because each move restarts a group's work.
    ///
    /// Choose a time longer than a member takes to restart, such as 30 s. It is raised to the
    /// longest election timeout if it is shorter. The wait doubles, up to 32 times `stable`, each
    /// time a move fails or its target soon loses a group.
    ///
    /// No group moves to a member of lower [`priority`](ElectorBuilder::priority), and
    /// [failback](ElectorBuilder::failback_after) takes precedence. With a single group this has no
    /// effect, and the member logs a warning.
    ///
    /// Priorities that differ by less than twice the number of members may count as equal. A member
    /// without this setting keeps its groups, and delays the others' moves by up to 15 s.
    pub fn rebalance_after(mut self, stable: Duration) -> Self {
        self.options.rebalance_after = Some(stable);
        self
    }

    /// Returns the policy for balancing these groups. Warns if `rebalance_after` has no effect.
    pub(super) fn balancing(&self, configs: &[Config]) -> balancer::Policy {
        if self.options.rebalance_after.is_some()
            && let [config] = configs
        {
            tracing::warn!(
                target: "hustings::election", node = %config.node,
                "rebalance_after has no effect, because this member has only one group: start all groups with one \
                 call of start_groups, or remove the option. To return leadership to a preferred member, use failback_after"
            );
        }

        let shortest = configs[0].timing.election_timeout_max;
        balancer::Policy {
            rebalance_after: self.options.rebalance_after.map(|stable| stable.max(shortest)),
            has_failback: self.options.failback_after.is_some(),
        }
    }
}
