//! Carries out the commands of remedies, as an operator who pastes each.

use std::collections::BTreeSet;

use clap::ArgMatches;
use hustings::NodeId;
use hustings::internal::{ElectorInternals, Order};
use hustings::status::JobOrder;

use super::stage::Stage;

/// Returns the verbs of the commands that change anything.
pub(super) async fn paste(stage: &Stage, remedies: &BTreeSet<String>) -> Vec<String> {
    let quoted = remedies.iter().flat_map(|remedy| remedy.split('`').skip(1).step_by(2));

    let mut verbs = Vec::new();
    for command in quoted.filter(|it| it.starts_with("hustings ")) {
        let command = fill_in(stage, command).await;
        let matches = crate::command().try_get_matches_from(command.split(' '));
        let matches = matches.unwrap_or_else(|error| panic!("{command}: {error}"));
        let Some((verb, order)) = order_of(&matches) else { continue };

        let member = match &order {
            Order::Undrain { member: Some(member) } => member.clone(),
            _ => stage.cluster.leader().await,
        };
        let result = loop {
            if let Some(result) = stage.cluster.elector(&member).execute(order.clone()).await {
                break result;
            }
        };
        result.unwrap_or_else(|refusal| panic!("{command}: {refusal}"));
        verbs.push(verb);
    }
    verbs
}

/// Replaces the placeholders by what `status` and `job list` show.
async fn fill_in(stage: &Stage, command: &str) -> String {
    let mut command = command.replace("HOST:PORT", "member:2");
    if command.contains("MEMBER") {
        command = command.replace("MEMBER", stage.followers().await[0].as_str());
    }
    if command.contains("TIME") {
        let status = stage.cluster.elector(stage.cluster.leader().await).status().await;
        let loss = status.jobs.iter().find_map(|job| job.lost.last()).expect("a lost run");
        command = command.replace("TIME", &loss.due);
    }
    command
}

/// Returns `None` for a command that only reads.
fn order_of(matches: &ArgMatches) -> Option<(String, Order)> {
    let (verb, arguments) = matches.subcommand().expect("a command");
    let node = |id| text(arguments, id).map(|name| NodeId::new(name).expect("a name"));

    let order = match verb {
        "status" | "why" | "explain" | "stats" => return None,
        "job" => return job_order_of(arguments),
        "transfer" => Order::Transfer { to: node("to_member"), waits: !arguments.get_flag("now") },
        "resign" => Order::Resign,
        "undrain" => Order::Undrain { member: node("member") },
        "add-member" => Order::AddMember { node: node("node")?, address: "member:2".to_owned() },
        _ => panic!("no scene pastes `{verb}`"),
    };
    Some((verb.to_owned(), order))
}

fn job_order_of(matches: &ArgMatches) -> Option<(String, Order)> {
    let (verb, arguments) = matches.subcommand().expect("a command");
    let name = || text(arguments, "name").expect("one job");

    let order = match verb {
        "list" => return None,
        "run" => JobOrder::run(name()),
        "pause" => JobOrder::pause(name()),
        "resume" => JobOrder::resume(name()),
        "cancel" => JobOrder::cancel(name()),
        "retry" => match text(arguments, "due") {
            Some(due) => JobOrder::retry(name()).due(humantime::parse_rfc3339(due).expect(due)),
            None => JobOrder::retry(name()),
        },
        _ => panic!("no scene pastes `job {verb}`"),
    };
    Some((format!("job {verb}"), Order::Job(order)))
}

fn text<'m>(arguments: &'m ArgMatches, id: &str) -> Option<&'m str> {
    arguments.get_raw(id)?.next()?.to_str()
}
