//! Tests the shared file on a faulty disk: the cost of saves, and their durability.
//! Many groups keep their states in it. `save(store, 0..3, 7)` stores term 7 for groups 0 to 2.

use std::ops::Range;

use super::super::faults::{FaultyDisk, Rng, Unsynced};
use super::super::samples::{cluster, group, largest, node, small};
use super::super::store::Store;
use super::*;
use crate::host::storage::SEPARATE_GROUPS_MAX;
use crate::raft::types::DiskId;

type States = Vec<(GroupId, HardState)>;
type Step = fn(&mut Store<FaultyDisk>, &States) -> Result<(), StorageError>;

const MANY: usize = SEPARATE_GROUPS_MAX + 2;
/// Where the head and the log of each slot begin in the smallest file.
const HEADS: [usize; 2] = [0, SLOT_LEN];
const LOGS: [usize; 2] = [2 * SLOT_LEN, 3 * SLOT_LEN];

fn id(at: usize) -> GroupId {
    group(&format!("g{at}"))
}

fn batch(groups: Range<usize>, state: &HardState) -> States {
    groups.map(|at| (id(at), state.clone())).collect()
}

fn store(disk: &FaultyDisk) -> Store<FaultyDisk> {
    Store::open(disk.clone(), cluster(), node("a")).expect("the directory can be synced")
}

fn save(store: &mut Store<FaultyDisk>, groups: Range<usize>, term: u64) {
    store.save(&batch(groups, &small(term))).expect("a sound disk");
}

fn load(store: &mut Store<FaultyDisk>, groups: usize) -> Vec<Option<HardState>> {
    (0..groups).map(|at| store.load(&id(at)).expect("the state is readable")).collect()
}

/// Returns each group's term after a restart; 0 for no state.
fn terms(disk: &FaultyDisk, groups: usize) -> Vec<u64> {
    let states = load(&mut store(disk), groups);
    states.into_iter().map(|state| state.map_or(0, |state| state.term.0)).collect()
}

fn load_error_code(disk: &FaultyDisk) -> &'static str {
    store(disk).load(&id(0)).expect_err("the start is refused").code()
}

/// Returns a store whose two slots both hold terms 1 and 2.
fn settled(groups: usize) -> (FaultyDisk, Store<FaultyDisk>) {
    let disk = FaultyDisk::new(1);
    let mut store = store(&disk);
    save(&mut store, 0..groups, 1);
    save(&mut store, 0..groups, 2);
    store.settle().expect("a sound disk");
    (disk, store)
}

fn overwrite(disk: &FaultyDisk, offset: usize, bytes: &[u8]) {
    let mut file = disk.clone().open(NAME).expect("a sound disk").expect("a file");
    file.write_all_at(offset as u64, bytes).expect("a sound disk");
}

#[test]
fn a_save_costs_one_sync_and_its_copy_another_however_many_groups_there_are() {
    for groups in [1000, 10_000] {
        let disk = FaultyDisk::new(1);
        save(&mut store(&disk), 0..groups, 1);
        assert_eq!(disk.syncs(), 3, "the directory, the file and its name");
        let mut store = store(&disk);
        load(&mut store, groups);
        assert_eq!(disk.syncs(), 5, "the directory and the file");
        // Together these saves overflow the log, so some of them rewrite it.
        for (len, term) in
            [groups, 1, 2, 9, 100, groups, groups, 500, groups, groups].into_iter().zip(2..)
        {
            let (syncs, ops) = (disk.syncs(), disk.ops());
            save(&mut store, 0..len, term);
            assert_eq!((disk.syncs() - syncs, disk.ops() - ops), (1, 3), "log, head and sync");
            store.settle().and_then(|()| store.settle()).expect("a sound disk");
            assert_eq!((disk.syncs() - syncs, disk.ops() - ops), (2, 6));
        }
        disk.lose_power(Unsynced::Lost);
        assert_eq!(terms(&disk, groups), vec![11; groups]);
    }
}

#[test]
fn a_save_writes_only_the_changed_states() {
    let (disk, mut store) = settled(MANY);
    store.save(&batch(1..MANY, &largest(3))).expect("the file grows");
    disk.fill_up_after(300);
    save(&mut store, 0..1, 3);
    assert_eq!(terms(&disk, MANY), [3; MANY]);
}

