//! Tests that a journal keeps its history, within its size limit, through rotations and faults.

use tempfile::TempDir;

use super::super::in_data_dir::InDataDir;
use super::super::sink::{RotatingFile, Sink};
use super::super::thinning::recording::{HOUR, LOOPS, MINUTE, Recording, original_lines};
use super::super::{BYTES_MAX, IN_DATA_DIR_BYTES_MAX, Space};
use super::*;

/// A size limit at which a journal soon rotates. The archive gets a quarter of it.
const SMALL: u64 = 256 * 1024;

#[derive(Debug, Clone, Copy)]
enum Kind {
    /// The journal in the data directory.
    Default,
    /// A journal at a path that the user chose.
    Configured,
}

struct Member {
    directory: TempDir,
    files: Files,
    kind: Kind,
    bytes_max: u64,
    recording: Recording, // Generates journal lines in virtual time.
    /// The number of lines written so far. `original_lines` recovers it from a thinned journal.
    lines: usize,
}

impl Member {
    fn new(kind: Kind, bytes_max: u64) -> Member {
        let directory = TempDir::new().expect("a directory");
        // The default journal writes only while the data directory has its lock file.
        fs::write(directory.path().join("lock"), "").expect("a file");
        let files = Files::new(directory.path().join("hustings.journal"));
        Member { directory, files, kind, bytes_max, recording: Recording::new(), lines: 0 }
    }

    /// Returns a member that has a current file, a rotated file and an archive.
    fn with_archive(kind: Kind) -> Member {
        let mut member = Member::new(kind, SMALL);
        member.write(|it| it.idle(HOUR));
        assert!(member.files.archive.exists());
        member
    }

    fn open(&self) -> Box<dyn Sink> {
        match self.kind {
            Kind::Default => {
                Box::new(InDataDir::new(Space::new(self.directory.path()), self.bytes_max))
            }
            Kind::Configured => Box::new(
                RotatingFile::open(&self.files.current, self.bytes_max).expect("it opens").0,
            ),
        }
    }

    /// Opens the journal anew, as after a restart, and writes and returns the lines of `record`.
    fn write(&mut self, record: impl FnOnce(&mut Recording)) -> String {
        record(&mut self.recording);
        let text = std::mem::take(&mut self.recording.text);
        let lines = Vec::from_iter(text.split_inclusive('\n'));
        self.lines += lines.len();

        let mut sink = self.open();
        for batch in lines.chunks(20) {
            sink.reopen_if_needed().expect("it rotates");
            sink.write_all(batch.concat().as_bytes()).expect("it is written");
            assert!(self.files.total_len().expect("a size") <= self.bytes_max);
        }
        text
    }

    /// Returns the whole journal as text, including the archive.
    fn download(&self) -> String {
        let mut bytes = Vec::new();
        let snapshot = self.open().snapshot().expect("a snapshot");
        snapshot.read(|chunk| bytes.write_all(&chunk)).expect("it is readable");
        String::from_utf8(bytes).expect("text")
    }

    /// Builds the archive that the next rotation would store.
    fn next_archive(&self) -> Vec<u8> {
        let rotated = Snapshot::of_rotated(&self.files).expect("it opens");
        build(&self.files, rotated, SMALL / 4).expect("an archive")
    }
}

