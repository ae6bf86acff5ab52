//! Lays out a graph in columns, so that nearly all arrows point right (Sugiyama and others,
//! *Methods for visual understanding of hierarchical system structures*).

use std::fmt::Write as _;

use crate::OrderBy;
use crate::render::svg::Point;

const MARGIN: f64 = 20.0;
const GAP: f64 = 22.0;
const CURVE_WIDTH: f64 = 90.0;
/// The height of an incoming arrow with its label.
const PORT_HEIGHT: f64 = 21.0;
const BOX_HEIGHT: f64 = 42.0;
const PASSAGE_HEIGHT: f64 = 12.0;

pub(super) struct Layout {
    pub(super) places: Vec<Place>,
    pub(super) arrows: Vec<Arrow>,
    pub(super) width: f64,
    pub(super) height: f64,
}

/// A node's box, or a *passage*: the space for an arrow that crosses a column (a dummy vertex).
#[derive(Debug, Default, Clone)]
pub(super) struct Place {
    pub(super) x: f64,
    pub(super) y: f64,
    pub(super) width: f64,
    pub(super) height: f64,
    column: usize,
    /// The indexes of the places from which forward arrows lead here.
    sources: Vec<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Arrow {
    from: usize,
    to: usize,
    label_width: f64,
    /// Whether the arrow closes a cycle. It is then routed below the graph.
    is_back: bool,
    /// The passages that the arrow runs through, as indexes into `Layout::places`.
    passages: Vec<usize>,
    pub(super) path: String,
    pub(super) end: Point,
    pub(super) label: Point,
}

/// The state of a box in a depth-first search.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Visit {
    Pending,
    InProgress,
    Done,
}

impl Place {
    /// Returns the y of its middle.
    pub(super) fn middle(&self) -> f64 {
        self.y + self.height / 2.0
    }

    fn bottom(&self) -> f64 {
        self.y + self.height
    }

    fn right(&self) -> f64 {
        self.x + self.width
    }
}

impl Arrow {
    pub(super) fn new(from: usize, to: usize, label_width: f64) -> Arrow {
        Arrow { from, to, label_width, ..Arrow::default() }
    }
}

impl Layout {
    /// Lays out boxes of the given widths. Arrows refer to them by index.
    pub(super) fn of(boxes: &[f64], mut arrows: Vec<Arrow>) -> Layout {
        let mut places: Vec<Place> =
            boxes.iter().map(|&width| Place { width, ..Place::default() }).collect();
        mark_back_edges(places.len(), &mut arrows);
        set_columns(&mut places, &arrows);

        // Reserve a passage in each column that an arrow crosses.
        for arrow in arrows.iter_mut().filter(|arrow| !arrow.is_back) {
            let mut last = arrow.from;
            for column in places[arrow.from].column + 1..places[arrow.to].column {
                let sources = vec![last];
                last = places.len();
                places.push(Place { column, sources, height: PASSAGE_HEIGHT, ..Place::default() });
                arrow.passages.push(last);
            }
            places[arrow.to].sources.push(last);
        }

        // Make each box tall enough for its incoming arrows.
        for (at, place) in places.iter_mut().enumerate().take(boxes.len()) {
            let ports = arrows.iter().filter(|arrow| arrow.to == at).count();
            place.height = BOX_HEIGHT.max(PORT_HEIGHT * ports as f64 + 8.0);
        }

        let mut layout = Layout { places, arrows, width: 0.0, height: 0.0 };
        layout.arrange();
        layout.route();
        layout.places.truncate(boxes.len());
        layout
    }

    /// Assigns coordinates, column by column from the left.
    fn arrange(&mut self) {
        let last = self.places.iter().map(|place| place.column).max().unwrap_or_default();
        let mut x = MARGIN;
        let mut columns = Vec::new();
        for column in 0..=last {
            let stack = self.ordered_column(column);
            x += self.room_for_arrows(column);
            x += self.stack_at(x, &stack);
            columns.push(stack);
        }
        self.width = x + MARGIN;

        // Centre each column vertically.
        for stack in columns {
            let bottom = stack.last().map_or(0.0, |at| self.places[*at].bottom());
            let shift = (self.height - GAP - bottom) / 2.0;
            for at in stack {
                self.places[at].y += shift;
            }
        }
    }

    /// Returns the places of a column, ordered by the mean height of their predecessors.
    fn ordered_column(&self, column: usize) -> Vec<usize> {
        let mut stack: Vec<usize> =
            (0..self.places.len()).filter(|at| self.places[*at].column == column).collect();
        stack
            .order_by(|one, other| self.mean_source_y(*one).total_cmp(&self.mean_source_y(*other)));
        stack
    }

    fn mean_source_y(&self, place: usize) -> f64 {
        let sources = &self.places[place].sources;
        let sum: f64 = sources.iter().map(|source| self.places[*source].middle()).sum();
        sum / sources.len().max(1) as f64
    }

