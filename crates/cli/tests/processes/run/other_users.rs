//! The host's other users read neither a member's files nor its errors, and do not administer it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use rustix::process::Signal;
use serde_json::Value;

use super::cluster::{HUSTINGS, RunCluster, with_script};
use crate::support::waiting::wait_for;

const ROOT: u32 = 0;
const NOBODY: u32 = 65_534;
/// Users without an account.
const OWNER: u32 = 47_301;
const OTHER_USER: u32 = 47_302;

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

/// Returns a copy of `hustings` for other users, who may not be able to reach the build.
fn public_copy(cluster: &RunCluster) -> PathBuf {
    let copy = cluster.path("hustings");
    if !copy.exists() {
        set_mode(&cluster.path(""), 0o777);
        // Another process writes the copy, so that no child of this one inherits it open.
        assert!(Command::new("cp").arg(HUSTINGS).arg(&copy).status().unwrap().success());
    }
    copy
}

/// Runs `hustings` as `user`. In `line`, `@a` stands for the address of that member.
fn ask(cluster: &RunCluster, user: u32, line: &str) -> (Option<i32>, String) {
    let words = line.split(' ').map(|it| it.strip_prefix('@').map_or(it, |it| cluster.address(it)));
    let mut command = Command::new(public_copy(cluster));
    command.args(words).current_dir("/").uid(user).gid(user);

    let Output { status, stdout, stderr } = command.output().expect("root can change the user");
    (status.code(), String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned())
}

fn assert_done(cluster: &RunCluster, user: u32, line: &str) -> String {
    let (code, text) = ask(cluster, user, line);
    assert_eq!(code, Some(0), "{line}: {text}");
    text
}

fn assert_refused(cluster: &RunCluster, user: u32, line: &str) -> String {
    let (code, text) = ask(cluster, user, line);
    assert!(code != Some(0) && text.contains("`local_admin`"), "{line}: {text}");
    assert!(!text.contains("--timeout"), "{line}: {text}");
    text
}

/// Starts `hustings` as `user`, behind the program `wrapper` if that is not empty.
fn start_as(
    cluster: &mut RunCluster,
    (node, user): (&str, u32),
    wrapper: &[&str],
    flags: &[&str],
    script: &str,
) {
    let mut command = Command::new("env");
    command.arg("--default-signal").args(wrapper).arg(public_copy(cluster)).uid(user).gid(user);

    // Members under different users share the notes and the lock.
    let mut member = cluster.member(command, node);
    for name in ["notes", "lock"] {
        fs::File::options().create(true).append(true).open(cluster.path(name)).expect("a file");
        set_mode(&cluster.path(name), 0o666);
    }
    cluster.spawn(node, with_script(member.args(flags), script));
}

fn single_as(user: u32, wrapper: &[&str], flags: &[&str]) -> RunCluster {
    let mut cluster = RunCluster::of(&["a"]);
    start_as(&mut cluster, ("a", user), wrapper, &[&["--single"], flags].concat(), "work");
    cluster.settle();
    cluster
}

fn are_texts_withheld(cluster: &RunCluster, user: u32) -> bool {
    let line = assert_done(cluster, user, "status @a --json");
    serde_json::from_str::<Value>(&line).expect("JSON")["texts_withheld"] == true
}

/// Whether the member has the thread that reads the tables of all sockets.
fn scans_sockets(cluster: &RunCluster) -> bool {
    let threads = fs::read_dir(format!("/proc/{}/task", cluster.pid("a"))).expect("it runs");
    let mut names = threads.flatten().flat_map(|it| fs::read_to_string(it.path().join("comm")));
    names.any(|name| name.trim() == "hustings-users")
}

fn assert_admits_only_its_user_and_root(cluster: &RunCluster, user: u32) {
    assert!(are_texts_withheld(cluster, OTHER_USER));
    assert_refused(cluster, OTHER_USER, "resign @a");
    assert_refused(cluster, OTHER_USER, "why @a");
    assert_eq!(cluster.notes("start").len(), 1);

    for (resigned, user) in [user, ROOT].into_iter().enumerate() {
        assert!(!are_texts_withheld(cluster, user));
        assert_done(cluster, user, "resign @a");
        cluster.note("start", resigned + 1);
    }
}

