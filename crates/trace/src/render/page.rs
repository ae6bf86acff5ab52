//! Renders the HTML page: compact JSON data in a self-contained template.
//!
//! To keep the page small, only some elections of a long trace are detailed with their rounds,
//! messages and events.
//!
//! The script in page.html draws the page from `Data`. It reads arrays by position, so their order
//! is fixed where each is serialized.

mod detail;
mod encoding;
mod events;
mod links;
mod load;
mod rows;
mod task_lanes;
mod tasks;

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::group::GroupChart;
use super::marks::{Class, DETAILS, JOB, Lane, Mark, OUTAGES, ROLES, WORK};
use super::part::Part;
use super::picture::picture;
use super::svg::{MARKS, escape};
use crate::printable;
use crate::time::{Band, date};
use detail::Detail;
use encoding::{BandData, Texts, Viewport};
use events::{EventData, EventList, MessageData, event_list, message_list};
use tasks::TasksData;

const TEMPLATE: &str = include_str!("page.html");
const TASKS: &str = include_str!("page/tasks.js");

#[derive(Serialize)]
struct Data<'c> {
    groups: Vec<GroupData>,
    remarks: &'c [String],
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
    /// Each node's bands, by CSS class.
    lanes: Vec<BTreeMap<&'static str, Vec<BandData>>>,
    leaders: Vec<LeaderData>,
    outages: LaneData,
    work: LaneData,
    jobs: Vec<JobData>,
    has_work: bool,
    /// The end of the first start, which is no outage; otherwise 0.
    counted_from: u64,
    lost_runs: u64,
    /// The labels that give the length of each outage.
    figures: Vec<Value>,
    downtimes: Vec<Value>,
    /// Whether only the election of one term was asked for.
    is_one_term: bool,
    elections: Vec<Value>,
    /// The tasks of AI agents, if the trace has any.
    tasks: TasksData,
    messages: Vec<MessageData>,
    events: Vec<EventData>,
    texts: Vec<String>,
    files: Vec<String>,
}

/// The bands of each mark, in the order of the lane's table of marks.
type LaneData = Vec<Vec<BandData>>;

struct LeaderData {
    node: Option<usize>,
    term: u64,
    led: BandData,
}

struct JobData {
    name: String,
    lane: LaneData,
}

pub(super) fn page(groups: &[GroupChart], remarks: &[String]) -> String {
    let title = groups.first().map(title).unwrap_or_default();
    let data = data(groups, remarks);
    // A static image for viewers without scripts, such as mail previews.
    let still = picture(groups);

    fill_template(&[
        ("{{title}}", &escape(&title)),
        ("{{marks}}", MARKS),
        ("{{still}}", &still),
        ("{{data}}", &data),
        ("{{tasks}}", TASKS),
    ])
}

fn title(group: &GroupChart) -> String {
    let (_, end) = group.history.span();
    let first = date(group.shown.from);
    let last = date(end.0);
    let days = if first == last { first } else { format!("{first} to {last}") };
    format!("{}: elections of {days}", group.name)
}

fn data(groups: &[GroupChart], remarks: &[String]) -> String {
    let data = Data {
        groups: groups.iter().map(GroupData::of).collect(),
        remarks,
        marks: [&ROLES, &OUTAGES, &DETAILS, &WORK, &JOB],
    };

    // Keep the data from closing its script element.
    serde_json::to_string(&data).unwrap_or_default().replace('<', "\\u003c")
}

/// Replaces each placeholder with its text. `parts` is in the order of the template, which is
/// filled in one pass, so that inserted text is never taken for a placeholder.
fn fill_template(parts: &[(&str, &str)]) -> String {
    let mut page = String::new();
    let mut rest = TEMPLATE;
    for &(placeholder, text) in parts {
        let (before, after) = rest.split_once(placeholder).unwrap_or((rest, ""));
        page += before;
        page += text;
        rest = after;
    }
    page + rest
}

impl GroupData {
    fn of(group: &GroupChart) -> GroupData {
        let view = Viewport { shown: group.shown };
        let detail = Detail::of(group);

        let mut texts = Texts::default();
        let EventList { events, files } = event_list(group, &detail, view, &mut texts);
        let messages = message_list(group, &detail, view, &mut texts);
        let tasks = TasksData::of(group, view, &mut texts);

        GroupData {
            name: group.name.clone(),
            nodes: group.nodes.iter().map(ToString::to_string).collect(),
            start: group.shown.from / 1000,
            length: group.shown.len() / 1000,
            state: health_text(group),
            lanes: group.lanes.iter().map(|lane| member_lane(lane, &detail, view)).collect(),
            leaders: leaders(group, view),
            outages: lane_data(&group.outages, &OUTAGES, view),
            work: lane_data(&group.work, &WORK, view),
            jobs: job_lanes(group, view),
            has_work: group.has_work,
            counted_from: group.first_start_end.map_or(0, |end| view.at(end.0)),
            lost_runs: lost_runs(group),
            figures: figures(group, view),
            downtimes: group.downtimes.iter().map(|it| rows::downtime(group, it, view)).collect(),
            is_one_term: matches!(group.part, Part::Term(_)),
            elections: rows::elections(group, &detail, view),
            tasks,
            messages,
            events,
            texts: texts.all,
            files,
        }
    }
}

impl Serialize for LeaderData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.node, self.term, self.led.from, self.led.to).serialize(serializer)
    }
}

impl Serialize for JobData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.name, &self.lane).serialize(serializer)
    }
}

fn health_text(group: &GroupChart) -> String {
    if group.history.events.is_empty() {
        return "Agent traces without elections".to_owned();
    }
    printable(&group.history.health().to_string()).into_owned()
}

fn member_lane(
    lane: &Lane,
    detail: &Detail,
    view: Viewport,
) -> BTreeMap<&'static str, Vec<BandData>> {
    let mut data = BTreeMap::new();
    for (class, bands) in lane {
        // Disk writes and lease grants are too many to draw outside the detailed times.
        let bands = match class {
            Class::Write | Class::Promise => {
                view.bands(bands.iter().filter(|band| detail.covers(band.from)))
            }
            _ => view.bands(bands),
        };
        data.insert(class.css(), bands);
    }
    data
}

fn leaders(group: &GroupChart, view: Viewport) -> Vec<LeaderData> {
    let mut leaders = Vec::new();
    for era in group.history.eras() {
        let led = Band::new(era.since.0, era.led_until().0);
        if led.meets(group.shown) {
            let node = group.node(&era.leader);
            leaders.push(LeaderData { node, term: era.term, led: view.band(led) });
        }
    }
    leaders
}

fn lane_data(lane: &Lane, marks: &[Mark], view: Viewport) -> LaneData {
    marks.iter().map(|mark| view.bands(mark.bands(lane))).collect()
}

fn job_lanes(group: &GroupChart, view: Viewport) -> Vec<JobData> {
    let jobs = group.jobs.names.iter().zip(&group.jobs.lanes);
    jobs.map(|(name, lane)| JobData { name: name.to_string(), lane: lane_data(lane, &JOB, view) })
        .collect()
}

fn lost_runs(group: &GroupChart) -> u64 {
    // Runs that were missed before the first record are dated before it.
    let (first, _) = group.history.span();
    let shown = group.history.lost.iter().filter(|lost| group.shown.has(lost.at.max(first).0));
    shown.map(|lost| lost.count).fold(0, u64::saturating_add)
}

fn figures(group: &GroupChart, view: Viewport) -> Vec<Value> {
    let labels = group.outage_labels().into_iter();
    labels.map(|it| json!([view.at(it.time.from), view.at(it.time.to), it.text])).collect()
}
