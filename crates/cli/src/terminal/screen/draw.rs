//! Lays out a [`Scene`] as lines, and omits the least important parts when space is short.
//!
//! From the top: title, headline, explanation, member table, note, lanes, panels and footer.

use std::borrow::Cow;

use hustings_trace::internal::printable;
use ratatui::Frame;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::Paragraph;

use super::lanes::{LEGEND, WORK_LEGEND};
use super::text::{aligned, ellipsize, wrapped};
use super::{Panel, PanelKind, Scene};

const SIDE_BY_SIDE_WIDTH_MIN: usize = 140;
/// A panel is omitted if fewer lines are left.
pub(crate) const PANEL_MIN: usize = 3;

const EXPLANATION_LINES_MAX: usize = 3;
const TABLE_ROWS_MIN: usize = 3;
const JOB_LANES_MAX: usize = 16;

const BOLD: Style = Style::new().add_modifier(Modifier::BOLD);
const DIM: Style = Style::new().add_modifier(Modifier::DIM);

pub(crate) fn panel_width(width: usize) -> usize {
    if width >= SIDE_BY_SIDE_WIDTH_MIN { width / 2 - 2 } else { width }
}

/// Draws the scene. Control characters are escaped, since text may come from remote members.
pub(crate) fn draw(frame: &mut Frame<'_>, scene: &Scene) {
    let area = frame.area();
    let mut lines = lines(scene, usize::from(area.width), usize::from(area.height));
    for span in lines.iter_mut().flat_map(|line| &mut line.spans) {
        if let Cow::Owned(escaped) = printable(&span.content) {
            span.content = escaped.into();
        }
    }
    frame.render_widget(Paragraph::new(lines), area);
}

fn lines(scene: &Scene, width: usize, height: usize) -> Vec<Line<'static>> {
    let footer = footer(scene, width);
    let room = height.saturating_sub(footer.len());
    let mut lines = vec![title(scene, width)];
    match scene.help {
        Some(help) => lines.extend(help.lines().map(|line| Line::from(format!(" {line}")))),
        None => body(scene, width, room, &mut lines),
    }
    lines.resize(room, Line::default());
    lines.extend(footer);
    lines
}

/// The number of lines that each part of the body gets.
struct Heights {
    explanation: usize,
    table_rows: usize,
    job_lanes: usize,
    has_member_lanes: bool,
    /// The lines left over, which may become blank lines between the parts.
    spare: usize,
}

impl Heights {
    /// Divides the `room` below the headline. `explanation` is that text's full height.
    fn of(scene: &Scene, explanation: usize, room: usize) -> Heights {
        let members = scene.rows.len();
        let first_panel = scene.panels.first();
        let panel = first_panel.map_or(0, |panel| panel.min_lines + 1);
        // The lane that shows when the work ran, and its legend.
        let work_lane = if scene.lanes.has_work() { 2 } else { 0 };

        // The table's header, the note and the line of leaders are always shown.
        let mut left = room.saturating_sub(3 + work_lane + panel);
        let mut explanation = explanation.min(EXPLANATION_LINES_MAX);
        let mut table_rows = members;

        // A panel of problems takes space from the explanation first, then from the jobs, and then
        // from the table. The worst job keeps its lane.
        let jobs = scene.lanes.jobs.len().min(JOB_LANES_MAX);
        let has_problems = first_panel.is_some_and(|panel| panel.kind == PanelKind::Problems);
        if has_problems {
            table_rows = members.min(left.saturating_sub(jobs.min(1)).max(TABLE_ROWS_MIN));
            explanation = explanation.min(left.saturating_sub(table_rows + jobs));
        }
        left = left.saturating_sub(table_rows + explanation);
        let job_lanes = jobs.min(left.max(1));
        left = left.saturating_sub(job_lanes);

        // The members' lanes and their legend are shown only if all else fits.
        let has_member_lanes = left > members;
        let spare = if has_member_lanes { left - members - 1 } else { left };
        Heights { explanation, table_rows, job_lanes, has_member_lanes, spare }
    }
}

