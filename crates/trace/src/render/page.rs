//! Renders the HTML page: compact JSON data in a self-contained template.
//!
//! To keep the page small, only some elections of a long trace are detailed with their rounds,
//! messages and events.
//!
//! The script in page.html draws the page from `Data`, and reads its tuples by position.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use serde::Serialize;
use serde_json::{Value, json};

use super::downtime::Downtime;
use super::election::Election;
use super::job_lanes::JOB;
use super::lane::{DETAILS, Mark, OUTAGES, ROLES, WORK};
use super::message::{Message, messages};
use super::picture::picture;
use super::review::review_lines;
use super::svg::{MARKS, escape};
use super::{Chart, GroupChart, Part, describe};
use crate::explain::{Event, Moment, Reviewer, Round, Vote, phases};
use crate::time::{Band, date, joined, nanos};
use crate::{Fact, OrderBy, printable};
use tasks::TasksData;

mod tasks;

const TEMPLATE: &str = include_str!("page.html");
const TASKS: &str = include_str!("page/tasks.js");
/// The most events listed, so that the page opens quickly. Major elections take priority.
const EVENTS_MAX: usize = 40_000;
/// The most incidents that are diagnosed: the newest, and then the longest.
const REVIEWS_MAX: usize = 50;

pub(super) fn page(chart: &Chart) -> String {
    let groups: Vec<GroupData> = chart.groups.iter().map(GroupData::of).collect();
    let data =
        Data { groups, remarks: &chart.remarks, marks: [&ROLES, &OUTAGES, &DETAILS, &WORK, &JOB] };
    let data = serde_json::to_string(&data).unwrap_or_default();
    let title = chart.groups.first().map_or(String::new(), |group| {
        let (first, last) = (date(group.shown.from), date(group.history.span().1.0));
        let days = if first == last { first } else { format!("{first} to {last}") };
        format!("{}: elections of {days}", group.name)
    });
    // Keep the data from closing its script element.
    let data = data.replace('<', "\\u003c");
    // A static image for viewers without scripts, such as mail previews.
    let still = picture(&chart.groups);
    let parts = [
        ("{{title}}", escape(&title)),
        ("{{marks}}", MARKS.to_owned()),
        ("{{still}}", still),
        ("{{data}}", data),
        ("{{tasks}}", TASKS.to_owned()),
    ];

    // Fill the placeholders in one pass, so that inserted text is never taken for a placeholder.
    let (mut page, mut rest) = (String::new(), TEMPLATE);
    for (placeholder, text) in parts {
        let (before, after) = rest.split_once(placeholder).unwrap_or((rest, ""));
        page += before;
        page += &text;
        rest = after;
    }
    page + rest
}

#[derive(Serialize)]
struct Data<'c> {
    groups: Vec<GroupData>,
    remarks: &'c [String],
    /// The kinds of band, from lane.rs.
    marks: [&'c [Mark]; 5],
}

/// Times are microseconds since `start`; nodes, files and texts are indexes.
#[derive(Serialize)]
struct GroupData {
    name: String,
    nodes: Vec<String>,
    /// In microseconds since 1970.
    start: u64,
    length: u64,
    /// The group's health, in words.
    state: String,
    /// Each node's bands (from, to), by CSS class.
    lanes: Vec<BTreeMap<&'static str, Vec<(u64, u64)>>>,
    /// Node, term, from, to.
    leaders: Vec<(Option<usize>, u64, u64, u64)>,
    /// The leaderless intervals, and the unobserved ones.
    outages: [Vec<(u64, u64)>; 2],
    /// In the order of [`WORK`].
    work: [Vec<(u64, u64)>; 6],
    jobs: Vec<JobData>,
    has_work: bool,
    /// The end of the first start, which is no outage; otherwise 0.
    counted_from: u64,
    lost_runs: u64,
    /// The labels that give the length of each outage: from, to, text.
    figures: Vec<(u64, u64, String)>,
    downtimes: Vec<Value>,
    /// Whether only the election of one term was asked for.
    is_one_term: bool,
    elections: Vec<Value>,
    /// The tasks of AI agents, if the trace has any.
    tasks: TasksData,
    messages: Vec<MessageData>,
    /// Time, node, text, file, line, trace.
    events: Vec<(u64, usize, usize, usize, u64, Option<String>)>,
    texts: Vec<String>,
    files: Vec<String>,
}

