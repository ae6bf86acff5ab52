//! Checks that a leader has all committed entries (rule L3) and commits one before it works (E8),
//! and that a restart keeps the vote (S3) and the term (S4).

use std::collections::BTreeMap;

use super::findings::Findings;
use super::group::Group;
use super::process::Process;
use crate::{LogId, Source, Who};

impl Group {
    /// Checks L3 and E8, in the order of the terms.
    pub(super) fn judge_log(&self, findings: &mut Findings) {
        let mut committed: Option<(LogId, &Source)> = None;
        for (number, term) in &self.terms {
            // L3: compare each winner's log with the newest entry committed in earlier terms.
            for candidacy in term.candidacies.iter().filter(|c| !c.elected.is_empty()) {
                let who = self.who(candidacy.process);
                // `elected_with` is the winner's last log entry at its election, if recorded.
                match (candidacy.elected_with(), committed) {
                    (_, None) => {}
                    (Some(last), Some((entry, _))) if last >= entry => findings.prove("L3"),
                    (Some(last), Some((entry, source))) => {
                        let says = format!(
                            "{who} led T{number} with the log of {last}, and {entry} was committed before"
                        );
                        let sources = candidacy.source().into_iter().chain([source]);
                        findings.violate("L3", says, sources);
                    }
                    (None, Some(_)) => {
                        findings.lack("L3", format!("the last log entry of {}", who.node), *number);
                    }
                }
            }

            // E8: an established or exclusive leader needs a commit in its own term.
            for candidacy in &term.candidacies {
                let works = candidacy.exclusive.as_ref().map(|exclusive| &exclusive.source);
                let Some(source) = candidacy.established.as_ref().or(works) else { continue };
                let who = self.who(candidacy.process);
                // A missing commit is a violation only if the leader's journal has every event of
                // the term. Spans never show that they are complete.
                if term.committed.is_some() {
                    findings.prove("E8");
                } else if self.processes[candidacy.process].is_whole_journal_in(*number) {
                    let says = format!(
                        "{who} was established in T{number}, but had committed no entry of that term"
                    );
                    findings.violate("E8", says, [source]);
                } else {
                    findings.lack("E8", format!("the first commit of {}", who.node), *number);
                }
            }

            let newer = term.committed.as_ref().map(|(entry, source)| (*entry, source));
            committed = newer.or(committed);
        }
    }

    /// Checks that a restart keeps the highest term voted in (S4), and that term's vote (S3).
    pub(super) fn judge_restarts(&self, findings: &mut Findings) {
        // The newest vote of each process that must be on its disk (`is_counted`). That excludes an
        // unelected candidate's own vote, which a crash may undo before it is written.
        let mut voted: BTreeMap<usize, Vote<'_>> = BTreeMap::new();
        for (number, term) in &self.terms {
            for given in term.granted_votes(self).iter().filter(|given| given.is_counted) {
                voted.insert(given.voter, (*number, self.who(given.voter), given.source));
            }
        }

        // Processes by disk and incarnation. A journal and spans may cover the same process.
        let mut disks: BTreeMap<_, BTreeMap<u64, Vec<usize>>> = BTreeMap::new();
        for (at, Process { who, .. }) in self.processes.iter().enumerate() {
            if let Some(disk) = who.disk.filter(|disk| *disk != 0) {
                let starts = disks.entry((&who.node, disk)).or_default();
                starts.entry(who.incarnation).or_default().push(at);
            }
        }

        // Each start must recover the newest vote of all earlier starts on its disk.
        for starts in disks.values() {
            let mut newest = None;
            for processes in starts.values() {
                if let Some(vote) = newest {
                    processes
                        .iter()
                        .for_each(|at| check_recovered_vote(&self.processes[*at], vote, findings));
                }
                let votes = processes.iter().filter_map(|at| voted.get(at));
                newest = newest.into_iter().chain(votes).max_by_key(|(term, ..)| *term);
            }
        }
    }
}

/// A vote's term, the process that cast it, and its position in the input.
type Vote<'g> = (u64, &'g Who, Option<&'g Source>);

/// Reports a violation if `process` started without the vote that `former`, an earlier process on
/// its disk, had cast.
fn check_recovered_vote(
    process: &Process,
    &(term, former, source): &Vote<'_>,
    findings: &mut Findings,
) {
    const LOST: &str = "the vote was not on its disk";
    let (who, Some(first)) = (&process.who, process.first_term()) else { return };
    if first < term {
        let says =
            format!("{who} started in T{first}, and had voted in T{term} as {former}: {LOST}");
        findings.violate("S4", says, source);
    } else if first == term && process.starts_unvoted() {
        let says = format!(
            "{who} started in T{term} without a vote, and had voted there as {former}: {LOST}"
        );
        findings.violate("S3", says, source.into_iter().chain([&process.source]));
    }
}
