//! `hustings merge`: prints the events of all members in one timeline.

use std::io::{self, Write};

use hustings_trace::internal::MomentInternals;

use crate::evidence::histories::{
    ReportArgs, group_name, note_left_out, read_full_histories, spans_days,
};
use crate::verdict::Verdict;

pub(super) fn run(args: &ReportArgs, out: &mut dyn Write) -> io::Result<Verdict> {
    let histories = read_full_histories(&args.input).map_err(io::Error::other)?;
    let is_only_group = histories.len() == 1;
    let has_dates = spans_days(&histories);
    for history in &histories {
        let group =
            if is_only_group { String::new() } else { format!("{}  ", group_name(history)) };
        // The order of events is the subject here, so even old times keep their milliseconds.
        for event in &history.events {
            match args.json {
                true => writeln!(out, "{}", event.to_json())?,
                false if has_dates => writeln!(out, "{group}{} {event}", event.at.date())?,
                false => writeln!(out, "{group}{event}")?,
            }
        }
        note_left_out(history, args.json, out)?;
    }
    match args.json {
        true => args.input.warn_of_missing(),
        false => args.input.note_missing(None, out)?,
    }
    Ok(Verdict::Success)
}
