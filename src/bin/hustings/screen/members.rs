//! `hustings watch --tui`: a real cluster, as its members tell of it.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use hustings::NodeId;
use hustings::event::Role;
use hustings::status::{ElectionStatus, Order};
use hustings::transport::grpc::Security;
use hustings::types::GroupId;
use ratatui::crossterm::event::KeyCode;
use ratatui::text::Line;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::super::survey::{Group, Survey, age, survey};
use super::super::watch::{Facts, PAUSE, Watch, changes, facts};
use super::super::{Verdict, order, status, unusable};
use super::draw::panel_width;
use super::lanes::{Lanes, Mark, Sample};
use super::text::{fit, wrapped};
use super::{Panel, Scene, View, number, terminal};

const KEYS: &[(&str, &str)] = &[
    ("↑ ↓", "select"),
    ("t", "transfer"),
    ("r", "resign"),
    ("g", "next group"),
    ("?", "help"),
    ("q", "quit"),
];

const HELP: &str = "
This screen polls every member four times a second. Elections from before it
was opened come from the members' own history.

  role   leader, follower, or a candidate that is requesting votes
  heard  when the leader last heard from the member
  ready  whether the member can take part in elections
  disk   good, or why it cannot vote; amnesiac means that it lost its votes
  work   whether the application's work is running on the member
  note   the application's status text, or why the member does not answer

  ↑ ↓ or 1 2 3  select a member
  t  transfer leadership to it; if it is the leader, to the best successor
  r  make the leader step down
  g  show the next group, if there are several

t and r ask for confirmation. They are admin commands: a member accepts them if
it listens on loopback, has local_admin set, or lists your TLS certificate.";

/// How much time a column of the lanes is, in milliseconds.
const COLUMN: u64 = 1_000;
/// How many answers are remembered: a quarter of an hour.
const SEEN_MAX: usize = 3_600;
/// How many lines of a text are to be seen at least.
const TOLD_MIN: usize = 4;
/// How many changes are remembered.
const CHANGES_MAX: usize = 200;

pub(crate) fn watch(arguments: &Watch, out: &mut dyn Write) -> io::Result<Verdict> {
    if !terminal::is_there() {
        let reason = "this screen needs a terminal. `hustings watch` without --tui prints each change as a line";
        return unusable(out, reason);
    }
    let security = arguments.reach.security().map_err(io::Error::other)?;
    let (news, receiver) = mpsc::channel();
    let (orders, ordered) = unbounded_channel();
    let (addresses, limit) = (arguments.addresses.clone(), arguments.reach.limit());
    let asks = Asks { addresses, security, limit, news };
    std::thread::Builder::new().name("members".to_owned()).spawn(move || asks.run(ordered))?;
    terminal::show(&mut Watched::new(receiver, orders))?;
    Ok(Verdict::Held)
}

/// What comes from the members.
#[derive(Debug)]
enum News {
    Survey(Survey),
    /// An order was carried out, or was not.
    Done(String),
}

/// An order, the group it is for, and who may know the leader.
#[derive(Debug)]
struct Ordered {
    order: Order,
    group: GroupId,
    address: Option<String>,
}

/// Asks the members, on a thread of its own: the screen never waits for them.
struct Asks {
    addresses: Vec<String>,
    security: Security,
    limit: Duration,
    news: Sender<News>,
}

impl Asks {
    fn run(self, mut ordered: UnboundedReceiver<Ordered>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Ok(runtime) = runtime else { return };
        runtime.block_on(async {
            loop {
                while let Ok(order) = ordered.try_recv() {
                    self.order(order);
                }
                let survey = survey(&self.addresses, &self.security, self.limit).await;
                if self.news.send(News::Survey(survey)).is_err() {
                    return;
                }
                tokio::time::sleep(PAUSE).await;
            }
        });
    }

