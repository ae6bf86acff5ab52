//! The lines of a journal: `{"v":2,"event":{...}}`. Version 1 has other words for some things.

mod kind;
mod scan;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use super::fact::{Fact, LogId, Role};
use super::input::{Each, Place};
use super::name::Names;
use super::value::{Fields, Value};
use super::{Flaw, Record, State, Who, report};
use kind::Kind;

/// Versions of lines that are understood.
const VERSIONS: [u64; 2] = [1, 2];
/// More starts of nodes than any journal has. Then all are forgotten, and known anew from then on.
const LIVES_MAX: usize = 64 * 1024;
/// More events than a node has before it knows its cluster, unless it waits long to be admitted.
const HELD_MAX: usize = 64;
/// More requests than a node has open at a time.
const ASKED_MAX: usize = 64;

/// What is remembered from one line to the next.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// Who spoke last, as an event has it: nearly always the next event says the same.
    speaker: Option<(Box<str>, usize)>,
    known: HashMap<Who, usize>,
    lives: Vec<Life>,
    /// Where the clocks of a start are, whatever random number it has: a `run` names none.
    clocks: HashMap<Who, usize>,
    anchors: Vec<Option<Anchor>>,
    /// Each start by its own words, which do not say yet how its cluster was founded, and its place
    /// among those below.
    starts: HashMap<Who, usize>,
    /// What starts told before they knew their cluster.
    held: Vec<Vec<Record>>,
}

/// Both clocks of a start, read at one moment.
#[derive(Debug, Clone, Copy)]
struct Anchor {
    wall: u64,
    at: u64,
}

/// A start of a node.
#[derive(Debug)]
struct Life {
    who: Arc<Who>,
    is_founded: bool,
    /// Its place among what is held.
    start: usize,
    /// Its place among the anchors.
    clock: usize,
    /// Who asked for votes and was not answered yet.
    asked: VecDeque<Asked>,
}

#[derive(Debug, Clone)]
struct Asked {
    call: u64,
    incarnation: Option<u64>,
    last: Option<LogId>,
}

/// An event, without who says it and without its kind.
struct Event<'a> {
    at: u64,
    wall: Option<u64>,
    sequence: u64,
    term: u64,
    role: &'a str,
    leader: Option<&'a str>,
    voted_for: Option<&'a str>,
}

impl Journal {
    /// Reads a line, and gives its record away.
    pub(super) fn read_line(
        &mut self,
        names: &mut Names,
        place: &Place,
        text: &[u8],
        each: Each<'_>,
    ) -> Result<(), Flaw> {
        // Once for the whole line: a good part of the time would go into looking at each name.
        let text = std::str::from_utf8(text).map_err(|_| place.flaw("is no text".to_owned()))?;
        let known = self.speaker.as_ref().map(|(known, _)| &**known);
        let read = if let Some((who, event, kind)) = scan::event(text, known) {
            let speaker = self.speaker_as_written(names, who);
            speaker.map(|speaker| self.event(names, place, (speaker, &event, &kind), each))
        } else {
            let line = scan::fields(text).map_err(|error| place.no_json(&error))?;
            let version = line.number("v").ok_or_else(|| place.unknown())?;
            if !VERSIONS.contains(&version) {
                let reason = format!("is of version {version}, and only 1 and 2 are understood");
                return Err(place.flaw(reason));
            }
            self.line(names, place, &line, each)
        };
        let reason = "is a journal's line that lacks a field, or of a kind that this release does \
                      not know: use the original file, or a newer hustings";
        read.ok_or_else(|| place.flaw(reason.to_owned()))
    }

