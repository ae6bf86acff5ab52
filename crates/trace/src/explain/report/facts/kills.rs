//! The table of the processes that `hustings run` has killed, because their work did not end.

use serde_json::json;

use super::{Line, Row, Table, when};
use crate::advice::Advice;
use crate::explain::diagnosis::ranking::JUST_NOW;
use crate::explain::report::words::{grouped, list};
use crate::explain::timeline::history::History;
use crate::moment::{Moment, iso};
use crate::{Fact, Name};

const REMEDY: &str = "give the call that blocked a timeout of its own. If the work only needs \
    longer, raise its `timeout`, or the `work_timeout`.";

struct Kill<'h> {
    at: Moment,
    node: &'h Name,
    pid: i32,
    term: u64,
    jobs: &'h [Name],
    descendants: u64,
}

/// Lists the kills up to `until`. The short form names those since the incident began at `from`, or
/// in the last minutes, and counts the others.
pub(super) fn table(history: &History, from: Moment, until: Moment) -> Table {
    let kills = kills_until(history, until);
    let Some(last) = kills.last() else { return Table::default() };
    let recent_from = from.min(until.before(JUST_NOW));
    let (earlier, recent) = kills.split_at(kills.partition_point(|kill| kill.at < recent_from));

    // Kills for the same work share a line.
    let mut summary = Vec::new();
    for alike in grouped(recent, |kill| kill.jobs) {
        let Some((newest, others)) = alike.split_last() else { continue };
        let mut text = format!("Killed at {}: {}.", when(history, newest.at), newest.describe());
        if !others.is_empty() {
            let others = Vec::from_iter(others.iter().map(|kill| kill.process()));
            text += &format!(" Likewise: {}.", list(&others));
        }
        summary.push(Line::new(text));
    }

    let remedy = (last.at >= recent_from).then(|| Advice::new(REMEDY));
    if let Some(line) = summary.last_mut() {
        line.remedy.clone_from(&remedy);
    }
    if let Some(newest) = earlier.last() {
        let time = when(history, newest.at);
        summary.push(Line::new(format!("Killed earlier ({}): the last at {time}.", earlier.len())));
    }

    let mut rows = Vec::from_iter(kills.iter().map(|kill| kill.row(history)));
    if let Some(row) = rows.last_mut() {
        row.remedy.clone_from(&remedy);
    }
    Table { remedy, ..Table::new("Killed", rows, summary) }
}

fn kills_until(history: &History, until: Moment) -> Vec<Kill<'_>> {
    let mut kills = Vec::new();
    for event in history.during(Moment::default(), until) {
        if let Fact::HolderKilled { pid, term, jobs, descendants } = &event.record.fact {
            kills.push(Kill {
                at: event.at,
                node: event.node(),
                pid: *pid,
                term: *term,
                jobs,
                descendants: *descendants,
            });
        }
    }
    kills
}

impl Kill<'_> {
    fn process(&self) -> String {
        format!("process {} on {}", self.pid, self.node)
    }

    /// The member does not know which of several jobs kept the process from releasing.
    fn describe(&self) -> String {
        let descendants = match self.descendants {
            0 => String::new(),
            count => format!(", with {count} of its descendants"),
        };
        let work = match self.jobs {
            [] => "its work".to_owned(),
            [job] => format!("job {job}"),
            jobs => format!("one of the jobs {}", list(jobs)),
        };
        let process = self.process();
        let term = self.term;
        format!(
            "{process}{descendants}, because {work} did not end when it was cancelled in T{term}"
        )
    }

    fn row(&self, history: &History) -> Row {
        let json = json!({
            "at": iso(self.at),
            "node": &**self.node,
            "pid": self.pid,
            "term": self.term,
            "jobs": Vec::from_iter(self.jobs.iter().map(|job| &**job)),
            "descendants": self.descendants,
        });
        Row::new(vec![when(history, self.at), self.describe()], json)
    }
}