    /// Work may take long to end: meanwhile the members are asked as before.
    fn order(&self, Ordered { order, group, address }: Ordered) {
        let (security, limit, news) = (self.security.clone(), self.limit, self.news.clone());
        let Some(address) = address.or_else(|| self.addresses.first().cloned()) else { return };
        tokio::spawn(async move {
            let via = order::Via { address: &address, security: &security, limit };
            let done = via.give(&order, Some(&group)).await;
            let _ = news.send(News::Done(done.unwrap_or_else(|failure| failure.to_string())));
        });
    }
}

/// What the members of a group were at one time.
#[derive(Debug)]
struct Seen {
    /// In milliseconds since the screen was opened.
    at: u64,
    marks: BTreeMap<NodeId, Mark>,
    leader: Option<(NodeId, u64)>,
}

/// The screen of a real cluster.
#[derive(Debug)]
struct Watched {
    news: Receiver<News>,
    orders: UnboundedSender<Ordered>,
    /// How long it has been open.
    open: Duration,
    survey: Survey,
    has_answer: bool,
    /// By group.
    seen: BTreeMap<String, VecDeque<Seen>>,
    known: Facts,
    changes: VecDeque<String>,
    /// Which group is shown.
    group: usize,
    chosen: usize,
    /// What is ordered if the answer is yes.
    question: Option<(Order, String)>,
    said: String,
    shows_help: bool,
}

impl Watched {
    fn new(news: Receiver<News>, orders: UnboundedSender<Ordered>) -> Watched {
        Watched {
            news,
            orders,
            open: Duration::ZERO,
            survey: Survey::default(),
            has_answer: false,
            seen: BTreeMap::new(),
            known: Facts::new(),
            changes: VecDeque::new(),
            group: 0,
            chosen: 0,
            question: None,
            said: String::new(),
            shows_help: false,
        }
    }

    fn take(&mut self, survey: Survey) {
        let at = u64::try_from(self.open.as_millis()).unwrap_or(u64::MAX);
        for (name, group) in &survey.groups {
            let marks = group.members().into_iter().map(|node| (node.clone(), mark(group, node)));
            let leader = group.leader().map(|(leader, term)| (leader.clone(), term));
            let seen = self.seen.entry(name.clone()).or_default();
            seen.push_back(Seen { at, marks: marks.collect(), leader });
            while seen.len() > SEEN_MAX {
                seen.pop_front();
            }
        }
        let facts = facts(&survey);
        self.changes.extend(changes(&self.known, &facts));
        while self.changes.len() > CHANGES_MAX {
            self.changes.pop_front();
        }
        self.known = facts;
        self.survey = survey;
        self.has_answer = true;
    }

    /// The group that is shown, with its name.
    fn shown(&self) -> Option<(&str, &Group)> {
        let groups = &self.survey.groups;
        let at = self.group.checked_rem(groups.len())?;
        groups.iter().nth(at).map(|(name, group)| (name.as_str(), group))
    }

    /// Asks before it orders.
    fn ask(&mut self, is_transfer: bool) {
        let asked = self.shown().map(|(_, group)| {
            let (leader, _) = group.leader().ok_or("There is no leader.")?;
            if !is_transfer {
                return Ok((Order::Resign, format!("Make {leader} step down?")));
            }
            let chosen = group.members().into_iter().nth(self.chosen);
            let to = chosen.filter(|chosen| *chosen != leader).cloned();
            let successor = to.as_ref().map_or("the best successor", NodeId::as_str);
            let question = format!("Transfer leadership from {leader} to {successor}?");
            Ok((Order::Transfer { to }, question))
        });
        match asked.unwrap_or(Err("No member answers.")) {
            Ok((order, question)) => self.question = Some((order, question)),
            Err(reason) => reason.clone_into(&mut self.said),
        }
    }

    fn order(&mut self, order: Order) {
        let Some((_, group)) = self.shown() else { return };
        let Some(witness) = group.witness() else { return };
        let address =
            group.address_of(&witness.node).filter(|_| group.partial.is_none()).map(str::to_owned);
        let ordered = Ordered { order, group: witness.group.clone(), address };
        self.said = match self.orders.send(ordered) {
            Ok(()) => "Command sent. Running work ends first.".to_owned(),
            Err(_) => "Polling has stopped. Restart `hustings watch`.".to_owned(),
        };
    }

