//! Formats commands as the text of a simulator script: the inverse of parsing.

use std::fmt::Write;
use std::time::Duration;

use super::command::{
    Command, DiskChange, Edge, Inject, LinkChange, Misconfigured, Require, Setting, Show,
};
use super::keys::{Field, Key, Keyed};
use crate::member::elector::StartWhen;
use crate::raft::config::Timing;
use crate::raft::message::RequestBody;
use crate::raft::node::{Control, Input};
use crate::raft::record::RecordId;
use crate::raft::types::Term;
use crate::sim::Death;
use crate::sim::options::UserOptions;

/// A script: its setting and its commands, a line each.
pub(crate) fn script(setting: &Setting, commands: &[Command]) -> String {
    let mut lines = self::setting(setting);
    let printer = Printer { names: setting.names() };
    lines.extend(commands.iter().flat_map(|command| printer.command(command)));
    lines.join("\n") + "\n"
}

fn setting(setting: &Setting) -> Vec<String> {
    let mut lines = vec![format!("nodes {}", setting.nodes.join(" "))];
    if setting.founders.is_some() {
        lines.push(format!("founders {}", setting.nodes[..setting.founders()].join(" ")));
    }
    lines.push(format!("seed {}", setting.seed));
    lines.push(match &setting.settings {
        Some(settings) => {
            let pairs = settings.given.iter().map(|(key, value)| format!(" {key}={value}"));
            format!("settings{}", pairs.collect::<String>())
        }
        None => format!("timing {}", timing(&setting.timing)),
    });

    let names = setting.names();
    lines.extend(setting.witnesses.iter().map(|at| format!("witness {}", names[*at])));
    lines.extend(
        setting
            .priorities
            .iter()
            .map(|(at, priority)| format!("priority {} {priority}", names[*at])),
    );
    if setting.trust_refused {
        lines.push("trust refused".to_owned());
    }
    if setting.volatile {
        lines.push("volatile".to_owned());
    }
    lines.extend(
        setting
            .misconfigured
            .iter()
            .map(|machine| self::misconfigured(names[machine.node], machine)),
    );
    lines
}

fn misconfigured(name: &str, machine: &Misconfigured) -> String {
    let cluster =
        machine.cluster.as_ref().map(|cluster| format!(" cluster={cluster}")).unwrap_or_default();
    let timing =
        machine.timing.as_ref().map(|times| format!(" {}", timing(times))).unwrap_or_default();
    format!("stray {name}{cluster}{timing}")
}

/// The heartbeat interval, and each value that differs from its default for that interval.
fn timing(timing: &Timing) -> String {
    let plain = Timing::of(timing.heartbeat);
    let mut text = format!("heartbeat={}", duration(timing.heartbeat));
    let (min, max) = (timing.election_timeout_min, timing.election_timeout_max);
    if (min, max) != (plain.election_timeout_min, plain.election_timeout_max) {
        let _ = write!(text, " election={}", range((min, max)));
    }
    for (key, value, usual) in [
        ("promise", timing.promise, plain.promise),
        ("promise_max", timing.promise_max, plain.promise_max),
        ("round_trip_max", timing.round_trip_max, plain.round_trip_max),
        ("slot", timing.succession_slot, plain.succession_slot),
    ] {
        if value != usual {
            let _ = write!(text, " {key}={}", duration(value));
        }
    }
    if timing.drift_ppm != plain.drift_ppm {
        let _ = write!(text, " drift={}ppm", timing.drift_ppm);
    }
    text
}

struct Printer<'a> {
    names: Vec<&'a str>,
}