#[test]
fn a_kill_after_any_step_of_a_rotation_loses_no_line() {
    type Step = fn(&Files, &[u8]) -> io::Result<()>; // The bytes are those of the next archive.
    let steps: [Step; 6] = [
        |files, _| fs::write(&files.unfinished, ""),
        |files, archive| fs::write(&files.unfinished, &archive[..archive.len() / 2]),
        |files, archive| fs::write(&files.unfinished, archive),
        store,
        |files, _| fs::remove_file(&files.rotated),
        |files, _| fs::rename(&files.current, &files.rotated),
    ];
    for kind in [Kind::Default, Kind::Configured] {
        for done in 1..=steps.len() {
            let mut member = Member::with_archive(kind);
            let archive = member.next_archive();
            steps[..done].iter().for_each(|step| step(&member.files, &archive).expect("a step"));
            assert!(original_lines(&member.download()) >= member.lines, "{kind:?}, step {done}");

            member.write(|it| it.idle(30 * MINUTE));

            assert_eq!(original_lines(&member.download()), member.lines, "{kind:?}, step {done}");
            assert!(!member.files.unfinished.exists());
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_full_disk_leaves_all_files_as_they_are_until_there_is_room() {
    let member = Member::with_archive(Kind::Configured);
    let (files, before) = (&member.files, member.download());
    let mut archiver = Archiver::default();

    let full = archiver.retire(files, SMALL / 4, || {
        std::os::unix::fs::symlink("/dev/full", &files.unfinished)?;
        store(files, &member.next_archive())
    });
    assert!(full.is_err() && member.download() == before && !files.unfinished.exists());
    archiver.retire(files, SMALL / 4, || panic!("tried again at once")).expect_err("still full");

    archiver.full_at = Instant::now().checked_sub(RETRY_AFTER);
    archiver.retire(files, SMALL / 4, || store(files, &member.next_archive())).expect("room");
    assert_eq!(original_lines(&member.download()), member.lines);
}

#[test]
fn a_damaged_archive_withholds_no_newer_line_and_is_replaced() {
    let mut member = Member::with_archive(Kind::Default);
    let archive = fs::read(&member.files.archive).expect("a file");

    for damaged in [&archive[..archive.len() - 20], b"", b"not a gzip file"] {
        let newest = member.write(|it| it.idle(MINUTE));
        fs::write(&member.files.archive, damaged).expect("a file");
        assert!(member.download().ends_with(&newest));

        let failure = member.write(|it| it.fail("no database"));
        member.write(|it| it.idle(HOUR));
        assert!(member.download().contains(&failure));
    }
}

#[test]
fn a_full_archive_drops_its_oldest_lines() {
    let mut member = Member::new(Kind::Default, 64 * 1024);

    let all = member.write(|it| (0..1500).for_each(|_| it.report(r#""new":true"#)));

    let kept = member.download();
    assert!(
        all.ends_with(&kept) && (128 * 1024..all.len()).contains(&kept.len()),
        "{}",
        kept.len()
    );
}

#[test]
fn the_larger_files_of_an_earlier_release_are_archived() {
    let mut member = Member::new(Kind::Default, SMALL);
    for file in [&member.files.rotated, &member.files.current] {
        member.recording.idle(25 * MINUTE);
        member.lines += member.recording.text.lines().count();
        fs::write(file, std::mem::take(&mut member.recording.text)).expect("a file");
    }

    member.write(|it| it.idle(HOUR));

    assert_eq!(original_lines(&member.download()), member.lines);
}

#[test]
fn a_loop_does_not_begin_anew_in_each_file() {
    let mut member = Member::new(Kind::Default, SMALL);

    for _ in 0..12 {
        member.write(|it| it.repeat(10 * MINUTE, |it| it.fail("no database")));
    }

    // Each rotation adds a gzip member. Only the first may hold the loop's unthinned beginning.
    let archive = Archive::read(&member.files.archive).expect("an archive");
    let lens = Vec::from_iter(archive.members.iter().map(|(_, len)| *len));
    assert!(lens.len() > 10 && lens[1..].iter().all(|len| *len < 3000), "{lens:?}");
}

mod long {
    use super::*;

    const JOURNALS: [(Kind, u64); 2] =
        [(Kind::Default, IN_DATA_DIR_BYTES_MAX), (Kind::Configured, BYTES_MAX)];
    /// Three downloads of this size, and their records, take a reader less than 100 MB.
    const DOWNLOAD_LEN_MAX: usize = 18 * 1024 * 1024;

    #[test]
    #[ignore = "writes and thins 400 MB"]
    fn thirty_days_with_a_job_every_five_minutes_and_daily_deploys_fit() {
        for (kind, bytes_max) in JOURNALS {
            let mut member = Member::new(kind, bytes_max);
            let mut deploys = Vec::new();
            for _ in 0..30 {
                deploys.push(member.write(|it| {
                    it.restart();
                    it.repeat(20, Recording::election);
                }));
                member.write(|it| it.idle(24 * HOUR));
            }

            let kept = member.download();
            assert_eq!(original_lines(&kept), member.lines, "{kind:?}");
            assert!(deploys.iter().all(|deploy| kept.contains(deploy)), "{kind:?}");
            assert!(kept.len() < DOWNLOAD_LEN_MAX, "{kind:?}: {}", kept.len());
        }
    }

    #[test]
    #[ignore = "writes and thins 350 MB"]
    fn a_day_of_each_loop_erases_neither_its_start_nor_earlier_incidents() {
        let mut member = Member::new(Kind::Default, IN_DATA_DIR_BYTES_MAX);
        let mut incidents = vec![member.write(Recording::election)];
        for (_, round) in LOOPS {
            member.write(|it| it.idle(HOUR));
            incidents.push(member.write(|it| it.repeat(2 * MINUTE, round)));
            for _ in 0..24 {
                member.write(|it| it.repeat(HOUR, round));
            }
            incidents.push(member.write(|it| it.repeat(2 * MINUTE, round)));
        }

        let kept = member.download();
        assert_eq!(original_lines(&kept), member.lines);
        assert!(incidents.iter().all(|incident| kept.contains(incident)));
        assert!(kept.len() < DOWNLOAD_LEN_MAX, "{}", kept.len());
    }
}
