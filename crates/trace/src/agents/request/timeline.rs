//! Prints the timeline of a request, with one line for each act.

use std::collections::HashMap;
use std::fmt;

use super::Request;
use crate::agents::notes::{Note, NoteKind};
use crate::agents::usage::Usage;
use crate::agents::{Act, Cost, Kind, UNKNOWN, error_types, name_or_unknown};
use crate::moment::{Moment, spoken};
use crate::{Name, printable};

struct Line {
    at: u64,
    text: String,
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &[])
    }
}

impl Request {
    pub(in crate::agents) fn write(
        &self,
        f: &mut fmt::Formatter<'_>,
        notes: &[Note],
    ) -> fmt::Result {
        self.write_heading(f)?;
        for Line { at, text } in self.lines(notes) {
            let offset_ms = Moment(at).since(self.from).as_secs_f64() * 1000.0;
            writeln!(f, "{offset_ms:>9.1} ms  {text}")?;
        }
        for step in self.repeated_steps() {
            writeln!(f, "{step}")?;
        }
        self.write_leader(f)?;
        f.write_str(&self.summary())
    }

    fn write_heading(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let task = self.task.as_ref().map_or("a request".to_owned(), Name::to_string);
        write!(f, "{task}, {}: {}", self.from, spoken(self.lasted))?;

        if let Some(error) = self.error() {
            write!(f, ", FAILED: {error}")?;
        }
        if self.task.is_some() && !self.is_announced() {
            f.write_str(" or more, as its announcement is not in the input")?;
        }
        if self.task.is_some() && !self.is_reported() {
            f.write_str(", with no recorded end")?;
        }
        if self.is_waiting() {
            f.write_str(", still waiting")?;
        }

        match self.resumed {
            0 => writeln!(f),
            1 => writeln!(f, ", resumed by another leader"),
            times => writeln!(f, ", resumed by {times} other leaders"),
        }
    }

    /// Returns the lines of the acts and of `notes`, in time order.
    fn lines(&self, notes: &[Note]) -> Vec<Line> {
        // A compensation is appended to its act's line. Other notes get their own lines.
        let (compensations, events): (Vec<_>, Vec<_>) =
            notes.iter().partition(|note| note.kind == NoteKind::Compensation);
        let compensations: HashMap<_, _> =
            compensations.into_iter().map(|note| (note.span_key(), note)).collect();

        let mut lines = Vec::new();
        for act in &self.acts {
            let indent = if act.is_model_or_tool() { "  " } else { "" };
            let mut text = format!("{indent}{}", act.sentence());
            if let Some(compensation) = compensations.get(&act.key()) {
                text += &format!(", {}", compensation.sentence());
            }
            lines.push(Line { at: act.start, text });
        }
        for note in events {
            lines.push(Line { at: note.at, text: format!("  {}", note.sentence()) });
        }

        lines.sort_by_key(|line| line.at);
        lines
    }

    /// Names the leader of work outside tasks. A task's own lines name its leaders.
    fn write_leader(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let with_term = self.acts.iter().find_map(|act| Some((act, act.term()?)));
        let (None, Some((act, term))) = (&self.task, with_term) else { return Ok(()) };

        let leader = printable(act.leader().map_or(UNKNOWN, |leader| leader));
        let job = act.job().map(|job| format!(", job {}", printable(job))).unwrap_or_default();
        writeln!(f, "Leader: {leader} (elected in T{}){job}", printable(term))
    }
}

impl Act {
    /// Returns a line such as `planner-0 assigns research to writer (elected in T4)`.
    pub(crate) fn sentence(&self) -> String {
        let mut text = self.action();

        let may_be_billed = self.kind == Kind::Model && self.is_cut_short();
        let is_lower_bound = self.lacks_usage() || may_be_billed;
        text += &Usage { cost: Cost::of([self]), is_lower_bound }.suffix(", ");

        if let Some(error) = &self.error {
            text += &match self.error_message().map(printable) {
                Some(message) if error == error_types::UNSPECIFIED => {
                    format!(", FAILED: {message}")
                }
                Some(message) => format!(", FAILED: {error} ({message})"),
                None => format!(", FAILED: {error}"),
            };
        }

        let is_by_leader = matches!(self.kind, Kind::Awarded | Kind::Resumed | Kind::Reported);
        if is_by_leader && let Some(term) = self.term() {
            text += &format!(" (elected in T{})", printable(term));
        }
        text
    }

    /// Says who did what.
    fn action(&self) -> String {
        let by = name_or_unknown(self.by.as_ref());
        let about = name_or_unknown(self.about.as_ref());
        let took = spoken(self.took());
        let detail = self.detail.as_ref().map_or("a step".to_owned(), Name::to_string);

        match self.kind {
            Kind::Announced => "the task is announced".to_owned(),
            Kind::Awarded if self.by.is_some() && self.by == self.about => {
                format!("{by} begins {detail}")
            }
            Kind::Awarded => format!("{by} assigns {detail} to {about}"),
            Kind::Waited if self.by.is_some() => format!("{by} waits {took} for {about}"),
            Kind::Waited => format!("stalled for {took}: no {about}"),
            Kind::Resumed if self.detail.is_none() => {
                format!("{by} takes over, after an unknown time without a leader")
            }
            Kind::Resumed => format!("{by} takes over from {detail}"),
            Kind::Reported => format!("{by} reports: {about}"),
            Kind::Worked if self.step().is_some() => format!("{about} runs {detail} for {took}"),
            Kind::Asked if self.step().is_some() => format!("{about} takes {took} for {detail}"),
            Kind::Worked if self.is_workflow() => format!("the workflow {about} takes {took}"),
            Kind::Worked => format!("{about} works for {took}"),
            Kind::Asked => format!("the call to {about} takes {took}"),
            Kind::Model => format!("{by} calls the model {about}: {took}"),
            Kind::Tool if self.is_retrieval => format!("{by} calls {about}: {took}"),
            Kind::Tool => format!("{by} calls the tool {about}: {took}"),
        }
    }
}
