//! The links table of `hustings why`: the times in which a member did not reach a running peer.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use super::breaks::{Break, MARGIN, PeerRecords};
use super::{Line, Row, Table, when};
use crate::Name;
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::codes::Problem;
use crate::explain::timeline::history::History;
use crate::moment::{Moment, iso};
use crate::sorting::OrderBy;
use hustings::internal::conditions::ConditionKind::{StorageFailed, StorageSlow};

/// Lists the links that are still broken, and those that were broken between `from` and `until`.
pub(super) fn table(history: &History, breaks: &[Break<'_>], from: Moment, until: Moment) -> Table {
    let disks = DiskReports::of(history);
    let mut links = Vec::from_iter(breaks.iter().filter_map(|it| broken_link(history, &disks, it)));
    links.retain(|link| link.until.is_none_or(|ended| link.from <= until && from <= ended));
    links.order_by_key(|link| (link.until.is_some(), link.from));

    let rows = links.iter().map(|link| row(history, link)).collect();
    let is_present = links.iter().any(|link| link.until.is_none());
    Table { is_present, ..Table::new("Broken links", rows, summary(history, &links)) }
}

/// Returns the title, and one line for the links that are broken in the same way.
fn summary(history: &History, links: &[Break<'_>]) -> Vec<Line> {
    let mut lines = vec![Line::new(format!("Broken links ({})", links.len()))];
    for alike in grouped(links, |link| (link.until.is_some(), link.describe())) {
        let ends = short_list(alike.iter().map(|link| describe_ends(link)));
        let until = alike.iter().filter_map(|link| link.until).max();
        let time = describe_time(history, alike[0].from, until);
        lines.push(Line::new(format!("  {ends}  {time}  {}", alike[0].describe())));
    }
    lines
}

fn row(history: &History, link: &Break<'_>) -> Row {
    let json = json!({
        "node": &**link.by,
        "peer": &**link.peer,
        "from": iso(link.from),
        "to": link.until.map(iso),
        "error": link.problem.code(),
        "message": link.describe(),
    });
    let time = describe_time(history, link.from, link.until);
    Row::new(vec![describe_ends(link), time, link.describe()], json)
}

fn describe_ends(link: &Break<'_>) -> String {
    format!("{} to {}", link.by, link.peer)
}

fn describe_time(history: &History, from: Moment, until: Option<Moment>) -> String {
    match until {
        Some(until) => format!("{} to {}", when(history, from), when(history, until)),
        None => format!("since {}", when(history, from)),
    }
}

/// Returns the part of the break `whole` in which the peer ran, and could have answered.
fn broken_link<'h>(
    history: &History,
    disks: &DiskReports<'_>,
    whole: &Break<'h>,
) -> Option<Break<'h>> {
    // A peer that refuses a non-member has answered, so the link works.
    if whole.problem == Problem::NotAMember {
        return None;
    }

    let records = whole.peer_ran?;
    let link = while_peer_ran(history, whole, records)?;

    // A member may not try a restarted peer again before its next election.
    let mut margin = MARGIN;
    if link.from > whole.from {
        margin += history.members.timeout(link.from);
    }
    if link.until.is_some_and(|until| until < records.first.after(margin)) {
        return None;
    }

    (!is_due_to_a_member(history, disks, &link)).then_some(link)
}

/// Cuts off the time before the peer's process started, and the time after it had gone.
fn while_peer_ran<'h>(
    history: &History,
    whole: &Break<'h>,
    records: PeerRecords,
) -> Option<Break<'h>> {
    let mut link = whole.clone();

    let first = history.members.process(whole.peer, records.first)?;
    if first.has_start {
        link.from = whole.from.max(first.first);
    }

    let last = history.members.process(whole.peer, records.last)?;
    let end = whole.until.unwrap_or(history.span().1);
    if (last.has_exited() && last.last < end) || last.is_overdue(end) {
        link.until = Some(records.last);
    }
    Some(link)
}

/// A member that stalls or waits for its disk is silent on a good link too.
fn is_due_to_a_member(history: &History, disks: &DiskReports<'_>, link: &Break<'_>) -> bool {
    let end = link.until.unwrap_or(history.span().1);
    let has_mostly_stalled = [link.by, link.peer].into_iter().any(|node| {
        let stalls = history.members.stalls(node, link.from, end);
        stalls.iter().map(|stall| stall.lag).sum::<Duration>() * 2 >= end.since(link.from)
    });
    has_mostly_stalled || disks.overlap(link.peer, link.from, end)
}

/// The reports of a slow or failed disk by member, in the order in which they began.
struct DiskReports<'h>(BTreeMap<&'h Name, Vec<DiskReport>>);

struct DiskReport {
    from: Moment,
    /// The latest end of this report and all before it, so that one search finds an overlap.
    any_until: Moment,
}

impl<'h> DiskReports<'h> {
    fn of(history: &'h History) -> DiskReports<'h> {
        let mut by_node = BTreeMap::<&Name, Vec<DiskReport>>::new();
        for condition in history.conditions.iter() {
            if condition.is(StorageSlow) || condition.is(StorageFailed) {
                let any_until = condition.until.unwrap_or(Moment(u64::MAX));
                let report = DiskReport { from: condition.from, any_until };
                by_node.entry(&condition.node).or_default().push(report);
            }
        }

        for reports in by_node.values_mut() {
            reports.order_by_key(|report| report.from);
            for at in 1..reports.len() {
                reports[at].any_until = reports[at].any_until.max(reports[at - 1].any_until);
            }
        }
        DiskReports(by_node)
    }

    fn overlap(&self, node: &Name, from: Moment, until: Moment) -> bool {
        let Some(reports) = self.0.get(node) else { return false };
        let begun = &reports[..reports.partition_point(|report| report.from <= until)];
        begun.last().is_some_and(|report| from < report.any_until)
    }
}
