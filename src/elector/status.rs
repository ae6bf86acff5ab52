//! What this member tells whoever asks.

use std::sync::{Arc, Weak};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::{ConditionKind, Elector, Leadership, MemberState, Shared, orders};
use crate::observer::explain::ElectionSummary;
use crate::observer::{Condition, DiskState, FailedRun, WorkSummary, journal};
use crate::status::{
    ConditionStatus, ElectionStatus, FailureStatus, MemberStatus, Order, Status, WorkStatus,
};
use crate::transport::{Boxed, Reception};
use crate::types::{GroupId, NodeId, Term, Time};

/// How long the driver may take to tell what it knows of the others.
const PATIENCE: Duration = Duration::from_secs(1);
/// For how long an answer is given again: whoever asks without a pause costs the driver this much and
/// no more.
const FRESH: Duration = Duration::from_millis(50);

impl Elector {
    /// Returns this member's status, for an application's own status page. `GET /status` on the
    /// members' port and `hustings status` show the same.
    ///
    /// Sends no messages. If the driver is blocked or has ended, it returns within a second and
    /// without [`Status::members`].
    pub async fn status(&self) -> Status {
        let Shared { handle, group, recent, clock, telemetry, .. } = &*self.shared;
        let known = clock.timeout(PATIENCE, self.collective_state()).await.flatten();
        let (view, readiness, now) = (self.view(), self.readiness(), clock.now());
        let since = |at: Time| millis(now.since(at));
        let (elections, conditions) = (recent.elections(group), self.conditions());
        Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: handle.gauges.who().cluster.clone(),
            group: group.clone(),
            groups: vec![group.clone()],
            node: handle.node.clone(),
            role: view.role.code().to_owned(),
            term: view.term.0,
            exclusive: known.as_ref().map(|known| known.is_exclusive),
            leader: view.leader,
            leader_ms: view.leader_since.map(since),
            advertised: view.advertised.as_deref().map(str::to_owned),
            heartbeat_ms: known.as_ref().map(|known| millis(known.heartbeat)),
            promise_ms: known.as_ref().map(|known| millis(known.promise)),
            health: readiness.health().code().to_owned(),
            ready: readiness.is_ready(),
            unready: readiness.message.map(str::to_owned),
            working: readiness.working.to_owned(),
            work: Some(work_status(handle.gauges.running_work().summary(), now)),
            log_lines_dropped: crate::logging::lines_dropped(),
            drained: self.is_drained(),
            witness: self.is_witness(),
            certificate_remaining_ms: handle
                .gauges
                .driver_gauges()
                .certificate_remaining(now)
                .map(millis),
            telemetry: handle
                .gauges
                .driver_gauges()
                .telemetry()
                .or_else(|| Some(telemetry.clone())),
            members: known.iter().flat_map(|known| &known.members).map(member).collect(),
            other_clusters: other_clusters(&conditions),
            conditions: conditions.iter().map(|found| condition(found, now)).collect(),
            elections: elections.iter().map(|election| election_status(election, now)).collect(),
        }
    }
}

fn work_status(summary: WorkSummary, now: Time) -> WorkStatus {
    let last_failure = summary.last_failure.map(|FailedRun { at, term, failure }| FailureStatus {
        kind: failure.code().to_owned(),
        message: failure.to_string(),
        exit_status: failure.exit_status(),
        signal: failure.signal(),
        term: term.0,
        ago_ms: millis(now.since(at)),
    });
    WorkStatus {
        state: summary.state.code().to_owned(),
        failures: summary.failures,
        last_failure,
        killed_ago_ms: summary.last_killed.map(|at| millis(now.since(at))),
    }
}

