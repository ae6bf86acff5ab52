//! Parses the text of a simulator script into commands. `Story::parse` has the syntax.

use std::time::Duration;

use bytes::Bytes;

use super::command::{
    Command, Compare, Comparison, DiskChange, Edge, EventText, Expectation, Fact, LinkChange,
    Misconfigured, Setting, Show, all_edges,
};
use super::{Line, OUTPUT, Story, lines_of};
use crate::raft::config::{Config, Timing};
use crate::raft::event::Role;
use crate::raft::message::Reason;
use crate::raft::node::Input;
use crate::raft::record::MEMBERS_MAX;
use crate::raft::types::{ClusterId, NodeId, Time, nanos};
use crate::sim::Death;
use crate::sim::options::{DiskOptions, FaultOptions, LinkOptions, UserOptions};

mod control;
mod inject;
mod options;
mod tokens;

use tokens::Tokens;

/// A syntax error in a scenario script, with its position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}:{line}:{column}: expected {expected}, found {found}")]
pub struct ParseError {
    /// The file, as it was named by the caller.
    pub file: String,
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
    /// A description of the valid input at that position.
    pub expected: String,
    /// The token that was found instead.
    pub found: String,
}

type Parsed<T> = Result<T, ParseError>;

const RUN_UNTIL_LIMIT: Duration = Duration::from_secs(10);

/// The default duration of a message and of a write.
const DEFAULT_DELAY: Duration = Duration::from_millis(1);

const SETTINGS: [&str; 10] = [
    "nodes", "founders", "seed", "timing", "settings", "witness", "priority", "trust", "volatile",
    "stray",
];

const COMMANDS: &str = "a command (nodes, founders, seed, timing, settings, witness, priority, trust, volatile, stray, start, \
    restart, crash, vanish, wipe, lose, restore, return, pause, shutdown, retime, pace, cut, heal, open, stall, link, delay, loss, duplicate, reset, refuse, disk, fail, \
    clock, boot, campaign, resign, transfer, add, remove, proclaim, ask, work, idle, version, faults, calm, inject, run, mark, show, \
    expect, require)";

pub(super) fn story(file: &str, text: &str) -> Parsed<Story> {
    let mut parser = Parser { setting: Setting::new(), begun: false, marked: false };
    let mut lines = Vec::new();
    for (at, text) in lines_of(text).enumerate().filter(|(_, text)| !text.starts_with(OUTPUT)) {
        let mut tokens = Tokens::of(file, at + 1, text)?;
        let command = if tokens.is_at_end() { None } else { Some(parser.command(&mut tokens)?) };
        lines.push(Line { number: at + 1, text: text.to_owned(), command });
    }
    Ok(Story { setting: parser.setting, lines })
}

#[derive(Debug)]
struct Parser {
    setting: Setting,
    /// Whether a command other than a setting has been parsed.
    begun: bool,
    marked: bool,
}

impl Parser {
    fn command(&mut self, tokens: &mut Tokens<'_>) -> Parsed<Command> {
        if let Some(command) = self.setting(tokens)? {
            tokens.end()?;
            return Ok(command);
        }
        if self.setting.nodes.is_empty() {
            return Err(tokens.expected("nodes NAME..., before any other command but a setting"));
        }
        self.begun = true;
        let command = match self.node_command(tokens)? {
            Some(command) => command,
            None => match self.environment_command(tokens)? {
                Some(command) => command,
                None => self.control_command(tokens)?,
            },
        };
        tokens.end()?;
        Ok(command)
    }

