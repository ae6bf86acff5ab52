//! Collects one group's votes, candidacies and commits by term (`add`), and then runs all checks
//! (`judge`). Most checks are in votes.rs, elections.rs, leases.rs and log.rs. Rule ids such as S8
//! are stated in `findings::RULES`. In a *thinned* term, a journal has omitted repeated events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::findings::Findings;
use super::process::{Process, When, mark_continuations};
use super::thinned::Thinned;
use super::{Alarm, Report};
use crate::explain::Reason;
use crate::time::nanos;
use crate::{Ballot, Fact, LogId, Name, Record, Role, Source, Who};

mod answers;

pub(super) use answers::Answer;

const ALARMS_MAX: usize = 20;
/// The entry that bootstraps a cluster. No leader wrote it, so L4 does not apply to it.
const BOOTSTRAP_ENTRY: LogId = LogId { term: 0, index: 0 };

#[derive(Debug, Default)]
pub(super) struct Group {
    /// A `usize` that stands for a process or a voter is an index into this list.
    pub(super) processes: Vec<Process>,
    /// Indexes into `processes`, by identity and by whether the source is spans.
    known: BTreeMap<(Arc<Who>, bool), usize>,
    /// The process of the previous record, which the next one nearly always shares.
    last_process: usize,
    pub(super) terms: BTreeMap<u64, Term>,
    /// Each node's ranges of terms with missing events. Filled in by `judge`.
    gaps: BTreeMap<Name, Vec<(u64, u64)>>,
    /// The term, candidate and voter of each election in which the voter's disk had no vote.
    voteless_disks: BTreeSet<(u64, Name, Name)>,
    pub(super) thinned: Thinned,
    findings: Findings,
    alarms: Vec<Alarm>,
}

#[derive(Debug, Default)]
pub(super) struct Term {
    pub(super) casts: Vec<Cast>,
    pub(super) candidacies: Vec<Candidacy>,
    /// The leaders that nodes recognized in this term.
    pub(super) followed: Vec<(Name, Source)>,
    /// The newest entry of this term that is known to be committed.
    pub(super) committed: Option<(LogId, Source)>,
}

/// A vote response, as the voter recorded it.
#[derive(Debug)]
pub(super) struct Cast {
    pub(super) voter: usize,
    pub(super) candidate: Name,
    pub(super) candidate_incarnation: Option<u64>,
    pub(super) granted: bool,
    pub(super) at: When,
    pub(super) asked_at: Option<u64>,
    pub(super) candidate_last: Option<LogId>,
    /// The voter's last log entry.
    pub(super) last: Option<LogId>,
    pub(super) source: Source,
}

/// A round number and its span. Older spans have no disk id, so the number alone is ambiguous.
type Round = (u64, Option<(u128, u64)>);

/// One process's candidacy in a term, and the leadership that followed.
#[derive(Debug, Default)]
pub(super) struct Candidacy {
    pub(super) process: usize,
    /// The start of its last round of votes.
    pub(super) began: Option<(When, Source)>,
    pub(super) voters: Option<u64>,
    pub(super) quorum: Option<u64>,
    /// The last log entry that it had in each round.
    logs: Vec<(Round, LogId)>,
    won: Option<Round>,
    /// Whether its round is recorded as lost.
    pub(super) is_lost: bool,
    /// The number of grants with which its round ended.
    tally: Option<u64>,
    /// The voters whose votes it may have discarded.
    discarded: Vec<Name>,
    /// Responses to lower request numbers belong to an earlier round.
    pub(super) first_request: Option<u64>,
    /// When it first asked each voter.
    pub(super) asked: Vec<(Name, When)>,
    pub(super) answers: Vec<Answer>,
    pub(super) elected: Vec<Elected>,
    pub(super) established: Option<Source>,
    pub(super) exclusive: Option<Exclusive>,
    /// The last evidence that its lease held, apart from `ended`.
    held: Option<(When, Source)>,
    /// When a higher term ended the leadership. The lease held until then, unless `revoked` is set.
    ended: Option<(When, Source)>,
    /// It revoked its work's permission to act (the guard), and so gave up the lease.
    revoked: bool,
}

#[derive(Debug)]
pub(super) struct Elected {
    pub(super) at: When,
    /// The time from the election until the voters' lease grants to former leaders expire.
    pub(super) barrier: Duration,
    /// Whether this comes from the election's own span. That span also lists every vote that was
    /// counted, so none of them can be missing from the evidence.
    pub(super) with_votes: bool,
    pub(super) source: Source,
}

