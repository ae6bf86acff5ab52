//! Checks that a node votes at most once in a term (rule S2), that the vote is on disk before it
//! counts (S3), and that no vote goes to a candidate with an older log (S6).

use std::collections::BTreeMap;
use std::iter::repeat;

use super::findings::Findings;
use super::group::{Answer, Candidacy, Cast, Elected, Group, Term};
use super::process::{Process, When};
use crate::{Name, Source};

pub(super) struct GrantedVote<'t> {
    pub(super) voter: usize,
    pub(super) candidate: &'t Name,
    /// False for an unelected candidate's own vote, which a crash may undo before it is written.
    pub(super) is_counted: bool,
    pub(super) source: Option<&'t Source>,
}

impl Term {
    /// Returns the term's votes. A node that requests votes has voted for itself (paper §5.2).
    pub(super) fn granted_votes<'t>(&'t self, group: &'t Group) -> Vec<GrantedVote<'t>> {
        let cast = self.casts.iter().filter(|cast| cast.granted).map(|cast| GrantedVote {
            voter: cast.voter,
            candidate: &cast.candidate,
            is_counted: true,
            source: Some(&cast.source),
        });
        let candidacies = self.candidacies.iter().filter(|candidacy| candidacy.has_campaigned());
        let own = candidacies.map(|candidacy| GrantedVote {
            voter: candidacy.process,
            candidate: &group.who(candidacy.process).node,
            is_counted: !candidacy.elected.is_empty(),
            source: candidacy.source(),
        });
        cast.chain(own).collect()
    }
}

impl Candidacy {
    fn has_campaigned(&self) -> bool {
        self.began.is_some() || !self.asked.is_empty() || !self.elected.is_empty()
    }

    pub(super) fn source(&self) -> Option<&Source> {
        let began = self.began.as_ref().map(|(_, source)| source);
        began.or_else(|| self.elected.first().map(|elected| &elected.source))
    }
}

impl Group {
    pub(super) fn judge_votes(&self, findings: &mut Findings) {
        for (number, term) in &self.terms {
            self.check_single_vote(*number, term, findings);
            for cast in term.casts.iter().filter(|cast| cast.granted) {
                let voter = &self.processes[cast.voter];
                check_durable_vote(voter, *number, cast.at, &cast.source, findings);
                self.check_candidate_log(*number, term, cast, findings);
            }
            for Candidacy { process, elected, .. } in &term.candidacies {
                for Elected { at, source, .. } in elected {
                    check_durable_vote(&self.processes[*process], *number, *at, source, findings);
                }
            }
        }
    }

    fn check_single_vote(&self, number: u64, term: &Term, findings: &mut Findings) {
        let mut by_node: BTreeMap<&Name, Vec<GrantedVote<'_>>> = BTreeMap::new();
        for given in term.granted_votes(self) {
            by_node.entry(&self.who(given.voter).node).or_default().push(given);
        }

        // A voter that did not record this vote may have granted others.
        for candidacy in &term.candidacies {
            let candidate = &self.who(candidacy.process).node;
            for Answer { voter, .. } in candidacy.grants() {
                let votes = by_node.get(voter).into_iter().flatten();
                if !votes.map(|vote| vote.candidate).any(|voted_for| voted_for == candidate) {
                    findings.lack_events("S2", voter, number);
                }
            }
        }

        // Votes for two candidates break the rule only if they came from the same disk.
        for (node, votes) in &by_node {
            // After a restart, an own vote that was never written may rightly be replaced. Within
            // one process, no vote may.
            let both_count = |one: &GrantedVote<'_>, other: &GrantedVote<'_>| {
                one.voter == other.voter || (one.is_counted && other.is_counted)
            };
            let pairs = (0..votes.len()).flat_map(|at| votes[..at].iter().zip(repeat(&votes[at])));
            let mut rivals = pairs
                .filter(|(one, other)| one.candidate != other.candidate && both_count(one, other));
            let on_one_disk = |one: &GrantedVote<'_>, other: &GrantedVote<'_>| {
                self.processes[one.voter].shares_disk_with(&self.processes[other.voter])
            };
            let twice = rivals.clone().find(|(one, other)| on_one_disk(one, other) == Some(true));
            if let Some((one, other)) = twice {
                let says = format!(
                    "{node} voted for {} and for {} in T{number}: equivocation, so its disk was lost, copied or corrupted, or its records are false",
                    one.candidate, other.candidate
                );
                findings.violate("S2", says, one.source.into_iter().chain(other.source));
            } else if rivals.any(|(one, other)| on_one_disk(one, other).is_none()) {
                let what =
                    format!("the disks from which {node} voted, which these spans do not name");
                findings.lack("S2", what, number);
            } else if self.has_all_events(node, number) {
                findings.prove("S2");
            } else {
                findings.lack_events("S2", node, number);
            }
        }
    }

    /// Checks S6. The voter's last entry is recorded with its reply, and may have arrived after the
    /// decision: from this term's leader or a later one, or adopted from a peer. Such a `grown` log
    /// shows no violation.
    fn check_candidate_log(&self, number: u64, term: &Term, cast: &Cast, findings: &mut Findings) {
        let voter = &self.processes[cast.voter];
        let of_candidate = || term.candidacies_of(&cast.candidate, &self.processes).next()?.last();
        let (Some(candidate), Some(last)) = (cast.candidate_last.or_else(of_candidate), cast.last)
        else {
            let what = format!("the last log entries of {} and {}", cast.candidate, voter.who.node);
            return findings.lack("S6", what, number);
        };

        let grown = last.term >= number || voter.adopted.contains(&last);
        if candidate >= last {
            findings.prove("S6");
        } else if [&voter.who.node, &cast.candidate]
            .iter()
            .any(|it| self.thinned.covers(it, number))
        {
            // Either may have adopted an entry among the omitted events.
            findings.lack_events("S6", &voter.who.node, number);
        } else if !grown {
            let says = format!(
                "{} voted for {} in T{number}, whose last entry was {candidate}, although its own was {last}",
                voter.who, cast.candidate
            );
            findings.violate("S6", says, [&cast.source]);
        }
    }
}

fn check_durable_vote(
    process: &Process,
    term: u64,
    at: When,
    source: &Source,
    findings: &mut Findings,
) {
    let who = &process.who;
    match process.has_durable_vote(term, at) {
        Some(true) => findings.prove("S3"),
        Some(false) => {
            let says = format!("the vote of {who} in T{term} counted before it was on its disk");
            findings.violate("S3", says, [source]);
        }
        None => findings.lack("S3", format!("the disk writes of {}", who.node), term),
    }
}
