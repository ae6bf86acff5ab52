//! Downloads the journals of running members, given the address of any one of them.
//!
//! A survey (`cluster/survey.rs`) first asks the members for their status, which gives each group's members
//! and addresses. A member that sends no journal is noted for the report, and is no error.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use hustings::internal::grpc::download;
use hustings::internal::grpc::download::{Download, DownloadError};
use hustings::message::CallError;
use hustings_trace::internal::advice::Target;
use hustings_trace::internal::explain::Moment;
use hustings_trace::internal::printable;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::selection::Selection;
use crate::cluster::health;
use crate::cluster::survey::{ConnectionArgs, Group, PartialView, Survey, survey};

const COPY_REMEDY: &str = "copy its journal from its host, and pass that file too";

/// The journals downloaded from running members, and the members that sent none.
#[derive(Debug, Default)]
pub(super) struct LiveJournals {
    /// Each journal's name in messages, and its content.
    pub(super) journals: Vec<(String, Vec<u8>)>,
    pub(super) missing: Vec<MissingJournal>,
    /// The wall clocks of the members that gave a journal, ascending, with cluster and node.
    pub(super) clocks: Vec<(Moment, String, String)>,
    /// By `CLUSTER/GROUP`.
    targets: BTreeMap<String, Target>,
}

/// A member that gave no journal, or only an outdated one.
#[derive(Debug, Clone)]
pub(crate) struct MissingJournal {
    member: Member,
    code: Lack,
    reason: String,
    remedy: &'static str,
}

/// Why a journal is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lack {
    Unreachable,
    Forwarded,
    NoJournal,
    Failed,
    Incomplete,
}

impl Lack {
    fn code(self) -> &'static str {
        match self {
            Lack::Unreachable => "unreachable",
            Lack::Forwarded => "forwarded",
            Lack::NoJournal => "no_journal",
            Lack::Failed => "failed",
            Lack::Incomplete => "incomplete",
        }
    }
}

#[derive(Debug, Clone, Default)]
struct Member {
    /// The cluster and node names; `None` if only an address from the command line is known.
    name: Option<(String, String)>,
    address: Option<String>,
    /// The member's groups, each as `CLUSTER/GROUP`.
    groups: BTreeSet<String>,
}

/// The argument as `HOST:PORT`, unless a file has that name.
pub(super) fn address(argument: &Path) -> Option<&str> {
    let text = argument.to_str()?;
    let plain = text.split_once("://").map_or(text, |(_, rest)| rest).trim_end_matches('/');
    let (host, port) = plain.rsplit_once(':')?;
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    // `08:18` is a time whose flag was forgotten.
    let is_host = !host.contains(['/', '\\']) && !host.split(':').all(is_number);
    let is_address = is_host && !port.is_empty() && is_number(port);
    (is_address && argument.symlink_metadata().is_err()).then_some(text)
}

impl LiveJournals {
    /// Finds the members of the selected groups, and downloads their journals in parallel.
    pub(super) fn fetch(
        addresses: &[String],
        reach: &ConnectionArgs,
        selection: &Selection<'_>,
    ) -> Result<LiveJournals, String> {
        let (security, timeout, mut live) =
            (reach.security()?, reach.timeout(), LiveJournals::default());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|error| format!("cannot start a runtime: {error}"))?.block_on(async {
            let mut downloads = JoinSet::new();
            for member in live.members(&survey(addresses, &security, timeout).await, selection) {
                let security = security.clone();
                downloads.spawn(async move {
                    let address = member.address.as_deref().unwrap_or_default();
                    (download::journal(address, &security, timeout).await, member)
                });
            }
            let mut downloads = downloads.join_all().await;
            downloads.sort_by(|(_, one), (_, other)| one.name.cmp(&other.name));
            downloads.into_iter().for_each(|(download, member)| live.add(member, download));
        });

