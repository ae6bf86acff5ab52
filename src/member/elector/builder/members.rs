//! The builder's membership settings: the peer list, `StatefulSet` discovery and automatic joins.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{ElectorBuilder, StartError, StorageKind, warnings};
use crate::host::clock::Clock;
use crate::member::driver::Handle;
#[cfg(doc)]
use crate::member::elector::Elector;
use crate::member::elector::autopilot::{self, Policy, REMOVE_AFTER_MIN};
use crate::member::elector::statefulset::{StatefulSet, ordinal, pod_of};
use crate::net::transport::AddressRule;
use crate::raft::config::Config;
use crate::raft::types::NodeId;

/// The wildcard listen address. Only on Unix does `[::]` include IPv4.
const ANY_ADDRESS: &str = if cfg!(unix) { "[::]" } else { "0.0.0.0" };

impl ElectorBuilder {
    /// Lists every member, this one included, for a custom transport that knows the addresses.
    pub fn members<N: Into<String>>(mut self, members: impl IntoIterator<Item = N>) -> Self {
        self.peers = members.into_iter().map(|node| (node.into(), None)).collect();
        self.statefulset = None;
        self
    }

    /// Takes the members from the pods of a Kubernetes `StatefulSet` behind the headless service
    /// `service`: `planner-0` at `planner-0.planner:7300`, and so on.
    ///
    /// This member takes its name from the variable `HOSTNAME` and listens on `port`, unless
    /// [`node`](ElectorBuilder::node) or [`listen`](ElectorBuilder::listen) say otherwise.
    ///
    /// `founders` is the number of replicas at the first start, which bootstrap the cluster. **Do
    /// not change it** when you change `replicas`. Pods with higher ordinals ask to join, and the
    /// leader adds them, up to twice `founders` members in all. After a scale-down, it removes such
    /// a pod once the pod has been silent for [`remove_after`](ElectorBuilder::remove_after). With
    /// [`ElectorBuilder::tls`], a joining pod's certificate must name that pod. To change members
    /// only by [`Elector::add_member`] and [`Elector::remove_member`], set `.admit(|_| None)`.
    pub fn peers_of_statefulset(mut self, service: &str, founders: u32, port: u16) -> Self {
        self.peers = Vec::new();
        self.statefulset = Some(StatefulSet::new(service, founders, port));
        self
    }

    /// Sets the `ordinals.start` of the set for [`ElectorBuilder::peers_of_statefulset`]: with 5,
    /// three bootstrap members are `planner-5` to `planner-7`. Default 0. Never change it once the
    /// cluster exists.
    pub fn first_ordinal(mut self, ordinal: u32) -> Self {
        self.first_ordinal = ordinal;
        self
    }

    /// Refuses to start unless the member list has this many members, this one included.
    ///
    /// Set it wherever the list is generated, for example from DNS. Otherwise two halves of four
    /// replicas that each see only their half bootstrap two clusters. A member that
    /// [joins](ElectorBuilder::join_existing) never bootstraps, and is not checked. For a
    /// `StatefulSet` it is the number of bootstrap members.
    ///
    /// A member that lists only itself starts a cluster only with `expect_members(1)`.
    pub fn expect_members(mut self, members: usize) -> Self {
        self.expected_members = Some(members);
        self
    }

    /// Joins an existing cluster: this node never bootstraps one, and waits until the leader
    /// has added it ([`Elector::add_member`]). [`ElectorBuilder::peers`] lists the present members
    /// and this node.
    ///
    /// Required for the first start of a new member. Once the members of a cluster have changed,
    /// set it on every node: otherwise a node that lost its disk, and still has the list of the
    /// first start, could bootstrap a second cluster while every node that holds a record is
    /// unreachable. It has no effect on a node that holds a record, nor on a new group beside
    /// groups that do.
    pub fn join_existing(mut self) -> Self {
        self.join_existing = true;
        self
    }

    /// Lets a node join automatically if `address_of` returns an address for it.
    ///
    /// Such a node runs with [`ElectorBuilder::join_existing`]. It asks the members on its list,
    /// and the leader adds it, as long as such nodes do not outnumber the other voters. The leader
    /// removes one that has been silent for [`remove_after`](ElectorBuilder::remove_after), unless
    /// too few of the others are in contact. Return `None` for the bootstrap members, so that they
    /// are never removed. All members need the same rule, and it must not block.
    ///
    /// With [`ElectorBuilder::tls`] a node's certificate must name it. Without, anyone who reaches
    /// the port can have the node at such an address added.
    pub fn admit(
        mut self,
        address_of: impl Fn(&NodeId) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.admit_rule = Some(AddressRule::new(address_of));
        self
    }

