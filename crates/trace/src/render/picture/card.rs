//! Draws the card of one election: its messages as arrows between lanes, and a table of its votes.

use super::canvas::{CONTENT_WIDTH, Canvas, LINE_HEIGHT, MARGIN, RIGHT_EDGE, WIDTH, lane_axis};
use super::lanes::{Lanes, Size};
use crate::render::describe;
use crate::render::election::{Election, Row};
use crate::render::group::GroupChart;
use crate::render::message::{Message, MessageKind, messages, verdict};
use crate::render::svg::{LabelSpace, Point, Svg, Verdict, width};

const ARROWS_MAX: usize = 600;
/// The fraction of its arrow that is drawn for a lost message.
const STUB: f64 = 0.35;
const ROWS_MAX: usize = 12;
/// The width of the table's first column.
const TITLE_WIDTH: f64 = 170.0;

/// The text beside an arrow.
struct Note {
    at: Point,
    text: String,
}

/// The table of votes, with a row per round and a column per node.
struct Table<'g> {
    group: &'g GroupChart,
    column_width: f64,
}

pub(super) fn draw_timeline(canvas: &mut Canvas, group: &GroupChart, election: &Election) {
    let axis = lane_axis(election.time.widened());
    let top = canvas.y + 14.0;
    let lanes = Lanes { axis, top, work_top: top, size: Size::Full };
    let bottom = lanes.draw(canvas, group);

    let mut notes = Vec::new();
    let visible = messages(group, election).into_iter().filter(|one| axis.time.has(one.sent));
    for message in visible.take(ARROWS_MAX) {
        notes.push(draw_message(&mut canvas.svg, &lanes, message));
    }

    // Reasons are written where there is room; the table below has them all.
    let mut space = LabelSpace::default();
    for Note { at, text } in notes {
        let fits = at.x + width(&text) < RIGHT_EDGE;
        if !text.is_empty() && fits && space.claim(at.x, at.y, &text) {
            canvas.svg.text("ink halo", at.x, at.y, WIDTH, &text);
        }
    }
    canvas.axis(&axis, bottom, Some(election.time.from));
}

pub(super) fn list_votes(canvas: &mut Canvas, group: &GroupChart, election: &Election) {
    let column_width = (CONTENT_WIDTH - TITLE_WIDTH) / group.nodes.len().max(1) as f64;
    let table = Table { group, column_width };
    let rows = election.rows();

    if !rows.is_empty() {
        table.draw_head(canvas);
    }
    canvas.y += 16.0;

    for row in rows.iter().take(ROWS_MAX) {
        table.draw_row(canvas, row);
        canvas.y += LINE_HEIGHT;
    }

    let rest: usize = rows.iter().skip(ROWS_MAX).map(|row| row.times).sum();
    if rest > 0 {
        canvas.remark(&format!("and {rest} more rounds"));
    }
    canvas.y += LINE_HEIGHT;
}

/// Draws an arrow, and returns its note. Notes are drawn last, so that no arrow covers one.
fn draw_message(svg: &mut Svg, lanes: &Lanes, message: Message) -> Note {
    let start = Point { x: lanes.axis.x(message.sent), y: lanes.middle(message.from) };
    let end_y = lanes.middle(message.to);
    let stub = Point { x: start.x + 8.0, y: start.y + STUB * (end_y - start.y) };

    if let Some(arrived) = message.arrived {
        svg.arrow(message.kind.css(), start, Point { x: lanes.axis.x(arrived), y: end_y });
    } else {
        svg.line(Verdict::Lost.css(), start, stub);
        svg.verdict(Verdict::Lost, stub);
    }

    if let MessageKind::VoteResponse(verdict) = message.kind {
        svg.verdict(verdict, start);
        Note { at: Point { x: start.x + 8.0, y: start.y - 11.0 }, text: message.note }
    } else {
        Note { at: Point { x: stub.x + 8.0, y: stub.y + 4.0 }, text: message.note }
    }
}

impl Table<'_> {
    fn draw_head(&self, canvas: &mut Canvas) {
        for (node, name) in self.group.nodes.iter().enumerate() {
            canvas.svg.text("soft", self.x(node), canvas.y + 10.0, self.column_width - 6.0, name);
        }
    }

    fn draw_row(&self, canvas: &mut Canvas, row: &Row<'_>) {
        let top = canvas.y;
        let y = top + 13.0;
        let svg = &mut canvas.svg;
        svg.line("line", Point { x: MARGIN, y: top }, Point { x: RIGHT_EDGE, y: top });
        svg.text("ink", MARGIN, y, TITLE_WIDTH - 4.0, &describe::row(row));

        if let Some(candidate) = self.group.node(&row.round.candidate) {
            svg.text("soft", self.x(candidate), y, self.column_width - 6.0, "asks");
        }
        for vote in &row.round.votes {
            let Some(voter) = self.group.node(&vote.voter) else { continue };
            let x = self.x(voter);
            svg.verdict(verdict(&vote.answer), Point { x: x + 4.0, y: y - 4.0 });
            svg.text("ink", x + 14.0, y, self.column_width - 20.0, &describe::answer(&vote.answer));
        }
    }

    /// Returns the left of a node's column.
    fn x(&self, node: usize) -> f64 {
        MARGIN + TITLE_WIDTH + self.column_width * node as f64
    }
}
