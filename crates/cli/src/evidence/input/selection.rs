//! The filters `--since`, `--until`, `--cluster` and `--group`, and the error if nothing matches.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use hustings_trace::agents::Act;
use hustings_trace::internal::agents::{Loss, Notes};
use hustings_trace::internal::explain::Moment;
use hustings_trace::internal::printable;
use hustings_trace::{Fact, Founding, Name, Record};

/// The selected time range. `None` is unbounded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) since: Option<Moment>,
    pub(super) until: Option<Moment>,
}

impl Window {
    fn overlaps(self, from: u64, to: u64) -> bool {
        self.since.is_none_or(|since| since.0 <= to)
            && self.until.is_none_or(|until| from <= until.0)
    }
}

/// The filters, and what they have rejected, which explains an empty result.
#[derive(Default)]
pub(super) struct Selection<'s> {
    pub(super) window: Window,
    /// If set, records outside the window pass too. `corrected.rs` applies the window later, once
    /// the skew between the members' clocks is known.
    pub(super) defers_window: bool,
    /// Whether any time was in the window by its member's own clock.
    pub(super) has_accepted_time: bool,
    cluster: Option<&'s str>,
    group: Option<&'s str>,
    /// The cluster and group names that the filters rejected.
    excluded_groups: BTreeSet<(Name, Name)>,
    /// The earliest and latest times that the window rejected, in Unix nanoseconds.
    excluded_times: Option<(u64, u64)>,
    /// The number of records rejected for having no wall-clock time.
    pub(super) untimed: u64,
    /// The number of agent spans if the cluster and group filters rejected them all, or else 0.
    ungrouped: u64,
}

impl<'s> Selection<'s> {
    pub(super) fn new(window: Window, cluster: Option<&'s str>, group: Option<&'s str>) -> Self {
        Selection { window, cluster, group, ..Selection::default() }
    }

    /// Whether a record passes the filters. Notes a rejection for `empty_reason`.
    pub(super) fn accepts(&mut self, record: &Record) -> bool {
        let who = &record.who;
        if !self.accepts_group(&who.cluster, &who.group, who.founding.as_deref()) {
            return false;
        }

        // `Thinned` stands for omitted journal lines, and ends at `wall`. Keep it if any of its
        // time is in the window, or `check` would miss that events are omitted.
        let lasted = match record.fact {
            Fact::Thinned { lasted, .. } => lasted,
            _ => Duration::ZERO,
        };
        match record.wall {
            Some(wall) => {
                self.accepts_time(Moment(wall).before(lasted).0, wall) || self.defers_window
            }
            None if self.window == Window::default() => true,
            None => {
                self.untimed += 1;
                false
            }
        }
    }

    /// Filters agent spans. A span belongs to the group whose leader took part in its trace.
    pub(super) fn retain(&mut self, acts: &mut Vec<Act>) {
        if self.cluster.is_some() || self.group.is_some() {
            let mut is_accepted = |act: &&Act| {
                let election = act.election.as_ref().and_then(|id| id.rsplit_once('/'));
                let names = election.and_then(|(names, _term)| names.split_once('/'));
                names.is_some_and(|(cluster, group)| {
                    self.accepts_group(&cluster.into(), &group.into(), None)
                })
            };
            let traces: HashSet<u128> =
                acts.iter().filter(&mut is_accepted).map(|act| act.trace).collect();
            self.ungrouped = if traces.is_empty() { acts.len() as u64 } else { 0 };
            acts.retain(|act| traces.contains(&act.trace));
        }
        acts.retain(|act| self.accepts_time(act.start, act.end));
    }

    /// Extends the rejected times, if there are any, by the agent spans that the reader has dropped.
    pub(super) fn add_rejected(&mut self, notes: &Notes) {
        if let Some([first, last]) =
            notes.outside_window().filter(|_| self.excluded_times.is_some())
        {
            self.exclude_time(first.0, last.0);
        }
    }

    /// Filters the reports of killed or cancelled work, and caps the input's end time at `--until`.
    pub(super) fn retain_notes(&self, notes: &mut Notes) {
        notes.until = self.window.until.map_or(notes.until, |until| until.min(notes.until));
        notes.losses.retain(|loss| self.accepts_loss(loss));
        notes.sampled.retain(|loss| self.accepts_loss(loss));
    }

    fn accepts_loss(&self, loss: &Loss) -> bool {
        let election = loss.election.as_ref().and_then(|id| id.rsplit_once('/'));
        let names = election.and_then(|(names, _term)| names.split_once('/'));
        self.window.overlaps(loss.at.0, loss.at.0)
            && names.is_none_or(|(cluster, group)| self.is_group(cluster, group))
    }

