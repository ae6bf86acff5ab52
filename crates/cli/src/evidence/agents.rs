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

pub(crate) const SAMPLING_NOTE: &str = "Calls may be missing: the traces are sampled. For exact totals, keep every trace with a model call.";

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
    notes.left_out_note().into_iter().fold(error, |error, note| format!("{error}. But {note}"))
}

/// Formats an error with what was wanted, what the input has, and the supported conventions.
pub(crate) fn not_found(wanted: &str, acts: &[Act], notes: &Notes) -> String {
    let agents = acts.iter().filter(|act| matches!(act.kind, Kind::Worked | Kind::Asked)).count();
    let found = [(agents, "agent span"), (acts.len() - agents, "task span")];
    let found = found.map(|(count, what)| pluralize(count as u64, what)).join(" and ");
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

    /// Returns a row of the `costs` table.
    pub(crate) fn cells(&self, name: &str) -> Vec<String> {
        let CallTotals { cost, without_usage, .. } = self;
        let lacks_calls = self.lacks_calls();
        let bound = if lacks_calls { "at least " } else { "" };

        // Index 0 has the input tokens, and index 1 the output tokens.
        let tokens = |at: usize| match (cost.tokens, without_usage) {
            // No tokens, as for a tool. If calls are missing, only a successful call proves that.
            ([0, 0], 0) if cost.calls > cost.failed || !lacks_calls => "-".to_owned(),
            (tokens, _) if lacks_calls => format!("{bound}{}", tokens[at]),
            (tokens, 0) => tokens[at].to_string(),
            (tokens, _) if tokens[at] == 0 => "unknown".to_owned(),
            (tokens, _) => format!("{} + unknown", tokens[at]),
        };

        let bound = if lacks_calls || *without_usage > 0 { "at least " } else { "" };
        let money =
            cost.money.iter().map(|(currency, amount)| format!("{bound}{amount:.6} {currency}"));
        vec![
            name.to_owned(),
            cost.calls.to_string(),
            cost.failed.to_string(),
            tokens(0),
            tokens(1),
            format!("{:.2} s", cost.took.as_secs_f64()),
            money.collect::<Vec<_>>().join(" "),
        ]
    }
}
