//! Lays out a graph in columns, so that nearly all arrows point right (Sugiyama and others,
//! *Methods for visual understanding of hierarchical system structures*).

use std::fmt::Write as _;

use crate::OrderBy;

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
    pub(super) end: (f64, f64),
    pub(super) label: (f64, f64),
}

impl Arrow {
    pub(super) fn new(from: usize, to: usize, label_width: f64) -> Arrow {
        Arrow { from, to, label_width, ..Arrow::default() }
    }
}

impl Layout {
    /// Lays out boxes of the given widths. Arrows refer to them by index.
    pub(super) fn of(boxes: &[f64], mut arrows: Vec<Arrow>) -> Layout {
        let place = |width: &f64| Place { width: *width, height: BOX_HEIGHT, ..Place::default() };
        let mut places: Vec<Place> = boxes.iter().map(place).collect();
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

    /// Orders each column by the mean height of its predecessors, and assigns coordinates.
    fn arrange(&mut self) {
        let last = self.places.iter().map(|place| place.column).max().unwrap_or_default();
        let mut x = MARGIN;
        let mut columns: Vec<Vec<usize>> = Vec::new();
        for column in 0..=last {
            let mut in_column: Vec<usize> =
                (0..self.places.len()).filter(|at| self.places[*at].column == column).collect();
            let middle = |at: &usize| self.places[*at].y + self.places[*at].height / 2.0;
            let mean_source_y = |at: &usize| {
                let sources = &self.places[*at].sources;
                sources.iter().map(middle).sum::<f64>() / sources.len().max(1) as f64
            };
            in_column.order_by(|one, other| mean_source_y(one).total_cmp(&mean_source_y(other)));

            // Leave room on the left for the curves and labels of incoming arrows.
            let incoming =
                self.arrows.iter().filter(|arrow| self.places[arrow.to].column == column);
            let label_width = incoming.map(|arrow| arrow.label_width).fold(0.0, f64::max);
            x += if label_width > 0.0 { label_width + CURVE_WIDTH } else { 0.0 };
            let column_width =
                in_column.iter().map(|at| self.places[*at].width).fold(0.0, f64::max);
            let mut y = MARGIN;
            for at in &in_column {
                let place = &mut self.places[*at];
                (place.x, place.y, place.width) = (x, y, column_width);
                y += place.height + GAP;
            }
            x += column_width;
            self.height = self.height.max(y);
            columns.push(in_column);
        }
        self.width = x + MARGIN;

        // Centre each column vertically.
        for column in columns {
            let end = column.last().map_or(0.0, |at| self.places[*at].y + self.places[*at].height);
            let shift = (self.height - GAP - end) / 2.0;
            column.iter().for_each(|at| self.places[*at].y += shift);
        }
    }

    /// Sets each arrow's path, end and label position. Arrows enter a box in the vertical order of
    /// their sources, so that they do not cross.
    fn route(&mut self) {
        let middle = |place: &Place| place.y + place.height / 2.0;
        for to in 0..self.places.len() {
            let mut incoming: Vec<usize> =
                (0..self.arrows.len()).filter(|at| self.arrows[*at].to == to).collect();
            let source_y = |at: &usize| {
                let arrow = &self.arrows[*at];
                middle(&self.places[arrow.passages.last().copied().unwrap_or(arrow.from)])
            };
            incoming.order_by(|one, other| source_y(one).total_cmp(&source_y(other)));
            let place = self.places[to].clone();
            let top = middle(&place) - PORT_HEIGHT * incoming.len() as f64 / 2.0;
            for (port, at) in incoming.into_iter().enumerate() {
                let y = top + PORT_HEIGHT * (port as f64 + 1.0) - 5.0;
                let path = self.path(&self.arrows[at], (place.x, y));
                let arrow = &mut self.arrows[at];
                (arrow.path, arrow.end) = (path, (place.x, y));
                arrow.label = (place.x - arrow.label_width + 2.0, y - 5.0);
            }
        }
        self.height +=
            if self.arrows.iter().any(|arrow| arrow.is_back) { PORT_HEIGHT } else { 0.0 };
    }

    /// Returns the SVG path of an arrow whose tip is at `(x, y)`.
    fn path(&self, arrow: &Arrow, (x, y): (f64, f64)) -> String {
        let (from, start) = (&self.places[arrow.from], x - arrow.label_width);
        if arrow.is_back {
            let (exit_x, below) = (from.x + from.width - 12.0, self.height);
            let bottom = from.y + from.height;
            let (left, end) = (start - 8.0, x - 8.0);
            return format!("M{exit_x:.1} {bottom:.1}V{below:.1}H{left:.1}V{y:.1}H{end:.1}");
        }

        let mut at = (from.x + from.width, from.y + from.height / 2.0);
        let mut path = format!("M{:.1} {:.1}", at.0, at.1);
        // Curves to `(x, y)`, and continues horizontally to `end_x`.
        let mut curve_to = |(x, y): (f64, f64), end_x: f64| {
            let (half, from) = ((x - at.0) / 2.0, at.1);
            let (left, right) = (at.0 + half, x - half);
            let _ = write!(path, "C{left:.1} {from:.1} {right:.1} {y:.1} {x:.1} {y:.1}H{end_x:.1}");
            at = (end_x, y);
        };
        for passage in &arrow.passages {
            let Place { x, y, width, height, .. } = &self.places[*passage];
            curve_to((*x, y + height / 2.0), x + width);
        }
        curve_to((start, y), x - 8.0);
        path
    }
}

/// Marks the back edges of a depth-first search.
fn mark_back_edges(count: usize, arrows: &mut [Arrow]) {
    // A box's state is `None` before its visit, `Some(true)` during it, and then `Some(false)`.
    fn visit(at: usize, arrows: &mut [Arrow], state: &mut [Option<bool>]) {
        state[at] = Some(true);
        for number in 0..arrows.len() {
            let (from, to) = (arrows[number].from, arrows[number].to);
            if from == at {
                match state[to] {
                    Some(is_open) => arrows[number].is_back = is_open,
                    None => visit(to, arrows, state),
                }
            }
        }
        state[at] = Some(false);
    }
    let mut state = vec![None; count];
    for at in 0..count {
        if state[at].is_none() {
            visit(at, arrows, &mut state);
        }
    }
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
