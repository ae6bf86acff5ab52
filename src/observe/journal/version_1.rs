//! Upgrades journal lines of version 1, so that the event types need no aliases for old names.

use serde_json::{Map, Value, json};

pub(super) const VERSION: u64 = 1;

/// Renamed fields, at any depth: the old name and the new one.
const FIELDS: &[(&str, &str)] = &[
    ("founding", "cluster_hash"),
    ("life", "start_id"),
    ("worked", "processing_time"),
    ("contention", "willingness"),
    ("floor", "votes_above"),
];

/// Booleans that became enums: the old field, the new field, and the values for false and true.
const FLAGS: &[(&str, &str, &str, &str)] = &[
    ("pre_vote", "ballot", "vote", "pre_vote"),
    ("won", "outcome", "not_won", "won"),
    ("late", "counted", "yes", "no"),
];

/// Renamed values: the field, the old value and the new one.
const CODES: &[(&str, &str, &str)] = &[
    ("event", "founded", "bootstrapped"),
    ("event", "named", "disk_admitted"),
    ("event", "contention_changed", "willingness_changed"),
    ("event", "office_idled", "leader_idled"),
    ("cause", "founding", "bootstrap"),
    ("cause", "naming", "disk_admission"),
    ("cause", "afresh", "storage_restart"),
    ("alarm", "naming_impossible", "disk_admission_impossible"),
    ("alarm", "other_founding", "other_bootstrap"),
    ("willingness", "contends", "willing"),
];

/// Upgrades a line. Missing durations become zero, and missing causes the likeliest one.
pub(super) fn upgrade(line: &mut Value) {
    rename(line);
    if let Some(kind) = line.pointer_mut("/event/kind").and_then(Value::as_object_mut) {
        add_missing_fields(kind);
    }
}

fn rename(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(rename),
        Value::Object(fields) => {
            for (name, mut value) in std::mem::take(fields) {
                rename(&mut value);
                let flag = FLAGS.iter().find(|(old, ..)| *old == name);
                if let (Some((_, new, no, yes)), Value::Bool(flag)) = (flag, &value) {
                    fields.insert((*new).to_owned(), json!(if *flag { yes } else { no }));
                    continue;
                }
                let renamed = FIELDS.iter().find(|(old, _)| *old == name);
                let name = renamed.map_or(name, |(_, new)| (*new).to_owned());
                let code = CODES.iter().find(|(field, old, _)| *field == name && value == *old);
                fields.insert(name, code.map_or(value, |(.., new)| json!(new)));
            }
        }
        _ => {}
    }
}

fn add_missing_fields(kind: &mut Map<String, Value>) {
    let zero = || json!({ "secs": 0, "nanos": 0 });
    let missing = match kind.get("event").and_then(Value::as_str) {
        Some("election_ended") => vec![("took", zero()), ("trigger", json!("election_timeout"))],
        Some("persist_ended" | "persist_failed") => vec![("took", zero())],
        Some("request_answered") => vec![("processing_time", zero())],
        Some("guard_revoked") => vec![("cause", json!("resigning"))],
        Some("stopped") => vec![("cause", json!("shutdown"))],
        _ => Vec::new(),
    };
    for (field, value) in missing {
        kind.entry(field).or_insert(value);
    }
}