    fn setting(&mut self, tokens: &mut Tokens<'_>) -> Parsed<Option<Command>> {
        if self.begun && SETTINGS.iter().any(|word| tokens.is(word)) {
            return Err(tokens.expected("a command that is no setting: those come first"));
        }
        if tokens.take("nodes") {
            while !tokens.is_at_end() {
                let name = self.new_name(tokens)?;
                self.setting.nodes.push(name);
            }
            if self.setting.nodes.is_empty() {
                return Err(tokens.expected("the names of the nodes"));
            }
        } else if tokens.take("founders") {
            const FOUNDERS: &str = "the first of the nodes, in their order";
            let founders = self.nodes(tokens)?;
            if founders.iter().enumerate().any(|(at, node)| at != *node) {
                return Err(tokens.reject_last(FOUNDERS));
            }
            self.setting.founders = Some(founders.len());
        } else if tokens.take("seed") {
            self.setting.seed = tokens.number("a number")?;
        } else if tokens.take("timing") {
            if self.setting.settings.is_some() {
                return Err(tokens.reject_last("no `timing`, since `settings` determine it"));
            }
            self.setting.timing = timing(tokens, Timing::default())?;
        } else if tokens.take("settings") {
            if self.setting.settings.is_some() || self.setting.timing != Timing::default() {
                return Err(tokens.reject_last("only one line of `settings` or `timing`"));
            }
            let settings = options::settings(tokens)?;
            self.setting.timing = settings.timing().clone();
            self.setting.settings = Some(settings);
        } else if tokens.take("witness") {
            let witnesses = self.nodes(tokens)?;
            self.setting.witnesses.extend(witnesses);
        } else if tokens.take("priority") {
            let node = self.node(tokens)?;
            let priority = tokens.number("a priority, 0 to 255")?;
            self.setting.priorities.push((node, priority));
        } else if tokens.take("trust") {
            tokens.keyword("refused")?;
            self.setting.trust_refused = true;
        } else if tokens.take("volatile") {
            self.setting.volatile = true;
        } else if tokens.take("stray") {
            let machine = self.misconfigured(tokens)?;
            self.setting.misconfigured.push(machine);
        } else {
            return Ok(None);
        }
        Ok(Some(Command::Set))
    }

    fn new_name(&self, tokens: &mut Tokens<'_>) -> Parsed<String> {
        let name = tokens.word("the name of a node")?;
        if NodeId::new(name).is_err() || self.setting.names().contains(&name) {
            return Err(tokens.reject_last("a name that is valid and new"));
        }
        if self.setting.names().len() == MEMBERS_MAX {
            return Err(tokens.reject_last(&format!("at most {MEMBERS_MAX} nodes")));
        }
        Ok(name.to_owned())
    }

    /// Parses the arguments of `stray`: a host with another cluster name or timing.
    fn misconfigured(&self, tokens: &mut Tokens<'_>) -> Parsed<Misconfigured> {
        let mut machine = Misconfigured { node: self.node(tokens)?, cluster: None, timing: None };
        if tokens.next_begins("cluster=") {
            const KEY: &str = "cluster= with a valid name";
            let (_, value) = tokens.pair(KEY)?;
            ClusterId::new(value).map_err(|_| tokens.reject_last(KEY))?;
            machine.cluster = Some(value.to_owned());
        }
        if !tokens.is_at_end() {
            machine.timing = Some(timing(tokens, self.setting.timing.clone())?);
        }
        Ok(machine)
    }

    fn node_command(&mut self, tokens: &mut Tokens<'_>) -> Parsed<Option<Command>> {
        Ok(Some(if tokens.take("start") || tokens.take("restart") {
            Command::Start(self.nodes(tokens)?)
        } else if tokens.take("crash") {
            Command::Kill(self.nodes(tokens)?, Death::Killed)
        } else if tokens.take("vanish") {
            Command::Kill(self.nodes(tokens)?, Death::Vanished)
        } else if tokens.take("wipe") {
            Command::Wipe(self.node(tokens)?)
        } else if tokens.take("lose") {
            Command::Lose(self.node(tokens)?)
        } else if tokens.take("restore") {
            Command::Restore(self.node(tokens)?)
        } else if tokens.take("return") {
            Command::Return(self.node(tokens)?)
        } else if tokens.take("boot") {
            let node = self.node(tokens)?;
            Command::Boot(node, Time(nanos(tokens.duration()?).max(1)), tokens.ppm()?)
        } else if tokens.take("retime") {
            Command::Retime(timing(tokens, self.setting.timing.clone())?)
        } else if tokens.take("pause") {
            Command::Pause(self.node(tokens)?, tokens.duration()?)
        } else if tokens.take("shutdown") {
            Command::Input(self.node(tokens)?, Input::Shutdown)
        } else if tokens.take("campaign") {
            Command::Input(self.node(tokens)?, Input::Campaign)
        } else if tokens.take("resign") {
            Command::Input(self.node(tokens)?, Input::Resign)
        } else if tokens.take("transfer") {
            let from = self.node(tokens)?;
            let to = if tokens.is_at_end() { None } else { Some(self.node(tokens)?) };
            Command::Input(from, Input::Transfer(to.map(|to| self.id(to))))
        } else if tokens.take("add") {
            let leader = self.node(tokens)?;
            Command::Input(leader, Input::AddMember(self.node(tokens).map(|node| self.id(node))?))
        } else if tokens.take("remove") {
            let leader = self.node(tokens)?;
            Command::Input(
                leader,
                Input::RemoveMember(self.node(tokens).map(|node| self.id(node))?),
            )
        } else if tokens.take("proclaim") {
            let node = self.node(tokens)?;
            Command::Input(node, Input::Proclaim(Bytes::from(tokens.quoted()?.to_owned())))
        } else if tokens.take("ask") {
            Command::Input(self.node(tokens)?, Input::AskPromise(tokens.duration()?))
        } else if tokens.take("pace") {
            Command::Input(self.node(tokens)?, Input::Pace(tokens.duration()?))
        } else if tokens.take("set") {
            let node = self.node(tokens)?;
            let named = |tokens: &mut Tokens<'_>| self.node(tokens).map(|node| self.id(node));
            Command::Input(node, Input::Control(control::control(tokens, named)?))
        } else if tokens.take("work") {
            Command::Work(self.nodes(tokens)?, options::work(tokens)?)
        } else if tokens.take("idle") {
            Command::Work(self.nodes(tokens)?, UserOptions::idle())
        } else {
            return Ok(None);
        }))
    }

