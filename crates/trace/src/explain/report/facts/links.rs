//! The links table of `hustings why`: the times in which a member did not reach a running peer.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use super::{Line, Row, Table, when};
use crate::event::Event;
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::codes::Problem;
use crate::explain::timeline::history::History;
use crate::moment::{Moment, iso};
use crate::name::plain;
use crate::sorting::OrderBy;
use crate::{Fact, Name};
use hustings::internal::conditions::ConditionKind::{StorageFailed, StorageSlow};

/// A peer's record this near to either end of a break does not show that it ran meanwhile: it may
/// just have started, or be about to stop.
const MARGIN: Duration = Duration::from_secs(1);

/// A time in which the member `by` did not reach `peer`.
pub(super) struct Break<'h> {
    pub(super) by: &'h Name,
    pub(super) peer: &'h Name,
    pub(super) problem: Problem,
    /// The member's own words for the problem, if it recorded any.
    error: Option<&'h Name>,
    pub(super) from: Moment,
    pub(super) until: Option<Moment>,
    /// The first and the last record of the peer during the break.
    peer_ran: Option<(Moment, Moment)>,
    /// When a member last got a request for votes from the peer during the break.
    pub(super) peer_asked: Option<Moment>,
}

/// Returns all breaks, in the order in which they began.
pub(super) fn breaks(history: &History) -> Vec<Break<'_>> {
    let mut all = Vec::<Break<'_>>::new();
    // The positions in `all` of the breaks that have not ended, by member and peer.
    let mut open = BTreeMap::<(&Name, &Name), usize>::new();

    for event in history.events.iter().filter(|event| event.has_process()) {
        open.retain(|_, at| all[*at].goes_on(history, event));

        let (fact, by) = (&event.record.fact, event.node());
        let silent_for = match fact {
            // Followers send each other nothing, so their silence does not date a break.
            Fact::PeerLost { peer, silent_for, .. } => {
                led_for(history, event, [by, peer], silent_for.unwrap_or_default())
            }
            Fact::Alive(_) => Duration::ZERO,
            _ => continue,
        };
        fact.misses(|peer, problem| {
            let at = *open.entry((by, peer)).or_insert(all.len());
            match all.get_mut(at) {
                Some(known) if known.problem == problem => {}
                Some(known) => (known.problem, known.error) = (problem, None),
                None => {
                    let from = event.at.before(silent_for);
                    all.push(Break {
                        by,
                        peer,
                        problem,
                        error: None,
                        from,
                        until: None,
                        peer_ran: None,
                        peer_asked: None,
                    });
                }
            }
        });

        if let Fact::PeerLost { peer, error: Some(error), .. } = fact
            && let Some(at) = open.get(&(by, peer))
        {
            all[*at].error = Some(error);
        }
    }

    // A member that records nothing more reports no break either.
    for one in all.iter_mut().filter(|one| one.until.is_none()) {
        let process = history.members.processes(one.by).last();
        let ended = process.filter(|it| it.has_exited() || it.is_overdue(history.span().1));
        one.until = ended.map(|process| process.last);
    }
    all
}

/// Returns for how long only `nodes` had led by the time of `event`, up to `limit`.
fn led_for(history: &History, event: &Event, nodes: [&Name; 2], limit: Duration) -> Duration {
    let eras = history.eras_until(event.at).iter().rev();
    let mut led = Duration::ZERO;
    for era in eras.take_while(|era| nodes.contains(&&era.leader)) {
        led = event.at.since(era.since);
        if led >= limit {
            return limit;
        }
    }
    led
}

/// By member: when each report of a slow or failed disk began, and the latest end of any so far.
struct DiskReports<'h>(BTreeMap<&'h Name, Vec<(Moment, Moment)>>);

