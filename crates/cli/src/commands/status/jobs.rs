//! The table of jobs in `hustings status`. `hustings job list` has the details.

use hustings::status::JobStatus;
use hustings_trace::internal::explain::Moment;
use hustings_trace::internal::printable;
use unicode_width::UnicodeWidthStr;

use crate::cluster::survey::format_age;
use crate::terminal::table::COLUMNS_MAX;

const HEADER: [&str; 5] = ["job", "schedule", "last run", "last success", "next due"];
/// The width to which a name or a schedule can be cut.
const CELL_MIN: usize = 12;

/// Returns the table, with `HEADER` first. Long schedules are cut, and then long names.
pub(super) fn rows(jobs: &[JobStatus], now: Moment) -> Vec<Vec<String>> {
    let mut rows = vec![HEADER.map(str::to_owned).to_vec()];
    rows.extend(jobs.iter().map(|job| row(job, now)));

    for column in [1, 0] {
        let width = |at: usize| rows.iter().map(|row| row[at].width()).max().unwrap_or(0);
        let total: usize = (0..HEADER.len()).map(|at| width(at) + 2).sum();
        let room = (COLUMNS_MAX + width(column)).saturating_sub(total).max(CELL_MIN);
        for row in rows.iter_mut().filter(|row| row[column].width() > room) {
            // Names often differ only at their end.
            let cell = Vec::from_iter(row[column].chars());
            let kept = (room - 1).min(cell.len()) / 2;
            row[column] =
                cell[..kept].iter().chain(&['…']).chain(&cell[cell.len() - kept..]).collect();
        }
    }
    rows
}

fn row(job: &JobStatus, now: Moment) -> Vec<String> {
    let schedule =
        if job.next_due.is_none() { Some("continuous") } else { job.schedule.as_deref() };
    let last_run = match &job.running_since {
        Some(since) => Some(format!("running {}", relative(since, now).trim_end_matches(" ago"))),
        None if job.gave_up.is_some() && job.gave_up == job.due => Some("gave up".to_owned()),
        None => job.outcome.as_ref().map(ToString::to_string),
    };
    let next_due = match &job.next_due {
        _ if !job.declared => Some("not declared".to_owned()),
        _ if job.paused.is_some() => Some("paused".to_owned()),
        due => due.as_ref().map(|due| relative(due, now)),
    };
    let success = job.last_success.as_ref().map(|success| relative(&success.at, now));

    let cells =
        [Some(&*job.name), schedule, last_run.as_deref(), success.as_deref(), next_due.as_deref()];
    cells.map(|cell| printable(cell.unwrap_or("-")).into_owned()).to_vec()
}

/// `24s ago` or `in 3m 5s`, by this host's clock.
pub(super) fn relative(time: &str, now: Moment) -> String {
    let Ok(time) = Moment::parse(time, now) else { return time.to_owned() };
    let age = |from: Moment, to: Moment| {
        format_age(to.since(from).as_secs().max(1).saturating_mul(1_000))
    };
    if time > now { format!("in {}", age(now, time)) } else { format!("{} ago", age(time, now)) }
}
