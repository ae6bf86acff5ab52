//! What `--since`, `--until`, `--cluster` and `--group` select, and the error if that is nothing.

use std::collections::{BTreeSet, HashSet};

use hustings::trace::agents::Act;
use hustings::trace::explain::Moment;
use hustings::trace::{Name, Record, printable};

/// The time that was asked for. An end that was not given is open.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) since: Option<Moment>,
    pub(super) until: Option<Moment>,
}

impl Window {
    fn meets(self, from: u64, to: u64) -> bool {
        self.since.is_none_or(|since| since.0 <= to)
            && self.until.is_none_or(|until| from <= until.0)
    }
}

#[derive(Default)]
pub(super) struct Selection<'s> {
    pub(super) window: Window,
    cluster: Option<&'s str>,
    group: Option<&'s str>,
    /// The clusters and groups of what was left out for them.
    others: BTreeSet<(Name, Name)>,
    /// The time of what was left out for its time.
    covered: Option<(u64, u64)>,
    /// How many records were left out for having no time.
    pub(super) untimed: u64,
    /// How many acts were left out for naming no cluster.
    unplaced: u64,
}

impl<'s> Selection<'s> {
    pub(super) fn new(window: Window, cluster: Option<&'s str>, group: Option<&'s str>) -> Self {
        Selection { window, cluster, group, ..Selection::default() }
    }

    pub(super) fn takes(&mut self, record: &Record) -> bool {
        if !self.takes_group(&record.who.cluster, &record.who.group) {
            return false;
        }
        match record.wall {
            Some(wall) => self.takes_time(wall, wall),
            None if self.window == Window::default() => true,
            None => {
                self.untimed += 1;
                false
            }
        }
    }

    /// Keeps the acts that overlap the time. They belong to the group whose leader had a part in
    /// their trace.
    pub(super) fn retain(&mut self, acts: &mut Vec<Act>) {
        if self.cluster.is_some() || self.group.is_some() {
            let mut is_taken = |act: &&Act| {
                let election = act.election.as_ref().and_then(|id| id.rsplit_once('/'));
                let names = election.and_then(|(names, _term)| names.split_once('/'));
                names.is_some_and(|(cluster, group)| {
                    self.takes_group(&cluster.into(), &group.into())
                })
            };
            let traces: HashSet<u128> =
                acts.iter().filter(&mut is_taken).map(|act| act.trace).collect();
            self.unplaced = if traces.is_empty() { acts.len() as u64 } else { 0 };
            acts.retain(|act| traces.contains(&act.trace));
        }
        acts.retain(|act| self.takes_time(act.start, act.end));
    }

    /// Why nothing was taken; `None` if nothing was left out either.
    pub(super) fn why_nothing(&self) -> Option<String> {
        let Window { since, until } = self.window;
        if let Some((first, last)) = self.covered {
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
        if self.others.is_empty() {
            let advice = "these spans name no cluster or group; leave out --cluster and --group";
            return (self.unplaced > 0).then(|| advice.to_owned());
        }
        let list = |names: BTreeSet<String>| Vec::from_iter(names).join(", ");
        let is_known = self.others.iter().any(|(cluster, _)| self.is_cluster(cluster));
        Some(match self.cluster {
            Some(cluster) if !is_known => {
                let clusters = self.others.iter().map(|(cluster, _)| cluster.to_string());
                format!(
                    "no such cluster `{}`; the input has {}",
                    printable(cluster),
                    list(clusters.collect())
                )
            }
            _ => {
                let groups = self.others.iter().filter(|(cluster, _)| self.is_cluster(cluster));
                let groups = groups.map(|(cluster, group)| format!("{cluster}/{group}"));
                format!("no such group; the input has {}", list(groups.collect()))
            }
        })
    }

    fn takes_time(&mut self, from: u64, to: u64) -> bool {
        let is_taken = self.window.meets(from, to);
        if !is_taken {
            let (first, last) = self.covered.unwrap_or((from, to));
            self.covered = Some((first.min(from), last.max(to)));
        }
        is_taken
    }

    fn takes_group(&mut self, cluster: &Name, group: &Name) -> bool {
        let is_taken = self.is_group(cluster, group);
        if !is_taken {
            self.others.insert((cluster.clone(), group.clone()));
        }
        is_taken
    }

    pub(super) fn is_group(&self, cluster: &str, group: &str) -> bool {
        let is_group = |asked: &str| {
            let after = |cluster: &str| asked.strip_prefix(cluster)?.strip_prefix('/');
            let alone = after(cluster).or_else(|| after(&printable(cluster)));
            names(asked, group) || alone.is_some_and(|asked| names(asked, group))
        };
        self.is_cluster(cluster) && self.group.is_none_or(is_group)
    }

    fn is_cluster(&self, cluster: &str) -> bool {
        self.cluster.is_none_or(|asked| names(asked, cluster))
    }
}

/// Whether `asked` is that name, as it is or as it is printed. `main` stands for all its foundings,
/// and the hash of one may be cut short.
fn names(asked: &str, name: &str) -> bool {
    if asked == name || asked == printable(name) {
        return true;
    }
    let Some((plain, hash)) = name.split_once(" (founding ") else { return false };
    match asked.split_once(" (founding ") {
        Some((asked, start)) => {
            asked == plain && hash.starts_with(start.trim_end_matches([')', '…', '.']))
        }
        None => asked == plain,
    }
}