    /// Explains an empty result. `None` if the filters rejected nothing.
    pub(super) fn empty_reason(&self) -> Option<String> {
        let Window { since, until } = self.window;
        if let Some((first, last)) = self.excluded_times {
            let since = since.map(|since| format!(" since {since}")).unwrap_or_default();
            let until = until.map(|until| format!(" until {until}")).unwrap_or_default();
            let (first, last) = (Moment(first), Moment(last));
            return Some(format!(
                "nothing was recorded{since}{until} UTC; the input covers {first} to {last} UTC"
            ));
        }
        if self.untimed > 0 {
            return Some(
                "the input has no wall-clock times; leave out --since and --until".to_owned(),
            );
        }
        if self.excluded_groups.is_empty() {
            let advice = "these spans name no cluster or group; leave out --cluster and --group";
            return (self.ungrouped > 0).then(|| advice.to_owned());
        }

        let list = |names: BTreeSet<String>| Vec::from_iter(names).join(", ");
        let cluster_exists =
            self.excluded_groups.iter().any(|(cluster, _)| self.is_cluster(cluster));
        Some(match self.cluster {
            Some(cluster) if !cluster_exists => {
                let clusters = self.excluded_groups.iter().map(|(cluster, _)| cluster.to_string());
                format!(
                    "no such cluster `{}`; the input has {}",
                    printable(cluster),
                    list(clusters.collect())
                )
            }
            _ => {
                let groups =
                    self.excluded_groups.iter().filter(|(cluster, _)| self.is_cluster(cluster));
                let groups = groups.map(|(cluster, group)| format!("{cluster}/{group}"));
                format!("no such group; the input has {}", list(groups.collect()))
            }
        })
    }

    fn accepts_time(&mut self, from: u64, to: u64) -> bool {
        let is_accepted = self.window.overlaps(from, to);
        self.has_accepted_time |= is_accepted;
        if !is_accepted {
            self.exclude_time(from, to);
        }
        is_accepted
    }

    fn exclude_time(&mut self, from: u64, to: u64) {
        let (first, last) = self.excluded_times.unwrap_or((from, to));
        self.excluded_times = Some((first.min(from), last.max(to)));
    }

    fn accepts_group(&mut self, cluster: &Name, group: &Name, founding: Option<&Founding>) -> bool {
        let is_accepted = self.is_bootstrap(cluster, group, founding);
        if !is_accepted {
            self.excluded_groups.insert((cluster.clone(), group.clone()));
        }
        is_accepted
    }

    /// Whether a group passes both `--cluster` and `--group`, which may be `CLUSTER/GROUP`.
    pub(super) fn is_group(&self, cluster: &str, group: &str) -> bool {
        self.is_bootstrap(cluster, group, None)
    }

    /// Like `is_group`, for a group with this `label` that may be one of several bootstraps.
    fn is_bootstrap(&self, cluster: &str, label: &str, founding: Option<&Founding>) -> bool {
        if !self.is_cluster(cluster) {
            return false;
        }
        let Some(filter) = self.group else { return true };
        group_matches(filter, label, founding)
            || without_cluster(filter, cluster).is_some_and(|it| group_matches(it, label, founding))
    }

    fn is_cluster(&self, cluster: &str) -> bool {
        self.cluster.is_none_or(|filter| name_matches(filter, cluster))
    }
}

/// Returns `GROUP` if `filter` is `CLUSTER/GROUP`, with the cluster's name raw or escaped.
fn without_cluster<'f>(filter: &'f str, cluster: &str) -> Option<&'f str> {
    let after = |cluster: &str| filter.strip_prefix(cluster)?.strip_prefix('/');
    after(cluster).or_else(|| after(&printable(cluster)))
}

/// Whether the user's `filter` selects a group. `main` selects each bootstrap of that group, and
/// the label `main (founding HASH)` selects one. A prefix of the hash is enough.
fn group_matches(filter: &str, label: &str, founding: Option<&Founding>) -> bool {
    if name_matches(filter, label) {
        return true;
    }
    let Some(founding) = founding else { return false };

    if filter.contains(" (founding ") {
        label.starts_with(filter.trim_end_matches([')', '…', '.']))
    } else {
        name_matches(filter, &founding.group)
    }
}

/// Whether `filter` equals `name`, raw or escaped.
fn name_matches(filter: &str, name: &str) -> bool {
    filter == name || filter == printable(name)
}
