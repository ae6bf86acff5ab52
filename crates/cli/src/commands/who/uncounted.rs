//! Lists, for `hustings who`, the votes that were cast and that their candidate did not count.

use std::collections::BTreeMap;
use std::io::{self, Write};

use hustings_trace::internal::{BallotCast, Ballots};
use hustings_trace::{Ballot, Fact, Name, Record, Source};

/// The votes of one term, as their voters recorded them.
pub(super) struct CastVotes {
    term: u64,
    granted: BTreeMap<Vote, Source>,
    /// The reasons for which candidates have discarded votes.
    discarded: BTreeMap<Vote, Name>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Vote {
    cluster: Name,
    group: Name,
    candidate: Name,
    voter: Name,
}

impl CastVotes {
    pub(super) fn new(term: u64) -> CastVotes {
        CastVotes { term, granted: BTreeMap::new(), discarded: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, record: &Record) {
        let who = &record.who;
        let vote = |voter: &Name, candidate: &Name| Vote {
            cluster: who.cluster.clone(),
            group: who.group.clone(),
            candidate: candidate.clone(),
            voter: voter.clone(),
        };

        match &record.fact {
            Fact::VoteCast { ballot: Ballot::Vote, granted: true, candidate, term, .. }
                if *term == self.term =>
            {
                let vote = vote(&who.node, candidate);
                self.granted.entry(vote).or_insert_with(|| record.source.clone());
            }
            Fact::VoteCounted { ballot: Ballot::Vote, voter, term, reason, .. }
                if *term == Some(self.term)
                    && matches!(&**reason, "amnesiac" | "duplicate_node") =>
            {
                self.discarded.insert(vote(voter, &who.node), reason.clone());
            }
            _ => {}
        }
    }

    /// Writes a line for each vote of that group which `ballots` leaves out.
    pub(super) fn write_uncounted(&self, ballots: &Ballots, out: &mut dyn Write) -> io::Result<()> {
        for (vote, source) in &self.granted {
            let Vote { cluster, group, candidate, voter } = vote;
            let is_same = |it: &BallotCast| it.voter == *voter && it.candidate == *candidate;
            let is_of_group = *cluster == ballots.cluster && *group == ballots.group;
            if !is_of_group || ballots.votes.iter().any(is_same) {
                continue;
            }

            let why = self.discarded.get(vote).map_or(String::new(), |why| format!(" ({why})"));
            writeln!(out, "  not counted{why}: the vote of {voter} for {candidate}  ({source})")?;
        }
        Ok(())
    }
}
