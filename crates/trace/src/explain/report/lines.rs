//! The lines of a report. Each states a fact or a cause, and may have a remedy.

use std::collections::HashSet;

use crate::advice::{Advice, Target};

const AFTER_LABEL: &str = ": ";

/// The report of `hustings why`, which has each list in its short form, or that of `explain`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Short,
    Full,
}

#[derive(Debug, Clone)]
pub(crate) struct Line {
    pub(crate) text: String,
    pub(crate) remedy: Option<Advice>,
    /// The length of the label with which the text begins, or 0.
    label_len: usize,
    /// Whether it counts lost runs, so that its remedy repeats them.
    pub(super) is_of_losses: bool,
}

impl Line {
    pub(super) fn new(text: impl Into<String>) -> Line {
        Line { text: text.into(), remedy: None, label_len: 0, is_of_losses: false }
    }

    /// `LABEL: TEXT`
    pub(super) fn labelled(label: &str, text: &str) -> Line {
        Line { label_len: label.len(), ..Line::new(format!("{label}{AFTER_LABEL}{text}")) }
    }

    /// Returns the label, which may be empty, and the rest of the text.
    pub(crate) fn parts(&self) -> (&str, &str) {
        match self.label_len {
            0 => ("", &self.text),
            len => (&self.text[..len], &self.text[len + AFTER_LABEL.len()..]),
        }
    }

    pub(super) fn of_losses(text: String, remedy: Option<Advice>) -> Line {
        Line { remedy, is_of_losses: true, ..Line::new(text) }
    }

    pub(super) fn with_remedy(self, remedy: impl Into<Option<Advice>>) -> Line {
        Line { remedy: remedy.into(), ..self }
    }
}

/// Leaves each remedy only on the first line that has it. A cause and its condition share a
/// remedy, and may name different members before it.
pub(super) fn remove_repeated_remedies<'l>(lines: impl Iterator<Item = &'l mut Line>) {
    let mut seen = HashSet::new();
    for line in lines {
        line.remedy.take_if(|remedy| !seen.insert(remedy.anywhere()));
    }
}

/// Prints each remedy below its line, and indented further.
pub(super) fn as_text(lines: &[Line], target: &Target) -> String {
    let mut rows = Vec::new();
    for Line { text, remedy, .. } in lines {
        let mut indent = 0;
        if !text.is_empty() {
            indent = text.len() - text.trim_start_matches(' ').len() + 2;
            rows.push(text.clone());
        }
        if let Some(remedy) = remedy {
            rows.push(format!("{:indent$}Do: {}", "", remedy.text(target)));
        }
    }
    rows.join("\n")
}

/// Joins remedies into one paragraph.
pub(super) fn as_sentences(remedies: &[Advice], target: &Target) -> String {
    let Some((first, rest)) = remedies.split_first() else { return "nothing.".to_owned() };
    rest.iter().fold(first.text(target), |text, it| format!("{text} {}", it.sentence(target)))
}
