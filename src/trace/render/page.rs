//! The page: its data as compact JSON, in a template that needs nothing else.

use std::collections::HashMap;

use serde::Serialize;

use super::campaign::Vote;
use super::election::{Answer, Election, Phase, Row};
use super::group::Event;
use super::lane::Lane;
use super::leadership::Leadership;
use super::message::{Message, messages};
use super::moment::{Band, date};
use super::picture::{MARKS, picture};
use super::sketch::escape;
use super::{Chart, Story, words};
use crate::trace::{Fact, Role};
use tasks::TasksData;

mod tasks;

const TEMPLATE: &str = include_str!("page.html");
const TASKS: &str = include_str!("page/tasks.js");
/// So many events are listed one by one. Of a longer trace, only those of the elections that matter
/// most: a page must open at once.
const EVENTS_MAX: usize = 60_000;

pub(super) fn page(chart: &Chart) -> String {
    let groups: Vec<GroupData> = chart.stories.iter().map(GroupData::of).collect();
    let data = serde_json::to_string(&Data { groups, remarks: &chart.remarks }).unwrap_or_default();
    let title = chart.stories.first().map_or(String::new(), |story| {
        format!("{}: elections of {}", story.group.name, date(story.shown.from))
    });
    // Nothing in the data can end the element that it stands in.
    let data = data.replace('<', "\\u003c");
    // Where scripts may not run, as in many previews of mail.
    let still = picture(&chart.stories);
    let parts = [
        ("{{title}}", escape(&title)),
        ("{{marks}}", MARKS.to_owned()),
        ("{{still}}", still),
        ("{{data}}", data),
        ("{{tasks}}", TASKS.to_owned()),
    ];
    let (mut page, mut rest) = (String::new(), TEMPLATE);
    for (place, text) in parts {
        let (before, after) = rest.split_once(place).unwrap_or((rest, ""));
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
}

/// Times are microseconds since `start`; nodes, files and texts are numbers.
#[derive(Serialize)]
struct GroupData {
    name: String,
    nodes: Vec<String>,
    /// In microseconds since 1970.
    start: u64,
    length: u64,
    lanes: Vec<LaneData>,
    /// Node, term, from, to.
    leaders: Vec<(usize, u64, u64, u64)>,
    leaderless: Vec<(u64, u64)>,
    elections: Vec<ElectionData>,
    tasks: TasksData,
    messages: Vec<MessageData>,
    /// Time, node, text, file, line, trace.
    events: Vec<(u64, usize, usize, usize, u64, Option<String>)>,
    texts: Vec<String>,
    files: Vec<String>,
}

/// As the script numbers them. `None` where nothing shows that a node lives.
const ROLES: [Option<Role>; 6] = [
    None,
    Some(Role::Stopped),
    Some(Role::Follower),
    Some(Role::PreCandidate),
    Some(Role::Candidate),
    Some(Role::Leader),
];

#[derive(Serialize)]
struct LaneData {
    /// Each role from a moment on, as its place in [`ROLES`].
    roles: Vec<(u64, usize)>,
    work: Vec<(u64, u64)>,
    leases: Vec<(u64, u64)>,
    promises: Vec<(u64, u64)>,
    writes: Vec<(u64, u64)>,
    failed: Vec<(u64, u64)>,
    pauses: Vec<(u64, u64)>,
}

#[derive(Serialize)]
struct ElectionData {
    term: u64,
    from: u64,
    to: u64,
    /// Numbers of texts.
    headline: usize,
    summary: usize,
    /// `2 of 3 needed`
    needed: String,
    won: bool,
    /// How long nobody led.
    leaderless: Option<u64>,
    phases: Vec<(&'static str, u64, u64)>,
    rounds: Vec<RoundData>,
    /// Whether its events and messages are in the page.
    whole: bool,
}

/// From, to, sent, arrived, kind, note.
type MessageData = (usize, usize, u64, Option<u64>, &'static str, String);

/// Candidate, ballot, term, times, result, and each answer.
type RoundData = (usize, &'static str, u64, usize, &'static str, Vec<VoteData>);

/// Voter, class, answer, and how long it took.
type VoteData = (usize, &'static str, String, Option<u64>);

/// Counts from the beginning of what is shown.
#[derive(Clone, Copy)]
struct Since(Band);

impl Since {
    fn at(self, at: u64) -> u64 {
        at.clamp(self.0.from, self.0.to).saturating_sub(self.0.from) / 1000
    }

    fn bands(self, bands: impl Iterator<Item = Band>) -> Vec<(u64, u64)> {
        let shown = bands.filter(|band| band.meets(self.0));
        shown.map(|band| (self.at(band.from), self.at(band.to))).collect()
    }
}

/// Texts that come again and again, each once.
#[derive(Default)]
struct Texts {
    numbers: HashMap<String, usize>,
    all: Vec<String>,
}

impl Texts {
    fn number(&mut self, text: String) -> usize {
        *self.numbers.entry(text).or_insert_with_key(|text| {
            self.all.push(text.clone());
            self.all.len() - 1
        })
    }
}

impl GroupData {
    fn of(story: &Story) -> GroupData {
        let (since, mut texts) = (Since(story.shown), Texts::default());
        let is_long = story.group.events.len() > EVENTS_MAX;
        let whole = whole(story);
        let is_whole = |at: u64| {
            let next = story.elections.partition_point(|election| election.time.widened().to < at);
            let mut near = story.elections[next..].iter().zip(&whole[next..]).take(4);
            near.any(|(election, whole)| *whole && election.time.widened().has(at))
        };
        let lane = |(node, lane)| {
            let leases = story.leaderships.iter().filter(|led| led.node == node);
            LaneData::of(lane, leases, since, &|band| !is_long || is_whole(band.from))
        };
        let leader =
            |led: &Leadership| (led.node, led.term, since.at(led.time.from), since.at(led.time.to));
        let election = |(election, whole): (&Election, &bool)| {
            ElectionData::of(story, election, *whole, since, &mut texts)
        };
        let led = story.leaderships.iter().filter(|led| led.time.meets(story.shown));
        let messages = messages(story).into_iter().filter(|message| is_whole(message.sent));
        let mut data = GroupData {
            name: story.group.name.clone(),
            nodes: story.group.nodes.iter().map(ToString::to_string).collect(),
            start: story.shown.from / 1000,
            length: story.shown.len() / 1000,
            lanes: story.lanes.iter().enumerate().map(lane).collect(),
            leaders: led.map(leader).collect(),
            leaderless: since.bands(story.leaderless.iter().copied()),
            elections: story.elections.iter().zip(&whole).map(election).collect(),
            tasks: TasksData::of(story, since, &mut texts),
            messages: messages.map(|message| told(message, since)).collect(),
            events: Vec::new(),
            texts: Vec::new(),
            files: Vec::new(),
        };
        data.list(story, since, &mut texts, |event| {
            !is_long || is_whole(event.at) || is_rare(&event.record.fact)
        });
        data.texts = texts.all;
        data
    }

    fn list(
        &mut self,
        story: &Story,
        since: Since,
        texts: &mut Texts,
        is_listed: impl Fn(&Event) -> bool,
    ) {
        let mut files = Texts::default();
        let shown = story.group.events.iter().filter(|event| story.shown.has(event.at));
        for event in shown.filter(|event| is_listed(event)).take(2 * EVENTS_MAX) {
            let Event { at, node, record } = event;
            let text = texts.number(record.fact.told(record.term));
            let file = files.number(record.source.file.to_string());
            let trace = record.source.span.map(|(trace, _)| format!("{trace:032x}"));
            self.events.push((since.at(*at), *node, text, file, record.source.line, trace));
        }
        self.files = without_folder(&files.all);
    }
}

/// Paths without what all of them begin with: nobody else has those folders.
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

/// What is listed also outside of elections, however long the trace is.
fn is_rare(fact: &Fact) -> bool {
    matches!(
        fact,
        Fact::Started { .. }
            | Fact::Stopped { .. }
            | Fact::Paused { .. }
            | Fact::Alarm { .. }
            | Fact::PersistStalled { .. }
            | Fact::LeadershipEnded { .. }
    )
}

/// Which elections are shown with all of their events: if not all, then first those that took longest.
fn whole(story: &Story) -> Vec<bool> {
    let events = &story.group.events;
    let count = |election: &Election| {
        let time = election.time.widened();
        let before = |at: u64| events.partition_point(|event| event.at < at);
        before(time.to) - before(time.from)
    };
    let mut order: Vec<(usize, &Election)> = story.elections.iter().enumerate().collect();
    order.sort_by_key(|(_, election)| std::cmp::Reverse(election.leaderless()));
    let (mut whole, mut listed) = (vec![false; order.len()], 0);
    for (at, election) in order {
        listed += count(election);
        whole[at] = listed <= EVENTS_MAX;
    }
    whole
}

fn told(message: Message, since: Since) -> MessageData {
    let Message { from, to, sent, arrived, kind, note } = message;
    (from, to, since.at(sent), arrived.map(|at| since.at(at)), kind.class(), note)
}

impl LaneData {
    fn of<'l>(
        lane: &Lane,
        led: impl Iterator<Item = &'l Leadership>,
        since: Since,
        is_shown: &dyn Fn(&Band) -> bool,
    ) -> LaneData {
        let role = |role| ROLES.iter().position(|known| *known == role).unwrap_or_default();
        // The one that was in force at the beginning, and those that follow.
        let first = lane.roles.partition_point(|(at, _)| *at <= since.0.from).saturating_sub(1);
        let roles = lane.roles.iter().skip(first).take_while(|(at, _)| *at <= since.0.to);
        let writes = |failed: bool| {
            let writes = lane.writes.iter().filter(move |(_, is)| *is == failed);
            since.bands(writes.map(|(band, _)| *band).filter(|band| failed || is_shown(band)))
        };
        LaneData {
            roles: roles.map(|(at, is)| (since.at(*at), role(*is))).collect(),
            work: since.bands(lane.work.iter().copied()),
            leases: since.bands(led.filter_map(|led| led.exclusive)),
            promises: since.bands(lane.promises.iter().copied().filter(is_shown)),
            writes: writes(false),
            failed: writes(true),
            pauses: since.bands(lane.pauses.iter().copied()),
        }
    }
}

impl ElectionData {
    fn of(
        story: &Story,
        election: &Election,
        whole: bool,
        since: Since,
        texts: &mut Texts,
    ) -> ElectionData {
        let rows = if whole { election.rows() } else { Vec::new() };
        let told = rows.iter().find(|row| row.round.quorum > 0);
        let needed = told.map(|row| format!("{} of {} needed", row.round.quorum, row.round.voters));
        // These may begin before what is shown.
        let phase =
            |phase: &Phase| (phase.name, since.at(phase.time.from), phase.time.len() / 1000);
        ElectionData {
            term: election.term,
            from: since.at(election.time.from),
            to: since.at(election.time.to),
            headline: texts.number(words::headline(story, election)),
            summary: texts.number(words::summary(story, election)),
            needed: needed.unwrap_or_default(),
            won: election.won.is_some(),
            leaderless: election.leaderless().map(|gap| gap / 1000),
            phases: election.phases.iter().map(phase).collect(),
            rounds: rows.iter().map(round).collect(),
            whole,
        }
    }
}

fn round(row: &Row<'_>) -> RoundData {
    let round = row.round;
    let result = match round.won {
        Some(true) => "won",
        Some(false) => "not won",
        None => "",
    };
    let votes = round.votes.iter().map(vote).collect();
    (round.candidate, words::ballot(round.ballot), round.term, row.times, result, votes)
}

fn vote(vote: &Vote) -> VoteData {
    let class = match vote.answer() {
        Answer::Granted => "yes",
        Answer::Refused(_) => "no",
        Answer::Late | Answer::Silent(_) => "lost",
    };
    let back = vote.returned.or(vote.failed.as_ref().map(|(at, _)| *at));
    let took = vote.asked.zip(back).map(|(asked, back)| back.saturating_sub(asked) / 1000);
    (vote.voter, class, words::answer(vote.answer(), vote.voted_for.as_ref()), took)
}