    fn lanes(&self, name: &str, members: &[&NodeId], width: usize) -> Lanes {
        let names: Vec<String> = members.iter().map(|node| node.to_string()).collect();
        let columns = width.saturating_sub(Lanes::margin(&names) + 2);
        let sample = |seen: &Seen| {
            let mark = |node: &&NodeId| seen.marks.get(*node).copied().unwrap_or(Mark::Unknown);
            let leader = seen.leader.as_ref().and_then(|(leader, term)| {
                Some((members.iter().position(|node| *node == leader)?, *term))
            });
            Sample { at: seen.at, marks: members.iter().map(mark).collect(), leader }
        };
        let seen = self.seen.get(name);
        let end = seen.and_then(|seen| seen.back()).map_or(0, |last| last.at);
        Lanes::new(names, seen.into_iter().flatten().map(sample), end, COLUMN, columns)
    }

    fn panels(&self, group: &Group, width: usize) -> Vec<Panel> {
        let lines = |texts: &[String]| -> Vec<Line<'static>> {
            let wrapped = texts.iter().flat_map(|text| wrapped(text, width.saturating_sub(2)));
            wrapped.map(|line| Line::from(format!("  {line}"))).collect()
        };
        let troubles = troubles(group);
        let elections = group.witness().map(|witness| witness.elections.iter().rev());
        let elections = elections.into_iter().flatten();
        // How the newest one ended stands above the members already.
        let told = |(at, one): (usize, &ElectionStatus)| {
            let (outcome, answers) = one.told.split_once('\n').unwrap_or((&one.told, ""));
            match at {
                0 if status::last_change(group).is_some_and(|told| told.starts_with(outcome)) => {
                    let (age, term) = (age(one.ago_ms), one.term);
                    format!("{age} ago, term {term}, vote by vote:\n{}", answers.trim_end())
                }
                _ => format!("{} ago: {outcome}", age(one.ago_ms)),
            }
        };
        let elections: Vec<String> = elections.enumerate().map(told).collect();
        let changes: Vec<Line<'static>> =
            self.changes.iter().map(|line| Line::from(fit(&format!("  {line}"), width))).collect();
        let panel = |title: &str, lines: Vec<Line<'static>>| {
            let least = lines.len().min(TOLD_MIN);
            Panel { title: title.to_owned(), lines, least, is_log: false }
        };
        let mut panels = vec![panel("Recent elections, newest first", lines(&elections))];
        if !troubles.is_empty() {
            panels.insert(0, panel("Problems and remedies", lines(&troubles)));
        }
        panels.push(Panel { is_log: true, ..panel("Changes", changes) });
        panels
    }
}

impl View for Watched {
    fn pass(&mut self, elapsed: Duration) {
        self.open += elapsed;
        while let Ok(news) = self.news.try_recv() {
            match news {
                News::Survey(survey) => self.take(survey),
                News::Done(done) => self.said = done,
            }
        }
    }

    fn press(&mut self, key: KeyCode) -> bool {
        if std::mem::take(&mut self.shows_help) {
            return false;
        }
        if let Some((order, _)) = self.question.take() {
            self.said.clear();
            if key == KeyCode::Char('y') {
                self.order(order);
            }
            return false;
        }
        let members = self.shown().map_or(0, |(_, group)| group.members().len());
        match (key, number(key)) {
            (_, Some(at)) if at < members => self.chosen = at,
            (KeyCode::Up, _) => self.chosen = self.chosen.saturating_sub(1),
            (KeyCode::Down, _) if self.chosen + 1 < members => self.chosen += 1,
            (KeyCode::Char('t'), _) => self.ask(true),
            (KeyCode::Char('r'), _) => self.ask(false),
            (KeyCode::Char('g'), _) => (self.group, self.chosen) = (self.group + 1, 0),
            (KeyCode::Char('?'), _) => self.shows_help = true,
            (KeyCode::Char('q') | KeyCode::Esc, _) => return true,
            _ => {}
        }
        false
    }

