//! Collects the status of every member, starting from the addresses given on the command line and
//! following those listed in the replies.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Once};
use std::time::Duration;

use clap::Args;
use hustings::NodeId;
use hustings::event::Role;
use hustings::internal::grpc::{Security, status};
use hustings::message::CallError;
use hustings::observer::ConditionKind;
use hustings::status::Status;
use hustings::transport::grpc::Tls;
use hustings::types::{ClusterId, GroupId};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The concurrent queries to one address.
const QUERIES_MAX: usize = 4;

/// The arguments for connecting to members.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ConnectionArgs {
    /// How long to wait for a member; a bare number is ms [default: 2s]
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout, help_heading = "Connection")]
    timeout: Option<Duration>,
    /// Connect with mutual TLS, using ca.crt, tls.crt and tls.key in this directory.
    #[arg(long, value_name = "DIR", help_heading = "Connection")]
    pub(crate) tls: Option<PathBuf>,
}

impl ConnectionArgs {
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(Duration::from_secs(2))
    }

    /// Returns one of these flags that the user has set, for an error where they have no effect.
    pub(crate) fn given_flag(&self) -> Option<&'static str> {
        if self.tls.is_some() {
            return Some("--tls");
        }
        self.timeout.map(|_| "--timeout")
    }

    /// Returns ` --tls DIR` if that option was given, for use in suggested commands.
    pub(crate) fn tls_flag(&self) -> String {
        if let Some(directory) = &self.tls {
            return format!(
                " --tls {}",
                crate::terminal::text::quoted(&directory.to_string_lossy())
            );
        }
        String::new()
    }

    /// Returns mutual TLS with `--tls`, or else plaintext. Fails if the files cannot be loaded.
    pub(crate) fn security(&self) -> Result<Security, String> {
        if let Some(directory) = &self.tls {
            let tls = Tls::from_directory(directory).map_err(|error| error.to_string())?;
            return Ok(Security::Tls(tls));
        }
        Ok(Security::Insecure)
    }
}

/// Parses a duration such as `2s`, or a bare number as milliseconds.
fn parse_timeout(text: &str) -> Result<Duration, &'static str> {
    // A command line is parsed more than once.
    static NOTE: Once = Once::new();

    if let Ok(milliseconds) = text.parse() {
        // Such a number was probably meant as seconds, and healthy members would seem to be down.
        if milliseconds <= 60 {
            let note = format!("--timeout {text} is in milliseconds; write {text}s for seconds");
            NOTE.call_once(|| {
                let _ = writeln!(crate::terminal::output::stderr(), "hustings: {note}");
            });
        }
        return Ok(Duration::from_millis(milliseconds));
    }

    let timeout = humantime::parse_duration(text)
        .map_err(|_| "expected a duration such as 500ms, 2s or 1m30s")?;
    // Admin commands add to the timeout, which must not overflow.
    Ok(timeout.min(Duration::from_millis(u64::MAX)))
}

#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// The groups, by `<cluster>/<group>`.
    pub(crate) groups: BTreeMap<String, Group>,
    /// The addresses that did not reply, and that belong to no known member.
    pub(crate) unanswered: Vec<(String, CallError)>,
    pub(crate) uses_tls: bool,
}

impl Survey {
    /// Returns the remedy for an address that gave no status.
    pub(crate) fn remedy_for(&self, error: &CallError) -> &'static str {
        match error {
            CallError::Tls(_) if !self.uses_tls => {
                "pass --tls DIR, with a certificate that the members' CA has signed."
            }
            CallError::Tls(_) => {
                "renew or replace the certificate or the CA that the error names: `its` is the \
                 member's, and `this node` is --tls. A member reloads its files, so restart none: \
                 it would not start with invalid ones."
            }
            _ => "check the address and --tls, that the member runs, and the network to it.",
        }
    }
}

/// One group as its members see it.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) statuses: BTreeMap<NodeId, Status>,
    /// The address at which each member replied, preferably its listed one.
    pub(crate) reached_at: BTreeMap<NodeId, String>,
    /// The address and error of each member that did not reply.
    pub(crate) unreachable: BTreeMap<NodeId, (String, CallError)>,
    /// Those of them at whose address another node replied.
    pub(crate) displaced: BTreeSet<NodeId>,
    /// Set if a missing reply does not imply that the member is down.
    pub(crate) partial: Option<PartialView>,
    /// The [`ConnectionArgs::tls_flag`] that a suggested command needs.
    pub(crate) tls_flag: String,
}

