//! Renders the call graph of agents as SVG, with callers to the left of their callees.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::svg::{Svg, width};
use crate::agents::{Edge, Graph};
use crate::{Name, OrderBy, printable};

mod layout;

use layout::{Arrow, Layout, Place};

/// Beyond this, the nodes with the fewest requests are left out.
const NODES_MAX: usize = 40;
const STYLE: &str = include_str!("network/style.css");

impl Graph {
    /// Renders an SVG image, readable on light and dark backgrounds.
    #[must_use]
    pub fn svg(&self) -> String {
        network(self)
    }
}

fn network(graph: &Graph) -> String {
    let names = drawn_nodes(graph);
    let indexes: BTreeMap<&Name, usize> = names.iter().copied().zip(0..).collect();

    let mut arrows = Vec::new();
    let mut edges = Vec::new();
    for (ends @ (caller, callee), edge) in &graph.edges {
        let Some((from, to)) = indexes.get(caller).zip(indexes.get(callee)) else { continue };
        arrows.push(Arrow::new(*from, *to, width(&edge.label()) + 14.0));
        edges.push((edge, ends));
    }
    let box_widths: Vec<f64> = names.iter().map(|name| box_width(graph, name)).collect();
    let layout = Layout::of(&box_widths, arrows);

    let mut picture = Picture {
        graph,
        svg: Svg::default(),
        single: graph.single_points().collect(),
        longest: graph.edges.values().map(|edge| edge.cost.took.as_secs_f64()).fold(0.0, f64::max),
    };
    for (arrow, (edge, ends)) in layout.arrows.iter().zip(&edges) {
        picture.arrow(arrow, edge, ends);
    }
    for (place, name) in layout.places.iter().zip(&names) {
        picture.node_box(place, name);
    }

    let mut findings = graph.findings();
    if let left_out @ 1.. = graph.nodes.len() - names.len() {
        findings.push(format!("{left_out} more with fewer requests are not shown"));
    }

    // List the findings below the graph, and grow the image to fit them.
    let mut image_width = layout.width;
    let mut y = layout.height + 14.0;
    for line in findings {
        picture.svg.text("ink", 20.0, y, f64::MAX, &line);
        image_width = image_width.max(width(&line) + 40.0);
        y += 18.0;
    }

    let name = format!("Call graph of {} requests", graph.requests);
    picture.svg.document(&name, image_width, y, STYLE)
}

/// Returns the nodes that led most often, and then the busiest.
fn drawn_nodes(graph: &Graph) -> Vec<&Name> {
    let mut names: Vec<&Name> = graph.nodes.keys().collect();
    names.order_by_key(|name| Reverse((graph.nodes[*name].led, graph.nodes[*name].requests)));
    names.truncate(NODES_MAX);
    names
}

/// Sizes a box to fit its name and subtitle.
fn box_width(graph: &Graph, name: &Name) -> f64 {
    width(&printable(name)).max(width(&subtitle(graph, name))) + 26.0
}

fn subtitle(graph: &Graph, name: &Name) -> String {
    let Some(node) = graph.nodes.get(name) else { return String::new() };
    let is_leader = graph.leader.as_ref() == Some(name);
    match node.led {
        0 if node.requests == 1 => "1 request".to_owned(),
        0 => format!("{} requests", node.requests),
        1 if is_leader => "leads, one term so far".to_owned(),
        terms if is_leader => format!("leads, {terms} terms so far"),
        _ => node.terms().unwrap_or_default(),
    }
}

struct Picture<'g> {
    graph: &'g Graph,
    svg: Svg,
    /// The single points of failure.
    single: BTreeSet<&'g Name>,
    /// The largest total duration of an edge, in seconds. Arrow widths are relative to it.
    longest: f64,
}

impl Picture<'_> {
    fn arrow(&mut self, arrow: &Arrow, edge: &Edge, ends: &(Name, Name)) {
        let is_slowest = self.graph.bottleneck().is_some_and(|(slowest, _)| slowest == ends);
        let has_failures = edge.cost.failed > 0;
        let class = if is_slowest {
            "way slowest"
        } else if has_failures {
            "way wrong"
        } else {
            "way"
        };

        let share = edge.cost.took.as_secs_f64() / self.longest.max(f64::MIN_POSITIVE);
        let stroke_width = 1.0 + 4.0 * share.sqrt();
        let Arrow { path, end, label, .. } = arrow;
        let line =
            format!(r#"<path class="{class}" stroke-width="{stroke_width:.1}" d="{path}"/>"#);
        let tip = format!(r#"<path class="{class} tip" d="M{end}l-9 -5v10z"/>"#);
        self.svg.markup(&(line + &tip));

        let label_class = if has_failures { "alarm" } else { "ink" };
        self.svg.text(label_class, label.x, label.y, f64::MAX, &edge.label());
    }

    fn node_box(&mut self, place: &Place, name: &Name) {
        let Some(node) = self.graph.nodes.get(name) else { return };
        let class = if self.graph.leader.as_ref() == Some(name) {
            "box leads"
        } else if node.led > 0 {
            "box led"
        } else {
            "box"
        };
        let single = if self.single.contains(name) { " single" } else { "" };
        let radius = if node.is_asked { 18 } else { 4 };

        let Place { x, y, width, height, .. } = *place;
        let frame = format!(r#"x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}""#);
        self.svg.markup(&format!(r#"<rect class="{class}{single}" {frame} rx="{radius}"/>"#));

        let middle_x = x + width / 2.0;
        let subtitle = subtitle(self.graph, name);
        self.svg.text("ink name middle", middle_x, place.middle() - 3.0, width, &printable(name));
        self.svg.text("soft middle", middle_x, place.middle() + 12.0, width, &subtitle);
    }
}
