//! Draws the lanes that the overview and the cards share: the work, and each member.

use super::canvas::{Canvas, MARGIN, RIGHT_EDGE, WIDTH};
use crate::render::axis::Axis;
use crate::render::group::{GroupChart, OutageLabel};
use crate::render::marks::{Class, DETAILS, Lane, Mark, OUTAGES, ROLES, WORK};
use crate::render::svg::{LabelSpace, labels, width};

/// The height of the work's lane, of a job's, and of a member's in the overview.
pub(super) const COMPACT_HEIGHT: f64 = 18.0;
const FULL_HEIGHT: f64 = 56.0;
const OUTAGE_LABELS_MAX: usize = 30;

/// The position of one block of lanes.
pub(super) struct Lanes {
    pub(super) axis: Axis,
    /// The shading of outages starts here, and their labels stand above.
    pub(super) top: f64,
    /// The top of the work's lane. The members follow below it.
    pub(super) work_top: f64,
    pub(super) size: Size,
}

/// The size of a member's lane.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Size {
    /// It shows only roles and pauses.
    Compact,
    Full,
}

impl Lanes {
    /// Draws the lanes, and returns their bottom.
    pub(super) fn draw(&self, canvas: &mut Canvas, group: &GroupChart) -> f64 {
        let bottom = self.members_top() + self.size.height() * group.lanes.len() as f64;
        for mark in OUTAGES {
            let shading = Mark { top: 0.0, height: bottom - self.top, ..mark };
            canvas.bands(shading, self.top, self.axis.dominant_strips(mark.bands(&group.outages)));
        }
        self.label_outages(canvas, group);
        self.draw_work(canvas, &group.work);

        for (node, (lane, name)) in group.lanes.iter().zip(labels(&group.nodes)).enumerate() {
            canvas.lane_name("ink end", self.middle(node), &name);
            self.draw_member(canvas, lane, self.middle(node));
        }
        bottom
    }

    /// Returns the y of the middle of a member's lane.
    pub(super) fn middle(&self, node: usize) -> f64 {
        self.members_top() + self.size.height() * (node as f64 + 0.5)
    }

    fn members_top(&self) -> f64 {
        self.work_top + COMPACT_HEIGHT
    }

    /// Labels outages with their lengths, the longest first, where there is room.
    fn label_outages(&self, canvas: &mut Canvas, group: &GroupChart) {
        let axis = &self.axis;
        let y = self.top - 5.0;
        let labels = group.outage_labels();
        let visible = labels.iter().filter(|label| label.time.meets(axis.time));

        let mut space = LabelSpace::default();
        for OutageLabel { time, text } in visible.take(OUTAGE_LABELS_MAX) {
            let centred = (axis.x(time.from) + axis.x(time.to) - width(text)) / 2.0;
            let x = centred.min(RIGHT_EDGE - width(text)).max(MARGIN);
            if !space.claim(x, y, text) {
                continue;
            }

            // A line under the label shows the time that it measures.
            canvas.svg.text("alarm", x, y, WIDTH, text);
            for strip in axis.strips(&[*time]) {
                canvas.svg.rect("extent", strip, y + 3.0, 1.5);
            }
        }
    }

    fn draw_work(&self, canvas: &mut Canvas, lane: &Lane) {
        let middle = self.work_top + COMPACT_HEIGHT / 2.0;
        canvas.lane_name("ink end", middle, "work");
        for mark in WORK {
            // A failure has no length, so it would never dominate a pixel.
            let strips = match mark.class {
                Class::Failure => self.axis.strips(mark.bands(lane)),
                _ => self.axis.dominant_strips(mark.bands(lane)),
            };
            canvas.bands(mark, middle, strips);
        }
    }

    fn draw_member(&self, canvas: &mut Canvas, lane: &Lane, middle: f64) {
        for role in ROLES {
            canvas.bands(self.size.fit(role), middle, self.axis.dominant_strips(role.bands(lane)));
        }
        for detail in DETAILS {
            if self.size == Size::Full || detail.class == Class::Pause {
                canvas.bands(self.size.fit(detail), middle, self.axis.strips(detail.bands(lane)));
            }
        }
    }
}

impl Size {
    fn height(self) -> f64 {
        match self {
            Size::Compact => COMPACT_HEIGHT,
            Size::Full => FULL_HEIGHT,
        }
    }

    /// A compact lane shrinks the leader's mark from 18 pixels to 13, and the other roles in
    /// proportion. A pause is thicker than 18, and also shrinks to 13.
    fn fit(self, mark: Mark) -> Mark {
        if self == Size::Full {
            return mark;
        }
        let scale = 13.0 / mark.height.max(18.0);
        Mark { top: mark.top * scale, height: mark.height * scale, ..mark }
    }
}