/// A job's name, and its bands in the order of [`JOB`].
type JobData = (String, [Vec<(u64, u64)>; 7]);

/// Sender, receiver, time sent, time of arrival, CSS class, and the index of the note in `texts`.
type MessageData = (usize, usize, u64, Option<u64>, &'static str, usize);

/// The visible time range. Converts times to microseconds from its start.
#[derive(Clone, Copy)]
struct Viewport(Band);

impl Viewport {
    fn at(self, at: u64) -> u64 {
        at.clamp(self.0.from, self.0.to).saturating_sub(self.0.from) / 1000
    }

    fn bands<'b>(self, bands: impl Iterator<Item = &'b Band>) -> Vec<(u64, u64)> {
        let shown = bands.filter(|band| band.meets(self.0));
        shown.map(|band| (self.at(band.from), self.at(band.to))).collect()
    }
}

/// A string table, so that a repeated text is stored once.
#[derive(Default)]
struct Texts {
    numbers: HashMap<String, usize>,
    all: Vec<String>,
}

impl Texts {
    /// Returns the index of `text`, adding it if it is new.
    fn number(&mut self, text: String) -> usize {
        *self.numbers.entry(text).or_insert_with_key(|text| {
            self.all.push(printable(text).into_owned());
            self.all.len() - 1
        })
    }
}

impl GroupData {
    fn of(group: &GroupChart) -> GroupData {
        let view = Viewport(group.shown);
        let (mut texts, mut files) = (Texts::default(), Texts::default());

        // List every election, and add details and a review to those selected for them.
        let (mut elections, mut arrows, mut detailed_times) = (Vec::new(), Vec::new(), Vec::new());
        let reviewer = Reviewer::new(&group.history);
        for (election, (is_detailed, is_reviewed)) in group.elections.iter().zip(selection(group)) {
            let mut data = election_row(group, election, view);
            if is_detailed {
                // A row is a round, and how often it occurred in succession with the same answers.
                data["rounds"] =
                    election.rows().iter().map(|row| round_row(group, row.0, row.1)).collect();
                arrows.extend(messages(group, election));
                detailed_times.push(election.time.widened());
            }
            if is_reviewed {
                data["review"] = election_review(&reviewer, election).into();
            }
            elections.push(data);
        }
        arrows.order_by_key(|message| message.sent);

        // If all events fit, the page has full detail throughout. Otherwise it has that only around
        // the detailed elections.
        let detailed_times = joined(detailed_times);
        let all_events_fit = group.events(group.shown).len() <= EVENTS_MAX;
        let has_detail_at = |at: u64| {
            let next = detailed_times.get(detailed_times.partition_point(|time| time.to < at));
            all_events_fit || next.is_some_and(|time| time.has(at))
        };
        let bands = |(class, all): (&&'static str, &Vec<Band>)| {
            // Disk writes and lease grants are too many to draw outside the detailed times.
            let is_sparse = !matches!(*class, "write" | "promise");
            (*class, view.bands(all.iter().filter(|band| is_sparse || has_detail_at(band.from))))
        };

        // Build the event list. Rare events come on top of the budget for detailed elections, so
        // the hard limit is higher.
        let events = group.events(group.shown).iter().filter_map(|event| {
            let Event { at, record } = event;
            let is_listed = !is_noise(event) && (has_detail_at(at.0) || is_rare(&record.fact));
            let node = group.node(event.node()).filter(|_| is_listed)?;
            let text = texts.number(record.fact.told(record.term));
            let file = files.number(record.source.file.to_string());
            let trace = record.source.known_span().map(|(trace, _)| format!("{trace:032x}"));
            Some((view.at(at.0), node, text, file, record.source.line, trace))
        });
        let events = events.take(2 * EVENTS_MAX).collect();

        // Convert messages and leaderships to the tuples that the script reads.
        let arrow = |Message { from, to, sent, arrived, class, note }| {
            (from, to, view.at(sent), arrived.map(|at| view.at(at)), class, texts.number(note))
        };
        let leaders = group.history.eras().iter().filter_map(|era| {
            let led = Band::new(era.since.0, era.led_until().0);
            let (from, to) = (view.at(led.from), view.at(led.to));
            led.meets(group.shown).then(|| (group.node(&era.leader), era.term, from, to))
        });

        GroupData {
            name: group.name.clone(),
            nodes: group.nodes.iter().map(ToString::to_string).collect(),
            start: group.shown.from / 1000,
            length: group.shown.len() / 1000,
            state: health_text(group),
            lanes: group.lanes.iter().map(|lane| lane.iter().map(bands).collect()).collect(),
            leaders: leaders.collect(),
            outages: group.outages.each_ref().map(|bands| view.bands(bands.iter())),
            work: group.work.each_ref().map(|bands| view.bands(bands.iter())),
            jobs: job_lanes(group, view),
            has_work: group.has_work,
            counted_from: group.first_start_end.map_or(0, |end| view.at(end.0)),
            lost_runs: lost_runs(group),
            figures: figures(group, view),
            downtimes: group
                .downtimes
                .iter()
                .map(|one| listed_downtime(group, one, view))
                .collect(),
            is_one_term: matches!(group.part, Part::Term(_)),
            elections,
            messages: arrows.into_iter().map(arrow).collect(),
            tasks: TasksData::of(group, view, &mut texts),
            events,
            texts: texts.all,
            files: without_folder(&files.all),
        }
    }
}

