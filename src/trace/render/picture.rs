//! The picture: all of the time on one axis, and below it each election under a magnifying glass.

use super::election::Election;
use super::lane::{DETAILS, Mark, OUTAGES, ROLES};
use super::message::messages;
use super::sketch::{Axis, Sketch, Taken, labels, width};
use super::{Story, words};
use crate::trace::time::Band;

const WIDTH: f64 = 900.0;
const LEFT: f64 = 84.0;
const RIGHT: f64 = 16.0;
/// The height of a lane with all details.
const LANE: f64 = 56.0;
const ROWS_MAX: usize = 12;
/// Of so many times without a leader the length may be written.
const NAMED_MAX: usize = 30;
/// How much is drawn of the way of a message that never arrives.
const STUB: f64 = 0.35;
/// More arrows than anybody can tell apart.
const ARROWS_MAX: usize = 600;

pub(super) fn picture(stories: &[Story]) -> String {
    let mut picture = Picture { sketch: Sketch::default(), y: 12.0 };
    for story in stories {
        picture.story(story);
    }
    picture.legend();
    let named = stories.first().map_or("", |story| &story.name);
    picture.sketch.svg(&format!("Elections of {named}"), WIDTH, picture.y, "")
}

struct Picture {
    sketch: Sketch,
    /// How far it is drawn.
    y: f64,
}

impl Picture {
    fn story(&mut self, story: &Story) {
        let (elections, rest) = story.first();
        if !matches!(&elections[..], [one] if one.time.widened() == story.shown) {
            self.heading(&format!("{} · {}", story.name, story.shown));
            self.overview(story);
        }
        for election in elections {
            self.heading(&words::title(election));
            self.remark(&words::summary(election));
            self.card(story, election);
            self.votes(story, election);
        }
        if rest > 0 {
            self.remark(&format!("And {rest} more elections: choose one by its term."));
        }
    }

    fn heading(&mut self, title: &str) {
        self.sketch.text("ink title", RIGHT, self.y + 14.0, WIDTH - 2.0 * RIGHT, title);
        self.y += 22.0;
    }

    fn remark(&mut self, text: &str) {
        self.sketch.text("soft", RIGHT, self.y + 11.0, WIDTH - 2.0 * RIGHT, text);
        self.y += 18.0;
    }

    /// The whole time on a linear axis, with the terms above it.
    fn overview(&mut self, story: &Story) {
        let axis = Axis { time: story.shown, left: LEFT, width: WIDTH - LEFT - RIGHT };
        let top = self.y + 14.0;
        for era in story.history.eras() {
            let (from, to) = (axis.x(era.since.0), axis.x(era.led_until().0));
            if to - from >= 1.0 {
                self.sketch.rect("term", (from, to - 0.5), top, 15.0);
            }
            if to - from > 24.0 {
                let text = format!("T{} {}", era.term, era.leader);
                self.sketch.text("ink", from + 4.0, top + 11.0, to - from - 6.0, &text);
            }
        }
        let bottom = self.lanes(story, &axis, top, top + 20.0, 18.0);
        self.axis(&axis, bottom, None);
    }

    /// The lanes from `first` on, each so high, before the time without a leader from `top` on.
    /// Gives back where they end. Low lanes have no room for details but pauses.
    fn lanes(&mut self, story: &Story, axis: &Axis, top: f64, first: f64, height: f64) -> f64 {
        let bottom = first + height * story.lanes.len() as f64;
        for (Mark(class, ..), bands) in OUTAGES.iter().zip(&story.outages) {
            for strip in axis.strips(&axis.mostly(bands)) {
                self.sketch.rect(class, strip, top, bottom - top);
            }
        }
        self.name_outages(story, axis, top - 3.0);
        let is_low = height < LANE;
        for (node, (lane, name)) in story.lanes.iter().zip(labels(&story.nodes)).enumerate() {
            let middle = first + height * (node as f64 + 0.5);
            self.sketch.text("ink end", LEFT - 8.0, middle + 4.0, LEFT - 12.0, &name);
            let details = DETAILS.iter().filter(|mark| !is_low || mark.0 == "pause");
            for (at, Mark(class, _, y, tall)) in ROLES.iter().chain(details).enumerate() {
                let (Some(bands), is_role) = (lane.get(class), at < ROLES.len()) else { continue };
                let scale = if is_low { 13.0 / tall.max(18.0) } else { 1.0 };
                let bands = if is_role { &axis.mostly(bands) } else { bands };
                for strip in axis.strips(bands) {
                    self.sketch.rect(class, strip, middle + y * scale, tall * scale);
                }
            }
        }
        bottom
    }

