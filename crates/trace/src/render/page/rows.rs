//! Builds the rows of the page's list: its elections, and its times without work.
//!
//! A row without the key `review` was not diagnosed, and the page says so. `null` there means that
//! the diagnosis found nothing.

use serde_json::{Value, json};

use super::detail::Detail;
use super::encoding::Viewport;
use crate::explain::{Moment, Reviewer, Round, Vote, phases};
use crate::printable;
use crate::render::describe;
use crate::render::downtime::Downtime;
use crate::render::election::{Election, Outage, Row};
use crate::render::group::GroupChart;
use crate::render::message::verdict;
use crate::render::review::review_lines;
use crate::time::nanos;

/// Lists every election, with rounds and a review for those selected for them.
pub(super) fn elections(group: &GroupChart, detail: &Detail, view: Viewport) -> Vec<Value> {
    let reviewer = Reviewer::new(&group.history);
    let mut rows = Vec::new();
    for (election, detail) in group.elections.iter().zip(&detail.elections) {
        let mut row = election_row(group, election, view);
        if detail.has_rounds {
            row["rounds"] = election.rows().iter().map(|row| round_row(group, row)).collect();
        }
        if detail.has_review {
            row["review"] = election_review(&reviewer, election).into();
        }
        rows.push(row);
    }
    rows
}

/// Returns a downtime's length, and its row. It has no row if a single election accounts for it:
/// that election's row is listed instead.
pub(super) fn downtime(group: &GroupChart, downtime: &Downtime, view: Viewport) -> Value {
    let mut data = json!({
        "figure": downtime.figure,
        "lasted": nanos(downtime.lasted) / 1000,
        "open": downtime.is_open,
        "first_start": group.is_first_start(downtime),
    });
    if downtime.has_own_row {
        data["row"] = downtime_row(group, downtime, view);
    }
    data
}

fn downtime_row(group: &GroupChart, downtime: &Downtime, view: Viewport) -> Value {
    let review = downtime.review.as_ref();
    let mut row = json!({
        "term": null,
        "at": group.time_text(Moment(downtime.time.from)),
        "from": view.at(downtime.time.from),
        "to": view.at(downtime.time.to),
        "headline": printable(&describe::downtime_headline(downtime)),
        "summary": describe::downtime_summary(downtime),
        "first": downtime.is_first && review.is_none_or(|review| review.is_routine),
        "phases": [],
    });
    if downtime.is_diagnosed {
        row["review"] = review.and_then(|review| review.lines.clone()).into();
    }
    row
}

fn election_row(group: &GroupChart, election: &Election, view: Viewport) -> Value {
    json!({
        "term": election.term(),
        "at": group.time_text(listed_time(election)),
        "from": view.at(election.time.from),
        "to": view.at(election.time.to),
        "headline": describe::headline(election),
        "summary": describe::summary(election),
        "first": election.won.is_some() && election.previous.is_none(),
        "open": election.is_open(),
        "outage": election.outage.as_ref().map(|outage| outage_data(outage, view)),
        "downtime": group.downtime_index(election),
        "phases": phase_list(group, election),
    })
}

fn listed_time(election: &Election) -> Moment {
    match (&election.won, &election.incident) {
        (Some(era), _) => era.since,
        (None, Some(incident)) => incident.from,
        (None, None) => Moment(election.time.from),
    }
}

/// The length is given apart, because the outage may begin before what is shown.
fn outage_data(outage: &Outage, view: Viewport) -> Value {
    let Outage { time, figure } = outage;
    json!([view.at(time.from), view.at(time.to), time.len() / 1000, figure])
}

fn phase_list(group: &GroupChart, election: &Election) -> Vec<Value> {
    let Some(incident) = &election.incident else { return Vec::new() };
    let phases = phases(&group.history, incident).into_iter();
    phases.map(|(name, took)| json!([name, nanos(took) / 1000])).collect()
}

fn election_review(reviewer: &Reviewer<'_>, election: &Election) -> Option<Value> {
    let review = reviewer.at(election.incident.as_ref()?.from);
    review_lines(&review, &review.duration()?)
}

fn round_row(group: &GroupChart, row: &Row<'_>) -> Value {
    let title = describe::row(row);
    let candidate = group.node(&row.round.candidate);
    let votes: Vec<Value> = row.round.votes.iter().map(|vote| vote_cell(group, vote)).collect();
    json!([title, candidate, round_result(row.round), votes])
}

/// `won: 2 of 3, 2 needed`.
fn round_result(round: &Round) -> String {
    let result = match round.won {
        Some(true) => "won",
        Some(false) => "not won",
        None => "",
    };
    match round.granted.zip(round.quorum) {
        Some((yes, (needed, all))) => format!("{result}: {yes} of {all}, {needed} needed"),
        None => result.to_owned(),
    }
}

fn vote_cell(group: &GroupChart, vote: &Vote) -> Value {
    let class = verdict(&vote.answer).css();
    let took = vote.took().map(|took| nanos(took) / 1000);
    json!([group.node(&vote.voter), class, describe::answer(&vote.answer), took])
}
