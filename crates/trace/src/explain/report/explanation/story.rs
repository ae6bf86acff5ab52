//! The timeline of one incident in words: its beginning, its campaigns and its end.

use crate::explain::diagnosis::IncidentContext;
use crate::explain::timeline::{Campaign, Era, Event, Moment, campaigns, spoken, tolerated_since};
use crate::{Fact, Name, OrderBy, plain};

/// Of more failed campaigns than this, the timeline shows the first and a summary.
const LISTED_MAX: usize = 3;

impl IncidentContext<'_> {
    /// Returns the timeline: the beginning, the failed campaigns, the winning one and the end.
    pub(super) fn story(&self) -> Vec<(Moment, String)> {
        let campaigns = campaigns(self.events);
        let winner = self.winner(&campaigns);

        let mut story = self.failed_campaigns(&campaigns, winner);
        // A single voter asks nobody for a vote.
        if let Some(winner) = winner
            && self.voters().len() > 1
        {
            story.push((winner.at, winner.describe()));
        }
        story.push(self.ending());
        story.order_by_key(|(at, _)| *at);

        // A hand-over begins while its leader still leads.
        let began = self.incident.from.min(story[0].0);
        story.insert(0, (began, self.beginning()));
        story
    }

    /// Says how each voter answered in the election that was won.
    pub(in crate::explain::report) fn winning_vote(&self) -> Option<String> {
        self.winner(&campaigns(self.events))?.describe_victory()
    }

    /// Returns the trace id of the last election, if that was exported.
    pub(super) fn trace(&self) -> Option<u128> {
        for event in self.events.iter().rev() {
            if let Fact::Elected { .. } | Fact::ElectionEnded { .. } = event.record.fact
                && let Some((trace, _)) = event.record.source.span
            {
                return Some(trace);
            }
        }

        // Without spans, a member that learned of the new leader may have recorded the id.
        let term = self.after.map(|era| era.term);
        self.events.iter().find_map(|event| match &event.record.fact {
            Fact::LeaderKnown { trace_id: Some(id), .. } if event.record.term == term => Some(**id),
            _ => None,
        })
    }

    fn winner<'c>(&self, campaigns: &'c [Campaign]) -> Option<&'c Campaign> {
        let era = self.after?;
        campaigns.iter().rfind(|campaign| {
            campaign.elected.is_some()
                && campaign.candidate == era.leader
                && campaign.at <= era.since
        })
    }

    fn failed_campaigns(
        &self,
        campaigns: &[Campaign],
        winner: Option<&Campaign>,
    ) -> Vec<(Moment, String)> {
        let won_at = winner.map(|winner| winner.at);
        let failed = campaigns.iter().filter(|it| it.at <= self.until && Some(it.at) != won_at);
        let failed = Vec::from_iter(failed);

        // The members also count the failures whose records they omit.
        let counted: u64 = self.failures().values().sum();
        let is_few = failed.len().max(counted as usize) <= LISTED_MAX;
        let listed = if is_few { failed.len() } else { 1 };

        let mut entries = Vec::new();
        for campaign in failed.iter().take(listed) {
            let mut text = campaign.describe();
            if let Some(outcome) = &campaign.outcome {
                text += &format!("; {}", plain(outcome));
            }
            entries.push((campaign.at, text));
        }
        if let Some(next) = failed.get(listed) {
            entries.push((next.at, self.describe_failures(failed.len() - listed)));
        }
        entries
    }

    /// Sums up the failed elections, of which the timeline omits `unlisted`.
    fn describe_failures(&self, unlisted: usize) -> String {
        let failures = self.failures();
        let bound = if self.history.has_spans() { "at least " } else { "" };
        if failures.is_empty() {
            return format!("{bound}{unlisted} more elections failed");
        }

        let total: u64 = failures.values().sum();
        let mut ways = Vec::new();
        for (outcome, count) in failures.iter() {
            ways.push(format!("{count} {}", plain(outcome.code())));
        }
        format!("{bound}{total} elections failed in total: {}", ways.join(", "))
    }

    fn beginning(&self) -> String {
        if let Some(member) = self.incident.member() {
            let first = self.events.iter().find_map(|event| self.describe_fault(member, event));
            return first.unwrap_or_else(|| format!("the incident on {member} begins"));
        }
        match self.before {
            Some(era) => self.describe_loss(era),
            None => "no leader yet".to_owned(),
        }
    }

    /// Describes `event`, if it shows a fault of `member`.
    fn describe_fault(&self, member: &Name, event: &Event) -> Option<String> {
        let by = event.node();
        let is_own = by == member;
        let after = event.at.since(self.from);

        Some(match &event.record.fact {
            Fact::LeaderLost { leader, .. } if is_own => format!(
                "{member} last heard from leader {leader}, and declared it lost {} later",
                spoken(after)
            ),
            Fact::PeerLost { peer, cause, .. } if peer == member => format!(
                "last sign of {member}; leader {by} lost contact {} later ({})",
                spoken(after),
                plain(cause)
            ),
            Fact::Paused { lag } if is_own => format!("{member} stalled for {}", spoken(*lag)),
            Fact::Stopped { .. } if is_own => format!("{member} stopped"),
            Fact::Started { .. } if is_own => format!("{member} restarted {} later", spoken(after)),
            _ => return None,
        })
    }

    /// Says how the leader of `era` was lost.
    fn describe_loss(&self, era: &Era) -> String {
        let mut who = format!("leader {} of T{}", era.leader, era.term);
        if era.lasted().is_some() || era.led_until() > era.since {
            who += &format!(" (led for {})", era.tenure());
        }
        if let Some(end) = &era.end {
            return format!("{who} stepped down ({})", plain(end));
        }

        let mut text = format!("last sign of {who}");
        if let Some((at, _)) = &era.revoked
            && era.runs.is_open()
        {
            let at = at.shown(self.history.span().1);
            text += &format!(", whose work was asked to stop at {at}");
        }
        if let Some(detection) = self.describe_detection(&era.leader) {
            text += &format!("; {detection}");
        }
        text
    }

    /// Says which member first noticed the loss of `lost`, and when.
    fn describe_detection(&self, lost: &Name) -> Option<String> {
        let (event, cause) = self.events.iter().find_map(|event| match &event.record.fact {
            Fact::LeaderLost { leader, cause, .. } if leader == lost => Some((event, cause)),
            _ => None,
        })?;

        // With `tolerate_pauses`, a member records the loss some time after it noticed it.
        let waited_from = tolerated_since(self.history, event).map(|at| at.max(self.incident.from));
        let after = spoken(waited_from.unwrap_or(event.at).since(self.incident.from));

        let by = event.node();
        let mut text = format!("{by} noticed the loss {after} later ({})", plain(cause));
        if let Some(waited_from) = waited_from {
            let waited = spoken(event.at.since(waited_from));
            text += &format!(", and waited {waited} for `tolerate_pauses`");
        }
        Some(text)
    }

    fn ending(&self) -> (Moment, String) {
        if let Some(era) = self.after {
            return (era.established.unwrap_or(era.since), self.describe_new_leader(era));
        }

        let end = self.history.span().1;
        let voters = self.members.voters(end);
        let text = match (self.incident.member(), self.incident.until) {
            (Some(member), Some(_)) if !voters.contains(member) => {
                format!("{member} is no longer a voter when the evidence ends")
            }
            (Some(member), Some(_)) => format!("{member} is back"),
            (Some(member), None) => format!("{member} is not back when the evidence ends"),
            (None, _) if self.history.is_stopped() && voters.len() == 1 => {
                "the member has shut down".to_owned()
            }
            (None, _) if self.history.is_stopped() => "all members have shut down".to_owned(),
            (None, _) => "the evidence ends before the incident does".to_owned(),
        };
        (self.incident.until.unwrap_or(end), text)
    }

    fn describe_new_leader(&self, era: &Era) -> String {
        let mut text = format!("{} leads T{}", era.leader, era.term);
        if !era.has_beginning {
            text += ", since an election that is not in the evidence";
        } else if let Some(exclusive) = era.exclusive {
            let after = spoken(exclusive.since(era.since));
            text += &format!(", exclusive {after} after its election");
        }

        if let Some(run) = era.runs.all.first()
            && run.has_start
        {
            text += &format!(", work began at {}", run.from.shown(self.history.span().1));
        }
        text
    }
}
