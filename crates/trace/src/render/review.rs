//! Extracts what a chart shows of a review. A whole review holds every lost run of the history, so
//! a chart keeps none.

use serde_json::{Value, json};

use crate::explain::{Form, Review};
use crate::printable;

/// The diagnosis of one downtime.
#[derive(Debug)]
pub(super) struct Reviewed {
    pub(super) headline: Option<String>,
    /// Whether it found only starts and planned changes.
    pub(super) is_routine: bool,
    pub(super) lines: Option<Value>,
}

impl Reviewed {
    pub(super) fn of(review: &Review, duration: &str) -> Reviewed {
        Reviewed {
            headline: review.explanation.as_ref().map(|it| it.cause.headline()),
            is_routine: review.is_routine(),
            lines: review_lines(review, duration),
        }
    }
}

/// Returns a review as `[label, text]` lines; `None` if it has no explanation.
pub(super) fn review_lines(review: &Review, duration: &str) -> Option<Value> {
    let explanation = review.explanation.as_ref()?;

    let mut lines = Vec::new();
    for line in &review.cause_lines(Form::Full) {
        let (label, text) = line.parts();
        if !text.is_empty() {
            lines.push(labelled(label, text));
        }
        if let Some(remedy) = &line.remedy {
            lines.push(labelled("Do", &remedy.to_string()));
        }
    }

    lines.push(labelled("Duration", duration));
    lines.extend(explanation.notes.iter().map(|note| labelled("Note", note)));
    Some(lines.into())
}

fn labelled(label: &str, text: &str) -> Value {
    json!([label, printable(text)])
}
