//! The panel of `hustings sim watch` that shows an election as a table of votes and reasons.

use hustings::event::{Ballot, Outcome};
use hustings::message::Verdict;
use hustings::observer::explain::{Answered, Campaign, ElectionSummary, Round};
use hustings_trace::internal::explain::spoken;
use ratatui::text::Line;

use super::snapshot::{cause, granted};
use crate::terminal::screen::text::{aligned, join_names};
use crate::terminal::screen::{Panel, PanelKind};

/// Shows one term's campaigns side by side, with a row for each member in `names`. A column is a
/// candidate's last vote round, or else its pre-vote. A single candidate gets a column for each.
pub(super) fn election_table(
    campaigns: &[ElectionSummary],
    names: &[String],
    width: usize,
) -> Panel {
    let candidacies: Vec<(&str, &Campaign)> = campaigns
        .iter()
        .filter_map(|summary| Some((summary.candidate.as_str(), summary.campaign()?)))
        .collect();
    let (Some(first), Some((_, campaign))) = (campaigns.first(), candidacies.first()) else {
        let title = "No election yet".to_owned();
        return Panel { title, ..Panel::default() };
    };

    let mut columns: Vec<(&str, &Round)> = Vec::new();
    for (name, campaign) in &candidacies {
        let last = |ballot| campaign.rounds.iter().rev().find(move |round| round.ballot == ballot);
        let (pre_vote, voted) = (last(Ballot::PreVote), last(Ballot::Vote));
        let shown =
            if candidacies.len() == 1 { [pre_vote, voted] } else { [None, voted.or(pre_vote)] };
        columns.extend(shown.into_iter().flatten().map(|round| (*name, round)));
    }

    let mut rows = rows(&columns, names);
    let width_of =
        |row: &Vec<String>| row.iter().map(|cell| cell.chars().count() + 2).sum::<usize>();
    if rows.iter().any(|row| width_of(row) > width) {
        rows.iter_mut().flatten().for_each(|cell| *cell = abbreviate(cell).to_owned());
    }
    let rows: Vec<&[String]> = rows.iter().map(Vec::as_slice).collect();
    let lines: Vec<Line<'static>> = aligned(&rows, width).into_iter().map(Line::from).collect();

    let candidates: Vec<&str> = candidacies.iter().map(|(name, _)| *name).collect();
    let explanation =
        if candidacies.len() == 1 { format!(": {}", cause(campaign)) } else { String::new() };
    let title = format!(
        "Election of term {}, {}. {} campaigned{explanation}",
        first.term.0,
        outcome(&candidacies),
        join_names(&candidates)
    );
    Panel { title, min_lines: lines.len(), lines, kind: PanelKind::Text }
}

/// Returns a header, a row per voter and the totals. A column is a candidate and its round.
fn rows(columns: &[(&str, &Round)], names: &[String]) -> Vec<Vec<String>> {
    let row = |title: &str, cell: &dyn Fn(&str, &Round) -> String| {
        let cells = columns.iter().map(|(candidate, round)| cell(candidate, round));
        [format!("  {title}")].into_iter().chain(cells).collect()
    };
    let request_text = |candidate: &str, round: &Round| match round.ballot {
        Ballot::PreVote => format!("would vote for {candidate}?"),
        Ballot::Vote => format!("votes for {candidate}?"),
    };
    let mut rows = vec![row("voter", &request_text)];
    rows.extend(
        names.iter().map(|voter| row(voter, &|candidate, round| answer(round, candidate, voter))),
    );
    rows.push(row("total", &|_, round| tally(round)));
    rows
}

/// Shortens a cell by dropping its reason, so that many candidates fit.
fn abbreviate(cell: &str) -> &str {
    let cell = cell.split([',', ':']).next().unwrap_or_default();
    cell.strip_prefix("votes ").or(cell.strip_prefix("would vote ")).unwrap_or(cell)
}

/// One voter's cell: `-` if not asked, `...` if pending. `remainder`: how long a refusal lasts.
fn answer(round: &Round, candidate: &str, voter: &str) -> String {
    if voter == candidate {
        return "yes, itself".to_owned();
    }
    if granted(round).any(|counted| counted == voter) {
        return "yes".to_owned();
    }

    let last_request = round.requests.iter().rev().find(|request| request.to.as_str() == voter);
    match last_request.map(|request| &request.answer) {
        None => "-".to_owned(),
        Some(Answered::Open) => "...".to_owned(),
        Some(Answered::Failed { error, .. }) => error.to_string(),
        Some(Answered::Reply { verdict: Verdict::Granted, .. }) => "yes, too late".to_owned(),
        Some(Answered::Reply { verdict: Verdict::Refused(reason), remainder, .. }) => {
            let rest = if remainder.is_zero() {
                String::new()
            } else {
                format!(" for {}", spoken(*remainder))
            };
            format!("no: {}{rest}", reason.words())
        }
    }
}

fn tally(round: &Round) -> String {
    // The candidate votes for itself without a request.
    let yes = 1 + granted(round).count();
    format!("{yes} yes, {} needed", round.quorum)
}

/// Names the winner, or else how the campaigns ended, preferring a split vote.
fn outcome(candidacies: &[(&str, &Campaign)]) -> String {
    if let Some((name, _)) = candidacies.iter().find(|(_, one)| one.establishing.is_some()) {
        return format!("won by {name}");
    }
    let ended = candidacies.iter().filter_map(|(_, one)| one.outcome.map(|(outcome, _)| outcome));
    match ended.max_by_key(|outcome| *outcome == Outcome::SplitVote) {
        Some(outcome) => outcome.words().to_owned(),
        None => "in progress".to_owned(),
    }
}
