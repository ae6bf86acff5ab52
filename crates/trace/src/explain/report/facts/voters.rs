//! The voters table of `hustings why`: each member's final state, and how many voters are spare.

use std::collections::BTreeMap;

use serde_json::json;

use super::breaks::Break;
use super::{Line, Remark, Row, Table, when};
use crate::explain::diagnosis::health::Health;
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::history::History;
use crate::explain::timeline::process::{Process, SILENCE_MAX};
use crate::judge::Voters;
use crate::moment::{Moment, iso};
use crate::name::plain;
use crate::{Fact, Name, Peer, printable};
use hustings::internal::conditions::ConditionKind::{
    DiskNotAdmitted, NotAMember, StorageFailed, UnknownNode,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    Running,
    Stopped,
    Silent,
    NotAMember,
}

struct Member<'h> {
    node: &'h Name,
    presence: Presence,
    /// `None` if the evidence does not show when that began.
    since: Option<Moment>,
    note: Remark,
}

/// What a sign of life of the member `by` says of a peer.
struct View<'h> {
    at: Moment,
    by: &'h Name,
    peer: &'h Peer,
}

/// Also lists the nodes that are no voters, if they have recorded anything since `from`.
pub(super) fn table(
    history: &History,
    state: &Health,
    breaks: &[Break<'_>],
    from: Moment,
) -> Table {
    let voters = history.members.voters(state.at);
    let mut members = Vec::from_iter(voters.iter().map(|node| Member::of(history, node, breaks)));

    for member in members.iter_mut().filter(|it| it.presence == Presence::Running) {
        let has_note = !member.note.words.is_empty();
        if let Some(obstacle) = voting_obstacle(history, state, member.node, from) {
            member.note = Remark::new(obstacle);
        } else if !has_note && state.missing.contains(member.node) {
            member.note = Remark::new("out of contact, so it is no spare");
        } else if !has_note && state.drained.contains(member.node) {
            member.note = Remark::new("drained");
        }
    }

    for node in history.members.nodes().filter(|node| !voters.contains(*node)) {
        if history.members.processes(node).iter().any(|process| process.last >= from) {
            members.push(Member::without_vote(history, node, breaks));
        }
    }
    for (node, at) in non_members(history, from) {
        if members.iter().all(|member| member.node != node) {
            let note = format!("it sent requests at {}", when(history, at));
            members.push(Member::new(node, Presence::NotAMember, None, note));
        }
    }

    let title = title(&state.judgement.voters);
    let summary = summary(history, &title, &members);
    Table::new(title, members.iter().map(|member| member.row(history)).collect(), summary)
}

fn title(voters: &Voters) -> String {
    let Voters { count, needed, able, spare, .. } = voters;
    if *count == 1 {
        return "Voters: 1".to_owned();
    }

    let mut title = format!("Voters: {count}, needed {needed}");
    if let Some(spare) = spare {
        title += &format!(", spare {spare}");
    }
    if *count == 2 && *able == 2 {
        title += ". Stopping either stops the work; a third voter would be spare";
    }
    title
}

/// Returns the title, and one line for the members that are unwell in the same way.
fn summary(history: &History, title: &str, members: &[Member<'_>]) -> Vec<Line> {
    let unwell =
        members.iter().filter(|it| it.presence != Presence::Running || !it.note.words.is_empty());

    let mut lines = vec![Line::new(title)];
    for alike in grouped(unwell, |it| (it.presence, &it.note.words)) {
        let Some(last) = alike.iter().max_by_key(|it| it.since) else { continue };
        let nodes = short_list(alike.iter().map(|it| it.node));
        let mut cells = last.cells(history, nodes, last.note.words.clone());
        cells.retain(|cell| !cell.is_empty());
        lines.push(Line::new(format!("  {}", cells.join("  "))));
    }
    lines
}

/// Says why a member that runs grants no vote. `from` is the beginning of the incident.
fn voting_obstacle(history: &History, state: &Health, node: &Name, from: Moment) -> Option<String> {
    // A second process does not take the vote from the member whose name it has.
    let reported = state.reported.iter().filter(|it| !it.is_of_second_process);
    let mut own = reported.filter(|it| it.affected().contains(node));
    let bars_voting = [DiskNotAdmitted, StorageFailed, NotAMember];
    if let Some(condition) = own.find(|it| bars_voting.iter().any(|kind| it.is(*kind))) {
        return Some(format!("cannot vote: {}", plain(&condition.code)));
    }

    // Without a leader, a member's refusals of votes show its state.
    if state.leader.is_none() && history.refuses_for_storage(node, from, state.at) {
        return Some("cannot vote: storage error".to_owned());
    }
    if state.leader.is_none() && history.refuses_for_replaced_disk(node, from, state.at) {
        return Some(format!("cannot vote: {}", plain(DiskNotAdmitted.code())));
    }

    let end = long_quarantine(history, state, node)?;
    Some(format!("cannot vote until {}: restart quarantine", when(history, end)))
}

impl<'h> Member<'h> {
    fn new(node: &'h Name, presence: Presence, since: Option<Moment>, note: String) -> Member<'h> {
        Member { node, presence, since, note: Remark::new(note) }
    }

    fn of(history: &History, node: &'h Name, breaks: &[Break<'h>]) -> Member<'h> {
        let process = history.members.processes(node).last();
        let missed = breaks.iter().find(|it| it.peer == node && it.until.is_none());

        // Its own records may be missing, or be an older copy.
        if missed.is_none()
            && let Some(heard) = views(history, node).rfind(|it| it.peer.in_contact == Some(true))
            && process.is_none_or(|process| process.is_overdue(heard.at))
        {
            let note = format!("as {} reports; its own records of that time are missing", heard.by);
            return Member::new(node, Presence::Running, None, note);
        }

        let last = process.map(|process| process.last);
        if let Some(error) = failed_start(history, node, last.unwrap_or_default()) {
            let note = format!("could not start: {}", printable(error));
            return Member::new(node, Presence::Stopped, last, note);
        }

        match (process, missed) {
            (Some(process), _) => Member::of_process(history, node, process, missed),
            (None, Some(missed)) => Member::without_records(history, missed),
            (None, None) => {
                Member::new(node, Presence::Silent, None, "it has no records".to_owned())
            }
        }
    }

    /// Describes a member by its last `process`. `missed` is set if another does not reach it.
    fn of_process(
        history: &History,
        node: &'h Name,
        process: &Process,
        missed: Option<&Break<'h>>,
    ) -> Member<'h> {
        if process.has_exited() {
            let since = Some(process.ended_at());
            return Member {
                node,
                presence: Presence::Stopped,
                since,
                note: process.describe_end(None),
            };
        }

        let is_missed_since_last_record = missed.is_some_and(|it| it.from >= process.last);
        if is_missed_since_last_record || process.is_overdue(history.span().1) {
            let since = missed.map_or(process.last, |it| it.from.max(process.last));
            let note = missed.map(Break::report).unwrap_or_default();
            return Member::new(node, Presence::Silent, Some(since), note);
        }

        let since = process.has_start.then_some(process.first);
        Member::new(node, Presence::Running, since, String::new())
    }

    /// Describes a member that has no records, and that another does not reach.
    fn without_records(history: &History, missed: &Break<'h>) -> Member<'h> {
        let peer = missed.peer;

        // A journal omits the repeats of a request for up to a minute.
        if let Some(at) = missed.peer_asked.filter(|at| history.span().1.since(*at) < SILENCE_MAX) {
            let note =
                format!("it asked for votes at {}, but {}", when(history, at), missed.report());
            return Member::new(peer, Presence::Running, None, note);
        }

        let note = format!("or earlier; {}", missed.report());
        Member::new(peer, Presence::Silent, Some(missed.from), note)
    }

    fn without_vote(history: &History, node: &'h Name, breaks: &[Break<'h>]) -> Member<'h> {
        let member = Member::of(history, node, breaks);
        if views(history, node).next_back().is_some_and(|view| !view.peer.votes) {
            return Member { note: Remark::new("has no vote"), ..member };
        }

        let changes = history.members.maintenance(Moment::default(), history.span().1);
        let since = changes.iter().rfind(|(_, changed, _)| changed == node).map(|(at, ..)| *at);
        let note = member.presence.code().to_owned();
        Member::new(node, Presence::NotAMember, since, note)
    }

    fn row(&self, history: &History) -> Row {
        let note = self.note.with_times(history);
        let json = json!({
            "node": &**self.node,
            "state": self.presence.code(),
            "since": self.since.map(iso),
            "note": (!note.is_empty()).then_some(&note),
        });
        Row::new(self.cells(history, self.node.to_string(), note), json)
    }

    fn cells(&self, history: &History, nodes: String, note: String) -> Vec<String> {
        let since = self.since.map(|at| format!("since {}", when(history, at)));
        vec![nodes, plain(self.presence.code()), since.unwrap_or_default(), note]
    }
}

