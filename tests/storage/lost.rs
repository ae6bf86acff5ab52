//! Data directories whose files are deleted or replaced under a running member, and the recovery of
//! a member whose peers are lost. Uses real files.
#![cfg(unix)]

use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hustings::internal::recovery::{read, recover, recovered};
use hustings::internal::slot;
use hustings::record::{HardState, Member, Record, RecordId};
use hustings::storage::{Storage, StorageError};
use hustings::types::{ClusterHash, DiskId, GroupId, Term};
use tempfile::TempDir;

use crate::support::bench::node;
use crate::support::data_dir::{file_in, load, main_group, open, state, try_open};
use crate::support::waiting::wait_for;
use crate::support::{log, process};

/// A directory in which a state was saved.
fn dir_with_state() -> TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut storage = open(dir.path());
    storage.save(&[(main_group(), state(8))]).expect("a sound disk");
    storage.settle().expect("a sound disk");
    dir
}

/// After a file is deleted, renamed or replaced, the next save fails, a check without a save
/// detects the loss too, and rewriting the state repairs it.
#[test]
fn deleted_or_replaced_files_are_detected_and_rewritten() {
    type Vanish = fn(&Path);
    let cases: [(&str, Vanish); 5] = [
        ("the directory is deleted", |dir| fs::remove_dir_all(dir).expect("somebody cleans up")),
        ("the directory is renamed", |dir| {
            fs::rename(dir, dir.with_extension("old")).expect("somebody tidies up");
        }),
        ("the lock is deleted", |dir| fs::remove_file(dir.join("lock")).expect("it is old")),
        ("the state is deleted", |dir| fs::remove_file(file_in(dir)).expect("it is old")),
        ("the state is replaced by a copy", |dir| {
            fs::copy(file_in(dir), dir.join("copy")).expect("a file");
            fs::rename(dir.join("copy"), file_in(dir)).expect("a file");
        }),
    ];

    for (what, vanish) in cases {
        for idle in [true, false] {
            let parent_dir = TempDir::new().expect("a folder");
            let dir = parent_dir.path().join("data");
            let mut storage = open(&dir);
            storage.save(&[(main_group(), state(7))]).expect("it is ours");
            storage.settle().expect("it is ours");
            storage.verify().expect("nothing is wrong");

            vanish(&dir);
            let noticed =
                if idle { storage.verify() } else { storage.save(&[(main_group(), state(8))]) };
            let lost = noticed.expect_err(what);
            assert_matches!(lost, StorageError::Lost { .. }, "{what}: {lost}");

            let poisoned =
                storage.save(&[(main_group(), state(8))]).expect_err("nothing counts meanwhile");
            assert_matches!(poisoned, StorageError::Poisoned { .. }, "{what}: {poisoned}");
            storage.verify().expect("it is told once");

            storage.start_over(&[(main_group(), state(9))]).expect(what);
            storage.verify().expect("all is well again");
            storage.save(&[(main_group(), state(10))]).expect("as good as any");
            assert_matches!(
                try_open(&dir),
                Err(StorageError::Locked { .. }),
                "{what}: and it is locked"
            );

            drop(storage);
            assert_eq!(load(&dir).expect("readable"), Some(state(10)), "{what}");
        }
    }
}

/// The directory may be locked by another process by now, or hold the votes of another disk.
#[test]
fn start_over_does_not_overwrite_the_files_of_a_new_owner() {
    let parent_dir = TempDir::new().expect("a folder");
    let dir = parent_dir.path().join("data");
    let mut old = open(&dir);
    old.save(&[(main_group(), state(7))]).expect("it is ours");

    fs::remove_dir_all(&dir).expect("somebody cleans up");
    let mut new = open(&dir);
    let other_state = HardState { disk: DiskId(8), ..state(1) };
    new.save(&[(main_group(), other_state.clone())]).expect("it is that one's");

    let error = old.start_over(&[(main_group(), state(8))]).expect_err("it is another's");
    assert_matches!(error, StorageError::Locked { .. });

    drop(new);
    let error = old.start_over(&[(main_group(), state(8))]).expect_err("it is another disk's");
    assert_matches!(error, StorageError::Replaced { .. });
    assert_eq!(
        slot::decode(&fs::read(file_in(&dir)).expect("the file")).expect("a slot").state,
        other_state
    );

    fs::remove_file(file_in(&dir)).expect("somebody decides");
    old.start_over(&[(main_group(), state(8))]).expect("it is free");
    drop(old);
    assert_eq!(load(&dir).expect("readable"), Some(state(8)));
}

