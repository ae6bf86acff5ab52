//! The host's other users neither read a member's files nor administer it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output};

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster};

const NOBODY: u32 = 65_534;

fn mode(path: &Path) -> u32 {
    path.metadata().expect("it exists").permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, PermissionsExt::from_mode(mode)).expect("it is ours");
}

/// The names in `directory` to which others have some access.
fn open_to_others(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("a directory").flatten();
    let open = entries.filter(|entry| mode(&entry.path()) & 0o007 != 0);
    open.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

fn work_and_stop(cluster: &mut RunCluster, flags: &[&str]) {
    let starts = cluster.notes("start").len();
    cluster.start("a", &[&["--data", "data"], flags].concat(), "work");
    cluster.note("start", starts);
    cluster.signal("a", Signal::TERM);
    assert_eq!(cluster.exit_code("a"), Some(0));
}

#[test]
fn new_and_existing_files_are_closed_to_others() {
    let mut cluster = RunCluster::of(&[]);
    let data = cluster.path("data");
    work_and_stop(&mut cluster, &[]);
    assert_eq!((mode(&data) & 0o007, open_to_others(&data)), (0, vec![]));

    // As a release without this rule has left them, beside a file of the application.
    for name in ["hustings.journal.1", "addresses.txt"] {
        fs::write(data.join(name), "").expect("a file");
    }
    fs::read_dir(&data).unwrap().flatten().for_each(|entry| {
        let is_public = mode(&entry.path()) & 0o040 != 0;
        set_mode(&entry.path(), if is_public { 0o644 } else { 0o600 });
    });
    set_mode(&data.join("addresses.txt"), 0o644);
    set_mode(&data, 0o755);

    work_and_stop(&mut cluster, &[]);
    assert_eq!((mode(&data), open_to_others(&data)), (0o755, vec!["addresses.txt".to_owned()]));
    assert_eq!(mode(&data.join("hustings.journal.1")), 0o640);
}

#[test]
fn a_named_journal_is_closed_to_others() {
    let mut cluster = RunCluster::of(&[]);
    work_and_stop(&mut cluster, &["--journal", "named"]);
    assert_eq!(mode(&cluster.path("named")) & 0o007, 0);
}

/// Runs `hustings COMMAND ADDRESS` as the user `nobody`, who may not be able to reach the build.
fn as_nobody(cluster: &RunCluster, command: &str) -> Output {
    let copy = cluster.path("hustings");
    if !copy.exists() {
        set_mode(&cluster.path(""), 0o755);
        // Another process writes the copy, so that no child of this one inherits it open.
        assert!(Command::new("cp").arg(HUSTINGS).arg(&copy).status().unwrap().success());
    }

    let mut other = Command::new(copy);
    other.args([command, cluster.address("a")]).current_dir("/").uid(NOBODY).gid(NOBODY);
    other.output().expect("root can change the user")
}

fn start_on_loopback(flags: &[&str]) -> RunCluster {
    let mut cluster = RunCluster::of(&["a"]);
    cluster.start("a", &[&["--single"], flags].concat(), "work");
    cluster.settle();
    cluster
}

#[test]
#[ignore = "needs root, to act as another user"]
fn another_user_reads_the_status_and_nothing_more() {
    let cluster = start_on_loopback(&[]);
    assert!(as_nobody(&cluster, "status").status.success());

    for command in ["resign", "why"] {
        let refused = as_nobody(&cluster, command);
        let text = String::from_utf8_lossy(&[refused.stdout, refused.stderr].concat()).into_owned();
        assert!(!refused.status.success() && text.contains("`local_admin`"), "{command}: {text}");
        assert!(!text.contains("--timeout"), "{command}: {text}");
    }
    assert_eq!(cluster.notes("start").len(), 1);
}

#[test]
#[ignore = "needs root, to act as another user"]
fn local_admin_admits_another_user() {
    let cluster = start_on_loopback(&["--local-admin"]);
    assert!(as_nobody(&cluster, "resign").status.success());
    cluster.note("start", 1);
}
