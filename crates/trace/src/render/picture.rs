//! Renders the SVG image: an overview of the whole time, and a card with the details of each
//! election. Sizes are pixels.

use super::election::Election;
use super::job_lanes::JOB;
use super::lane::{DETAILS, Mark, OUTAGES, ROLES, WORK};
use super::message::messages;
use super::svg::{Axis, LabelSpace, Svg, labels, width};
use super::{GroupChart, describe};
use crate::explain::Moment;

const WIDTH: f64 = 900.0;
const LEFT: f64 = 84.0;
const RIGHT: f64 = 16.0;
const LANE: f64 = 56.0;
const WORK_LANE: f64 = 18.0;
const ROWS_MAX: usize = 12;
const OUTAGE_LABELS_MAX: usize = 30;
/// The fraction of its arrow that is drawn for a lost message.
const STUB: f64 = 0.35;
const ARROWS_MAX: usize = 600;

pub(super) fn picture(groups: &[GroupChart]) -> String {
    let mut picture = Picture { svg: Svg::default(), y: 12.0 };
    for group in groups {
        picture.group(group);
    }
    picture.legend();
    let named = groups.first().map_or("", |group| &group.name);
    picture.svg.svg(&format!("Elections of {named}"), WIDTH, picture.y, "")
}

struct Picture {
    svg: Svg,
    /// The top of the free space. Drawing proceeds downwards.
    y: f64,
}

impl Picture {
    fn group(&mut self, group: &GroupChart) {
        let (elections, without_card) = group.first_elections();

        // An overview adds nothing if one election's card covers the same time.
        if !matches!(&elections[..], [one] if one.time.widened() == group.shown) {
            self.heading(&format!("{} · {}", group.name, group.shown));
            self.overview(group);
            self.downtimes(group);
        }
        for election in elections {
            self.heading(&describe::title(election));
            self.remark(&describe::summary(election));
            self.card(group, election);
            self.votes(group, election);
        }
        if without_card > 0 {
            self.remark(&format!("And {without_card} more elections: choose one by its term."));
        }
    }

    fn heading(&mut self, title: &str) {
        self.svg.text("ink title", RIGHT, self.y + 14.0, WIDTH - 2.0 * RIGHT, title);
        self.y += 22.0;
    }

    fn remark(&mut self, text: &str) {
        self.svg.text("soft", RIGHT, self.y + 11.0, WIDTH - 2.0 * RIGHT, text);
        self.y += 18.0;
    }

    /// Draws the whole time: a bar for each leadership (*era*), above a compact lane per member.
    fn overview(&mut self, group: &GroupChart) {
        let axis = Axis { time: group.shown, left: LEFT, width: WIDTH - LEFT - RIGHT };
        let top = self.y + 14.0;
        for era in group.history.eras() {
            let (from, to) = (axis.x(era.since.0), axis.x(era.led_until().0));
            if to - from >= 1.0 {
                self.svg.rect("term", (from, to - 0.5), top, 15.0);
            }
            if to - from > 24.0 {
                let text = format!("T{} {}", era.term, era.leader);
                self.svg.text("ink", from + 4.0, top + 11.0, to - from - 6.0, &text);
            }
        }
        let first_lane_top = top + 20.0 + WORK_LANE;
        let bottom = self.lanes(group, &axis, top, first_lane_top, 18.0);
        let bottom = self.jobs(group, &axis, bottom);
        self.axis(&axis, bottom, None);
        if let count @ 1.. = group.jobs.left_out {
            self.remark(&format!("And {count} more jobs: `hustings stats` lists all."));
        }
    }

    /// Draws a lane for each job from `top` down, and returns the bottom.
    fn jobs(&mut self, group: &GroupChart, axis: &Axis, mut top: f64) -> f64 {
        for (lane, name) in group.jobs.lanes.iter().zip(labels(&group.jobs.names)) {
            let middle = top + WORK_LANE / 2.0;
            self.svg.text("soft end", LEFT - 8.0, middle + 4.0, LEFT - 12.0, &name);
            for (Mark(class, _, y, height), bands) in JOB.iter().zip(lane) {
                for strip in axis.strips(bands) {
                    self.svg.rect(class, strip, middle + y, *height);
                }
            }
            top += WORK_LANE;
        }
        top
    }

