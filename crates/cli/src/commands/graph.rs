//! `hustings graph`: draws the calls between leaders, workers, models and tools.

use std::collections::BTreeSet;
use std::io::{self, Write};

use clap::{Args, ValueEnum};
use hustings_trace::agents::{Act, Cascades};
use hustings_trace::internal::agents::Graph;

use crate::evidence::agents::{LOSS_NOTE, SAMPLING_NOTE, is_sampled, json, not_found, note_limit};
use crate::evidence::input::Input;
use crate::terminal::table::table;
use crate::verdict::{Verdict, reject_input};

#[derive(Debug, Args)]
pub(crate) struct GraphArgs {
    /// Output format.
    #[arg(long, value_enum, default_value = "text")]
    format: GraphFormat,
    /// Print JSON.
    #[arg(long, conflicts_with = "format")]
    json: bool,
    #[command(flatten)]
    input: Input,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum GraphFormat {
    /// Plain text.
    Text,
    /// A Mermaid flowchart, which GitHub renders.
    Mermaid,
    /// Graphviz DOT.
    Dot,
    /// A self-contained SVG image.
    Svg,
}

pub(super) fn run(arguments: &GraphArgs, out: &mut dyn Write) -> io::Result<Verdict> {
    let (acts, notes) = arguments.input.acts().map_err(io::Error::other)?;
    let mut graph = Graph::of(&acts);
    let has_loss = !notes.losses.is_empty() || acts.iter().any(Act::shows_loss);
    let is_sampled = is_sampled(&acts, &notes);
    let is_lower_bound = has_loss || is_sampled || notes.is_truncated();
    if is_lower_bound {
        graph.mark_lower_bound();
    }

    match arguments.format {
        _ if graph.nodes.is_empty() => {
            return reject_input(out, &not_found("agents, models or tools", &acts, &notes));
        }
        _ if arguments.json => {
            writeln!(
                out,
                "{}",
                json::graph(&graph, &Cascades::of(&acts), is_lower_bound, is_sampled)
            )?;
        }
        GraphFormat::Mermaid => write!(out, "{}", graph.mermaid())?,
        GraphFormat::Dot => write!(out, "{}", graph.dot())?,
        GraphFormat::Svg => write!(out, "{}", graph.svg())?,
        GraphFormat::Text => {
            let rows = graph.edges.iter().map(|((from, to), edge)| {
                vec![from.to_string(), "->".to_owned(), to.to_string(), edge.label()]
            });
            table(&rows.collect::<Vec<_>>(), out)?;

            // Add what the edges do not show: nodes without calls, and nodes that have led.
            let ends: BTreeSet<_> = graph.edges.keys().flat_map(|(from, to)| [from, to]).collect();
            for (name, node) in &graph.nodes {
                if !ends.contains(name) {
                    writeln!(out, "{}: no calls to or from it are recorded", node.label(name))?;
                } else if node.led > 0 {
                    writeln!(out, "{}", node.label(name))?;
                }
            }
            if has_loss {
                writeln!(out, "{LOSS_NOTE}")?;
            }
            if is_sampled {
                writeln!(out, "{SAMPLING_NOTE}")?;
            }
            graph.findings().iter().try_for_each(|finding| writeln!(out, "{finding}"))?;
            // Name the agents in which errors and slowdowns began.
            write!(out, "{}", Cascades::of(&acts))?;
        }
    }

    let is_text = !arguments.json && arguments.format == GraphFormat::Text;
    note_limit(notes.left_out_note(), is_text, out)?;
    Ok(Verdict::Success)
}
