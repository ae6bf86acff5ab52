//! Reads what version 1 wrote: its words are replaced by those of today, so that the events
//! themselves know one name each.

use serde_json::{Map, Value, json};

/// The version of which lines are brought up to date.
pub(super) const VERSION: u64 = 1;

/// Fields that have another name now, wherever they stand.
const FIELDS: &[(&str, &str)] = &[
    ("founding", "cluster_hash"),
    ("life", "start_id"),
    ("worked", "processing_time"),
    ("contention", "willingness"),
    ("floor", "votes_above"),
];

/// Yes or no, where there is a name for each now: the field, its new name, no, yes.
const FLAGS: &[(&str, &str, &str, &str)] = &[
    ("pre_vote", "ballot", "vote", "pre_vote"),
    ("won", "outcome", "not_won", "won"),
    ("late", "counted", "yes", "no"),
];

/// Values that have another name now, with their field.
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

/// Brings a line up to date. What version 1 did not say reads as zero, or as the likeliest cause.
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

/// Adds the fields that version 1 did not have.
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