#[derive(Debug)]
pub(super) struct Exclusive {
    pub(super) at: When,
    /// The time since the election.
    pub(super) after: Duration,
    pub(super) source: Source,
}

impl Candidacy {
    /// Returns the newest entry in its requests. A candidate adopts newer logs and asks again.
    pub(super) fn last(&self) -> Option<LogId> {
        self.logs.iter().map(|(_, last)| *last).max()
    }

    /// Returns its last log entry in the round that it won.
    pub(super) fn elected_with(&self) -> Option<LogId> {
        let won = self.won?;
        self.logs.iter().find(|(round, _)| *round == won).map(|(_, last)| *last)
    }

    /// Returns the last evidence that its lease held. `ended` does not count in a thinned term,
    /// where the event that revoked the lease may be missing.
    pub(super) fn held(&self, is_thinned: bool) -> Option<&(When, Source)> {
        let ended = self.ended.as_ref().filter(|_| !self.revoked && !is_thinned);
        self.held.iter().chain(ended).max_by_key(|(at, _)| at.time)
    }

    /// Whether no event is missing from the start of its last round to `until`.
    pub(super) fn is_complete(&self, processes: &[Process], until: When) -> bool {
        matches!(self.began, Some((began, _)) if processes[self.process].has_all_between(began, until))
    }
}

impl Group {
    pub(super) fn add(&mut self, record: &Record) {
        let process = self.process_index(record);
        if let Fact::Thinned { incomplete_from: Some(first), .. } = record.fact {
            return self.thinned.add(&record.who.node, first, record.term.unwrap_or(first));
        }

        self.processes[process].add(record, &mut self.findings);
        match &record.fact {
            Fact::VoteCast { .. } => self.add_cast(record, process),
            Fact::RoundEnded { ballot: Ballot::Vote, won: Some(won), round, granted, .. } => {
                let Some(term) = record.term else { return };
                let candidacy = self.candidacy(term, process);
                candidacy.tally = *granted;
                match won {
                    true => candidacy.won = Some((*round, record.source.span)),
                    false => candidacy.is_lost = true,
                }
            }
            Fact::RoundStarted { ballot: Ballot::Vote, .. }
            | Fact::VoteRequested { ballot: Ballot::Vote, .. } => {
                self.add_candidate(record, process);
            }
            Fact::VoteCounted { ballot, .. } => {
                self.note_voteless_disk(record);
                if *ballot == Ballot::Vote {
                    self.add_answer(record, process);
                }
            }
            Fact::Elected { .. }
            | Fact::Established { .. }
            | Fact::Exclusive { .. }
            | Fact::WorkStarted
            | Fact::GuardRevoked { .. }
            | Fact::LeadershipEnded { .. } => self.add_leader(record, process),
            Fact::LeaderKnown { leader, .. } => {
                let Some(term) = record.term else { return };
                let followed = &mut self.terms.entry(term).or_default().followed;
                if !followed.iter().any(|(known, _)| known == leader) {
                    followed.push((leader.clone(), record.source.clone()));
                }
            }
            Fact::Appended { entry, .. }
            | Fact::Accepted { entry, .. }
            | Fact::Adopted { entry, .. } => self.add_entry(record, *entry),
            Fact::Committed { entry }
            | Fact::RoutineCommits { committed: Some(entry), .. }
            | Fact::Thinned { committed: Some(entry), .. } => {
                self.add_commit(record, *entry);
            }
            Fact::Alarm { alarm, about } if self.alarms.len() < ALARMS_MAX => {
                let (by, source) = (Arc::clone(&record.who), record.source.clone());
                self.alarms.push(Alarm { by, alarm: alarm.clone(), about: about.clone(), source });
            }
            _ => {}
        }
    }

    pub(super) fn who(&self, process: usize) -> &Who {
        &self.processes[process].who
    }

    fn candidacy(&mut self, term: u64, process: usize) -> &mut Candidacy {
        let candidacies = &mut self.terms.entry(term).or_default().candidacies;
        let at =
            candidacies.iter().position(|known| known.process == process).unwrap_or_else(|| {
                // Most terms have only one candidacy, and a `Candidacy` is large.
                candidacies.reserve_exact(1);
                candidacies.push(Candidacy { process, ..Candidacy::default() });
                candidacies.len() - 1
            });
        &mut candidacies[at]
    }