impl Printer<'_> {
    fn command(&self, command: &Command) -> Vec<String> {
        let name = |at: &usize| self.names[*at];
        vec![match command {
            // This stands for a line of the setting, which is printed first.
            Command::Set => return Vec::new(),
            Command::Start(nodes) => format!("start {}", self.nodes(nodes)),
            Command::Kill(nodes, Death::Killed) => format!("crash {}", self.nodes(nodes)),
            Command::Kill(nodes, Death::Vanished) => format!("vanish {}", self.nodes(nodes)),
            Command::Wipe(at) => format!("wipe {}", name(at)),
            Command::Lose(at) => format!("lose {}", name(at)),
            Command::Restore(at) => format!("restore {}", name(at)),
            Command::Return(at) => format!("return {}", name(at)),
            Command::Retime(times) => format!("retime {}", timing(times)),
            Command::Pause(at, length) => format!("pause {} {}", name(at), duration(*length)),
            Command::Input(at, input) => {
                return input_command(name(at), input).into_iter().collect();
            }
            Command::Links(edges, change) => {
                let (verb, args) = link(change);
                return self
                    .edges(edges)
                    .iter()
                    .map(|edges| format!("{verb} {edges}{args}"))
                    .collect();
            }
            Command::Reset(edges) => {
                return self.edges(edges).iter().map(|edges| format!("reset {edges}")).collect();
            }
            Command::Refuse(edges) => {
                return self.edges(edges).iter().map(|edges| format!("refuse {edges}")).collect();
            }
            Command::Disk(nodes, change) => match change {
                DiskChange::Write(time) => {
                    format!("disk {} {}", self.nodes(nodes), duration(*time))
                }
                DiskChange::Fail => format!("fail disk {}", self.nodes(nodes)),
                DiskChange::Heal => format!("heal disk {}", self.nodes(nodes)),
                DiskChange::Options(options) => {
                    format!("disk {}{}", self.nodes(nodes), keyed(options))
                }
            },
            Command::Clock(at, ppm) => format!("clock {} {ppm}ppm", name(at)),
            Command::Boot(at, reading, ppm) => {
                format!("boot {} {} {ppm}ppm", name(at), duration(Duration::from_nanos(reading.0)))
            }
            Command::Work(nodes, options) => work(&self.nodes(nodes), options),
            Command::Faults(faults) => format!("faults{}", keyed(faults)),
            Command::Version(at, version) => format!("version {} {version}", name(at)),
            Command::Inject(inject) => self.inject(inject),
            Command::Calm => "calm".to_owned(),
            Command::Require(require) => self::require(*require),
            Command::Run(length) => format!("run {}", duration(*length)),
            Command::RunUntil(condition, limit) => {
                format!("run until {} within {}", condition.text, duration(*limit))
            }
            Command::Mark => "mark".to_owned(),
            Command::Show(show) => format!("show {}", shown(*show)),
            Command::Expect(expectation) => format!("expect {}", expectation.text),
        }]
    }

    fn nodes(&self, nodes: &[usize]) -> String {
        nodes.iter().map(|at| self.names[*at]).collect::<Vec<_>>().join(" ")
    }

    /// Formats edges in a short form if one fits, and otherwise as one entry for each edge.
    fn edges(&self, edges: &[Edge]) -> Vec<String> {
        let Some((a, b)) = edges.first().copied() else { return Vec::new() };
        if edges.len() == self.names.len() * (self.names.len() - 1) {
            return vec!["all".to_owned()];
        }
        if edges.iter().all(|(from, _)| *from == a) {
            let to: Vec<usize> = edges.iter().map(|(_, to)| *to).collect();
            return vec![format!("{} -> {}", self.names[a], self.nodes(&to))];
        }
        if edges.iter().all(|(_, to)| *to == b) {
            let from: Vec<usize> = edges.iter().map(|(from, _)| *from).collect();
            return vec![format!("{} -> {}", self.nodes(&from), self.names[b])];
        }

        // `a - b c`: the edges are exactly the two-way links between `a` and some other nodes.
        let others: Vec<usize> =
            (0..self.names.len()).filter(|at| edges.contains(&(a, *at))).collect();
        let both = |at: &usize| edges.contains(&(*at, a));
        if edges.contains(&(b, a)) && edges.len() == 2 * others.len() && others.iter().all(both) {
            return vec![format!("{} - {}", self.names[a], self.nodes(&others))];
        }
        edges
            .iter()
            .map(|(from, to)| format!("{} -> {}", self.names[*from], self.names[*to]))
            .collect()
    }

    fn inject(&self, inject: &Inject) -> String {
        let (from, to) = (self.names[inject.edge.0], self.names[inject.edge.1]);
        let body = match &inject.body {
            RequestBody::AppendEntries { .. } => "heartbeat",
            RequestBody::PreVote { .. } => "prevote",
            RequestBody::RequestVote { .. } => "vote",
            RequestBody::Resign => "resign",
            RequestBody::TimeoutNow => "timeout_now",
        };
        let Term(term) = inject.term;
        let term = if term == u64::MAX { "max".to_owned() } else { term.to_string() };
        let mut text = format!("inject {from} -> {to} {body} term={term}");
        if let Some(name) = &inject.from {
            let _ = write!(text, " from={name}");
        }
        if let Some(cluster) = &inject.cluster {
            let _ = write!(text, " cluster={cluster}");
        }
        if let Some(incarnation) = inject.incarnation {
            let _ = write!(text, " incarnation={incarnation}");
        }
        if let Some(RecordId { term, index }) = inject.last {
            let _ = write!(text, " last={}.{index}", term.0);
        }
        for (at, member) in inject.members.iter().enumerate() {
            let _ = write!(text, "{}{member}", if at == 0 { " members=" } else { "," });
        }
        text
    }
}

/// `None` for an input that stories have no command for.
fn input_command(name: &str, input: &Input) -> Option<String> {
    Some(match input {
        Input::Shutdown => format!("shutdown {name}"),
        Input::Campaign => format!("campaign {name}"),
        Input::Resign => format!("resign {name}"),
        Input::Transfer(None) => format!("transfer {name}"),
        Input::Transfer(Some(to)) => format!("transfer {name} {to}"),
        Input::AddMember(node) => format!("add {name} {node}"),
        Input::RemoveMember(node) => format!("remove {name} {node}"),
        Input::Proclaim(value) => format!("proclaim {name} \"{}\"", String::from_utf8_lossy(value)),
        Input::AskPromise(promise) => format!("ask {name} {}", duration(*promise)),
        Input::Pace(heartbeat) => format!("pace {name} {}", duration(*heartbeat)),
        Input::Control(control) => format!("set {name} {}", control_words(control)?),
        _ => return None,
    })
}

