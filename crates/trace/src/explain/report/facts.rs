//! The tables of `hustings why`: voters, broken links, jobs, changes and kills. They hold only what
//! the members recorded, and depend on no diagnosis.

mod breaks;
mod changes;
mod exits;
mod jobs;
mod kills;
mod links;
mod voters;

use serde_json::{Map, Value};

pub(super) use self::changes::Changes;
use self::jobs::Jobs;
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

/// Words on a member. A short form groups the members by `words`, and omits the times.
#[derive(Default)]
struct Remark {
    words: String,
    /// The earliest and the latest time of an event whose exact time is unknown.
    between: Option<(Moment, Moment)>,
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
        let breaks = breaks::find(history);
        let jobs = Jobs::of(history, state, from);
        Facts {
            voters: voters::table(history, state, &breaks, from),
            links: links::table(history, &breaks, from, until),
            changes: changes.table(history, from, focus),
            kills: kills::table(history, from, until),
            jobs: jobs.table(),
            lost: jobs.summarize_losses(),
            unnamed_jobs: jobs.unnamed,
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

        let mut json = Map::new();
        for (key, table) in tables.into_iter().filter(|(_, table)| table.is_known()) {
            json.insert(key.to_owned(), table.rows.iter().map(|row| row.json.clone()).collect());
        }
        if jobs.is_known() {
            json.insert("unnamed_jobs".to_owned(), self.unnamed_jobs.into());
        }
        json.into()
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

        let widths = Vec::from_iter((0..first.cells.len()).map(|column| self.width(column)));
        let mut lines = vec![Line::new(&self.title)];
        for row in &self.rows {
            let cells = row.cells.iter().zip(&widths);
            let padded = Vec::from_iter(cells.map(|(cell, width)| format!("  {cell:width$}")));
            lines.push(Line::new(padded.concat().trim_end()).with_remedy(row.remedy.clone()));
            lines.extend_from_slice(&row.details);
        }
        lines
    }

    fn width(&self, column: usize) -> usize {
        self.rows.iter().map(|row| row.cells[column].chars().count()).max().unwrap_or_default()
    }

    /// False for the default table, which the JSON omits.
    fn is_known(&self) -> bool {
        !self.title.is_empty()
    }
}

impl Row {
    fn new(cells: Vec<String>, json: Value) -> Row {
        Row { cells, json, remedy: None, details: Vec::new() }
    }
}

impl Remark {
    fn new(words: impl Into<String>) -> Remark {
        Remark { words: words.into(), between: None }
    }

    fn with_times(&self, history: &History) -> String {
        let Some((from, until)) = self.between else { return self.words.clone() };
        format!("{}, between {} and {}", self.words, when(history, from), when(history, until))
    }
}

/// Formats a time for the report of `history`.
fn when(history: &History, at: Moment) -> String {
    at.shown(history.span().1)
}

/// As [`when`], without the milliseconds.
fn when_to_the_second(history: &History, at: Moment) -> String {
    let seconds = at.since(Moment::default()).as_secs();
    let clock = format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);

    let date = at.date();
    if date == history.span().1.date() { clock } else { format!("{date} {clock}") }
}
