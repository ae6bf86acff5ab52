//! `hustings sim watch`: a simulated cluster in slow motion, with keys that inject faults.
//!
//! `SimCluster` (`sim_cluster.rs`) runs the simulation and keeps snapshots of it. Rewinding only
//! shows an older snapshot.

mod election_table;
mod export;
mod sim_cluster;
mod snapshot;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::Args;
use hustings::event::notation;
use hustings::types::Time;
use ratatui::crossterm::event::KeyCode;
use ratatui::text::Line;

use self::election_table::election_table;
use self::export::export;
use self::sim_cluster::{STEP, SimCluster};
use self::snapshot::{LeaseState, Member, Snapshot};
use crate::terminal::screen::draw::panel_width;
use crate::terminal::screen::lanes::Lanes;
use crate::terminal::screen::text::{ellipsize, format_ms, gauge};
use crate::terminal::screen::{Panel, PanelKind, Scene, View, event_loop, member_index};
use crate::verdict::{Verdict, reject_input};

const KEYS: &[(&str, &str)] = &[
    ("↑ ↓", "select"),
    ("k", "kill"),
    ("r", "restart"),
    ("p", "partition"),
    ("o", "one-way cut"),
    ("h", "heal"),
    ("t", "transfer"),
    ("s", "split vote"),
    ("space", "pause"),
    ("← →", "rewind"),
    ("e", "export"),
    ("?", "help"),
    ("q", "quit"),
];

const HELP: &str = "
A member that gets a majority of the votes leads for one term.

Each heartbeat from the leader resets the followers' election timers. When a
timer expires, that member checks whether it could win (a pre-vote), and then
requests votes. Each member has one vote per term.

A follower answers a heartbeat with a lease grant: it votes for no other member
for a while. Grants from a majority give the leader an exclusive lease.

  ↑ ↓ or 1 2 3  select a member       k  kill it        r  restart it
  t  transfer leadership to it        p  partition the network into two sides
  o  drop its messages to one member  h  heal all links
  s  force a split vote: all members campaign at the same time
  space  pause or resume              ← →  step back and forward in time
  e  export the run as an HTML page

Try: press k on the leader. Then press p, and isolate the new leader.";

const SPLIT_MESSAGE: &str =
    "Split vote: each voted for itself. Space resumes; random timeouts decide.";

/// The number of snapshots that an arrow key moves.
const REWIND_STEP: usize = 5;
/// The virtual time that one column of the timeline covers.
const COLUMN_TIME: Duration = Duration::from_millis(25);
const LOG_MAX: usize = 100;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The number of members, 1 to 7.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=7))]
    nodes: u64,
    /// The random seed; the same seed gives the same timeouts.
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// The speed relative to real time, 0.001 to 10.
    #[arg(long, value_name = "FACTOR", default_value_t = 0.1, value_parser = parse_speed)]
    speed: f64,
}

fn parse_speed(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(speed) if (0.001..=10.0).contains(&speed) => Ok(speed),
        _ => Err("expected a number from 0.001 to 10".to_owned()),
    }
}

pub(crate) fn run(arguments: &Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    if !event_loop::is_available() {
        let reason = "this screen needs a terminal. `cargo run --example watch` prints an election without one";
        return reject_input(out, reason);
    }
    let nodes = usize::try_from(arguments.nodes).unwrap_or(1);
    let cluster = match SimCluster::new(nodes, arguments.seed) {
        Ok(cluster) => cluster,
        Err(error) => return reject_input(out, &error.to_string()),
    };
    let mut view = SimView::new(cluster, arguments.speed, PathBuf::from("."));
    event_loop::show(&mut view)?;
    for page in &view.pages {
        writeln!(out, "{}", page.display())?;
    }
    Ok(Verdict::Success)
}

/// A prompt for the argument of a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Prompt {
    /// Asks for the members on one side of a partition.
    Sides(BTreeSet<usize>),
    /// Asks for the member to which the selected member's messages are dropped.
    Target,
}

#[derive(Debug)]
struct SimView {
    cluster: SimCluster,
    speed: f64,
    /// Virtual time that has yet to be simulated.
    pending_time: Duration,
    is_paused: bool,
    /// Pause the simulation as soon as a vote is split.
    awaits_split: bool,
    /// The number of snapshots between the shown one and the newest.
    rewind: usize,
    selected: usize,
    prompt: Option<Prompt>,
    message: String,
    shows_help: bool,
    /// The wall-clock time that an exported page shows for virtual time zero.
    began: SystemTime,
    directory: PathBuf,
    /// The HTML pages exported to `directory`. Their paths are printed on exit.
    pages: Vec<PathBuf>,
}

impl SimView {
    fn new(cluster: SimCluster, speed: f64, directory: PathBuf) -> SimView {
        SimView {
            cluster,
            speed,
            pending_time: Duration::ZERO,
            is_paused: false,
            awaits_split: false,
            rewind: 0,
            selected: 0,
            prompt: None,
            message: "Press k to kill a member, p to partition the network, or ? for help."
                .to_owned(),
            shows_help: false,
            began: SystemTime::now(),
            directory,
            pages: Vec::new(),
        }
    }