    fn environment_command(&mut self, tokens: &mut Tokens<'_>) -> Parsed<Option<Command>> {
        Ok(Some(if tokens.take("fail") {
            tokens.keyword("disk")?;
            Command::Disk(self.nodes(tokens)?, DiskChange::Fail)
        } else if tokens.take("disk") {
            let nodes = self.nodes(tokens)?;
            let change = if tokens.next_contains("=") {
                DiskChange::Options(options::keyed(tokens, DiskOptions::steady(DEFAULT_DELAY))?)
            } else {
                DiskChange::Write(tokens.duration()?)
            };
            Command::Disk(nodes, change)
        } else if tokens.take("cut") {
            Command::Links(self.edges(tokens)?, LinkChange::Cut)
        } else if tokens.take("heal") {
            if tokens.take("disk") {
                return Ok(Some(Command::Disk(self.nodes(tokens)?, DiskChange::Heal)));
            }
            let edges = if tokens.is_at_end() { self.all_edges() } else { self.edges(tokens)? };
            Command::Links(edges, LinkChange::Heal)
        } else if tokens.take("open") {
            let edges = if tokens.is_at_end() { self.all_edges() } else { self.edges(tokens)? };
            Command::Links(edges, LinkChange::Open)
        } else if tokens.take("stall") {
            Command::Links(self.edges(tokens)?, LinkChange::Stall)
        } else if tokens.take("link") {
            Command::Links(
                self.edges(tokens)?,
                LinkChange::Options(options::keyed(tokens, LinkOptions::steady(DEFAULT_DELAY))?),
            )
        } else if tokens.take("faults") {
            Command::Faults(options::keyed(tokens, FaultOptions::default())?)
        } else if tokens.take("calm") {
            Command::Calm
        } else if tokens.take("refuse") {
            Command::Refuse(self.edges(tokens)?)
        } else if tokens.take("delay") {
            Command::Links(self.edges(tokens)?, LinkChange::Delay(tokens.duration()?))
        } else if tokens.take("loss") {
            Command::Links(self.edges(tokens)?, LinkChange::Loss(tokens.probability()?))
        } else if tokens.take("duplicate") {
            Command::Links(self.edges(tokens)?, LinkChange::Duplicate(tokens.probability()?))
        } else if tokens.take("reset") {
            Command::Reset(self.edges(tokens)?)
        } else if tokens.take("clock") {
            Command::Clock(self.node(tokens)?, tokens.ppm()?)
        } else if tokens.take("version") {
            Command::Version(self.node(tokens)?, tokens.number("a protocol version")?)
        } else if tokens.take("inject") {
            Command::Inject(self.inject(tokens)?)
        } else {
            return Ok(None);
        }))
    }

