//! `hustings sim watch`: a simulated cluster in slow motion, and keys that break it.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::Args;
use hustings::event::notation;
use hustings::types::Time;
use ratatui::crossterm::event::KeyCode;
use ratatui::text::Line;

use super::super::Verdict;
use super::card::card;
use super::draw::panel_width;
use super::export::export;
use super::lanes::Lanes;
use super::moment::{Bond, Member, Moment};
use super::simulated::{STEP, Simulated};
use super::text::{fit, gauge, ms};
use super::{Panel, Scene, View, number, terminal};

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

const SPLIT: &str = "Split vote: each voted for itself. Space resumes; random timeouts decide.";

/// How far an arrow goes back.
const STRIDE: usize = 5;
/// How much virtual time a column of the lanes is.
const COLUMN: Duration = Duration::from_millis(25);
/// How many lines of the log are made ready.
const LOG_MAX: usize = 100;

/// What to simulate.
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
    if !terminal::is_there() {
        let reason = "this screen needs a terminal. `cargo run --example watch` prints an election without one";
        return super::super::unusable(out, reason);
    }
    let nodes = usize::try_from(arguments.nodes).unwrap_or(1);
    let cluster = match Simulated::new(nodes, arguments.seed) {
        Ok(cluster) => cluster,
        Err(error) => return super::super::unusable(out, &error.to_string()),
    };
    let mut play = Play::new(cluster, arguments.speed, PathBuf::from("."));
    terminal::show(&mut play)?;
    for page in &play.pages {
        writeln!(out, "{}", page.display())?;
    }
    Ok(Verdict::Held)
}

/// What a key needs to know before it does something.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Question {
    /// Who is on the side of the chosen member?
    Sides(BTreeSet<usize>),
    /// Whom does the chosen member not reach?
    Target,
}

/// The screen of a simulated cluster.
#[derive(Debug)]
struct Play {
    cluster: Simulated,
    speed: f64,
    /// Virtual time that is due.
    owed: Duration,
    is_paused: bool,
    /// Whether time is to stop as soon as a vote is split.
    awaits_split: bool,
    /// How many moments before the newest one is shown.
    back: usize,
    chosen: usize,
    question: Option<Question>,
    said: String,
    shows_help: bool,
    began: SystemTime,
    directory: PathBuf,
    pages: Vec<PathBuf>,
}

impl Play {
    fn new(cluster: Simulated, speed: f64, directory: PathBuf) -> Play {
        Play {
            cluster,
            speed,
            owed: Duration::ZERO,
            is_paused: false,
            awaits_split: false,
            back: 0,
            chosen: 0,
            question: None,
            said: "Press k to kill a member, p to partition the network, or ? for help.".to_owned(),
            shows_help: false,
            began: SystemTime::now(),
            directory,
            pages: Vec::new(),
        }
    }

    /// What a key does to the cluster, which is shown as it is now.
    fn act(&mut self, act: impl FnOnce(&mut Simulated, usize) -> String) {
        self.back = 0;
        self.said = act(&mut self.cluster, self.chosen);
        if self.is_paused {
            self.said += " Space resumes.";
        }
    }

    fn look(&mut self, back: usize) {
        self.is_paused = true;
        self.back = back.min(self.cluster.back_max());
        self.said = "Space returns to the present and resumes.".to_owned();
    }

    fn choose(&mut self, at: usize) {
        if at < self.cluster.names.len() {
            self.chosen = at;
        }
    }

    /// A key while something is asked.
    fn answer(&mut self, question: Question, key: KeyCode) {
        let number = number(key).filter(|at| *at < self.cluster.names.len());
        match (question, key, number) {
            (Question::Sides(mut side), _, Some(at)) => {
                if !side.remove(&at) {
                    side.insert(at);
                }
                self.question = Some(Question::Sides(side));
            }
            (Question::Sides(side), KeyCode::Enter, _) => {
                self.act(|cluster, _| cluster.part(&side));
            }
            (Question::Target, _, Some(to)) if to != self.chosen => {
                self.act(|cluster, from| cluster.cut(from, to));
            }
            (_, KeyCode::Esc | KeyCode::Char('q'), _) => self.said.clear(),
            (question, ..) => self.question = Some(question),
        }
    }

    fn asked(&self, question: &Question) -> String {
        let chosen = self.cluster.listed(&[self.chosen]);
        match question {
            Question::Sides(side) => {
                let (one, other): (Vec<usize>, Vec<usize>) =
                    (0..self.cluster.names.len()).partition(|at| side.contains(at));
                format!(
                    "Partition {} | {}?  Digits move members, Enter applies, Esc cancels.",
                    self.cluster.listed(&one),
                    self.cluster.listed(&other)
                )
            }
            Question::Target => {
                format!("Drop messages from {chosen} to which member?  Press its number, or Esc.")
            }
        }
    }

    fn export(&mut self) {
        let written = export(&self.cluster.events, self.began, &self.directory);
        self.said = match written {
            Ok(page) => {
                let page = std::path::absolute(&page).unwrap_or(page);
                let said = format!("Written: {}", page.display());
                self.pages.push(page);
                said
            }
            Err(reason) => reason,
        };
    }

    fn log(&self, moment: &Moment, width: usize) -> Panel {
        let names = self.cluster.names.iter().map(|name| name.chars().count());
        let names = names.max().unwrap_or(0);
        let past = self.cluster.events.iter().rev().filter(|event| event.at <= moment.at);
        let shown = past.filter(|event| !event.kind.is_routine()).take(LOG_MAX);
        let line = |event| {
            let line = notation::Line { event, origin: Time(0), width: names }.to_string();
            Line::from(fit(&line, width))
        };
        let mut lines: Vec<Line<'static>> = shown.map(line).collect();
        lines.reverse();
        Panel { title: "Events".to_owned(), lines, least: 0, is_log: true }
    }
}

