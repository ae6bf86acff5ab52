//! Tests storage on the real file system: the storage contract, corruption, locks and errors.
//! Crashes in the middle of a write are covered by the storage module's own tests.
//!
//! A state file has two *slots*, each with a copy of the state. `save` writes one, and `settle`
//! copies it to the other.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::internal::VolatileStorage;
use hustings::internal::slot;
use hustings::record::HardState;
use hustings::storage::FileStorage;
use hustings::storage::{Storage, StorageError, contract};
use hustings::types::{ClusterId, GroupId};
use tempfile::TempDir;

use crate::support::bench::node;
use crate::support::data_dir::{file_in, load, main_group, open, state, try_open};
use crate::support::process;

fn cluster(name: &str) -> ClusterId {
    ClusterId::new(name).expect("a name")
}

/// A directory in which terms 7 and 8 were saved, both slots being copies of the latter.
fn settled() -> TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut storage = open(dir.path());
    for term in [7, 8] {
        storage.save(&[(main_group(), state(term))]).expect("a sound disk");
        storage.settle().expect("a sound disk");
    }
    dir
}

#[test]
fn file_storage_passes_the_storage_contract() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    contract::check(|| open(dir.path())).unwrap();
}

#[test]
fn volatile_storage_passes_the_contract_and_reports_that_it_is_volatile() {
    contract::check(VolatileStorage::new).unwrap();
    assert!(VolatileStorage::new().is_volatile() && !open(settled().path()).is_volatile());
}

/// The contract suite must detect each way in which `Breaks` violates the contract.
#[test]
fn a_faulty_storage_fails_the_contract() {
    // An empty `how` is a correct storage. With `forgets`, each restart gets an empty disk.
    let run = |how, forgets: bool| {
        let disk = Arc::default();
        contract::check(|| Breaks {
            how,
            disk: if forgets { Default::default() } else { Arc::clone(&disk) },
        })
    };
    run("", false).expect("a sound one");
    for how in [
        "one group only",
        "ignores case",
        "cuts names",
        "forgets the vote",
        "rounds the promise",
        "refuses large states",
        "keeps the first",
        "drops the rest of a batch",
        "settles badly",
    ] {
        run(how, false).expect_err(how);
    }
    let error = run("", true).expect_err("it forgets, and does not say so");
    assert!(error.contains("after a restart"), "{error}");
}

/// A storage that breaks the contract in one way.
struct Breaks {
    how: &'static str,
    disk: Arc<Mutex<BTreeMap<String, HardState>>>,
}

impl Breaks {
    fn key(&self, group: &GroupId) -> String {
        match self.how {
            "one group only" => String::new(),
            "ignores case" => group.as_str().to_lowercase(),
            "cuts names" => group.as_str().chars().take(200).collect(),
            _ => group.as_str().to_owned(),
        }
    }
}

impl Storage for Breaks {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        Ok(self.disk.lock().unwrap().get(&self.key(group)).cloned())
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        for (group, state) in states {
            let mut state = state.clone();
            match self.how {
                "forgets the vote" => state.voted_for = None,
                "rounds the promise" => state.promise_max = Duration::from_millis(150),
                "refuses large states"
                    if state.voted_for.as_ref().is_some_and(|n| n.as_str().len() > 200) =>
                {
                    return Err(StorageError::Other("too large".to_owned()));
                }
                "keeps the first" if self.disk.lock().unwrap().contains_key(&self.key(group)) => {
                    continue;
                }
                _ => {}
            }
            self.disk.lock().unwrap().insert(self.key(group), state);
            if self.how == "drops the rest of a batch" {
                break;
            }
        }
        Ok(())
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        if self.how == "settles badly" {
            self.disk.lock().unwrap().remove("settled");
        }
        Ok(())
    }
}

