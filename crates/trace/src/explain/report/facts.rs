//! The tables of `hustings why`: voters, broken links, jobs, changes and kills. They hold only what
//! the members recorded, and depend on no diagnosis.

mod changes;
mod jobs;
mod kills;
mod links;
mod voters;

use serde_json::Value;

pub(super) use self::changes::Changes;
use super::lines::{Form, Line};
use crate::advice::Advice;
use crate::explain::diagnosis::health::Health;
use crate::explain::timeline::history::History;
use crate::moment::Moment;

#[derive(Debug, Clone, Default)]
pub(super) struct Facts {
    pub(super) voters: Table,
    pub(super) links: Table,
    pub(super) jobs: Table,
    pub(super) changes: Table,
    pub(super) kills: Table,
    /// The short form of the lost runs, which the full table of jobs has below each job.
    pub(super) lost: Option<Line>,
    /// The continuous jobs that have no row, because no record names them.
    unnamed_jobs: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Table {
    title: String,
    rows: Vec<Row>,
    /// The short form, with its own title.
    summary: Vec<Line>,
    /// Whether it shows a problem that holds at the end of the evidence.
    pub(super) is_present: bool,
    /// The remedy for a recent event in it.
    pub(super) remedy: Option<Advice>,
}

#[derive(Debug, Clone)]
struct Row {
    cells: Vec<String>,
    json: Value,
    remedy: Option<Advice>,
    /// The lines below the row.
    details: Vec<Line>,
}

impl Facts {
    /// Voters and jobs are as at the end of the evidence. Links and changes cover the time from the
    /// incident's beginning `from` to `until`. The short form has the changes near `focus`.
    pub(super) fn of(
        history: &History,
        state: &Health,
        changes: &Changes,
        (from, until): (Moment, Moment),
        focus: (Moment, Moment),
    ) -> Facts {
        let breaks = links::breaks(history);
        let (jobs, lost, unnamed_jobs) = jobs::table(history, state, from);
        Facts {
            voters: voters::table(history, state, &breaks, from),
            links: links::table(history, &breaks, from, until),
            changes: changes.table(history, from, focus),
            kills: kills::table(history, from, until),
            jobs,
            lost,
            unnamed_jobs,
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let Facts { voters, links, jobs, changes, kills, .. } = self;
        let tables = [
            ("voters", voters),
            ("links", links),
            ("jobs", jobs),
            ("changes", changes),
            ("kills", kills),
        ];
        let rows = |table: &Table| Value::from_iter(table.rows.iter().map(|row| row.json.clone()));
        let known = tables.into_iter().filter(|(_, table)| !table.title.is_empty());
        let unnamed = (!jobs.title.is_empty()).then(|| ("unnamed_jobs", self.unnamed_jobs.into()));
        known.map(|(key, table)| (key, rows(table))).chain(unnamed).collect()
    }
}

impl Table {
    fn new(title: impl Into<String>, rows: Vec<Row>, summary: Vec<Line>) -> Table {
        Table { title: title.into(), rows, summary, ..Table::default() }
    }

    pub(super) fn lines(&self, form: Form) -> Vec<Line> {
        let Some(first) = self.rows.first() else { return Vec::new() };
        if form == Form::Short {
            return self.summary.clone();
        }

        let width = |at: usize| self.rows.iter().map(|row| row.cells[at].chars().count()).max();
        let widths = Vec::from_iter((0..first.cells.len()).filter_map(width));
        let mut lines = vec![Line::new(&self.title)];
        for row in &self.rows {
            let cells = row.cells.iter().zip(&widths);
            let padded = Vec::from_iter(cells.map(|(cell, width)| format!("  {cell:width$}")));
            lines.push(Line::new(padded.concat().trim_end()).with_remedy(row.remedy.clone()));
            lines.extend_from_slice(&row.details);
        }
        lines
    }
}

impl Row {
    fn new(cells: Vec<String>, json: Value) -> Row {
        Row { cells, json, remedy: None, details: Vec::new() }
    }
}

/// Formats a time for the report of `history`.
fn when(history: &History, at: Moment) -> String {
    at.shown(history.span().1)
}
