//! `hustings status` and `hustings watch`.

pub(crate) mod partial;
mod work;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{Duration, SystemTime};

use clap::Args;
use hustings::NodeId;
use hustings::status::{ConditionStatus, Status};
use hustings::trace::printable;
use serde::Serialize;
use serde_json::{Value, json};

use self::partial::Contact;
use super::Verdict;
use super::survey::{Group, Partial, Reach, Survey, Surveyor, age};
use super::table::table;

/// Whom to ask.
#[derive(Debug, Args)]
pub(crate) struct Ask {
    /// The HOST:PORT of one or more members, as in the peer list.
    #[arg(value_name = "ADDRESS", required = true)]
    addresses: Vec<String>,
    /// Print one line of JSON per member.
    #[arg(long)]
    json: bool,
    /// Also show recent elections, with each vote and its reason.
    #[arg(long)]
    elections: bool,
    /// Contact only the given addresses, and show their view of the other members.
    #[arg(long)]
    alone: bool,
    #[command(flatten)]
    reach: Reach,
}

/// Whom to watch.
#[derive(Debug, Args)]
pub(crate) struct Watch {
    /// The HOST:PORT of one or more members, as in the peer list.
    #[arg(value_name = "ADDRESS", required = true)]
    pub(crate) addresses: Vec<String>,
    /// Open a full-screen view, with keys to hand leadership over.
    #[arg(long)]
    pub(crate) tui: bool,
    /// Print each change as a line of JSON.
    #[arg(long, conflicts_with = "tui")]
    json: bool,
    /// Contact only the given addresses, and show their view of the other members.
    #[arg(long, conflicts_with = "tui")]
    alone: bool,
    #[command(flatten)]
    pub(crate) reach: Reach,
}

pub(crate) async fn run(arguments: Ask, out: &mut dyn Write) -> io::Result<Verdict> {
    let Ask { addresses, json, elections, alone, reach } = arguments;
    let security = match reach.security() {
        Ok(security) => security,
        Err(reason) => return super::unusable(out, &reason),
    };
    let survey = Surveyor::new(&addresses, &security, reach.limit(), alone).survey().await;
    if json {
        print_json(&survey, out)?;
    } else {
        print(&survey, elections, out)?;
    }
    let worst = |verdict| survey.groups.values().any(|group| judge(group) == verdict);
    Ok(if !survey.nowhere.is_empty() || worst(Verdict::Failed) {
        Verdict::Failed
    } else if worst(Verdict::Unproven) {
        Verdict::Unproven
    } else {
        Verdict::Held
    })
}

fn print_json(survey: &Survey, out: &mut dyn Write) -> io::Result<()> {
    for status in survey.groups.values().flat_map(|group| group.answers.values()) {
        writeln!(out, "{}", status.to_json())?;
    }
    for group in survey.groups.values().filter(|group| group.partial.is_some()) {
        for node in group.absent() {
            writeln!(out, "{}", partial::to_json(group, node))?;
        }
    }
    let direct = survey.groups.values().filter(|group| group.partial.is_none());
    let silent = direct.flat_map(|group| group.silent.values());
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
            writeln!(out, "  heartbeats every {heartbeat} ms, lease {promise} ms")?;
        }
        let answers = group.answers.values();
        let expiries = answers.filter_map(|it| Some((it.certificate_remaining_ms?, &it.node)));
        if let Some((ms, node)) = expiries.min() {
            writeln!(out, "  first certificate expiry: {node}, {} left", age(ms))?;
        }
        writeln!(out)?;
        table(&rows(group), out)?;
        let notes = partial::note(group).into_iter().chain(troubles(group));
        for trouble in notes.chain(work::notes(group)).chain(missing_traces(group)) {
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
    let Some((leader, term)) = group.leader() else { return "no leader".to_owned() };
    let mut line = format!("{leader} leads term {term}");
    match group.answers.get(leader) {
        Some(status) => {
            if let Some(ms) = status.leader_ms {
                line += &format!(" for {}", age(ms));
            }
            line += &format!(", {}", work::headline(group, status));
        }
        None if group.partial.is_some() => {
            line += &format!(", as seen by {}", partial::sources(group));
        }
        None => line += " according to other members, but does not answer",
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

const HEADER: [&str; 9] =
    ["member", "address", "role", "term", "ready", "disk", "traces", "work", "note"];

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
            if group.partial.is_some() {
                rows.push([vec![node.to_string(), address], partial::cells(group, node)].concat());
                continue;
            }
            let says = match group.silent.get(node) {
                Some((_, error)) => format!("does not answer: {error}"),
                None => "address unknown".to_owned(),
            };
            let unknown = std::iter::repeat_n("-".to_owned(), HEADER.len() - 3);
            rows.push(
                [node.to_string(), address].into_iter().chain(unknown).chain([says]).collect(),
            );
            continue;
        };
        let own = status.member(node);
        let voter = if own.is_none_or(|own| own.voter) { "" } else { " (non-voter)" };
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
            or_dash(status.work.as_ref().map(|work| work.state.as_str())),
            or_dash(own.and_then(|own| own.says.as_deref())),
        ]);
    }
    rows
}