    /// Draws a lane of `height` for each member, starting at y = `first`, and returns the bottom.
    /// The shading of outages starts higher, at y = `top`. If `height` is less than `LANE`, the
    /// lanes are compact and show only roles and pauses.
    fn lanes(&mut self, group: &GroupChart, axis: &Axis, top: f64, first: f64, height: f64) -> f64 {
        let bottom = first + height * group.lanes.len() as f64;
        for (Mark(class, ..), bands) in OUTAGES.iter().zip(&group.outages) {
            for strip in axis.strips(&axis.downsample(bands)) {
                self.svg.rect(class, strip, top, bottom - top);
            }
        }
        self.label_outages(group, axis, top - 5.0);
        self.work_lane(group, axis, first - WORK_LANE / 2.0);

        let is_compact = height < LANE;
        for (node, (lane, name)) in group.lanes.iter().zip(labels(&group.nodes)).enumerate() {
            let middle = first + height * (node as f64 + 0.5);
            self.svg.text("ink end", LEFT - 8.0, middle + 4.0, LEFT - 12.0, &name);
            let details = DETAILS.iter().filter(|mark| !is_compact || mark.0 == "pause");
            for (at, Mark(class, _, y, thickness)) in ROLES.iter().chain(details).enumerate() {
                let Some(bands) = lane.get(class) else { continue };
                // A compact lane shrinks the leader's mark from 18 pixels to 13, and the other
                // roles in proportion. A pause is thicker than 18, and also shrinks to 13.
                let scale = if is_compact { 13.0 / thickness.max(18.0) } else { 1.0 };
                let is_role = at < ROLES.len();
                let bands = if is_role { &axis.downsample(bands) } else { bands };
                for strip in axis.strips(bands) {
                    self.svg.rect(class, strip, middle + y * scale, thickness * scale);
                }
            }
        }
        bottom
    }

    fn work_lane(&mut self, group: &GroupChart, axis: &Axis, middle: f64) {
        self.svg.text("ink end", LEFT - 8.0, middle + 4.0, LEFT - 12.0, "work");
        for (Mark(class, _, y, height), bands) in WORK.iter().zip(&group.work) {
            let bands = if *class == "failure" { bands } else { &axis.downsample(bands) };
            for strip in axis.strips(bands) {
                self.svg.rect(class, strip, middle + y, *height);
            }
        }
    }

    /// Lists the worst times without work, each with its start, length and description.
    fn downtimes(&mut self, group: &GroupChart) {
        let (downtimes, rest) = group.worst_downtimes();
        let (first, last) = group.history.span();

        // Leave room for dates.
        let length_x = if first.date() == last.date() { 104.0 } else { 184.0 };
        let text_x = length_x + 256.0;
        for downtime in downtimes {
            let y = self.y + 11.0;
            let what = describe::downtime(group, downtime);
            let at = Moment(downtime.time.from).shown(last);
            self.svg.text("soft", RIGHT, y, length_x - RIGHT, &at);
            self.svg.text("alarm", length_x, y, text_x - length_x, &downtime.label());
            self.svg.text("ink", text_x, y, WIDTH - RIGHT - text_x, &what);
            self.y += 18.0;
        }

        if rest > 0 {
            self.remark(&format!("And {rest} shorter times without work."));
        }
        self.y += 12.0;
    }

    /// Labels outages with their lengths, the longest first, where there is room.
    fn label_outages(&mut self, group: &GroupChart, axis: &Axis, y: f64) {
        let outages = group.outage_labels();
        let visible = outages.iter().filter(|(time, _)| time.meets(axis.time));
        let mut taken = LabelSpace::default();
        for (time, text) in visible.take(OUTAGE_LABELS_MAX) {
            let x = (axis.x(time.from) + axis.x(time.to) - width(text)) / 2.0;
            let x = x.min(WIDTH - RIGHT - width(text)).max(RIGHT);
            if taken.claim(x, y, text) {
                self.svg.text("alarm", x, y, WIDTH, text);
                for strip in axis.strips(&[*time]) {
                    self.svg.rect("extent", strip, y + 3.0, 1.5);
                }
            }
        }
    }

    fn axis(&mut self, axis: &Axis, y: f64, origin: Option<u64>) {
        self.svg.line("line", (axis.left, y), (axis.left + axis.width, y));
        for (x, name) in axis.ticks(origin) {
            self.svg.line("line", (x, y), (x, y + 4.0));
            let x = x.min(WIDTH - RIGHT - width(&name) / 2.0);
            self.svg.text("soft middle", x, y + 15.0, 100.0, &name);
        }
        self.y = y + 28.0;
    }