/// The reason that only the members at the given addresses replied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartialView {
    /// The members' addresses do not work from here, as behind a forwarded port.
    Forwarded,
    /// `--alone` was given.
    NotQueried,
}

/// An address to query, and the group to query it about; `None` for the member's default group.
type Query = (String, Option<GroupId>);
/// The member that should reply at an address, if known.
type ExpectedMember = Option<(ClusterId, NodeId)>;

/// Queries `addresses`, and then every member listed in the replies.
pub(crate) async fn survey(addresses: &[String], security: &Security, timeout: Duration) -> Survey {
    Surveyor::new(addresses, security, timeout, false).survey().await
}

/// Repeats surveys. Remembers discovered members, in case those at the given addresses stop.
pub(crate) struct Surveyor<'a> {
    addresses: &'a [String],
    security: &'a Security,
    timeout: Duration,
    is_given_only: bool,
    tls_flag: String,
    /// The members listed in the last replies.
    found: Vec<(Query, ExpectedMember)>,
}

impl<'a> Surveyor<'a> {
    pub(crate) fn new(
        addresses: &'a [String],
        security: &'a Security,
        timeout: Duration,
        is_given_only: bool,
    ) -> Surveyor<'a> {
        Surveyor {
            addresses,
            security,
            timeout,
            is_given_only,
            tls_flag: String::new(),
            found: Vec::new(),
        }
    }

    /// Sets [`Group::tls_flag`] in each survey.
    pub(crate) fn with_tls_flag(self, tls_flag: String) -> Surveyor<'a> {
        Surveyor { tls_flag, ..self }
    }

    /// Queries all members once, and decides which missing replies mean that a member is down.
    pub(crate) async fn survey(&mut self) -> Survey {
        let (mut survey, answered) = self.query_all().await;
        survey.uses_tls = matches!(self.security, Security::Tls(_));
        survey.groups.retain(|_, group| !group.statuses.is_empty());
        for group in survey.groups.values_mut() {
            group.tls_flag.clone_from(&self.tls_flag);
            group.partial = match self.is_given_only {
                true => Some(PartialView::NotQueried),
                false => group.is_forwarded(&answered).then_some(PartialView::Forwarded),
            };
            let Group { statuses, unreachable, .. } = group;
            let is_listed = |node: &NodeId| statuses.values().any(|it| it.member(node).is_some());
            // Drop members that replied at another address: the listed one may not work from here.
            unreachable.retain(|node, _| !statuses.contains_key(node) && is_listed(node));

            // A view in which every member replied is complete.
            group.partial = group.partial.filter(|_| !group.absent().is_empty());
        }

        // Omit an address with the port of an unreachable member: it is assumed to be that member.
        survey.unanswered.retain(|(address, _)| {
            let port = |address: &str| address.rsplit(':').next().map(str::to_owned);
            let direct = survey.groups.values().filter(|group| group.partial.is_none());
            let mut named = direct.flat_map(|group| group.unreachable.values());
            !named.any(|(known, _)| port(known) == port(address))
        });

        let reporters = survey.groups.values().filter_map(Group::reporter);
        let found: Vec<_> = reporters.flat_map(member_queries).collect();
        if !self.is_given_only && !found.is_empty() {
            self.found = found;
        }
        survey
    }

    /// Runs all queries concurrently. Also returns each address with the member that replied there.
    async fn query_all(&self) -> (Survey, BTreeSet<(String, NodeId)>) {
        let (mut survey, mut answered) = (Survey::default(), BTreeSet::new());
        let mut queried: BTreeSet<Query> = BTreeSet::new();
        let mut calls = JoinSet::new();
        let mut permits = BTreeMap::new();
        let given = self.addresses.iter().map(|address| ((address.clone(), None), None));
        let mut next: Vec<(Query, ExpectedMember)> = given.chain(self.found.clone()).collect();
        loop {
            // Start the new queries. A semaphore per address limits their concurrency.
            for (query, expected) in next.drain(..) {
                if queried.insert(query.clone()) {
                    let (security, timeout) = (self.security.clone(), self.timeout);
                    let permits = permits.entry(query.0.clone());
                    let permits =
                        permits.or_insert_with(|| Arc::new(Semaphore::new(QUERIES_MAX))).clone();
                    calls.spawn(async move {
                        let answer = ask_with_permit(&permits, &query, &security, timeout).await;
                        (query, expected, answer)
                    });
                }
            }

            // Take one result. If the expected member did not give it, that member is unreachable.
            let Some(done) = calls.join_next().await else { break };
            let Ok(((address, group), expected, answer)) = done else { continue };
            if let (Some((cluster, node)), Some(group)) = (&expected, group)
                && let Err(error) = check_identity(&answer, cluster, node)
            {
                let group = survey.groups.entry(format!("{cluster}/{group}")).or_default();
                group.unreachable.insert(node.clone(), (address.clone(), error));
                if answer.is_ok() {
                    group.displaced.insert(node.clone());
                }
            }

            match (answer, expected) {
                // A listed address that leads to another cluster must not pull that cluster in.
                (Ok(status), Some((cluster, _))) if status.cluster != cluster => {}
                (Ok(status), expected) => {
                    // Follow the reply to its members, to other clusters of the same name, and to
                    // this member's other groups.
                    if !self.is_given_only {
                        next.extend(member_queries(&status));
                        let foreign = status.other_clusters.iter().cloned();
                        next.extend(foreign.map(|at| ((at, Some(status.group.clone())), None)));
                    }
                    let others = status.groups.iter().filter(|other| **other != status.group);
                    next.extend(others.map(|other| ((address.clone(), Some(other.clone())), None)));

                    answered.insert((address.clone(), status.node.clone()));
                    let group = format!("{}/{}", status.cluster, status.group);
                    let Group { statuses, reached_at, .. } =
                        survey.groups.entry(group).or_default();
                    // A given address may be that of a load balancer.
                    let is_listed = expected.is_some_and(|(_, node)| node == status.node);
                    if (is_listed && !is_wildcard(&address))
                        || !reached_at.contains_key(&status.node)
                    {
                        reached_at.insert(status.node.clone(), address);
                    }
                    statuses.entry(status.node.clone()).or_insert(status);
                }
                (Err(error), None) if survey.unanswered.iter().all(|(at, _)| *at != address) => {
                    survey.unanswered.push((address, error));
                }
                (Err(_), _) => {}
            }
        }
        (survey, answered)
    }
}

