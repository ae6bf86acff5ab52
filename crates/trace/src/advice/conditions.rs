//! Chooses the one remedy for a condition. Where no fact decides and no command is needed, it is
//! that of the library's table.

use hustings::internal::conditions::{ConditionKind, FOLLOWER_DISK_ADVICE, SECOND_PROCESS_ADVICE};

use super::situation::{Case, Situation, named, only};
use super::{Advice, Command, jobs};

/// Returns the remedy that fits the situation.
#[must_use]
pub fn remedy(situation: &Situation<'_>) -> Advice {
    let exact = of_membership(situation)
        .or_else(|| of_election(situation))
        .or_else(|| of_work(situation))
        .or_else(|| jobs::remedy(situation));
    exact.unwrap_or_else(|| Advice::of_sentence(situation.kind.advice()).on(situation.subject()))
}

/// Returns the condition whose remedy also ends `kind`, of those that `hold`; or else `kind`.
pub fn root(
    kind: ConditionKind,
    has_leader: bool,
    holds: &dyn Fn(ConditionKind) -> bool,
) -> ConditionKind {
    use ConditionKind::{
        ClusterExists, CommitStalled, DiskAdmissionImpossible, DiskNotAdmitted, JobFailing,
        JobGaveUp, JobMissed, JobOverdue, JobTable, LeadsWithoutWork, NoLeader, NoQuorum,
        NotAMember, StorageFailed, TermExhausted, TooFar, WaitsForMembers, WorkFailing,
    };
    let causes: &[ConditionKind] = match (kind, has_leader) {
        (JobFailing, _) => &[WorkFailing],
        (JobGaveUp | JobMissed, false) => &[DiskAdmissionImpossible, NoQuorum],
        (JobOverdue, true) => &[LeadsWithoutWork, CommitStalled, JobTable],
        (JobOverdue | DiskNotAdmitted, false) => &[DiskAdmissionImpossible, NoQuorum, NoLeader],
        (NoQuorum | NotAMember | ClusterExists | WaitsForMembers, false) => {
            &[DiskAdmissionImpossible]
        }
        (NoLeader, false) => &[
            DiskAdmissionImpossible,
            NoQuorum,
            WaitsForMembers,
            StorageFailed,
            TooFar,
            TermExhausted,
        ],
        _ => &[],
    };
    causes.iter().find(|it| holds(**it)).map_or(kind, |cause| root(*cause, has_leader, holds))
}

fn of_membership(it: &Situation<'_>) -> Option<Advice> {
    use ConditionKind::{ClusterExists, DiskNotAdmitted, NotAMember, UnknownNode, WaitsForMembers};
    let who = it.subject_or("the node that the message names");
    let table = |words: &str| Advice::of_sentence(words.to_owned()).on(it.subject());

    Some(match (it.kind, it.case, it.leader) {
        (WaitsForMembers, ..) => Advice::new(format!(
            "start {who}, or correct the address: a new cluster needs every member once. A node \
             that joins an existing cluster needs the setting `join`."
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
            "start {}, or repair the network or the address by which {reporters} should connect. \
             The file addresses.json in a data directory overrides the peer list.",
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

fn of_work(it: &Situation<'_>) -> Option<Advice> {
    use ConditionKind::{LeadsWithoutWork, WorkFailing, WorkSilent, WorkStalled};
    let who = it.subject_or("the leader");

    // `resign` goes to the present leader, which may be another member by now, and healthy.
    let restart = match it.leader.is_some_and(|leader| it.reporters.contains(leader)) {
        true => {
            Advice::new(format!("restart the work on {who} with "))
                + Command::on_group("resign")
                + ", which cuts off its present step."
        }
        false => Advice::new(format!("restart the application on {who}.")),
    };

    Some(match (it.kind, it.case) {
        (LeadsWithoutWork, Case::Finished) => {
            Advice::new(format!("to run the command on {who} again, use "))
                + Command::on_group("resign")
                + ", or `--restart always` for every exit. A program that embeds the member must \
                   start its work again."
        }
        (LeadsWithoutWork, Case::Standby(Some(drained))) => {
            Advice::new(format!("if the application on {drained} is healthy, run "))
                + Command::on_cluster("undrain").operand(Some(drained), "MEMBER")
                + ". Otherwise start another member that runs work."
        }
        (LeadsWithoutWork, Case::Standby(None)) => {
            Advice::new(format!("start a member that runs work, or undrain one: {who} only votes."))
        }
        (LeadsWithoutWork, _) => Advice::new(format!(
            "start or restart the application on {who}. A program that embeds the member must \
             start its work again after it ends."
        )),
        (WorkFailing, Case::Recovered) => Advice::new(
            "wait: each job that failed has succeeded since, so this ends by itself. If the \
             failures return, repair what the error names.",
        ),
        (WorkStalled, _) => {
            Advice::new("if a run is in a blocking call that takes this long, wait. Otherwise ")
                + restart
                + " Code that blocks then runs on beside its retry. Find what it waited for. With the setting `work_timeout`, the leader \
                   hands over by itself."
        }
        (WorkSilent, _) => {
            Advice::new("if the work has something to do, ")
                + restart
                + " Look in its log for errors that it catches. If it is idle, let it report \
                   progress then too."
        }
        _ => return None,
    })
}
