//! `hustings watch --tui`: the view of a real cluster, built from its members' statuses.
//!
//! A `Poller` thread sends a `Survey` after each poll, and carries out admin commands. `LiveView`
//! keeps a sample of each survey for the timelines.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use hustings::NodeId;
use hustings::internal::Order;
use hustings::internal::grpc::Security;
use hustings::status::{ElectionStatus, Status};
use hustings::types::GroupId;
use hustings_trace::internal::explain::Status as GroupStatus;
use ratatui::crossterm::event::KeyCode;
use ratatui::text::Line;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::work_lanes::JobLanes;
use super::{ChangeLog, POLL_INTERVAL, Watch};
use crate::cluster::admin::runs::Run;
use crate::cluster::health::Health;
use crate::cluster::survey::{Group, Survey, Surveyor, format_age, own_disk};
use crate::cluster::{admin, note, summary};
use crate::terminal::screen::draw::{PANEL_MIN, panel_width};
use crate::terminal::screen::lanes::{Lanes, Mark, Sample, Work};
use crate::terminal::screen::text::{ellipsize, wrapped};
use crate::terminal::screen::{Panel, PanelKind, Scene, View, event_loop, member_index};
use crate::verdict::{Verdict, reject_input};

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
was opened come from the members' own history. The work's lane is green only
while no member reports a problem. The jobs' lanes follow it, the worst first.

  role   leader, follower, or a candidate that is requesting votes
  heard  when the leader last heard from the member
  ready  whether the member can take part in elections
  disk   good, or why it cannot vote; amnesiac means that it is not admitted
  work   whether the application's work is running on the member
  note   the application's status text, or why the member does not answer

  ↑ ↓ or 1 2 3  select a member
  t  transfer leadership to it; if it is the leader, to the best successor
  r  make the leader step down
  g  show the next group, if there are several

t and r ask for confirmation. They are admin commands: a member accepts them if
it is yours and on loopback, has local_admin, or lists your TLS certificate.";

/// The time that one column of a lane covers.
const COLUMN_MS: u64 = 1_000;
/// The number of samples kept per group: a quarter of an hour.
const HISTORY_MAX: usize = 3_600;
const PANEL_LINES_MIN: usize = 4;
const CHANGES_MAX: usize = 200;

pub(crate) fn watch(arguments: &Watch, out: &mut dyn Write) -> io::Result<Verdict> {
    if !event_loop::is_available() {
        let reason = "this screen needs a terminal. `hustings watch` without --tui prints each change as a line";
        return reject_input(out, reason);
    }
    let security = arguments.reach.security().map_err(io::Error::other)?;
    let (updates, receiver) = mpsc::channel();
    let (request_tx, request_rx) = unbounded_channel();
    let (addresses, timeout) = (arguments.addresses.clone(), arguments.reach.timeout());
    let poller =
        Poller { addresses, security, timeout, tls_flag: arguments.reach.tls_flag(), updates };
    std::thread::Builder::new().name("members".to_owned()).spawn(move || poller.run(request_rx))?;
    event_loop::show(&mut LiveView::new(receiver, request_tx))?;
    Ok(Verdict::Success)
}

#[derive(Debug)]
enum Update {
    Survey(Survey),
    /// The result of an admin command.
    Done(String),
}

/// An admin command for a group. `address` is that of a member that should know the leader.
#[derive(Debug)]
struct AdminRequest {
    order: Order,
    group: GroupId,
    address: Option<String>,
}

/// Polls the members on its own thread, so that the screen never blocks.
struct Poller {
    addresses: Vec<String>,
    security: Security,
    timeout: Duration,
    tls_flag: String,
    updates: Sender<Update>,
}

