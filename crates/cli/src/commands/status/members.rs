//! The table of members in `hustings status`.

use hustings::NodeId;
use serde_json::{Value, json};

use crate::cluster::health::contact::{Contact, contact, member_view};
use crate::cluster::note::note;
use crate::cluster::summary::partial::state;
use crate::cluster::survey::{Group, own_disk};

const HEADER: [&str; 9] =
    ["member", "address", "role", "term", "ready", "disk", "traces", "work", "note"];

/// Returns the member table, with `HEADER` first.
pub(super) fn rows(group: &Group) -> Vec<Vec<String>> {
    let or_dash =
        |text: Option<&str>| text.filter(|text| !text.is_empty()).unwrap_or("-").to_owned();
    let mut rows = vec![HEADER.map(str::to_owned).to_vec()];
    for node in group.members() {
        let address = or_dash(group.address_of(node));
        let Some(status) = group.statuses.get(node) else {
            if group.partial.is_some() {
                rows.push([vec![node.to_string(), address], cells(group, node)].concat());
                continue;
            }
            let note_text = match group.unreachable.get(node) {
                Some((_, error)) => format!("does not answer: {error}"),
                None => "address unknown".to_owned(),
            };
            let unknown = std::iter::repeat_n("-".to_owned(), HEADER.len() - 3);
            rows.push(
                [node.to_string(), address].into_iter().chain(unknown).chain([note_text]).collect(),
            );
            continue;
        };

        let own = status.member(node);
        let voter = if own.is_none_or(|own| own.voter) { "" } else { " (non-voter)" };
        rows.push(vec![
            node.to_string(),
            address,
            format!("{}{voter}", status.role),
            status.term.to_string(),
            if status.ready { "yes" } else { "no" }.to_owned(),
            or_dash(own_disk(status)),
            match status.telemetry.as_ref().and_then(|telemetry| telemetry.exported) {
                Some(true) => "yes",
                Some(false) => "no",
                None => "unknown",
            }
            .to_owned(),
            or_dash(status.work.as_ref().map(|work| work.state.as_str())),
            or_dash(own.map(|own| note(own, Some(status))).as_deref()),
        ]);
    }
    rows
}

/// Returns the member's cells in the columns role, term, ready, disk, traces, work and note.
fn cells(group: &Group, node: &NodeId) -> Vec<String> {
    let is_in_contact = contact(group, node) == Contact::Recent;
    let member = member_view(group, node).filter(|_| is_in_contact).map(|(_, member)| member);
    let role = member.and_then(|member| member.role.as_deref()).unwrap_or("-");
    let voter = if member.is_none_or(|member| member.voter) { "" } else { " (non-voter)" };
    let disk = member.map_or("-", |member| &member.disk);
    let note_text = match member.map(|member| note(member, None)) {
        Some(note_text) if !note_text.is_empty() => format!("{note_text} ({})", state(group, node)),
        _ => format!("({})", state(group, node)),
    };
    [&format!("{role}{voter}"), "-", "-", disk, "-", "-", &note_text].map(str::to_owned).to_vec()
}

/// Returns the JSON line of an unreachable member, extended with the reporter's view of it.
pub(super) fn to_json(group: &Group, node: &NodeId) -> Value {
    let contact = match contact(group, node) {
        Contact::Recent => "heard",
        Contact::Lost => "lost",
        Contact::Unknown => "unknown",
    };
    json!({
        "address": group.address_of(node),
        "error": state(group, node),
        "member": node,
        "contact": contact,
        "seen_by": group.reporter().map(|reporter| &reporter.node),
    })
}