/// Appends the headline, explanation, member table, lanes and panels, for `room` lines in all.
fn body(scene: &Scene, width: usize, room: usize, lines: &mut Vec<Line<'static>>) {
    let color = if scene.is_healthy { Color::Green } else { Color::Yellow };
    let headline = wrapped(&format!(" {}", scene.headline), width);
    lines.extend(headline.into_iter().map(|line| Line::styled(line, BOLD.fg(color))));

    let mut explanation = wrapped(&scene.explanation, width.saturating_sub(3));
    let heights = Heights::of(scene, explanation.len(), room.saturating_sub(lines.len()));
    if explanation.len() > heights.explanation {
        explanation.truncate(heights.explanation);
        explanation.iter_mut().rev().take(1).for_each(|last| last.push('…'));
    }
    lines.extend(explanation.into_iter().map(|line| Line::raw(format!(" {line}"))));

    // A blank separator needs at least `spare_min` spare lines, so `blank(1)` is omitted last.
    let blank = |spare_min: usize| (heights.spare >= spare_min).then(Line::default);
    let dimmed = |text: &str| Line::styled(ellipsize(&format!("  {text}"), width), DIM);
    lines.extend(blank(2));
    table(scene, width, heights.table_rows, lines);
    let mut note = scene.note.clone();
    if let hidden @ 1.. = scene.rows.len() - heights.table_rows {
        note += &format!(" Members not shown: {hidden}; ↑ ↓ scroll.");
    }
    if let hidden @ 1.. = scene.lanes.jobs.len() - heights.job_lanes {
        note += &format!(" Jobs not shown: {hidden}.");
    }
    lines.push(dimmed(&note));

    lines.extend(blank(3));
    if scene.lanes.has_work() {
        lines.push(scene.lanes.work_line());
        lines.extend(scene.lanes.job_lines().take(heights.job_lanes));
        lines.push(dimmed(WORK_LEGEND));
    }
    lines.push(scene.lanes.leader_line());
    if heights.has_member_lanes {
        lines.extend(scene.lanes.lines());
        lines.push(dimmed(LEGEND));
    }

    lines.extend(blank(1));
    panels(&scene.panels, width, room.saturating_sub(lines.len()), lines);
}

fn title(scene: &Scene, width: usize) -> Line<'static> {
    let subject = ellipsize(&format!(" {}", scene.subject), width);
    let clock = ellipsize(&scene.clock, width.saturating_sub(subject.chars().count() + 2));
    let gap = width.saturating_sub(subject.chars().count() + clock.chars().count() + 1);
    Line::styled(format!("{subject}{}{clock}", " ".repeat(gap)), DIM)
}

/// Appends the header and `count` rows, which include the selected one.
fn table(scene: &Scene, width: usize, count: usize, lines: &mut Vec<Line<'static>>) {
    let cells = |at: usize, cells: &[String]| {
        let cursor = if at == scene.selected { "›" } else { " " };
        let mut cells: Vec<String> = cells.iter().map(|cell| printable(cell).into()).collect();
        if let Some(first) = cells.first_mut() {
            *first = format!("{cursor} {first}");
        }
        cells
    };
    let mut rows = vec![cells(usize::MAX, &scene.header)]; // An index that is never selected.
    rows.extend(scene.rows.iter().enumerate().map(|(at, (_, row))| cells(at, row)));
    let rows: Vec<&[String]> = rows.iter().map(Vec::as_slice).collect();
    let mut shown = aligned(&rows, width).into_iter();
    lines.extend(shown.next().map(|header| Line::styled(header, DIM)));
    let styles = scene.rows.iter().map(|(mark, _)| mark.style());

    // Scroll just far enough to show the selected row.
    let skipped = (scene.selected + 1).min(scene.rows.len()).saturating_sub(count);
    let visible = shown.zip(styles).skip(skipped).take(count);
    lines.extend(visible.map(|(row, style)| Line::styled(row, style)));
}