    /// Applies an action to the cluster and the selected member, and returns to the present.
    fn apply(&mut self, apply: impl FnOnce(&mut SimCluster, usize) -> String) {
        self.rewind = 0;
        self.message = apply(&mut self.cluster, self.selected);
        if self.is_paused {
            self.message += " Space resumes.";
        }
    }

    fn rewind_to(&mut self, rewind: usize) {
        self.is_paused = true;
        self.rewind = rewind.min(self.cluster.rewind_max());
        self.message = "Space returns to the present and resumes.".to_owned();
    }

    fn select(&mut self, at: usize) {
        if at < self.cluster.names.len() {
            self.selected = at;
        }
    }

    /// Handles a key for `prompt`, and stores it in `self.prompt` again if it needs more input.
    fn answer_prompt(&mut self, prompt: Prompt, key: KeyCode) {
        let member_index = member_index(key).filter(|at| *at < self.cluster.names.len());
        match (prompt, key, member_index) {
            (Prompt::Sides(mut side), _, Some(at)) => {
                if !side.remove(&at) {
                    side.insert(at);
                }
                self.prompt = Some(Prompt::Sides(side));
            }
            (Prompt::Sides(side), KeyCode::Enter, _) => {
                self.apply(|cluster, _| cluster.partition(&side));
            }
            (Prompt::Target, _, Some(to)) if to != self.selected => {
                self.apply(|cluster, from| cluster.cut(from, to));
            }
            (_, KeyCode::Esc | KeyCode::Char('q'), _) => self.message.clear(),
            (prompt, ..) => self.prompt = Some(prompt),
        }
    }

    fn prompt_text(&self, prompt: &Prompt) -> String {
        let selected = self.cluster.join_names(&[self.selected]);
        match prompt {
            Prompt::Sides(side) => {
                let (one, other): (Vec<usize>, Vec<usize>) =
                    (0..self.cluster.names.len()).partition(|at| side.contains(at));
                format!(
                    "Partition {} | {}?  Digits move members, Enter applies, Esc cancels.",
                    self.cluster.join_names(&one),
                    self.cluster.join_names(&other)
                )
            }
            Prompt::Target => {
                format!("Drop messages from {selected} to which member?  Press its number, or Esc.")
            }
        }
    }

    fn export(&mut self) {
        let written = export(&self.cluster.events, self.began, &self.directory);
        self.message = match written {
            Ok(page) => {
                let page = std::path::absolute(&page).unwrap_or(page);
                let message = format!("Written: {}", page.display());
                self.pages.push(page);
                message
            }
            Err(reason) => reason,
        };
    }

    /// Returns the panel of the newest events up to `snapshot`, without routine ones.
    fn log(&self, snapshot: &Snapshot, width: usize) -> Panel {
        let widths = self.cluster.names.iter().map(|name| name.chars().count());
        let name_width = widths.max().unwrap_or(0);
        let past = self.cluster.events.iter().rev().filter(|event| event.at <= snapshot.at);
        let shown = past.filter(|event| !event.kind.is_routine()).take(LOG_MAX);
        let line = |event| {
            let line = notation::Line { event, origin: Time(0), width: name_width }.to_string();
            Line::from(ellipsize(&line, width))
        };
        let mut lines: Vec<Line<'static>> = shown.map(line).collect();
        lines.reverse();
        Panel { title: "Events".to_owned(), lines, min_lines: 0, kind: PanelKind::Log }
    }

    fn clock(&self, snapshot: &Snapshot) -> String {
        let seconds = |at: Time| format!("{:.3} s", at.since(Time(0)).as_secs_f64());
        let shown = seconds(snapshot.at);
        match (self.rewind, self.is_paused) {
            (0, false) => shown,
            (0, true) => format!("paused at {shown}"),
            _ => format!("back at {shown} of {}", seconds(self.cluster.now())),
        }
    }
}

impl View for SimView {
    fn advance(&mut self, elapsed: Duration) {
        if self.is_paused || self.shows_help {
            return;
        }
        self.pending_time += elapsed.mul_f64(self.speed);
        while self.pending_time >= STEP {
            self.pending_time -= STEP;
            self.cluster.step();
            if self.awaits_split && self.cluster.is_split() {
                self.awaits_split = false;
                self.is_paused = true;
                self.pending_time = Duration::ZERO;
                self.message = SPLIT_MESSAGE.to_owned();
            }
        }
        if let Some(violation) = self.cluster.violation() {
            self.is_paused = true;
            self.message = format!("The simulator has found a bug: {violation}");
        }
    }

