//! The default journal, and `hustings why HOST:PORT` with nothing set up.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, with_script};
use crate::support::process::find;
use crate::support::waiting::wait_for;

const JOURNAL: &str = "hustings.journal";
const ROTATED: &str = "hustings.journal.1";

/// The exit code, and what it printed on both streams.
fn code_and_output(command: &mut Command) -> (i32, String) {
    let output = command.output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("it exits"), text)
}

fn wait_for_why(cluster: &RunCluster, node: &str, words: &str) -> String {
    wait_for(words, || {
        Some(code_and_output(&mut cluster.admin("why", node, &[])).1)
            .filter(|text| text.contains(words))
    })
}

/// One member `a` with a port and a data directory, whose command runs.
fn start_single(flags: &[&str]) -> RunCluster {
    let mut cluster = RunCluster::of(&["a"]);
    cluster.start("a", &[&["--single"], flags].concat(), "work");
    cluster.note("start", 0);
    cluster
}

fn stop(cluster: &mut RunCluster, node: &str) {
    cluster.signal(node, Signal::TERM);
    assert_eq!(cluster.exit_code(node), Some(0));
}

/// Makes the member write its state, and waits for its next command.
fn resign(cluster: &RunCluster) {
    let starts = cluster.notes("start").len();
    assert_eq!(code_and_output(&mut cluster.admin("resign", "a", &[])).0, 0);
    cluster.note("start", starts);
}

fn file_names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("a directory").flatten();
    let mut file_names: Vec<_> =
        entries.map(|it| it.file_name().to_string_lossy().into()).collect();
    file_names.sort();
    file_names
}

#[test]
fn why_names_a_failing_command_and_a_frozen_member_with_nothing_set_up() {
    let mut cluster = RunCluster::of(&["a", "b", "w"]);
    for node in ["a", "b"] {
        cluster.start(node, &[], "note start; await fail; exit 3");
    }
    cluster.start("w", &["--witness"], "work");
    let leader = cluster.settle().node;
    let report = wait_for_why(&cluster, "w", &format!("work is running on {leader}"));
    assert!(!report.contains("Note: no journal") && !report.contains("warning"), "{report}");

    cluster.touch("fail");
    wait_for_why(&cluster, "w", "exit status 3");
    cluster.signal("w", Signal::STOP);
    let (code, report) = code_and_output(&mut cluster.admin("why", "a", &[]));
    assert!(code == 0 && report.contains("exit status 3"), "{report}");
    assert!(report.contains("Note: no journal from w at ") && report.contains("no answer"));

    let (code, report) = code_and_output(
        Command::new(HUSTINGS).arg("why").args(["a", "b", "w"].map(|it| cluster.path(it))),
    );
    assert!(code == 0 && report.contains("exit status 3"), "{report}");
    assert!(!report.contains("no evidence in") && !report.contains("no records from"), "{report}");
}

#[test]
fn settings_resize_replace_or_disable_the_journal() {
    let mut small = start_single(&["--journal-bytes-max", "8192"]);
    resign(&small);
    stop(&mut small, "a");
    let sizes = [JOURNAL, ROTATED].map(|name| small.read(&format!("a/{name}")).len());
    assert!(sizes.iter().all(|size| (1..=4096).contains(size)), "{sizes:?}");

    let mut named = start_single(&["--journal", "off"]);
    wait_for_why(&named, "a", "work is running on a");
    named.wait_for_log("a", "names a file called \"off\"");
    let mut off = start_single(&["--journal-bytes-max", "off"]);
    wait_for_why(&off, "a", "it keeps no journal");
    for cluster in [&mut named, &mut off] {
        stop(cluster, "a");
        assert_eq!(file_names(&cluster.path("a")), ["command.lock", "group-main.state", "lock"]);
    }
    assert!(named.read("off").contains("work_started"));
}

#[test]
fn a_refused_start_keeps_the_journal_and_a_journal_alone_counts_as_no_state() {
    let mut cluster = start_single(&[]);
    stop(&mut cluster, "a");
    let (data, journal) = (cluster.path("a"), cluster.read(&format!("a/{JOURNAL}")));
    fs::write(data.join("group-main.state"), "damaged").expect("a file");
    cluster.start("a", &["--single", "--journal-bytes-max", "4096"], "work");
    assert_eq!(cluster.exit_code("a"), Some(2));
    assert!(cluster.read(&format!("a/{JOURNAL}")) == journal && !data.join(ROTATED).exists());

    fs::remove_file(data.join("group-main.state")).expect("it exists");
    for command in ["show", "recover"] {
        let (code, text) =
            code_and_output(Command::new(HUSTINGS).args(["disk", command]).arg(&data));
        assert!(code == 1 && text.contains("no state"), "{text}");
    }
    cluster.start("a", &["--single", "--cluster", "other"], "work");
    assert_eq!(cluster.note("start", 1).fence, 1);
}

