//! The text and JSON of leaderships, campaigns and intervals.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::words::list;
use crate::explain::timeline::{
    Answer, Campaign, End, Era, Interval, IntervalKind, Problem, Reason, iso, spoken,
};
use crate::{Ballot, plain, printable};

impl Era {
    /// Returns how long this leadership lasted, as text such as `4.00 s`. The text begins with
    /// `at least` if the records hold neither its election nor its total duration.
    #[must_use]
    pub fn tenure(&self) -> String {
        let seen = spoken(self.until.unwrap_or(self.led_until()).since(self.since));
        if self.has_beginning {
            return seen;
        }
        match self.lasted {
            Some(lasted) => spoken(lasted),
            None => format!("at least {seen}"),
        }
    }

    /// Describes why the leadership ended.
    #[must_use]
    pub fn ending(&self) -> String {
        if let Some(end) = &self.end {
            return self.describe_step_down(end);
        }
        if self.until.is_none() {
            return "still leader at the end of the evidence".to_owned();
        }

        // The leader recorded no end, so only the followers' records show it.
        match &self.received_handover {
            Some((_, has_stalled)) if *has_stalled => "work stalled".to_owned(),
            Some((Reason::Failure, _)) => "work failed".to_owned(),
            Some((reason, _)) => format!("handed over ({})", plain(reason.code())),
            None if self.is_gone => "process exited".to_owned(),
            None => "stopped responding".to_owned(),
        }
    }

    /// `end` is the code of the cause that the leader recorded.
    fn describe_step_down(&self, end: &str) -> String {
        match (self.runs.all.last().map(|run| &run.end), &self.handover) {
            (Some(End::Failed(how)), _) => format!("work failed: {}", printable(how)),
            (Some(End::Stalled), _) => "work stalled".to_owned(),
            (_, Some(reason)) if end != reason.code() => {
                format!("{} ({})", plain(end), plain(reason.code()))
            }
            _ => plain(end),
        }
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "term": self.term,
            "leader": &*self.leader,
            "from": iso(self.since),
            "established": self.established.map(iso),
            "exclusive": self.exclusive.map(iso),
            "work_from": self.work_began.map(iso),
            "work_to": self.work_ended.map(iso),
            "to": self.until.map(iso),
            "led_until": iso(self.led_until()),
            "end": self.end.as_deref(),
            "handover": self.handover.as_ref().map(Reason::code),
        })
    }
}

impl Campaign {
    pub(crate) fn describe(&self) -> String {
        let candidate = &self.candidate;
        let Some(round) = self.rounds.last() else { return format!("{candidate} campaigned") };
        let request_text = match round.ballot {
            Ballot::Vote => format!("{candidate} requested votes for T{}", round.term),
            Ballot::PreVote => format!("{candidate} requested pre-votes for T{}", round.term),
        };

        // A winner does not wait for the other answers.
        match self.describe_answers(self.elected.is_none()) {
            Some(answers) => format!("{request_text}: {answers}"),
            None => request_text,
        }
    }

    /// `Won T2: a requested votes; b granted, c had not answered`
    pub(super) fn describe_victory(&self) -> Option<String> {
        let victory = format!("Won T{}: {}", self.rounds.last()?.term, self.candidate);
        Some(match self.describe_answers(true) {
            Some(answers) => format!("{victory} requested votes; {answers}"),
            None => victory,
        })
    }

    /// Groups the voters of the last round by their answer.
    fn describe_answers(&self, has_undecided: bool) -> Option<String> {
        let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for vote in &self.rounds.last()?.votes {
            let answer = match &vote.answer {
                Answer::Granted => "granted".to_owned(),
                Answer::Refused(reason, _) => format!("refused ({})", plain(reason)),
                Answer::Failed(error) if Problem::of(error) == Problem::Unreachable => {
                    "unreachable".to_owned()
                }
                Answer::Failed(error) => format!("unreachable ({})", plain(error)),
                _ if !has_undecided => continue,
                Answer::Late => "granted late".to_owned(),
                Answer::Uncounted => "granted (not counted)".to_owned(),
                Answer::Unanswered if self.elected.is_some() => "had not answered".to_owned(),
                Answer::Unanswered => "did not answer".to_owned(),
            };
            groups.entry(answer).or_default().push(vote.voter.to_string());
        }

        let answers: Vec<String> =
            groups.iter().map(|(answer, voters)| format!("{} {answer}", list(voters))).collect();
        (!answers.is_empty()).then(|| answers.join(", "))
    }
}

impl Interval {
    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let kind = match self.kind {
            IntervalKind::Led => "led",
            IntervalKind::Leaderless => "leaderless",
            IntervalKind::Unobserved => "unobserved",
        };
        json!({ "from": iso(self.from), "to": iso(self.until), "kind": kind })
    }
}
