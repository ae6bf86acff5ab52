//! `hustings status` and `hustings watch`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{Duration, SystemTime};

use clap::Args;
use hustings::NodeId;
use hustings::status::Status;
use hustings::trace::printable;
use serde_json::json;

use super::Verdict;
use super::survey::{Group, Reach, Survey, age, survey};
use super::table::table;

const EXAMPLES: &str = "\
The other members are found from the first that answers. Whoever cannot be
reached is shown as such.

Exit status: 0 if all members answer, are ready and follow the same leader, and
nothing is wrong; 1 otherwise; 2 for wrong arguments.

Examples:
  hustings status 127.0.0.1:7300
  hustings status planner-0:7300 --json | jq -r .leader
  hustings status 127.0.0.1:7300 --elections
      who asked whom for a vote, who refused, and why";

/// Whom to ask.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Ask {
    /// The address of a member, or of several: host:port, as in the list of peers.
    #[arg(value_name = "ADDRESS", required = true)]
    addresses: Vec<String>,
    /// Print what each member says as a line of JSON.
    #[arg(long)]
    json: bool,
    /// Add the last elections as the leader saw them, with every answer and its reason.
    #[arg(long)]
    elections: bool,
    #[command(flatten)]
    reach: Reach,
}

/// Whom to watch.
#[derive(Debug, Args)]
pub(crate) struct Watch {
    /// The address of a member, or of several: host:port, as in the list of peers.
    #[arg(value_name = "ADDRESS", required = true)]
    pub(crate) addresses: Vec<String>,
    /// Show it all on a screen that stays, with keys to hand leadership over.
    #[arg(long)]
    pub(crate) tui: bool,
    /// Print each change as a line of JSON: `at_unix_ms`, `subject`, and `state`, which is null when
    /// the subject is over.
    #[arg(long, conflicts_with = "tui")]
    json: bool,
    #[command(flatten)]
    pub(crate) reach: Reach,
}

pub(crate) async fn run(arguments: Ask, out: &mut dyn Write) -> io::Result<Verdict> {
    let Ask { addresses, json, elections, reach } = arguments;
    let security = match reach.security() {
        Ok(security) => security,
        Err(reason) => return super::unusable(out, &reason),
    };
    let survey = survey(&addresses, &security, reach.limit()).await;
    if json {
        print_json(&survey, out)?;
    } else {
        print(&survey, elections, out)?;
    }
    let is_well = survey.nowhere.is_empty() && survey.groups.values().all(is_well);
    Ok(if is_well { Verdict::Held } else { Verdict::Failed })
}

fn print_json(survey: &Survey, out: &mut dyn Write) -> io::Result<()> {
    for status in survey.groups.values().flat_map(|group| group.answers.values()) {
        writeln!(out, "{}", status.to_json())?;
    }
    let silent = survey.groups.values().flat_map(|group| group.silent.values());
    for (address, error) in silent.chain(&survey.nowhere) {
        let row = BTreeMap::from([("address", address.clone()), ("error", error.to_string())]);
        writeln!(out, "{}", serde_json::to_string(&row)?)?;
    }
    Ok(())
}

pub(crate) fn print(survey: &Survey, elections: bool, out: &mut dyn Write) -> io::Result<()> {
    for (name, group) in &survey.groups {
        writeln!(out, "{}: {}", printable(name), headline(group))?;
        if let Some(sentence) = last_change(group) {
            writeln!(out, "  {sentence}")?;
        }
        let pace = group.witness().and_then(|status| status.heartbeat_ms.zip(status.promise_ms));
        if let Some((heartbeat, promise)) = pace {
            writeln!(out, "  heartbeats every {heartbeat} ms, promises of {promise} ms")?;
        }
        let answers = group.answers.values();
        let expiries = answers.filter_map(|it| Some((it.certificate_remaining_ms?, &it.node)));
        if let Some((ms, node)) = expiries.min() {
            writeln!(out, "  first certificate expiry: {node}, {} left", age(ms))?;
        }
        writeln!(out)?;
        table(&rows(group), out)?;
        for trouble in troubles(group).into_iter().chain(missing_traces(group)) {
            writeln!(out, "\n{trouble}")?;
        }
        if elections && let Some(status) = group.witness() {
            for election in &status.elections {
                write!(out, "\n{} ago, seen by {}: ", age(election.ago_ms), status.node)?;
                for line in election.told.trim_end().lines() {
                    writeln!(out, "{}", printable(line))?;
                }
            }
        }
        writeln!(out)?;
    }
    for (address, error) in &survey.nowhere {
        writeln!(out, "{}", printable(&format!("{address}: {error}")))?;
    }
    Ok(())
}

