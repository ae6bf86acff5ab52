//! Asks the members of a cluster, beginning with those that are named.

use std::collections::{BTreeMap, BTreeSet};
#[cfg(feature = "tls-no-provider")]
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use hustings::NodeId;
use hustings::message::CallError;
use hustings::status::Status;
#[cfg(feature = "tls-no-provider")]
use hustings::transport::grpc::Tls;
use hustings::transport::grpc::{Security, status};
use hustings::types::GroupId;
use tokio::task::JoinSet;

/// How members are reached.
#[derive(Debug, Clone, Args)]
pub(crate) struct Reach {
    /// How long a member may take to answer, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 2_000)]
    timeout: u64,
    /// Where `ca.crt`, `tls.crt` and `tls.key` are, for members that speak TLS.
    #[cfg(feature = "tls-no-provider")]
    #[arg(long, value_name = "DIR")]
    tls: Option<PathBuf>,
}

impl Reach {
    pub(crate) fn limit(&self) -> Duration {
        Duration::from_millis(self.timeout)
    }

    /// How connections are protected.
    ///
    /// # Errors
    /// Why the certificates cannot be used.
    pub(crate) fn security(&self) -> Result<Security, String> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(directory) = &self.tls {
            let tls = Tls::from_directory(directory).map_err(|error| error.to_string())?;
            return Ok(Security::Tls(tls));
        }
        Ok(Security::Insecure)
    }
}

/// What came of asking one cluster or several.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// By `<cluster>/<group>`.
    pub(crate) groups: BTreeMap<String, Group>,
    /// Addresses where nobody answered, of whom nothing else is known.
    pub(crate) nowhere: Vec<(String, CallError)>,
}

/// One group as its members see it.
#[derive(Debug, Default)]
pub(crate) struct Group {
    /// Those that answered.
    pub(crate) answers: BTreeMap<NodeId, Status>,
    /// Those that did not, and what came of it.
    pub(crate) silent: BTreeMap<NodeId, (String, CallError)>,
}

/// Whom to ask, about which group; and what is known of whoever is asked.
type Question = (String, Option<GroupId>);
type Expected = Option<(String, NodeId)>;

/// Asks at these addresses, and then whoever is named in the answers.
pub(crate) async fn survey(addresses: &[String], security: &Security, limit: Duration) -> Survey {
    let mut survey = Survey::default();
    let mut asked: BTreeSet<Question> = BTreeSet::new();
    let mut calls = JoinSet::new();
    let mut next: Vec<(Question, Expected)> =
        addresses.iter().map(|address| ((address.clone(), None), None)).collect();
    loop {
        for (question, expected) in next.drain(..) {
            if asked.insert(question.clone()) {
                let security = security.clone();
                calls.spawn(async move {
                    let (address, group) = question;
                    let answer = status::ask(&address, group.as_ref(), &security, limit).await;
                    (address, expected, answer)
                });
            }
        }
        let Some(done) = calls.join_next().await else { break };
        let Ok((address, expected, answer)) = done else { continue };
        match (answer, expected) {
            (Ok(status), _) => {
                let group = format!("{}/{}", status.cluster, status.group);
                next.extend(status.members.iter().filter_map(|member| {
                    let question = (member.address.clone()?, Some(status.group.clone()));
                    Some((question, Some((group.clone(), member.node.clone()))))
                }));
                let others = status.groups.iter().filter(|other| **other != status.group);
                next.extend(others.map(|other| ((address.clone(), Some(other.clone())), None)));
                let answers = &mut survey.groups.entry(group).or_default().answers;
                answers.entry(status.node.clone()).or_insert(status);
            }
            (Err(error), Some((group, node))) => {
                let silent = &mut survey.groups.entry(group).or_default().silent;
                silent.insert(node, (address, error));
            }
            (Err(error), None) => survey.nowhere.push((address, error)),
        }
    }
    for Group { answers, silent } in survey.groups.values_mut() {
        // Reached elsewhere: an address that members have of each other need not lead there from
        // here.
        silent.retain(|node, _| !answers.contains_key(node));
    }
    survey.nowhere.retain(|(address, _)| {
        let port = |address: &str| address.rsplit(':').next().map(str::to_owned);
        let mut named = survey.groups.values().flat_map(|group| group.silent.values());
        !named.any(|(known, _)| port(known) == port(address))
    });
    survey
}

impl Group {
    /// The leader of the newest term that any of them names, and who names it.
    pub(crate) fn leader(&self) -> Option<(&NodeId, u64)> {
        let named =
            self.answers.values().filter_map(|status| Some((status.leader.as_ref()?, status.term)));
        named.max_by_key(|(_, term)| *term)
    }

    /// What the leader says, if it answers; otherwise what somebody says who knows it.
    pub(crate) fn witness(&self) -> Option<&Status> {
        let leader = self.leader().map(|(leader, _)| leader);
        leader
            .and_then(|leader| self.answers.get(leader))
            .or_else(|| self.answers.values().find(|status| status.leader.as_ref() == leader))
    }

    /// Where a member is reached, as the others say.
    pub(crate) fn address_of(&self, node: &NodeId) -> Option<&str> {
        let known = self.answers.values().filter_map(|status| status.member(node));
        known.filter_map(|member| member.address.as_deref()).next()
    }

    /// Every member that answers or is listed.
    pub(crate) fn members(&self) -> BTreeSet<&NodeId> {
        let listed = self.answers.values().flat_map(|status| &status.members);
        listed
            .map(|member| &member.node)
            .chain(self.answers.keys())
            .chain(self.silent.keys())
            .collect()
    }
}

/// `12s`, `3m 12s`, `5h 2m`, `3d 4h`.
pub(crate) fn age(ms: u64) -> String {
    let s = ms / 1_000;
    match s {
        0 => format!("{ms}ms"),
        1..=59 => format!("{s}s"),
        60..=3_599 => format!("{}m {}s", s / 60, s % 60),
        3_600..=86_399 => format!("{}h {}m", s / 3_600, s / 60 % 60),
        _ => format!("{}d {}h", s / 86_400, s / 3_600 % 24),
    }
}
