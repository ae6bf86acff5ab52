//! Renders elections as a Mermaid sequence diagram.

use std::fmt::Write;

use super::describe;
use super::election::{Election, Row};
use super::group::GroupChart;
use crate::explain::{Moment, Round, Vote, spoken};
use crate::time::length;
use crate::{Name, OrderBy, printable};

pub(super) fn diagram(groups: &[GroupChart]) -> String {
    let mut text = "sequenceDiagram\n".to_owned();
    for (number, group) in groups.iter().enumerate() {
        Diagram { number, group, text: &mut text }.write();
    }
    text
}

struct Diagram<'d> {
    /// The group's index, since members of two groups may share a name.
    number: usize,
    group: &'d GroupChart,
    text: &'d mut String,
}

impl Diagram<'_> {
    /// Writes one group: its members, notes on its worst downtimes, and its first few elections.
    fn write(&mut self) {
        for name in &self.group.nodes {
            self.line(&format!("participant {} as {}", self.id(name), escaped(name)));
        }

        for downtime in self.group.worst_downtimes().listed {
            let what = describe::downtime(self.group, downtime);
            let at = self.group.time_text(Moment(downtime.time.from));
            self.note(&format!("At {at}, {}: {what}", downtime.label()));
        }

        let elections = self.group.first_elections();
        for election in elections.listed {
            self.election(election);
        }
        if let rest @ 1.. = elections.left_out {
            self.note(&format!("and {rest} more elections"));
        }
    }

    fn line(&mut self, line: &str) {
        let _ = writeln!(self.text, "    {line}");
    }

    /// Members beyond the limit of those drawn share one extra id.
    fn id(&self, node: &Name) -> String {
        format!("g{}n{}", self.number, self.group.node(node).unwrap_or(self.group.nodes.len()))
    }

    fn note(&mut self, text: &str) {
        let group = self.number;
        let last = self.group.nodes.len().saturating_sub(1);
        self.line(&format!("Note over g{group}n0,g{group}n{last}: {}", escaped(text)));
    }

    fn election(&mut self, election: &Election) {
        self.note(&describe::title(election));
        for Row { round, times } in election.rows() {
            if times > 1 {
                self.line(&format!("loop {times} times"));
            }
            self.round(round);
            if times > 1 {
                self.line("end");
            }
        }

        let Some(winner) = &election.won else { return };
        if election.campaigns.is_empty() {
            return;
        }
        let after = length(winner.since.0.saturating_sub(election.time.from));
        let text = format!("leader of T{}, {after} after the first campaign", winner.term);
        self.line(&format!("Note over {}: {text}", self.id(&winner.leader)));
    }

    /// Draws a round's requests, then its replies. `handled` is when the voter received and
    /// answered. Without it, the arrow ends in a cross (`-x`), and a note replaces the reply.
    fn round(&mut self, round: &Round) {
        let candidate = self.id(&round.candidate);
        let ballot = describe::ballot(round.ballot);
        for vote in &round.votes {
            let arrow = if vote.handled.is_some() { "->>" } else { "-x" };
            let voter = self.id(&vote.voter);
            self.line(&format!("{candidate}{arrow}{voter}: {ballot} T{}?", round.term));
        }

        let mut votes: Vec<&Vote> = round.votes.iter().collect();
        votes.order_by_key(|vote| vote.returned.or(vote.handled.map(|(_, answered)| answered)));
        for vote in votes {
            let voter = self.id(&vote.voter);
            let text = escaped(&describe::answer(&vote.answer));
            let took = vote.took().map(|took| format!(", {}", spoken(took))).unwrap_or_default();
            self.line(&match vote.handled {
                Some(_) => format!("{voter}-->>{candidate}: {text}{took}"),
                None => format!("Note over {voter}: {text}"),
            });
        }
    }
}

/// Escapes everything that is special in Mermaid or HTML as a numeric entity.
fn escaped(text: &str) -> String {
    // `end` is a Mermaid keyword, so all of its letters are escaped.
    let is_keyword = text.trim().eq_ignore_ascii_case("end");

    let mut escaped = String::new();
    for character in printable(text).chars() {
        let is_plain = character.is_alphanumeric() || " .,-_/()".contains(character);
        if is_plain && !is_keyword {
            escaped.push(character);
        } else {
            let _ = write!(escaped, "#{};", u32::from(character));
        }
    }
    escaped
}
