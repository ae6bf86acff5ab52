//! Changes to the membership and to each member's configuration.

use std::collections::BTreeMap;

use rustix::process::Signal;

use super::{ChaosCluster, Member, PORT};
use crate::checker::Life;
use crate::history::Entry;
use crate::network;

/// A member's own configuration. It stays as it is when the cluster changes.
#[derive(Debug, Clone, Default)]
pub struct Configuration {
    /// The names and addresses of the members when it was configured.
    pub peers: Vec<(&'static str, String)>,
    /// Whether it has `join_existing`.
    pub joins: bool,
    /// Its groups beside `main`.
    pub groups: Vec<String>,
    /// Its `fence_floor`.
    pub fence_floor: u64,
}

impl Configuration {
    pub(super) fn peers(&self) -> String {
        let pairs = self.peers.iter().map(|(name, address)| format!("{name}={address}"));
        pairs.collect::<Vec<_>>().join(",")
    }

    pub(super) fn arguments(&self) -> Vec<String> {
        let mut arguments = vec!["--fence-floor".to_owned(), self.fence_floor.to_string()];
        arguments.extend(["--groups".to_owned(), self.groups.join(",")]);
        arguments.extend(self.joins.then(|| "--join".to_owned()));
        arguments
    }
}

impl ChaosCluster {
    /// Where a member listens.
    pub fn address(&self, at: usize) -> String {
        format!("{}:{PORT}", network::address(self.place(at)))
    }

    /// The last host, on which no member ever runs.
    pub fn operators_host(&self) -> u8 {
        Self::host(self.hosts.len() - 1)
    }

    /// The hosts without a member. Former members may have had their addresses.
    pub fn free_hosts(&self) -> Vec<u8> {
        let is_free = |host: &u8| self.members.iter().all(|member| member.place != *host);
        (1..self.operators_host()).filter(is_free).collect()
    }

    /// Whether a member's process runs.
    pub fn runs(&self, at: usize) -> bool {
        self.members[at].process.is_some()
    }

    /// The configuration for a member's next start.
    pub fn configuration(&mut self, at: usize) -> &mut Configuration {
        self.members[at].configuration.get_or_insert_default()
    }

    /// SIGUSR1: the member's first group beside `main` shuts down, and its process goes on.
    pub fn end_group(&self, at: usize) {
        self.signal(at, Signal::USR1);
    }

    /// Appends a member with a new name on `host`, without starting it. Returns its index.
    pub fn add_member(&mut self, host: u8) -> usize {
        let name = format!("m{}", self.members.len() + self.retired.len() + 1).leak();
        self.members.push(Member::new(name, host));
        self.members.len() - 1
    }

    /// Kills and removes a member. The indices of later members fall by one.
    pub fn retire(&mut self, at: usize) {
        self.kill(at);
        let disk_control_file = self.disk_control_file(at);
        self.retired.push(disk_control_file);
        self.members.remove(at);
        self.newest = self
            .newest
            .map(|(leader, time)| (leader.saturating_sub(usize::from(leader >= at)), time));
    }

    /// The highest fence under which work has acted, in any group.
    pub fn highest_fence(&mut self) -> u64 {
        let others = self.other_groups.iter_mut().map(|(_, _, reader)| reader);
        let entries = self.readers.iter_mut().chain(others).flat_map(|reader| {
            reader.read_new();
            &reader.life.entries
        });
        let fences = entries.filter_map(|entry| match entry {
            Entry::Yes { fence, .. } | Entry::Begin { fence, .. } => Some(*fence),
            _ => None,
        });
        fences.max().unwrap_or(0)
    }

    /// Returns the histories of each additional group, with the stalls copied from `main`.
    pub(super) fn lives_in_other_groups(&mut self) -> BTreeMap<String, Vec<Life>> {
        let mut groups: BTreeMap<String, Vec<Life>> = BTreeMap::new();
        for (group, of_main, mut reader) in std::mem::take(&mut self.other_groups) {
            reader.read_new();
            let mut life = reader.life;
            let main = &self.readers[of_main].life;
            life.stops.clone_from(&main.stops);
            life.entries.extend(main.entries.iter().filter(|it| matches!(it, Entry::Gap { .. })));
            groups.entry(group).or_default().push(life);
        }
        groups
    }
}
