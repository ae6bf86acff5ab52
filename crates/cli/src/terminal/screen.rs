//! Full-screen terminal views of a simulated cluster (`hustings sim watch`) or a real one
//! (`hustings watch --tui`).
//!
//! `event_loop` reads keys and redraws. A [`View`] produces a [`Scene`] of text, which `draw` lays out.

pub(crate) mod draw;
pub(crate) mod event_loop;
pub(crate) mod lanes;
pub(crate) mod text;

use std::time::Duration;

use ratatui::crossterm::event::KeyCode;
use ratatui::text::Line;

use lanes::{Lanes, Mark};

/// The state behind a screen, and its key bindings.
pub(crate) trait View {
    /// Updates the state after `elapsed` of real time.
    fn advance(&mut self, elapsed: Duration);

    /// Returns the current content for a screen of `width` columns.
    fn scene(&self, width: usize) -> Scene;

    /// Handles a key press. Returns whether to quit.
    fn handle_key(&mut self, key: KeyCode) -> bool;
}

#[derive(Debug)]
pub(crate) struct Scene {
    /// The left part of the title line.
    pub(crate) subject: String,
    /// The right part of the title line: the simulated time, or the name of a live group.
    pub(crate) clock: String,
    /// A line that names the leader and, in a real cluster, one with the verdict.
    pub(crate) headline: String,
    /// Whether there is a leader and, in a real cluster, its work runs and the verdict is healthy.
    pub(crate) is_healthy: bool,
    /// The reason for the headline, such as how the leader was elected.
    pub(crate) explanation: String,
    /// The column titles of the table of members.
    pub(crate) header: Vec<String>,
    /// Each member's state, which sets the row's colour, and its cells.
    pub(crate) rows: Vec<(Mark, Vec<String>)>,
    /// The index of the selected row.
    pub(crate) selected: usize,
    /// A line below the table about the whole cluster.
    pub(crate) note: String,
    /// The timeline. A *lane* is one row of it, which shows a member's states over time.
    pub(crate) lanes: Lanes,
    pub(crate) panels: Vec<Panel>,
    /// The result of the last key press, or a prompt.
    pub(crate) message: String,
    pub(crate) is_prompt: bool,
    /// The footer's entries: a key, and what it does.
    pub(crate) keys: &'static [(&'static str, &'static str)],
    /// The help text, which replaces the content while it is open.
    pub(crate) help: Option<&'static str>,
}

/// A titled block of text below the timeline.
#[derive(Debug, Default)]
pub(crate) struct Panel {
    pub(crate) title: String,
    pub(crate) lines: Vec<Line<'static>>,
    /// The number of lines that take priority over the per-member lanes when space is short.
    pub(crate) min_lines: usize,
    pub(crate) kind: PanelKind,
}

/// The rule for a panel whose lines do not all fit.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PanelKind {
    /// Shows the first lines.
    #[default]
    Text,
    /// Shows the last lines.
    Log,
    /// Takes space from the explanation and the table, and shows only whole entries.
    Problems,
}

/// Maps the key `1` to index 0, and so on.
pub(crate) fn member_index(key: KeyCode) -> Option<usize> {
    let KeyCode::Char(digit) = key else { return None };
    digit.to_digit(10)?.checked_sub(1).and_then(|at| usize::try_from(at).ok())
}
