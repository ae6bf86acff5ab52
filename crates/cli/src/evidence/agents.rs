//! What the reports on the traces of LLM agents share. An `Act` is one operation of an agent, such
//! as a model or tool call.
//!
//! Killed or cancelled work may have made calls that no span records, so the totals that it affects
//! are lower bounds.

pub(crate) mod json;

use std::io::{self, Write};

use hustings_trace::agents::{self, Act, Kind, requests};
use hustings_trace::internal::agents::{Cost, Costs, Notes};

use super::input::{CONVENTIONS, warn};

pub(crate) const LOSS_NOTE: &str =
    "Calls may be missing: some work was killed or cancelled, or has not ended yet.";

pub(crate) const SAMPLING_NOTE: &str = "Calls may be missing: the traces are sampled. \
    For exact totals, keep every trace with a model call.";

/// Groups `acts` into requests. One that is still waiting counts as waiting until the input ends.
pub(crate) fn requests_until_end(acts: &[Act], notes: &Notes) -> Vec<agents::Request> {
    let mut found = requests(acts);
    for request in &mut found {
        request.wait_until(notes.until);
    }
    found
}

pub(crate) fn is_sampled(acts: &[Act], notes: &Notes) -> bool {
    !notes.sampled.is_empty() || acts.iter().any(Act::is_sampled)
}

/// Says what was left out at a limit: at the end of a text report, or else as a warning.
pub(crate) fn note_limit(
    note: Option<String>,
    is_text: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let Some(note) = note else { return Ok(()) };
    if is_text {
        return writeln!(out, "Note: {note}.");
    }
    warn(&note);
    Ok(())
}

/// Adds to an error that what it misses may be among the spans that were left out.
pub(crate) fn with_left_out(error: String, notes: &Notes) -> String {
    match notes.left_out_note() {
        Some(note) => format!("{error}. But {note}"),
        None => error,
    }
}

/// Formats an error with what was wanted, what the input has, and the supported conventions.
pub(crate) fn not_found(wanted: &str, acts: &[Act], notes: &Notes) -> String {
    let agents = acts.iter().filter(|act| matches!(act.kind, Kind::Worked | Kind::Asked)).count();
    let agent_spans = pluralize(agents as u64, "agent span");
    let task_spans = pluralize((acts.len() - agents) as u64, "task span");
    let found = format!("{agent_spans} and {task_spans}");
    with_left_out(format!("no {wanted} found: the input has {found}; {CONVENTIONS}"), notes)
}

pub(crate) fn pluralize(count: u64, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

#[derive(Debug, Default)]
pub(crate) struct CallTotals {
    pub(crate) cost: Cost,
    /// The number of model calls whose token usage is unknown.
    pub(crate) without_usage: u64,
    /// Whether lost work may have made more calls.
    pub(crate) has_loss: bool,
    /// Whether a sampler may have dropped calls.
    pub(crate) is_sampled: bool,
    /// Whether the oldest calls were left out at the limit.
    pub(crate) is_truncated: bool,
}

impl CallTotals {
    pub(crate) fn of(acts: &[Act]) -> CallTotals {
        let mut sum = CallTotals::default();
        Costs::of(acts).rows.iter().for_each(|row| sum.cost.merge(&row.cost));
        sum.without_usage = acts.iter().filter(|act| act.lacks_usage()).count() as u64;
        sum.has_loss = acts.iter().any(Act::shows_loss);
        sum.is_sampled = acts.iter().any(Act::is_sampled);
        sum
    }

    fn lacks_calls(&self) -> bool {
        self.has_loss || self.is_sampled || self.is_truncated
    }

    fn is_lower_bound(&self) -> bool {
        self.lacks_calls() || self.without_usage > 0
    }

    /// Returns a row of the `costs` table.
    pub(crate) fn cells(&self, name: &str) -> Vec<String> {
        let cost = &self.cost;
        let [input_tokens, output_tokens] = cost.tokens;
        vec![
            name.to_owned(),
            cost.calls.to_string(),
            cost.failed.to_string(),
            self.tokens_cell(input_tokens),
            self.tokens_cell(output_tokens),
            format!("{:.2} s", cost.took.as_secs_f64()),
            self.money_cell(),
        ]
    }

    fn tokens_cell(&self, tokens: u64) -> String {
        if self.uses_no_tokens() {
            "-".to_owned()
        } else if self.lacks_calls() {
            format!("at least {tokens}")
        } else if self.without_usage == 0 {
            tokens.to_string()
        } else if tokens == 0 {
            "unknown".to_owned()
        } else {
            format!("{tokens} + unknown")
        }
    }

    /// Whether the calls use no tokens, as a tool's. If calls are missing, only a successful call
    /// proves that.
    fn uses_no_tokens(&self) -> bool {
        let has_success = self.cost.calls > self.cost.failed;
        self.cost.tokens == [0, 0]
            && self.without_usage == 0
            && (has_success || !self.lacks_calls())
    }

    fn money_cell(&self) -> String {
        let bound = if self.is_lower_bound() { "at least " } else { "" };
        let money = self.cost.money.iter();
        let amounts = money.map(|(currency, amount)| format!("{bound}{amount:.6} {currency}"));
        amounts.collect::<Vec<_>>().join(" ")
    }
}