    /// Reads a line whose fields are in any order.
    fn line(
        &mut self,
        names: &mut Names,
        place: &Place,
        line: &Fields<'_>,
        each: Each<'_>,
    ) -> Option<()> {
        let (part, wall) = (|key| line.get(key)?.fields(), line.number("wall_unix_ns"));
        if let Some(fields) = part("event") {
            let event = Event {
                at: fields.number("at")?,
                wall,
                sequence: fields.number("sequence")?,
                term: fields.number("term")?,
                role: fields.text("role")?,
                leader: fields.text("leader"),
                voted_for: fields.text("voted_for"),
            };
            let speaker = self.speaker(names, fields.get("who")?.fields()?)?;
            self.event(names, place, (speaker, &event, fields.get("kind")?.fields()?), each);
        } else if let Some(run) = part("run") {
            self.anchor(names, run)?;
            if let Some(term) = line.number("term") {
                let speaker = self.speaker(names, run)?;
                let state = report::state(line, &self.lives[speaker].who.node, names)?;
                let fact = report::of_line(line, &state, names)?;
                let record = self.record(speaker, place, (run.number("at"), None), fact);
                self.give(speaker, Record { term: Some(term), state: Some(state), ..record }, each);
            }
        } else if let Some(repeated) = part("repeated") {
            let speaker = self.speaker(names, repeated.get("who")?.fields()?)?;
            let count = |pair: &Value<'_>| match pair.list() {
                [outcome, count] => Some((names.get(outcome.text()?), count.number()?)),
                _ => None,
            };
            let elections = repeated.list("elections").iter().filter_map(count).collect();
            let fact = Fact::Repeated { events: repeated.number("events")?, elections };
            let record = self.record(speaker, place, (repeated.number("until"), wall), fact);
            self.give(speaker, record, each);
        } else if let (events, Some((_, speaker))) = (line.number("dropped")?, &self.speaker) {
            let record = self.record(*speaker, place, (None, None), Fact::Dropped { events });
            self.give(*speaker, record, each);
        }
        Some(())
    }

    fn event(
        &mut self,
        names: &mut Names,
        place: &Place,
        (speaker, event, fields): (usize, &Event<'_>, &Fields<'_>),
        each: Each<'_>,
    ) {
        let fact = Kind { event, fields, names, life: &mut self.lives[speaker] }.fact();
        let state = Role::of(event.role).map(|role| State {
            role,
            leader: event.leader.map(|name| names.get(name)),
            voted_for: event.voted_for.map(|name| names.get(name)),
        });
        let record = self.record(speaker, place, (Some(event.at), event.wall), fact);
        let record =
            Record { sequence: Some(event.sequence), term: Some(event.term), state, ..record };
        self.give(speaker, record, each);
    }

    /// Keeps what was told before the node knew its cluster until that is known.
    fn give(&mut self, speaker: usize, record: Record, each: Each<'_>) {
        let Life { who, is_founded, start, .. } = &self.lives[speaker];
        let held = &mut self.held[*start];
        if *is_founded && held.is_empty() {
            return each(Ok(record));
        }
        if !is_founded && held.len() < HELD_MAX {
            return held.push(record);
        }
        let known = std::mem::take(held).into_iter();
        let known = known.map(|record| Record { who: Arc::clone(who), ..record });
        known.chain([record]).for_each(|record| each(Ok(record)));
    }

    /// Gives what no later line explains.
    pub(super) fn end(&mut self, each: Each<'_>) {
        self.held.iter_mut().flat_map(std::mem::take).for_each(|record| each(Ok(record)));
    }

    /// Forgets who spoke, and nothing that was told.
    fn forget(&mut self) {
        let held = std::mem::take(&mut self.held).into_iter().flatten().collect();
        *self = Journal { held: vec![held], ..Journal::default() };
    }

    fn speaker_as_written(&mut self, names: &mut Names, who: &str) -> Option<usize> {
        if let Some((known, speaker)) = &self.speaker
            && **known == *who
        {
            return Some(*speaker);
        }
        let speaker = self.speaker(names, &scan::fields(who).ok()?)?;
        self.speaker = Some((who.into(), speaker));
        Some(speaker)
    }

    /// The start that speaks; `None` if it does not say.
    fn speaker(&mut self, names: &mut Names, who: &Fields<'_>) -> Option<usize> {
        let identity = Identity::of(names, who)?;
        let known = self.known.get(&identity.who).copied();
        let speaker = known.unwrap_or_else(|| self.add(identity));
        self.speaker.take_if(|(_, last)| *last != speaker);
        self.speaker.get_or_insert_with(|| (Box::default(), speaker));
        Some(speaker)
    }

    fn add(&mut self, identity: Identity) -> usize {
        if self.lives.len() >= LIVES_MAX {
            self.forget();
        }
        let Identity { who, plain, is_founded } = identity;
        let clock = self.clock(&plain);
        let held = &mut self.held;
        let start = *self.starts.entry(plain).or_insert_with(|| {
            held.push(Vec::new());
            held.len() - 1
        });
        self.known.insert(who.clone(), self.lives.len());
        let (who, asked) = (Arc::new(who), VecDeque::new());
        self.lives.push(Life { who, is_founded, start, clock, asked });
        self.lives.len() - 1
    }

    fn clock(&mut self, who: &Who) -> usize {
        let anchors = &mut self.anchors;
        *self.clocks.entry(Who { start: None, ..who.clone() }).or_insert_with(|| {
            anchors.push(None);
            anchors.len() - 1
        })
    }

    fn record(
        &self,
        speaker: usize,
        place: &Place,
        (at, own): (Option<u64>, Option<u64>),
        fact: Fact,
    ) -> Record {
        let Life { who, clock, .. } = &self.lives[speaker];
        let wall = |anchor: Anchor| {
            u64::try_from(i128::from(anchor.wall) + i128::from(at?) - i128::from(anchor.at)).ok()
        };
        Record {
            who: Arc::clone(who),
            wall: own.or_else(|| self.anchors[*clock].and_then(wall)),
            local: at,
            sequence: None,
            term: None,
            state: None,
            fact,
            source: place.source(None),
        }
    }

    /// A `run` line: how the clock of a start relates to the wall's from here on.
    fn anchor(&mut self, names: &mut Names, run: &Fields<'_>) -> Option<()> {
        let Identity { plain, .. } = Identity::of(names, run)?;
        let anchor = Anchor { wall: run.number("wall_unix_ns")?, at: run.number("at")? };
        if self.anchors.len() >= LIVES_MAX {
            self.forget();
        }
        let clock = self.clock(&plain);
        self.anchors[clock] = Some(anchor);
        Some(())
    }
}

/// Who speaks, by a `run` or a `who`.
struct Identity {
    who: Who,
    plain: Who,
    is_founded: bool,
}

impl Identity {
    fn of(names: &mut Names, fields: &Fields<'_>) -> Option<Identity> {
        let disk = fields.text("disk").and_then(|disk| u128::from_str_radix(disk, 16).ok());
        let start = fields.text("start").and_then(|start| u64::from_str_radix(start, 16).ok());
        let start = start.or_else(|| fields.number("start_id")).or_else(|| fields.number("life"));
        let (cluster, group) = (names.get(fields.text("cluster")?), fields.text("group")?);
        let founding = fields.number("cluster_hash");
        let plain = Who {
            group: names.get(group),
            node: names.get(fields.text("node")?),
            incarnation: fields.number("incarnation")?,
            disk,
            // An earlier release says 0.
            start: start.filter(|start| *start != 0),
            cluster,
        };
        let group = names.group(&plain.cluster, group, founding.unwrap_or(0));
        let who = Who { group, ..plain.clone() };
        // Where no line says so, none is waited for.
        Some(Identity { who, plain, is_founded: founding != Some(0) })
    }
}
