//! Selects the election of each group for `hustings who`, and lists the votes that were cast in it
//! and that their candidate did not count.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use hustings::event::Outcome;
use hustings::message::Reason;
use hustings::status::Coded;
use hustings_trace::internal::{BallotCast, Ballots};
use hustings_trace::{Ballot, Checker, Fact, Name, Record, Source};

/// The votes of each group's elections, as their voters recorded them.
pub(super) struct CastVotes {
    /// `None` selects the newest election.
    wanted: Option<u64>,
    /// By cluster and group, and then by term.
    groups: BTreeMap<(Name, Name), BTreeMap<u64, Election>>,
}

#[derive(Default)]
struct Election {
    has_leader: bool,
    /// Each candidate, with the outcome of its campaign.
    candidates: BTreeMap<Name, Option<Outcome>>,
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
        CastVotes { wanted, groups: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, record: &Record) {
        let who = &record.who;
        let scope = || (who.cluster.clone(), who.group.clone());
        if let Fact::ElectionEnded { outcome, .. } = &record.fact
            && let Some(term) = record.term
            && let Some(election) = self.groups.get_mut(&scope()).and_then(|it| it.get_mut(&term))
            && let Some(first) = election.candidates.get_mut(&who.node)
        {
            // The candidate's later pre-votes have the same term.
            *first = first.or(Outcome::of_code(outcome));
        }

        let is_wanted = |term: &u64| self.wanted.is_none_or(|wanted| wanted == *term);
        let Some(term) = election_term(record).filter(is_wanted) else { return };
        let election = self.groups.entry(scope()).or_default().entry(term).or_default();

        match &record.fact {
            Fact::RoundStarted { .. } => {
                election.candidates.entry(who.node.clone()).or_default();
            }
            Fact::Elected { .. } | Fact::Established { .. } | Fact::LeaderKnown { .. } => {
                election.has_leader = true;
            }
            Fact::VoteCast { granted: true, candidate, .. } => {
                let vote = Vote { candidate: candidate.clone(), voter: who.node.clone() };
                election.granted.entry(vote).or_insert_with(|| record.source.clone());
            }
            Fact::VoteCounted { voter, reason, .. } if discards_vote(reason) => {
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

        let terms =
            BTreeSet::from_iter(self.groups.values().filter_map(|it| Some(*selected(it)?.0)));
        let all = terms.into_iter().flat_map(|term| Ballots::of(checker, term));
        all.filter(|ballots| self.election_of(ballots).is_some()).collect()
    }

    fn election_of(&self, ballots: &Ballots) -> Option<&Election> {
        let elections = self.groups.get(&(ballots.cluster.clone(), ballots.group.clone()))?;
        let (term, election) = selected(elections)?;
        (*term == ballots.term).then_some(election)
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

/// Returns the newest election that took place. When members stop together, the leader hands over
/// to one that is about to stop too, and nobody asks about that campaign.
fn selected(elections: &BTreeMap<u64, Election>) -> Option<(&u64, &Election)> {
    elections.iter().rfind(|(_, it)| !it.was_called_off()).or_else(|| elections.last_key_value())
}

impl Election {
    fn was_called_off(&self) -> bool {
        let have_all_stopped = self.candidates.values().all(|it| *it == Some(Outcome::Cancelled));
        !self.has_leader && !self.candidates.is_empty() && have_all_stopped
    }
}

/// Whether a candidate has refused to count a granted vote for this reason.
fn discards_vote(reason: &str) -> bool {
    matches!(Reason::of_code(reason), Some(Reason::Amnesiac | Reason::DuplicateNode))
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hustings::Leadership;
    use hustings::observer::journal::Journal;
    use hustings::testing::TestCluster;
    use hustings_trace::Reader;
    use tokio::time::sleep;

    use super::*;

    const DELAY: Duration = Duration::from_millis(20);

    /// The leader hands over, and all members end while the successor asks for votes.
    async fn selected_term(is_clean_stop: bool) -> u64 {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let journal = Journal::create(file.path()).expect("a journal");
        let observer = journal.clone();
        let builder = TestCluster::builder(3).configure(move |_, it| {
            it.tolerate_pauses(Duration::from_secs(2)).observer(observer.clone())
        });
        let work = |lead: Leadership| async move {
            lead.lost().await;
            Ok(())
        };
        let cluster = builder.start(work).await.expect("it starts");
        let leader = cluster.leader().await;
        sleep(Duration::from_secs(5)).await;

        let mut others = cluster.members();
        others.retain(|member| *member != leader);
        cluster.network().shape_all(|link| link.delay = DELAY..DELAY * 11 / 10);
        let (old, successor) = (cluster.elector(&leader), others[0].clone());
        tokio::spawn(async move { old.transfer_to(Some(successor)).await });
        while cluster.elector(&others[0]).view().term.0 < 2 {
            sleep(Duration::from_millis(1)).await;
        }

        cluster.kill(&leader).await;
        cluster.kill(&others[1]).await;
        match is_clean_stop {
            true => cluster.stop(&others[0]).await.expect("it stops"),
            false => sleep(Duration::from_secs(20)).await,
        }

        journal.flush().expect("it is written");
        let mut votes = CastVotes::new(None);
        Reader::new().read_file(file.path(), &mut |record| votes.add(&record.expect("a record")));
        *votes.groups.values().find_map(selected).expect("an election").0
    }

    #[tokio::test(start_paused = true)]
    async fn a_campaign_is_skipped_only_if_its_candidates_stop_has_ended_it() {
        assert_eq!(selected_term(true).await, 1);
        assert_eq!(selected_term(false).await, 2);
    }
}
