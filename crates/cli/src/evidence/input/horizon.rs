//! Ends a report at a time that Tempo shows.
//!
//! Tempo 3 hides the newest traces from searches, so every member's signs of life seem to stop. Yet
//! newer records arrive from other inputs, and in long traces, which are fetched whole. Next to
//! those records, a healthy member would look silent.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use hustings_trace::internal::explain::Moment;
use hustings_trace::{Fact, Name, Record};

use super::selection::Window;
use super::{Input, warn};
use crate::evidence::store::Store;
use crate::terminal::output::stderr;

/// How long after the horizon records still count, so that an election there is read to its end.
/// It is well below the interval between two signs of life.
const GRACE: Duration = Duration::from_secs(2);
/// A member that has been silent for this long at the horizon has missed its signs of life.
const SILENCE_MAX: Duration = Duration::from_secs(15);
const HIDDEN: &str = "Tempo 3 hides the last 30 s from searches (query_end_cutoff)";

/// The newest time that Tempo is known to show, if the user asked for a later one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Horizon {
    pub(crate) at: Moment,
    /// Whether the newer records of all inputs are left out.
    pub(crate) ends_report: bool,
}

/// Tracks how far the inputs other than Tempo reach.
pub(super) struct Coverage {
    /// Tempo's URL, which is the file name of its records.
    tempo: Option<String>,
    until: Option<Moment>,
    /// By cluster and node.
    members: BTreeMap<(Name, Name), Member>,
    /// The newest record from another input that is part of an incident.
    incident: Option<Moment>,
}

/// The newest times at which the inputs show a member.
#[derive(Default)]
struct Member {
    in_tempo: Option<Moment>,
    elsewhere: Option<Moment>,
    /// When a peer lost it, and when a peer heard from it again, by the other inputs.
    lost: Option<Moment>,
    regained: Option<Moment>,
}

impl Coverage {
    pub(super) fn new(input: &Input) -> Coverage {
        let tempo = input.stores.tempo.as_deref().map(|url| Store::tempo(url).url().to_owned());
        Coverage { tempo, until: input.until(), members: BTreeMap::new(), incident: None }
    }

    pub(super) fn add(&mut self, record: &Record) {
        let (Some(tempo), Some(at)) = (&self.tempo, record.wall.map(Moment)) else { return };
        if self.until.is_some_and(|until| at > until) {
            return;
        }

        let advance = |newest: &mut Option<Moment>| *newest = Some(at).max(*newest);
        if *record.source.file == **tempo {
            return advance(&mut self.member(record, &record.who.node).in_tempo);
        }

        advance(&mut self.member(record, &record.who.node).elsewhere);
        match &record.fact {
            Fact::PeerLost { peer, .. } => advance(&mut self.member(record, peer).lost),
            Fact::PeerRegained { peer, .. } | Fact::LeaderKnown { leader: peer, .. } => {
                advance(&mut self.member(record, peer).regained);
            }
            _ => {}
        }
        if is_incident(&record.fact) {
            advance(&mut self.incident);
        }
    }

    fn member(&mut self, record: &Record, node: &Name) -> &mut Member {
        self.members.entry((record.who.cluster.clone(), node.clone())).or_default()
    }

    /// Whether a report on the time from `since` on must end at the horizon `at`.
    fn must_end_at(&self, at: Moment, since: Option<Moment>) -> bool {
        let others_go_on = self.members.values().any(|member| member.elsewhere > Some(at));
        if !others_go_on {
            return true;
        }

        // Tempo adds nothing to a later period, so the report is that of the other inputs.
        since <= Some(at) && self.members.values().any(|member| member.is_hidden_after(at))
    }
}

impl Member {
    /// Whether it ran at the horizon `at`, and no other input shows what it did next.
    fn is_hidden_after(&self, at: Moment) -> bool {
        let was_running = self.in_tempo > Some(at.before(SILENCE_MAX));
        let is_lost = self.lost > self.regained;
        was_running && self.elsewhere <= Some(at) && !is_lost
    }
}

/// Whether the fact shows a fault or a change of leader, or the end of either.
fn is_incident(fact: &Fact) -> bool {
    match fact {
        Fact::JobAttempt(attempt) => *attempt.outcome != *"succeeded",
        Fact::Started { .. }
        | Fact::Stopping { .. }
        | Fact::Stopped { .. }
        | Fact::LeaderKnown { .. }
        | Fact::LeaderLost { .. }
        | Fact::LeadershipEnded { .. }
        | Fact::PeerLost { .. }
        | Fact::PeerRegained { .. }
        | Fact::Condition(_)
        | Fact::Alarm { .. }
        | Fact::WorkOutcome { .. }
        | Fact::WorkDropped { .. }
        | Fact::WorkStalled { .. }
        | Fact::CommandExited { .. }
        | Fact::HolderKilled { .. }
        | Fact::JobLost { .. } => true,
        _ => false,
    }
}

impl Input {
    /// Returns `None` without Tempo, or if it shows all that was asked for. Call it after reading.
    pub(crate) fn horizon(&self) -> Option<Horizon> {
        self.times.horizon.get().copied().or_else(|| {
            let at = self.stores.shown_until.get().filter(|at| *at < self.searched_until())?;
            Some(Horizon { at, ends_report: false })
        })
    }

    /// Decides whether the report ends at the horizon. If so, returns the part of `window` before it.
    pub(super) fn end_at_horizon(&self, window: Window, coverage: &Coverage) -> Option<Window> {
        let at = self.horizon()?.at;
        if !coverage.must_end_at(at, window.since) {
            return None;
        }
        self.times.horizon.get_or_init(|| Horizon { at, ends_report: true });

        let end = window.until.map_or(at.after(GRACE), |until| until.min(at.after(GRACE)));
        if let Some(incident) = coverage.incident.filter(|incident| *incident > end) {
            warn(&format!(
                "this report lacks events up to {incident} UTC, which only the other inputs show; \
                 leave out --tempo to read them"
            ));
        }
        Some(Window { until: Some(end).max(window.since), ..window })
    }

    /// Says as of which time Tempo was read, if it may hide something.
    pub(super) fn note_horizon(&self) {
        let Some(Horizon { at, ends_report }) = self.horizon() else { return };
        let effect = if ends_report || self.is_tempo_only() {
            format!("this report is as of {at} UTC, and the newest incident may be missing")
        } else {
            format!("its spans are as of {at} UTC: a member whose records end there may be running")
        };
        let _ = writeln!(stderr(), "note: {HIDDEN}, so {effect}");
    }

    pub(super) fn is_tempo_only(&self) -> bool {
        self.files.is_empty() && self.stores.jaeger.is_none()
    }

    /// Explains an empty result, if the whole window is after the horizon.
    pub(super) fn hidden_window_reason(&self) -> Option<String> {
        let at = self.horizon()?.at;
        let since = self.window().ok()?.since.filter(|since| *since > at)?;
        Some(format!(
            "Tempo shows nothing since {since} UTC yet; pass an earlier --since, or read the \
             members' journals"
        ))
    }
}
