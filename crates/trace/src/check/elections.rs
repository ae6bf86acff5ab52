//! Checks that a term has at most one leader (rule S1), elected by a quorum of votes (S7).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::findings::Findings;
use super::group::{Candidacy, Group, Term};
use super::process::Process;
use crate::{Name, Source, printable};

/// The voters of one candidate, each with whether it recorded the vote itself, and where that is.
type Votes = BTreeMap<Name, (bool, Option<Source>)>;

pub(super) fn majority(voters: u64) -> u64 {
    voters / 2 + 1
}

/// The votes of one term in one group.
#[derive(Debug, Clone)]
pub struct Ballots {
    /// The cluster.
    pub cluster: Name,
    /// The group's label.
    pub group: Name,
    /// The group's name, as its members know it.
    pub plain_group: Name,
    /// The term.
    pub term: u64,
    /// Every vote that is known, even one that a winner no longer needed. A vote is left out if its
    /// disk had no vote, or if it arrived after its candidate had lost.
    pub votes: Vec<BallotCast>,
    /// The number of voters, if recorded.
    pub voters: Option<u64>,
    /// The candidates with a quorum of these votes, unless their round is recorded as lost. More
    /// than one is a violation.
    pub elected: Vec<Name>,
    /// The nodes that led this term, by their own or their followers' records.
    pub claimed: Vec<Name>,
}

/// A granted vote.
#[derive(Debug, Clone)]
pub struct BallotCast {
    /// The voter.
    pub voter: Name,
    /// The candidate.
    pub candidate: Name,
    /// Whether the voter recorded it, and not only the candidate.
    pub confirmed: bool,
    /// The position in the input.
    pub source: Option<Source>,
}

/// `planner/main T7: b leads by 3 of 3 votes`, and a line for each vote.
impl fmt::Display for Ballots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ballots { cluster, group, term, votes, voters, elected, claimed, .. } = self;
        write!(f, "{cluster}/{group} T{term}: ")?;

        let count = |leader: &Name| votes.iter().filter(|vote| vote.candidate == *leader).count();
        let of = voters.map_or(String::new(), |voters| format!(" of {voters}"));
        match (&elected[..], &claimed[..]) {
            ([], []) => writeln!(f, "no candidate has a quorum of the votes")?,
            ([], [leader, ..]) => {
                let count = count(leader);
                writeln!(f, "{leader} led, but the evidence lacks some of its votes: {count}{of}")?;
            }
            ([leader], _) => writeln!(f, "{leader} leads by {}{of} votes", count(leader))?,
            (several, _) => {
                let names = several.join(" and ");
                writeln!(f, "{} each have a quorum of the votes: equivocation", printable(&names))?;
            }
        }

        for BallotCast { voter, candidate, confirmed, source } in votes {
            write!(f, "  {voter} voted for {candidate}")?;
            if !confirmed {
                write!(f, ", according to {candidate}")?;
            }
            match source {
                Some(source) => writeln!(f, "  ({source})")?,
                None => writeln!(f)?,
            }
        }
        Ok(())
    }
}

impl Term {
    /// Returns the term's leaders, as recorded by themselves or their followers.
    pub(super) fn leaders<'t>(
        &'t self,
        processes: &'t [Process],
    ) -> BTreeMap<&'t Name, &'t Source> {
        let led = |candidacy: &'t Candidacy| {
            let elected = candidacy.elected.first().map(|elected| &elected.source);
            let exclusive = || candidacy.exclusive.as_ref().map(|exclusive| &exclusive.source);
            let source = elected.or(candidacy.established.as_ref()).or_else(exclusive);
            Some((&processes[candidacy.process].who.node, source?))
        };
        let followed = self.followed.iter().map(|(leader, source)| (leader, source));
        followed.chain(self.candidacies.iter().filter_map(led)).collect()
    }

    pub(super) fn candidacies_of(
        &self,
        node: &Name,
        processes: &[Process],
    ) -> impl Iterator<Item = &Candidacy> {
        self.candidacies
            .iter()
            .filter(move |candidacy| processes[candidacy.process].who.node == *node)
    }

    /// Returns the votes for a candidate, including late ones, but none that it has discarded.
    fn votes_for(&self, group: &Group, candidate: &Name) -> Votes {
        let candidacies = || self.candidacies_of(candidate, &group.processes);
        let mut votes = BTreeMap::new();
        for answer in candidacies().flat_map(Candidacy::grants) {
            votes.insert(answer.voter.clone(), (false, Some(answer.source.clone())));
        }
        for grant in self.granted_votes(group).iter().filter(|grant| grant.candidate == candidate) {
            let voter = group.who(grant.voter).node.clone();
            if votes.contains_key(&voter) || !candidacies().any(|it| it.has_discarded(&voter)) {
                votes.insert(voter, (true, grant.source.cloned()));
            }
        }
        votes
    }

    /// Whether the candidate's records show that it did not count that vote.
    fn is_uncounted(&self, group: &Group, candidate: &Name, voter: &Name) -> bool {
        let candidacies = self.candidacies_of(candidate, &group.processes);
        let counted: Vec<Vec<&Name>> = candidacies.filter_map(Candidacy::counted).collect();
        let is_counted = counted.iter().any(|voters| voters.contains(&voter));
        voter != candidate && !counted.is_empty() && !is_counted
    }
}

