//! Exports a simulated run as the HTML page of `hustings render`.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use hustings::event::Event;
use hustings::internal::JOURNAL_VERSION;
use hustings::observer::journal::Run;
use hustings::types::Time;
use hustings_trace::Reader;
use hustings_trace::internal::render::{Part, Timeline};
use serde_json::json;

const PAGES_MAX: u32 = 1000;

/// Writes the page under an unused name in `directory`, and returns its path. `began` is the
/// wall-clock time at virtual time zero.
pub(super) fn export(
    events: &VecDeque<Event>,
    began: SystemTime,
    directory: &Path,
) -> Result<PathBuf, String> {
    let journal = journal(events, began).map_err(|error| error.to_string())?;
    let mut timeline = Timeline::new(Part::All);
    Reader::new().read("the simulated cluster", &journal[..], &mut |read| {
        if let Ok(record) = read {
            timeline.add(record);
        }
    });
    let chart = timeline.finish().map_err(|nothing| format!("nothing to draw: {nothing}"))?;
    let (path, mut file) = create(directory)
        .map_err(|error| format!("{}: cannot write the page: {error}", directory.display()))?;
    let written = file.write_all(chart.html().as_bytes());
    written.map_err(|error| format!("{} cannot be written: {error}", path.display()))?;
    Ok(path)
}

fn create(directory: &Path) -> io::Result<(PathBuf, File)> {
    let mut last = None;
    for number in 1..PAGES_MAX {
        let path = directory.join(format!("hustings-sim-{number}.html"));
        match File::create_new(&path) {
            Ok(file) => return Ok((path, file)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => last = Some(error),
            Err(error) => return Err(error),
        }
    }
    Err(last.unwrap_or_else(|| io::ErrorKind::AlreadyExists.into()))
}

/// Serializes the events as a journal, the form in which the renderer reads them.
fn journal(events: &VecDeque<Event>, began: SystemTime) -> io::Result<Vec<u8>> {
    let began = began.duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
    let began = u64::try_from(began.as_nanos()).unwrap_or(u64::MAX);
    let (mut text, mut known) = (Vec::new(), BTreeSet::new());
    for event in events {
        let who = &event.who;

        // Each start of a member needs a `run` header, which ties its clock to the wall clock.
        if known.insert((who.node.clone(), who.incarnation)) {
            let run = Run {
                library: env!("CARGO_PKG_VERSION").to_owned(),
                protocol: who.version,
                cluster: who.cluster.clone(),
                cluster_hash: who.cluster_hash,
                group: who.group.clone(),
                node: who.node.clone(),
                disk: who.disk,
                incarnation: who.incarnation,
                wall_unix_ns: began,
                at: Time(0),
            };
            serde_json::to_writer(&mut text, &json!({"v": JOURNAL_VERSION, "run": run}))?;
            text.push(b'\n');
        }
        serde_json::to_writer(&mut text, &json!({"v": JOURNAL_VERSION, "event": event}))?;
        text.push(b'\n');
    }
    Ok(text)
}
