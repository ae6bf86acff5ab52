//! End-to-end tests of adding and removing members in a running cluster, over real sockets and
//! disks. The individual rules are tested in `tests/protocol/rules/membership.rs`.
#![cfg(feature = "grpc")]

use std::assert_matches;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::support::electors::shipped;
use crate::support::site::voters;
use crate::support::waiting::{PATIENCE, until};
use crate::support::{ports, virtual_time};
use hustings::elector::{Elector, ElectorBuilder, MembershipError};
use hustings::event::{Event, EventKind, Role};
use hustings::node::MembershipRefused;

use crate::support::bench::node;

/// An elector, and whether it is exclusive: only then may members change.
struct Member {
    elector: Elector,
    exclusive: Arc<AtomicBool>,
}

impl Deref for Member {
    type Target = Elector;

    fn deref(&self) -> &Elector {
        &self.elector
    }
}

/// A machine: an address and a disk.
struct Machine {
    name: &'static str,
    address: String,
    disk: PathBuf,
    configure: fn(ElectorBuilder) -> ElectorBuilder,
}

impl Machine {
    fn new(name: &'static str, root: &std::path::Path) -> Machine {
        Machine {
            name,
            address: ports::free(),
            disk: root.join(name),
            configure: |builder| builder,
        }
    }

    async fn start(&self, peers: &[&Machine], joins: bool) -> Member {
        let exclusive = Arc::new(AtomicBool::new(false));
        let seen = exclusive.clone();

        let builder = (self.configure)(Elector::builder())
            .cluster("membership")
            .node(self.name)
            .listen(self.address.clone())
            .peers(peers.iter().map(|machine| (machine.name, machine.address.clone())))
            .timing(shipped())
            .data_dir(&self.disk)
            .observer(move |event: &Event| match event.kind {
                EventKind::BecameExclusive { .. } => seen.store(true, Ordering::SeqCst),
                EventKind::LeadershipEnded { .. } => seen.store(false, Ordering::SeqCst),
                _ => {}
            });
        let builder = if joins { builder.join_existing() } else { builder };
        let builder = if peers.len() == 1 { builder.expect_members(1) } else { builder };
        Member { elector: builder.start().await.expect("an elector starts"), exclusive }
    }
}

/// Waits until one of `members` is the exclusive leader and all of them know it.
async fn leader<'a>(members: &[&'a Member]) -> &'a Member {
    until("one leads alone, and all know it", || {
        let is_exclusive = |member: &&&Member| {
            member.view().role == Role::Leader && member.exclusive.load(Ordering::SeqCst)
        };
        let leading = members.iter().find(is_exclusive)?;
        let leader = leading.view().leader;
        members.iter().all(|member| member.view().leader == leader).then_some(*leading)
    })
    .await
}

/// Adds or removes a member through the current leader. Retries on errors such as a leader change.
async fn change_members(members: &[&Member], add: Option<&Machine>, remove: Option<&str>) {
    let end = Instant::now() + PATIENCE;
    loop {
        let leader = leader(members).await;
        let done = match (add, remove) {
            (Some(machine), _) => {
                leader.add_member(node(machine.name), machine.address.clone()).await
            }
            (None, Some(name)) => leader.remove_member(node(name)).await,
            (None, None) => Ok(()),
        };
        match done {
            Ok(())
            | Err(MembershipError::Refused(
                MembershipRefused::AlreadyMember | MembershipRefused::NotAMember,
            )) => return,
            Err(error) => assert!(Instant::now() < end, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// A fourth member joins, and the leader stops. The remaining two founders must reach the newcomer,
/// although it is in neither's peer list. Then the stopped member is removed.
#[tokio::test]
async fn an_added_member_counts_for_the_quorum_and_a_stopped_one_is_removed() {
    let root = tempfile::tempdir().expect("a directory");
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|name| Machine::new(name, root.path()));
    let peers = [&a, &b, &c];
    let mut electors = Vec::new();
    for machine in peers {
        electors.push(machine.start(&peers, false).await);
    }
    let founders: Vec<&Member> = electors.iter().collect();
    leader(&founders).await;

    // A follower cannot add a member.
    let follower =
        founders.iter().find(|elector| elector.view().role != Role::Leader).expect("a follower");
    let refused = follower.add_member(node("d"), d.address.clone()).await;
    assert_matches!(&refused, Err(MembershipError::NotLeader { leader: Some(_) }));

    let newcomer = d.start(&[&a, &b, &c, &d], true).await;
    change_members(&founders, Some(&d), None).await;
    let old_leader = leader(&founders).await;
    assert_eq!(voters(old_leader), ["a", "b", "c", "d"]);

    // The leader refuses to remove itself, and to add an invalid address.
    let old_id = old_leader.view().leader.expect("it leads");
    let self_removal = old_leader.remove_member(old_id.clone()).await;
    assert_eq!(self_removal, Err(MembershipError::Refused(MembershipRefused::IsLeader)));
    let bad_address = old_leader.add_member(node("e"), "nowhere").await;
    assert_matches!(bad_address, Err(MembershipError::Address(_)));

    // Four members need three: without the newcomer the other two could not elect.
    let stays = |elector: &&Member| elector.view().role != Role::Leader;
    let survivors: Vec<&Member> =
        founders.iter().copied().filter(stays).chain([&newcomer]).collect();
    assert_eq!(survivors.len(), 3);
    old_leader.shutdown().await;

    // Makes a founder lead, to show that it has learned the newcomer's address.
    let end = Instant::now() + PATIENCE;
    let mut new_leader = leader(&survivors).await;
    while new_leader.view().leader == Some(node("d")) {
        assert!(Instant::now() < end, "d does not hand over");
        let to = ["a", "b", "c"].map(node).into_iter().find(|name| *name != old_id);
        let _ = new_leader.transfer_to(to).await;
        new_leader = leader(&survivors).await;
    }
    for elector in &survivors {
        until("all know the members", || voters(elector).len() == 4).await;
    }

    change_members(&survivors, None, Some(old_id.as_str())).await;
    let new_leader = leader(&survivors).await;
    assert_eq!(voters(new_leader).len(), 3);
    assert!(!voters(new_leader).contains(&old_id.to_string()));

    for elector in survivors {
        elector.shutdown().await;
    }
}

/// The failed attempt leaves the voters unchanged, and a retry succeeds once the member is up.
#[tokio::test]
async fn an_unreachable_member_is_not_added() {
    let root = tempfile::tempdir().expect("a directory");
    let [a, b] = ["a", "b"]
        .map(|name| Machine { configure: virtual_time::apply, ..Machine::new(name, root.path()) });
    let elector = a.start(&[&a], false).await;
    let alone = [&elector];
    leader(&alone).await;

    let outcome = elector.add_member(node("b"), b.address.clone()).await;
    let error = outcome.expect_err("nobody is there");
    let expected =
        format!("the new member did not catch up in time: b ({}): connection refused", b.address);
    assert!(error.to_string().starts_with(&expected), "{error}");
    assert_eq!(voters(&elector), ["a"]);

    let newcomer = b.start(&[&a, &b], true).await;
    change_members(&alone, Some(&b), None).await;
    assert_eq!(voters(&elector), ["a", "b"]);
    until("the newcomer knows", || voters(&newcomer).len() == 2).await;

    elector.shutdown().await;
    newcomer.shutdown().await;
}