impl Group {
    pub(super) fn judge_elections(&self, findings: &mut Findings) {
        // A term that does not record the number of voters inherits the last known one.
        let mut voters = None;
        for (number, term) in &self.terms {
            voters = term.candidacies.iter().find_map(|candidacy| candidacy.voters).or(voters);
            let leaders = term.leaders(&self.processes);
            if leaders.is_empty() {
                continue;
            }
            for candidacy in term.candidacies.iter().filter(|c| !c.elected.is_empty()) {
                self.check_counted_quorum(*number, candidacy, findings);
            }

            if let [(one, first), (other, second), ..] = leaders.iter().collect::<Vec<_>>()[..] {
                let says = format!("{one} and {other} both led T{number}");
                findings.violate("S1", says, [*first, *second]);
                continue;
            }

            let Some((leader, _)) = leaders.first_key_value() else { continue };
            let Some(needed) = voters.map(majority) else {
                findings.lack("S1", "the number of voters".to_owned(), *number);
                continue;
            };
            self.check_quorum(*number, term, leader, needed, findings);
        }
    }

    /// Checks S7 against the candidate's own count, if its records are complete.
    fn check_counted_quorum(&self, term: u64, candidacy: &Candidacy, findings: &mut Findings) {
        let who = self.who(candidacy.process);
        let (Some(voters), Some(quorum), Some(elected)) =
            (candidacy.voters, candidacy.quorum, candidacy.elected.first())
        else {
            return;
        };
        if quorum != majority(voters) {
            let says = format!("{who} treated {quorum} of {voters} votes as a quorum in T{term}");
            return findings.violate("S7", says, candidacy.source());
        }

        let is_complete = candidacy.is_complete(&self.processes, elected.at);
        let granted = candidacy.grants().filter(|answer| answer.at.time <= elected.at.time);
        let granted = granted.count() as u64 + 1; // The candidate's own vote.
        if (is_complete || elected.with_votes) && granted < quorum {
            let says =
                format!("{who} led T{term} with {granted} of {quorum} votes, its own included");
            findings.violate("S7", says, [&elected.source]);
        }
    }

    /// Checks S7 against the votes, and S1: a second quorum would need one of these voters.
    fn check_quorum(
        &self,
        number: u64,
        term: &Term,
        leader: &Name,
        needed: u64,
        findings: &mut Findings,
    ) {
        let votes = term.votes_for(self, leader);
        if (votes.len() as u64) < needed {
            let what = format!("the votes that made {leader} leader");
            findings.lack("S7", what.clone(), number);
            return findings.lack("S1", what, number);
        }
        findings.prove("S7");

        // Only a voter with complete records is known not to have voted twice.
        let (certain, doubtful): (Vec<_>, Vec<_>) = votes
            .iter()
            .partition(|(voter, (confirmed, _))| *confirmed && self.has_all_events(voter, number));
        if certain.len() as u64 >= needed {
            return findings.prove("S1");
        }
        for (voter, _) in doubtful {
            findings.lack_events("S1", voter, number);
        }
    }

    pub(super) fn ballots(&self, cluster: &Name, group: &Name, number: u64) -> Option<Ballots> {
        let term = self.terms.get(&number)?;
        let newest_first =
            self.terms.range(..=number).rev().flat_map(|(_, term)| &term.candidacies);
        let voters = newest_first.into_iter().find_map(|candidacy| candidacy.voters);
        let claimed: Vec<Name> = term.leaders(&self.processes).into_keys().cloned().collect();
        let candidates = term.granted_votes(self).into_iter().map(|grant| grant.candidate.clone());

        let (mut votes, mut elected) = (Vec::new(), Vec::new());
        for candidate in candidates.chain(claimed.iter().cloned()).collect::<BTreeSet<_>>() {
            let has_lost = !claimed.contains(&candidate)
                && term.candidacies_of(&candidate, &self.processes).any(|it| it.is_lost);

            let mut granted = term.votes_for(self, &candidate);
            granted.retain(|voter, _| {
                let is_void = has_lost || self.had_no_vote(number, &candidate, voter);
                !is_void || !term.is_uncounted(self, &candidate, voter)
            });

            // A candidate's own vote counts only once it is on its disk, which may take too long.
            let has_quorum = voters.is_some_and(|voters| granted.len() as u64 >= majority(voters));
            if has_quorum && !has_lost {
                elected.push(candidate.clone());
            }
            votes.extend(granted.into_iter().map(|(voter, (confirmed, source))| BallotCast {
                voter,
                candidate: candidate.clone(),
                confirmed,
                source,
            }));
        }
        let plain_group = self.processes.first().map_or(group, |it| it.who.plain_group()).clone();
        let (cluster, group) = (cluster.clone(), group.clone());
        Some(Ballots { cluster, group, plain_group, term: number, votes, voters, elected, claimed })
    }
}
