//! Chooses the one remedy for a condition. Where no fact decides and no command is needed, it is
//! that of the library's table.

use hustings::internal::conditions::{ConditionKind, FOLLOWER_DISK_ADVICE, SECOND_PROCESS_ADVICE};

use super::situation::{Case, Situation, named, only};
use super::{Advice, Command, jobs, work};

/// Returns the remedy that fits the situation.
#[must_use]
pub fn remedy(situation: &Situation<'_>) -> Advice {
    let exact = of_membership(situation)
        .or_else(|| of_election(situation))
        .or_else(|| work::remedy(situation))
        .or_else(|| jobs::remedy(situation));
    exact.unwrap_or_else(|| Advice::of_sentence(situation.kind.advice()).on(situation.subject()))
}

fn of_membership(it: &Situation<'_>) -> Option<Advice> {
    use ConditionKind::{ClusterExists, DiskNotAdmitted, NotAMember, UnknownNode, WaitsForMembers};
    let who = it.subject_or("the node that the message names");
    let table = |words: &str| Advice::of_sentence(words.to_owned()).on(it.subject());

    Some(match (it.kind, it.case, it.leader) {
        (WaitsForMembers, ..) => Advice::new(format!(
            "if this cluster has run before, bring its members back with their names and disks: a \
             new one has lower fencing tokens. Otherwise start {who}, or correct the address: a new \
             cluster needs every member once. A node that joins a cluster needs the setting `join`."
        )),
        (ClusterExists, _, Some(_)) => {
            Advice::new(format!("restart {who} with the current members as the peers."))
        }
        (ClusterExists, ..) => Advice::new(format!(
            "if the cluster has a leader, restart {who} with its members as the peers. If most of \
             its disks are lost, see docs/recovery.md."
        )),
        (NotAMember, _, None) => table(
            "A new cluster needs members that start without join, and only a leader adds a member. \
             If most disks are empty, see docs/recovery.md.",
        ),
        (NotAMember | UnknownNode, ..) => {
            let node = only(if it.kind == NotAMember { &it.reporters } else { &it.peers });
            let add = Command::on_group("add-member").operand(node, "NODE");
            let object = if node.is_some() { "it" } else { "each" };
            Advice::new(format!("stop {who}, or add {object} with "))
                + add.operand(None, "HOST:PORT")
                + ". A pod that joins automatically is added within seconds."
        }
        (DiskNotAdmitted, Case::SecondProcess, _) => table(SECOND_PROCESS_ADVICE),
        (DiskNotAdmitted, Case::FollowerDisk, _) => table(FOLLOWER_DISK_ADVICE),
        (DiskNotAdmitted, _, Some(_)) => Advice::new(format!(
            "wait until the leader admits the disk of {who}, and empty no other disk meanwhile. If \
             two processes run under that name, stop one and restart the other."
        )),
        (DiskNotAdmitted, Case::ReplacedDisk, None) => Advice::new(format!(
            "stop {who}, and return each to its newest directory: the present one was replaced by \
             that, and has no vote. If that directory is lost, see docs/recovery.md."
        )),
        (DiskNotAdmitted, ..) => Advice::new(format!(
            "bring back the other voters: only a leader admits the disk of {who}. If a majority \
             went back to former disks, return each to its newest directory."
        )),
        _ => return None,
    })
}

fn of_election(it: &Situation<'_>) -> Option<Advice> {
    use ConditionKind::{NoLeader, NoQuorum, StorageFailed};
    let reporters = named(&it.reporters).unwrap_or_else(|| "the member".to_owned());

    Some(match (it.kind, it.leader) {
        // The others have a leader, so the reporter is the one that is cut off.
        (NoLeader | NoQuorum, Some(leader)) => Advice::new(format!(
            "repair the link between {reporters} and the leader {leader}: check the firewall, the \
             routes and both peer lists."
        )),
        (NoQuorum, None) if it.peers.is_empty() || !it.peers.is_disjoint(&it.reporters) => {
            Advice::new(
                "start any voter that is down, and repair the network or the addresses between \
                 the others: the message has the cause for each peer.",
            )
        }
        (NoQuorum, None) => Advice::new(format!(
            "repair the network or the address by which {reporters} should connect to {}, and start \
             any that is down. The file addresses.json in a data directory overrides the peer list.",
            it.subject()?
        )),
        (StorageFailed, _) => Advice::new(
            "free space on the disk, or repair it or its mount, and stop no other member until \
             then. A restart is needed only if the message says so.",
        )
        .on(it.subject()),
        (NoLeader, None) => {
            Advice::new("if this lasts, remove the reason for which the voters refuse: ")
                + Command::on_cluster("status").flag("--elections")
                + " shows it for each round."
        }
        _ => return None,
    })
}
