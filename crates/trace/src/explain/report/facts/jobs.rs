//! The jobs table of `hustings why`: each job's last success, current wait, failures and lost runs.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Line, Row, Table, when};
use crate::explain::diagnosis::health::{Health, Status};
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::history::History;
use crate::explain::timeline::moment::{Moment, iso};
use crate::name::plain;
use crate::sorting::OrderBy;
use crate::{Fact, Name, printable};
use hustings::internal::conditions::ConditionKind;

#[derive(Default)]
struct Job<'h> {
    is_continuous: bool,
    last_success: Option<Moment>,
    /// Whether that success is known only from a summary of omitted records, and so came earlier.
    is_success_thinned: bool,
    /// What the present leader last recorded, unless an attempt has ended since.
    wait: Option<Wait<'h>>,
}

struct Wait<'h> {
    at: Moment,
    code: &'h Name,
    until: Option<&'h str>,
}

/// Also returns the short form of the lost runs. `from` is the beginning of the incident.
pub(super) fn table(history: &History, state: &Health, from: Moment) -> (Table, Option<Line>) {
    let mut jobs = replay(history, state);
    let named = state.reported.iter().flat_map(|condition| condition.jobs());
    for name in named.chain(state.jobs.lost.iter().map(|lost| &lost.job)).chain(&state.jobs.paused)
    {
        jobs.entry(name).or_default();
    }

    let newest = jobs.values().filter_map(|job| job.last_success).max();
    let success = newest.map(|at| format!(": last success by {}", when(history, at)));
    let title = format!("Jobs ({}){}", jobs.len(), success.unwrap_or_default());
    let mut summary = state.jobs.summarize_failures(title, from, state.at);

    let paused = &state.jobs.paused;
    let remedy = state.advice_on_pauses(&Vec::from_iter(paused));
    let held = jobs.iter().filter_map(|(name, job)| Some((*name, job.hold(name, state)?)));
    for group in grouped(held, |(_, hold)| hold.clone()) {
        let (names, (first, hold)) = (short_list(group.iter().map(|(name, _)| name)), &group[0]);
        let remedy = remedy.clone().filter(|_| paused.contains(*first));
        summary.push(Line::new(format!("  {names}  {hold}")).with_remedy(remedy));
    }

    // The jobs in trouble come first.
    let mut rows =
        Vec::from_iter(jobs.iter().map(|(name, job)| job.row(name, history, state, from)));
    rows.order_by_key(|row| {
        let has_remedy = row.details.iter().any(|line| line.remedy.is_some());
        let failure = state.jobs.failures.get(&*row.cells[0]);
        let is_failing = failure.is_some_and(|it| it.cleared.is_none());
        (!has_remedy && row.remedy.is_none(), !is_failing, row.details.is_empty())
    });
    let lost = state.jobs.summarize_losses(|job| jobs[job].last_success, from);
    (Table { remedy, ..Table::new("Jobs", rows, summary) }, lost)
}

fn replay<'h>(history: &'h History, state: &Health) -> BTreeMap<&'h Name, Job<'h>> {
    let term = state.leader.as_ref().map(|(_, term)| *term);
    let mut jobs = BTreeMap::<&Name, Job<'_>>::new();

    for event in &history.events {
        match &event.record.fact {
            Fact::JobAttempt(attempt) => {
                let job = jobs.entry(&attempt.job).or_default();
                job.is_continuous = attempt.due.is_none();
                job.wait = None;
                if attempt.has_succeeded() {
                    (job.last_success, job.is_success_thinned) = (Some(event.at), false);
                }
            }
            Fact::Thinned { jobs: omitted, .. } => {
                for attempts in omitted.iter().filter(|attempts| attempts.succeeded > 0) {
                    let job = jobs.entry(&attempts.job).or_default();
                    (job.last_success, job.is_success_thinned) = (Some(event.at), true);
                }
            }
            Fact::JobWaiting { job, waits_for, until } if event.record.term == term => {
                let wait = Wait { at: event.at, code: waits_for, until: until.as_deref() };
                // The wait for a due time is the usual one, and its end is not recorded.
                let is_usual = matches!(&**waits_for, "nothing" | "due_time");
                jobs.entry(job).or_default().wait = (!is_usual).then_some(wait);
            }
            Fact::JobDeclared { job, schedule: Some(_), .. } => _ = jobs.entry(job).or_default(),
            _ => {}
        }
    }
    jobs
}

impl Job<'_> {
    /// Says what holds up this job in particular.
    fn hold(&self, name: &Name, state: &Health) -> Option<String> {
        let mut details = state.reported.iter().filter_map(|it| it.details.as_ref());
        let is_blocked = details.any(|details| details.blocked_jobs.contains(name));
        match &self.wait {
            _ if state.jobs.paused.contains(name) => Some("paused".to_owned()),
            Some(wait) => Some(format!("waits for: {}", plain(wait.code))),
            None => (is_blocked && state.leader.is_some())
                .then(|| "waits for: its previous run".to_owned()),
        }
    }

    fn row(&self, name: &Name, history: &History, state: &Health, from: Moment) -> Row {
        let success = match self.last_success.map(|at| when(history, at)) {
            Some(time) if self.is_success_thinned => format!("last success before {time}"),
            Some(time) => format!("last success {time}"),
            None if self.is_continuous => "continuous".to_owned(),
            None => "no success in the evidence".to_owned(),
        };

        let is_paused = state.jobs.paused.contains(name);
        let wait = match (self.hold(name, state), &self.wait) {
            (Some(hold), Some(Wait { at, until, .. })) if !is_paused => {
                let until = until.map(|it| format!(", until {}", printable(it)));
                format!("{hold}{} (as of {})", until.unwrap_or_default(), when(history, *at))
            }
            (Some(hold), _) => hold,
            _ if state.status == Status::Stopped => "waits for: a running member".to_owned(),
            _ if state.leader.is_none() => "waits for: a leader".to_owned(),
            _ if state.conditions.contains_key(ConditionKind::LeadsWithoutWork.code()) => {
                "waits for: a member that can work".to_owned()
            }
            _ => String::new(),
        };

        let json = json!({
            "job": &**name,
            "last_success": self.last_success.filter(|_| !self.is_success_thinned).map(iso),
            "waits_for": self.wait.as_ref().map(|wait| &**wait.code),
            "waits_until": self.wait.as_ref().and_then(|wait| wait.until),
        });
        Row {
            remedy: state.advice_on_pauses(&[name]).filter(|_| is_paused),
            details: state.jobs.lines(name, self.last_success, from, state.at),
            ..Row::new(vec![name.to_string(), success, wait], json)
        }
    }
}
