//! Selects the election of each group for `hustings who`, and lists the votes that were cast in it
//! and that their candidate did not count.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use hustings_trace::internal::{BallotCast, Ballots};
use hustings_trace::{Ballot, Checker, Fact, Name, Record, Source};

/// The votes of one term in each group, as their voters recorded them.
pub(super) struct CastVotes {
    /// `None` selects the newest election.
    wanted: Option<u64>,
    /// By cluster and group.
    elections: BTreeMap<(Name, Name), Election>,
}

#[derive(Default)]
struct Election {
    term: u64,
    granted: BTreeMap<Vote, Source>,
    /// The reasons for which candidates have discarded votes.
    discarded: BTreeMap<Vote, Name>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Vote {
    candidate: Name,
    voter: Name,
}

impl CastVotes {
    pub(super) fn new(wanted: Option<u64>) -> CastVotes {
        CastVotes { wanted, elections: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, record: &Record) {
        let is_wanted = |term: &u64| self.wanted.is_none_or(|wanted| wanted == *term);
        let Some(term) = election_term(record).filter(is_wanted) else { return };

        let who = &record.who;
        let election = self.elections.entry((who.cluster.clone(), who.group.clone())).or_default();
        if term < election.term {
            return;
        }
        if term > election.term {
            *election = Election { term, ..Election::default() };
        }

        match &record.fact {
            Fact::VoteCast { granted: true, candidate, .. } => {
                let vote = Vote { candidate: candidate.clone(), voter: who.node.clone() };
                election.granted.entry(vote).or_insert_with(|| record.source.clone());
            }
            Fact::VoteCounted { voter, reason, .. }
                if matches!(&**reason, "amnesiac" | "duplicate_node") =>
            {
                let vote = Vote { candidate: who.node.clone(), voter: voter.clone() };
                election.discarded.insert(vote, reason.clone());
            }
            _ => {}
        }
    }

    /// Returns the counted votes of each group's selected election.
    pub(super) fn ballots(&self, checker: &Checker) -> Vec<Ballots> {
        if let Some(term) = self.wanted {
            return Ballots::of(checker, term);
        }

        let terms = BTreeSet::from_iter(self.elections.values().map(|election| election.term));
        let all = terms.into_iter().flat_map(|term| Ballots::of(checker, term));
        all.filter(|ballots| self.election_of(ballots).is_some()).collect()
    }

    fn election_of(&self, ballots: &Ballots) -> Option<&Election> {
        let election = self.elections.get(&(ballots.cluster.clone(), ballots.group.clone()))?;
        (election.term == ballots.term).then_some(election)
    }

    /// Writes a line for each vote of that group which `ballots` leaves out.
    pub(super) fn write_uncounted(&self, ballots: &Ballots, out: &mut dyn Write) -> io::Result<()> {
        let Some(Election { granted, discarded, .. }) = self.election_of(ballots) else {
            return Ok(());
        };

        for (vote, source) in granted {
            let Vote { candidate, voter } = vote;
            let is_same = |it: &BallotCast| it.voter == *voter && it.candidate == *candidate;
            if ballots.votes.iter().any(is_same) {
                continue;
            }

            let why = discarded.get(vote).map_or(String::new(), |why| format!(" ({why})"));
            writeln!(out, "  not counted{why}: the vote of {voter} for {candidate}  ({source})")?;
        }
        Ok(())
    }
}

/// Returns the term whose election the record proves. A pre-vote begins no term.
fn election_term(record: &Record) -> Option<u64> {
    match record.fact {
        Fact::RoundStarted { ballot: Ballot::Vote, term, .. }
        | Fact::VoteCast { ballot: Ballot::Vote, granted: true, term, .. } => Some(term),
        Fact::VoteCounted { ballot: Ballot::Vote, term, .. } => term,
        Fact::Elected { .. } | Fact::Established { .. } | Fact::LeaderKnown { .. } => record.term,
        _ => None,
    }
}