    fn process_index(&mut self, record: &Record) -> usize {
        let (who, is_span) = (&record.who, record.source.span.is_some());
        let is_same =
            |it: &Process| Arc::ptr_eq(&it.who, who) && it.source.span.is_some() == is_span;
        if !self.processes.get(self.last_process).is_some_and(is_same) {
            self.last_process =
                *self.known.entry((Arc::clone(who), is_span)).or_insert_with(|| {
                    self.processes.push(Process::new(record));
                    self.processes.len() - 1
                });
        }
        self.last_process
    }

    fn add_cast(&mut self, record: &Record, voter: usize) {
        let Fact::VoteCast {
            ballot: Ballot::Vote,
            candidate,
            candidate_incarnation,
            term,
            granted,
            took,
            candidate_last,
            last,
            ..
        } = &record.fact
        else {
            return;
        };
        let at = When::of(record);
        let cast = Cast {
            voter,
            candidate: candidate.clone(),
            candidate_incarnation: *candidate_incarnation,
            granted: *granted,
            at,
            asked_at: at.time.map(|at| at.saturating_sub(took.map_or(0, nanos))),
            candidate_last: *candidate_last,
            last: *last,
            source: record.source.clone(),
        };

        let casts = &mut self.terms.entry(*term).or_default().casts;
        // A candidate that asks again gets the same vote. The first answer is what counts.
        let same = |known: &&mut Cast| known.voter == voter && known.candidate == *candidate;
        match casts.iter_mut().find(same) {
            None => casts.push(cast),
            // A grant outweighs a refusal.
            Some(known) if (!cast.granted, at.time) < (!known.granted, known.at.time) => {
                *known = cast;
            }
            Some(_) => {}
        }
    }

    fn add_candidate(&mut self, record: &Record, process: usize) {
        let at = When::of(record);
        match &record.fact {
            Fact::RoundStarted { term, round, quorum, voters, last, .. } => {
                let candidacy = self.candidacy(*term, process);
                // The last round counts, in whatever order the records come.
                let is_newer = |(known, _): &(When, Source)| known.time <= at.time;
                if candidacy.began.as_ref().is_none_or(is_newer) {
                    candidacy.began = Some((at, record.source.clone()));
                    (candidacy.quorum, candidacy.voters) = (Some(*quorum), Some(*voters));
                }

                let round = (*round, record.source.span);
                let is_known = candidacy.logs.iter().any(|(known, _)| *known == round);
                if let Some(last) = *last
                    && !is_known
                {
                    candidacy.logs.push((round, last));
                }
            }
            Fact::VoteRequested { voter, term, request, .. } => {
                let candidacy = self.candidacy(*term, process);
                candidacy.first_request = candidacy.first_request.into_iter().chain(*request).min();
                match candidacy.asked.iter_mut().find(|(known, _)| known == voter) {
                    Some((_, known)) if at.time < known.time => *known = at,
                    Some(_) => {}
                    None => candidacy.asked.push((voter.clone(), at)),
                }
            }
            _ => {}
        }
    }

    fn add_leader(&mut self, record: &Record, process: usize) {
        let term = match &record.fact {
            Fact::LeadershipEnded { term, .. } => Some(*term),
            _ => record.term,
        };
        let Some(term) = term else { return };
        let (at, source) = (When::of(record), record.source.clone());
        // `election` is the id of the process's election span that was read last.
        let with_votes = source.span.is_some() && self.processes[process].election == source.span;
        let candidacy = self.candidacy(term, process);

        match &record.fact {
            Fact::Elected { barrier } => {
                // Two are enough to prove that it was elected twice in one term.
                let known = candidacy.elected.iter().any(|known| known.at.sequence == at.sequence);
                if !known && candidacy.elected.len() < 2 {
                    candidacy.elected.push(Elected { at, barrier: *barrier, with_votes, source });
                }
                return;
            }
            Fact::Established { .. } => {
                candidacy.established.get_or_insert(source);
                return;
            }
            Fact::Exclusive { after } => {
                let source = source.clone();
                candidacy.exclusive.get_or_insert(Exclusive { at, after: *after, source });
            }
            Fact::GuardRevoked { .. } => candidacy.revoked = true,
            // Other causes show only when the end was noticed; the lease may have lapsed earlier.
            Fact::LeadershipEnded { cause, .. } => {
                if Reason::of(cause) == Reason::HigherTerm {
                    candidacy.ended.get_or_insert((at, source));
                }
                return;
            }
            _ => {}
        }

        // Becoming exclusive, starting work and revoking the guard prove that the lease still held.
        if candidacy.held.as_ref().is_none_or(|(held, _)| held.time < at.time) {
            candidacy.held = Some((at, source));
        }
    }

