//! The remedies for problems of members that no condition covers.

use std::collections::BTreeSet;

use super::situation::named;
use super::{Advice, Command};

pub(crate) const REPAIR_LINK: &str =
    "unless it has just started, check its connection to the leader, and both peer lists.";
pub(crate) const AWAIT_READINESS: &str =
    "if this lasts, repair the other problems first, and then read that member's log.";
pub(crate) const AWAIT_ESTABLISHMENT: &str = "run the command again. If this persists, check the \
    members' disks, and that the network passes large packets.";
pub(crate) const KEEP_ONE_CLUSTER: &str = "run the command again: leadership may have changed \
    during the query. If this persists, these are separate clusters with the same name. Keep the one \
    with the highest term; stop the other clusters' members, empty their data directories, and add \
    them again. What only they knew of the jobs is then lost.";
pub(crate) const FREE_SPACE: &str = "free space on the journal's disk, or repair it. Until then \
    restart no member that you need not: the unwritten records are lost with its process.";
/// Continues a remedy for the network.
pub(crate) const CHECK_OWN_TRANSPORT: &str = " The transport is the application's own: first check \
    its broker or server, and whether the application blocks its runtime.";

/// Returns the advice for when the facts do not show what is wrong.
pub(crate) fn ask_each() -> Advice {
    Advice::new("run ") + Command::on_cluster("status") + ", which asks each member what is wrong."
}

/// `is_majority`: the others cannot elect a leader without them.
pub(crate) fn bring_back(nodes: &BTreeSet<&str>, is_majority: bool) -> Advice {
    let names = named(nodes).unwrap_or_default();
    let (object, subject) = if nodes.len() == 1 { ("it", "it is") } else { ("them", "they are") };

    let advice = Advice::new(format!(
        "start {names}, resume {object} if frozen, or repair the network to {object}."
    ));
    match is_majority {
        true => advice + format!(" If {subject} gone for good, see docs/recovery.md."),
        false => advice,
    }
}

/// Returns the remedy for members with which the TLS handshake fails.
#[must_use]
pub fn renew_certificate(nodes: &BTreeSet<&str>) -> Advice {
    let names = named(nodes).unwrap_or_default();
    Advice::new(format!(
        "renew or replace the certificate or the CA that the error names, on {names} or on the \
         caller. A member reloads its files, so restart none: it would not start with invalid ones."
    ))
}

pub(crate) fn check_address(nodes: &BTreeSet<&str>) -> Advice {
    let names = named(nodes).unwrap_or_default();
    Advice::new(format!(
        "compare the peer lists with the address, the name and the cluster of {names}: something \
         else answers there."
    ))
}

/// `newcomers` have empty disks, and are no members. `former` are the members that are absent.
pub(crate) fn found_no_second_cluster(
    newcomers: &BTreeSet<&str>,
    former: &BTreeSet<&str>,
    has_leader: bool,
) -> Advice {
    let newcomers = named(newcomers).unwrap_or_default();
    let step = match named(former) {
        Some(former) => {
            format!("Stop {newcomers}, and bring back {former}, with the same names and disks.")
        }
        None => {
            format!("Restart {newcomers} with the current members as the peers, and with `join`.")
        }
    };
    let way_out = if has_leader { "" } else { " If those disks are lost, see docs/recovery.md." };

    Advice::new(format!(
        "start no more new members: they would found a second cluster, with lower fencing tokens \
         and without the state of the jobs. {step}{way_out}"
    ))
}

/// `newcomers` have seen a cluster with their name, of which no member is known here.
pub(crate) fn find_the_cluster(newcomers: &BTreeSet<&str>) -> Advice {
    let newcomers = named(newcomers).unwrap_or_default();
    Advice::new(format!(
        "stop {newcomers}: a plain restart would found a second cluster, with lower fencing tokens. \
         If the existing cluster runs, start each with its members as the peers. Otherwise bring \
         its members back, with the same names and disks. If those disks are lost, see \
         docs/recovery.md."
    ))
}
