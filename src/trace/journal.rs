//! The lines of a journal: `{"v":2,"event":{...}}`. Version 1 has other words for some things.

mod kind;
mod scan;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::fact::{Fact, LogId, Role};
use super::input::{Each, Place};
use super::name::Names;
use super::value::{Fields, Text, Value};
use super::{Flaw, Record, State, Who};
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
    /// Who spoke last, as it was written: nearly always the next line says the same.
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

#[derive(Deserialize)]
struct Head {
    v: Option<u64>,
}

#[derive(Deserialize)]
struct Line<'a> {
    v: Option<u64>,
    #[serde(borrow)]
    event: Option<Event<'a>>,
    #[serde(borrow)]
    run: Option<Fields<'a>>,
    #[serde(borrow)]
    repeated: Option<Fields<'a>>,
    dropped: Option<u64>,
}

#[derive(Deserialize)]
struct Event<'a> {
    at: u64,
    sequence: u64,
    /// As it is written.
    #[serde(borrow, deserialize_with = "as_written")]
    who: &'a str,
    term: u64,
    #[serde(borrow)]
    role: Text<'a>,
    #[serde(borrow)]
    leader: Option<Text<'a>>,
    #[serde(borrow)]
    voted_for: Option<Text<'a>>,
    #[serde(borrow)]
    kind: Fields<'a>,
}

fn as_written<'de, D: Deserializer<'de>>(from: D) -> Result<&'de str, D::Error> {
    <&RawValue>::deserialize(from).map(RawValue::get)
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
        let speaker = self.speaker.as_ref().map(|(known, _)| &**known);
        if let Some(event) = scan::event(text, speaker) {
            return self.event(names, place, &event, each);
        }
        let line: Line<'_> = serde_json::from_str(text).map_err(|error| {
            // A line of a later version may have other fields.
            let version = serde_json::from_str::<Head>(text).ok().and_then(|head| head.v);
            version.and_then(|version| unknown(version, place)).unwrap_or(place.no_json(&error))
        })?;
        let version = line.v.ok_or_else(|| place.unknown())?;
        if let Some(flaw) = unknown(version, place) {
            return Err(flaw);
        }
        if let Some(event) = line.event {
            self.event(names, place, &event, each)?;
        } else if let Some(run) = line.run {
            self.anchor(names, &run).ok_or_else(|| place.unknown())?;
        } else if let Some(repeated) = line.repeated {
            each(Ok(self.repeated(names, place, &repeated).ok_or_else(|| place.unknown())?));
        } else if let (Some(events), Some((_, speaker))) = (line.dropped, &self.speaker) {
            each(Ok(self.record(*speaker, place, None, Fact::Dropped { events })));
        }
        Ok(())
    }

    fn event(
        &mut self,
        names: &mut Names,
        place: &Place,
        event: &Event<'_>,
        each: Each<'_>,
    ) -> Result<(), Flaw> {
        let speaker = self.speaker(names, event.who).map_err(|error| place.no_json(&error))?;
        let Some(speaker) = speaker else {
            return Err(place.flaw("does not say which node it is about".to_owned()));
        };
        let life = &mut self.lives[speaker];
        let fact = Kind { event, fields: &event.kind, names, life }.fact();
        let name = |names: &mut Names, text: &Option<Text<'_>>| {
            text.as_ref().map(|Text(name)| names.get(name))
        };
        let state = Role::of(&event.role.0).map(|role| State {
            role,
            leader: name(names, &event.leader),
            voted_for: name(names, &event.voted_for),
        });
        let record = self.record(speaker, place, Some(event.at), fact);
        let record =
            Record { sequence: Some(event.sequence), term: Some(event.term), state, ..record };
        self.give(speaker, record, each);
        Ok(())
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

    /// The start that speaks; `None` if it does not say.
    fn speaker(
        &mut self,
        names: &mut Names,
        who: &str,
    ) -> Result<Option<usize>, serde_json::Error> {
        if let Some((known, speaker)) = &self.speaker
            && **known == *who
        {
            return Ok(Some(*speaker));
        }
        let fields: Fields<'_> = serde_json::from_str(who)?;
        let Some(identity) = Identity::of(names, &fields) else { return Ok(None) };
        let speaker = match self.known.get(&identity.who) {
            Some(known) => *known,
            None => self.add(identity),
        };
        self.speaker = Some((who.into(), speaker));
        Ok(Some(speaker))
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

    fn record(&self, speaker: usize, place: &Place, at: Option<u64>, fact: Fact) -> Record {
        let Life { who, clock, .. } = &self.lives[speaker];
        let wall = |anchor: Anchor| {
            u64::try_from(i128::from(anchor.wall) + i128::from(at?) - i128::from(anchor.at)).ok()
        };
        Record {
            who: Arc::clone(who),
            wall: self.anchors[*clock].and_then(wall),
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

    fn repeated(
        &mut self,
        names: &mut Names,
        place: &Place,
        repeated: &Fields<'_>,
    ) -> Option<Record> {
        let identity = Identity::of(names, repeated.get("who")?.fields()?)?;
        let known = self.known.get(&identity.who).copied();
        let speaker = known.unwrap_or_else(|| self.add(identity));
        let count = |pair: &Value<'_>| match pair.list() {
            [outcome, count] => Some((names.get(outcome.text()?), count.number()?)),
            _ => None,
        };
        let elections = repeated.list("elections").iter().filter_map(count).collect();
        let fact = Fact::Repeated { events: repeated.number("events")?, elections };
        Some(self.record(speaker, place, repeated.number("until"), fact))
    }
}

fn unknown(version: u64, place: &Place) -> Option<Flaw> {
    let reason = || format!("is of version {version}, and only 1 and 2 are understood");
    (!VERSIONS.contains(&version)).then(|| place.flaw(reason()))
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
        let start = fields.number("start_id").or_else(|| fields.number("life"));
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
