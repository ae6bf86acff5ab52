//! `hustings render`: draws elections as HTML, SVG or Mermaid.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use hustings_trace::internal::render::{Chart, Part, Timeline, When};

use crate::evidence::input::Input;
use crate::verdict::{Verdict, reject_input};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The file to write, ending in .html, .svg or .mmd.
    #[arg(long, short, value_name = "FILE")]
    output: PathBuf,
    /// Draw only the election of this term.
    #[arg(long, value_name = "N", conflicts_with = "at")]
    term: Option<u64>,
    /// Draw only this minute or second, in UTC: 08:18, 08:18:37, 2026-11-20T08:18.
    #[arg(long, value_name = "TIME")]
    at: Option<When>,
    /// Print the summary as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    input: Input,
}

pub(crate) fn run(arguments: &Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let Arguments { input, output, term, at, json } = arguments;
    let shown = output.display();
    let Some(draw) = format_of(output) else {
        let reason = format!(
            "{shown}: unknown output format; use a file name that ends in .html, .svg or .mmd"
        );
        return reject_input(out, &reason);
    };

    let part = match (term, at) {
        (Some(term), _) => Part::Term(*term),
        (None, Some(at)) => Part::At(*at),
        (None, None) => Part::All,
    };
    let mut timeline = Timeline::new(part);
    let (acts, notes) = match input.records_and_acts(&mut timeline, Timeline::add) {
        Ok(read) => read,
        Err(reason) => return reject_input(out, &reason),
    };

    // Only the HTML page shows tasks.
    let hint = match acts.is_empty() {
        false if output.extension().is_some_and(|it| it != "html") => {
            "; to draw agents, write an .html file or use `hustings graph`"
        }
        _ => {
            timeline.add_acts(acts);
            ""
        }
    };

    let mut chart = match timeline.finish() {
        Ok(chart) => chart,
        Err(nothing) => return reject_input(out, &format!("nothing to draw: {nothing}{hint}")),
    };
    notes.left_out_note().into_iter().for_each(|note| chart.add_remark(note));
    let drawn = draw(&chart);
    if let Err(error) = fs::write(output, &drawn) {
        return reject_input(out, &format!("{shown} cannot be written: {error}"));
    }

    let elections = chart.elections();
    let size = drawn.len().div_ceil(1000);
    let tasks = chart.tasks();
    if *json {
        let summary = serde_json::json!({
            "output": shown.to_string(),
            "bytes": drawn.len(),
            "elections": elections,
            "tasks": tasks,
            "remarks": chart.remarks(),
        });
        writeln!(out, "{}", input.with_missing(None, summary))?;
        return Ok(Verdict::Success);
    }
    let elections =
        if elections == 1 { "1 election".to_owned() } else { format!("{elections} elections") };
    let tasks = if tasks == 0 { String::new() } else { format!(", {tasks} agent tasks") };
    writeln!(out, "{shown}: {elections}{tasks}, {size} kB")?;
    for remark in chart.remarks() {
        writeln!(out, "{remark}")?;
    }
    // Names the members whose journal could not be fetched. `None` stands for all groups.
    input.note_missing(None, out)?;
    Ok(Verdict::Success)
}

fn format_of(output: &Path) -> Option<fn(&Chart) -> String> {
    match output.extension()?.to_str()? {
        "html" => Some(Chart::html),
        "svg" => Some(Chart::svg),
        "mmd" => Some(Chart::mermaid),
        _ => None,
    }
}