    fn scene(&self, width: usize) -> Scene {
        let asked = self.question.as_ref().map(|(_, question)| format!("{question}  y or n"));
        let nowhere =
            self.survey.nowhere.iter().map(|(address, error)| format!("{address}: {error}"));
        let mut scene = Scene {
            about: "polling four times a second".to_owned(),
            clock: String::new(),
            headline: if self.has_answer { "No member answers" } else { "Connecting ..." }
                .to_owned(),
            is_led: false,
            why: nowhere.collect::<Vec<_>>().join(", "),
            header: Vec::new(),
            rows: Vec::new(),
            chosen: self.chosen,
            note: String::new(),
            lanes: self.lanes("", &[], width),
            panels: Vec::new(),
            is_question: asked.is_some(),
            said: asked.unwrap_or_else(|| self.said.clone()),
            keys: KEYS,
            help: self.shows_help.then_some(HELP),
        };
        let Some((name, group)) = self.shown() else { return scene };
        let members: Vec<&NodeId> = group.members().into_iter().collect();
        let header = ["member", "role", "term", "heard", "ready", "disk", "work", "note"];
        scene.clock = match self.survey.groups.len() {
            1 => name.to_owned(),
            groups => format!("{name}, one of {groups} groups"),
        };
        scene.headline = status::headline(group);
        scene.is_led = group.leader().is_some();
        scene.why = status::last_change(group).unwrap_or_default();
        scene.header = header.map(str::to_owned).to_vec();
        scene.rows = members.iter().map(|node| (mark(group, node), cells(group, node))).collect();
        scene.note = match troubles(group).len() {
            0 => "No problems.".to_owned(),
            1 => "1 problem.".to_owned(),
            troubles => format!("{troubles} problems."),
        };
        scene.lanes = self.lanes(name, &members, width);
        scene.panels = self.panels(group, panel_width(width));
        scene
    }
}

/// What is wrong, each with what to do. Who is silent comes first: it may explain the rest.
fn troubles(group: &Group) -> Vec<String> {
    let silent = group.silent.iter().filter(|_| group.partial.is_none());
    let silent = silent
        .map(|(node, (address, error))| format!("{node} does not answer at {address}: {error}"));
    silent.chain(status::partial::note(group)).chain(status::troubles(group)).collect()
}

fn mark(group: &Group, node: &NodeId) -> Mark {
    let Some(status) = group.answers.get(node) else {
        return if group.partial.is_some() { Mark::Unknown } else { Mark::Down };
    };
    let role = Role::ALL.iter().find(|role| role.code() == status.role);
    role.map_or(Mark::Unknown, |role| Mark::of(*role, status.leader.is_some()))
}

/// The row of a member. The leader knows best when it was heard.
fn cells(group: &Group, node: &NodeId) -> Vec<String> {
    let witness = group.witness();
    let heard = match witness.and_then(|witness| witness.member(node)).map(|seen| seen.heard_ms) {
        _ if witness.is_some_and(|witness| witness.node == *node) => "-".to_owned(),
        Some(Some(0..1_000)) => "now".to_owned(),
        Some(Some(ms)) => format!("{} ago", age(ms)),
        Some(None) | None => "never".to_owned(),
    };
    let Some(status) = group.answers.get(node) else {
        let says = match group.silent.get(node) {
            _ if group.partial.is_some() => status::partial::state(group, node),
            Some((_, error)) => error.to_string(),
            None => "address unknown".to_owned(),
        };
        let dash = || "-".to_owned();
        return vec![node.to_string(), dash(), dash(), heard, dash(), dash(), dash(), says];
    };
    let own = status.member(node);
    let role = Role::ALL.iter().find(|role| role.code() == status.role);
    vec![
        node.to_string(),
        role.map_or(status.role.as_str(), |role| role.words()).to_owned(),
        status.term.to_string(),
        heard,
        if status.ready { "yes" } else { "no" }.to_owned(),
        own.map_or("-", |own| own.disk.as_str()).to_owned(),
        status.working.clone(),
        own.and_then(|own| own.says.clone()).unwrap_or_default(),
    ]
}

#[cfg(test)]
mod tests;