    fn control_command(&mut self, tokens: &mut Tokens<'_>) -> Parsed<Command> {
        if tokens.take("run") {
            if !tokens.take("until") {
                return Ok(Command::Run(tokens.duration()?));
            }
            let expectation = self.expectation(tokens)?;
            let limit = if tokens.take("within") { tokens.duration()? } else { RUN_UNTIL_LIMIT };
            return Ok(Command::RunUntil(expectation, limit));
        }
        if tokens.take("mark") {
            self.marked = true;
            return Ok(Command::Mark);
        }
        if tokens.take("show") {
            const SHOWN: &str = "all, brief, nothing or nodes";
            return Ok(Command::Show(match tokens.word(SHOWN)? {
                "all" => Show::All,
                "brief" => Show::Brief,
                "nothing" => Show::Nothing,
                "nodes" => Show::Nodes,
                _ => return Err(tokens.reject_last(SHOWN)),
            }));
        }
        if tokens.take("require") {
            return Ok(Command::Require(options::require(tokens, self.marked)?));
        }
        if tokens.take("expect") {
            return Ok(Command::Expect(self.expectation(tokens)?));
        }
        Err(tokens.expected(COMMANDS))
    }
}

// ---- expectations ----
impl Parser {
    fn expectation(&self, tokens: &mut Tokens<'_>) -> Parsed<Expectation> {
        let from = tokens.position();
        let not = tokens.take("not");
        let fact = self.fact(tokens)?;
        let since_mark = tokens.take("since");
        if since_mark {
            tokens.keyword("mark")?;
            if !self.marked {
                return Err(tokens.reject_last("a mark that was set above"));
            }
        }
        Ok(Expectation { not, fact, since_mark, text: tokens.text_from(from) })
    }

    fn event_text(&self, tokens: &mut Tokens<'_>) -> Parsed<EventText> {
        Ok(EventText { node: self.maybe_node(tokens), text: tokens.quoted()?.to_owned() })
    }

    fn fact(&self, tokens: &mut Tokens<'_>) -> Parsed<Fact> {
        const FACTS: &str = "an expectation (leader, no leader, exclusive, term, role, follows, hears, voted, amnesiac, \
            members, working, holds, elections, changes, refused, event)";
        Ok(match tokens.word(FACTS)? {
            "leader" => Fact::Leader(self.maybe_node(tokens)),
            "no" => {
                tokens.keyword("leader")?;
                Fact::NoLeader
            }
            "exclusive" if tokens.take("none") => Fact::Exclusive(None),
            "exclusive" => Fact::Exclusive(Some(self.node(tokens)?)),
            "term" => Fact::Term(self.maybe_node(tokens), compare(tokens)?),
            "role" => Fact::Role(self.node(tokens)?, role(tokens)?),
            "follows" => Fact::Follows(self.node(tokens)?, self.node(tokens)?),
            "hears" => Fact::Hears(self.node(tokens)?, self.node(tokens)?),
            "voted" => Fact::Voted(self.node(tokens)?, self.node(tokens)?),
            "amnesiac" => Fact::Amnesiac(self.node(tokens)?),
            "members" => Fact::Members(self.node(tokens)?, self.nodes(tokens)?),
            "working" => Fact::Working(self.node(tokens)?),
            "holds" => Fact::Holds(self.node(tokens)?, tokens.quoted()?.to_owned()),
            "elections" => Fact::Elections(self.maybe_node(tokens), compare(tokens)?),
            "changes" => Fact::Changes(compare(tokens)?),
            "refused" => Fact::Refused(self.node(tokens)?, reason(tokens)?),
            "event" => {
                let first = self.event_text(tokens)?;
                if tokens.take("before") {
                    Fact::Before(first, self.event_text(tokens)?)
                } else {
                    Fact::Event(first)
                }
            }
            _ => return Err(tokens.reject_last(FACTS)),
        })
    }
}

// ---- nodes and links ----
impl Parser {
    fn id(&self, node: usize) -> NodeId {
        NodeId::new(self.setting.names()[node]).expect("checked when it was read")
    }

    fn node(&self, tokens: &mut Tokens<'_>) -> Parsed<usize> {
        self.maybe_node(tokens).ok_or_else(|| {
            tokens.expected(&format!("a node of {}", self.setting.names().join(" ")))
        })
    }

    fn maybe_node(&self, tokens: &mut Tokens<'_>) -> Option<usize> {
        self.setting.names().iter().position(|name| tokens.take(name))
    }

