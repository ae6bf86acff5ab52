//! Reads recordings as `hustings why` and `hustings check` do, and counts the right readings.

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use hustings::trace::explain::{Histories, Moment, Review, Wanted, review};
use hustings::trace::{Outcome, Overall, Reader};

use super::kinds::Kind;
use super::truth::Truth;
use super::verdict::{Grade, Verdict};
use super::{SPANS, read_truth};
use crate::member::CLUSTER;

/// The largest share of recordings that may be skipped for faults that the harness did not inject.
const DISTURBED_PERCENT_MAX: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Journals,
    Spans,
}

/// One incident, read from one source.
#[derive(Debug)]
struct Reading {
    source: Source,
    is_decidable: bool,
    grade: Grade,
}

/// The readings of a run.
#[derive(Debug, Default)]
pub struct Score {
    readings: Vec<Reading>,
    recordings: usize,
    disturbed: usize,
}

impl Score {
    /// Reads the recording of each kind in that folder, and prints every miss beside the truth.
    pub fn of(folder: &Path, kinds: &[&Kind]) -> io::Result<Score> {
        let mut score = Score { recordings: kinds.len(), ..Score::default() };
        for kind in kinds {
            let recording = folder.join(kind.name);
            let truth = read_truth(&recording)?;
            if !truth.disturbances.is_empty() {
                println!("\nNOT SCORED {}: {}", kind.name, truth.disturbances.join("; "));
                score.disturbed += 1;
                continue;
            }
            for source in [Source::Journals, Source::Spans] {
                let (verdict, text) = read(&files(&recording, source)?, source, &truth);
                let grade = verdict.grade();
                if grade != Grade::Right {
                    let title = format!("{grade:?}").to_uppercase();
                    println!("\n{title} {} from {source:?}\n  truth: {truth}", kind.name);
                    truth.undecidable.iter().for_each(|reason| println!("  undecidable: {reason}"));
                    let misses = verdict.falsehoods.iter().chain(&verdict.unknowns);
                    misses.for_each(|miss| println!("  miss: {miss}"));
                    text.lines().for_each(|line| println!("    | {line}"));
                }
                score.readings.push(Reading {
                    source,
                    is_decidable: truth.undecidable.is_none(),
                    grade,
                });
            }
        }
        Ok(score)
    }

    /// Whether the machine disturbed too many incidents.
    pub fn is_void(&self) -> bool {
        self.disturbed * 100 > self.recordings * DISTURBED_PERCENT_MAX
    }

    pub fn is_flawless(&self) -> bool {
        self.readings.iter().all(|it| it.grade == Grade::Right)
    }

    fn count(&self, is: impl Fn(&Reading) -> bool) -> [usize; 3] {
        [Grade::Right, Grade::Unknown, Grade::False]
            .map(|grade| self.readings.iter().filter(|it| is(it) && it.grade == grade).count())
    }
}

impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:24}right  unknown  false", "")?;
        for (is_decidable, suffix) in [(true, ""), (false, ", undecidable")] {
            for (source, name) in [(Source::Journals, "journals"), (Source::Spans, "spans")] {
                let [right, unknown, wrong] =
                    self.count(|it| (it.source, it.is_decidable) == (source, is_decidable));
                writeln!(f, "{:24}{right:5}{unknown:9}{wrong:7}", format!("{name}{suffix}"))?;
            }
        }
        let ([right, ..], all) = (self.count(|_| true), self.readings.len());
        let Score { recordings, disturbed, .. } = self;
        write!(
            f,
            "{right} of {all} readings are right; {recordings} incidents, {disturbed} disturbed"
        )
    }
}

fn files(recording: &Path, source: Source) -> io::Result<Vec<PathBuf>> {
    if source == Source::Spans {
        return Ok(vec![recording.join(SPANS)]);
    }
    let paths = fs::read_dir(recording)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|it| it == "journal"));
    paths.sort();
    Ok(paths)
}

/// The verdict on `why` and `check`, and their text.
fn read(files: &[PathBuf], source: Source, truth: &Truth) -> (Verdict, String) {
    let (mut verdict, mut text) = match why(files, truth) {
        Ok(review) => (Verdict::of(&review.to_json(), truth), review.brief()),
        Err(error) => (Verdict { falsehoods: vec![error], ..Verdict::default() }, String::new()),
    };
    let checked = Outcome::of_files(files);
    let overall = checked.overall(false);
    // A killed member loses its last spans, and without an election there is nothing to prove.
    let is_complete = source == Source::Journals && truth.bootstrap.is_over;
    if overall == Overall::Violated || (is_complete && overall != Overall::Holds) {
        verdict.falsehoods.push(format!("check says {}", overall.code()));
        text += &format!("\n{checked}");
    }
    (verdict, text)
}

fn why(files: &[PathBuf], truth: &Truth) -> Result<Review, String> {
    let (mut reader, mut histories, mut flaws) = (Reader::new(), Histories::default(), Vec::new());
    for file in files {
        reader.read_file(file, &mut |read| match read {
            Ok(record) => histories.add(record),
            Err(flaw) => flaws.push(flaw),
        });
    }
    if let Some(flaw) = flaws.iter().find(|flaw| !flaw.torn) {
        return Err(format!("cannot read {flaw}"));
    }
    let mut histories = histories.finish();
    histories.retain(|history| &*history.cluster == CLUSTER);
    let [history] = &*histories else {
        return Err(format!("one cluster is told as {}", histories.len()));
    };
    let mut review = review(history, Wanted::Newest)?;
    review.observed_until(Moment(truth.copied_unix_ns));
    Ok(review)
}