/// Appends the panels that fit in `room` lines, two abreast on a wide screen.
fn panels(panels: &[Panel], width: usize, mut room: usize, lines: &mut Vec<Line<'static>>) {
    let per_row = if width >= SIDE_BY_SIDE_WIDTH_MIN { 2 } else { 1 };
    for (at, row) in panels.chunks(per_row).enumerate() {
        let gap = usize::from(at > 0);
        if room < PANEL_MIN + gap {
            return;
        }
        lines.extend(vec![Line::default(); gap]);
        let mut row = row.iter().map(|panel| panel_lines(panel, panel_width(width), room - gap));
        let (left, right) = (row.next().unwrap_or_default(), row.next().unwrap_or_default());
        room -= gap + left.len().max(right.len());
        lines.extend(side_by_side(left, right, panel_width(width) + 3));
    }
}

/// Joins two blocks line by line, with `right` starting at `column`.
fn side_by_side(
    left: Vec<Line<'static>>,
    right: Vec<Line<'static>>,
    column: usize,
) -> Vec<Line<'static>> {
    let count = left.len().max(right.len());
    let mut right = right.into_iter();
    let left = left.into_iter().chain(std::iter::repeat(Line::default())).take(count);
    let join = |mut line: Line<'static>| {
        if let Some(beside) = right.next() {
            let gap = column.saturating_sub(line.width());
            // A line style would also colour the right block, so move it to the spans.
            let style = std::mem::take(&mut line.style);
            line.spans.iter_mut().for_each(|span| span.style = style.patch(span.style));
            line.spans.push(Span::raw(" ".repeat(gap)));
            let spans = beside.spans.into_iter();
            line.spans.extend(spans.map(|span| span.patch_style(beside.style)));
        }
        line
    };
    left.map(join).collect()
}

/// Returns the title and as much of the content as fits in `room` lines.
fn panel_lines(panel: &Panel, width: usize, room: usize) -> Vec<Line<'static>> {
    let all = panel.lines.len();
    let fitting = all.min(room.saturating_sub(1));
    let (shown, hint) = match panel.kind {
        PanelKind::Log => (all - fitting..all, ""),
        PanelKind::Problems if fitting < all => {
            let next_entry = (1..=fitting).rfind(|at| begins_entry(&panel.lines[*at]));
            (0..next_entry.unwrap_or(fitting), " (`hustings status` shows all)")
        }
        PanelKind::Text | PanelKind::Problems => (0..fitting, ""),
    };

    let mut lines = vec![Line::styled(ellipsize(&format!(" {}{hint}", panel.title), width), BOLD)];
    lines.extend_from_slice(&panel.lines[shown]);
    lines
}

/// An entry's first line is indented by two spaces, and its other lines by more.
fn begins_entry(line: &Line<'_>) -> bool {
    !line.to_string().starts_with("   ")
}

/// Returns the message line, and the key hints wrapped to `width`.
fn footer(scene: &Scene, width: usize) -> Vec<Line<'static>> {
    let style = if scene.is_prompt { BOLD.add_modifier(Modifier::REVERSED) } else { BOLD };
    let message =
        if scene.message.is_empty() { String::new() } else { format!(" {} ", scene.message) };
    let mut lines = vec![Line::styled(ellipsize(&message, width), style), Line::default()];
    for (key, what) in scene.keys {
        let needed = 1 + key.chars().count() + 1 + what.chars().count() + 1;
        if lines.last().is_some_and(|line| line.width() + needed > width) {
            lines.push(Line::default());
        }
        if let Some(line) = lines.last_mut() {
            line.push_span(Span::raw(" "));
            line.push_span(Span::styled(*key, BOLD));
            line.push_span(Span::raw(format!(" {what} ")));
        }
    }
    lines
}
