//! `hustings watch`: polls the members, and prints each change.
//!
//! Each poll becomes a set of facts, which is compared with the previous one. The text output
//! prints a periodic summary in place of the changes that retries of failing work cause.

mod change_log;
pub(super) mod live_view;
mod work_lanes;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use hustings::observer::ConditionKind;
use hustings::observer::Severity;
use hustings::status::Working;
use hustings::status::{ConditionStatus, JobLossStatus, JobStatus, Status};
use hustings_trace::internal::judge::{ProblemKind, describe_rating};
use serde::Serialize;
use serde_json::{Value, json};

use crate::cluster::health::{Health, several_leaders};
use crate::cluster::jobs;
use crate::cluster::summary::{self, partial, work};
use crate::cluster::survey::{ConnectionArgs, Group, Survey, Surveyor, is_only_member};
use crate::verdict::Verdict;
pub(crate) use change_log::ChangeLog;

#[derive(Debug, Args)]
pub(crate) struct Watch {
    /// The HOST:PORT of one or more members, as in the peer list.
    #[arg(value_name = "ADDRESS", required = true)]
    pub(crate) addresses: Vec<String>,
    /// Open a full-screen view, with keys to hand leadership over.
    #[arg(long)]
    pub(crate) tui: bool,
    /// Print each change as a line of JSON, without folding retries.
    #[arg(long, conflicts_with = "tui")]
    json: bool,
    /// Contact only the given addresses, and show their view of the other members.
    #[arg(long, conflicts_with = "tui")]
    alone: bool,
    #[command(flatten)]
    pub(crate) reach: ConnectionArgs,
}

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn run(arguments: Watch, out: &mut dyn Write) -> io::Result<Verdict> {
    let Watch { addresses, reach, json, alone, .. } = arguments;
    let security = reach.security().map_err(io::Error::other)?;
    let mut surveyor = Surveyor::new(&addresses, &security, reach.timeout(), alone)
        .with_tls_flag(reach.tls_flag());
    let mut previous = Facts::new();
    let mut log = ChangeLog::default();
    let started = Instant::now();
    loop {
        let survey = surveyor.survey().await;
        let lines = if json {
            let facts = facts(&survey);
            let lines = changes_json(&previous, &facts);
            previous = facts;
            lines
        } else {
            log.lines(&survey, started.elapsed())
        };

        for change in lines {
            writeln!(out, "{change}")?;
        }
        out.flush()?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The current state of each subject: a group, its verdict, a member, a condition or an address.
type Facts = BTreeMap<String, Fact>;

#[derive(Debug, PartialEq)]
struct Fact {
    topic: Topic,
    state: String,
    /// Extra fields for `--json`: an object, or null.
    fields: Value,
    /// A condition's severity, and whether it blocks a rollout.
    rating: Option<(Severity, bool)>,
    /// The text that follows `state`, except in JSON.
    suffix: String,
    /// A condition's remedy, which follows `suffix` the first time.
    remedy: Option<String>,
    /// The age of the work's last progress, with a verdict. Its growth is no change.
    progress_ago_ms: Option<u64>,
}

/// The kind of a fact, which decides whether its changes can be folded.
#[derive(Debug, PartialEq)]
enum Topic {
    Leader,
    Verdict {
        group: String,
    },
    Role {
        group: String,
        is_ready: bool,
    },
    Condition,
    /// The condition `job_overdue`, which comes and goes with the backoff before each retry.
    Overdue {
        group: String,
    },
    /// A member or an address that gave no status.
    Contact,
}

impl Fact {
    fn new(topic: Topic, state: String) -> Fact {
        Fact {
            topic,
            state,
            fields: Value::Null,
            rating: None,
            suffix: String::new(),
            remedy: None,
            progress_ago_ms: None,
        }
    }

    /// Sorts conditions after the other facts, and the worst of them first.
    fn rank(&self) -> Option<Reverse<(Severity, bool)>> {
        self.rating.map(Reverse)
    }
}

fn changes_json(previous: &Facts, facts: &Facts) -> Vec<String> {
    #[derive(Serialize)]
    struct Line<'a> {
        at_unix_ms: u128,
        #[serde(flatten)]
        fields: Option<&'a serde_json::Map<String, Value>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        progress_ago_ms: Option<u64>,
        state: Option<&'a str>,
        subject: &'a str,
    }
    let at_unix_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let line = |subject: &str, fact: Option<&Fact>| {
        let fields = fact.and_then(|fact| fact.fields.as_object());
        let state = fact.map(|fact| fact.state.as_str());
        let progress_ago_ms = fact.and_then(|fact| fact.progress_ago_ms);
        // Serializing strings and numbers cannot fail.
        serde_json::to_string(&Line { at_unix_ms, fields, progress_ago_ms, state, subject })
            .unwrap_or_default()
    };

    // One line for each changed subject, with `None` if it has disappeared.
    let mut changed = Vec::from_iter(facts);
    changed.retain(|(subject, fact)| {
        previous
            .get(*subject)
            .is_none_or(|old| old.state != fact.state || old.fields != fact.fields)
    });
    changed.sort_by_key(|(_, fact)| fact.rank());

    let removed = previous.keys().filter(|subject| !facts.contains_key(*subject));
    let changed = changed.into_iter().map(|(subject, fact)| line(subject, Some(fact)));
    changed.chain(removed.map(|subject| line(subject, None))).collect()
}

/// Derives the facts of one poll. A subject is `GROUP`, `GROUP NODE`, `GROUP NODE CONDITION`,
/// `GROUP job NAME`, `verdict of GROUP` or an address.
fn facts(survey: &Survey) -> Facts {
    let mut facts = Facts::new();
    for (name, group) in &survey.groups {
        let health = Health::of(group);
        facts.insert(name.clone(), leader_fact(group));
        facts.insert(format!("verdict of {name}"), verdict_fact(name, &health));
        for job in jobs::of(group) {
            facts.extend(job_fact(job).map(|fact| (format!("{name} job {}", job.name), fact)));
        }

        for (node, status) in &group.statuses {
            facts.insert(format!("{name} {node}"), role_fact(name, status));
            for condition in &status.conditions {
                let subject = format!("{name} {node} {}", condition.kind);
                facts.insert(subject, condition_fact(name, &health, status, condition));
            }
        }
        for node in group.absent() {
            let state = match (group.partial, group.unreachable.get(node)) {
                (Some(_), _) => partial::state(group, node),
                (None, Some((_, error))) => format!("does not answer: {error}"),
                (None, None) => continue,
            };
            facts.insert(format!("{name} {node}"), Fact::new(Topic::Contact, state));
        }
    }
    for (address, error) in &survey.unanswered {
        facts.insert(address.clone(), Fact::new(Topic::Contact, error.to_string()));
    }
    facts
}

fn verdict_fact(name: &str, health: &Health) -> Fact {
    Fact {
        fields: health.to_json(),
        suffix: health.progress().map(|age| format!(" ({age})")).unwrap_or_default(),
        progress_ago_ms: health.progress_ago_ms,
        ..Fact::new(Topic::Verdict { group: name.to_owned() }, health.to_string())
    }
}

fn role_fact(group: &str, status: &Status) -> Fact {
    let mut words = vec![status.role.as_str(), if status.ready { "ready" } else { "not ready" }];
    if status.working == Working::Yes {
        words.push(work::started(status));
    }
    Fact::new(Topic::Role { group: group.to_owned(), is_ready: status.ready }, words.join(", "))
}

fn condition_fact(
    name: &str,
    health: &Health,
    status: &Status,
    condition: &ConditionStatus,
) -> Fact {
    let ConditionStatus { kind, message, advice, .. } = condition;
    let topic = match kind.known() {
        Some(ConditionKind::JobOverdue) => Topic::Overdue { group: name.to_owned() },
        _ => Topic::Condition,
    };

    let rating @ (severity, blocks) = condition.rating();
    Fact {
        fields: json!({ "severity": severity.code(), "blocks_rollout": blocks, "advice": advice }),
        rating: Some(rating),
        suffix: format!(
            " [{}]",
            describe_rating(Some(severity), blocks && !is_only_member(status))
        ),
        remedy: remedy_for(health, status, condition),
        ..Fact::new(topic, message.clone())
    }
}

/// A follower's report of jobs may be no problem of its own, because the leader has the same.
fn remedy_for(health: &Health, status: &Status, condition: &ConditionStatus) -> Option<String> {
    let kind = ProblemKind::Condition(condition.kind.clone());
    let mut alike = health.judgement.problems.iter().filter(|problem| problem.kind == kind);
    let own = alike.clone().find(|problem| problem.node.as_deref() == Some(status.node.as_str()));
    Some(health.filled_in(own.or_else(|| alike.next())?.remedy.as_ref()?))
}

/// Leaves out successes, which would make a line of every run.
fn job_fact(job: &JobStatus) -> Option<Fact> {
    let mut parts = summary::jobs::orders(job);
    if let Some(JobLossStatus { first, due, count, reason, .. }) = jobs::losses(job).last() {
        parts.push(match count {
            1 => format!("last lost the run due {due} ({reason})"),
            _ => format!("last lost {count} runs, due {first} to {due} ({reason})"),
        });
    }

    let fields = json!({ "paused": job.paused, "ordered": job.ordered, "last_loss": jobs::losses(job).last() });
    (!parts.is_empty()).then(|| Fact { fields, ..Fact::new(Topic::Condition, parts.join("; ")) })
}

fn leader_fact(group: &Group) -> Fact {
    let (leader, reporter) = (group.leader(), group.reporter());
    let leads = leader.map(|(leader, term)| format!("{leader} leads term {term}"));
    let state = several_leaders(group).or(leads).unwrap_or_else(|| "no leader".to_owned());
    let term = leader.map(|(_, term)| term);
    let fields = json!({
        "cluster": reporter.map(|status| &status.cluster),
        "group": reporter.map(|status| &status.group),
        "leader": leader.map(|(leader, _)| leader),
        "term": term,
        "fence": term,
        "exclusive": leader.and_then(|(leader, _)| group.statuses.get(leader)?.exclusive),
        "advertised": leader.and(reporter).and_then(|status| status.advertised.as_deref()),
    });
    Fact { fields, ..Fact::new(Topic::Leader, state) }
}

#[cfg(test)]
pub(crate) mod tests;
