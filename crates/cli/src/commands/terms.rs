//! `hustings terms`: lists each term's leader, and the times without one.

use std::io::{self, Write};

use hustings_trace::internal::MomentInternals;
use hustings_trace::internal::explain::{self as trace, History, IntervalKind, Moment};
use serde_json::Value;

use crate::evidence::histories::{
    ReportArgs, group_key, group_name, heading, note_left_out, read_lean_histories, spans_days,
};
use crate::terminal::table::table;
use crate::verdict::Verdict;

pub(super) fn run(args: &ReportArgs, out: &mut dyn Write) -> io::Result<Verdict> {
    let histories = read_lean_histories(&args.input, None).map_err(io::Error::other)?;
    for (at, history) in histories.iter().enumerate() {
        if args.json {
            let eras: Vec<Value> = history.eras().iter().map(trace::Era::to_json).collect();
            let intervals: Vec<Value> =
                history.intervals().iter().map(trace::Interval::to_json).collect();
            let line = serde_json::json!({ "group": group_name(history), "terms": eras, "intervals": intervals, "work": history.work_to_json() });
            writeln!(out, "{}", args.input.with_missing(group_key(history), line))?;
            note_left_out(history, true, out)?;
            continue;
        }

        let day = match spans_days(std::slice::from_ref(history)) {
            true => format!(". A time without a date is of {}", history.span().1.date()),
            false => String::new(),
        };
        writeln!(out, "{}{}, in UTC{day}", if at > 0 { "\n" } else { "" }, heading(history))?;
        let head =
            ["term", "leader", "from", "to", "duration", "exclusive from", "work", "why it ended"];
        let mut rows = term_rows(history);
        rows.sort_by_key(|(from, _)| *from);
        let rows = rows.into_iter().map(|(_, row)| row.to_vec());
        table(&Vec::from_iter([head.map(str::to_owned).to_vec()].into_iter().chain(rows)), out)?;
        args.input.note_missing(group_key(history), out)?;
        note_left_out(history, false, out)?;
    }
    Ok(Verdict::Success)
}

/// A row for each term, for unobserved time, and for an outage that is not over.
/// Each comes with its start, by which the caller sorts.
fn term_rows(history: &History) -> Vec<(Moment, [String; 8])> {
    let now = history.span().1;
    let clock = |moment: Option<Moment>| moment.map_or("-".to_owned(), |at| at.shown(now));
    let led = history.eras().iter().map(|era| {
        let work = era
            .work_began
            .map(|began| format!("{} to {}", began.shown(now), clock(era.work_ended)));
        let row = [
            era.term.to_string(),
            era.leader.to_string(),
            era.since.dated(now),
            clock(era.until),
            era.tenure(),
            clock(era.exclusive),
            // Only the leader's own records (`is_told`) can show that no work ran.
            work.unwrap_or(if era.is_told { "-" } else { "unobserved" }.to_owned()),
            era.ending(),
        ];
        (era.since, row)
    });

    let last_led = history.eras().last().map(trace::Era::led_until).unwrap_or_default();
    let others = history.intervals().iter().filter_map(|interval| {
        let what = match interval.kind {
            IntervalKind::Unobserved => "(unobserved)",
            IntervalKind::Leaderless if interval.from >= last_led => "(none)",
            _ => return None,
        };
        let (from, lasted) = (interval.from.dated(now), trace::spoken(interval.lasted()));
        let row = ["-", what, &from, &interval.until.shown(now), &lasted, "-", "-", "-"];
        Some((interval.from, row.map(str::to_owned)))
    });
    led.chain(others).collect()
}