#[test]
fn a_group_stays_where_it_was_created_while_others_come_and_go() {
    let (disk, _) = settled(SEPARATE_GROUPS_MAX);
    assert!(!disk.has(NAME));
    save(&mut store(&disk), 0..10, 3);
    save(&mut store(&disk), 10..11, 4);
    store(&disk).start_over(&batch(7..9, &small(5))).expect("a sound disk");
    store(&disk).save(&batch(11..13, &largest(6))).expect("the file grows");
    assert_eq!(terms(&disk, 14), [3, 3, 3, 3, 3, 3, 3, 5, 5, 3, 4, 6, 6, 0]);
    assert!((0..14).all(|at| disk.has(&file_name(&id(at))) == (at < SEPARATE_GROUPS_MAX)));
}

/// Returns each write path: its name, the earlier saves, the call, and the call's states.
fn write_paths() -> Vec<(&'static str, Vec<States>, Step, States)> {
    let save: Step = |store, states| store.save(states);
    let heal: Step = |store, states| store.start_over(states);
    let after = |state| vec![batch(0..MANY, &small(1)), batch(0..1, &state)];
    vec![
        ("create", vec![], save, batch(0..MANY, &small(3))),
        ("beside own files", vec![batch(0..2, &small(1))], save, batch(0..MANY, &small(3))),
        ("append", after(small(2)), save, batch(1..5, &small(3))),
        ("rewrite", after(largest(2)), save, batch(0..1, &largest(3))),
        ("grow", after(largest(2)), save, batch(1..2, &largest(3))),
        ("copy", after(small(2)), |store, _| store.settle(), vec![]),
        ("start over", after(small(2)), heal, batch(1..5, &small(3))),
        ("heal", after(small(2)), heal, batch(1..5, &small(3))),
    ]
}

/// Crashes each write path at each operation and within its writes, then checks the states after a
/// power loss. `after_crash` runs after the crash, and returns whether it saved the states.
fn crash_each_write_path(
    after_crash: impl Fn(&FaultyDisk, &mut Store<FaultyDisk>, &States) -> bool,
) {
    for (path, before, step, states) in write_paths() {
        let begin = || {
            let disk = FaultyDisk::new(1);
            let mut store = store(&disk);
            before.iter().for_each(|states| store.save(states).expect("a sound disk"));
            let old = load(&mut store, MANY);
            if path == "heal" {
                disk.fail_next_sync();
                store.settle().expect_err("the sync failed");
            }
            (disk, store, old)
        };

        let (disk, mut healthy, _) = begin();
        let ops = disk.ops();
        step(&mut healthy, &states).expect("a sound disk");
        let new = load(&mut store(&disk.fork()), MANY);

        for at in disk.crash_points_since(ops) {
            let (disk, mut first, old) = begin();
            disk.crash_after(at);
            let saved = step(&mut first, &states).is_ok();
            let saved = after_crash(&disk, &mut first, &states) || saved;
            for (unsynced, seed) in
                [Unsynced::Lost, Unsynced::Kept, Unsynced::Random, Unsynced::Random]
                    .into_iter()
                    .zip(0..)
            {
                let (disk, context) =
                    (disk.fork(), format!("{path}, stopped after {at}, {unsynced:?}"));
                disk.reseed(4 * at as u64 + seed);
                disk.lose_power(unsynced);
                let mut next = store(&disk);
                for (group, found) in load(&mut next, MANY).into_iter().enumerate() {
                    assert!(found == new[group] || !saved && found == old[group], "{context}");
                }
                save(&mut next, 0..MANY, 9);
                disk.lose_power(Unsynced::Lost);
                assert_eq!(terms(&disk, MANY), [9; MANY], "{context}");
            }
        }
    }
}

