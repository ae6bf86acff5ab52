//! The voters table of `hustings why`: each member's final state, and how many voters are spare.

use std::collections::BTreeMap;

use serde_json::json;

use super::changes::without_range;
use super::links::Break;
use super::{Line, Row, Table, when};
use crate::explain::diagnosis::health::Health;
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::history::History;
use crate::explain::timeline::process::SILENCE_MAX;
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
    note: String,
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
        if let Some(obstacle) = voting_obstacle(history, state, member.node, from) {
            member.note = obstacle;
        } else if member.note.is_empty() && state.missing.contains(member.node) {
            member.note = "out of contact, so it is no spare".to_owned();
        } else if member.note.is_empty() && state.drained.contains(member.node) {
            "drained".clone_into(&mut member.note);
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
    if (*count, *able) == (2, 2) {
        title += ". Stopping either stops the work; a third voter would be spare";
    }
    title
}

/// Returns the title, and one line for the members that are unwell in the same way.
fn summary(history: &History, title: &str, members: &[Member<'_>]) -> Vec<Line> {
    let unwell =
        members.iter().filter(|it| it.presence != Presence::Running || !it.note.is_empty());

    let mut lines = vec![Line::new(title)];
    for group in grouped(unwell, |it| (it.presence, without_range(&it.note))) {
        let Some(last) = group.iter().max_by_key(|it| it.since) else { continue };
        let mut cells = last.row(history).cells;
        cells[0] = short_list(group.iter().map(|it| it.node));
        without_range(&last.note).clone_into(&mut cells[3]);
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
        Member { node, presence, since, note }
    }

    fn of(history: &History, node: &'h Name, breaks: &[Break<'h>]) -> Member<'h> {
        let member = |presence, since, note| Member::new(node, presence, since, note);
        let process = history.members.processes(node).last();
        let missed = breaks.iter().find(|it| it.peer == node && it.until.is_none());
        let last = process.map(|process| process.last);

        // Its own records may be missing, or be an older copy.
        let heard = views(history, node).rfind(|(.., view)| view.in_contact == Some(true));
        if let Some((at, by, _)) = heard.filter(|_| missed.is_none())
            && process.is_none_or(|process| process.is_overdue(at))
        {
            let note = format!("as {by} reports; its own records of that time are missing");
            return member(Presence::Running, None, note);
        }

        let mut later = history.during(last.unwrap_or_default(), history.span().1).iter().rev();
        let failed_start = later.find_map(|event| match &event.record.fact {
            Fact::StartFailed { error, .. } if event.node() == node => Some(printable(error)),
            _ => None,
        });
        if let Some(error) = failed_start {
            return member(Presence::Stopped, last, format!("could not start: {error}"));
        }

        let Some(process) = process else {
            return match missed {
                Some(missed) => Member::without_records(history, missed),
                None => member(Presence::Silent, None, "it has no records".to_owned()),
            };
        };
        if process.has_exited() {
            return member(
                Presence::Stopped,
                Some(process.ended_at()),
                process.describe_end(history, None),
            );
        }
        if process.is_overdue(history.span().1) || missed.is_some_and(|it| it.from >= process.last)
        {
            let since = missed.map_or(process.last, |it| it.from.max(process.last));
            return member(
                Presence::Silent,
                Some(since),
                missed.map(Break::report).unwrap_or_default(),
            );
        }
        member(Presence::Running, process.has_start.then_some(process.first), String::new())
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
        if views(history, node).next_back().is_some_and(|(.., view)| !view.votes) {
            return Member { note: "has no vote".to_owned(), ..member };
        }

        let changes = history.members.maintenance(Moment::default(), history.span().1);
        let since = changes.iter().rfind(|(_, changed, _)| changed == node).map(|(at, ..)| *at);
        let note = member.presence.code().to_owned();
        Member::new(node, Presence::NotAMember, since, note)
    }

    fn row(&self, history: &History) -> Row {
        let Member { node, presence, since, note } = self;
        let time = since.map(|at| format!("since {}", when(history, at))).unwrap_or_default();
        let cells = vec![node.to_string(), presence.code().replace('_', " "), time, note.clone()];
        let json = json!({
            "node": &***node,
            "state": presence.code(),
            "since": since.map(iso),
            "note": (!note.is_empty()).then_some(note),
        });
        Row::new(cells, json)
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

/// Returns what the others' recent signs of life say of `node`, with their times and authors.
fn views<'h>(
    history: &'h History,
    node: &'h Name,
) -> impl DoubleEndedIterator<Item = (Moment, &'h Name, &'h Peer)> {
    let end = history.span().1;
    let recent = history.members.interval().map_or(SILENCE_MAX, |interval| 2 * interval);
    history.during(end.before(recent), end).iter().filter_map(move |event| {
        let Fact::Alive(sign) = &event.record.fact else { return None };
        Some((event.at, event.node(), sign.peers.iter().find(|peer| peer.node == *node)?))
    })
}
