//! Screens that stay: a cluster as it lives, simulated (`hustings sim watch`) or real
//! (`hustings watch --tui`).
//!
//! `terminal` takes the terminal and gives it back. A [`View`] tells what there is to see as a
//! [`Scene`], which is text, and `draw` puts that in its places.

mod draw;
mod election_table;
mod export;
mod lanes;
mod live_view;
mod sim_cluster;
mod sim_view;
mod snapshot;
mod terminal;
mod text;

use std::time::Duration;

use ratatui::crossterm::event::KeyCode;
use ratatui::text::Line;

use lanes::{Lanes, Mark};
pub(crate) use live_view::watch;
pub(crate) use sim_view::{Arguments, run as watch_sim};

/// What is watched, and what keys do to it.
trait View {
    /// Real time has passed.
    fn advance(&mut self, elapsed: Duration);

    /// What there is to see now, for a screen of so many columns.
    fn scene(&self, width: usize) -> Scene;

    /// A key was pressed. Returns whether the screen is to close.
    fn handle_key(&mut self, key: KeyCode) -> bool;
}

/// What a screen shows.
#[derive(Debug)]
struct Scene {
    /// What is watched: the left of the first line.
    subject: String,
    /// The time, and whether it passes: the right of the first line.
    clock: String,
    /// Who leads, in a few words.
    headline: String,
    /// Whether anybody does.
    has_leader: bool,
    /// Why.
    explanation: String,
    /// The names of the columns.
    header: Vec<String>,
    /// The members, each with its cells.
    rows: Vec<(Mark, Vec<String>)>,
    /// The member that keys are about.
    selected: usize,
    /// What concerns all members.
    note: String,
    lanes: Lanes,
    panels: Vec<Panel>,
    /// What became of the last key, or what is asked before it does something.
    message: String,
    is_prompt: bool,
    keys: &'static [(&'static str, &'static str)],
    /// Explains the screen, and hides it meanwhile.
    help: Option<&'static str>,
}

/// A text with a title.
#[derive(Debug, Default)]
struct Panel {
    title: String,
    lines: Vec<Line<'static>>,
    /// How many of them are worth more than a lane for each member.
    min_lines: usize,
    /// Where there is no room for all lines, the last ones are shown instead of the first.
    is_log: bool,
}

/// `1` is the first member.
fn member_index(key: KeyCode) -> Option<usize> {
    let KeyCode::Char(digit) = key else { return None };
    digit.to_digit(10)?.checked_sub(1).and_then(|at| usize::try_from(at).ok())
}
