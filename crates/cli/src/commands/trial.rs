//! `hustings trial`: gives one member the work, and judges its release by what that member reports.
//!
//! `trial/gate.rs` waits until the member can work, and `trial/group.rs` then follows each of its
//! groups. Both poll the member, and return what they still wait for, or a `Stop`.

mod evidence;
mod gate;
mod group;
mod requests;
mod transfer;

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use humantime::format_duration;
use hustings::NodeId;
use hustings::internal::Order;
use hustings::internal::grpc::status;
use hustings::message::CallError;
use hustings::status::{ApplicationCode, Status};
use hustings_trace::internal::printable;
use tokio::signal::ctrl_c;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::admin::AdminClient;
use crate::cluster::survey::{ConnectionArgs, Group, survey};
use crate::terminal::output::stderr;
use crate::verdict::Verdict;
use gate::Gate;
use group::GroupTrial;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// The default deadline, on top of `--watch`.
const WAIT_DEFAULT: Duration = Duration::from_mins(5);
/// A member that has crashed has this long to come back and be drained.
const RESTART_WAIT: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The HOST:PORT of the member that runs the new release.
    address: String,
    /// Only check that the member and its application stay ready, and change nothing.
    #[arg(long)]
    ready_only: bool,
    /// Start an extra run of this job on the member, which must succeed. Can be repeated.
    #[arg(long, value_name = "JOB", conflicts_with = "ready_only")]
    run: Vec<String>,
    /// How long the member must work, or stay ready.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_duration)]
    watch: Duration,
    /// Give up after this long; a member with work_absent or a failing check then fails [default: 5m more than --watch].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    deadline: Option<Duration>,
    #[command(flatten)]
    reach: ConnectionArgs,
}

/// The end of a trial that has not passed, with its cause.
enum Stop {
    Failed(String),
    Undecided(String),
}

/// The result of one poll that does not stop the trial.
enum Step {
    Done,
    /// The reason to poll again.
    Waiting(String),
}

struct Trial<'a> {
    arguments: &'a Arguments,
    client: AdminClient<'a>,
    /// The member that first answered at the address.
    node: Option<NodeId>,
    groups: Vec<GroupTrial>,
    /// The last reason to wait.
    waiting: String,
    /// The condition `work_absent`, if the member reported it at the last poll.
    absence: Option<String>,
    /// The member's status at the last poll, in a group whose health check failed.
    failing_check: Option<Status>,
    next_progress_at: Instant,
}

pub(crate) async fn run(arguments: &Arguments) -> io::Result<Verdict> {
    let limit = arguments.deadline.unwrap_or(arguments.watch + WAIT_DEFAULT);
    if limit <= arguments.watch {
        let watch = format_duration(arguments.watch);
        return Err(io::Error::other(format!("--deadline must be longer than --watch, {watch}")));
    }

    let security = arguments.reach.security().map_err(io::Error::other)?;
    let mut trial = Trial {
        arguments,
        client: AdminClient::new(&arguments.address, &security, arguments.reach.timeout()),
        node: None,
        groups: Vec::new(),
        waiting: "it does not answer".to_owned(),
        absence: None,
        failing_check: None,
        next_progress_at: Instant::now() + Duration::from_secs(3),
    };

    let requests = LocalSet::new();
    let result = tokio::select! {
        result = requests.run_until(trial.conduct()) => result,
        () = sleep(limit) => Err(trial.stop_at_deadline(limit).await),
        Ok(()) = ctrl_c() => Err(Stop::Undecided(format!("interrupted: {}", trial.waiting))),
    };
    drop(requests);

    Ok(trial.conclude(result).await)
}