fn other_clusters(conditions: &[Condition]) -> Vec<String> {
    let apart = conditions.iter().filter(|found| found.kind == ConditionKind::OtherBootstrap);
    let peers = apart.flat_map(|found| &found.peers);
    peers.filter_map(|peer| peer.address.as_deref().map(str::to_owned)).collect()
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn member(member: &MemberState) -> MemberStatus {
    MemberStatus {
        node: member.node.clone(),
        address: member.address.as_deref().map(str::to_owned),
        voter: member.voter,
        role: member.role.map(|role| role.code().to_owned()),
        heard_ms: member.contact_age.map(millis),
        disk: DiskState::code(member.disk).to_owned(),
        lag: member.lag,
        willingness: member.willingness.map(|willingness| willingness.code().to_owned()),
        says: member.status.as_deref().map(str::to_owned),
    }
}

fn condition(condition: &Condition, now: Time) -> ConditionStatus {
    ConditionStatus {
        kind: condition.kind.code().to_owned(),
        for_ms: millis(now.since(condition.since)),
        message: condition.to_string(),
        advice: condition.kind.advice(),
    }
}

fn election_status(election: &ElectionSummary, now: Time) -> ElectionStatus {
    ElectionStatus {
        candidate: election.candidate.clone(),
        term: election.term.0,
        ago_ms: millis(now.since(election.started)),
        told: election.to_string(),
    }
}

/// Answers outsiders for the electors of a member, which it does not keep alive.
pub(super) struct Desk {
    groups: Vec<Served>,
    journal: Option<journal::Source>,
}

struct Served {
    group: GroupId,
    shared: Weak<Shared>,
    newest: Mutex<Option<Answer>>,
}

/// An answer, and of when.
struct Answer {
    at: Time,
    leader: Option<NodeId>,
    term: Term,
    text: Arc<str>,
}

impl Desk {
    pub(super) fn of(electors: &[Elector], journal: Option<journal::Source>) -> Desk {
        let served = |elector: &Elector| Served {
            group: elector.group().clone(),
            shared: Arc::downgrade(&elector.shared),
            newest: Mutex::new(None),
        };
        Desk { groups: electors.iter().map(served).collect(), journal }
    }

    fn served(&self, group: Option<&str>) -> Option<&Served> {
        match group {
            Some(name) => self.groups.iter().find(|served| served.group.as_str() == name),
            None => {
                self.groups.iter().find(|served| served.running().is_some()).or(self.groups.first())
            }
        }
    }

    /// The groups that have not left.
    fn running(&self) -> Vec<Elector> {
        self.groups.iter().filter_map(Served::running).collect()
    }
}

impl Served {
    fn elector(&self) -> Option<Elector> {
        self.shared.upgrade().map(|shared| Elector { shared })
    }

    fn running(&self) -> Option<Elector> {
        self.elector().filter(|elector| !elector.shared.handle.ended.is_cancelled())
    }
}

impl Reception for Desk {
    fn leads(&self, group: Option<&str>) -> Option<bool> {
        let elector = self.served(group)?.elector();
        Some(elector.is_some_and(|elector| elector.leadership().is_some()))
    }

    fn leader(&self, group: Option<&str>) -> Option<(bool, Value)> {
        let elector = self.served(group)?.elector()?;
        let Shared { handle, group, clock, .. } = &*elector.shared;
        let (view, lead) = (elector.view(), elector.leadership());
        // The view may be a step behind the leadership.
        let (leader, term) = match &lead {
            Some(lead) => (Some(lead.node()), lead.fence().term()),
            None => (view.leader.as_ref(), view.term),
        };
        let answer = json!({
            "cluster": handle.gauges.who().cluster,
            "group": group,
            "node": handle.node,
            "term": term.0,
            "leader": leader,
            "advertised": view.advertised.as_deref().filter(|_| view.leader.as_ref() == leader),
            "fence": lead.as_ref().map(|lead| lead.fence().get()),
            "work": elector.work_state().code(),
            "exclusive": lead.as_ref().is_some_and(Leadership::is_exclusive),
            "lease_ms": lead.as_ref().map(|lead| millis(lead.valid_until().since(clock.now()))),
        });
        Some((lead.is_some(), answer))
    }

    fn status(&self, group: Option<String>) -> Boxed<'_, Option<Arc<str>>> {
        Box::pin(async move {
            let served = self.served(group.as_deref())?;
            // Held while the answer is made: those who ask meanwhile get the same.
            let mut newest = served.newest.lock().await;
            let elector = served.elector()?;
            let (view, now) = (elector.view(), elector.shared.clock.now());
            if let Some(answer) = &*newest
                && now.since(answer.at) < FRESH
                && (&answer.leader, answer.term) == (&view.leader, view.term)
            {
                return Some(answer.text.clone());
            }
            let mut status = elector.status().await;
            let is_here =
                |other: &&Served| other.group == served.group || other.running().is_some();
            status.groups =
                self.groups.iter().filter(is_here).map(|other| other.group.clone()).collect();
            let text: Arc<str> = status.to_json().into();
            let at = elector.shared.clock.now();
            let (leader, term) = (view.leader, view.term);
            *newest = Some(Answer { at, leader, term, text: text.clone() });
            Some(text)
        })
    }

    fn journal(&self) -> Option<journal::Source> {
        self.journal.clone()
    }

    fn carry_out(
        &self,
        group: Option<String>,
        order: Order,
    ) -> Boxed<'_, Option<Result<String, String>>> {
        Box::pin(async move {
            let elector = self.served(group.as_deref())?.elector()?;
            let done = orders::carry_out(&elector, group.is_some(), &self.running(), order).await;
            // The next status shows what the command has changed.
            for served in &self.groups {
                *served.newest.lock().await = None;
            }
            Some(done)
        })
    }
}
