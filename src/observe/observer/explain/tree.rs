//! Renders an election summary as a text tree.

use std::fmt;
use std::time::Duration;

use super::{
    Answered, Asked, Campaign, ElectionSummary, Establishing, GivenAnswer, Perspective, Question,
    Round,
};
use crate::raft::event::notation::Answer;
use crate::raft::event::{Counted, Outcome, Trigger};
use crate::raft::message::{RequestKind, Verdict};
use crate::raft::types::{Millis, NodeId, Time};

/// Shows a title, a branch for each phase with its duration, and a leaf for each request.
impl fmt::Display for ElectionSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("election ")?;
        let branches = match &self.perspective {
            Perspective::Candidate(campaign) => {
                self.write_campaign_title(f, campaign)?;
                branches_of_campaign(&self.node, campaign)
            }
            Perspective::Voter(asked) => {
                self.write_voter_title(f, asked)?;
                branches_of_voter(asked)
            }
        };
        draw(f, &branches)
    }
}

/// Whether the campaign's summary says all there is to say about its start.
fn has_told_trigger(campaign: &Campaign) -> bool {
    matches!(campaign.trigger, Trigger::Transfer | Trigger::ConnectionLost)
        && campaign.summary.is_some()
        && campaign.attempt <= 1
        && campaign.waited.is_none()
}

impl ElectionSummary {
    fn write_campaign_title(&self, f: &mut fmt::Formatter<'_>, campaign: &Campaign) -> fmt::Result {
        match &campaign.summary {
            Some(summary) => f.write_str(summary)?,
            None => write!(f, "{} of {}: open", self.term, self.candidate)?,
        }

        let leaderless = campaign.establishing.as_ref().and_then(|it| it.leaderless);
        match leaderless {
            Some(gap) if has_told_trigger(campaign) => write!(f, " (leaderless {})", Millis(gap))?,
            _ => self.write_circumstances(f, campaign)?,
        }

        match &campaign.leader {
            Some((leader, term, at)) if *leader != self.candidate => {
                write!(f, ", {leader} leads {term} after {}", Millis(at.since(self.started)))
            }
            _ => Ok(()),
        }
    }

    fn write_circumstances(&self, f: &mut fmt::Formatter<'_>, campaign: &Campaign) -> fmt::Result {
        f.write_str(" (")?;
        if campaign.attempt > 1 {
            write!(f, "attempt {}; ", campaign.attempt)?;
        }
        write!(f, "{}", campaign.trigger)?;
        match (&campaign.waited, campaign.trigger) {
            (Some(waited), Trigger::ElectionTimeout) => write!(f, " {waited}")?,
            (Some(waited), _) => write!(f, " after {waited}")?,
            (None, _) => {}
        }

        // A finished campaign's summary already names the previous leader.
        if campaign.summary.is_none()
            && let Some((leader, term)) = &campaign.previous
        {
            write!(f, "; leader {leader} of {term}")?;
            if let Some(contact) = campaign.last_contact {
                write!(f, " last heard {} before", Millis(self.started.since(contact)))?;
            }
        }
        if let Some(gap) = campaign.establishing.as_ref().and_then(|e| e.leaderless) {
            write!(f, "; leaderless {}", Millis(gap))?;
        }
        f.write_str(")")
    }

    fn write_voter_title(&self, f: &mut fmt::Formatter<'_>, asked: &Asked) -> fmt::Result {
        write!(f, "{} of {}, seen by {}: ", self.term, self.candidate, self.node)?;
        match &asked.leader {
            Some((leader, at)) => {
                write!(f, "{leader} leads after {}", Millis(at.since(self.started)))
            }
            None => write!(f, "no leader of {} heard", self.term),
        }
    }
}

/// A line of the tree in three columns, and the lines below it.
struct Branch {
    /// The phase, its duration and its result.
    columns: [String; 3],
    /// For each request or write: the member, the result and the duration.
    leaves: Vec<[String; 3]>,
}

fn branches_of_campaign(node: &NodeId, campaign: &Campaign) -> Vec<Branch> {
    let mut branches: Vec<Branch> =
        campaign.rounds.iter().map(|round| round_branch(node, round)).collect();

    // A long campaign keeps only its first and last rounds, so the gap is in the middle.
    if campaign.rounds_left_out > 0 {
        let text = format!("{} in between", campaign.rounds_left_out);
        let middle = branches.len() / 2;
        branches.insert(middle, leafless("rounds left out", None, text));
    }

    if let Some(establishing) = &campaign.establishing {
        branches.push(establish_branch(node, establishing, campaign));
        branches.extend(exclusive_branch(establishing));
        if let Some((cause, at)) = campaign.leadership_ended {
            branches.push(leafless(
                "leadership ended",
                Some(at.since(establishing.elected)),
                cause.to_string(),
            ));
        }
    }
    branches
}

fn round_branch(node: &NodeId, round: &Round) -> Branch {
    let needed = format!("{} of {} needed", round.quorum, round.voters);
    let text = match &round.decided {
        Some(decided) => {
            format!(
                "{}: {} granted, {} refused, {needed}",
                decided.outcome, decided.granted, decided.denied
            )
        }
        None => format!("open: {needed}"),
    };

    let own_vote = round.own_vote.map(|took| own_write_leaf(node, "own vote on disk", took));
    let requests = round
        .requests
        .iter()
        .map(|question| request_leaf(question, "granted", round.decided.is_some()));
    let adopted = round.adopted.iter().map(|(record, from)| {
        [
            from.to_string(),
            format!("sent record {} of {}", record.index, record.term),
            String::new(),
        ]
    });

    Branch {
        columns: [format!("{} {}", round.ballot, round.asked_term), millis(round.took()), text],
        leaves: own_vote.into_iter().chain(requests).chain(adopted).collect(),
    }
}