#[test]
fn a_missing_directory_is_created_with_its_parents() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let deep = dir.path().join("a/b/c");
    open(&deep).save(&[(main_group(), state(1))]).expect("a sound disk");
    assert_eq!(load(&deep).expect("a sound disk"), Some(state(1)));
}

/// Rule D3 of `src/properties.md`, with the bytes of a real file.
#[test]
fn corruption_of_one_slot_is_survived_and_of_both_is_refused() {
    let dir = settled();
    let sound = fs::read(file_in(dir.path())).expect("the file");
    assert_eq!(sound.len(), 2 * slot::SLOT_LEN, "it has its full size from the start");
    let owner = slot::Owner { cluster: cluster("test"), group: main_group(), node: node("a") };
    let frame_len = slot::encode(&owner, 2, &state(8)).len();
    for at in (0..frame_len).flat_map(|at| [at, slot::SLOT_LEN + at]) {
        let mut rotten = sound.clone();
        rotten[at] ^= 0x40;
        fs::write(file_in(dir.path()), &rotten).expect("the file");
        assert_eq!(load(dir.path()).expect("one slot is enough"), Some(state(8)), "byte {at}");
        rotten[(at + slot::SLOT_LEN) % (2 * slot::SLOT_LEN)] ^= 0x40;
        fs::write(file_in(dir.path()), &rotten).expect("the file");
        let error = load(dir.path()).expect_err("both are rotten");
        assert_matches!(error, StorageError::Corrupt { .. }, "byte {at}: {error}");
        assert_eq!(
            fs::read(file_in(dir.path())).expect("the file"),
            rotten,
            "evidence is not touched"
        );
    }
}

#[test]
fn settle_repairs_a_corrupt_slot() {
    let dir = settled();
    let sound = fs::read(file_in(dir.path())).expect("the file");
    for at in [50, slot::SLOT_LEN + 50] {
        let mut rotten = sound.clone();
        rotten[at] ^= 1;
        fs::write(file_in(dir.path()), &rotten).expect("the file");
        let mut storage = open(dir.path());
        storage.load(&main_group()).expect("one slot is enough");
        storage.settle().expect("a sound disk");
        assert_eq!(fs::read(file_in(dir.path())).expect("the file"), sound);
    }
}

#[test]
fn save_writes_one_slot_and_settle_writes_the_other() {
    let dir = settled();
    let halves = || {
        let bytes = fs::read(file_in(dir.path())).expect("the file");
        let terms = bytes
            .chunks(slot::SLOT_LEN)
            .map(|half| slot::decode(half).expect("a slot").state.term.0);
        terms.collect::<Vec<_>>()
    };
    assert_eq!(halves(), [8, 8]);
    let mut storage = open(dir.path());
    storage.save(&[(main_group(), state(9))]).expect("a sound disk");
    let mut after = halves();
    after.sort_unstable();
    assert_eq!(after, [8, 9]);
    storage.settle().expect("a sound disk");
    assert_eq!(halves(), [9, 9]);
}

