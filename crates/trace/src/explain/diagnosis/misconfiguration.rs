//! Diagnoses a misconfiguration or an expired certificate, from call errors and alarms.

use std::collections::{BTreeMap, BTreeSet};

use super::cause::Cause;
use super::context::{IncidentContext, ReportedProblem};
use super::fault::{Fault, Remedy, owned};
use super::link::{Link, vertex_cover};
use super::sign::Sign;
use crate::explain::timeline::Problem;
use crate::{Fact, Name};
use hustings::internal::codes::ConditionCause;
use hustings::internal::conditions::ConditionKind;

/// Call errors that only misconfiguration produces.
const MISMATCHES: [Problem; 7] = [
    Problem::Tls,
    Problem::AnsweredByAnother,
    Problem::OtherCluster,
    Problem::OtherBootstrap,
    Problem::NoAddress,
    Problem::NoSuchGroup,
    Problem::MalformedReply,
];
/// Alarms and conditions that always show a misconfiguration.
const ALARMS: [Problem; 6] = [
    Problem::WrongCluster,
    Problem::Misaddressed,
    Problem::OtherBootstrap,
    Problem::DifferentTiming,
    Problem::UnsupportedVersion,
    Problem::DuplicateNode,
];

/// Conditions whose text adds details: addresses, and the names of other clusters.
const CONDITIONS: [Problem; 4] =
    [Problem::WrongAddress, Problem::OtherCluster, Problem::OtherBootstrap, Problem::ClusterExists];

/// Stored incarnations count up from 1. A volatile one is the Unix time in nanoseconds.
const VOLATILE_INCARNATION_MIN: u64 = 1_000_000_000_000_000_000;
/// The most reports that a fault quotes.
const QUOTED_MAX: usize = 4;

/// The reports of a misconfiguration, and the members to which they point.
#[derive(Default)]
struct Evidence<'h> {
    /// By problem and reporter: the peers that it is about.
    reports: BTreeMap<(Problem, &'h Name), BTreeSet<&'h Name>>,
    /// The members that a report shows to be wrong.
    wrong: BTreeSet<&'h Name>,
    /// The links whose ends disagree, where either end may be wrong.
    disagreeing: BTreeSet<Link<'h>>,
}

impl<'h> IncidentContext<'h> {
    pub(super) fn misconfiguration(&self) -> Option<Fault> {
        if let Some(mixed) = self.mixed_storage() {
            return Some(mixed);
        }

        // An expired certificate explains TLS errors better.
        let evidence = self.evidence_of_misconfiguration();
        if evidence.reports.keys().any(|(problem, _)| *problem == Problem::Tls)
            && let Some(expired) = self.expired_certificates()
        {
            return Some(expired);
        }

        let culprits = evidence.culprits();
        let mut signs = evidence.into_signs().take(QUOTED_MAX);
        let mut fault = self.finding(Cause::Misconfigured, &culprits, signs.next()?);
        fault.signs.extend(signs);

        // Quote one condition for its details.
        let mut reports = self.history.conditions.during(self.from, self.until);
        if let Some(report) = reports.find(|it| CONDITIONS.contains(&Problem::of(&it.code))) {
            fault.signs.push(Sign::Condition(report.clone(), self.until));
        }
        Some(fault)
    }

    /// Finds a volatile voter that a member with stored state refused. A volatile member forms a
    /// cluster of its own, so the others report it as `other_bootstrap`, or wait for it forever.
    fn mixed_storage(&self) -> Option<Fault> {
        for event in self.events {
            if let Fact::VoteCast { candidate, candidate_incarnation, granted: false, .. } =
                &event.record.fact
                && candidate_incarnation.is_some_and(is_volatile)
                && !is_volatile(event.record.who.incarnation)
                && self.voters().contains(candidate)
            {
                let sign = Sign::Volatile { node: candidate.clone(), peer: event.node().clone() };
                let fault = self.finding(Cause::Misconfigured, &[candidate], sign);
                return Some(fault.with_remedy(Remedy::StoreState));
            }
        }
        None
    }

    fn evidence_of_misconfiguration(&self) -> Evidence<'h> {
        let mut evidence = Evidence::default();
        for miss in self.misses.iter().filter(|miss| MISMATCHES.contains(&miss.cause)) {
            let problem = miss.cause.clone();
            evidence.add(ReportedProblem { by: miss.by, problem, peer: Some(miss.peer) });
        }
        for alarm in self.alarms().filter(|alarm| self.shows_misconfiguration(alarm)) {
            evidence.add(alarm);
        }
        evidence
    }

    fn shows_misconfiguration(&self, alarm: &ReportedProblem<'_>) -> bool {
        if alarm.problem != Problem::ClusterExists {
            return ALARMS.contains(&alarm.problem);
        }

        // A slow first start raises `cluster_exists` too, but there it ends without a restart.
        let end = self.history.span().1;
        let reports = self.history.reports(ConditionKind::ClusterExists, self.from, end);
        reports.filter(|it| it.node == *alarm.by).last().is_none_or(|it| !it.is_cleared)
    }

    fn expired_certificates(&self) -> Option<Fault> {
        let until = self.until.after(2 * self.timeout);
        let reports = self.history.reports(ConditionKind::CertificateExpiring, self.from, until);
        let expired = reports.filter(|it| it.has_cause(ConditionCause::Expired.code()));
        let nodes: BTreeSet<&Name> = expired.map(|it| &it.node).collect();
        if nodes.is_empty() {
            return None;
        }

        let nodes = Vec::from_iter(nodes);
        let sign = Sign::CertificatesExpired(owned(&nodes));
        Some(self.finding(Cause::CertificateExpired, &nodes, sign))
    }
}

impl<'h> Evidence<'h> {
    fn add(&mut self, report: ReportedProblem<'h>) {
        use Problem::{AnsweredByAnother, ClusterExists, DuplicateNode, Misaddressed, NoAddress};

        let ReportedProblem { by, problem, peer } = report;
        match (&problem, peer) {
            (AnsweredByAnother | NoAddress | ClusterExists | DuplicateNode, _) => {
                self.wrong.insert(by);
            }
            // The caller's list of addresses is the wrong one.
            (Misaddressed, Some(caller)) => {
                self.wrong.insert(caller);
            }
            (_, Some(peer)) => {
                self.disagreeing.insert(Link::between(by, peer));
            }
            (_, None) => {}
        }
        self.reports.entry((problem, by)).or_default().extend(peer);
    }

    fn culprits(&self) -> Vec<&'h Name> {
        self.wrong.union(&vertex_cover(&self.disagreeing, None)).copied().collect()
    }

    fn into_signs(self) -> impl Iterator<Item = Sign> {
        self.reports.into_iter().map(|((problem, by), peers)| Sign::ProblemReported {
            by: by.clone(),
            peers: peers.into_iter().cloned().collect(),
            problem,
        })
    }
}

fn is_volatile(incarnation: u64) -> bool {
    incarnation >= VOLATILE_INCARNATION_MIN
}
