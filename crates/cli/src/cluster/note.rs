//! Words the note on a member, for the tables of `status` and `watch`.

use hustings::message::Willingness;
use hustings::observer::ConditionKind;
use hustings::status::{MemberStatus, Status};
use hustings::transport::Unready;

/// Returns the application's status text, amid the member's states in brackets. `own` is the member's
/// own status, if it has answered.
pub(crate) fn note(member: &MemberStatus, own: Option<&Status>) -> String {
    let mut parts = Vec::new();
    for (willingness, is_set) in [
        (Willingness::Drained, own.is_some_and(|own| own.drained && !own.witness)),
        (Willingness::Witness, own.is_some_and(|own| own.witness)),
        (Willingness::Unfit, false),
    ] {
        if is_set || member.willingness == Some(willingness.into()) {
            parts.push(bracketed(willingness.code()));
        }
    }

    parts.extend(member.says.clone());
    if let Some(fault) = &member.fault {
        parts.extend([bracketed(&fault.kind), fault.detail.clone()]);
    }
    if let Some(jobs) = &member.undeclared_jobs {
        parts.extend([bracketed(ConditionKind::JobUndeclared.code()), jobs.clone()]);
    }
    if member.long_quarantine {
        parts.push(bracketed(Unready::RestartQuarantine.code()));
    }
    parts.join(" ")
}

fn bracketed(code: &str) -> String {
    format!("[{code}]")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_note_has_the_states_around_the_unread_text() {
        for (says, expected) in [
            ("warming up", "[drained] warming up [job_undeclared] job a [restart_quarantine]"),
            ("[drained] up", "[drained] [drained] up [job_undeclared] job a [restart_quarantine]"),
        ] {
            let member = json!({
                "node": "e", "voter": true, "disk": "good", "willingness": "drained", "says": says,
                "undeclared_jobs": "job a", "long_quarantine": true,
            });

            assert_eq!(note(&serde_json::from_value(member).unwrap(), None), expected);
        }
    }
}