impl<'h> DiskReports<'h> {
    fn of(history: &'h History) -> DiskReports<'h> {
        let mut by_node = BTreeMap::<&Name, Vec<_>>::new();
        for it in history.conditions.iter().filter(|it| it.is(StorageSlow) || it.is(StorageFailed))
        {
            let until = it.until.unwrap_or(Moment(u64::MAX));
            by_node.entry(&it.node).or_default().push((it.from, until));
        }

        for reports in by_node.values_mut() {
            reports.order_by_key(|(from, _)| *from);
            for at in 1..reports.len() {
                reports[at].1 = reports[at].1.max(reports[at - 1].1);
            }
        }
        DiskReports(by_node)
    }

    fn overlap(&self, node: &Name, from: Moment, until: Moment) -> bool {
        let reports = self.0.get(node).map_or(&[][..], Vec::as_slice);
        let begun = &reports[..reports.partition_point(|(began, _)| *began <= until)];
        begun.last().is_some_and(|(_, ended)| from < *ended)
    }
}

pub(super) fn table(history: &History, breaks: &[Break<'_>], from: Moment, until: Moment) -> Table {
    let disks = DiskReports::of(history);
    let mut links =
        Vec::from_iter(breaks.iter().filter_map(|it| it.while_peer_ran(history, &disks)));
    links.retain(|link| link.until.is_none_or(|ended| link.from <= until && from <= ended));
    links.order_by_key(|link| (link.until.is_some(), link.from));

    let time = |from, until| match until {
        Some(until) => format!("{} to {}", when(history, from), when(history, until)),
        None => format!("since {}", when(history, from)),
    };
    let mut summary = vec![Line::new(format!("Broken links ({})", links.len()))];
    for group in grouped(&links, |link| (link.until.is_some(), link.describe())) {
        let ends = short_list(group.iter().map(|link| format!("{} to {}", link.by, link.peer)));
        let time = time(group[0].from, group.iter().filter_map(|link| link.until).max());
        summary.push(Line::new(format!("  {ends}  {time}  {}", group[0].describe())));
    }

    let row = |link: &Break<'_>| {
        let Break { by, peer, problem, from, until, .. } = link;
        let cells = vec![format!("{by} to {peer}"), time(*from, *until), link.describe()];
        let json = json!({
            "node": &***by,
            "peer": &***peer,
            "from": iso(*from),
            "to": until.map(iso),
            "error": problem.code(),
            "message": link.describe(),
        });
        Row::new(cells, json)
    };
    let is_present = links.iter().any(|link| link.until.is_none());
    Table { is_present, ..Table::new("Broken links", links.iter().map(row).collect(), summary) }
}

impl<'h> Break<'h> {
    pub(super) fn report(&self) -> String {
        format!("{} reports: {}", self.by, self.describe())
    }

    fn describe(&self) -> String {
        match (self.error, &self.problem) {
            (Some(error), _) => error.to_string(),
            (None, Problem::Silent) => "no answer".to_owned(),
            (None, Problem::Tls) => "TLS fails".to_owned(),
            (None, Problem::Unresolved) => "the name does not resolve".to_owned(),
            (None, other) => plain(other.code()),
        }
    }

    /// Applies the next event of any member. Returns false if that ends the break.
    fn goes_on(&mut self, history: &History, event: &Event) -> bool {
        if event.node() == self.peer && event.at >= self.from.after(MARGIN) {
            let process = history.members.process(self.peer, event.at);
            if process.is_some_and(|it| !it.has_start || event.at >= it.first.after(MARGIN)) {
                self.peer_ran.get_or_insert((event.at, event.at)).1 = event.at;
            }
        }

        if matches!(&event.record.fact, Fact::VoteCast { candidate, .. } if candidate == self.peer)
        {
            self.peer_asked = Some(event.at);
        }

        let has_ended = event.node() == self.by
            && match &event.record.fact {
                Fact::PeerRegained { peer } | Fact::LeaderKnown { leader: peer, .. } => {
                    peer == self.peer
                }
                Fact::Alive(sign) => {
                    !sign.peers.iter().any(|it| it.node == *self.peer && it.cause.is_some())
                }
                Fact::Started { .. } | Fact::Stopped { .. } => true,
                _ => false,
            };
        self.until = has_ended.then_some(event.at);
        !has_ended
    }

    /// Returns the part of the break in which the peer ran, and could have answered.
    fn while_peer_ran(&self, history: &History, disks: &DiskReports<'_>) -> Option<Break<'h>> {
        // A peer that refuses a non-member has answered, so the link works.
        let (first, last) = self.peer_ran.filter(|_| self.problem != Problem::NotAMember)?;
        let (members, end) = (&history.members, self.until.unwrap_or(history.span().1));
        let from = match members.process(self.peer, first)? {
            process if process.has_start => self.from.max(process.first),
            _ => self.from,
        };
        let process = members.process(self.peer, last)?;
        let has_gone = (process.has_exited() && process.last < end) || process.is_overdue(end);
        let until = if has_gone { Some(last) } else { self.until };

        // A member that stalls or waits for its disk is silent on a good link too.
        let end = until.unwrap_or(end);
        let stalled = |node| members.stalls(node, from, end).iter().map(|it| it.lag).sum();
        let longest_stall: Duration = Duration::max(stalled(self.by), stalled(self.peer));
        let awaits_disk = disks.overlap(self.peer, from, end);
        let is_explained = longest_stall * 2 >= end.since(from) || awaits_disk;

        // A member may not try a restarted peer again before its next election.
        let margin = if from > self.from { MARGIN + members.timeout(from) } else { MARGIN };
        let has_lasted = until.is_none_or(|until| until >= first.after(margin));
        let problem = self.problem.clone();
        (has_lasted && !is_explained).then_some(Break { from, until, problem, ..*self })
    }
}
