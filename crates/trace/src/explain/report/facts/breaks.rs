//! Finds the breaks: the times in which one member did not reach another, running or not.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::event::Event;
use crate::explain::timeline::codes::Problem;
use crate::explain::timeline::history::History;
use crate::moment::Moment;
use crate::name::plain;
use crate::{Fact, Name};

/// A peer's record this near to either end of a break does not show that it ran meanwhile: it may
/// just have started, or be about to stop.
pub(super) const MARGIN: Duration = Duration::from_secs(1);

/// A time in which the member `by` did not reach `peer`.
#[derive(Clone)]
pub(super) struct Break<'h> {
    pub(super) by: &'h Name,
    pub(super) peer: &'h Name,
    pub(super) problem: Problem,
    /// The member's own words for the problem, if it recorded any.
    pub(super) error: Option<&'h Name>,
    pub(super) from: Moment,
    pub(super) until: Option<Moment>,
    pub(super) peer_ran: Option<PeerRecords>,
    /// When a member last got a request for votes from the peer during the break.
    pub(super) peer_asked: Option<Moment>,
}

/// The times of the first and the last record of the peer during a break.
#[derive(Clone, Copy)]
pub(super) struct PeerRecords {
    pub(super) first: Moment,
    pub(super) last: Moment,
}

#[derive(Default)]
struct Finder<'h> {
    all: Vec<Break<'h>>,
    /// The positions in `all` of the breaks that have not ended, by member and peer.
    open: BTreeMap<(&'h Name, &'h Name), usize>,
}

/// Returns all breaks, in the order in which they began.
pub(super) fn find(history: &History) -> Vec<Break<'_>> {
    let mut finder = Finder::default();
    for event in history.events.iter().filter(|event| event.has_process()) {
        finder.update_open(history, event);
        finder.add_misses(history, event);
    }

    // A member that records nothing more reports no break either.
    for open in finder.all.iter_mut().filter(|it| it.until.is_none()) {
        if let Some(process) = history.members.processes(open.by).last()
            && (process.has_exited() || process.is_overdue(history.span().1))
        {
            open.until = Some(process.last);
        }
    }
    finder.all
}

impl<'h> Finder<'h> {
    fn update_open(&mut self, history: &History, event: &Event) {
        self.open.retain(|_, at| {
            let open = &mut self.all[*at];
            open.watch_peer(history, event);
            if open.is_ended_by(event) {
                open.until = Some(event.at);
            }
            open.until.is_none()
        });
    }

    /// Opens or updates a break for each peer that `event` reports as not reached.
    fn add_misses(&mut self, history: &History, event: &'h Event) {
        let fact = &event.record.fact;
        let by = event.node();
        let lasted = match fact {
            // Followers send each other nothing, so their silence does not date a break.
            Fact::PeerLost { peer, silent_for, .. } => {
                led_for(history, event, [by, peer], silent_for.unwrap_or_default())
            }
            Fact::Alive(_) => Duration::ZERO,
            _ => return,
        };
        fact.misses(|peer, problem| self.add_miss(by, peer, problem, event.at.before(lasted)));

        if let Fact::PeerLost { peer, error: Some(error), .. } = fact
            && let Some(at) = self.open.get(&(by, peer))
        {
            self.all[*at].error = Some(error);
        }
    }

    fn add_miss(&mut self, by: &'h Name, peer: &'h Name, problem: Problem, from: Moment) {
        let at = *self.open.entry((by, peer)).or_insert(self.all.len());
        match self.all.get_mut(at) {
            Some(known) if known.problem == problem => {}
            // The recorded words were those for the former problem.
            Some(known) => {
                known.problem = problem;
                known.error = None;
            }
            None => self.all.push(Break {
                by,
                peer,
                problem,
                error: None,
                from,
                until: None,
                peer_ran: None,
                peer_asked: None,
            }),
        }
    }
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

impl Break<'_> {
    pub(super) fn report(&self) -> String {
        format!("{} reports: {}", self.by, self.describe())
    }

    pub(super) fn describe(&self) -> String {
        match (self.error, &self.problem) {
            (Some(error), _) => error.to_string(),
            (None, Problem::Silent) => "no answer".to_owned(),
            (None, Problem::Tls) => "TLS fails".to_owned(),
            (None, Problem::Unresolved) => "the name does not resolve".to_owned(),
            (None, other) => plain(other.code()),
        }
    }

    /// Notes what `event` shows of the peer: that it ran, or that it asked for votes.
    fn watch_peer(&mut self, history: &History, event: &Event) {
        let at = event.at;
        if event.node() == self.peer
            && at >= self.from.after(MARGIN)
            && let Some(process) = history.members.process(self.peer, at)
            && (!process.has_start || at >= process.first.after(MARGIN))
        {
            self.peer_ran.get_or_insert(PeerRecords { first: at, last: at }).last = at;
        }

        if let Fact::VoteCast { candidate, .. } = &event.record.fact
            && candidate == self.peer
        {
            self.peer_asked = Some(at);
        }
    }

    /// A break ends when its member reaches the peer again, or when the member's process ends.
    fn is_ended_by(&self, event: &Event) -> bool {
        if event.node() != self.by {
            return false;
        }
        match &event.record.fact {
            Fact::PeerRegained { peer } | Fact::LeaderKnown { leader: peer, .. } => {
                peer == self.peer
            }
            Fact::Alive(sign) => {
                !sign.peers.iter().any(|it| it.node == *self.peer && it.cause.is_some())
            }
            Fact::Started { .. } | Fact::Stopped { .. } => true,
            _ => false,
        }
    }
}