/// Queries an address once its semaphore has a free permit. The timeout starts only then, so
/// that it need not cover the queries about the member's other groups.
async fn ask_with_permit(
    permits: &Semaphore,
    (address, group): &Query,
    security: &Security,
    timeout: Duration,
) -> Result<Status, CallError> {
    let _permit = permits.acquire().await.or(Err(CallError::Timeout))?;
    let answer = status::ask(address, group.as_ref(), security, timeout).await;

    // A silent member costs one timeout, however many groups it has.
    if matches!(answer, Err(CallError::Timeout)) {
        permits.close();
    }
    answer
}

fn member_queries(status: &Status) -> impl Iterator<Item = (Query, ExpectedMember)> {
    status.members.iter().filter_map(|member| {
        let query = (member.address.clone()?, Some(status.group.clone()));
        Some((query, Some((status.cluster.clone(), member.node.clone()))))
    })
}

/// Checks that the reply came from `node` of `cluster`. From another network, a member's address
/// may reach a different process.
pub(crate) fn check_identity(
    answer: &Result<Status, CallError>,
    cluster: &ClusterId,
    node: &NodeId,
) -> Result<(), CallError> {
    let Status { cluster: its_cluster, node: its_node, .. } =
        answer.as_ref().map_err(Clone::clone)?;
    match (its_cluster, its_node) == (cluster, node) {
        true => Ok(()),
        false => Err(CallError::Unreachable(format!(
            "{its_node} of cluster {its_cluster} answers at that address"
        ))),
    }
}

/// Whether an address means "this host" wherever it is used: a member may list itself so.
fn is_local(address: &str) -> bool {
    let is_own = |at: SocketAddr| at.ip().is_loopback() || at.ip().is_unspecified();
    address.parse().is_ok_and(is_own) || address.starts_with("localhost:")
}

/// Whether an address is one to listen on, such as `0.0.0.0:7300`, which no other host can dial.
fn is_wildcard(address: &str) -> bool {
    address.parse().is_ok_and(|at: SocketAddr| at.ip().is_unspecified())
}