    fn handle_key(&mut self, key: KeyCode) -> bool {
        if std::mem::take(&mut self.shows_help) {
            return false;
        }
        if let Some(prompt) = self.prompt.take() {
            self.answer_prompt(prompt, key);
            return false;
        }
        if let Some(at) = member_index(key) {
            self.select(at);
            return false;
        }
        match key {
            KeyCode::Char('q') | KeyCode::Esc => return true,
            KeyCode::Char('k') => self.apply(SimCluster::kill),
            KeyCode::Char('r') => self.apply(SimCluster::restart),
            KeyCode::Char('h') => self.apply(|cluster, _| cluster.heal()),
            KeyCode::Char('t') => self.apply(SimCluster::transfer),
            KeyCode::Char('s') => {
                self.apply(|cluster, _| cluster.split_vote());
                self.awaits_split = true;
            }
            KeyCode::Char('p') => self.prompt = Some(Prompt::Sides([self.selected].into())),
            KeyCode::Char('o') => self.prompt = Some(Prompt::Target),
            KeyCode::Char('e') => self.export(),
            KeyCode::Char('?') => self.shows_help = true,
            KeyCode::Char(' ') => {
                self.is_paused = !self.is_paused;
                self.awaits_split = false;
                self.rewind = 0;
                self.message.clear();
            }
            KeyCode::Up => self.select(self.selected.saturating_sub(1)),
            KeyCode::Down => self.select(self.selected + 1),
            KeyCode::Left => self.rewind_to(self.rewind + REWIND_STEP),
            KeyCode::Right => self.rewind_to(self.rewind.saturating_sub(REWIND_STEP)),
            _ => {}
        }
        false
    }

    fn scene(&self, width: usize) -> Scene {
        let names = &self.cluster.names;
        let now = self.cluster.now();
        let empty = Snapshot::at(now);
        let snapshot = self.cluster.snapshot(self.rewind).unwrap_or(&empty);

        // The timeline shows as much of the past as fits beside the names.
        let columns = width.saturating_sub(Lanes::margin(names) + 2);
        let unit = u64::try_from(COLUMN_TIME.as_nanos()).unwrap_or(u64::MAX);
        let span = COLUMN_TIME * u32::try_from(columns).unwrap_or(u32::MAX);
        let past =
            self.cluster.snapshots(self.rewind).take_while(|one| snapshot.at.since(one.at) < span);
        let lanes =
            Lanes::new(names.clone(), past.map(Snapshot::sample), snapshot.at.0, unit, columns);

        let panel = panel_width(width);
        let rows = names.iter().zip(&snapshot.members);
        let message = match &self.prompt {
            Some(prompt) => self.prompt_text(prompt),
            None => self.message.clone(),
        };
        let header = ["member", "role", "term", "vote", "election timer", "lease or lease grant"];
        Scene {
            subject: format!("simulated cluster, {} x real time", self.speed),
            clock: self.clock(snapshot),
            headline: snapshot.headline(names),
            is_healthy: snapshot.leader().is_some(),
            explanation: snapshot.explanation(names),
            header: header.map(str::to_owned).to_vec(),
            rows: rows.map(|(name, one)| (one.mark(), cells(name, one, names, width))).collect(),
            selected: self.selected,
            note: snapshot.network(names),
            lanes,
            panels: vec![election_table(&snapshot.newest, names, panel), self.log(snapshot, panel)],
            message,
            is_prompt: self.prompt.is_some(),
            keys: KEYS,
            help: self.shows_help.then_some(HELP),
        }
    }
}

/// Returns a member's table row, with gauges for its election timer and its lease.
fn cells(name: &str, member: &Member, names: &[String], width: usize) -> Vec<String> {
    let timing = hustings::Timing::default();
    let bar = if width >= 120 { 16 } else { 8 };
    let name_of = |at: usize| names.get(at).map_or("", String::as_str);
    let Some(role) = member.role else {
        return [name, "down"].map(str::to_owned).to_vec();
    };
    let timer = member.timer.map(|left| gauge(left, timing.election_timeout_max, bar));
    let lease = match &member.lease {
        LeaseState::None => String::new(),
        LeaseState::Unconfirmed => "not confirmed yet".to_owned(),
        LeaseState::Waiting(left) => format!("former lease ends in {}", format_ms(*left).trim()),
        LeaseState::Exclusive(left) => format!("{} exclusive", gauge(*left, timing.promise, bar)),
        LeaseState::Released => "released".to_owned(),
        LeaseState::Granted(to, left) => {
            format!("{} to {}", gauge(*left, timing.promise, bar), name_of(*to))
        }
        LeaseState::Quarantine(left) => format!("cannot vote for {}", format_ms(*left).trim()),
    };
    vec![
        name.to_owned(),
        role.words().to_owned(),
        member.term.to_string(),
        member.vote.map_or("-", name_of).to_owned(),
        timer.unwrap_or_else(|| "-".to_owned()),
        lease,
    ]
}

#[cfg(test)]
pub(crate) mod tests;
