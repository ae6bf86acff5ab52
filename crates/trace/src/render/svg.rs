//! SVG drawing primitives, and the axis that maps time ranges (`Band`s) to pixel ranges (strips).

use std::fmt::Write;

use crate::time::{Band, clock, date, length};
use crate::{Name, printable};

/// The style sheet of every drawing. A `class` argument names CSS classes, such as those in it.
pub(super) const MARKS: &str = include_str!("marks.css");
/// The average character width, as a fraction of the font size.
const CHAR_WIDTH: f64 = 0.56;

/// Maps `time`, in Unix nanoseconds, to the `width` pixels from `left` on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Axis {
    pub(super) time: Band,
    pub(super) left: f64,
    pub(super) width: f64,
}

impl Axis {
    pub(super) fn x(&self, at: u64) -> f64 {
        let since = at.clamp(self.time.from, self.time.to) - self.time.from;
        self.left + self.width * since as f64 / self.time.len().max(1) as f64
    }

    /// Returns the left and right x of the visible bands, merging those that nearly touch.
    pub(super) fn strips(&self, bands: &[Band]) -> Vec<(f64, f64)> {
        let mut strips: Vec<(f64, f64)> = Vec::new();
        for band in bands.iter().filter(|band| band.meets(self.time)) {
            let (from, to) = (self.x(band.from), self.x(band.to));
            match strips.last_mut().filter(|(_, end)| from <= *end + 0.3) {
                Some((_, end)) => *end = to.max(*end),
                None => strips.push((from, to.max(from + 1.0))),
            }
        }
        strips
    }

    /// If there are very many bands, divides the axis into `BUCKETS` buckets and returns those that
    /// are more than half covered. `strips` gives each band at least a pixel, so many brief states
    /// would otherwise fill a lane.
    pub(super) fn downsample(&self, bands: &[Band]) -> Vec<Band> {
        const BUCKETS: u64 = 800;
        let bucket_width = self.time.len() / BUCKETS;
        if bands.len() < BUCKETS as usize || bucket_width == 0 {
            return bands.to_vec();
        }
        let bucket = |at: u64| {
            let from = self.time.from + at * bucket_width;
            Band { from, to: from + bucket_width }
        };
        let mut covered = vec![0; BUCKETS as usize];
        for band in bands.iter().filter(|band| band.meets(self.time)) {
            let first = band.from.saturating_sub(self.time.from) / bucket_width;
            for at in (first..BUCKETS).take_while(|at| bucket(*at).from < band.to) {
                let (from, to) = (band.from.max(bucket(at).from), band.to.min(bucket(at).to));
                covered[at as usize] += to.saturating_sub(from);
            }
        }
        (0..BUCKETS).filter(|at| covered[*at as usize] > bucket_width / 2).map(bucket).collect()
    }

    /// Returns up to seven ticks, labelled relative to `origin` or with the time of day.
    pub(super) fn ticks(&self, origin: Option<u64>) -> Vec<(f64, String)> {
        // Choose a round step: 1, 2 or 5 times a power of ten, or a clock unit from 5 minutes on.
        let steps = (0..19).flat_map(|power| [1, 2, 5].map(|step| step * 10_u64.pow(power)));
        let clock_steps = [60, 300, 900, 3600, 10_800, 21_600, 43_200, 86_400, 604_800]
            .map(|seconds| seconds * 1_000_000_000);
        let is_short = self.time.len() < 300_000_000_000;
        let fits = |step: &u64| self.time.len() / step < 7;
        let step = match is_short || origin.is_some() {
            true => steps.clone().find(fits),
            false => clock_steps.into_iter().find(fits).or(steps.clone().find(fits)),
        };
        let Some(step) = step else { return Vec::new() };

        // Align the ticks so that one falls on the origin.
        let phase = origin.unwrap_or_default() % step;
        let first = self.time.from.saturating_sub(phase).div_ceil(step).saturating_mul(step);
        let all =
            std::iter::successors(Some(first.saturating_add(phase)), |at| at.checked_add(step));
        let all = all.take_while(|at| *at <= self.time.to);

        let label = |at: u64| match origin {
            Some(origin) if at == origin => "0".to_owned(),
            Some(origin) if at < origin => format!("-{}", length(origin - at)),
            Some(origin) => length(at - origin),
            None if step < 1_000_000_000 => clock(at),
            None if self.time.len() > 86_400_000_000_000 => {
                format!("{} {}", &date(at)[5..], &clock(at)[..5])
            }
            None => clock(at).chars().take(8).collect(),
        };
        all.map(|at| (self.x(at), label(at))).collect()
    }
}

/// The space that labels occupy: left, right and baseline.
#[derive(Default)]
pub(super) struct LabelSpace(Vec<(f64, f64, f64)>);

impl LabelSpace {
    /// Reserves the space for a label, and returns whether it was free.
    pub(super) fn claim(&mut self, x: f64, y: f64, text: &str) -> bool {
        let end = x + width(text) + 6.0;
        let is_free =
            self.0.iter().all(|(from, to, at)| (at - y).abs() > 13.0 || x > *to || end < *from);
        self.0.extend(is_free.then_some((x, end, y)));
        is_free
    }
}