    /// Returns the width that the curves and labels of a column's incoming arrows need.
    fn room_for_arrows(&self, column: usize) -> f64 {
        let incoming = self.arrows.iter().filter(|arrow| self.places[arrow.to].column == column);
        let label_width = incoming.map(|arrow| arrow.label_width).fold(0.0, f64::max);
        if label_width > 0.0 { label_width + CURVE_WIDTH } else { 0.0 }
    }

    /// Puts the places below each other at `x`, each as wide as the widest, and returns that width.
    fn stack_at(&mut self, x: f64, stack: &[usize]) -> f64 {
        let width = stack.iter().map(|at| self.places[*at].width).fold(0.0, f64::max);
        let mut y = MARGIN;
        for at in stack {
            let place = &mut self.places[*at];
            place.x = x;
            place.y = y;
            place.width = width;
            y += place.height + GAP;
        }
        self.height = self.height.max(y);
        width
    }

    /// Sets each arrow's path, end and label position.
    fn route(&mut self) {
        for to in 0..self.places.len() {
            let incoming = self.ordered_arrows(to);
            let x = self.places[to].x;
            let top = self.places[to].middle() - PORT_HEIGHT * incoming.len() as f64 / 2.0;
            for (port, at) in incoming.into_iter().enumerate() {
                let end = Point { x, y: top + PORT_HEIGHT * (port as f64 + 1.0) - 5.0 };
                let path = self.path(&self.arrows[at], end);

                let arrow = &mut self.arrows[at];
                arrow.path = path;
                arrow.end = end;
                arrow.label = Point { x: x - arrow.label_width + 2.0, y: end.y - 5.0 };
            }
        }

        if self.arrows.iter().any(|arrow| arrow.is_back) {
            self.height += PORT_HEIGHT;
        }
    }

    /// Returns the arrows into a box in the vertical order of their sources, so that they do not
    /// cross.
    fn ordered_arrows(&self, to: usize) -> Vec<usize> {
        let mut incoming: Vec<usize> =
            (0..self.arrows.len()).filter(|at| self.arrows[*at].to == to).collect();
        incoming.order_by(|one, other| self.source_y(*one).total_cmp(&self.source_y(*other)));
        incoming
    }

    /// Returns the height at which an arrow leaves the last place before its target.
    fn source_y(&self, arrow: usize) -> f64 {
        let arrow = &self.arrows[arrow];
        self.places[arrow.passages.last().copied().unwrap_or(arrow.from)].middle()
    }

    /// Returns the SVG path of an arrow whose tip is at `tip`. It ends by running under its label.
    fn path(&self, arrow: &Arrow, tip: Point) -> String {
        let from = &self.places[arrow.from];
        let label_start = Point { x: tip.x - arrow.label_width, y: tip.y };
        let end_x = tip.x - 8.0;

        if arrow.is_back {
            let exit = Point { x: from.right() - 12.0, y: from.bottom() };
            let below = self.height;
            let left = label_start.x - 8.0;
            return format!("M{exit}V{below:.1}H{left:.1}V{:.1}H{end_x:.1}", tip.y);
        }

        let mut pen = Point { x: from.right(), y: from.middle() };
        let mut path = format!("M{pen}");
        for passage in arrow.passages.iter().map(|at| &self.places[*at]) {
            let entry = Point { x: passage.x, y: passage.middle() };
            pen = add_curve(&mut path, pen, entry, passage.right());
        }
        add_curve(&mut path, pen, label_start, end_x);
        path
    }
}

/// Curves from `from` to `to`, continues horizontally to `end_x`, and returns that end.
fn add_curve(path: &mut String, from: Point, to: Point, end_x: f64) -> Point {
    let half = (to.x - from.x) / 2.0;
    let first_control = Point { x: from.x + half, y: from.y };
    let second_control = Point { x: to.x - half, y: to.y };
    let _ = write!(path, "C{first_control} {second_control} {to}H{end_x:.1}");
    Point { x: end_x, y: to.y }
}

/// Marks the back edges of a depth-first search.
fn mark_back_edges(count: usize, arrows: &mut [Arrow]) {
    let mut visits = vec![Visit::Pending; count];
    for at in 0..count {
        if visits[at] == Visit::Pending {
            visit(at, arrows, &mut visits);
        }
    }
}

fn visit(at: usize, arrows: &mut [Arrow], visits: &mut [Visit]) {
    visits[at] = Visit::InProgress;
    for number in 0..arrows.len() {
        if arrows[number].from != at {
            continue;
        }
        let to = arrows[number].to;
        match visits[to] {
            Visit::Pending => visit(to, arrows, visits),
            Visit::InProgress => arrows[number].is_back = true,
            Visit::Done => {}
        }
    }
    visits[at] = Visit::Done;
}

/// Moves each box to the right of all boxes with a forward arrow to it.
fn set_columns(places: &mut [Place], arrows: &[Arrow]) {
    for _ in 0..places.len() {
        for arrow in arrows.iter().filter(|arrow| !arrow.is_back) {
            let least = places[arrow.from].column + 1;
            places[arrow.to].column = places[arrow.to].column.max(least);
        }
    }
}
