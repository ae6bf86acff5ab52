//! Builds the page's list of events, and the arrows of their messages.

use serde::{Serialize, Serializer};

use super::detail::{Detail, EVENTS_MAX};
use super::encoding::{Texts, Viewport};
use crate::explain::Event;
use crate::render::group::GroupChart;
use crate::render::message::{MessageKind, messages};
use crate::{Fact, OrderBy};

/// Rare events come on top of the budget for detailed elections, so the hard limit is higher.
const LISTED_MAX: usize = 2 * EVENTS_MAX;

pub(super) struct EventList {
    pub(super) events: Vec<EventData>,
    pub(super) files: Vec<String>,
}

/// `node`, `text` and `file` are indexes.
pub(super) struct EventData {
    at: u64,
    node: usize,
    text: usize,
    file: usize,
    line: u64,
    trace: Option<String>,
}

/// `from`, `to` and `note` are indexes.
pub(super) struct MessageData {
    from: usize,
    to: usize,
    sent: u64,
    arrived: Option<u64>,
    kind: MessageKind,
    note: usize,
}

pub(super) fn event_list(
    group: &GroupChart,
    detail: &Detail,
    view: Viewport,
    texts: &mut Texts,
) -> EventList {
    let mut events = Vec::new();
    let mut files = Texts::default();
    for event in group.events(group.shown) {
        let Event { at, record } = event;
        let is_listed = !is_noise(event) && (detail.covers(at.0) || is_rare(&record.fact));
        if !is_listed {
            continue;
        }
        let Some(node) = group.node(event.node()) else { continue };

        events.push(EventData {
            at: view.at(at.0),
            node,
            text: texts.number(record.fact.told(record.term)),
            file: files.number(record.source.file.to_string()),
            line: record.source.line,
            trace: record.source.known_span().map(|(trace, _)| format!("{trace:032x}")),
        });
        if events.len() == LISTED_MAX {
            break;
        }
    }
    EventList { events, files: without_folder(&files.all) }
}

/// Returns the messages of the detailed elections, in the order of sending.
pub(super) fn message_list(
    group: &GroupChart,
    detail: &Detail,
    view: Viewport,
    texts: &mut Texts,
) -> Vec<MessageData> {
    let mut all = Vec::new();
    for (election, detail) in group.elections.iter().zip(&detail.elections) {
        if detail.has_rounds {
            all.extend(messages(group, election));
        }
    }
    all.order_by_key(|message| message.sent);

    let data = all.into_iter().map(|message| MessageData {
        from: message.from,
        to: message.to,
        sent: view.at(message.sent),
        arrived: message.arrived.map(|at| view.at(at)),
        kind: message.kind,
        note: texts.number(message.note),
    });
    data.collect()
}

impl Serialize for EventData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.at, self.node, self.text, self.file, self.line, &self.trace).serialize(serializer)
    }
}

impl Serialize for MessageData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let MessageData { from, to, sent, arrived, kind, note } = self;
        (from, to, sent, arrived, kind.css(), note).serialize(serializer)
    }
}

/// Whether a fact is listed even outside elections in a long trace.
fn is_rare(fact: &Fact) -> bool {
    if let Fact::JobAttempt(attempt) = fact {
        return attempt.gave_up;
    }
    matches!(
        fact,
        Fact::Started { .. }
            | Fact::Stopped { .. }
            | Fact::Paused { .. }
            | Fact::Alarm { .. }
            | Fact::Condition(_)
            | Fact::PeerLost { .. }
            | Fact::PeerRegained { .. }
            | Fact::WorkDropped { .. }
            | Fact::HolderKilled { .. }
            | Fact::WorkOutcome { .. }
            | Fact::WorkStalled { .. }
            | Fact::JobOrdered { .. }
            | Fact::Handover { .. }
            | Fact::PersistStalled { .. }
            | Fact::LeadershipEnded { .. }
    )
}

/// Whether an event is a status report, or repeats a vote response.
fn is_noise(event: &Event) -> bool {
    let record = &event.record;
    match &record.fact {
        Fact::Alive(_) => true,
        Fact::VoteCounted { .. } => record.source.span.is_some() && record.sequence.is_some(),
        _ => false,
    }
}

/// Strips the directory that all paths share.
fn without_folder(files: &[String]) -> Vec<String> {
    let Some(first) = files.first() else { return Vec::new() };
    let mut common = folder(first);
    for file in files {
        while !file.starts_with(common) {
            common = folder(&common[..common.len() - 1]);
        }
    }
    files.iter().map(|file| file[common.len()..].to_owned()).collect()
}

/// Returns `path` up to and including its last separator.
fn folder(path: &str) -> &str {
    path.rfind(['/', '\\']).map_or("", |at| &path[..=at])
}
