//! Renders the SVG image: an overview of the whole time, and a card with the details of each
//! election. Sizes are pixels.

mod canvas;
mod card;
mod lanes;
mod overview;

use super::describe;
use super::group::GroupChart;
use canvas::Canvas;

pub(super) fn picture(groups: &[GroupChart]) -> String {
    let mut canvas = Canvas::new();
    for group in groups {
        draw_group(&mut canvas, group);
    }
    canvas.legend();

    let name = groups.first().map_or("", |group| &group.name);
    canvas.finish(&format!("Elections of {name}"))
}

fn draw_group(canvas: &mut Canvas, group: &GroupChart) {
    let elections = group.first_elections();

    // An overview adds nothing if one election's card covers the same time.
    let has_overview = match elections.listed[..] {
        [only] => only.time.widened() != group.shown,
        _ => true,
    };
    if has_overview {
        canvas.heading(&format!("{} · {}", group.name, group.shown));
        overview::draw_timeline(canvas, group);
        overview::list_downtimes(canvas, group);
    }

    for election in elections.listed {
        canvas.heading(&describe::title(election));
        canvas.remark(&describe::summary(election));
        card::draw_timeline(canvas, group, election);
        card::list_votes(canvas, group, election);
    }
    if let count @ 1.. = elections.left_out {
        canvas.remark(&format!("And {count} more elections: choose one by its term."));
    }
}