/// How the leader was elected, as it told it itself; or else what became of the newest election.
pub(crate) fn last_change(group: &Group) -> Option<String> {
    let status = group.witness()?;
    let own = status.elections.iter().rev().find(|election| election.candidate == status.node);
    let election = own.or(status.elections.last())?;
    let sentence = printable(election.told.lines().next()?);
    Some(format!("{sentence}, {} ago", age(election.ago_ms)))
}

pub(crate) fn headline(group: &Group) -> String {
    if let Some(several) = several_leaders(group) {
        return several;
    }
    let Some((leader, term)) = group.leader() else { return "nobody leads".to_owned() };
    let mut line = format!("{leader} leads term {term}");
    match group.answers.get(leader) {
        Some(status) => {
            if let Some(ms) = status.leader_ms {
                line += &format!(" for {}", age(ms));
            }
            line += match status.working.as_str() {
                "yes" => ", its work runs",
                "stalled" => ", its work is stalled",
                _ => ", no work runs",
            };
        }
        None => line += ", as others say: it does not answer",
    }
    let advertised = group.witness().and_then(|status| status.advertised.as_deref());
    line + &advertised.map(|text| format!(", at {}", printable(text))).unwrap_or_default()
}

/// `3 leaders: a (term 7), b (term 9), c (term 12)`, if more than one member says that it leads.
fn several_leaders(group: &Group) -> Option<String> {
    let leaders = group.leaders();
    let each = leaders.iter().map(|status| format!("{} (term {})", status.node, status.term));
    let each = each.collect::<Vec<_>>().join(", ");
    (leaders.len() > 1).then(|| format!("{} leaders: {each}", leaders.len()))
}

const HEADER: [&str; 8] = ["member", "address", "role", "term", "ready", "disk", "traces", "says"];

/// Why elections are not exported: a line for each reason, with the members that give it. None of
/// them makes a cluster unhealthy.
fn missing_traces(group: &Group) -> Vec<String> {
    let mut members: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for status in group.answers.values() {
        if let Some(telemetry) = status.telemetry.as_ref().filter(|it| it.exported == Some(false)) {
            members.entry(&telemetry.message).or_default().push(status.node.as_str());
        }
    }
    let line = |(reason, members): (&str, Vec<&str>)| {
        format!("elections of {} are not exported: {}", members.join(", "), printable(reason))
    };
    members.into_iter().map(line).collect()
}

fn rows(group: &Group) -> Vec<Vec<String>> {
    let or_dash =
        |text: Option<&str>| text.filter(|text| !text.is_empty()).unwrap_or("-").to_owned();
    let mut rows = vec![HEADER.map(str::to_owned).to_vec()];
    for node in group.members() {
        let address = or_dash(group.address_of(node));
        let Some(status) = group.answers.get(node) else {
            let says = match group.silent.get(node) {
                Some((_, error)) => format!("does not answer: {error}"),
                None => "its address is not known".to_owned(),
            };
            let dash = || "-".to_owned();
            rows.push(vec![
                node.to_string(),
                address,
                dash(),
                dash(),
                dash(),
                dash(),
                dash(),
                says,
            ]);
            continue;
        };
        let own = status.member(node);
        let voter = if own.is_none_or(|own| own.voter) { "" } else { " without a vote" };
        rows.push(vec![
            node.to_string(),
            address,
            format!("{}{voter}", status.role),
            status.term.to_string(),
            if status.ready { "yes" } else { "no" }.to_owned(),
            or_dash(own.map(|own| own.disk.as_str())),
            match status.telemetry.as_ref().and_then(|telemetry| telemetry.exported) {
                Some(true) => "yes",
                Some(false) => "no",
                None => "unknown",
            }
            .to_owned(),
            or_dash(own.and_then(|own| own.says.as_deref())),
        ]);
    }
    rows
}

/// What is wrong, each with what to do.
pub(crate) fn troubles(group: &Group) -> Vec<String> {
    let mut troubles = Vec::new();
    let (leader, several) = (group.leader(), several_leaders(group));
    if let Some(several) = &several {
        troubles.push(format!(
            "{several}\n  If leadership changed while they were asked, this is gone when you ask again. Otherwise these are separate \
             clusters with one name: keep the one with the highest term; stop the others, empty their disks, and add them again."
        ));
    }
    for status in group.answers.values() {
        let node = &status.node;
        let follows_another = status.leader.as_ref().map(|named| (named, status.term)) != leader;
        if leader.is_some() && several.is_none() && follows_another {
            troubles.push(format!("{node} {}", follows(status)));
        }
        if let Some(reason) = &status.unready {
            troubles.push(format!("{node} is not ready: {}", printable(reason)));
        }
        for condition in &status.conditions {
            troubles.push(format!(
                "{node}, for {}: {}\n  {}",
                age(condition.for_ms),
                printable(&condition.message),
                printable(&condition.advice)
            ));
        }
    }
    let versions: BTreeMap<&str, &NodeId> =
        group.answers.values().map(|status| (status.version.as_str(), &status.node)).collect();
    if versions.len() > 1 {
        let each: Vec<_> =
            versions.iter().map(|(version, node)| format!("{node} {version}")).collect();
        troubles.push(format!("releases differ: {}", printable(&each.join(", "))));
    }
    troubles
}

