//! SVG drawing primitives. Sizes are pixels.

use std::fmt::{self, Write};

use crate::{Name, printable};

/// The style sheet of every drawing. A `class` argument names CSS classes, such as those in it.
pub(super) const MARKS: &str = include_str!("marks.css");
/// The font sizes in [`MARKS`].
const FONT_SIZE: f64 = 11.0;
const TITLE_FONT_SIZE: f64 = 15.0;
/// The average character width, as a fraction of the font size.
const CHAR_WIDTH: f64 = 0.56;
const ARROWHEAD_LENGTH: f64 = 6.0;
/// The most characters of a name that fit beside its lane.
const LABEL_LEN_MAX: usize = 11;

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Point {
    pub(super) x: f64,
    pub(super) y: f64,
}

/// A horizontal range.
#[derive(Debug, Clone, Copy)]
pub(super) struct Strip {
    pub(super) left: f64,
    pub(super) right: f64,
}

/// The sign for a vote: a tick, a cross or a dash.
#[derive(Debug, Clone, Copy)]
pub(super) enum Verdict {
    Granted,
    Refused,
    /// It was not counted, or not answered.
    Lost,
}

/// The space that labels occupy.
#[derive(Default)]
pub(super) struct LabelSpace {
    taken: Vec<LabelPlace>,
}

struct LabelPlace {
    strip: Strip,
    baseline: f64,
}

/// An SVG body under construction. Text is escaped here, and nowhere else.
#[derive(Debug, Default)]
pub(super) struct Svg {
    body: String,
}

impl Verdict {
    pub(super) fn css(self) -> &'static str {
        match self {
            Verdict::Granted => "yes",
            Verdict::Refused => "no",
            Verdict::Lost => "lost",
        }
    }
}

impl LabelSpace {
    /// Reserves the space for a label, and returns whether it was free.
    pub(super) fn claim(&mut self, x: f64, y: f64, text: &str) -> bool {
        let strip = Strip { left: x, right: x + width(text) + 6.0 };
        let place = LabelPlace { strip, baseline: y };
        if self.taken.iter().any(|taken| taken.overlaps(&place)) {
            return false;
        }
        self.taken.push(place);
        true
    }
}

impl LabelPlace {
    fn overlaps(&self, other: &LabelPlace) -> bool {
        let is_same_line = (self.baseline - other.baseline).abs() <= 13.0;
        is_same_line && other.strip.left <= self.strip.right && self.strip.left <= other.strip.right
    }
}

impl Svg {
    /// Draws a rectangle, or a line if it has no height.
    pub(super) fn rect(&mut self, class: &str, strip: Strip, y: f64, height: f64) {
        let Strip { left, right } = strip;
        if height == 0.0 {
            return self.line(class, Point { x: left, y }, Point { x: right, y });
        }

        let width = right - left;
        let _ = write!(self.body, r#"<rect class="{class}" x="{left:.1}" y="{y:.1}" "#);
        let _ = writeln!(self.body, r#"width="{width:.1}" height="{height:.1}"/>"#);
    }

    pub(super) fn line(&mut self, class: &str, from: Point, to: Point) {
        let _ = writeln!(self.body, r#"<path class="{class}" d="M{from}L{to}"/>"#);
    }

    pub(super) fn arrow(&mut self, class: &str, from: Point, to: Point) {
        // The head is a vector along the arrow. Each barb ends half as far to the side of its base.
        let length = (to.x - from.x).hypot(to.y - from.y).max(0.1);
        let head_x = (to.x - from.x) / length * ARROWHEAD_LENGTH;
        let head_y = (to.y - from.y) / length * ARROWHEAD_LENGTH;
        let base = Point { x: to.x - head_x, y: to.y - head_y };
        let barb = Point { x: base.x - head_y / 2.0, y: base.y + head_x / 2.0 };
        let other_barb = Point { x: base.x + head_y / 2.0, y: base.y - head_x / 2.0 };

        let path = format_args!("M{from}L{to}M{barb}L{to}L{other_barb}");
        let _ = writeln!(self.body, r#"<path class="{class}" d="{path}"/>"#);
    }

    pub(super) fn verdict(&mut self, verdict: Verdict, at: Point) {
        let class = verdict.css();
        let sign = match verdict {
            Verdict::Granted => "m-4 0l3 3l5-6",
            Verdict::Refused => "m-3-3l6 6m0-6l-6 6",
            Verdict::Lost => "m-3 0h6",
        };
        let _ = writeln!(self.body, r#"<path class="{class} mark" d="M{at}{sign}"/>"#);
    }

    /// Draws text, truncated to `width`. A `class` ending in `end` or `middle` sets the anchor.
    pub(super) fn text(&mut self, class: &str, x: f64, y: f64, width: f64, text: &str) {
        self.sized_text(class, FONT_SIZE, Point { x, y }, width, text);
    }

    pub(super) fn title(&mut self, x: f64, y: f64, width: f64, text: &str) {
        self.sized_text("ink title", TITLE_FONT_SIZE, Point { x, y }, width, text);
    }

    /// Appends a line of markup, which must have no text from a trace.
    pub(super) fn markup(&mut self, markup: &str) {
        let _ = writeln!(self.body, "{markup}");
    }

    /// Returns the complete document. `style` is appended to [`MARKS`].
    pub(super) fn document(&self, name: &str, width: f64, height: f64, style: &str) -> String {
        let name = escape(name);
        let drawn = &self.body;
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width:.0} {height:.0}\" \
             width=\"{width:.0}\" role=\"img\" aria-label=\"{name}\">\n<title>{name}</title>\n\
             <style>{MARKS}{style}</style>\n<rect class=\"paper\" width=\"{width:.0}\" \
             height=\"{height:.0}\" rx=\"6\"/>\n{drawn}</svg>\n"
        )
    }

    fn sized_text(&mut self, class: &str, size: f64, at: Point, width: f64, text: &str) {
        let Point { x, y } = at;
        let text = escape(&ellipsize(&printable(text), width / (size * CHAR_WIDTH)));
        let _ = writeln!(self.body, r#"<text class="{class}" x="{x:.1}" y="{y:.1}">{text}</text>"#);
    }
}

/// Formats the point for the data of a path.
impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} {:.1}", self.x, self.y)
    }
}

/// Returns lane labels. Long names lose their common prefix, so that they differ when cut.
pub(super) fn labels(names: &[Name]) -> Vec<String> {
    let all_fit = names.iter().all(|name| name.chars().count() <= LABEL_LEN_MAX);
    if all_fit || names.len() < 2 {
        return names.iter().map(ToString::to_string).collect();
    }

    let shared = names[1..].iter().map(|name| common_prefix_len(&names[0], name)).min();
    let shared = shared.unwrap_or_default();
    let ellipsis = if shared > 0 { "…" } else { "" };
    names.iter().map(|name| ellipsis.chars().chain(name.chars().skip(shared)).collect()).collect()
}

fn common_prefix_len(one: &str, other: &str) -> usize {
    one.chars().zip(other.chars()).take_while(|(one, other)| one == other).count()
}

/// Estimates the width of normal text in pixels.
pub(super) fn width(text: &str) -> f64 {
    text.chars().count() as f64 * FONT_SIZE * CHAR_WIDTH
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
