//! The four tables of `hustings why`: voters, broken links, jobs and changes. They hold only what
//! the members recorded, and depend on no diagnosis.

mod changes;
mod jobs;
mod links;
mod voters;

use std::time::Duration;

use serde_json::Value;

use super::lines::Line;
use crate::tools::trace::explain::diagnosis::health::Health;
use crate::tools::trace::explain::timeline::history::History;
use crate::tools::trace::explain::timeline::moment::Moment;

/// The most rows of a table in the short report, which still has all voters.
const ROWS_MAX: usize = 6;

/// The tables, in the order in which they are printed.
#[derive(Debug, Clone, Default)]
pub(super) struct Facts(Vec<Table>);

#[derive(Debug, Clone)]
struct Table {
    /// Its field in the JSON report.
    key: &'static str,
    title: String,
    rows: Vec<Row>,
    /// The first row that the short report shows.
    first_shown: usize,
}

#[derive(Debug, Clone)]
struct Row {
    cells: Vec<String>,
    json: Value,
    remedy: Option<String>,
    /// The lines below the row.
    details: Vec<Line>,
    /// The short report omits it.
    is_routine: bool,
}

impl Facts {
    /// Voters and jobs are as at the end of the evidence. Links and changes also cover the
    /// incident, which lasts from `from` to `until`.
    pub(super) fn of(history: &History, state: &Health, from: Moment, until: Moment) -> Facts {
        let breaks = links::breaks(history);
        Facts(vec![
            voters::table(history, state, &breaks, from),
            links::table(history, &breaks, from, until),
            jobs::table(history, state),
            changes::table(history, from, until),
        ])
    }

    pub(super) fn lines(&self, in_full: bool) -> Vec<Line> {
        self.0.iter().flat_map(|table| table.lines(in_full)).collect()
    }

    pub(super) fn to_json(&self) -> Value {
        let rows = |table: &Table| Value::from_iter(table.rows.iter().map(|row| row.json.clone()));
        self.0.iter().map(|table| (table.key, rows(table))).collect()
    }
}

impl Table {
    fn new(key: &'static str, title: impl Into<String>, rows: Vec<Row>) -> Table {
        Table { key, title: title.into(), rows, first_shown: 0 }
    }

    fn lines(&self, in_full: bool) -> Vec<Line> {
        let shown = Vec::from_iter(self.rows.iter().filter(|row| in_full || !row.is_routine));
        if shown.is_empty() {
            return Vec::new();
        }

        let mut rows = &shown[..];
        let mut title = self.title.clone();
        if !in_full && rows.len() > ROWS_MAX && self.key != "voters" {
            let omitted = self.rows[..self.first_shown].iter().filter(|row| row.is_routine).count();
            let first = (self.first_shown - omitted).min(rows.len() - ROWS_MAX);
            title += &format!(" ({ROWS_MAX} of {}; `hustings explain` has all)", self.rows.len());
            rows = &rows[first..][..ROWS_MAX];
        }

        let width = |column: usize| {
            let cells = rows.iter().map(|row| row.cells[column].chars().count());
            cells.max().unwrap_or_default()
        };
        let widths = Vec::from_iter((0..rows[0].cells.len()).map(width));

        let mut lines = vec![Line::new(title)];
        for row in rows {
            let cells = row.cells.iter().zip(&widths);
            let padded = Vec::from_iter(cells.map(|(cell, width)| format!("  {cell:width$}")));
            lines.push(Line::new(padded.concat().trim_end()).with_remedy(row.remedy.clone()));
            lines.extend(row.details.iter().cloned());
        }
        lines
    }
}

impl Row {
    fn new(cells: Vec<String>, json: Value) -> Row {
        Row { cells, json, remedy: None, details: Vec::new(), is_routine: false }
    }
}

/// Formats a time, with its date if it is half a day or more before the end of the evidence.
fn when(history: &History, at: Moment) -> String {
    let is_recent = history.span().1.since(at) < Duration::from_secs(12 * 3600);
    if is_recent { at.clock() } else { at.to_string() }
}