fn control_words(control: &Control) -> Option<String> {
    let switch = |name: &str, is_on: bool| format!("{name} {}", if is_on { "on" } else { "off" });
    Some(match control {
        Control::EarlyElection(is_on) => switch("early_election", *is_on),
        Control::DeferStallResignation(is_on) => switch("defer_stall", *is_on),
        Control::StorageBlocked(is_on) => switch("storage_blocked", *is_on),
        Control::AvoidSuccession(is_on) => switch("avoid_succession", *is_on),
        Control::AbandonCommit => "abandon_commit".to_owned(),
        Control::AbandonWork => "abandon_work".to_owned(),
        Control::Linger { limit, .. } => format!("linger {}", duration(*limit)),
        Control::LimitLinger(limit) => format!("limit_linger {}", duration(*limit)),
        Control::SuccessorAfterFailure(Some(to)) => format!("successor {to}"),
        _ => return None,
    })
}

/// The command's verb, and the arguments that follow its edges.
fn link(change: &LinkChange) -> (&'static str, String) {
    match change {
        LinkChange::Cut => ("cut", String::new()),
        LinkChange::Heal => ("heal", String::new()),
        LinkChange::Open => ("open", String::new()),
        LinkChange::Stall => ("stall", String::new()),
        LinkChange::Delay(delay) => ("delay", format!(" {}", duration(*delay))),
        LinkChange::Loss(loss) => ("loss", format!(" {loss}")),
        LinkChange::Duplicate(duplicate) => ("duplicate", format!(" {duplicate}")),
        LinkChange::Options(link) => ("link", keyed(link)),
    }
}

/// Returns ` key=value` for each option in `T::KEYS` (`keys.rs`) that has an effect: it is not a
/// probability of 0, and does not depend on one through `only_with`.
fn keyed<T: Keyed>(options: &T) -> String {
    // The accessors are shared with the parser, so they need a mutable value.
    let mut copy = options.clone();
    let mut text = String::new();
    let matters = |key: &&Key<T>| key.only_with.is_none_or(|chance| chance(options) > 0.0);
    for Key { name, field, .. } in T::KEYS.iter().filter(matters) {
        let value = match field {
            Field::Probability(of) => match *of(&mut copy) {
                0.0 => continue,
                probability => probability.to_string(),
            },
            Field::Time(of) => duration(*of(&mut copy)),
            Field::Range(of) => range(*of(&mut copy)),
        };
        let _ = write!(text, " {name}={value}");
    }
    text
}

fn work(nodes: &str, options: &UserOptions) -> String {
    let Some(start) = options.start else { return format!("idle {nodes}") };
    let when = if start == StartWhen::Elected { "elected " } else { "" };
    let mut text = format!("work {nodes} {when}hold {}", range(options.linger));
    if options.start_delay.1 > Duration::ZERO {
        let _ = write!(text, " after {}", range(options.start_delay));
    }
    if let Some(length) = options.length {
        let _ = write!(text, " for {}", range(length));
    }
    text
}

fn require(require: Require) -> String {
    match require {
        Require::LeaderElected(property, limit) => {
            format!("require {property} within {}", duration(limit))
        }
        Require::LeaderKept(property, length) => {
            format!("require {property} for {}", duration(length))
        }
        Require::SameLeader => "require V3 since mark".to_owned(),
        Require::NoTermGrowth(length) => format!("require V4 for {}", duration(length)),
        Require::NoLeader => "require V5".to_owned(),
        Require::LeaderKnown => "require V6".to_owned(),
        Require::HandedOver(limit) => format!("require V7 within {}", duration(limit)),
        Require::Resigned(limit) => format!("require V9 within {}", duration(limit)),
        Require::MemoryBounded => "require V10".to_owned(),
        Require::FewChanges(length) => format!("require V12 for {}", duration(length)),
        Require::FailedOver(limit) => format!("require V15 within {}", duration(limit)),
        Require::Healed(limit) => format!("require V17 within {}", duration(limit)),
        Require::DisksAdmitted(limit) => format!("require D2 within {}", duration(limit)),
    }
}

fn shown(show: Show) -> &'static str {
    match show {
        Show::All => "all",
        Show::Brief => "brief",
        Show::Nothing => "nothing",
        Show::Nodes => "nodes",
    }
}

fn range((low, high): (Duration, Duration)) -> String {
    if low == high { duration(low) } else { format!("{}..{}", duration(low), duration(high)) }
}

/// Formats a duration in whole microseconds, the resolution of a script.
fn duration(duration: Duration) -> String {
    let micros = duration.as_micros();
    if micros > 0 && micros.is_multiple_of(1_000_000) {
        return format!("{}s", micros / 1_000_000);
    }
    let (millis, rest) = (micros / 1000, micros % 1000);
    if rest == 0 {
        format!("{millis}ms")
    } else {
        format!("{millis}.{}ms", format!("{rest:03}").trim_end_matches('0'))
    }
}
