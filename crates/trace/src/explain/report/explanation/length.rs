//! Says how long an incident lasted, and in which phases.

use std::time::Duration;

use super::Explanation;
use crate::explain::timeline::{DETECTION, FORMER_LEASE, Outage, TOLERATE_PAUSES, spoken};

/// The phase that stands for the time without records.
const UNOBSERVED: &str = "unobserved";

impl Explanation {
    /// Returns a sentence on how long the incident lasted, and its phases.
    pub(crate) fn duration(&self, outage: Option<Outage>) -> String {
        self.length(outage) + &self.describe_phases(outage) + "."
    }

    pub(in crate::explain::report) fn length(&self, outage: Option<Outage>) -> String {
        if let Some(outage) = outage {
            return describe_outage(outage);
        }
        let Some(lasted) = self.lasted() else { return self.describe_ongoing() };

        if self.is_leaderless {
            let bound = if self.phase(UNOBSERVED).is_some() { "up to " } else { "" };
            format!("No leader for {bound}{}", spoken(lasted))
        } else if lasted.is_zero() {
            "The leader did not change".to_owned()
        } else {
            format!("It lasted {}; the leader did not change", spoken(lasted))
        }
    }

    fn describe_ongoing(&self) -> String {
        match self.story.last().map(|(end, _)| end.since(self.from)) {
            None | Some(Duration::ZERO) => "The evidence shows no recovery".to_owned(),
            Some(lasted) => format!("Still ongoing after {}", spoken(lasted)),
        }
    }

    fn describe_phases(&self, outage: Option<Outage>) -> String {
        // Detection counts from the last heartbeat, which precedes the fault.
        let is_upper_bound = outage.is_none_or(|outage| outage.at_least < outage.at_most);

        let mut parts = Vec::new();
        for &(phase, took) in &self.phases {
            let label = match phase {
                // The wait for the former lease comes after the outage.
                FORMER_LEASE => continue,
                DETECTION if is_upper_bound => "detection up to",
                TOLERATE_PAUSES => "wait for `tolerate_pauses`",
                _ => phase,
            };
            parts.push(format!("{label} {}", spoken(took)));
        }

        let mut text = String::new();
        if !parts.is_empty() {
            text += &format!(" ({})", parts.join(", "));
        }
        if let Some(took) = self.phase(FORMER_LEASE) {
            text += &format!("; the former leader's lease ran for another {}", spoken(took));
        }
        text
    }
}

fn describe_outage(outage: Outage) -> String {
    let extent = match (outage.has_beginning, outage.is_over) {
        (true, true) => "",
        (true, false) => " by the end of the evidence",
        (false, true) => " from the beginning of the evidence",
        (false, false) => ", which is all the time that the evidence covers",
    };

    let most = spoken(outage.at_most);
    if outage.at_least == outage.at_most {
        format!("No leader for {most}{extent}")
    } else if outage.unobserved.is_zero() {
        format!("No leader for up to {most}{extent}")
    } else {
        let least = spoken(outage.at_least);
        format!("No leader for up to {most}{extent}, and for at least {least}")
    }
}
