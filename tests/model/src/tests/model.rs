//! Checks the protocol model exhaustively within small bounds. Then injects one bug at a time, to
//! show that the properties detect it.

use std::collections::BTreeSet;

use crate::properties::{self as ask, HARM};
use crate::{Action, Breach, Change, Fault, Forgery, Protocol, Setup, State, World, explore};
use stateright::{Checker, HasDiscoveries, Model};

/// Explores every state within the bounds, and returns their number. Asserts that all invariants
/// hold, and that each `sometimes` property holds in some state.
fn complete(setup: Setup) -> usize {
    let checker =
        Protocol::new(setup).checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    checker.assert_properties();
    checker.unique_state_count()
}

#[test]
fn two_terms_with_any_number_of_crashes_are_safe() {
    let states = complete(Setup { crashes: None, ..Setup::new(2) });
    assert!(states > 400_000, "{states}");
}

#[test]
fn three_terms_with_a_crash_are_safe() {
    let states = complete(Setup {
        crashes: Some(1),
        prompt: true,
        symmetry: true,
        witness: true,
        ..Setup::new(3)
    });
    assert!(states > 150_000, "{states}");
}

#[test]
fn a_lost_disk_and_a_crash_are_safe() {
    let states =
        complete(Setup { crashes: Some(1), wipes: 1, records: 2, prompt: true, ..Setup::new(2) });
    assert!(states > 250_000, "{states}");
}

#[test]
fn a_lost_disk_between_any_two_steps_is_safe() {
    let states = complete(Setup { wipes: 1, records: 2, ..Setup::new(2) });
    assert!(states > 500_000, "{states}");
}

#[test]
fn a_disk_that_returns_and_the_disk_that_it_displaced_are_safe() {
    let setup =
        Setup { wipes: 1, returns: 2, records: 3, prompt: true, symmetry: true, ..Setup::new(2) };
    let states = complete(setup);
    assert!(states > 150_000, "{states}");
}

#[test]
fn a_return_and_a_crash_between_any_two_steps_are_safe() {
    let states = complete(Setup {
        crashes: Some(1),
        wipes: 1,
        lost: 0b100,
        returns: 1,
        records: 2,
        candidates: [1, 0b110, 0, 0],
        ..Setup::new(2)
    });
    assert!(states > 300_000, "{states}");
}

/// Each replacement was committed by a quorum of the former disks, and they still hold that record.
/// So a candidate with an older record gets no quorum, and one with a newer record does not count
/// the replaced disk. A majority of restored backups is different (D4): a backup has forgotten.
#[test]
fn a_majority_that_goes_back_to_its_former_disks_is_safe() {
    let states = complete(Setup {
        wipes: 2,
        lost: 0b110,
        returns: 2,
        records: 3,
        prompt: true,
        candidates: [1, 2, 0, 0],
        ..Setup::new(2)
    });
    assert!(states > 800_000, "{states}");
}

#[test]
fn adding_or_removing_a_voter_is_safe() {
    let setup = Setup {
        spare: true,
        changes: 1,
        records: 2,
        prompt: true,
        symmetry: true,
        ..Setup::new(2)
    };
    complete(setup);
}

#[test]
fn two_membership_changes_among_four_voters_are_safe() {
    let setup =
        Setup { voters: 4, changes: 2, records: 2, prompt: true, symmetry: true, ..Setup::new(2) };
    complete(setup);
}

/// `explore::search` must count as many states as `stateright`. With symmetry, the model must keep
/// exactly one of each set of states that differ only by a permutation of the servers.
#[test]
fn the_search_finds_the_same_states_as_stateright() {
    let setup = Setup::new(2);
    let plain = complete(setup.clone());
    let ours = explore::search(&Protocol::new(setup.clone()), |_, _| {});
    assert_eq!((ours.states, ours.broken.len(), ours.missing.len()), (plain, 0, 0));

    let symmetric = Setup { symmetry: true, ..setup.clone() };
    let canonical: BTreeSet<State> = every_state(&setup)
        .iter()
        .map(|state| symmetric.canonical(&state.unpack()).pack())
        .collect();
    assert_eq!(every_state(&symmetric), canonical);
}

fn every_state(setup: &Setup) -> BTreeSet<State> {
    let protocol = Protocol::new(setup.clone());
    let mut ahead = protocol.init_states();
    let mut seen: BTreeSet<State> = ahead.iter().copied().collect();
    let mut steps = Vec::new();
    while let Some(state) = ahead.pop() {
        protocol.actions(&state, &mut steps);
        for step in steps.drain(..) {
            let after = protocol.next_state(&state, step);
            ahead.extend(after.filter(|after| seen.insert(*after)));
        }
    }
    seen
}