fn health_text(group: &GroupChart) -> String {
    if group.history.events.is_empty() {
        return "Agent traces without elections".to_owned();
    }
    printable(&group.history.health().to_string()).into_owned()
}

fn lost_runs(group: &GroupChart) -> u64 {
    // Runs that were missed before the first record are dated before it.
    let first = group.history.span().0;
    let shown = group.history.lost.iter().filter(|lost| group.shown.has(lost.at.max(first).0));
    shown.map(|lost| lost.count).fold(0, u64::saturating_add)
}

fn job_lanes(group: &GroupChart, view: Viewport) -> Vec<JobData> {
    let lanes = group.jobs.lanes.iter().map(|lane| lane.each_ref().map(|it| view.bands(it.iter())));
    group.jobs.names.iter().map(ToString::to_string).zip(lanes).collect()
}

fn figures(group: &GroupChart, view: Viewport) -> Vec<(u64, u64, String)> {
    let figures = group.outage_labels().into_iter();
    figures.map(|(time, text)| (view.at(time.from), view.at(time.to), text)).collect()
}

/// Strips the directory that all paths share.
fn without_folder(files: &[String]) -> Vec<String> {
    let folder = |path: &str| path.rfind(['/', '\\']).map_or(0, |at| at + 1);
    let Some(first) = files.first() else { return Vec::new() };
    let mut common = &first[..folder(first)];
    for file in files {
        while !file.starts_with(common) {
            common = &common[..folder(&common[..common.len() - 1])];
        }
    }
    files.iter().map(|file| file[common.len()..].to_owned()).collect()
}

/// Whether a fact is listed even outside elections in a long trace.
fn is_rare(fact: &Fact) -> bool {
    if let Fact::JobAttempt(attempt) = fact {
        return attempt.gave_up;
    }
    matches!(
        fact,
        Fact::Started { .. }
            | Fact::Stopped { .. }
            | Fact::Paused { .. }
            | Fact::Alarm { .. }
            | Fact::Condition(_)
            | Fact::PeerLost { .. }
            | Fact::PeerRegained { .. }
            | Fact::WorkDropped { .. }
            | Fact::HolderKilled { .. }
            | Fact::WorkOutcome { .. }
            | Fact::WorkStalled { .. }
            | Fact::JobOrdered { .. }
            | Fact::Handover { .. }
            | Fact::PersistStalled { .. }
            | Fact::LeadershipEnded { .. }
    )
}

/// Whether an event is a status report, or repeats a vote response.
fn is_noise(event: &Event) -> bool {
    let record = &event.record;
    match &record.fact {
        Fact::Alive(_) => true,
        Fact::VoteCounted { .. } => record.source.span.is_some() && record.sequence.is_some(),
        _ => false,
    }
}