    /// Parses one or more nodes. Duplicates are refused, since `cut` makes an edge of each pair.
    fn nodes(&self, tokens: &mut Tokens<'_>) -> Parsed<Vec<usize>> {
        let mut nodes = vec![self.node(tokens)?];
        while let Some(node) = self.maybe_node(tokens) {
            if nodes.contains(&node) {
                return Err(tokens.reject_last("a node that was not named yet"));
            }
            nodes.push(node);
        }
        Ok(nodes)
    }

    /// Parses `a -> b`, `a b - c d`, `a` (all links of one node) or `all`.
    fn edges(&self, tokens: &mut Tokens<'_>) -> Parsed<Vec<Edge>> {
        if tokens.take("all") {
            return Ok(self.all_edges());
        }
        let from = self.nodes(tokens)?;
        let (to, both) = if tokens.take("->") {
            (self.nodes(tokens)?, false)
        } else if tokens.take("-") {
            (self.nodes(tokens)?, true)
        } else {
            ((0..self.setting.names().len()).filter(|node| !from.contains(node)).collect(), true)
        };
        let pairs =
            from.iter().flat_map(|a| to.iter().map(move |b| (*a, *b))).filter(|(a, b)| a != b);
        Ok(pairs
            .flat_map(|(a, b)| [(a, b), (b, a)].into_iter().take(1 + usize::from(both)))
            .collect())
    }

    fn all_edges(&self) -> Vec<Edge> {
        all_edges(self.setting.nodes.len())
    }
}

/// Applies `key=value` pairs to `timing`. `heartbeat=` resets all other values to its defaults.
fn timing(tokens: &mut Tokens<'_>, mut timing: Timing) -> Parsed<Timing> {
    const KEYS: &str = "heartbeat=, election=MIN..MAX, promise=, promise_max=, round_trip_max= or slot= with a duration, or drift=PPM";
    while !tokens.is_at_end() {
        let (key, value) = tokens.pair(KEYS)?;
        let duration = tokens::duration(value);
        let known = match key {
            "heartbeat" => duration.map(|heartbeat| timing = Timing::of(heartbeat)),
            "election" => value.split_once("..").and_then(|(min, max)| {
                timing.election_timeout_min = tokens::duration(min)?;
                timing.election_timeout_max = tokens::duration(max)?;
                Some(())
            }),
            "promise" => duration.map(|promise| timing.promise = promise),
            "promise_max" => duration.map(|promise_max| timing.promise_max = promise_max),
            "round_trip_max" => duration.map(|round_trip| timing.round_trip_max = round_trip),
            "slot" => duration.map(|slot| timing.succession_slot = slot),
            "drift" => tokens::ppm(value)
                .and_then(|ppm| u32::try_from(ppm).ok())
                .map(|ppm| timing.drift_ppm = ppm),
            _ => None,
        };
        known.ok_or_else(|| tokens.reject_last(KEYS))?;
    }

    // Validate the timing as part of a dummy configuration.
    let name = |text| NodeId::new(text).expect("a valid name");
    let mut config =
        Config::new(ClusterId::new("sim").expect("a valid name"), name("a"), vec![name("a")]);
    config.timing = timing;
    match config.validate() {
        Ok(()) => Ok(config.timing),
        Err(error) => Err(tokens.reject_last(&format!("times that go together ({error})"))),
    }
}

fn compare(tokens: &mut Tokens<'_>) -> Parsed<Compare> {
    const SIGNS: &str = "=, <= or >=";
    let comparison = match tokens.word(SIGNS)? {
        "=" => Comparison::Equal,
        "<=" => Comparison::AtMost,
        ">=" => Comparison::AtLeast,
        _ => return Err(tokens.reject_last(SIGNS)),
    };
    Ok(Compare { comparison, number: tokens.number("a number")? })
}

fn role(tokens: &mut Tokens<'_>) -> Parsed<Role> {
    const ROLES: [Role; 5] =
        [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader, Role::Stopped];
    let expected = format!("a role ({})", ROLES.map(Role::code).join(", "));
    tokens.parsed(&expected, |code| ROLES.into_iter().find(|role| role.code() == code))
}

fn reason(tokens: &mut Tokens<'_>) -> Parsed<Reason> {
    let codes: Vec<&str> = Reason::ALL.iter().map(|reason| reason.code()).collect();
    let expected = format!("a reason ({})", codes.join(", "));
    tokens
        .parsed(&expected, |code| Reason::ALL.iter().copied().find(|reason| reason.code() == code))
}
