//! Draws the overview of a group's whole time, and lists its worst times without work.

use super::canvas::{Canvas, LINE_HEIGHT, MARGIN, RIGHT_EDGE, lane_axis};
use super::lanes::{COMPACT_HEIGHT, Lanes, Size};
use crate::explain::Moment;
use crate::render::axis::Axis;
use crate::render::describe;
use crate::render::group::GroupChart;
use crate::render::marks::JOB;
use crate::render::svg::{Strip, labels};

/// Draws a bar for each leadership, above compact lanes for the work, the members and the jobs.
pub(super) fn draw_timeline(canvas: &mut Canvas, group: &GroupChart) {
    let axis = lane_axis(group.shown);
    let top = canvas.y + 14.0;
    draw_leaderships(canvas, group, &axis, top);

    let lanes = Lanes { axis, top, work_top: top + 20.0, size: Size::Compact };
    let jobs_top = lanes.draw(canvas, group);
    let bottom = draw_jobs(canvas, group, &axis, jobs_top);
    canvas.axis(&axis, bottom, None);

    if let count @ 1.. = group.jobs.left_out {
        canvas.remark(&format!("And {count} more jobs: `hustings stats` lists all."));
    }
}

/// Lists the worst times without work, each with its start, length and description.
pub(super) fn list_downtimes(canvas: &mut Canvas, group: &GroupChart) {
    // Leave room for dates.
    let (first, last) = group.history.span();
    let length_x = if first.date() == last.date() { 104.0 } else { 184.0 };
    let text_x = length_x + 256.0;

    let downtimes = group.worst_downtimes();
    for downtime in downtimes.listed {
        let y = canvas.y + 11.0;
        let at = group.time_text(Moment(downtime.time.from));
        let what = describe::downtime(group, downtime);
        canvas.svg.text("soft", MARGIN, y, length_x - MARGIN, &at);
        canvas.svg.text("alarm", length_x, y, text_x - length_x, &downtime.label());
        canvas.svg.text("ink", text_x, y, RIGHT_EDGE - text_x, &what);
        canvas.y += LINE_HEIGHT;
    }

    if let count @ 1.. = downtimes.left_out {
        canvas.remark(&format!("And {count} shorter times without work."));
    }
    canvas.y += 12.0;
}

fn draw_leaderships(canvas: &mut Canvas, group: &GroupChart, axis: &Axis, top: f64) {
    const LABELLED_WIDTH_MIN: f64 = 24.0;

    for era in group.history.eras() {
        let left = axis.x(era.since.0);
        let right = axis.x(era.led_until().0);
        let width = right - left;

        // Half a pixel parts each bar from the next.
        if width >= 1.0 {
            canvas.svg.rect("term", Strip { left, right: right - 0.5 }, top, 15.0);
        }
        if width > LABELLED_WIDTH_MIN {
            let text = format!("T{} {}", era.term, era.leader);
            canvas.svg.text("ink", left + 4.0, top + 11.0, width - 6.0, &text);
        }
    }
}

/// Draws a lane for each job from `top` down, and returns the bottom.
fn draw_jobs(canvas: &mut Canvas, group: &GroupChart, axis: &Axis, mut top: f64) -> f64 {
    for (lane, name) in group.jobs.lanes.iter().zip(labels(&group.jobs.names)) {
        let middle = top + COMPACT_HEIGHT / 2.0;
        canvas.lane_name("soft end", middle, &name);
        for mark in JOB {
            canvas.bands(mark, middle, axis.strips(mark.bands(lane)));
        }
        top += COMPACT_HEIGHT;
    }
    top
}
