//! The voters table of `hustings why`: each member's final state, and how many voters are spare.

use std::collections::BTreeMap;

use serde_json::json;

use super::changes::without_range;
use super::links::Break;
use super::{Line, Row, Table, when};
use crate::advice::Advice;
use crate::explain::diagnosis::health::Health;
use crate::explain::report::remedies::undrain;
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::codes::Problem;
use crate::explain::timeline::history::History;
use crate::explain::timeline::process::SILENCE_MAX;
use crate::moment::{Moment, iso};
use crate::name::plain;
use crate::{Fact, Name, Peer, printable};
use hustings::internal::conditions::ConditionKind::{
    DiskNotAdmitted, FollowersDisconnected, NotAMember, StorageFailed, UnknownNode,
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
    remedy: Option<Advice>,
    /// Something answers at its address, so its silence does not show that it is down.
    may_run: bool,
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

    // A second process does not take the vote from the member whose name it has.
    let reported = state.reported.iter().filter(|it| !it.is_of_second_process);

    let mut able = 0; // The voters that run, can vote and are in contact.
    for member in members.iter_mut().filter(|it| it.presence == Presence::Running) {
        let mut own = reported.clone().filter(|it| it.affected().contains(member.node));
        let bars_voting = [DiskNotAdmitted, StorageFailed, NotAMember];
        if let Some(condition) = own.find(|it| bars_voting.iter().any(|kind| it.is(*kind))) {
            member.note = format!("cannot vote: {}", plain(&condition.code));
        } else if state.leader.is_none() && history.refuses_for_storage(member.node, from, state.at)
        {
            member.note = "cannot vote: storage error".to_owned();
        } else if state.leader.is_none()
            && history.refuses_for_replaced_disk(member.node, from, state.at)
        {
            // Release 0.1.6 and earlier raise no condition, and no leader is left to do so.
            member.note = format!("cannot vote: {}", plain(DiskNotAdmitted.code()));
        } else if let Some(end) = long_quarantine(history, state, member.node) {
            member.note = format!("cannot vote until {}: restart quarantine", when(history, end));
        } else if !state.missing.contains(member.node) {
            able += 1;
        } else if member.note.is_empty() {
            member.note = "out of contact, so it is no spare".to_owned();
        }

        if state.drained.contains(member.node) && member.note.is_empty() {
            "drained".clone_into(&mut member.note);
            member.remedy = state.work.needs_action().then(|| undrain(state.drained.first()));
        }
    }

    // The evidence may begin after the leader's report that names the follower.
    if reported.clone().any(|it| it.affected().is_empty()) {
        able = usize::saturating_sub(able, 1);
    }

    let needed = voters.len() / 2 + 1;
    let mut title = format!("Voters: {}", voters.len());
    if voters.len() != 1 {
        title += &format!(", needed {needed}");
    }
    // The records do not have each follower's connections, from which `status` counts.
    let is_counted = !state.conditions.contains_key(FollowersDisconnected.code());
    if state.leader.is_some() && is_counted && voters.len() != 1 {
        title += &format!(", spare {}", usize::saturating_sub(able, needed));
    }
    if (voters.len(), able) == (2, 2) {
        title += ". Stopping either stops the work; a third voter would be spare";
    }

    let is_down = |it: &&Member<'_>| match it.presence {
        Presence::Silent => state.missing.contains(it.node) && !it.may_run,
        presence => presence == Presence::Stopped,
    };
    let down = Vec::from_iter(members.iter().filter(is_down).map(|it| it.node.clone()));

    let is_recent = |node: &&Name| history.members.processes(node).iter().any(|it| it.last >= from);
    let others = history.members.nodes().filter(|node| !voters.contains(*node)).filter(is_recent);
    members.extend(others.map(|node| Member::without_vote(history, node, breaks)));

    for (node, at) in non_members(history, from) {
        if members.iter().all(|member| member.node != node) {
            let note = format!("it sent requests at {}", when(history, at));
            members.push(Member::new(node, Presence::NotAMember, None, note));
        }
    }

    let remedy = state.advice_on_absent(&down, able >= needed).filter(|_| !down.is_empty());
    members
        .iter_mut()
        .filter(|it| down.contains(it.node))
        .for_each(|it| it.remedy.clone_from(&remedy));

    let unwell =
        members.iter().filter(|it| it.presence != Presence::Running || !it.note.is_empty());
    let mut summary = vec![Line::new(&title)];
    for group in grouped(unwell, |it| (it.presence, without_range(&it.note))) {
        let Some(last) = group.iter().max_by_key(|it| it.since) else { continue };
        let Row { mut cells, remedy, .. } = last.row(history);
        cells[0] = short_list(group.iter().map(|it| it.node));
        without_range(&last.note).clone_into(&mut cells[3]);
        cells.retain(|cell| !cell.is_empty());
        summary.push(Line::new(format!("  {}", cells.join("  "))).with_remedy(remedy));
    }
    let rows = members.iter().map(|member| member.row(history)).collect();
    Table { remedy, ..Table::new(title, rows, summary) }
}

impl<'h> Member<'h> {
    fn new(node: &'h Name, presence: Presence, since: Option<Moment>, note: String) -> Member<'h> {
        Member { node, presence, since, note, remedy: None, may_run: false }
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
        use Problem::{Closed, NoRoute, Refused, Silent, Unreachable, Unresolved};
        let Break { peer, problem, .. } = missed;

        // A journal omits the repeats of a request for up to a minute.
        if let Some(at) = missed.peer_asked.filter(|at| history.span().1.since(*at) < SILENCE_MAX) {
            let note =
                format!("it asked for votes at {}, but {}", when(history, at), missed.report());
            return Member::new(peer, Presence::Running, None, note);
        }

        let may_run =
            !matches!(problem, Closed | NoRoute | Refused | Silent | Unreachable | Unresolved);
        let note = format!("or earlier; {}", missed.report());
        Member { may_run, ..Member::new(peer, Presence::Silent, Some(missed.from), note) }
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
        let Member { node, presence, since, note, remedy, .. } = self;
        let time = since.map(|at| format!("since {}", when(history, at))).unwrap_or_default();
        let cells = vec![node.to_string(), presence.code().replace('_', " "), time, note.clone()];
        let json = json!({
            "node": &***node,
            "state": presence.code(),
            "since": since.map(iso),
            "note": (!note.is_empty()).then_some(note),
        });
        Row { remedy: remedy.clone(), ..Row::new(cells, json) }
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