impl Trial<'_> {
    async fn conduct(&mut self) -> Result<(), Stop> {
        let mut gate = Gate::new(self.arguments);
        let statuses = loop {
            let answer = self.read().await?;
            match gate.check(&answer)? {
                Step::Done => break answer.unwrap_or_default(),
                Step::Waiting(reason) => self.wait(reason).await,
            }
        };

        if !self.arguments.ready_only {
            self.groups = group::plan(statuses, &self.arguments.run)?;
            while let Step::Waiting(reason) = self.poll_groups().await? {
                self.wait(reason).await;
            }
        } else if statuses[0].drained {
            say(&format!("{} stays drained until {}", statuses[0].node, self.command("undrain")));
        }
        Ok(())
    }

    async fn poll_groups(&mut self) -> Result<Step, Stop> {
        let statuses = match self.read().await? {
            Ok(statuses) => statuses,
            Err(error) => {
                for group in &mut self.groups {
                    group.record_silence(&error, &self.client).await?;
                }
                return Ok(Step::Waiting(format!("it does not answer: {error}")));
            }
        };

        let mut reasons = Vec::new();
        for group in &mut self.groups {
            let prefix = group.prefix();
            match group.advance(&statuses, self.arguments, &self.client).await {
                Ok(Step::Done) => {}
                Ok(Step::Waiting(reason)) => reasons.push(prefix + &reason),
                Err(Stop::Failed(cause)) => return Err(Stop::Failed(prefix + &cause)),
                Err(Stop::Undecided(cause)) => return Err(Stop::Undecided(prefix + &cause)),
            }
        }
        Ok(if reasons.is_empty() { Step::Done } else { Step::Waiting(reasons.join("; ")) })
    }

    /// Returns the member's status in each of its groups, or why it has not answered.
    async fn read(&mut self) -> Result<Result<Vec<Status>, CallError>, Stop> {
        let answer = ask_all_groups(&self.client).await;
        for Status { node, .. } in answer.iter().flatten() {
            if self.node.get_or_insert_with(|| node.clone()) != node {
                let cause = format!("{node} answers there too: use the member's own address");
                return Err(Stop::Undecided(cause));
            }
        }

        self.absence = answer.iter().flatten().find_map(evidence::absence);
        self.failing_check =
            answer.iter().flatten().find(|it| requests::failing_check(it).is_some()).cloned();
        Ok(answer)
    }

    /// A release that never starts looks like one that starts slowly, so it fails only now.
    async fn stop_at_deadline(&self, limit: Duration) -> Stop {
        let passed = format!("the --deadline of {} has passed", format_duration(limit));
        if let Some(absence) = &self.absence {
            return Stop::Failed(format!("{passed}: {absence}"));
        }

        if let Some(status) = &self.failing_check
            && let Some(failure) = requests::failing_check(status)
        {
            return match requests::is_another_fit(&self.client, status).await {
                true => Stop::Failed(format!("{passed}: {failure}")),
                false => {
                    Stop::Undecided(format!("{passed}: no other member is fit, and {failure}"))
                }
            };
        }
        Stop::Undecided(format!("{passed}: {}", self.waiting))
    }

    async fn wait(&mut self, reason: String) {
        if Instant::now() >= self.next_progress_at {
            self.next_progress_at = Instant::now() + PROGRESS_INTERVAL;
            let _ = writeln!(stderr(), "waiting: {}", printable(&reason));
        }
        self.waiting = reason;
        sleep(POLL_INTERVAL).await;
    }

    /// Prints the verdict, and drains a member that has failed.
    async fn conclude(&self, result: Result<(), Stop>) -> Verdict {
        let node = self.node.as_ref().map_or(self.client.address, NodeId::as_str);
        let test = if self.arguments.ready_only { "gate" } else { "trial" };
        if !matches!(result, Err(Stop::Failed(_))) {
            self.groups.iter().for_each(GroupTrial::print_jobs);
        }

        match result {
            Ok(()) => {
                say(&format!("{node} passed the {test}"));
                Verdict::Success
            }
            Err(Stop::Undecided(cause)) => {
                say(&format!("no verdict on {node}: {cause}"));
                say(&format!(
                    "Nothing was drained. Check {}, and try again.",
                    self.command("status")
                ));
                Verdict::Inconclusive
            }
            Err(Stop::Failed(cause)) => {
                say(&format!("{node} failed the {test}: {cause}"));
                let mut next_steps = self.command("trial --ready-only");
                if !self.arguments.ready_only {
                    let drained = tokio::select! {
                        drained = self.drain() => drained,
                        Ok(()) = ctrl_c() => Ok(format!("interrupted: {node} may be drained")),
                    };
                    if drained.is_ok() {
                        next_steps += &format!(" and {}", self.command("undrain"));
                    }
                    say(&drained.unwrap_or_else(|cause| format!("could not drain {node}: {cause}")));
                }
                say(&format!(
                    "To go back, restart {node} with the last good release. Then run {next_steps}."
                ));
                Verdict::Failed
            }
        }
    }

    async fn drain(&self) -> Result<String, String> {
        let AdminClient { address, security, .. } = self.client;
        let restart = async {
            while !self.client.fetch_status(None).await.is_ok_and(|it| it.leader.is_some()) {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(RESTART_WAIT, restart).await.is_err() {
            let status = self.client.fetch_status(None).await;
            if status.map_err(|error| format!("it is down ({error})"))?.leader.is_none() {
                return Err("it knows no leader".to_owned());
            }
        }

        // Check this here: the member accepts a drain whenever another one leads, even an idle one.
        let all = survey(&[address.to_owned()], security, self.client.timeout).await;
        if all.groups.values().any(|group| self.lacks_spare(group)) {
            return Err("no other member can run the work".to_owned());
        }

        // The member is at fault, so its runs get only the drain limit.
        let order = Order::Drain { member: self.node.clone(), force: false, waits: false };
        let done = crate::cluster::admin::handover::send(&self.client, &order, None).await;
        done.map_err(|error| error.to_string())
    }

    /// Whether it is known that no other member could run the group's work.
    fn lacks_spare(&self, group: &Group) -> bool {
        let mut others = group.statuses.values().filter(|it| Some(&it.node) != self.node.as_ref());
        group.partial.is_none()
            && !group.statuses.values().all(evidence::is_new_group)
            && !others.any(can_work)
    }

    /// Quotes a command for this member.
    fn command(&self, words: &str) -> String {
        format!("`hustings {words} {}{}`", self.client.address, self.arguments.reach.tls_flag())
    }
}

async fn ask_all_groups(client: &AdminClient<'_>) -> Result<Vec<Status>, CallError> {
    let AdminClient { address, security, timeout, .. } = *client;
    let first = status::ask(address, None, security, timeout).await?;

    let mut statuses = Vec::new();
    for group in first.groups.iter().filter(|group| **group != first.group) {
        statuses.push(status::ask(address, Some(group), security, timeout).await?);
    }
    statuses.insert(0, first);
    Ok(statuses)
}

/// Prints a line. A closed pipe must neither end the trial nor change its verdict.
fn say(line: &str) {
    let _ = writeln!(io::stdout(), "{}", printable(line));
}

fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    let range = Duration::from_secs(1)..=Duration::from_hours(30 * 24);
    let duration = humantime::parse_duration(text).ok().filter(|it| range.contains(it));
    duration.ok_or("expected a duration from 1s to 30days, such as 30s or 5m")
}

fn can_work(status: &Status) -> bool {
    !status.drained && !status.witness && gate::application(status) == Some(ApplicationCode::Ready)
}
