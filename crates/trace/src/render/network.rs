//! Renders the call graph of agents as SVG, with callers to the left of their callees.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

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
    // Keep the nodes that led most often, and then the busiest.
    let mut order: Vec<&Name> = graph.nodes.keys().collect();
    order.order_by_key(|name| Reverse((graph.nodes[*name].led, graph.nodes[*name].requests)));
    let left_out = order.len().saturating_sub(NODES_MAX);
    order.truncate(NODES_MAX);
    let indexes: BTreeMap<&Name, usize> = order.iter().copied().zip(0..).collect();

    let (mut arrows, mut edges) = (Vec::new(), Vec::new());
    for (ends, edge) in &graph.edges {
        let Some((from, to)) = indexes.get(&ends.0).zip(indexes.get(&ends.1)) else { continue };
        arrows.push(Arrow::new(*from, *to, width(&edge.label()) + 14.0));
        edges.push((edge, ends));
    }

    // Size each box to fit its name and subtitle.
    let boxes = order.iter().map(|name| width(&printable(name)).max(width(&subtitle(graph, name))));
    let layout = Layout::of(&boxes.map(|text| text + 26.0).collect::<Vec<_>>(), arrows);

    let mut picture = Picture {
        graph,
        svg: Svg::default(),
        single: graph.single_points().collect(),
        longest: graph.edges.values().map(|edge| edge.cost.took.as_secs_f64()).fold(0.0, f64::max),
    };
    for (arrow, (edge, ends)) in layout.arrows.iter().zip(&edges) {
        picture.arrow(arrow, edge, ends);
    }
    for (place, name) in layout.places.iter().zip(&order) {
        picture.node_box(place, name);
    }

    // List the findings below the graph, and grow the image to fit them.
    let (mut image_width, mut y) = (layout.width, layout.height + 14.0);
    let more = (left_out > 0).then(|| format!("{left_out} more with fewer requests are not shown"));
    for line in graph.findings().into_iter().chain(more) {
        picture.svg.text("ink", 20.0, y, f64::MAX, &line);
        (image_width, y) = (image_width.max(width(&line) + 40.0), y + 18.0);
    }
    picture.svg.svg(&format!("Call graph of {} requests", graph.requests), image_width, y, STYLE)
}

fn subtitle(graph: &Graph, name: &Name) -> String {
    let Some(node) = graph.nodes.get(name) else { return String::new() };
    match (node.led, node.requests, graph.leader.as_ref() == Some(name)) {
        (0, 1, _) => "1 request".to_owned(),
        (0, requests, _) => format!("{requests} requests"),
        (1, _, true) => "leads, one term so far".to_owned(),
        (terms, _, true) => format!("leads, {terms} terms so far"),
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
        let class = match () {
            () if is_slowest => "way slowest",
            () if edge.cost.failed > 0 => "way wrong",
            () => "way",
        };
        let share = edge.cost.took.as_secs_f64() / self.longest.max(f64::MIN_POSITIVE);
        let stroke_width = 1.0 + 4.0 * share.sqrt();
        let (x, y) = arrow.end;
        let _ = writeln!(
            self.svg.0,
            "<path class=\"{class}\" stroke-width=\"{stroke_width:.1}\" d=\"{}\"/>\
             <path class=\"{class} tip\" d=\"M{x:.1} {y:.1}l-9 -5v10z\"/>",
            arrow.path
        );
        let class = if edge.cost.failed > 0 { "alarm" } else { "ink" };
        self.svg.text(class, arrow.label.0, arrow.label.1, f64::MAX, &edge.label());
    }

    fn node_box(&mut self, place: &Place, name: &Name) {
        let Some(node) = self.graph.nodes.get(name) else { return };
        let class = match () {
            () if self.graph.leader.as_ref() == Some(name) => "box leads",
            () if node.led > 0 => "box led",
            () => "box",
        };
        let single = if self.single.contains(name) { " single" } else { "" };
        let corner_radius = if node.is_asked { 18 } else { 4 };
        let Place { x, y, width, height, .. } = place;
        let _ = writeln!(
            self.svg.0,
            r#"<rect class="{class}{single}" x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}" rx="{corner_radius}"/>"#
        );
        let (mid_x, mid_y) = (x + width / 2.0, y + height / 2.0);
        self.svg.text("ink name middle", mid_x, mid_y - 3.0, *width, &printable(name));
        self.svg.text("soft middle", mid_x, mid_y + 12.0, *width, &subtitle(self.graph, name));
    }
}