fn establish_branch(node: &NodeId, establishing: &Establishing, campaign: &Campaign) -> Branch {
    let lost = campaign.outcome.is_some_and(|(outcome, _)| outcome != Outcome::Won)
        || campaign.leadership_ended.is_some();
    let text = match (establishing.established, lost) {
        (Some(_), _) => "no-op committed",
        (None, true) => "no-op not committed",
        (None, false) => "open",
    };
    let own_record =
        establishing.own_record.map(|took| own_write_leaf(node, "own record on disk", took));
    let is_over = establishing.established.is_some() || lost;
    let requests =
        establishing.requests.iter().map(|question| request_leaf(question, "accepted", is_over));
    let took = establishing.established.map(|at| at.since(establishing.elected));
    Branch {
        columns: ["establish".into(), millis(took), text.into()],
        leaves: own_record.into_iter().chain(requests).collect(),
    }
}

/// Shows the wait for former leases, which end `barrier` after the election. `None` if there is
/// neither a wait nor exclusivity to show.
fn exclusive_branch(establishing: &Establishing) -> Option<Branch> {
    let since = |at: Time| at.since(establishing.elected);
    match (establishing.exclusive, establishing.barrier) {
        (Some(at), barrier) if barrier.is_zero() => {
            Some(leafless("exclusive", Some(since(at)), "no former lease was in force".into()))
        }
        (Some(at), barrier) => {
            let text = format!("since the election; former leases ended after {}", Millis(barrier));
            Some(leafless("exclusive", Some(since(at)), text))
        }
        (None, barrier) if barrier.is_zero() => None,
        (None, barrier) => {
            let text = format!("not yet: former leases end {} after the election", Millis(barrier));
            Some(leafless("exclusive", None, text))
        }
    }
}

fn branches_of_voter(asked: &Asked) -> Vec<Branch> {
    let left_out = (asked.answers_left_out > 0)
        .then(|| leafless("left out", None, format!("{} earlier answers", asked.answers_left_out)));
    left_out.into_iter().chain(asked.answers.iter().map(answer_branch)).collect()
}

fn answer_branch(given: &GivenAnswer) -> Branch {
    let name = match given.kind {
        RequestKind::PreVote => "pre-vote",
        RequestKind::RequestVote => "vote",
        RequestKind::AppendEntries | RequestKind::TimeoutNow | RequestKind::Resign => "request",
    };
    let answer = Answer { verdict: &given.verdict, remainder: given.remainder };
    let disk = given.disk.map(|took| format!(" (disk {})", Millis(took))).unwrap_or_default();
    leafless(name, Some(given.processing_time), format!("{answer}{disk}"))
}

fn leafless(name: &str, took: Option<Duration>, text: String) -> Branch {
    Branch { columns: [name.into(), millis(took), text], leaves: Vec::new() }
}

fn own_write_leaf(node: &NodeId, label: &str, took: Duration) -> [String; 3] {
    [node.to_string(), label.into(), Millis(took).to_string()]
}

/// Shows a request and its answer. `granted_text` is the word for a yes, and `decided` says that
/// the phase is over, so that no answer is awaited any more.
fn request_leaf(request: &Question, granted_text: &str, decided: bool) -> [String; 3] {
    let to = request.to.to_string();
    match &request.answer {
        Answered::Open if decided => [to, "no answer".into(), String::new()],
        Answered::Open => [to, "open".into(), String::new()],
        Answered::Reply { verdict, remainder, round_trip, processing_time, counted } => {
            let mut result = Answer { verdict, remainder: *remainder }.to_string();
            if *verdict == Verdict::Granted {
                result = result.replacen("granted", granted_text, 1);
            }
            if *counted == Counted::No {
                result.push_str(", not counted");
            }
            [
                to,
                result,
                format!("{} (processed in {})", Millis(*round_trip), Millis(*processing_time)),
            ]
        }
        Answered::Failed { error, after } => {
            [to, format!("no answer: {error}"), Millis(*after).to_string()]
        }
    }
}

fn millis(took: Option<Duration>) -> String {
    took.map(|took| Millis(took).to_string()).unwrap_or_default()
}

fn draw(f: &mut fmt::Formatter<'_>, branches: &[Branch]) -> fmt::Result {
    let widths = widths(branches.iter().map(|branch| &branch.columns));
    for (index, branch) in branches.iter().enumerate() {
        let is_last = index + 1 == branches.len();
        row(f, if is_last { "└─ " } else { "├─ " }, &branch.columns, widths)?;
        let leaf_widths = self::widths(branch.leaves.iter());
        for (index, leaf) in branch.leaves.iter().enumerate() {
            let trunk = if is_last { "   " } else { "│  " };
            let fork = if index + 1 == branch.leaves.len() { "└─ " } else { "├─ " };
            row(f, &format!("{trunk}{fork}"), leaf, leaf_widths)?;
        }
    }
    Ok(())
}

/// The widths of the first two columns; the third ends the line.
fn widths<'a>(rows: impl Iterator<Item = &'a [String; 3]>) -> [usize; 2] {
    rows.fold([0, 0], |[first, second], row| {
        [first.max(row[0].chars().count()), second.max(row[1].chars().count())]
    })
}

fn row(
    f: &mut fmt::Formatter<'_>,
    prefix: &str,
    columns: &[String; 3],
    [name_width, middle_width]: [usize; 2],
) -> fmt::Result {
    let [name, middle, end] = columns;
    let line = format!("{prefix}{name:<name_width$}  {middle:<middle_width$}  {end}");
    // An error message may contain line breaks, which would break the tree.
    let line: String = line.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    write!(f, "\n{}", line.trim_end())
}