#[test]
fn files_of_other_members_and_newer_releases_are_refused_and_unchanged() {
    let dir = settled();
    let before = fs::read(file_in(dir.path())).expect("the file");
    for (in_cluster, as_node) in [("another", "a"), ("test", "b")] {
        let mut storage = FileStorage::open(dir.path(), &cluster(in_cluster), &node(as_node))
            .expect("it is free");
        let error = storage.load(&main_group()).expect_err("it is not ours");
        assert_matches!(error, StorageError::WrongOwner { .. });
        let error = storage.save(&[(main_group(), state(9))]).expect_err("it is not ours");
        assert_matches!(error, StorageError::WrongOwner { .. });
    }
    fs::copy(file_in(dir.path()), dir.path().join("group-other.state")).expect("the file");
    let error = open(dir.path())
        .load(&GroupId::new("other").expect("a name"))
        .expect_err("it belongs to main");
    assert!(error.to_string().contains("belongs to test/main/a, not to test/other/a"), "{error}");

    // Gives the second slot the version 9 and a matching checksum. A slot's header has 28 bytes,
    // with the checksum at offset 8, the body's length at 12 and the version at 16.
    let mut newer = before.clone();
    newer[slot::SLOT_LEN + 16] = 9;
    let len = u32::from_le_bytes(newer[12..16].try_into().expect("four bytes")) as usize + 28;
    let checksum = crc32(&newer[slot::SLOT_LEN + 12..slot::SLOT_LEN + len]);
    newer[slot::SLOT_LEN + 8..slot::SLOT_LEN + 12].copy_from_slice(&checksum.to_le_bytes());
    fs::write(file_in(dir.path()), &newer).expect("the file");
    let mut storage = open(dir.path());
    for error in [storage.load(&main_group()).map(drop), storage.save(&[(main_group(), state(9))])]
    {
        let error = error.expect_err("a newer release wrote it");
        assert_matches!(error, StorageError::UnknownVersion { found: 9, known: slot::VERSION, .. });
    }
    assert_eq!(fs::read(file_in(dir.path())).expect("the file"), newer);
}

/// Computes CRC-32 (IEEE) bit by bit, independently of the implementation under test.
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0_u32, |crc, &byte| {
        (0..8).fold(crc ^ u32::from(byte), |crc, _| {
            (crc >> 1) ^ (0xedb8_8320 & (crc & 1).wrapping_neg())
        })
    })
}

#[test]
fn a_staged_file_left_by_a_crash_is_ignored() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("group-main.state.new"), b"hust").expect("a file");
    assert_eq!(load(dir.path()).expect("a sound disk"), None);
    open(dir.path()).save(&[(main_group(), state(1))]).expect("a sound disk");
    assert_eq!(load(dir.path()).expect("a sound disk"), Some(state(1)));
    assert!(!dir.path().join("group-main.state.new").exists());
}

#[test]
fn an_empty_file_is_refused() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(file_in(dir.path()), b"").expect("a file");
    let error = load(dir.path()).expect_err("it lost what it held");
    assert_matches!(error, StorageError::Corrupt { .. });
}

#[test]
fn a_file_in_the_place_of_a_directory_is_refused_with_advice() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("file");
    fs::write(&path, b"").expect("a file");
    for path in [path.clone(), path.join("below")] {
        let error = try_open(&path).expect_err("it is no directory");
        assert_eq!(error.code(), "io");
        let text = error.to_string();
        assert!(text.contains("file") && text.contains("choose another directory"), "{text}");
    }
}

/// A staged file from an earlier attempt is never reused, because its sync may have failed.
#[cfg(unix)]
#[test]
fn start_over_creates_a_new_file_each_time() {
    use std::os::unix::fs::MetadataExt;

    let dir = settled();
    let inode = || fs::metadata(file_in(dir.path())).expect("a state").ino();
    let mut storage = open(dir.path());
    let before = inode();
    let staged = file_in(dir.path()).with_extension("state.new");
    fs::write(&staged, "what an attempt left").expect("a file");
    let left = fs::metadata(&staged).expect("a file").ino();
    let held = fs::File::open(&staged).expect("its number is not used again while it is open");
    storage.start_over(&[(main_group(), state(9))]).expect("a sound disk");
    assert!(inode() != before && inode() != left);
    drop((held, storage));
    assert_eq!(load(dir.path()).expect("readable"), Some(state(9)));
}

#[test]
fn a_directory_in_use_cannot_be_opened_again() {
    let dir = settled();
    let held = open(dir.path());
    let error = try_open(dir.path()).expect_err("it is held in this process");
    assert_matches!(error, StorageError::Locked { by_this_process: true, .. });
    assert!(error.to_string().contains(&*dir.path().to_string_lossy()), "{error}");
    drop(held);
    open(dir.path());
}