fn is_well(group: &Group) -> bool {
    let all_answer = group.members().iter().all(|node| group.answers.contains_key(*node));
    all_answer && group.leader().is_some() && troubles(group).is_empty()
}

fn follows(status: &Status) -> String {
    match &status.leader {
        Some(leader) => format!("follows {leader} of term {}", status.term),
        None => format!("knows no leader in term {}", status.term),
    }
}

/// Between two questions to the members.
pub(crate) const PAUSE: Duration = Duration::from_millis(250);

/// Prints each change, until it is interrupted.
pub(crate) async fn watch(arguments: Watch, out: &mut dyn Write) -> io::Result<Verdict> {
    let Watch { addresses, reach, json, .. } = arguments;
    let security = match reach.security() {
        Ok(security) => security,
        Err(reason) => return super::unusable(out, &reason),
    };
    let mut known = Facts::new();
    loop {
        let facts = facts(&survey(&addresses, &security, reach.limit()).await);
        let lines = if json { changes_json(&known, &facts) } else { changes(&known, &facts) };
        for change in lines {
            writeln!(out, "{change}")?;
        }
        out.flush()?;
        known = facts;
        tokio::time::sleep(PAUSE).await;
    }
}

/// What is known, by its subject.
pub(crate) type Facts = BTreeMap<String, String>;

/// What is new and what is over, each as a line with the time of day.
pub(crate) fn changes(known: &Facts, facts: &Facts) -> Vec<String> {
    let time = time_of_day(SystemTime::now());
    let line = |(subject, fact): (&str, Option<&str>)| {
        format!("{time}  {}: {}", printable(subject), printable(fact.unwrap_or("over")))
    };
    differences(known, facts).map(line).collect()
}

fn changes_json(known: &Facts, facts: &Facts) -> Vec<String> {
    let at = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let line = |(subject, fact)| json!({ "at_unix_ms": at, "subject": subject, "state": fact });
    differences(known, facts).map(|change| line(change).to_string()).collect()
}

/// Each subject that has changed, with `None` if it is over.
fn differences<'f>(
    known: &'f Facts,
    facts: &'f Facts,
) -> impl Iterator<Item = (&'f str, Option<&'f str>)> {
    let news = facts.iter().filter(|(subject, fact)| known.get(*subject) != Some(fact));
    let over = known.keys().filter(|subject| !facts.contains_key(*subject));
    let news = news.map(|(subject, fact)| (subject.as_str(), Some(fact.as_str())));
    news.chain(over.map(|subject| (subject.as_str(), None)))
}

/// What is worth a line when it changes.
pub(crate) fn facts(survey: &Survey) -> Facts {
    let mut facts = Facts::new();
    for (name, group) in &survey.groups {
        let leads = group.leader().map(|(leader, term)| format!("{leader} leads term {term}"));
        let leads = several_leaders(group).or(leads);
        facts.insert(name.clone(), leads.unwrap_or_else(|| "nobody leads".to_owned()));
        for (node, status) in &group.answers {
            let ready = if status.ready { "ready" } else { "not ready" };
            let works = if status.working == "yes" { ", its work runs" } else { "" };
            facts.insert(format!("{name} {node}"), format!("{}, {ready}{works}", status.role));
            for condition in &status.conditions {
                let subject = format!("{name} {node} {}", condition.kind);
                facts.insert(subject, condition.message.clone());
            }
        }
        for (node, (_, error)) in &group.silent {
            facts.insert(format!("{name} {node}"), format!("does not answer: {error}"));
        }
    }
    for (address, error) in &survey.nowhere {
        facts.insert(address.clone(), error.to_string());
    }
    facts
}

/// `12:03:04`, in UTC.
fn time_of_day(now: SystemTime) -> String {
    let s = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() % 86_400;
    format!("{:02}:{:02}:{:02}", s / 3_600, s / 60 % 60, s % 60)
}
