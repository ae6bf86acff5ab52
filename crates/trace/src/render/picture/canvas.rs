//! The surface of the SVG image, which is filled from the top down.

use std::collections::BTreeSet;

use crate::render::axis::{Axis, Tick};
use crate::render::marks::{Class, DETAILS, JOB, Mark, OUTAGES, ROLES, WORK};
use crate::render::svg::{Point, Strip, Svg, width};
use crate::time::Band;

pub(super) const WIDTH: f64 = 900.0;
pub(super) const MARGIN: f64 = 16.0;
pub(super) const RIGHT_EDGE: f64 = WIDTH - MARGIN;
pub(super) const CONTENT_WIDTH: f64 = WIDTH - 2.0 * MARGIN;
pub(super) const LINE_HEIGHT: f64 = 18.0;
/// Lanes begin here. Their names stand to the left.
const LANES_LEFT: f64 = 84.0;

pub(super) struct Canvas {
    pub(super) svg: Svg,
    /// The top of the free space.
    pub(super) y: f64,
    /// The kinds of band that have been drawn, and so need an entry in the legend.
    drawn: BTreeSet<Class>,
}

/// Returns the axis on which lanes show `time`.
pub(super) fn lane_axis(time: Band) -> Axis {
    Axis { time, left: LANES_LEFT, width: RIGHT_EDGE - LANES_LEFT }
}

impl Canvas {
    pub(super) fn new() -> Canvas {
        Canvas { svg: Svg::default(), y: 12.0, drawn: BTreeSet::new() }
    }

    pub(super) fn heading(&mut self, title: &str) {
        self.svg.title(MARGIN, self.y + 14.0, CONTENT_WIDTH, title);
        self.y += 22.0;
    }

    pub(super) fn remark(&mut self, text: &str) {
        self.svg.text("soft", MARGIN, self.y + 11.0, CONTENT_WIDTH, text);
        self.y += LINE_HEIGHT;
    }

    pub(super) fn lane_name(&mut self, class: &str, middle: f64, name: &str) {
        self.svg.text(class, LANES_LEFT - 8.0, middle + 4.0, LANES_LEFT - 12.0, name);
    }

    /// Draws `strips` as `mark`, in the lane whose middle is at y = `middle`.
    pub(super) fn bands(&mut self, mark: Mark, middle: f64, strips: Vec<Strip>) {
        if !strips.is_empty() {
            self.drawn.insert(mark.class);
        }
        for strip in strips {
            self.svg.rect(mark.class.css(), strip, middle + mark.top, mark.height);
        }
    }

    /// Draws a time axis at `y`, and continues below it.
    pub(super) fn axis(&mut self, axis: &Axis, y: f64, origin: Option<u64>) {
        self.svg.line("line", Point { x: axis.left, y }, Point { x: axis.left + axis.width, y });
        for Tick { x, label } in axis.ticks(origin) {
            self.svg.line("line", Point { x, y }, Point { x, y: y + 4.0 });
            let label_x = x.min(RIGHT_EDGE - width(&label) / 2.0);
            self.svg.text("soft middle", label_x, y + 15.0, 100.0, &label);
        }
        self.y = y + 28.0;
    }

    /// Explains each kind of band that has been drawn.
    pub(super) fn legend(&mut self) {
        const SAMPLE_WIDTH: f64 = 14.0;
        const TEXT_INDENT: f64 = 18.0;

        let mut x = MARGIN;
        for mark in [&ROLES[..], &OUTAGES, &DETAILS, &WORK, &JOB].concat() {
            // Several tables have the same class. Its first mark stands for all.
            if !self.drawn.remove(&mark.class) {
                continue;
            }
            if x + TEXT_INDENT + width(mark.legend) > RIGHT_EDGE {
                x = MARGIN;
                self.y += LINE_HEIGHT;
            }

            let sample = Strip { left: x, right: x + SAMPLE_WIDTH };
            let height = mark.height.min(LINE_HEIGHT) * 0.75;
            self.svg.rect(mark.class.css(), sample, self.y + 7.0 - height / 2.0, height);
            self.svg.text("soft", x + TEXT_INDENT, self.y + 11.0, 200.0, mark.legend);
            x += TEXT_INDENT + width(mark.legend) + 10.0;
        }
        self.y += 26.0;
    }

    pub(super) fn finish(self, name: &str) -> String {
        self.svg.document(name, WIDTH, self.y, "")
    }
}
