//! Serializes a member report for the journal. It becomes a `run` line, with extra fields that
//! `src/observe/reports.rs` declares.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use serde_json::Value as Json;

use super::JOURNAL_VERSION;
use super::files::{Shares, len_of};
use super::run::RunWithStartId;
use crate::host::clock::Anchor;
use crate::observe::reports::{ALIVE_INTERVAL, Field, Form, MemberReport, Report, Value, Values};
use crate::raft::event::Role;
use crate::raft::types::millis;

/// An identical failed start is recorded at most this often, or a restart loop would fill the file.
const REPEAT_AFTER: Duration = Duration::from_mins(1);
/// An upper bound on the length of a failed start's line, in bytes.
const TAIL_LEN: u64 = 8 * 1024;

/// The line of any report but an attempt of a job, which goes into a `SummaryLine`.
pub(super) struct ReportLine<'a>(pub(super) &'a MemberReport, pub(super) Anchor);

/// The declared fields of a report, as a JSON object.
#[derive(Debug)]
pub(super) struct Fields(pub(super) Values);

impl Serialize for ReportLine<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let MemberReport { at, who, term, role, leader, voted_for, content, .. } = self.0;
        let mut line = serializer.serialize_map(None)?;
        line.serialize_entry("v", &JOURNAL_VERSION)?;
        line.serialize_entry("run", &RunWithStartId::new(who, *at, self.1))?;

        // The tag names the kind of report. A sign of life puts the role there: `"alive":"leader"`.
        let declaration = content.declaration();
        let is_alive = matches!(content, Report::Alive(_));
        if let Some(value) = declaration.tag_value.or(is_alive.then_some(role.code())) {
            line.serialize_entry(declaration.tag, value)?;
        }

        let (array_items, fields): (Values, Values) = Fields::of(self.0)
            .0
            .into_iter()
            .partition(|(field, _)| matches!(field.form, Form::Item(_)));
        if fields.iter().any(|(field, _)| field.form == Form::Nested) {
            line.serialize_entry(declaration.tag, &Fields(fields))?;
        } else {
            fields
                .iter()
                .filter_map(entry)
                .try_for_each(|(key, value)| line.serialize_entry(key, &value))?;
        }
        if !is_alive {
            line.serialize_entry("role", role.code())?;
        }
        if let Some((field, _)) = array_items.iter().find(|(_, value)| value.is_some()) {
            let array = array_items.iter().filter_map(entry).map(|(_, value)| value);
            line.serialize_entry(field.key, &Json::from_iter(array))?;
        }

        // A leader does not name itself, and a vote for the leader is omitted.
        line.serialize_entry(declaration.term_key, term)?;
        if leader.is_some() && *role != Role::Leader {
            line.serialize_entry("leader", leader)?;
        }
        if voted_for != leader {
            line.serialize_entry("vote", voted_for)?;
        }
        line.end()
    }
}

impl Fields {
    /// Omits the values that a reader assumes, because reports are all that an idle member writes.
    /// Spans record every value.
    pub(super) fn of(report: &MemberReport) -> Fields {
        let mut content = report.content.clone();
        match &mut content {
            Report::Alive(sign) => {
                // A leader is exclusive and working by default, and no other member is.
                let follows = report.role != Role::Leader;
                sign.is_exclusive.take_if(|is_exclusive| follows || *is_exclusive);
                sign.is_working.take_if(|is_working| follows || *is_working);
                sign.interval.take_if(|interval| *interval == ALIVE_INTERVAL);

                // The line names the leader anyway, so its entry goes if it says only `ok`.
                let first = sign.peers.first().and_then(|word| word.strip_suffix("=ok"));
                if report.leader.as_ref().is_some_and(|leader| first == Some(leader.as_str())) {
                    sign.peers.remove(0);
                }
            }
            Report::JobAttempt(attempt) => {
                attempt.reason.take_if(|reason| *reason == attempt.outcome);
            }
            _ => {}
        }
        Fields(content.values())
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().filter_map(entry))
    }
}

/// Returns a field's key and value; `None` if the line omits it.
fn entry((field, value): &(&Field, Option<Value>)) -> Option<(&'static str, Json)> {
    let json = match (value, field.form) {
        (None, Form::OrNull | Form::Nested | Form::Item(_)) => Json::Null,
        (None, _) | (Some(Value::Flag(false)), Form::Sparse) => return None,
        (Some(Value::Text(text)), Form::Sparse) if text.is_empty() => return None,
        (Some(Value::Text(text)), _) => text.as_str().into(),
        (Some(Value::Flag(flag)), _) => (*flag).into(),
        (Some(Value::Count(count)), _) => (*count).into(),
        (Some(Value::Signed(number)), _) => (*number).into(),
        (Some(Value::Duration(time)), Form::Seconds) => time.as_secs().into(),
        (Some(Value::Duration(time)), _) => millis(*time).into(),
    };
    (!field.key.is_empty()).then_some((field.key, json))
}

/// Returns the length in bytes of the report's journal line.
pub(crate) fn line_len(report: &MemberReport) -> usize {
    // Any realistic wall time has the same number of digits.
    let wall = SystemTime::UNIX_EPOCH + Duration::from_secs(2_000_000_000);
    let line = ReportLine(report, Anchor { wall, at: report.at });
    serde_json::to_vec(&line).map_or(0, |line| line.len() + 1)
}

/// Whether the journal `file` has room for a failed start, and has not just recorded its `error`.
pub(crate) fn takes_failed_start(file: &Path, bytes_max: u64, error: &str) -> bool {
    if len_of(file).unwrap_or(0) + TAIL_LEN > Shares::of(bytes_max).plain {
        return false;
    }

    let tail = recent_tail(file).unwrap_or_default();
    let quoted = Json::from(error).to_string();
    String::from_utf8_lossy(&tail).lines().last().is_none_or(|line| !line.contains(&quoted))
}

fn recent_tail(path: &Path) -> io::Result<Vec<u8>> {
    let metadata = fs::metadata(path)?;
    let mut tail = Vec::new();
    if metadata.is_file() && metadata.modified()?.elapsed().is_ok_and(|age| age < REPEAT_AFTER) {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(metadata.len().saturating_sub(TAIL_LEN)))?;
        file.read_to_end(&mut tail)?;
    }
    Ok(tail)
}