    /// Sets the time without contact after which the leader removes a member that joined
    /// automatically: see [`ElectorBuilder::admit`]. It should outlast a restart. A member that
    /// returns joins again. Default [`REMOVE_AFTER`](super::REMOVE_AFTER), at least 1 s;
    /// `Duration::MAX` removes nobody.
    pub fn remove_after(mut self, silence: Duration) -> Self {
        self.remove_after = silence.max(REMOVE_AFTER_MIN);
        self
    }

    /// Enforces `expect_members`, and warns of a member list that looks like a mistake.
    pub(super) fn check_member_count(&self, config: &Config) -> Result<(), StartError> {
        // Volatile members always bootstrap.
        let bootstraps = match &self.storage {
            Some(StorageKind::Volatile) => true,
            Some(StorageKind::Custom(storage)) if storage.is_volatile() => true,
            _ => !config.join_existing,
        };

        if let Some(expected) = self.expected_members
            && bootstraps
            && expected != config.members.len()
        {
            return Err(StartError::MemberCount { expected, listed: config.members.clone() });
        }

        warnings::shared_address(config, &self.peers);
        Ok(())
    }

    /// Whether this member would bootstrap alone, although nobody has stated that size. It may then
    /// be one of several replicas that each have found only themselves.
    pub(super) fn may_be_one_of_many(&self, config: &Config) -> bool {
        let is_stated = self.expected_members.is_some() || self.statefulset.is_some();
        let bootstraps = config.volatile || !config.join_existing;
        config.members.len() == 1 && bootstraps && !is_stated && !self.is_in_memory
    }

    /// Derives the node name, the listen address and the peers from this pod's name.
    pub(super) fn apply_statefulset(&mut self) -> Result<(), StartError> {
        let first_ordinal = self.first_ordinal;
        let Some(set) = &mut self.statefulset else {
            if first_ordinal == 0 {
                return Ok(());
            }
            let advice = ".first_ordinal(..) needs .peers_of_statefulset(\"planner\", 3, 7300)";
            return Err(StartError::Missing { what: "the StatefulSet", advice });
        };

        let pod = self.node.insert(match self.node.clone() {
            Some(name) if ordinal(&name).is_some() => name,
            Some(host) => pod_of(&host).to_owned(),
            None => pod_of(&std::env::var("HOSTNAME").unwrap_or_default()).to_owned(),
        });
        if ordinal(pod).is_none_or(|ordinal| ordinal < first_ordinal) {
            return Err(StartError::NotAPod { name: pod.clone(), first_ordinal });
        }

        set.set_name_from_pod(pod, first_ordinal);
        self.listen.get_or_insert_with(|| format!("{ANY_ADDRESS}:{}", set.port));
        self.join_existing |= set.is_joining_pod(pod);
        self.peers = set.peers(pod);
        Ok(())
    }

    pub(super) fn is_joining_pod(&self) -> bool {
        let pod = self.node.as_deref().unwrap_or_default();
        self.statefulset.as_ref().is_some_and(|set| set.is_joining_pod(pod))
    }

    /// Returns the policy for automatic joins and removals; `None` without a rule for addresses.
    pub(super) fn autopilot_policy(&self) -> Option<Policy> {
        let statefulset_rule = self.statefulset.as_ref().map(StatefulSet::address_rule);
        let addresses = self.admit_rule.clone().or(statefulset_rule)?;

        #[cfg(feature = "tls-no-provider")]
        let has_certificates = self.tls.is_some();
        #[cfg(not(feature = "tls-no-provider"))]
        let has_certificates = false;

        Some(Policy {
            highest_first: self.admit_rule.is_none(),
            remove_after: self.plus_tolerance(self.remove_after),
            admits_unauthenticated: !has_certificates
                && (self.options.insecure || self.admit_rule.is_some()),
            addresses,
        })
    }

    /// Returns the rule that gives the addresses of nodes that are not on the peer list.
    pub(super) fn address_rule(&self) -> Option<AddressRule> {
        self.statefulset.as_ref().map(StatefulSet::address_rule).or(self.admit_rule.clone())
    }

    /// Returns the addresses known at start: of the listed peers, and of the pods that may join.
    pub(super) fn addresses(&self) -> BTreeMap<NodeId, Arc<str>> {
        let listed =
            self.peers.iter().filter_map(|(node, address)| Some((node.clone(), address.clone()?)));
        let joining = self
            .statefulset
            .iter()
            .flat_map(|set| set.joining_pods().map(|pod| (pod.clone(), set.address(&pod))));

        let all = listed.chain(joining);
        all.filter_map(|(node, address)| Some((NodeId::new(node).ok()?, address.into()))).collect()
    }
}

/// Runs the autopilot on its own thread, because the user's rule and the log may block.
pub(super) fn spawn_autopilot(policy: Policy, groups: &[Handle], clock: &Clock) {
    let task = autopilot::run(policy, groups.to_vec(), clock.clone());
    if let Err(error) = clock.thread("hustings-members", task) {
        tracing::error!(target: "hustings::election", %error, "failed to start the membership thread: this member will not add or remove members automatically");
    }
}