/// Returns `(is_detailed, is_reviewed)` for each election. The newest has priority, and then those
/// with the longest outages.
fn selection(group: &GroupChart) -> Vec<(bool, bool)> {
    let mut order: Vec<(usize, &Election)> = group.elections.iter().enumerate().collect();
    let (mut selected, mut event_count) = (vec![(false, false); order.len()], 0);
    order.order_by_key(|(at, election)| {
        // A downtime has its own row in the list unless a single election accounts for it. The
        // elections within one, as in a run of failures, must not crowd out the other rows.
        let is_nested =
            downtime_index(group, election).is_some_and(|at| group.downtimes[at].has_own_row);
        let leaderless = election.outage.as_ref().map(|(time, _)| time.len());
        Reverse((at + 1 == selected.len(), !is_nested, leaderless))
    });

    // Spend the budget of events in that order.
    for (rank, (at, election)) in order.into_iter().enumerate() {
        let events = group.events(election.time.widened()).len();
        let fits = event_count + events <= EVENTS_MAX;
        event_count += if fits { events } else { 0 };
        selected[at] = (fits, rank < REVIEWS_MAX);
    }
    selected
}

/// Returns an election's entry in the page's list, without rounds or review.
fn election_row(group: &GroupChart, election: &Election, view: Viewport) -> Value {
    let incident = election.incident.as_ref();
    let phases = incident.map(|incident| phases(&group.history, incident)).unwrap_or_default();
    let phases: Vec<_> = phases.iter().map(|(name, took)| (name, nanos(*took) / 1000)).collect();
    let began = election.won.as_ref().map(|era| era.since).or(incident.map(|one| one.from));
    let outage = election.outage.as_ref();
    json!({
        "term": election.term(),
        "at": began.unwrap_or(Moment(election.time.from)).shown(group.history.span().1),
        "from": view.at(election.time.from),
        "to": view.at(election.time.to),
        "headline": describe::headline(election),
        "summary": describe::summary(election),
        "first": election.won.is_some() && election.previous.is_none(),
        "open": election.is_open(),
        // It may begin before what is shown.
        "outage": outage.map(|(of, text)| (view.at(of.from), view.at(of.to), of.len() / 1000, text)),
        "downtime": downtime_index(group, election),
        "phases": phases,
    })
}

fn downtime_index(group: &GroupChart, election: &Election) -> Option<usize> {
    let from = election.downtime?.from;
    group.downtimes.binary_search_by_key(&from, |downtime| downtime.time.from).ok()
}

/// Returns a downtime's length, and its entry in the list. It has no entry if a single election
/// accounts for it: that election's entry is listed instead.
fn listed_downtime(group: &GroupChart, downtime: &Downtime, view: Viewport) -> Value {
    let mut data = json!({
        "figure": downtime.figure,
        "lasted": nanos(downtime.lasted) / 1000,
        "open": downtime.is_open,
    });
    if !downtime.has_own_row {
        return data;
    }

    let is_routine = downtime.review.as_ref().is_none_or(|review| review.is_routine);
    data["row"] = json!({
        "term": null,
        "at": Moment(downtime.time.from).shown(group.history.span().1),
        "from": view.at(downtime.time.from),
        "to": view.at(downtime.time.to),
        "headline": printable(&describe::downtime_headline(downtime)),
        "summary": describe::downtime_summary(downtime),
        "first": downtime.is_first && is_routine,
        "phases": [],
    });
    if downtime.is_diagnosed {
        let lines = downtime.review.as_ref().and_then(|review| review.lines.clone());
        data["row"]["review"] = lines.into();
    }
    data
}

fn election_review(reviewer: &Reviewer<'_>, election: &Election) -> Option<Value> {
    let review = reviewer.at(election.incident.as_ref()?.from);
    review_lines(&review, review.duration()?)
}

/// Returns a round's title, candidate, result and votes (voter, class, answer, duration).
fn round_row(group: &GroupChart, round: &Round, times: usize) -> Value {
    let vote = |vote: &Vote| {
        let (class, text) = describe::answer(&vote.answer);
        (group.node(&vote.voter), class, text, vote.took().map(|took| nanos(took) / 1000))
    };
    let result = round.won.map_or("", |won| if won { "won" } else { "not won" });
    let counted = round.granted.zip(round.quorum);
    let counted = counted.map(|(yes, (needed, all))| format!(": {yes} of {all}, {needed} needed"));
    let result = result.to_owned() + &counted.unwrap_or_default();
    let votes: Vec<_> = round.votes.iter().map(vote).collect();
    json!([describe::round(round, times), group.node(&round.candidate), result, votes])
}
