//! The answers that a candidate recorded, and which of them it counted.

use std::time::Duration;

use super::{Candidacy, Group};
use crate::check::process::When;
use crate::fact::may_discard_vote;
use crate::{Fact, Name, Record, Source};

/// A vote response, as the candidate recorded it.
#[derive(Debug)]
pub(in super::super) struct Answer {
    pub(in super::super) voter: Name,
    pub(in super::super) granted: bool,
    /// Whether a record says that this grant was counted. A request's span does not.
    is_counted: bool,
    /// The time left of the voter's lease grant to a former leader.
    pub(in super::super) remaining: Option<Duration>,
    pub(in super::super) request: Option<u64>,
    pub(in super::super) at: When,
    pub(in super::super) source: Source,
}

impl Candidacy {
    /// Returns the granted votes that it received, except those of earlier rounds.
    pub(in super::super) fn grants(&self) -> impl Iterator<Item = &Answer> {
        let is_late =
            |answer: &Answer| answer.request.is_some() && answer.request < self.first_request;
        self.answers.iter().filter(move |answer| answer.granted && !is_late(answer))
    }

    /// Returns the other voters whose grants it counted; `None` unless all of them are known.
    pub(in super::super) fn counted(&self) -> Option<Vec<&Name>> {
        let others = self.tally?.saturating_sub(1);
        let certain = self.grants().filter(|answer| answer.is_counted);

        // Up to release 0.1.7, a request's span also showed a discarded vote as a grant.
        let lists: [Vec<&Answer>; 2] = [certain.collect(), self.grants().collect()];
        let complete = lists.into_iter().find(|list| list.len() as u64 >= others)?;
        Some(complete.into_iter().map(|answer| &answer.voter).collect())
    }

    pub(in super::super) fn has_discarded(&self, voter: &Name) -> bool {
        self.discarded.contains(voter)
    }
}

impl Group {
    /// Whether the voter's last recorded answer to that candidate, in a pre-vote or a vote for
    /// `term`, came from a disk without a vote. Spans have no record of a late answer.
    pub(in super::super) fn had_no_vote(&self, term: u64, candidate: &Name, voter: &Name) -> bool {
        self.voteless_disks.contains(&(term, candidate.clone(), voter.clone()))
    }

    pub(super) fn note_voteless_disk(&mut self, record: &Record) {
        let Fact::VoteCounted { voter, term, granted, reason, .. } = &record.fact else { return };
        // A refused pre-vote does not name the term that was asked for.
        let Some(term) = term.or(record.term.map(|own| own.saturating_add(1))) else { return };

        let election = (term, record.who.node.clone(), voter.clone());
        if may_discard_vote(reason) {
            self.voteless_disks.insert(election);
        } else if *granted {
            self.voteless_disks.remove(&election);
        }
    }

    pub(super) fn add_answer(&mut self, record: &Record, process: usize) {
        let Fact::VoteCounted {
            voter,
            term: Some(term),
            granted,
            reason,
            counted,
            remaining,
            request,
            ..
        } = &record.fact
        else {
            return;
        };

        // A late reply may arrive in a term in which this process does not campaign.
        if *counted == Some(false) {
            return;
        }

        let candidacy = self.candidacy(*term, process);
        if may_discard_vote(reason) && !candidacy.has_discarded(voter) {
            candidacy.discarded.push(voter.clone());
        }

        let answer = Answer {
            voter: voter.clone(),
            granted: *granted,
            is_counted: *granted && counted.is_some(),
            remaining: *remaining,
            request: *request,
            at: When::of(record),
            source: record.source.clone(),
        };
        let Some(known) = candidacy.answers.iter_mut().find(|known| known.voter == *voter) else {
            return candidacy.answers.push(answer);
        };

        // Spans record a response twice, once with all its fields.
        let is_counted = known.is_counted || answer.is_counted;
        let detail = |answer: &Answer| (answer.granted, answer.remaining.is_some());
        if detail(&answer) > detail(known) {
            *known = answer;
        }
        known.is_counted = is_counted;
    }
}