impl Poller {
    fn run(self, mut request_rx: UnboundedReceiver<AdminRequest>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Ok(runtime) = runtime else { return };
        runtime.block_on(async {
            let mut surveyor = Surveyor::new(&self.addresses, &self.security, self.timeout, false)
                .with_tls_flag(self.tls_flag.clone());
            loop {
                while let Ok(order) = request_rx.try_recv() {
                    self.order(order);
                }
                let survey = surveyor.survey().await;
                if self.updates.send(Update::Survey(survey)).is_err() {
                    return;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
    }

    /// Sends an admin command in its own task, so that polling continues while the work stops.
    fn order(&self, AdminRequest { order, group, address }: AdminRequest) {
        let (security, timeout, updates) =
            (self.security.clone(), self.timeout, self.updates.clone());
        let Some(address) = address.or_else(|| self.addresses.first().cloned()) else { return };
        tokio::spawn(async move {
            let client = admin::AdminClient {
                address: &address,
                security: &security,
                timeout,
                shows_progress: false,
                is_alone: false,
            };
            let done = client.execute(&order, Some(&group)).await;
            let _ = updates.send(Update::Done(done.unwrap_or_else(|failure| failure.to_string())));
        });
    }
}

#[derive(Debug)]
struct GroupSample {
    /// In milliseconds since the screen was opened.
    at: u64,
    /// Each member's state, as its lane draws it.
    marks: BTreeMap<NodeId, Mark>,
    /// The leader and its term.
    leader: Option<(NodeId, u64)>,
    work: Work,
}

#[derive(Debug)]
struct LiveView {
    updates: Receiver<Update>,
    request_tx: UnboundedSender<AdminRequest>,
    uptime: Duration,
    survey: Survey,
    has_polled: bool,
    /// The recent samples, by group name.
    history: BTreeMap<String, VecDeque<GroupSample>>,
    job_lanes: BTreeMap<String, JobLanes>,
    /// Compares successive surveys, and produces the lines in `changes`.
    change_log: ChangeLog,
    changes: VecDeque<String>,
    /// The index of the shown group, modulo the number of groups.
    group: usize,
    selected: usize,
    /// The command that awaits confirmation, and its prompt.
    prompt: Option<(Order, String)>,
    message: String,
    shows_help: bool,
}

impl LiveView {
    fn new(updates: Receiver<Update>, request_tx: UnboundedSender<AdminRequest>) -> LiveView {
        LiveView {
            updates,
            request_tx,
            uptime: Duration::ZERO,
            survey: Survey::default(),
            has_polled: false,
            history: BTreeMap::new(),
            job_lanes: BTreeMap::new(),
            change_log: ChangeLog::default(),
            changes: VecDeque::new(),
            group: 0,
            selected: 0,
            prompt: None,
            message: String::new(),
            shows_help: false,
        }
    }

    fn apply_survey(&mut self, survey: Survey) {
        let at = u64::try_from(self.uptime.as_millis()).unwrap_or(u64::MAX);
        for (name, group) in &survey.groups {
            let marks = group.members().into_iter().map(|node| (node.clone(), mark(group, node)));
            let leader = group.leader().map(|(leader, term)| (leader.clone(), term));
            let sample = GroupSample { at, marks: marks.collect(), leader, work: Work::of(group) };
            self.job_lanes.entry(name.clone()).or_default().add(group, sample.work, at / COLUMN_MS);
            self.history.entry(name.clone()).or_default().push_back(sample);
        }

        // A group for which no member answered still needs a sample, so that its lanes move on.
        for (name, polls) in &mut self.history {
            if !survey.groups.contains_key(name) {
                let marks = BTreeMap::new();
                polls.push_back(GroupSample { at, marks, leader: None, work: Work::Unknown });
            }
            polls.drain(..polls.len().saturating_sub(HISTORY_MAX));
        }

        self.changes.extend(self.change_log.lines(&survey, self.uptime));
        self.changes.drain(..self.changes.len().saturating_sub(CHANGES_MAX));
        self.survey = survey;
        self.has_polled = true;
    }

    fn shown_group(&self) -> Option<(&str, &Group)> {
        let groups = &self.survey.groups;
        let at = self.group.checked_rem(groups.len())?;
        groups.iter().nth(at).map(|(name, group)| (name.as_str(), group))
    }

    /// Asks the user to confirm a transfer to the selected member, or else a resignation.
    fn prompt_for_order(&mut self, is_transfer: bool) {
        let prompt_text = self.shown_group().map(|(_, group)| {
            let (leader, _) = group.leader().ok_or("There is no leader.")?;
            if !is_transfer {
                return Ok((Order::Resign, format!("Make {leader} step down?")));
            }
            let selected = group.members().into_iter().nth(self.selected);
            let to = selected.filter(|selected| *selected != leader).cloned();
            let successor = to.as_ref().map_or("the best successor", NodeId::as_str);
            let prompt = format!("Transfer leadership from {leader} to {successor}?");
            Ok((Order::Transfer { to, waits: true }, prompt))
        });
        match prompt_text.unwrap_or(Err("No member answers.")) {
            Ok((order, prompt)) => self.prompt = Some((order, prompt)),
            Err(reason) => reason.clone_into(&mut self.message),
        }
    }

    /// Hands a confirmed command to the poller.
    fn order(&mut self, order: Order) {
        let Some((_, group)) = self.shown_group() else { return };
        let Some(reporter) = group.reporter() else { return };

        // In a partial view the listed addresses do not work, so the poller uses the given one.
        let address =
            group.address_of(&reporter.node).filter(|_| group.partial.is_none()).map(str::to_owned);
        let note = describe_wait(&order, reporter);
        let request = AdminRequest { order, group: reporter.group.clone(), address };
        self.message = match self.request_tx.send(request) {
            Ok(()) => note,
            Err(_) => "Polling has stopped. Restart `hustings watch`.".to_owned(),
        };
    }

    fn lanes(&self, name: &str, members: &[&NodeId], width: usize) -> Lanes {
        let names: Vec<String> = members.iter().map(|node| node.to_string()).collect();
        let jobs = self.job_lanes.get(name);
        let margin = Lanes::margin_with_work(&names, jobs.into_iter().flat_map(JobLanes::names));
        let columns = width.saturating_sub(margin + 2);

        let sample = |poll: &GroupSample| {
            let mark = |node: &&NodeId| poll.marks.get(*node).copied().unwrap_or(Mark::Unknown);
            let leader = poll.leader.as_ref().and_then(|(leader, term)| {
                Some((members.iter().position(|node| *node == leader)?, *term))
            });
            let marks = members.iter().map(mark).collect();
            Sample { at: poll.at, marks, leader, work: Some(poll.work) }
        };
        let polls = self.history.get(name);
        let end = polls.and_then(|polls| polls.back()).map_or(0, |last| last.at);

        let mut lanes =
            Lanes::new(names, polls.into_iter().flatten().map(sample), end, COLUMN_MS, columns);
        lanes.jobs = jobs.map(|jobs| jobs.visible(end / COLUMN_MS, columns)).unwrap_or_default();
        lanes
    }

    /// Returns the panels of problems (if any), recent elections and changes.
    fn panels(&self, group: &Group, health: &Health, width: usize) -> Vec<Panel> {
        let lines = |texts: &[String]| -> Vec<Line<'static>> {
            let wrapped = texts.iter().flat_map(|text| wrapped(text, width.saturating_sub(2)));
            wrapped.map(|line| Line::from(format!("  {line}"))).collect()
        };
        let mut problems = summary::problems::entries(group, health);
        let entries = problems.len();
        problems.extend(summary::partial::note(group));

        let elections = group.reporter().map(|reporter| reporter.elections.iter().rev());
        let elections = elections.into_iter().flatten();
        // `told` is a line with the outcome, followed by the requests and replies. If the newest
        // election's outcome is already shown above the member table, show its replies instead.
        let describe = |(at, one): (usize, &ElectionStatus)| {
            let outcome = summary::election_summary(group, one);
            let (_, answers) = one.told.split_once('\n').unwrap_or_default();
            match at {
                0 if summary::last_election(group)
                    .is_some_and(|summary| summary.starts_with(&outcome)) =>
                {
                    let (age, term) = (format_age(one.ago_ms), one.term);
                    format!("{age} ago, term {term}, vote by vote:\n{}", answers.trim_end())
                }
                _ => format!("{} ago: {outcome}", format_age(one.ago_ms)),
            }
        };
        let elections: Vec<String> = elections.enumerate().map(describe).collect();

        let changes: Vec<Line<'static>> = self
            .changes
            .iter()
            .map(|line| Line::from(ellipsize(&format!("  {line}"), width)))
            .collect();

        let panel = |title: &str, lines: Vec<Line<'static>>| {
            let min_lines = lines.len().min(PANEL_LINES_MIN);
            Panel { title: title.to_owned(), lines, min_lines, kind: PanelKind::Text }
        };
        let mut panels = vec![panel("Recent elections, newest first", lines(&elections))];
        if !problems.is_empty() {
            let mut panel = panel("Problems and remedies", lines(&problems));
            panel.kind = PanelKind::Problems;
            // On a small screen, reserve enough lines to show each remedy.
            panel.min_lines =
                lines(&problems[..entries]).len().max(panel.min_lines).max(PANEL_MIN - 1);
            panels.insert(0, panel);
        }
        panels.push(Panel { kind: PanelKind::Log, ..panel("Changes", changes) });
        panels
    }
}

impl View for LiveView {
    fn advance(&mut self, elapsed: Duration) {
        self.uptime += elapsed;
        while let Ok(updates) = self.updates.try_recv() {
            match updates {
                Update::Survey(survey) => self.apply_survey(survey),
                Update::Done(done) => self.message = done,
            }
        }
    }

    fn handle_key(&mut self, key: KeyCode) -> bool {
        if std::mem::take(&mut self.shows_help) {
            return false;
        }
        if let Some((order, _)) = self.prompt.take() {
            self.message.clear();
            if key == KeyCode::Char('y') {
                self.order(order);
            }
            return false;
        }

        let members = self.shown_group().map_or(0, |(_, group)| group.members().len());
        match (key, member_index(key)) {
            (_, Some(at)) if at < members => self.selected = at,
            (KeyCode::Up, _) => self.selected = self.selected.saturating_sub(1),
            (KeyCode::Down, _) if self.selected + 1 < members => self.selected += 1,
            (KeyCode::Char('t'), _) => self.prompt_for_order(true),
            (KeyCode::Char('r'), _) => self.prompt_for_order(false),
            (KeyCode::Char('g'), _) => (self.group, self.selected) = (self.group + 1, 0),
            (KeyCode::Char('?'), _) => self.shows_help = true,
            (KeyCode::Char('q') | KeyCode::Esc, _) => return true,
            _ => {}
        }
        false
    }

    fn scene(&self, width: usize) -> Scene {
        let prompt_text = self.prompt.as_ref().map(|(_, prompt)| format!("{prompt}  y or n"));
        let unanswered =
            self.survey.unanswered.iter().map(|(address, error)| format!("{address}: {error}"));

        // Begin with the scene for when no member answers.
        let mut scene = Scene {
            subject: "polling four times a second".to_owned(),
            clock: String::new(),
            headline: if self.has_polled { "No member answers" } else { "Connecting ..." }
                .to_owned(),
            is_healthy: false,
            explanation: unanswered.collect::<Vec<_>>().join(", "),
            header: Vec::new(),
            rows: Vec::new(),
            selected: self.selected,
            note: String::new(),
            lanes: self.lanes("", &[], width),
            panels: Vec::new(),
            is_prompt: prompt_text.is_some(),
            message: prompt_text.unwrap_or_else(|| self.message.clone()),
            keys: KEYS,
            help: self.shows_help.then_some(HELP),
        };

        let Some((name, group)) = self.shown_group() else { return scene };
        let members: Vec<&NodeId> = group.members().into_iter().collect();
        let header = ["member", "role", "term", "heard", "ready", "disk", "work", "note"];
        scene.clock = match self.survey.groups.len() {
            1 => name.to_owned(),
            groups => format!("{name}, one of {groups} groups"),
        };
        let health = Health::of(group);
        scene.headline = format!("{}\n {health}", summary::headline(group));
        scene.is_healthy =
            health.judgement.status == GroupStatus::Healthy && Work::of(group) == Work::Running;
        scene.explanation = summary::last_election(group).unwrap_or_default();
        scene.header = header.map(str::to_owned).to_vec();
        scene.rows = members.iter().map(|node| (mark(group, node), cells(group, node))).collect();
        scene.note = note(&health);
        scene.lanes = self.lanes(name, &members, width);
        scene.panels = self.panels(group, &health, panel_width(width));
        scene
    }
}

/// `2 problems; last progress 3s ago.`
fn note(health: &Health) -> String {
    let codes = BTreeSet::from_iter(health.judgement.problems.iter().map(|problem| &problem.kind));
    let problems = match codes.len() {
        0 if health.judgement.status == GroupStatus::Unknown => "No problem is visible".to_owned(),
        0 => "No problems".to_owned(),
        1 => "1 problem".to_owned(),
        count => format!("{count} problems"),
    };
    let progress = health.progress().map(|age| format!("; {age}"));
    format!("{problems}{}.", progress.unwrap_or_default())
}

/// Says what a command that was just sent waits for.
fn describe_wait(order: &Order, status: &Status) -> String {
    let runs = Run::in_progress(status);
    if runs.is_empty() || !matches!(order, Order::Transfer { .. }) {
        return "Command sent. Running work ends first.".to_owned();
    }

    let jobs = Vec::from_iter(runs.iter().map(|run| run.job.as_str()));
    format!("The transfer waits for job {}. Quitting calls it off.", jobs.join(", "))
}

fn mark(group: &Group, node: &NodeId) -> Mark {
    let Some(status) = group.statuses.get(node) else {
        return if group.partial.is_some() { Mark::Unknown } else { Mark::Down };
    };
    status.role.known().map_or(Mark::Unknown, |role| Mark::of(role, status.leader.is_some()))
}

/// Returns a member's table row. The time of last contact comes from the leader if possible.
fn cells(group: &Group, node: &NodeId) -> Vec<String> {
    let reporter = group.reporter();
    let heard = match reporter.and_then(|reporter| reporter.member(node)).map(|peer| peer.heard_ms)
    {
        _ if reporter.is_some_and(|reporter| reporter.node == *node) => "-".to_owned(),
        Some(Some(0..1_000)) => "now".to_owned(),
        Some(Some(ms)) => format!("{} ago", format_age(ms)),
        Some(None) | None => "never".to_owned(),
    };
    let Some(status) = group.statuses.get(node) else {
        let note = match group.unreachable.get(node) {
            _ if group.partial.is_some() => summary::partial::state(group, node),
            Some((_, error)) => error.to_string(),
            None => "address unknown".to_owned(),
        };
        let dash = || "-".to_owned();
        return vec![node.to_string(), dash(), dash(), heard, dash(), dash(), dash(), note];
    };

    let own = status.member(node);
    vec![
        node.to_string(),
        status.role.known().map_or(status.role.as_str(), |role| role.words()).to_owned(),
        status.term.to_string(),
        heard,
        if status.ready { "yes" } else { "no" }.to_owned(),
        own_disk(status).unwrap_or("-").to_owned(),
        status.working.to_string(),
        own.map(|own| note::note(own, Some(status))).unwrap_or_default(),
    ]
}

#[cfg(test)]
mod tests;
