//! Checks that at most one leader is exclusive at a time (rule E1), and that fencing tokens rise
//! (F1). A leader is exclusive once its voters' lease grants to former leaders have expired.

use std::time::Duration;

use super::clocks::{Clocks, Moment};
use super::findings::Findings;
use super::group::{Answer, Candidacy, Exclusive, Group};

const ROUNDING_ERROR: Duration = Duration::from_micros(10);

struct ExclusiveLeader<'g> {
    term: u64,
    candidacy: &'g Candidacy,
    exclusive: &'g Exclusive,
}

impl Group {
    /// Checks each exclusive leader in two independent ways: against the grants that its voters
    /// reported, and against the recorded times of earlier leaders.
    pub(super) fn judge_leases(&self, findings: &mut Findings) {
        let mut before: Vec<ExclusiveLeader<'_>> = Vec::new();
        for (number, term) in &self.terms {
            for candidacy in &term.candidacies {
                let who = self.who(candidacy.process);
                if candidacy.elected.len() > 1 {
                    let says = format!(
                        "{who} was elected twice in T{number}: two leaderships have one token"
                    );
                    let sources = candidacy.elected.iter().map(|elected| &elected.source);
                    findings.violate("F1", says, sources);
                }
                let Some(exclusive) = &candidacy.exclusive else { continue };
                let leader = ExclusiveLeader { term: *number, candidacy, exclusive };
                self.check_lease_grants(&leader, findings);
                // Compare with the last three exclusive leaders, since one may outlast several
                // short leaderships.
                for former in before.iter().rev().take(3) {
                    self.check_overlap(former, &leader, findings);
                }
                before.push(leader);
            }
        }
    }

    /// Checks E1: the earlier lease grants of a quorum must have expired. That quorum overlaps
    /// every former leader's quorum, which also proves F1.
    fn check_lease_grants(&self, leader: &ExclusiveLeader<'_>, findings: &mut Findings) {
        let ExclusiveLeader { term, candidacy, exclusive } = leader;
        let who = self.who(candidacy.process);
        let lack = |findings: &mut Findings, what: String| {
            findings.lack("E1", what.clone(), *term);
            findings.lack("F1", what, *term);
        };
        let (Some(elected), Some(quorum)) = (candidacy.elected.first(), candidacy.quorum) else {
            return lack(findings, format!("the election of {}", who.node));
        };

        // The leader must wait out the barrier: the time that it knew earlier grants to last.
        if exclusive.after.saturating_add(ROUNDING_ERROR) < elected.barrier {
            let says = format!(
                "{who} was exclusive in T{term} after {:?}, but knew of lease grants to others for {:?}",
                exclusive.after, elected.barrier
            );
            return findings.violate("E1", says, [&exclusive.source]);
        }

        // When each voter's earlier grant expired, counted from the election. `grants()` are the
        // granted votes. Each states the time `remaining` of that lease grant, and arrived at `at`.
        let free_after = |remaining: Duration, at: Option<u64>| {
            let before = Duration::from_nanos(elected.at.time?.saturating_sub(at?));
            Some(remaining.saturating_sub(before))
        };
        let free_after = |answer: &Answer| free_after(answer.remaining?, answer.at.time);
        let mut free: Vec<Duration> = candidacy.grants().filter_map(free_after).collect();
        let all_known = free.len() == candidacy.grants().count();
        free.sort_unstable();

        // Find when enough other voters were free to form a quorum with the leader.
        let others = usize::try_from(quorum).unwrap_or(usize::MAX).saturating_sub(1);
        let last = others.checked_sub(1).map_or(Some(Duration::ZERO), |at| free.get(at).copied());
        let is_complete = candidacy.is_complete(&self.processes, elected.at);
        match last {
            Some(last) if last <= exclusive.after.saturating_add(ROUNDING_ERROR) => {
                findings.prove("E1");
                findings.prove("F1");
            }
            // The known voters were free too late. That is a violation only if no unrecorded vote
            // could have completed the quorum sooner. Either the leader's events have no gap from
            // the start of the round to the election (`is_complete`), or the election's span lists
            // every vote (`with_votes`) and each has its expiry (`all_known`).
            Some(last) if is_complete || (elected.with_votes && all_known) => {
                let says = format!(
                    "{who} was exclusive in T{term} after {:?}, but its voters had granted a former leader a lease for {last:?}",
                    exclusive.after
                );
                findings.violate("E1", says, [&exclusive.source]);
            }
            _ => lack(findings, format!("the earlier lease grants of the voters of {}", who.node)),
        }
    }

    /// Checks that `former` became exclusive (F1), and ceased to be (E1), before `later` became
    /// exclusive. `is_later` allows for the offsets between clocks, and is true only if certain.
    fn check_overlap(
        &self,
        former: &ExclusiveLeader<'_>,
        later: &ExclusiveLeader<'_>,
        findings: &mut Findings,
    ) {
        let [one, other] = [former, later].map(|leader| self.who(leader.candidacy.process));
        if former.term == later.term || one.node == other.node {
            return;
        }
        let clocks = Clocks::of(self, [former.term, later.term]);
        let moment = |leader: &ExclusiveLeader<'_>, at| Moment {
            term: leader.term,
            process: leader.candidacy.process,
            at,
        };

        let began = moment(later, later.exclusive.at);
        if clocks.is_later(moment(former, former.exclusive.at), began) {
            let says = format!(
                "{one} became exclusive in T{} after {other} had in T{}: its token is smaller",
                former.term, later.term
            );
            findings.violate("F1", says, [&later.exclusive.source, &former.exclusive.source]);
        }

        // `held` is the last evidence that the former lease was valid. In a thinned term, the
        // journal has replaced repeated events with a summary. A revocation may then be missing, so
        // the end of the leadership does not count as such evidence.
        let is_thinned = self.thinned.covers(&one.node, former.term);
        let Some((held, source)) = former.candidacy.held(is_thinned) else { return };
        if clocks.is_later(moment(former, *held), began) {
            let (first, second) = (former.term, later.term);
            let says =
                format!("{one} was still exclusive in T{first} when {other} was in T{second}");
            findings.violate("E1", says, [&later.exclusive.source, source]);
        }
    }
}