impl View for Play {
    fn pass(&mut self, elapsed: Duration) {
        if self.is_paused || self.shows_help {
            return;
        }
        self.owed += elapsed.mul_f64(self.speed);
        while self.owed >= STEP {
            self.owed -= STEP;
            self.cluster.step();
            if self.awaits_split && self.cluster.is_split() {
                self.awaits_split = false;
                self.is_paused = true;
                self.owed = Duration::ZERO;
                self.said = SPLIT.to_owned();
            }
        }
        if let Some(violation) = self.cluster.violation() {
            self.is_paused = true;
            self.said = format!("The simulator has found a bug: {violation}");
        }
    }

    fn press(&mut self, key: KeyCode) -> bool {
        if self.shows_help {
            self.shows_help = false;
            return false;
        }
        if let Some(question) = self.question.take() {
            self.answer(question, key);
            return false;
        }
        if let Some(at) = number(key) {
            self.choose(at);
            return false;
        }
        match key {
            KeyCode::Char('q') | KeyCode::Esc => return true,
            KeyCode::Char('k') => self.act(Simulated::kill),
            KeyCode::Char('r') => self.act(Simulated::restart),
            KeyCode::Char('h') => self.act(|cluster, _| cluster.heal()),
            KeyCode::Char('t') => self.act(Simulated::transfer),
            KeyCode::Char('s') => {
                self.act(|cluster, _| cluster.split_vote());
                self.awaits_split = true;
            }
            KeyCode::Char('p') => self.question = Some(Question::Sides([self.chosen].into())),
            KeyCode::Char('o') => self.question = Some(Question::Target),
            KeyCode::Char('e') => self.export(),
            KeyCode::Char('?') => self.shows_help = true,
            KeyCode::Char(' ') => {
                self.is_paused = !self.is_paused;
                self.awaits_split = false;
                self.back = 0;
                self.said.clear();
            }
            KeyCode::Up => self.choose(self.chosen.saturating_sub(1)),
            KeyCode::Down => self.choose(self.chosen + 1),
            KeyCode::Left => self.look(self.back + STRIDE),
            KeyCode::Right => self.look(self.back.saturating_sub(STRIDE)),
            _ => {}
        }
        false
    }

    fn scene(&self, width: usize) -> Scene {
        let names = &self.cluster.names;
        let now = self.cluster.now();
        let empty = Moment::at(now);
        let moment = self.cluster.moment(self.back).unwrap_or(&empty);
        let columns = width.saturating_sub(Lanes::margin(names) + 2);
        let unit = u64::try_from(COLUMN.as_nanos()).unwrap_or(u64::MAX);
        let span = COLUMN * u32::try_from(columns).unwrap_or(u32::MAX);
        let seen = self.cluster.moments(self.back).take_while(|one| moment.at.since(one.at) < span);
        let lanes = Lanes::new(names.clone(), seen.map(Moment::sample), moment.at.0, unit, columns);
        let panel = panel_width(width);
        let rows = names.iter().zip(&moment.members);
        let said = match &self.question {
            Some(question) => self.asked(question),
            None => self.said.clone(),
        };
        let header = ["member", "role", "term", "vote", "election timer", "lease or lease grant"];
        Scene {
            about: format!("simulated cluster, {} x real time", self.speed),
            clock: self.clock(moment),
            headline: moment.headline(names),
            is_led: moment.leader().is_some(),
            why: moment.why(names),
            header: header.map(str::to_owned).to_vec(),
            rows: rows.map(|(name, one)| (one.mark(), cells(name, one, names, width))).collect(),
            chosen: self.chosen,
            note: moment.network(names),
            lanes,
            panels: vec![card(&moment.newest, names, panel), self.log(moment, panel)],
            said,
            is_question: self.question.is_some(),
            keys: KEYS,
            help: self.shows_help.then_some(HELP),
        }
    }
}

impl Play {
    fn clock(&self, moment: &Moment) -> String {
        let seconds = |at: Time| format!("{:.3} s", at.since(Time(0)).as_secs_f64());
        let shown = seconds(moment.at);
        match (self.back, self.is_paused) {
            (0, false) => shown,
            (0, true) => format!("paused at {shown}"),
            _ => format!("back at {shown} of {}", seconds(self.cluster.now())),
        }
    }
}

/// The row of a member.
fn cells(name: &str, member: &Member, names: &[String], width: usize) -> Vec<String> {
    let timing = hustings::Timing::default();
    let bar = if width >= 120 { 16 } else { 8 };
    let name_of = |at: usize| names.get(at).map_or("", String::as_str);
    let Some(role) = member.role else {
        return [name, "down"].map(str::to_owned).to_vec();
    };
    let timer = member.timer.map(|left| gauge(left, timing.election_timeout_max, bar));
    let bond = match &member.bond {
        Bond::None => String::new(),
        Bond::Unconfirmed => "not confirmed yet".to_owned(),
        Bond::Former(left) => format!("former lease ends in {}", ms(*left).trim()),
        Bond::Alone(left) => format!("{} exclusive", gauge(*left, timing.promise, bar)),
        Bond::GivenUp => "released".to_owned(),
        Bond::Promise(to, left) => {
            format!("{} to {}", gauge(*left, timing.promise, bar), name_of(*to))
        }
        Bond::Quarantine(left) => format!("cannot vote for {}", ms(*left).trim()),
    };
    vec![
        name.to_owned(),
        role.words().to_owned(),
        member.term.to_string(),
        member.vote.map_or("-", name_of).to_owned(),
        timer.unwrap_or_else(|| "-".to_owned()),
        bond,
    ]
}

#[cfg(test)]
pub(super) mod tests;