#[test]
fn the_journal_resumes_once_a_deleted_directory_is_restored() {
    let cluster = start_single(&[]);
    fs::rename(cluster.path("a"), cluster.path("gone")).expect("it exists");
    resign(&cluster);
    let journal = wait_for("the journal", || {
        Some(cluster.read(&format!("a/{JOURNAL}"))).filter(|text| text.contains("work_started"))
    });
    let both = cluster.read(&format!("gone/{JOURNAL}")) + &journal;
    assert!(both.contains("persist_failed") && !both.contains("\"dropped\""), "{both}");
}

#[test]
fn a_limit_on_file_sizes_does_not_kill_the_member() {
    let mut cluster = RunCluster::of(&["a"]);
    fs::create_dir(cluster.path("a")).expect("a directory");
    // Pad with long lines: skipping half a million empty ones can make the download time out.
    let padding = (" ".repeat(1023) + "\n").repeat(511);
    fs::write(cluster.path("a").join(JOURNAL), padding).expect("a file");

    let mut shell = Command::new("sh");
    shell.args(["-c", r#"ulimit -f 1024; exec "$@""#, "sh", HUSTINGS]);
    cluster.spawn("a", with_script(cluster.member(shell, "a").arg("--single"), "work"));
    wait_for_why(&cluster, "a", "work is running on a");
}

/// A tmpfs in a mount namespace of its own, which ends with this value.
struct Volume(Child);

impl Volume {
    fn mount(options: &str) -> Volume {
        let script = r#"mount -t tmpfs -o "$0" volume /mnt && cd /mnt && echo mounted && exec cat"#;
        let mut unshare = Command::new(find("unshare"));
        unshare.args(["--map-root-user", "--mount", "sh", "-c", script, options]);
        let mut holder =
            unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it runs");
        let line = BufReader::new(holder.stdout.take().expect("piped")).lines().next();
        assert_eq!(line.and_then(Result::ok).as_deref(), Some("mounted"));
        Volume(holder)
    }

    fn path(&self, name: &str) -> PathBuf {
        format!("/proc/{}/cwd/{name}", self.0.id()).into()
    }

    fn data(&self) -> String {
        self.path("data").display().to_string()
    }

    /// Fills the volume, as another program might.
    fn take_all_blocks(&self) {
        let mut file =
            File::options().append(true).create(true).open(self.path("other")).expect("a file");
        while file.write_all(&[0; 4096]).is_ok() {}
    }

    fn take_all_inodes(&self) {
        (0..).find(|number| File::create(self.path(&format!("other-{number}"))).is_err());
    }

    /// Gives the data directory both files of a journal, each larger than a state file.
    fn with_old_journal(self) -> Volume {
        fs::create_dir(self.data()).expect("a directory");
        for name in [JOURNAL, ROTATED] {
            fs::write(self.path("data").join(name), "\n".repeat(400 * 1024)).expect("a file");
        }
        self
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
#[ignore = "needs unshare and user namespaces"]
fn on_a_tiny_volume_the_journal_stays_in_memory_and_why_still_answers() {
    for options in ["size=600k", "size=8m,nr_inodes=10"] {
        let volume = Volume::mount(options);
        let cluster = start_single(&["--data", &volume.data()]);
        wait_for_why(&cluster, "a", "work is running on a");
        cluster.wait_for_log("a", "the disk is almost full");
        assert!(!volume.path("data").join(JOURNAL).exists(), "{options}");
    }
}

#[test]
#[ignore = "needs unshare and user namespaces"]
fn when_another_program_fills_the_disk_the_state_takes_the_journals_space() {
    let volume = Volume::mount("size=8m,nr_inodes=40").with_old_journal();
    let cluster = start_single(&["--data", &volume.data()]);
    let has = |name| volume.path("data").join(name).exists();

    volume.take_all_blocks();
    resign(&cluster);
    wait_for_why(&cluster, "a", "a leads T2");
    assert!(has(JOURNAL) && has(ROTATED), "a vote overwrites its file, and needs no space");

    fs::rename(volume.path("data/group-main.state"), volume.path("lost")).expect("it exists");
    resign(&cluster);
    assert!(has(JOURNAL) && !has(ROTATED), "a new state file needs blocks");

    volume.take_all_inodes();
    assert_eq!(code_and_output(&mut cluster.admin("drain", "a", &["--force"])).0, 0);
    assert!(has("drained") && !has(JOURNAL), "a drain needs an inode");
    wait_for_why(&cluster, "a", "jobs/main at the end of the evidence");
}

#[test]
#[ignore = "needs unshare and user namespaces"]
fn a_wiped_member_starts_on_a_disk_that_its_journal_helped_to_fill() {
    for fill in [Volume::take_all_blocks, Volume::take_all_inodes] {
        let volume = Volume::mount("size=8m,nr_inodes=40").with_old_journal();
        fill(&volume);
        start_single(&["--data", &volume.data()]);
    }
}

#[test]
#[ignore = "needs unshare and user namespaces"]
fn a_disk_without_room_for_the_archive_keeps_the_rotated_file_and_costs_no_vote() {
    for fill in [Volume::take_all_blocks, Volume::take_all_inodes] {
        let volume = Volume::mount("size=8m,nr_inodes=40");
        let flags = ["--single", "--data", &volume.data(), "--journal-bytes-max", "1048576"];
        let mut cluster = start_single(&flags[1..]);
        stop(&mut cluster, "a");

        let data = volume.path("data");
        fs::rename(data.join(JOURNAL), data.join(ROTATED)).expect("it exists");
        fs::write(data.join(JOURNAL), "\n".repeat(256 * 1024)).expect("a full file");
        let earlier = fs::read(data.join(ROTATED)).expect("a file");
        fs::write(volume.path("spare"), [0; 64 * 1024]).expect("room for a start");
        fill(&volume);
        fs::remove_file(volume.path("spare")).expect("it exists");
        cluster.start("a", &flags, "work");

        wait_for_why(&cluster, "a", "a leads T2");
        assert!(fs::read(data.join(ROTATED)).expect("it is kept") == earlier);
        assert!(!file_names(&data).iter().any(|name| name.contains("archive")));
    }
}

mod long {
    use std::time::{Duration, Instant};

    use super::*;

    const FILE_LEN: usize = 4 * 1024 * 1024;

    /// Fills both files with the member's newest sign of life, five seconds apart: an idle member
    /// has the shortest lines, and so the most records.
    fn extend_into_the_past(data: &Path) {
        let journal = fs::read_to_string(data.join(JOURNAL)).expect("a journal");
        let alive = journal
            .lines()
            .rfind(|line| line.contains(r#""peers":"#) && line.contains(r#""alive""#));
        let mut line: serde_json::Value =
            serde_json::from_str(alive.expect("a line")).expect("JSON");
        let wall = line["run"]["wall_unix_ns"].as_u64().expect("a time") - 600_000_000_000;
        line.as_object_mut().expect("an object").remove("v");
        line["run"]["start"] = "1".into();

        let mut line_at_age = |age: u64| {
            line["run"]["wall_unix_ns"] = (wall - age * 5_000_000_000).into();
            line["run"]["at"] = ((1_000_000 - age) * 5_000_000_000).into();
            format!("{{\"v\":2,{}\n", &line.to_string()[1..])
        };

        // Leaves room for the lines of the test.
        let count = ((FILE_LEN - 256 * 1024) / line_at_age(0).len()) as u64;
        let rotated: String = (count..2 * count).rev().map(&mut line_at_age).collect();
        let current: String = (0..count).rev().map(&mut line_at_age).collect();
        fs::write(data.join(ROTATED), rotated).expect("a file");
        fs::write(data.join(JOURNAL), current + &journal).expect("a file");
    }

    #[test]
    #[ignore = "reads 24 MiB several times; the time limit applies with --release"]
    #[allow(clippy::print_stderr, reason = "a measurement")]
    fn why_reads_three_full_journals_within_3_s_and_costs_no_leadership() {
        let (nodes, mut cluster) = (["a", "b", "c"], RunCluster::three(&[], "work"));
        cluster.settle();
        for node in nodes {
            wait_for("a sign of life", || {
                cluster.read(&format!("{node}/{JOURNAL}")).contains(r#""alive""#)
            });
        }
        for node in nodes {
            stop(&mut cluster, node);
            extend_into_the_past(&cluster.path(node));
        }
        nodes.into_iter().for_each(|node| cluster.start(node, &["--heartbeat", "100ms"], "work"));
        let leader = cluster.settle().node;

        let mut times = [0; 3].map(|_| {
            let began = Instant::now();
            let (code, report) = code_and_output(&mut cluster.admin("why", "a", &["--strict"]));
            assert!(
                code == 0 && report.contains(&format!("work is running on {leader}")),
                "{report}"
            );
            began.elapsed()
        });

        times.sort();
        eprintln!("hustings why took {times:?}");
        assert_eq!(cluster.notes("start").len(), 1);
        assert!(cfg!(debug_assertions) || times[1] < Duration::from_secs(3));
    }
}
