//! Derives the members and their addresses from the pod names of a Kubernetes `StatefulSet`.
//!
//! The first `bootstrap_pods` pods create the cluster. A *joining* pod has a higher ordinal, and is
//! added to the cluster once that exists.

use crate::net::transport::AddressRule;
use crate::raft::record::MEMBERS_MAX;

/// A `StatefulSet` behind its headless service.
#[derive(Debug, Clone)]
pub(super) struct StatefulSet {
    /// The set's name: the prefix of its pods' names.
    name: String,
    service: String,
    /// The number of pods that bootstrap the cluster: those with the lowest ordinals.
    bootstrap_pods: u32,
    /// The lowest ordinal: `ordinals.start`.
    first: u32,
    pub(super) port: u16,
}

impl StatefulSet {
    pub(super) fn new(service: &str, bootstrap_pods: u32, port: u16) -> StatefulSet {
        StatefulSet {
            name: String::new(),
            service: service.to_owned(),
            bootstrap_pods,
            first: 0,
            port,
        }
    }

    /// Takes the set's name from one of its pods, which are numbered from `first`.
    pub(super) fn set_name_from_pod(&mut self, pod: &str, first: u32) {
        self.name = pod.rsplit_once('-').map_or(pod, |(set, _)| set).to_owned();
        self.first = first;
    }

    /// Whether `pod` belongs to the set, and joins the cluster instead of bootstrapping it.
    pub(super) fn is_joining_pod(&self, pod: &str) -> bool {
        self.bootstrap_pods > 0 && self.index(pod).is_some_and(|index| index >= self.bootstrap_pods)
    }

    /// Returns the peer list of the pod `me`. A joining pod also lists the other joining pods,
    /// which may lead by then, but without addresses, because they may not exist.
    pub(super) fn peers(&self, me: &str) -> Vec<(String, Option<String>)> {
        let pods = (0..self.bootstrap_pods).map(|index| self.pod(index));
        // Keep one more than the maximum, so that validation reports too many members.
        let pods = pods.take(MEMBERS_MAX + 1);
        let mut peers: Vec<_> = pods.map(|pod| (pod.clone(), Some(self.address(&pod)))).collect();

        if self.is_joining_pod(me) {
            let others = self.joining_pods().filter(|pod| pod != me);
            let room = MEMBERS_MAX.saturating_sub(peers.len() + 1);
            peers.extend(others.take(room).map(|pod| (pod, None)));
            peers.push((me.to_owned(), None));
        }
        peers
    }

    /// Returns the pods that may join automatically: as many as there are bootstrap pods.
    pub(super) fn joining_pods(&self) -> impl Iterator<Item = String> {
        let indexes = self.bootstrap_pods..self.bootstrap_pods.saturating_mul(2);
        indexes.take(MEMBERS_MAX).map(|index| self.pod(index))
    }

    /// Returns the rule by which the transport finds a node without a configured address. It covers
    /// only joining pods: `peers` lists the addresses of the others.
    pub(super) fn address_rule(&self) -> AddressRule {
        let set = self.clone();
        AddressRule::new(move |node| {
            let pod = node.as_str();
            if set.is_joining_pod(pod) { Some(set.address(pod)) } else { None }
        })
    }

    pub(super) fn address(&self, pod: &str) -> String {
        format!("{pod}.{}:{}", self.service, self.port)
    }

    fn pod(&self, index: u32) -> String {
        format!("{}-{}", self.name, u64::from(self.first) + u64::from(index))
    }

    /// The position of a pod of this set: 0 for the first.
    fn index(&self, pod: &str) -> Option<u32> {
        let index = ordinal(pod)?.checked_sub(self.first)?;
        // Rejects other sets, and other spellings of the ordinal such as `app-03`.
        (self.pod(index) == pod).then_some(index)
    }
}

/// The number at the end of a pod's name: 3 for `app-3`.
pub(super) fn ordinal(pod: &str) -> Option<u32> {
    pod.rsplit_once('-')?.1.parse().ok()
}

/// The pod's name in a host name, which `setHostnameAsFQDN` makes fully qualified.
pub(super) fn pod_of(host: &str) -> &str {
    host.split_once('.').map_or(host, |(pod, _)| pod)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::NodeId;

    fn set(bootstrap_pods: u32, pod: &str) -> StatefulSet {
        let mut set = StatefulSet::new("town", bootstrap_pods, 7300);
        set.set_name_from_pod(pod, 0);
        set
    }

    fn names(set: &StatefulSet, me: &str) -> Vec<String> {
        set.peers(me).into_iter().map(|(pod, _)| pod).collect()
    }

    #[test]
    fn bootstrap_pods_list_each_other_and_joining_pods_every_possible_leader() {
        let of =
            |numbers: &[u32]| numbers.iter().map(|n| format!("my-app-{n}")).collect::<Vec<_>>();
        let pods = set(3, "my-app-0");
        assert_eq!(pods.peers("my-app-0")[1].1.as_deref(), Some("my-app-1.town:7300"));
        for pod in of(&[0, 1, 2]) {
            assert!(!pods.is_joining_pod(&pod));
            assert_eq!(names(&pods, &pod), of(&[0, 1, 2]));
        }
        assert!(pods.is_joining_pod("my-app-4"));
        assert_eq!(names(&pods, "my-app-4"), of(&[0, 1, 2, 3, 5, 4]));
        assert_eq!(names(&pods, "my-app-7"), of(&[0, 1, 2, 3, 4, 5, 7]));
    }

    #[test]
    fn the_address_rule_resolves_only_joining_pods() {
        let address_rule = set(3, "app-3").address_rule();
        let at = |node: &str| address_rule.address_of(&NodeId::new(node).expect("a name"));
        assert_eq!(at("app-3").as_deref(), Some("app-3.town:7300"));
        for other in ["app-2", "app-03", "app-+3", "app", "app-x", "other-3", "app-3-3"] {
            assert_eq!(at(other), None, "{other}");
        }
    }

    #[test]
    fn pods_are_counted_from_the_first_ordinal() {
        let mut pods = set(3, "app-9");
        pods.set_name_from_pod("app-9", 8);
        assert_eq!(names(&pods, "app-10"), ["app-8", "app-9", "app-10"]);
        assert_eq!(pods.joining_pods().collect::<Vec<_>>(), ["app-11", "app-12", "app-13"]);
        let joins = ["app-3", "app-7", "app-10", "app-11"].map(|pod| pods.is_joining_pod(pod));
        assert_eq!(joins, [false, false, false, true]);
        pods.set_name_from_pod("app-9", u32::MAX);
        assert_eq!(names(&pods, "app-9")[1], "app-4294967296");
    }

    #[test]
    fn huge_counts_and_ordinals_give_a_bounded_peer_list() {
        for (bootstrap_pods, pod) in
            [(u32::MAX, "a-1"), (40, "a-50"), (60, "a-4000000000"), (64, "a-64")]
        {
            assert!(
                names(&set(bootstrap_pods, pod), pod).len() <= MEMBERS_MAX + 1,
                "{bootstrap_pods}"
            );
        }
        assert!(names(&set(0, "a-1"), "a-1").is_empty());
    }
}