        live.missing.sort_by(|one, other| one.member.name.cmp(&other.member.name));
        live.clocks.sort();
        Ok(live)
    }

    /// The median of the members' wall clocks, from which this machine's clock may differ.
    pub(super) fn now(&self) -> Option<Moment> {
        self.clocks.get(self.clocks.len() / 2).map(|(clock, ..)| *clock)
    }

    /// The time up to which every fetched journal is complete, whichever clock is right.
    pub(super) fn complete_until(&self) -> Option<Moment> {
        self.clocks.first().map(|(clock, ..)| *clock)
    }

    /// Returns where the commands of a remedy for `CLUSTER/GROUP` go.
    pub(super) fn target_in(&self, group: &str) -> Option<&Target> {
        self.targets.get(group)
    }

    /// Returns the members that answered, and notes the others as missing.
    fn members(&mut self, survey: &Survey, selection: &Selection<'_>) -> Vec<Member> {
        let is_selected = |group: &Group| {
            let mut answers = group.statuses.values();
            answers.any(|it| selection.is_group(it.cluster.as_str(), it.group.as_str()))
        };

        // If no running group is selected, ask all members: their journals may still cover it.
        let takes_all = !survey.groups.values().any(is_selected);

        // Both maps are keyed by cluster and node, so a member of several groups is listed once.
        let (mut reached_at, mut unreachable) = (BTreeMap::new(), BTreeMap::new());
        for (key, group) in survey.groups.iter().filter(|(_, it)| takes_all || is_selected(it)) {
            let Some(any) = group.statuses.values().next() else { continue };
            self.targets.extend(health::target(group).map(|target| (key.clone(), target)));
            for node in group.members() {
                let name = (any.cluster.to_string(), node.to_string());
                let member = |address: Option<&str>| Member {
                    name: Some(name.clone()),
                    address: address.map(str::to_owned),
                    groups: BTreeSet::new(),
                };
                let member = match group.reached_at.get(node) {
                    Some(at) => reached_at.entry(name.clone()).or_insert(member(Some(at))),
                    None => {
                        let error = group.unreachable.get(node).map(|(_, error)| error);
                        let missing =
                            member(group.address_of(node)).unreachable(error, group.partial);
                        &mut unreachable.entry(name.clone()).or_insert(missing).member
                    }
                };
                member.groups.insert(key.clone());
            }
        }

        // An answer for any group is enough to download the journal.
        unreachable.retain(|name, _| !reached_at.contains_key(name));
        self.missing.extend(unreachable.into_values());
        for (address, error) in &survey.unanswered {
            // It has answered for another group, and one journal holds them all.
            if reached_at.values().any(|member| member.address.as_ref() == Some(address)) {
                continue;
            }

            let remedy = survey.remedy_for(error).trim_end_matches('.');
            let member = Member { address: Some(address.clone()), ..Member::default() };
            self.missing.push(member.missing(Lack::Unreachable, reason(error), remedy));
        }
        reached_at.into_values().collect()
    }

    /// Stores a downloaded journal, or notes why it is missing. An incomplete one counts as both.
    fn add(&mut self, member: Member, download: Result<Download, DownloadError>) {
        let retry = "try again with a higher --timeout, or copy its journal from its host";
        let (code, reason, remedy) = match download {
            Ok(Download { cluster, node, .. })
                if member
                    .name
                    .as_ref()
                    .is_some_and(|name| (&name.0, &name.1) != (&cluster, &node)) =>
            {
                let reason = format!("{node} of cluster {cluster} answers at that address");
                (Lack::Unreachable, reason, "pass an address that leads only to this member")
            }
            Ok(Download { cluster, node, time, lines, write_error, .. }) => {
                let address = member.address.as_deref().unwrap_or_default();
                let name = format!("{}/journal", address.trim_end_matches('/'));
                let is_empty = lines.is_empty();
                if !is_empty {
                    let since_1970 = time.duration_since(UNIX_EPOCH).unwrap_or_default();
                    self.clocks.push((Moment::default().after(since_1970), cluster, node));
                    self.journals.push((name, lines));
                }
                match write_error {
                    Some(error) => (
                        Lack::Incomplete,
                        format!("it cannot be written: {error}"),
                        "check its disk",
                    ),
                    None if is_empty => {
                        (Lack::Failed, "its journal is empty".to_owned(), "try again")
                    }
                    None => return,
                }
            }
            Err(DownloadError::NoJournal(reason)) => (
                Lack::NoJournal,
                reason,
                "set `journal` to a file, or give `hustings run` a data directory and leave its journal on",
            ),
            Err(DownloadError::Call(error)) => (Lack::Failed, reason(&error), retry),
            Err(DownloadError::Refused(reason)) => {
                (Lack::Failed, reason, "get that right, or copy its journal from its host")
            }
            Err(DownloadError::Stalled(reason)) => (Lack::Failed, reason, retry),
            Err(DownloadError::Failed(reason)) => (Lack::Failed, reason, COPY_REMEDY),
        };
        self.missing.push(member.missing(code, reason, remedy));
    }
}