#[test]
fn a_directory_held_by_another_process_is_free_when_that_one_is_killed() {
    if process::is_child() {
        return actor();
    }
    let dir = settled();
    let mut child = play("hold", dir.path(), None).expect("the program can be run");
    let _pipe = wait_for_line(&mut child, "holding");
    let error = try_open(dir.path()).expect_err("it is held by a process");
    assert_matches!(error, StorageError::Locked { by_this_process: false, .. });
    child.kill().expect("it runs");
    child.wait().expect("it was started");
    assert_eq!(
        load(dir.path()).expect("a sound disk"),
        Some(state(100)),
        "what it saved before it was killed"
    );
}

/// Root ignores file permissions, so under root the child process runs as another user.
#[cfg(unix)]
#[test]
fn missing_write_permission_is_refused_with_advice() {
    if process::is_child() {
        return actor();
    }
    use std::os::unix::fs::PermissionsExt;

    let dir = settled();
    let mode = |path: &Path, mode| {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("it is ours");
    };
    mode(&file_in(dir.path()), 0o444);
    mode(&dir.path().join("lock"), 0o666);
    mode(dir.path(), 0o755);
    let is_root = fs::OpenOptions::new().write(true).open(file_in(dir.path())).is_ok();
    // As root the test needs a copy of itself that another user can run.
    let mut child = play("load", dir.path(), is_root.then_some(65534)).expect("it starts");
    let _pipe = wait_for_line(&mut child, "use the account that owns it");
    child.wait().expect("it was started");
}

/// The entry point of the child processes of the tests above.
fn actor() {
    let [part, dir] =
        ["STORAGE_TEST_PART", "STORAGE_TEST_DIR"].map(|name| std::env::var(name).expect(name));
    let dir = Path::new(&dir);
    let mut say = std::io::stdout();
    if part == "hold" {
        let mut storage = open(dir);
        storage.save(&[(main_group(), state(100))]).expect("a sound disk");
        writeln!(say, "\nholding").expect("a pipe");
        std::io::stdin().read_to_end(&mut Vec::new()).expect("a pipe");
    } else {
        let outcome = try_open(dir).and_then(|mut storage| storage.load(&main_group()));
        match outcome {
            Ok(_) => writeln!(say, "\nit was permitted").expect("a pipe"),
            Err(error) => writeln!(say, "\n{error}").expect("a pipe"),
        }
    }
}

/// Runs the current test again as a child, optionally as another user. With the `part` `hold`, the
/// child saves term 100 and keeps the directory open. With `load`, it prints the result of a load.
fn play(part: &str, dir: &Path, user: Option<u32>) -> std::io::Result<std::process::Child> {
    let mut command = match user {
        #[cfg(unix)]
        Some(user) => {
            use std::os::unix::process::CommandExt;
            let copy = dir.join("program");
            fs::copy(process::this_binary(), &copy).expect("room for a copy");
            let mut command = process::child_running(&copy, &[], &process::current_test());
            command.uid(user).current_dir("/");
            command
        }
        _ => process::child(),
    };
    command.env("STORAGE_TEST_PART", part).env("STORAGE_TEST_DIR", dir);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    loop {
        match command.spawn() {
            // Another test forked while the copy was being written, and has not executed its own
            // program yet.
            Err(error) if error.kind() == std::io::ErrorKind::ExecutableFileBusy => {
                std::thread::yield_now();
            }
            spawned => return spawned,
        }
    }
}

/// Reads the child's output until `wanted` appears, and returns the pipe so that it stays open.
/// Panics if the output ends first.
fn wait_for_line(child: &mut std::process::Child, wanted: &str) -> impl Read + use<> {
    let mut pipe = BufReader::new(child.stdout.take().expect("a pipe"));
    let mut seen = String::new();
    loop {
        let mut line = String::new();
        if pipe.read_line(&mut line).expect("text") == 0 {
            panic!("never said {wanted:?}:\n{seen}");
        }
        if line.contains(wanted) {
            return pipe;
        }
        seen.push_str(&line);
    }
}