/// An SVG body under construction. Text is escaped here, and nowhere else.
#[derive(Debug, Default)]
pub(super) struct Svg(pub(super) String);

impl Svg {
    pub(super) fn rect(&mut self, class: &str, (from, to): (f64, f64), y: f64, height: f64) {
        if height == 0.0 {
            return self.line(class, (from, y), (to, y));
        }
        let width = to - from;
        let _ = writeln!(
            self.0,
            r#"<rect class="{class}" x="{from:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}"/>"#
        );
    }

    pub(super) fn line(&mut self, class: &str, from: (f64, f64), to: (f64, f64)) {
        let ((x1, y1), (x2, y2)) = (from, to);
        let _ = writeln!(self.0, r#"<path class="{class}" d="M{x1:.1} {y1:.1}L{x2:.1} {y2:.1}"/>"#);
    }

    pub(super) fn arrow(&mut self, class: &str, from: (f64, f64), to: (f64, f64)) {
        let (dx, dy) = (to.0 - from.0, to.1 - from.1);
        let len = dx.hypot(dy).max(0.1);
        let (ux, uy) = (dx / len * 6.0, dy / len * 6.0);
        let ((x1, y1), (x2, y2)) = (from, to);
        let (ax, ay, bx, by) =
            (x2 - ux - uy / 2.0, y2 - uy + ux / 2.0, x2 - ux + uy / 2.0, y2 - uy - ux / 2.0);
        let _ = writeln!(
            self.0,
            r#"<path class="{class}" d="M{x1:.1} {y1:.1}L{x2:.1} {y2:.1}M{ax:.1} {ay:.1}L{x2:.1} {y2:.1}L{bx:.1} {by:.1}"/>"#
        );
    }

    /// Draws a tick for `yes`, a cross for `no`, and otherwise a dash.
    pub(super) fn verdict(&mut self, class: &str, x: f64, y: f64) {
        let mark = match class {
            "yes" => "m-4 0l3 3l5-6",
            "no" => "m-3-3l6 6m0-6l-6 6",
            _ => "m-3 0h6",
        };
        let _ = writeln!(self.0, r#"<path class="{class} mark" d="M{x:.1} {y:.1}{mark}"/>"#);
    }

    /// Draws text, truncated to `width`. A `class` ending in `end` or `middle` sets the anchor.
    pub(super) fn text(&mut self, class: &str, x: f64, y: f64, width: f64, text: &str) {
        let size = if class.contains("title") { 15.0 } else { 11.0 };
        let text = escape(&ellipsize(&printable(text), width / (size * CHAR_WIDTH)));
        let _ = writeln!(self.0, r#"<text class="{class}" x="{x:.1}" y="{y:.1}">{text}</text>"#);
    }

    /// Returns the complete document. `style` is appended to [`MARKS`].
    pub(super) fn svg(&self, name: &str, width: f64, height: f64, style: &str) -> String {
        let (name, drawn) = (escape(name), &self.0);
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width:.0} {height:.0}\" \
             width=\"{width:.0}\" role=\"img\" aria-label=\"{name}\">\n<title>{name}</title>\n\
             <style>{MARKS}{style}</style>\n<rect class=\"paper\" width=\"{width:.0}\" \
             height=\"{height:.0}\" rx=\"6\"/>\n{drawn}</svg>\n"
        )
    }
}

/// Returns lane labels. Long names lose their common prefix, so that they differ when cut.
pub(super) fn labels(names: &[Name]) -> Vec<String> {
    const LEN_MAX: usize = 11;
    let is_short = |name: &Name| name.chars().count() <= LEN_MAX;
    let (Some(first), false) = (names.first(), names.len() < 2 || names.iter().all(is_short))
    else {
        return names.iter().map(ToString::to_string).collect();
    };
    let shared = |name: &Name| first.chars().zip(name.chars()).take_while(|(a, b)| a == b).count();
    let shared = names[1..].iter().map(shared).min().unwrap_or_default();
    let rest = |name: &Name| name.chars().skip(shared).collect::<String>();
    let ellipsis = if shared > 0 { "…" } else { "" };
    names.iter().map(|name| format!("{ellipsis}{}", rest(name))).collect()
}

/// Estimates the width of normal text in pixels.
pub(super) fn width(text: &str) -> f64 {
    text.chars().count() as f64 * 11.0 * CHAR_WIDTH
}

fn ellipsize(text: &str, characters: f64) -> String {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    let len_max = characters.max(1.0) as usize;
    if text.chars().count() <= len_max {
        return text.to_owned();
    }
    text.chars().take(len_max.saturating_sub(1)).chain(['…']).collect()
}

/// Escapes for HTML and XML, including attributes. Replaces characters that XML forbids.
pub(super) fn escape(text: &str) -> String {
    let text = printable(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    text.replace('"', "&quot;").replace('\'', "&#39;").replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}")
}