/// What is wrong, each with what to do.
pub(crate) fn troubles(group: &Group) -> Vec<String> {
    [faults(group), mismatches(group)].concat()
}

/// The troubles that make the command fail.
fn faults(group: &Group) -> Vec<String> {
    let mut troubles = Vec::new();
    let (leader, several) = (group.leader(), several_leaders(group));
    if let Some(several) = &several {
        troubles.push(format!(
            "{several}\n  Run the command again: leadership may have changed during the query. If this persists, these are separate \
             clusters with the same name. Keep the one with the highest term; stop the other clusters' members, empty their data directories, and add them again."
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
        let conditions = status.conditions.iter().filter(|it| it.kind != OTHER_TIMING);
        troubles.extend(conditions.map(|condition| described(node, condition)));
    }
    troubles.extend(partial::troubles(group));
    troubles
}

/// Differences between members. They are no fault, because a rolling restart passes through them.
fn mismatches(group: &Group) -> Vec<String> {
    let mut differences = Vec::new();
    for status in group.answers.values() {
        let conditions = status.conditions.iter().filter(|it| it.kind == OTHER_TIMING);
        differences.extend(conditions.map(|condition| described(&status.node, condition)));
    }
    let versions: BTreeMap<&str, &NodeId> =
        group.answers.values().map(|status| (status.version.as_str(), &status.node)).collect();
    if versions.len() > 1 {
        let each: Vec<_> =
            versions.iter().map(|(version, node)| format!("{node} {version}")).collect();
        differences
            .push(format!("members run different versions: {}", printable(&each.join(", "))));
    }
    differences
}

fn described(node: &NodeId, condition: &ConditionStatus) -> String {
    let (message, advice) = (printable(&condition.message), printable(&condition.advice));
    format!("{node}, for {}: {message}\n  {advice}", age(condition.for_ms))
}

fn judge(group: &Group) -> Verdict {
    let absent = group.absent();
    let is_unknown = |node: &&NodeId| partial::contact(group, node) == Contact::Unknown;
    match group.partial {
        _ if group.leader().is_none() || !faults(group).is_empty() => Verdict::Failed,
        None if !absent.is_empty() => Verdict::Failed,
        Some(Partial::Forwarded) if absent.iter().any(is_unknown) => Verdict::Unproven,
        _ => Verdict::Held,
    }
}

fn follows(status: &Status) -> String {
    match &status.leader {
        Some(leader) => format!("follows {leader} in term {}", status.term),
        None => format!("knows no leader in term {}", status.term),
    }
}

const OTHER_TIMING: &str = "other_timing";

/// Between two questions to the members.
pub(crate) const PAUSE: Duration = Duration::from_millis(250);

/// Prints each change, until it is interrupted.
pub(crate) async fn watch(arguments: Watch, out: &mut dyn Write) -> io::Result<Verdict> {
    let Watch { addresses, reach, json, alone, .. } = arguments;
    let security = match reach.security() {
        Ok(security) => security,
        Err(reason) => return super::unusable(out, &reason),
    };
    let mut surveyor = Surveyor::new(&addresses, &security, reach.limit(), alone);
    let mut known = Facts::new();
    loop {
        let facts = facts(&surveyor.survey().await);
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
pub(crate) type Facts = BTreeMap<String, Fact>;

#[derive(Debug, PartialEq)]
pub(crate) struct Fact {
    state: String,
    /// The same for programs: an object, or null.
    fields: Value,
}

impl From<String> for Fact {
    fn from(state: String) -> Fact {
        Fact { state, fields: Value::Null }
    }
}

/// What is new and what is over, each as a line with the time of day.
pub(crate) fn changes(known: &Facts, facts: &Facts) -> Vec<String> {
    let time = time_of_day(SystemTime::now());
    let is_news = |(subject, fact): &(&str, Option<&Fact>)| {
        known.get(*subject).map(|fact| &fact.state) != fact.map(|fact| &fact.state)
    };
    let line = |(subject, fact): (&str, Option<&Fact>)| {
        let state = fact.map_or("no longer reported", |fact| &fact.state);
        format!("{time}  {}: {}", printable(subject), printable(state))
    };
    differences(known, facts).filter(is_news).map(line).collect()
}

fn changes_json(known: &Facts, facts: &Facts) -> Vec<String> {
    #[derive(Serialize)]
    struct Line<'a> {
        at_unix_ms: u128,
        #[serde(flatten)]
        fields: Option<&'a serde_json::Map<String, Value>>,
        state: Option<&'a str>,
        subject: &'a str,
    }
    let at_unix_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let line = |(subject, fact): (&str, Option<&Fact>)| {
        let fields = fact.and_then(|fact| fact.fields.as_object());
        let state = fact.map(|fact| fact.state.as_str());
        // Texts and numbers: nothing in it can fail to be JSON.
        serde_json::to_string(&Line { at_unix_ms, fields, state, subject }).unwrap_or_default()
    };
    differences(known, facts).map(line).collect()
}

/// Each subject that has changed, with `None` if it is over.
fn differences<'f>(
    known: &'f Facts,
    facts: &'f Facts,
) -> impl Iterator<Item = (&'f str, Option<&'f Fact>)> {
    let news = facts.iter().filter(|(subject, fact)| known.get(*subject) != Some(fact));
    let over = known.keys().filter(|subject| !facts.contains_key(*subject));
    let news = news.map(|(subject, fact)| (subject.as_str(), Some(fact)));
    news.chain(over.map(|subject| (subject.as_str(), None)))
}

/// What is worth a line when it changes.
pub(crate) fn facts(survey: &Survey) -> Facts {
    let mut facts = Facts::new();
    for (name, group) in &survey.groups {
        facts.insert(name.clone(), who_leads(group));
        let mut add = |subject: String, state: String| facts.insert(subject, state.into());
        for (node, status) in &group.answers {
            let ready = if status.ready { "ready" } else { "not ready" };
            let works = if status.working == "yes" { ", work is running" } else { "" };
            add(format!("{name} {node}"), format!("{}, {ready}{works}", status.role));
            for condition in &status.conditions {
                add(format!("{name} {node} {}", condition.kind), condition.message.clone());
            }
        }
        for node in group.absent() {
            let state = match (group.partial, group.silent.get(node)) {
                (Some(_), _) => partial::state(group, node),
                (None, Some((_, error))) => format!("does not answer: {error}"),
                (None, None) => continue,
            };
            add(format!("{name} {node}"), state);
        }
    }
    for (address, error) in &survey.nowhere {
        facts.insert(address.clone(), error.to_string().into());
    }
    facts
}

fn who_leads(group: &Group) -> Fact {
    let (leader, witness) = (group.leader(), group.witness());
    let leads = leader.map(|(leader, term)| format!("{leader} leads term {term}"));
    let state = several_leaders(group).or(leads).unwrap_or_else(|| "no leader".to_owned());
    let term = leader.map(|(_, term)| term);
    let fields = json!({
        "cluster": witness.map(|status| &status.cluster),
        "group": witness.map(|status| &status.group),
        "leader": leader.map(|(leader, _)| leader),
        "term": term,
        "fence": term,
        "exclusive": leader.and_then(|(leader, _)| group.answers.get(leader)?.exclusive),
        "advertised": leader.and(witness).and_then(|status| status.advertised.as_deref()),
    });
    Fact { state, fields }
}

/// `12:03:04`, in UTC.
fn time_of_day(now: SystemTime) -> String {
    let s = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() % 86_400;
    format!("{:02}:{:02}:{:02}", s / 3_600, s / 60 % 60, s % 60)
}