impl Presence {
    fn code(self) -> &'static str {
        match self {
            Presence::Running => "running",
            Presence::Stopped => "stopped",
            Presence::Silent => "silent",
            Presence::NotAMember => "not_a_member",
        }
    }
}

/// Returns the error of the member's last failed start since `from`.
fn failed_start<'h>(history: &'h History, node: &Name, from: Moment) -> Option<&'h str> {
    let mut later = history.during(from, history.span().1).iter().rev();
    later.find_map(|event| match &event.record.fact {
        Fact::StartFailed { error, .. } if event.node() == node => Some(&**error),
        _ => None,
    })
}

/// Returns the end of the member's restart quarantine, if that outlasts the leader's present lease.
fn long_quarantine(history: &History, state: &Health, node: &Name) -> Option<Moment> {
    let end = history.members.processes(node).last()?.quarantine_end;
    let lease = history.members.timeout(state.at);
    (state.leader.is_some() && end.since(state.at) > lease).then_some(end)
}

/// Returns the nodes that sent requests since `from` without being members, and when they last did.
fn non_members(history: &History, from: Moment) -> BTreeMap<&Name, Moment> {
    let mut found = BTreeMap::new();
    for event in history.during(from, history.span().1) {
        if let Fact::Condition(it) = &event.record.fact
            && it.holds
            && it.condition == UnknownNode.code()
        {
            found.extend(it.peers.iter().map(|(node, _)| (node, event.at)));
        }
    }
    found
}

/// Returns what the others' recent signs of life say of `node`.
fn views<'h>(history: &'h History, node: &'h Name) -> impl DoubleEndedIterator<Item = View<'h>> {
    let end = history.span().1;
    let recent = history.members.interval().map_or(SILENCE_MAX, |interval| 2 * interval);
    history.during(end.before(recent), end).iter().filter_map(move |event| {
        let Fact::Alive(sign) = &event.record.fact else { return None };
        let peer = sign.peers.iter().find(|peer| peer.node == *node)?;
        Some(View { at: event.at, by: event.node(), peer })
    })
}
