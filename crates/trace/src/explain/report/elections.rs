//! The text and JSON of leaderships, campaigns and intervals.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::words::list;
use crate::explain::timeline::{
    Answer, Campaign, End, Era, Interval, IntervalKind, Moment, Problem, Reason, iso, spoken,
};
use crate::{Ballot, plain, printable};

impl Era {
    /// Returns how long this leadership lasted, as text such as `4.00 s`. The text begins with
    /// `at least` if the records hold neither its election nor its total duration.
    #[must_use]
    pub fn tenure(&self) -> String {
        let seen = spoken(self.until.unwrap_or(self.led_until()).since(self.since));
        match self.lasted.filter(|_| !self.has_beginning) {
            Some(lasted) => spoken(lasted),
            None if self.has_beginning => seen,
            None => format!("at least {seen}"),
        }
    }

    /// Describes why the leadership ended.
    #[must_use]
    pub fn ending(&self) -> String {
        match (&self.end, self.until) {
            (Some(end), _) => match (self.runs.all.last().map(|run| &run.end), &self.handover) {
                (Some(End::Failed(how)), _) => format!("work failed: {}", printable(how)),
                (Some(End::Stalled), _) => "work stalled".to_owned(),
                (_, Some(reason)) if *end != reason.code() => {
                    format!("{} ({})", plain(end), plain(reason.code()))
                }
                _ => plain(end),
            },
            (None, Some(_)) => match &self.received_handover {
                Some((_, true)) => "work stalled".to_owned(),
                Some((Reason::Failure, _)) => "work failed".to_owned(),
                Some((reason, _)) => format!("handed over ({})", plain(reason.code())),
                None if self.is_gone => "process exited".to_owned(),
                None => "stopped responding".to_owned(),
            },
            (None, None) => "still leader at the end of the evidence".to_owned(),
        }
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let at = |moment: Option<Moment>| moment.map(iso);
        json!({
            "term": self.term,
            "leader": &*self.leader,
            "from": iso(self.since),
            "established": at(self.established),
            "exclusive": at(self.exclusive),
            "work_from": at(self.work_began),
            "work_to": at(self.work_ended),
            "to": at(self.until),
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