#[test]
fn a_crash_at_any_operation_leaves_the_old_states_or_the_new_ones() {
    crash_each_write_path(|_, _, _| false);
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn a_failure_of_any_operation_is_healed_by_starting_over() {
    crash_each_write_path(|disk, store, states| {
        disk.kill();
        store.start_over(states).expect("the disk is well again");
        true
    });
}

#[test]
fn one_corrupt_slot_is_repaired_and_two_fail_the_load() {
    let (before, _) = settled(MANY); // A log has `2 * MANY` states, each of over 230 bytes.
    let heads = (0..Head::default().encode().len()).map(|at| HEADS.map(|head| head + at));
    let logs = (0..2 * MANY * 230).step_by(97).map(|at| LOGS.map(|log| log + at));
    for [one, other] in heads.chain(logs).flat_map(|[a, b]| [[a, b], [b, a]]) {
        let disk = before.fork();
        disk.flip_bits(NAME, one, 0x10);
        let both = disk.fork();
        both.flip_bits(NAME, other, 0x10);
        assert_eq!(load_error_code(&both), "corrupt", "byte {one}");
        store(&both).start_over(&batch(0..1, &small(3))).expect_err("it held other votes, too");
        let mut store = store(&disk);
        load(&mut store, 1);
        store.settle().expect("a sound disk");
        disk.flip_bits(NAME, other, 0x10);
        assert_eq!(terms(&disk, MANY), [2; MANY], "byte {one}");
    }
}

#[test]
fn an_uncopied_append_to_a_corrupt_log_is_recovered() {
    for (log, crash) in LOGS.into_iter().flat_map(|log| [(log, 0), (log, 1000)]) {
        let (disk, mut first) = settled(MANY);
        disk.flip_bits(NAME, log + 100, 1);
        save(&mut first, 0..MANY, 3);
        disk.lose_power(Unsynced::Lost);

        let mut second = store(&disk);
        load(&mut second, 1);
        disk.crash_after(crash);
        second.save(&batch(0..MANY, &small(4))).expect_err("it crashes");
        disk.lose_power(Unsynced::Kept);
        assert_eq!(terms(&disk, MANY), [3; MANY]);
    }
}

#[test]
fn a_file_that_is_cut_or_cannot_be_read_is_not_taken_for_an_older_one() {
    let (disk, _) = settled(MANY);
    disk.fail_reads_from(Some(LOGS[1] as u64));
    assert_eq!(terms(&disk, MANY), [2; MANY]);
    disk.fail_reads_from(Some(0));
    assert_eq!(load_error_code(&disk), "io");
    disk.fail_reads_from(None);
    disk.truncate(NAME, LOGS[1]);
    assert_eq!(terms(&disk, MANY), [2; MANY]);
    for len in [LOGS[0] + 3000, LOGS[0], 10, 0] {
        disk.truncate(NAME, len);
        assert_eq!(load_error_code(&disk), "corrupt", "{len} bytes");
    }
}

#[test]
fn an_invalid_log_with_a_valid_checksum_is_refused() {
    let (disk, _) = settled(MANY);
    let mut head = Head::empty(9, SLOT_LEN as u64).extended(b"no frame");
    overwrite(&disk, LOGS[0], b"no frame");
    overwrite(&disk, HEADS[0], &head.encode());
    assert_eq!(load_error_code(&disk), "corrupt");

    let sizes = [0, 1, SLOT_LEN as u64, 1 << 48, 1 << 63, u64::MAX];
    for size in sizes.into_iter().flat_map(|capacity| sizes.map(|len| (capacity, len))) {
        (head.capacity, head.len) = size;
        HEADS.into_iter().for_each(|at| overwrite(&disk, at, &head.encode()));
        assert_eq!(load_error_code(&disk), "corrupt", "{size:?}");
    }
}

/// The format is released: changing these bytes needs a new version.
#[test]
fn the_head_is_pinned() {
    let head = Head::empty(9, 1 << 17).extended(b"1234").extended(b"56789").encode();
    assert_eq!(head[slot::HEADER_LEN..], *b"\0\0\x02\0\0\0\0\0\x09\0\0\0\0\0\0\0\x26\x39\xf4\xcb");
}

#[test]
fn a_file_of_another_owner_or_of_a_newer_release_is_refused() {
    let (disk, _) = settled(MANY);
    let mut other = Store::open(disk.clone(), cluster(), node("b")).expect("it can be synced");
    let states = batch(MANY..MANY + 1, &small(3));
    for result in [other.load(&id(0)).map(drop), other.save(&states), other.start_over(&states)] {
        assert_eq!(result.expect_err("it belongs to a").code(), "wrong_owner");
    }

    let mut newer = Head::default().encode();
    newer[16] = 2; // This byte is the format version.
    let checksum = crc32fast::hash(&newer[12..]);
    newer[8..12].copy_from_slice(&checksum.to_le_bytes());
    overwrite(&disk, HEADS[1], &newer);
    assert_eq!(load_error_code(&disk), "unknown_version");
}

#[test]
fn a_failed_sync_poisons_every_group_and_one_new_file_heals_them() {
    for fails_in_settle in [false, true] {
        let (mut disk, mut store) = settled(1000);
        let failed = disk.open(NAME).expect("a sound disk").expect("a file");
        save(&mut store, 0..1, 3);
        disk.fail_next_sync();
        let result =
            if fails_in_settle { store.settle() } else { store.save(&batch(0..2, &small(4))) };
        result.expect_err("the sync failed");

        let (ops, syncs) = (disk.ops(), disk.syncs());
        store.settle().and_then(|()| store.verify()).expect("it is told once");
        assert_eq!(store.save(&batch(7..8, &small(4))).expect_err("poisoned").code(), "poisoned");
        assert_eq!(disk.ops(), ops, "the disk was not touched");

        store.start_over(&batch(0..1, &small(5))).expect("the disk is well again");
        assert!(!disk.resolves_to(NAME, &failed).expect("a sound disk"));
        assert_eq!(terms(&disk.fork(), 3), [5, 2, 2]);
        store.start_over(&batch(1..999, &small(5))).expect("a sound disk");
        save(&mut store, 999..1000, 5);
        assert_eq!(disk.syncs() - syncs, 4, "the file, its name, and two saves");
        disk.lose_power(Unsynced::Lost);
        assert_eq!(terms(&disk, 1000), [5; 1000]);
    }
}

#[test]
fn a_batch_that_does_not_fit_fails_without_poisoning_the_store() {
    let (disk, mut store) = settled(MANY);
    let mut large = largest(3);
    disk.fill_up_after(1000);
    assert_eq!(store.save(&batch(0..2, &large)).expect_err("it cannot grow").code(), "io");
    disk.kill();
    let record = std::sync::Arc::make_mut(large.record.as_mut().expect("it has a record"));
    record.proclaimed = vec![0; SLOT_LEN].into();
    assert_eq!(store.save(&batch(0..1, &large)).expect_err("too large").code(), "too_large");
    save(&mut store, 1..3, 4);
    assert_eq!(terms(&disk, 4), [2, 4, 4, 2]);
}

#[test]
fn a_file_that_vanishes_is_noticed_and_written_anew_with_every_group() {
    for idle in [true, false] {
        let (mut disk, mut store) = settled(MANY);
        disk.rename(NAME, "away").expect("a sound disk");
        let noticed = if idle { store.verify() } else { store.save(&batch(0..1, &small(3))) };
        assert_eq!(noticed.expect_err("it is gone").code(), "lost");
        store.start_over(&batch(0..1, &small(4))).expect("a sound disk");
        store.verify().expect("all is well again");
        assert_eq!(terms(&disk, 3), [4, 2, 2]);
    }
}

#[test]
fn starting_over_never_overwrites_the_file_of_another_disk() {
    for (own, others) in [(MANY, MANY), (MANY, 1), (1, MANY)] {
        let (mut disk, mut old) = settled(own);
        let name = if own == 1 { file_name(&id(0)) } else { NAME.to_owned() };
        disk.rename(&name, "away").expect("a sound disk");
        let state = HardState { disk: DiskId(8), ..small(1) };
        store(&disk).save(&batch(0..others, &state)).expect("a sound disk");
        let error = old.start_over(&batch(own - 1..own, &small(3))).expect_err("another disk's");
        assert_eq!((error.code(), terms(&disk, 1)), ("replaced", vec![1]));
        if own != others {
            disk.rename("away", &name).expect("a sound disk");
            assert_eq!(load_error_code(&disk), "other", "nothing says which of two states counts");
        }
    }
}

/// Random faults and restarts, with two groups in their own files and many in the shared one.
#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn acknowledged_states_survive_random_faults() {
    for seed in 0..100 {
        let (disk, mut first) = settled(2);
        save(&mut first, 0..MANY, 2);
        disk.reseed(seed);
        let mut rng = Rng(!seed);
        let mut possible = vec![vec![2]; MANY + 2];
        possible[MANY..].fill(vec![0]);
        for start in 1..12 {
            run_process(&disk, &mut rng, &mut possible, 100 * start);
            if rng.one_in(3) {
                disk.kill();
            } else {
                disk.lose_power(Unsynced::Random);
            }
            for (found, possible) in terms(&disk, MANY + 2).into_iter().zip(&mut possible) {
                assert!(possible.contains(&found), "seed {seed}: {found} instead of {possible:?}");
                *possible = vec![found];
            }
        }
    }
}

/// Makes random saves under random faults, with terms that count up from `from`. `possible` holds
/// each group's acknowledged term, and the terms of its failed saves since.
fn run_process(disk: &FaultyDisk, rng: &mut Rng, possible: &mut [Vec<u64>], from: u64) {
    let mut store = store(disk);
    match rng.below(4) {
        0 => disk.crash_after(rng.below(900_000)),
        1 => disk.crash_after(rng.below(12_000)),
        _ => {}
    }
    for term in from..from + rng.below(12) as u64 {
        if rng.one_in(10) {
            disk.fail_next_sync();
        }
        if rng.one_in(3) {
            let _ = store.settle();
        }
        let first = rng.below(possible.len());
        let groups = first..possible.len().min(first + 1 + rng.below(3));
        let state = if rng.one_in(15) { largest(term) } else { small(term) };
        let states = batch(groups.clone(), &state);
        let saved = if rng.one_in(3) { store.start_over(&states) } else { store.save(&states) };
        for possible in &mut possible[groups] {
            possible.retain(|_| saved.is_err());
            possible.push(term);
        }
    }
}