    /// Checks S8: no log entry is of a later term than its node.
    fn add_entry(&mut self, record: &Record, entry: LogId) {
        let Some(term) = record.term.filter(|_| record.state.is_some()) else { return };
        if entry.term <= term {
            return self.findings.prove("S8");
        }
        let says = format!("{} held the entry {entry} in T{term}", record.who);
        self.findings.violate("S8", says, [&record.source]);
    }

    /// Checks L4 (a leader commits only entries of its own term), and notes the term's newest
    /// committed entry.
    fn add_commit(&mut self, record: &Record, entry: LogId) {
        let leads = record.state.as_ref().is_some_and(|state| state.role == Role::Leader);
        if let Some(term) = record.term.filter(|_| leads && entry != BOOTSTRAP_ENTRY) {
            if entry.term == term {
                self.findings.prove("L4");
            } else {
                let says =
                    format!("{} committed the entry {entry} as leader of T{term}", record.who);
                self.findings.violate("L4", says, [&record.source]);
            }
        }
        let committed = &mut self.terms.entry(entry.term).or_default().committed;
        if committed.as_ref().is_none_or(|(known, _)| *known < entry) {
            *committed = Some((entry, record.source.clone()));
        }
    }

    pub(super) fn judge(mut self, cluster: Name, group: Name) -> Report {
        let mut findings = std::mem::take(&mut self.findings);
        mark_continuations(&mut self.processes);
        for process in &mut self.processes {
            self.gaps.entry(process.who.node.clone()).or_default().extend(process.find_gaps());
        }

        self.judge_votes(&mut findings);
        self.judge_elections(&mut findings);
        self.judge_leases(&mut findings);
        self.judge_log(&mut findings);
        self.judge_starts(&mut findings);
        self.report_gaps(&mut findings);
        self.thinned.report(&mut findings);

        let ends = [self.terms.keys().next(), self.terms.keys().next_back()];
        let [first, last] = ends.map(|term| term.copied().unwrap_or_default());
        let led =
            self.terms.values().filter(|term| !term.leaders(&self.processes).is_empty()).count();
        Report {
            cluster,
            group,
            nodes: self.gaps.into_keys().collect(),
            terms: (first, last),
            leaderships: led as u64,
            judgements: findings.judge(),
            alarms: self.alarms,
        }
    }

    /// Notes for each rule the terms in which events are missing, since one of those may break it.
    /// Thinned terms are reported separately.
    fn report_gaps(&self, findings: &mut Findings) {
        // S1 (one leader) and S2 (one vote) are left out: their checks report what they lack.
        const RULES: [&str; 11] =
            ["S3", "S4", "S5", "S6", "S7", "S8", "L3", "L4", "E1", "E8", "F1"];
        for (node, gaps) in &self.gaps {
            for (term, _) in gaps.iter().filter(|(term, _)| !self.thinned.covers(node, *term)) {
                RULES.iter().for_each(|rule| findings.lack_events(rule, node, *term));
            }
        }
    }

    pub(super) fn has_all_events(&self, node: &Name, term: u64) -> bool {
        let mut gaps = self.gaps.get(node).into_iter().flatten();
        !gaps.any(|(first, last)| (*first..=*last).contains(&term))
            && !self.thinned.covers(node, term)
    }

    /// Checks D1 (unique incarnations), and counts the processes for which S4 (the term never
    /// decreases) and S5 (a vote does not change) held.
    fn judge_starts(&self, findings: &mut Findings) {
        let mut starts: BTreeMap<(&Name, u128, u64), &Process> = BTreeMap::new();
        for process in &self.processes {
            let Who { node, disk, incarnation, start, .. } = &*process.who;
            if process.first_term().is_some() {
                findings.prove("S4");
            }
            if process.has_recorded_vote() {
                findings.prove("S5");
            }

            // Volatile storage (disk 0) does not count incarnations.
            let (Some(disk), Some(start)) = (disk.filter(|disk| *disk != 0), start) else {
                continue;
            };
            match starts.insert((node, disk, *incarnation), process) {
                None => findings.prove("D1"),
                // One process, in its journal and in its spans. `jq` rounds the number in a journal.
                Some(same) if same.who.start.map(|it| it as f64) == Some(*start as f64) => {}
                Some(twin) => {
                    let says = format!(
                        "two processes ran as {}: the disk was copied, or an older image of it was restored",
                        process.who
                    );
                    findings.violate("D1", says, [&twin.source, &process.source]);
                }
            }
        }

        self.judge_restarts(findings);
    }
}