/// Cleaners of temporary files delete what has not changed for days, as on an idle member.
#[test]
fn verify_refreshes_old_modification_times_once_a_day() {
    let dir = dir_with_state();
    let mut storage = open(dir.path());
    storage.load(&main_group()).expect("a sound disk");
    let days_ago = std::time::SystemTime::now() - Duration::from_hours(3 * 24);
    let files = [file_in(dir.path()), dir.path().join("lock")];
    let modified_at = |file: &PathBuf| {
        fs::metadata(file).and_then(|metadata| metadata.modified()).expect("a date")
    };
    for file in &files {
        fs::File::options()
            .append(true)
            .open(file)
            .and_then(|file| file.set_modified(days_ago))
            .expect("it is ours");
    }

    storage.verify().expect("nothing is wrong");
    for file in &files {
        assert!(modified_at(file) > days_ago + Duration::from_hours(2 * 24), "{}", file.display());
    }

    let today = files.each_ref().map(modified_at);
    storage.verify().expect("nothing is wrong");
    assert_eq!(files.each_ref().map(modified_at), today, "once a day is enough");
}

/// This also holds if `verify` cannot create its probe file.
#[test]
fn verify_leaves_no_file_and_changes_no_state() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    let dir = dir_with_state();
    let mut storage = open(dir.path());
    storage.load(&main_group()).expect("a sound disk");
    let (before, probe) =
        (fs::read(file_in(dir.path())).expect("a file"), dir.path().join("probe"));

    fs::write(&probe, "left by a crash").expect("a file");
    storage.verify().expect("nothing is wrong");

    fs::create_dir(&probe).expect("the file is gone");
    storage.verify().expect("the state file takes writes");
    assert!(fs::read(file_in(dir.path())).expect("a file") == before);
    wait_for("the log warns", || log::all().contains("cannot create files"));

    fs::remove_dir(&probe).expect("it is empty");
    storage.verify().expect("nothing is wrong");
    wait_for("the log says that it is over", || log::all().contains("files can be created"));
}

/// The lock file alone is not enough, because it can be deleted.
#[test]
fn a_state_file_stays_locked_after_the_lock_file_is_deleted() {
    let dir = dir_with_state();
    let mut held = open(dir.path());
    held.load(&main_group()).expect("a sound disk");

    fs::remove_file(dir.path().join("lock")).expect("it is old");
    assert!(read(dir.path()).expect("readable").held);
    let error = load(dir.path()).expect_err("the state itself is locked");
    assert_matches!(error, StorageError::Locked { .. });

    held.verify().expect_err("the other one has left a lock file of its own");
    held.start_over(&[(main_group(), state(9))]).expect("and is gone");
    drop(held);
    assert_eq!(load(dir.path()).expect("it is free"), Some(state(9)));
}

/// `File::try_lock` is documented as free to change its system call, but earlier releases use `flock`.
#[test]
fn the_lock_of_a_directory_is_an_flock() {
    let dir = dir_with_state();
    let earlier = fs::File::open(dir.path().join("lock")).expect("the lock file");
    rustix::fs::flock(&earlier, rustix::fs::FlockOperation::LockExclusive).expect("it is free");
    assert_matches!(try_open(dir.path()), Err(StorageError::Locked { .. }));

    rustix::fs::flock(&earlier, rustix::fs::FlockOperation::Unlock).expect("it was held");
    assert_eq!(load(dir.path()).expect("it is free"), Some(state(8)));
}

/// A start script may hold a lock on the directory itself, as in `flock DIR service`.
#[test]
fn a_directory_that_is_locked_by_a_script_can_be_used() {
    let dir = dir_with_state();
    let script = fs::File::open(dir.path()).expect("a directory");
    rustix::fs::flock(&script, rustix::fs::FlockOperation::LockExclusive).expect("nobody holds it");
    assert_eq!(load(dir.path()).expect("it is free"), Some(state(8)));
}

/// The process may change its working directory later.
#[test]
fn a_relative_directory_is_made_absolute_when_opened() {
    let error = try_open(Path::new("Cargo.toml/data")).expect_err("it is a file").to_string();
    assert!(error.contains(&format!("{}/", env!("CARGO_MANIFEST_DIR"))), "{error}");
}