/// Describes `error`. A member's refusal arrives as `Malformed`, so only its message is shown.
fn reason(error: &CallError) -> String {
    match error {
        CallError::Malformed(message) => message.clone(),
        other => other.to_string(),
    }
}

impl Member {
    /// Explains why the member did not answer. `partial` is set if the survey reached only the
    /// addresses on the command line, as through a forwarded port.
    fn unreachable(
        self,
        error: Option<&CallError>,
        partial: Option<PartialView>,
    ) -> MissingJournal {
        match (error, partial) {
            (_, Some(_)) => self.missing(
                Lack::Forwarded,
                "its address is not reachable from here".to_owned(),
                "forward a port to it too and pass both addresses, or run this command on a member's host",
            ),
            (Some(error), None) => self.missing(Lack::Unreachable, reason(error), COPY_REMEDY),
            (None, None) => self.missing(Lack::Unreachable, "its address is unknown".to_owned(), COPY_REMEDY),
        }
    }

    fn missing(self, code: Lack, reason: String, remedy: &'static str) -> MissingJournal {
        MissingJournal { member: self, code, reason, remedy }
    }
}

impl MissingJournal {
    pub(crate) fn node(&self) -> Option<&str> {
        self.member.name.as_ref().map(|(_, node)| node.as_str())
    }

    /// Whether the member is unknown or in `group`, which is a plain name and no label.
    pub(super) fn is_in_group(&self, cluster: &str, group: &str) -> bool {
        self.member.name.is_none() || self.member.groups.contains(&format!("{cluster}/{group}"))
    }

    /// Whether records of `node` from another input replace this journal.
    pub(super) fn is_replaced_by(&self, cluster: &str, node: &str) -> bool {
        self.member.name.as_ref().is_some_and(|name| name.0 == cluster && name.1 == node)
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "node": self.member.name.as_ref().map(|(_, node)| node),
            "address": self.member.address,
            "code": self.code.code(),
            "reason": self.reason,
            "remedy": self.remedy,
        })
    }
}

/// `no journal from c at 10.0.0.3:7300 (connection refused): copy its journal ...`
impl fmt::Display for MissingJournal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MissingJournal { member: Member { name, address, .. }, code, reason, remedy } = self;
        let who = name.iter().map(|(_, node)| node.as_str()).chain(address.as_deref());
        let who = who.collect::<Vec<_>>().join(" at ");
        let what = if *code == Lack::Incomplete { "an incomplete" } else { "no" };
        write!(f, "{what} journal from {} ({}): {remedy}", printable(&who), printable(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_distinguished_from_files_and_times() {
        for text in ["planner-0:7300", "10.0.0.1:1", "[::1]:7300", "http://a:7300/", "a:1,b:2"] {
            assert_eq!(address(Path::new(text)), Some(text));
        }
        for text in ["a.journal", "-", "08:18", "08:18:37", ":7300", "a:", "logs/a:1", "C:\\a:1"] {
            assert_eq!(address(Path::new(text)), None, "{text}");
        }
    }

    #[test]
    fn a_higher_timeout_is_advised_only_if_that_limit_was_reached() {
        let mut live = LiveJournals::default();
        live.add(Member::default(), Err(DownloadError::Stalled("no data".to_owned())));
        live.add(Member::default(), Err(DownloadError::Failed("too large".to_owned())));

        let advises_timeout = live.missing.iter().map(|it| it.remedy.contains("--timeout"));
        assert_eq!(Vec::from_iter(advises_timeout), [true, false]);
    }
}
