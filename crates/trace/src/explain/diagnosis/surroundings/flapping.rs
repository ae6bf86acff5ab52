//! Reports the repeated breaks of a link as one fault, whether or not that is the cause.

use std::time::Duration;

use crate::explain::diagnosis::cause::{Cause, REPEATED};
use crate::explain::diagnosis::fault::Fault;
use crate::explain::diagnosis::sign::Sign;
use crate::explain::diagnosis::verdict::Verdict;
use crate::explain::timeline::Members;

impl Verdict {
    pub(super) fn join_cuts(&mut self, members: &Members) {
        if let Some(first) = self.causes.iter_mut().find(|fault| fault.cause.is_cut()) {
            join_breaks(first, &mut self.others, members);
            return;
        }

        // Other faults can divide one long cut into several episodes. So the breaks around another
        // cause are joined only if something else points to a flapping link too.
        let may_flap = self.causes.iter().any(may_be_flapping);
        let mut causes = self.others.iter().map(|fault| fault.cause);
        let first = causes.position(|it| it == Cause::FlappingLink || (may_flap && it.is_cut()));
        let Some(at) = first else { return };

        let mut first = self.others.remove(at);
        join_breaks(&mut first, &mut self.others, members);
        self.others.insert(at.min(self.others.len()), first);
    }
}

/// If `REPEATED` or more cuts share a member with the cut `first`, turns it into a flapping link
/// and removes the rest from `others`.
fn join_breaks(first: &mut Fault, others: &mut Vec<Fault>, members: &Members) {
    let timeout = members.timeout(first.at);

    // Narrow `common` to the members that every break affected.
    let mut common = first.members.clone();
    let mut breaks = vec![first.at];
    for other in others.iter().filter(|other| other.cause.is_cut()) {
        if other.is_about_any_of(&common) && !follows_stall(other, members, timeout) {
            common.retain(|node| other.members.contains(node));
            breaks.push(other.at);
        }
    }

    // An election and a member's report may show the same break, so breaks within one election
    // timeout count once.
    breaks.sort();
    breaks.dedup_by(|next, last| next.since(*last) <= timeout);

    if breaks.len() >= REPEATED {
        let sign = Sign::Flapped { nodes: common.clone(), count: breaks.len() };
        *first = Fault::new(Cause::FlappingLink, &Vec::from_iter(&common), first.at, sign);
        others.retain(|other| !(other.cause.is_cut() && other.is_about_any_of(&common)));
    }

    // A link that flaps accounts for the brief losses of contact around it.
    if first.cause == Cause::FlappingLink {
        others.retain(|other| !may_be_flapping(other));
    }
}

/// A member that resumes from a stall during a cut reads old heartbeats, and then loses its leader
/// once more. That is no new break.
fn follows_stall(cut: &Fault, members: &Members, timeout: Duration) -> bool {
    cut.members.iter().any(|node| !members.stalls(node, cut.at.before(timeout), cut.at).is_empty())
}

fn may_be_flapping(fault: &Fault) -> bool {
    fault.candidates().contains(&Cause::FlappingLink)
}