    /// The longest are named first.
    fn name_outages(&mut self, story: &Story, axis: &Axis, y: f64) {
        let outages = story.elections.iter().filter_map(|election| election.outage.as_ref());
        let mut outages: Vec<&(Band, String)> =
            outages.filter(|of| of.0.meets(axis.time)).collect();
        outages.sort_by_key(|(time, _)| std::cmp::Reverse(time.len()));
        let mut taken = Taken::default();
        for (time, text) in outages.into_iter().take(NAMED_MAX) {
            let x = (axis.x(time.from) + axis.x(time.to) - width(text)) / 2.0;
            let x = x.min(WIDTH - RIGHT - width(text));
            if taken.claim(x, y, text) {
                self.sketch.text("alarm", x, y, WIDTH, text);
            }
        }
    }

    fn axis(&mut self, axis: &Axis, y: f64, origin: Option<u64>) {
        self.sketch.line("line", (axis.left, y), (axis.left + axis.width, y));
        for (x, name) in axis.ticks(origin) {
            self.sketch.line("line", (x, y), (x, y + 4.0));
            let x = x.min(WIDTH - RIGHT - width(&name) / 2.0);
            self.sketch.text("soft middle", x, y + 15.0, 100.0, &name);
        }
        self.y = y + 28.0;
    }

    /// An election, magnified.
    fn card(&mut self, story: &Story, election: &Election) {
        let axis = Axis { time: election.time.widened(), left: LEFT, width: WIDTH - LEFT - RIGHT };
        let top = self.y + 14.0;
        let bottom = self.lanes(story, &axis, top, top, LANE);
        let middle = |node: usize| top + LANE * (node as f64 + 0.5);
        let mut notes = Vec::new();
        let shown = messages(story, election).into_iter().filter(|one| axis.time.has(one.sent));
        for message in shown.take(ARROWS_MAX) {
            let (x, y, to) = (axis.x(message.sent), middle(message.from), middle(message.to));
            let stub = (x + 8.0, y + STUB * (to - y));
            if let Some(arrived) = message.arrived {
                self.sketch.arrow(message.class, (x, y), (axis.x(arrived), to));
            } else {
                self.sketch.line("lost", (x, y), stub);
                self.sketch.verdict("lost", stub.0, stub.1);
            }
            if matches!(message.class, "yes" | "no") {
                self.sketch.verdict(message.class, x, y);
                notes.push((x + 8.0, y - 11.0, message.note));
            } else {
                notes.push((stub.0 + 8.0, stub.1 + 4.0, message.note));
            }
        }
        // Reasons are written where there is room; the table below has them all.
        let mut taken = Taken::default();
        for (x, y, note) in notes {
            if !note.is_empty() && x + width(&note) < WIDTH - RIGHT && taken.claim(x, y, &note) {
                self.sketch.text("ink halo", x, y, WIDTH, &note);
            }
        }
        self.axis(&axis, bottom, Some(election.time.from));
    }

    /// Each round with the answer of each voter.
    fn votes(&mut self, story: &Story, election: &Election) {
        const ROUND: f64 = 170.0;
        let rows = election.rows();
        let column = (WIDTH - 2.0 * RIGHT - ROUND) / story.nodes.len().max(1) as f64;
        let x = |node| story.node(node).map(|node| RIGHT + ROUND + column * node as f64);
        for name in story.nodes.iter().filter(|_| !rows.is_empty()) {
            self.sketch.text("soft", x(name).unwrap_or(0.0), self.y + 10.0, column - 6.0, name);
        }
        self.y += 16.0;
        for (round, times) in rows.iter().take(ROWS_MAX) {
            let y = self.y + 13.0;
            self.sketch.line("line", (RIGHT, self.y), (WIDTH - RIGHT, self.y));
            self.sketch.text("ink", RIGHT, y, ROUND - 4.0, &words::round(round, *times));
            if let Some(x) = x(&round.candidate) {
                self.sketch.text("soft", x, y, column - 6.0, "asks");
            }
            for (x, vote) in round.votes.iter().filter_map(|vote| Some((x(&vote.voter)?, vote))) {
                let (class, text) = words::answer(&vote.answer);
                self.sketch.verdict(class, x + 4.0, y - 4.0);
                self.sketch.text("ink", x + 14.0, y, column - 20.0, &text);
            }
            self.y += 18.0;
        }
        let rest: usize = rows.iter().skip(ROWS_MAX).map(|(_, times)| times).sum();
        if rest > 0 {
            self.remark(&format!("and {rest} more rounds"));
        }
        self.y += 18.0;
    }

    /// The marks that are drawn.
    fn legend(&mut self) {
        let mut x = RIGHT;
        for Mark(class, name, _, height) in [&ROLES[..], &OUTAGES, &DETAILS].concat() {
            let height = height.min(18.0) * 0.75;
            if !self.sketch.0.contains(&format!("class=\"{class}\"")) {
                continue;
            }
            if x + 18.0 + width(name) > WIDTH - RIGHT {
                (x, self.y) = (RIGHT, self.y + 18.0);
            }
            self.sketch.rect(class, (x, x + 14.0), self.y + 7.0 - height / 2.0, height);
            self.sketch.text("soft", x + 18.0, self.y + 11.0, 200.0, name);
            x += 18.0 + width(name) + 10.0;
        }
        self.y += 26.0;
    }
}
