//! Caveats about the evidence for an incident: missing records and corrected clocks.

use std::time::Duration;

use crate::explain::report::words::list;
use crate::explain::timeline::{History, Moment, Outage, spoken};

/// The correction of a clock gets a note only if it is larger than this.
const NEGLIGIBLE_OFFSET: Duration = Duration::from_millis(50);

impl History {
    /// Returns the caveats about the evidence for an incident that began at `at`.
    pub(super) fn notes(&self, at: Moment, outage: Option<Outage>) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(outage) = outage
            && !outage.unobserved.is_zero()
        {
            notes.extend(self.notes_on_late_records(at));
            notes.push(self.unobserved_note(at, outage.unobserved));
        }
        notes.extend(self.silence_note());
        notes.extend(self.clock_note(at));
        notes.extend(self.left_out_note());
        notes
    }

    /// Names the voters without any records.
    pub(in crate::explain::report) fn silence_note(&self) -> Option<String> {
        let silent = self.silent();
        if silent.is_empty() {
            return None;
        }
        let silent = list(&silent);
        Some(format!("there are no records from {silent}: they could change the diagnosis"))
    }

    /// Returns a note for each member whose records begin after `at`, and not with a start.
    fn notes_on_late_records(&self, at: Moment) -> Vec<String> {
        let mut notes = Vec::new();
        for node in self.members.nodes() {
            if let Some(oldest) = self.members.processes(node).first()
                && !oldest.has_start
                && oldest.first > at
            {
                let begin = oldest.first.shown(self.span().1);
                notes.push(format!(
                    "the records of {node} begin at {begin}: older ones were rotated away or not \
                     read"
                ));
            }
        }
        notes
    }

    fn unobserved_note(&self, at: Moment, unobserved: Duration) -> String {
        let silence = match self.members.voters(at).len() {
            1 => "the member recorded nothing",
            _ => "too few members recorded anything",
        };

        let mut note = format!("{} unobserved: {silence} in that time", spoken(unobserved));
        if let Some(interval) = self.members.interval() {
            let interval = spoken(interval);
            note += &format!(", though a running member records a sign of life every {interval}");
        }
        note
    }

    fn clock_note(&self, at: Moment) -> Option<String> {
        let offsets = self.offsets(at);
        let (node, offset) = offsets.largest()?;
        let off = Duration::from_nanos(offset.ahead.unsigned_abs());
        if off <= NEGLIGIBLE_OFFSET {
            return None;
        }

        let off = spoken(off);
        let side = if offset.ahead > 0 { "ahead" } else { "behind" };
        Some(format!("the clock of {node} is {off} {side}: its times are corrected in this report"))
    }
}