impl Group {
    /// Whether the listed addresses seem not to work from here: no member replied at its own, not
    /// even one that replied at a given address and so is running.
    fn is_forwarded(&self, answered: &BTreeSet<(String, NodeId)>) -> bool {
        // A member listed as `localhost:7300` also answers there if that port is forwarded to it.
        // So ignore replies at local addresses if all silent members have remote ones. This needs a
        // leader: without one, the silent members may really be down.
        let may_be_same_port = self.leader().is_some()
            && !self.unreachable.is_empty()
            && self.unreachable.values().all(|(address, _)| !is_local(address));
        let mut listed = self.statuses.values().flat_map(|status| &status.members);
        !listed.any(|member| {
            member.address.as_ref().is_some_and(|address| {
                answered.contains(&(address.clone(), member.node.clone()))
                    && !(may_be_same_port && is_local(address))
            })
        })
    }

    /// The members that did not reply.
    pub(crate) fn absent(&self) -> Vec<&NodeId> {
        self.members().into_iter().filter(|node| !self.statuses.contains_key(*node)).collect()
    }

    /// The leader with the highest term that any status names, and that term. Followers name a
    /// restarted leader until they time out, so its own status overrules theirs.
    pub(crate) fn leader(&self) -> Option<(&NodeId, u64)> {
        let named = self
            .statuses
            .values()
            .filter_map(|status| Some((status.leader.as_ref()?, status.term)));
        let (leader, term) = named.max_by_key(|(_, term)| *term)?;

        // A candidate of that term may have won between the queries.
        let has_stepped_down = self.statuses.get(leader).is_some_and(|own| {
            own.term >= term
                && own.leader.is_none()
                && !matches!(own.role.known(), Some(Role::Leader | Role::Candidate))
        });
        (!has_stepped_down).then_some((leader, term))
    }

    /// The leader's own status, if it has replied.
    pub(crate) fn leader_status(&self) -> Option<&Status> {
        self.statuses.get(self.leader()?.0)
    }

    /// The statuses of the members that claim to lead.
    pub(crate) fn leaders(&self) -> Vec<&Status> {
        self.statuses
            .values()
            .filter(|status| status.leader.as_ref() == Some(&status.node))
            .collect()
    }

    /// The status that represents the group: the leader's, or else one that names the same leader.
    pub(crate) fn reporter(&self) -> Option<&Status> {
        let leader = self.leader().map(|(leader, _)| leader);
        leader
            .and_then(|leader| self.statuses.get(leader))
            .or_else(|| self.statuses.values().find(|status| status.leader.as_ref() == leader))
    }

    /// A member's address according to the member lists, or else the one at which it replied. A
    /// member that is not in its own peer list gives the address on which it listens.
    pub(crate) fn address_of(&self, node: &NodeId) -> Option<&str> {
        let known = self.statuses.values().filter_map(|status| status.member(node));
        let listed = known.filter_map(|member| member.address.as_deref());
        let reached_at = self.reached_at.get(node).map(String::as_str);
        listed.chain(reached_at).min_by_key(|address| is_wildcard(address))
    }

    /// Every member that replied or is listed.
    pub(crate) fn members(&self) -> BTreeSet<&NodeId> {
        let listed = self.statuses.values().flat_map(|status| &status.members);
        listed
            .map(|member| &member.node)
            .chain(self.statuses.keys())
            .chain(self.unreachable.keys())
            .collect()
    }

    /// Whether one voter is the whole group, as with `hustings run --single`.
    pub(crate) fn is_single(&self) -> bool {
        self.members().len() == 1 && self.reporter().is_some_and(is_only_member)
    }
}

pub(crate) fn own_disk(status: &Status) -> Option<&str> {
    status.member(&status.node).map(|own| own.disk.as_str())
}

pub(crate) fn has_condition(status: &Status, kind: ConditionKind) -> bool {
    status.conditions.iter().any(|condition| condition.kind == kind)
}

/// Whether the member votes, and knows of no other.
pub(crate) fn is_only_member(status: &Status) -> bool {
    matches!(&status.members[..], [member] if member.voter && member.node == status.node)
}

/// Formats milliseconds as `12s`, `3m 12s`, `5h 2m` or `3d 4h`.
pub(crate) fn format_age(ms: u64) -> String {
    let s = ms / 1_000;
    match s {
        0 => format!("{ms}ms"),
        1..=59 => format!("{s}s"),
        60..=3_599 => format!("{}m {}s", s / 60, s % 60),
        3_600..=86_399 => format!("{}h {}m", s / 3_600, s / 60 % 60),
        _ => format!("{}d {}h", s / 86_400, s / 3_600 % 24),
    }
}