#[test]
#[ignore = "needs root, to act as another user, and a kernel with sock_diag"]
fn another_user_reads_the_status_and_nothing_more() {
    for user in [OWNER, NOBODY] {
        let cluster = single_as(user, &[], &[]);
        assert!(!scans_sockets(&cluster));
        assert_admits_only_its_user_and_root(&cluster, user);
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root and python3, to forbid netlink as `RestrictAddressFamilies` does"]
fn users_are_told_apart_without_netlink() {
    let (socket, netlink) = (41, 16);
    let mut cluster = RunCluster::of(&["a"]);
    let hustings = super::cluster::with_failing_syscall(socket, Some(netlink));
    let mut member = cluster.member(hustings, "a");
    cluster.spawn("a", with_script(member.arg("--single"), "work"));
    cluster.settle();

    assert!(scans_sockets(&cluster));
    assert_admits_only_its_user_and_root(&cluster, ROOT);
}

#[test]
#[ignore = "needs root, to act as another user"]
fn local_admin_admits_another_user() {
    let cluster = single_as(OWNER, &[], &["--local-admin"]);
    assert!(!are_texts_withheld(&cluster, OTHER_USER));
    assert_done(&cluster, OTHER_USER, "resign @a");
    cluster.note("start", 1);
}

#[test]
#[ignore = "needs root and user namespaces"]
fn a_user_that_the_members_namespace_leaves_unmapped_is_refused() {
    let as_nobody = single_as(OWNER, &["unshare", "--map-user=65534", "--map-group=65534"], &[]);
    let as_other = single_as(OWNER, &["unshare", "--map-user=1000", "--map-group=1000"], &[]);

    for cluster in [&as_nobody, &as_other] {
        for user in [OTHER_USER, ROOT] {
            assert!(are_texts_withheld(cluster, user));
            let advice = assert_refused(cluster, user, "resign @a");
            assert!(!advice.contains("sudo"), "{advice}");
        }
    }
    assert_done(&as_other, OWNER, "resign @a");
}

#[test]
#[ignore = "needs root, to act as another user"]
fn another_user_gets_the_verdict_on_failures_without_their_texts() {
    const ERROR: &str = "exit status 47";
    let members = [("a", OWNER), ("b", OWNER + 10), ("c", OWNER + 20)];

    for flags in [&["--schedule", "1s"][..], &[], &["--standby"]] {
        let mut cluster = RunCluster::of(&members.map(|(node, _)| node));
        for member in members {
            start_as(&mut cluster, member, &[], flags, "exit 47");
        }

        wait_for("both users to see the failure", || {
            let (of_root, text) = ask(&cluster, ROOT, "status @a");
            let (of_other, withheld) = ask(&cluster, OTHER_USER, "status @a");
            assert!(!withheld.contains(ERROR), "{withheld}");

            let is_told = text.contains(ERROR) && text.contains("_failing");
            is_told && withheld.contains("_failing") && (of_root, of_other) == (Some(1), Some(1))
        });

        // A member also has the errors of the others, in the job table and as followers' faults.
        for view in ["status @b --json", "status @c --elections", "job list @a", "why @a"] {
            let (_, text) = ask(&cluster, OTHER_USER, view);
            assert!(!text.contains(ERROR), "{view}: {text}");
        }
    }
}

#[test]
#[ignore = "needs root, because no limit of processes applies to root"]
fn admin_commands_need_no_new_thread() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    for node in ["a", "b", "c"] {
        start_as(&mut cluster, (node, OWNER), &[], &["--schedule", "10s"], "work");
    }
    let leader = cluster.settle().node;

    for node in ["a", "b", "c"] {
        let mut limit = Command::new("prlimit");
        limit.args(["--nproc=0", &format!("--pid={}", cluster.pid(node))]).uid(OWNER).gid(OWNER);
        assert!(limit.status().expect("it runs").success());
    }
    assert_done(&cluster, OWNER, "job pause @a command");
    assert_done(&cluster, OWNER, "job cancel @a command");
    assert_done(&cluster, OWNER, &format!("drain @{leader}"));

    assert_ne!(cluster.get(&leader, "/status").1["role"], "leader");
    assert!(!cluster.log(&leader).contains("panicked"));
}