    /// Draws the lanes during one election, with its messages as arrows.
    fn card(&mut self, group: &GroupChart, election: &Election) {
        let axis = Axis { time: election.time.widened(), left: LEFT, width: WIDTH - LEFT - RIGHT };
        let top = self.y + 14.0;
        let bottom = self.lanes(group, &axis, top, top + WORK_LANE, LANE);
        let middle = |node: usize| top + WORK_LANE + LANE * (node as f64 + 0.5);

        let mut notes = Vec::new();
        let shown = messages(group, election).into_iter().filter(|one| axis.time.has(one.sent));
        for message in shown.take(ARROWS_MAX) {
            let (x, y, to) = (axis.x(message.sent), middle(message.from), middle(message.to));
            let stub = (x + 8.0, y + STUB * (to - y));
            if let Some(arrived) = message.arrived {
                self.svg.arrow(message.class, (x, y), (axis.x(arrived), to));
            } else {
                self.svg.line("lost", (x, y), stub);
                self.svg.verdict("lost", stub.0, stub.1);
            }
            if matches!(message.class, "yes" | "no") {
                self.svg.verdict(message.class, x, y);
                notes.push((x + 8.0, y - 11.0, message.note));
            } else {
                notes.push((stub.0 + 8.0, stub.1 + 4.0, message.note));
            }
        }

        // Reasons are written where there is room; the table below has them all.
        let mut taken = LabelSpace::default();
        for (x, y, note) in notes {
            if !note.is_empty() && x + width(&note) < WIDTH - RIGHT && taken.claim(x, y, &note) {
                self.svg.text("ink halo", x, y, WIDTH, &note);
            }
        }
        self.axis(&axis, bottom, Some(election.time.from));
    }

    /// Draws a table of votes, with a row per round and a column per node.
    fn votes(&mut self, group: &GroupChart, election: &Election) {
        const TITLE_WIDTH: f64 = 170.0;
        let rows = election.rows();
        let column = (WIDTH - 2.0 * RIGHT - TITLE_WIDTH) / group.nodes.len().max(1) as f64;
        let x = |node| group.node(node).map(|node| RIGHT + TITLE_WIDTH + column * node as f64);
        for name in group.nodes.iter().filter(|_| !rows.is_empty()) {
            self.svg.text("soft", x(name).unwrap_or(0.0), self.y + 10.0, column - 6.0, name);
        }
        self.y += 16.0;

        for (round, times) in rows.iter().take(ROWS_MAX) {
            let y = self.y + 13.0;
            self.svg.line("line", (RIGHT, self.y), (WIDTH - RIGHT, self.y));
            self.svg.text("ink", RIGHT, y, TITLE_WIDTH - 4.0, &describe::round(round, *times));
            if let Some(x) = x(&round.candidate) {
                self.svg.text("soft", x, y, column - 6.0, "asks");
            }
            for (x, vote) in round.votes.iter().filter_map(|vote| Some((x(&vote.voter)?, vote))) {
                let (class, text) = describe::answer(&vote.answer);
                self.svg.verdict(class, x + 4.0, y - 4.0);
                self.svg.text("ink", x + 14.0, y, column - 20.0, &text);
            }
            self.y += 18.0;
        }

        let rest: usize = rows.iter().skip(ROWS_MAX).map(|(_, times)| times).sum();
        if rest > 0 {
            self.remark(&format!("and {rest} more rounds"));
        }
        self.y += 18.0;
    }

    fn legend(&mut self) {
        let mut x = RIGHT;
        // These slices omit "work", "unobserved" and "failing", which `OUTAGES` and `DETAILS` have.
        let marks = [&ROLES[..], &OUTAGES, &DETAILS, &[WORK[1]], &WORK[4..], &JOB[3..]].concat();
        for Mark(class, name, _, height) in marks {
            let height = height.min(18.0) * 0.75;
            if !self.svg.0.contains(&format!("class=\"{class}\"")) {
                continue;
            }
            if x + 18.0 + width(name) > WIDTH - RIGHT {
                (x, self.y) = (RIGHT, self.y + 18.0);
            }
            self.svg.rect(class, (x, x + 14.0), self.y + 7.0 - height / 2.0, height);
            self.svg.text("soft", x + 18.0, self.y + 11.0, 200.0, name);
            x += 18.0 + width(name) + 10.0;
        }
        self.y += 26.0;
    }
}