/// Injects `fault`, and returns whether any state violates one of the `expected` properties.
fn broken(fault: Fault, setup: Setup, expected: &[&'static str]) -> bool {
    let until = HasDiscoveries::AnyOf(expected.iter().copied().collect());
    let model = Protocol::new(Setup { fault: Some(fault), ..setup });
    let checker = model.checker().finish_when(until).spawn_bfs().join();
    let found = checker.discoveries();
    expected.iter().any(|name| found.contains_key(name))
}

macro_rules! faults {
    ($($name:ident: $fault:ident, $setup:expr;)*) => {
        $(
            #[test]
            fn $name() {
                assert!(broken(Fault::$fault, $setup, &HARM), "nothing that a user sees was broken");
            }
        )*
    };
}

/// Returns bounds with two terms, one lost disk, and room for a record that names its replacement.
fn lost_disk() -> Setup {
    Setup { wipes: 1, records: 2, ..Setup::new(2) }
}

/// Returns bounds in which the first disk of server 2 returns, and one leader can name two disks.
fn returned_disk() -> Setup {
    let candidates = [1, 2, 0, 0];
    Setup { lost: 0b100, returns: 1, records: 3, prompt: true, candidates, ..lost_disk() }
}

/// Returns bounds with four voters, so a quorum is three. To keep the search short, `candidates`
/// has a bit mask for each term of the servers that may campaign in it.
fn four(terms: u8, changes: u8, candidates: [u8; 4]) -> Setup {
    Setup { voters: 4, changes, records: 2, prompt: true, candidates, ..Setup::new(terms) }
}

// Each row has a test name, the injected bug, and bounds within which it breaks a property that
// users can observe. In `candidates`, `[1, 2, 1, 2]` lets servers 0 and 1 campaign in turn.
faults! {
    a_vote_forgotten_at_a_restart: VolatileVote, Setup { crashes: Some(1), ..Setup::new(2) };
    a_vote_before_it_is_durable: VoteBeforeDurable, Setup { crashes: Some(1), ..Setup::new(2) };
    a_leadership_before_the_own_vote_is_durable: LeadsBeforeOwnVoteDurable, Setup { crashes: Some(1), ..Setup::new(2) };
    the_record_check_ignored: RecordCheckIgnored, Setup::new(2);
    grants_of_an_old_round_counted: OldRoundCounted, Setup::new(2);
    half_an_even_number_as_a_quorum: HalfIsAQuorum, Setup { voters: 4, prompt: true, ..Setup::new(2) };
    a_removed_voter_counted: NonVoterCounted, four(2, 1, [1, 0b101, 0, 0]);
    a_record_of_an_older_term_committed: OlderTermCommitted, Setup { prompt: true, candidates: [1, 2, 1, 2], ..Setup::new(4) };
    a_record_acked_from_memory: AckFromMemory, Setup { crashes: Some(1), ..Setup::new(2) };
    an_own_copy_counted_from_memory: OwnCopyCountedFromMemory, Setup { crashes: Some(1), ..Setup::new(2) };
    a_change_before_the_own_commit: ChangeBeforeCommit, four(3, 2, [1, 2, 1, 0]);
    a_record_adopted_that_is_not_ahead: BackwardAdoption, Setup::new(2);
    a_leader_that_adopts: LeaderAdopts, Setup::new(2);
    an_amnesiac_that_votes: AmnesiacVotes, lost_disk();
    a_naming_record_that_counts_itself: NamingCountsItself, lost_disk();
    a_disk_named_before_its_record_is_committed: NamedBeforeCommit, lost_disk();
    a_renewed_disk_that_stays_admitted: RenewalKeepsAdmission, returned_disk();
    a_replaced_id_admitted_again: OldIdReadmitted, returned_disk();
    // This bug needs five voters. After the new disk is named, a leader must be elected without
    // that server, and without the rival that its lost disk voted for. With fewer voters, the rest
    // are no quorum. The mask `lost: 16` lets only server 4 lose its disk.
    a_successor_that_counts_an_uncured_disk: SuccessorCountsNamed,
        Setup { voters: 5, wipes: 1, lost: 16, records: 2, prompt: true, candidates: [1, 1, 2, 0], ..Setup::new(3) };
}

/// Returns bounds with three members, and a non-member that forges a record.
fn stranger(forgery: Forgery) -> Setup {
    let candidates = [1, 0, 2, 0];
    Setup { spare: true, stranger: Some(forgery), prompt: true, candidates, ..Setup::new(3) }
}

#[test]
fn forged_messages_of_a_non_member_break_no_property() {
    for forgery in [Forgery::OwnName, Forgery::MembersName] {
        let model = Protocol::new(stranger(forgery));
        let found = explore::search(&model, |_, _| {});
        assert!(found.broken.is_empty() && found.states > 500, "{forgery:?}: {found:?}");
    }
}

/// S13: an accepted forgery replaces a committed record, or removes the real members as voters.
#[test]
fn accepting_a_non_member_breaks_safety() {
    assert!(
        broken(Fault::StrangerAdmitted, stranger(Forgery::OwnName), &HARM),
        "nothing that a user sees was broken"
    );
    assert!(broken(
        Fault::ForeignRecordAccepted,
        stranger(Forgery::MembersName),
        &[ask::NO_STRANGER]
    ));
}

/// This bug violates S8, but does no harm that users could see in this model, because votes and
/// acks have their own term checks.
#[test]
fn adopting_a_record_without_its_term_violates_s8() {
    assert!(broken(Fault::AdoptionWithoutTerm, Setup::new(2), &[ask::TERM_COVERS]));
}

/// The vote floor (the term above which a replacement disk may vote) is a second safeguard. The
/// first is that a grant counts only from the disk that the candidate's record names. A candidate
/// of the term in which the new disk was named still has a record that names the old one.
#[test]
fn ignoring_the_vote_floor_alone_is_safe() {
    assert!(!broken(Fault::FloorIgnored, lost_disk(), &HARM));
}

/// The readmitted disk has missed the terms in which its replacement voted.
#[test]
fn admitting_a_replaced_id_again_leaves_a_stale_quorum() {
    assert!(broken(Fault::OldIdReadmitted, returned_disk(), &[ask::NO_STALE_QUORUM]));
}

#[test]
fn a_disk_that_returns_before_it_was_cured_is_safe() {
    let setup = Setup { wipes: 1, returns: 2, records: 3, prompt: true, ..Setup::new(3) };
    let setup = Setup { lost: 4, candidates: [1, 1, 2, 0], ..setup };
    let found = explore::search(&Protocol::new(setup), |_, _| {});
    assert!(found.broken.is_empty() && found.states > 150_000, "{found:?}");
}

/// An id that was never admitted may be named again. If the commit of its first naming cures it
/// after that, it votes before the second naming is committed, and so does the disk that it replaces.
#[test]
fn naming_an_id_again_before_it_has_caught_up_breaks_s1() {
    let correct = Setup { wipes: 2, returns: 1, records: 3, prompt: true, ..Setup::new(3) };
    let setup = Setup { fault: Some(Fault::NamedBeforeCatchUp), ..correct.clone() };
    let name = |disk| Action::Change { leader: 0, change: Change::Name(2, disk) };
    let mut world = setup.beginning();

    // Disk 1 of server 2 stores the record that names it, but does not hear of the commit.
    elect(&setup, &mut world, 0, 1, 1);
    commit(&setup, &mut world);
    take(&setup, &mut world, &[Action::Wipe(2), name(1)]);
    let learn = commit(&setup, &mut world);
    take(&setup, &mut world, &[learn]);

    // Disk 2 replaces it, and is cured.
    take(&setup, &mut world, &[Action::Wipe(2), name(2)]);
    let learn = commit(&setup, &mut world);
    take(&setup, &mut world, &[learn, Action::Cure(2)]);

    // A term has room for only three records, so server 0 needs another term. Then disk 2 elects
    // server 1, and disk 1 returns.
    elect(&setup, &mut world, 0, 1, 2);
    commit(&setup, &mut world);
    elect(&setup, &mut world, 1, 2, 3);
    take(&setup, &mut world, &[Action::Return { server: 2, generation: 1 }]);
    assert!(!is_enabled(&correct, &world, name(1)));

    take(&setup, &mut world, &[name(1), Action::Cure(2)]);
    elect(&setup, &mut world, 0, 2, 3);
    assert!(world.has_broken(Breach::S1));
}

/// Makes `server` the leader of `term` with the grant of `voter`.
fn elect(setup: &Setup, world: &mut World, server: u8, voter: u8, term: u8) {
    let campaign = Action::Campaign { server, term };
    let vote = Action::Vote { voter, candidate: server };
    take(setup, world, &[campaign, Action::Persist(server), vote, Action::Lead(server)]);
}

/// Commits the newest record of server 0 with the ack of server 1. Returns the step by which server
/// 2 would learn that record.
fn commit(setup: &Setup, world: &mut World) -> Action {
    let record = world.servers[0].memory.record;
    let learn = |server| Action::Learn { server, record };
    take(setup, world, &[Action::Persist(0), learn(1), Action::Commit(0)]);
    learn(2)
}

/// Takes the steps in order, and asserts that the model allows each.
fn take(setup: &Setup, world: &mut World, steps: &[Action]) {
    for step in steps {
        assert!(is_enabled(setup, world, *step), "{step:?} is not enabled in {world:?}");
        *world = setup.after(world, *step);
    }
}

fn is_enabled(setup: &Setup, world: &World, step: Action) -> bool {
    let mut steps = Vec::new();
    setup.steps(world, &mut steps);
    steps.contains(&step)
}
