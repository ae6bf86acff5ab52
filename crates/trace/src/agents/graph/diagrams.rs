//! Writes the call graph in the languages of Mermaid and Graphviz.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::Graph;
use crate::{Name, printable};

impl Graph {
    /// Renders a Mermaid flowchart.
    #[must_use]
    pub fn mermaid(&self) -> String {
        let mut text = String::from("flowchart LR\n");
        let ids: BTreeMap<&Name, usize> = self.nodes.keys().zip(0..).collect();
        for (name, node) in &self.nodes {
            let label = escape_mermaid(&node.label(name));
            let (open, close) = if node.is_asked { ("([", "])") } else { ("[", "]") };
            let _ = writeln!(text, "  n{}{open}\"{label}\"{close}", ids[name]);
        }
        for ((from, to), edge) in &self.edges {
            let _ = writeln!(text, "  n{} -->|\"{}\"| n{}", ids[from], edge.label(), ids[to]);
        }
        text
    }

    /// Renders Graphviz DOT.
    #[must_use]
    pub fn dot(&self) -> String {
        let mut text = String::from("digraph agents {\n  rankdir=LR\n  node [shape=box]\n");
        for (name, node) in &self.nodes {
            let id = escape_dot(name);
            let label = escape_dot(&node.label(name));
            let shape = if node.is_asked { " shape=ellipse" } else { "" };
            let _ = writeln!(text, "  \"{id}\" [label=\"{label}\"{shape}]");
        }
        for ((from, to), edge) in &self.edges {
            let from = escape_dot(from);
            let to = escape_dot(to);
            let _ = writeln!(text, "  \"{from}\" -> \"{to}\" [label=\"{}\"]", edge.label());
        }
        text + "}\n"
    }
}

/// Replaces the characters that Mermaid reads as markup with its entity codes.
fn escape_mermaid(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if matches!(c, '"' | '#' | '&' | '<' | '>' | '`' | '%' | '$') {
            let _ = write!(escaped, "#{};", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

fn escape_dot(text: &str) -> String {
    printable(text).replace('\\', "\\\\").replace('"', "\\\"")
}
