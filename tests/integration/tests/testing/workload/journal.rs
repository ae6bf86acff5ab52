//! Measures how many days of the workload fit into the default journal of a member that leads
//! whenever it can. `docs/internals/performance.md` has the method and the result.

use std::fs;
use std::path::PathBuf;

use flate2::read::MultiGzDecoder;
use hustings::observer::journal::Journal;

use super::*;

const MIB: f64 = 1024.0 * 1024.0;
/// The limits of the default journal's archive, as text and on disk.
const ARCHIVE_MAX: [(&str, f64); 2] = [("text", 24.0 * MIB), ("gzip", 4.0 * MIB)];

struct Files {
    journal: Journal,
    path: PathBuf,
}

impl Files {
    /// Returns the archive's sizes after the next rotation, which adds the file before this one.
    async fn fill(&self) -> [f64; 2] {
        let rotated_at = || fs::metadata(self.path.with_extension("1")).ok()?.modified().ok();
        let before = rotated_at();
        while rotated_at() == before {
            sleep(MINUTE).await;
            self.journal.flush().unwrap();
        }

        let Ok(gzip) = fs::read(self.path.with_extension("archive.gz")) else { return [0.0; 2] };
        let text = std::io::read_to_string(MultiGzDecoder::new(&gzip[..])).unwrap();
        assert!(!text.contains(r#""dropped":"#), "the writer has kept up");
        [text.len() as f64, gzip.len() as f64]
    }
}

mod long {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    #[expect(clippy::print_stdout, reason = "a benchmark")]
    async fn a_month_fits_into_the_default_journal() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("journal");
        let journal = Journal::create_within(&path, 16 << 20).unwrap();
        let files = Files { journal: journal.clone(), path };
        let builder = TestCluster::builder(3).configure(move |node, builder| {
            let builder = builder.tolerate_pauses(SECOND * 2).failback_after(MINUTE);
            match node.as_str() {
                "node-0" => builder.priority(200).observer(journal.clone()),
                _ => builder,
            }
        });
        let work = Workload::default();
        let jobs =
            [work.consumer(SECOND), work.frequent(), work.nightly(MINUTE * 30), work.monthly()];
        let cluster = start(builder, jobs).await;

        // The first file has a deploy during the nightly run.
        sleep(MINUTE * 10).await;
        for member in cluster.members() {
            restart(&cluster, &member).await;
            sleep(SECOND * 30).await;
        }
        files.fill().await;

        // The second has nothing unusual.
        let began = Instant::now();
        let first = files.fill().await;
        let files_a_day = (HOUR * 24).div_duration_f64(began.elapsed());

        // The next two have an outage of the database, and what follows from it.
        work.cut_database_from(cluster.members());
        let repair = async {
            sleep(MINUTE * 20).await;
            work.cut_database_from([]);
        };
        let (second, ()) = tokio::join!(files.fill(), repair);
        files.fill().await;
        let fourth = files.fill().await;

        for (at, (unit, limit)) in ARCHIVE_MAX.into_iter().enumerate() {
            let (deploy, outage) = (first[at], fourth[at] - second[at]);
            let steady = (second[at] - first[at]) * files_a_day;
            let days = limit / (steady + deploy + outage / 7.0);
            println!("{unit}: steady day {steady:.0} B, deploy {deploy} B, outage {outage} B");
            println!("{unit}: {days:.0} days fit, at {files_a_day:.1} files a day");
            assert!(days >= 31.0);
        }
    }
}