/// Returns the state of a member of `a b c` at term 41.
fn member() -> HardState {
    let member = |name: &str, disk| Member { node: node(name), disk: DiskId(disk), voter: true };
    let id = |term, index| RecordId { term: Term(term), index };
    let members = vec![member("a", 7), member("b", 8), member("c", 9)];
    let record = Record { id: id(41, 17), parent: id(40, 16), members, proclaimed: "here".into() };
    HardState {
        votes_above: Some(Term(0)),
        cluster_hash: ClusterHash(5),
        record: Some(Arc::new(record)),
        ..state(41)
    }
}

/// F1, S5: the recovered member also gets a new cluster hash, which separates it from its old
/// peers.
#[test]
fn recovery_leaves_one_member_with_a_term_above_every_fence() {
    for floor in [0, 2_000_000] {
        let dir = dir_with_state();
        let mut storage = open(dir.path());
        storage.save(&[(main_group(), member())]).expect("a sound disk");
        assert!(read(dir.path()).expect("readable").held);
        let error = recover(dir.path(), 0).expect_err("it runs");
        assert_matches!(error, StorageError::Locked { .. });
        drop(storage);

        let before = read(dir.path()).expect("readable");
        assert!(!before.held && before.states.len() == 1 && before.states[0].state == member());

        recover(dir.path(), floor).expect("it is free");

        let after = load(dir.path()).expect("readable").expect("a state");
        assert!(
            after.term >= Term(41 + 1_000_000) && after.term >= Term(floor),
            "{floor}: {:?}",
            after.term
        );
        assert!(after.cluster_hash != member().cluster_hash && after.voted_for.is_none());
        let record = after.record.expect("a record");
        assert_eq!(record.members, [Member { node: node("a"), disk: DiskId(7), voter: true }]);
        assert_eq!(
            (record.id, record.parent),
            (RecordId { term: after.term, index: 18 }, RecordId { term: Term(41), index: 17 })
        );
        assert_eq!(&record.proclaimed[..], b"here");
    }
}

/// One group has a file of its own, and a thousand share one.
#[test]
fn many_groups_are_rewritten_read_and_recovered() {
    let dir = dir_with_state();
    let groups = (0..1000).map(|at| GroupId::new(format!("shard-{at}")).expect("a name"));
    let states: Vec<_> = groups.chain([main_group()]).map(|group| (group, member())).collect();
    let mut storage = open(dir.path());
    storage.save(&states).expect("a sound disk");

    fs::remove_dir_all(dir.path()).expect("somebody cleans up");
    assert_matches!(storage.save(&states[..1]), Err(StorageError::Lost { .. }));
    storage.start_over(&states[999..]).expect("a sound disk");

    let (shared, copy) = (dir.path().join("groups.state"), dir.path().join("copy"));
    fs::copy(&shared, &copy).and_then(|_| fs::rename(&copy, &shared)).expect("a file");
    assert_matches!(storage.verify(), Err(StorageError::Lost { .. }));
    storage.start_over(&states).expect("the copy is of this disk");
    assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 3, "with the lock");

    let before = read(dir.path()).expect("readable");
    assert!(before.held && before.states.iter().all(|slot| slot.state == member()));
    drop(storage);

    recover(dir.path(), 0).expect("it is free");
    let after = read(dir.path()).expect("readable").states;
    assert_eq!(after.iter().filter(|slot| slot.state.term >= Term(1_000_041)).count(), 1001);
}

#[test]
fn an_unrecoverable_state_is_unchanged_and_the_error_says_why() {
    let dir = dir_with_state();
    let slot = || read(dir.path()).expect("readable").states.swap_remove(0);
    let before = slot();

    let error = recover(dir.path(), 0).expect_err("there is no record").to_string();
    assert!(error.contains("test/main/a holds no record"), "{error}");
    assert_eq!(slot(), before);

    let mut removed = member();
    Arc::make_mut(removed.record.as_mut().expect("a record")).members.remove(0);
    open(dir.path()).save(&[(main_group(), removed)]).expect("a sound disk");
    let error = recover(dir.path(), 0).expect_err("it was removed").to_string();
    assert!(error.contains("it was removed"), "{error}");

    open(dir.path()).save(&[(main_group(), member())]).expect("a sound disk");
    let error = recovered(&slot(), 1 << 40).expect_err("too high").to_string();
    assert!(error.contains("cannot begin above 1099511627776"), "{error}");

    fs::write(file_in(dir.path()), b"rot").expect("a file");
    assert_matches!(read(dir.path()), Err(StorageError::Corrupt { .. }));

    let nowhere = read(&dir.path().join("nowhere")).expect_err("there is none").to_string();
    assert!(nowhere.contains("nowhere"), "{nowhere}");
}
