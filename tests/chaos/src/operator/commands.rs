//! The operator's status requests, admin commands and waits.

use std::io;
use std::time::Duration;

use hustings::internal::Order;
use hustings::internal::grpc::{Security, status};
use hustings::status::Status;
use hustings::types::{GroupId, NodeId};

use super::{MAIN, Session};
use crate::monotonic::{self, ms};
use crate::nemesis::PATIENCE;

/// The polling interval. Each request costs a member a TLS handshake.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(8);

impl Session<'_> {
    pub(super) fn node(&self, at: usize) -> io::Result<NodeId> {
        NodeId::new(self.cluster.name(at)).map_err(io::Error::other)
    }

    fn groups(&self) -> Vec<String> {
        [MAIN.to_owned()].into_iter().chain(self.operator.groups.clone()).collect()
    }

    /// Makes a call to a member from the operator's host.
    fn call<T: Send + 'static>(
        &self,
        at: usize,
        group: &str,
        call: impl AsyncFnOnce(&str, &GroupId, &Security) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let address = self.cluster.address(at);
        let security = self.operator.certificates.security()?;
        let group = GroupId::new(group).map_err(io::Error::other)?;
        self.cluster.machine(self.cluster.operators_host()).run(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(call(&address, &group, &security))
        })
    }

    fn status(&self, at: usize, group: &str) -> io::Result<Status> {
        self.call(at, group, async |address, group, security| {
            status::ask(address, Some(group), security, STATUS_TIMEOUT)
                .await
                .map_err(io::Error::other)
        })
    }

    /// Gives a member one command, once.
    pub(super) fn order(&self, at: usize, group: &str, order: &Order) -> io::Result<String> {
        let order = order.clone();
        self.call(at, group, async move |address, group, security| {
            let answer =
                status::order(address, Some(group), security, &order, COMMAND_TIMEOUT).await;
            answer.map_err(io::Error::other)
        })
    }

    pub(super) fn leader(&self, group: &str) -> Option<usize> {
        let leads = |at: &usize| self.status(*at, group).is_ok_and(|it| it.role == "leader");
        self.members().into_iter().filter(|at| self.cluster.runs(*at)).find(leads)
    }

    /// Adds or removes a member in every group. The command is repeated until a leader confirms it.
    pub(super) fn command(&mut self, subject: usize, order: &Order) -> io::Result<()> {
        let removes = matches!(order, Order::RemoveMember { .. });
        for group in self.groups() {
            let mut last = String::new();
            let confirmed = self.wait(&format!("{order:?} in group {group}"), |session| {
                let leader = session.leader(&group)?;
                if removes && leader == subject {
                    last = format!(
                        "{:?}",
                        session.order(leader, &group, &Order::Transfer { to: None, waits: false })
                    );
                    return None;
                }

                let Err(error) = session.order(leader, &group, order) else { return Some(()) };
                last = error.to_string();
                last.contains(if removes { "is not a member" } else { "is a member already" })
                    .then_some(())
            });
            confirmed.map_err(|error| io::Error::other(format!("{error}; last answer: {last}")))?;
        }
        Ok(())
    }

    /// Has that member lead a group.
    pub(super) fn transfer(&mut self, group: &str, to: usize) -> io::Result<()> {
        let transfer = Order::Transfer { to: Some(self.node(to)?), waits: false };
        self.wait(&format!("{transfer:?} in group {group}"), |session| {
            let leader = session.leader(group)?;
            (leader == to || session.order(leader, group, &transfer).is_ok()).then_some(())
        })
    }

    /// Sends SIGTERM and waits for the exit.
    pub(super) fn stop(&mut self, at: usize) -> io::Result<()> {
        self.cluster.terminate(at);
        let what = format!("{} to leave", self.cluster.name(at));
        self.wait(&what, |session| session.cluster.has_left(at).then_some(()))
    }

    pub(super) fn wait_until_ready(&mut self, at: usize) -> io::Result<()> {
        let what = format!("{} to be ready", self.cluster.name(at));
        self.wait(&what, |session| session.status(at, MAIN).ok()?.ready.then_some(()))
    }

    /// Waits until, in each group, every member is ready, votes, and follows a leader whose work runs.
    pub(super) fn settle(&mut self) -> io::Result<()> {
        self.groups().iter().try_for_each(|group| {
            let what = format!("all members to be ready and work to run in group {group}");
            self.wait(&what, |session| session.is_healthy(group)?.then_some(()))
        })
    }

    fn is_healthy(&self, group: &str) -> Option<bool> {
        let all = self.members().into_iter().map(|at| self.status(at, group).ok());
        let all: Vec<Status> = all.collect::<Option<_>>()?;
        let leader = all.iter().find(|status| status.working == "yes")?;

        let takes_part = |status: &Status| {
            let seen = leader.member(&status.node);
            status.ready
                && status.leader.as_ref() == Some(&leader.node)
                && seen.is_some_and(|member| member.voter && member.disk == "good")
        };
        Some(leader.members.len() == all.len() && all.iter().all(takes_part))
    }

    pub(super) fn pause(&mut self, span: Duration) -> io::Result<()> {
        self.cluster.wait(monotonic::nanos(span), |_| false).map(drop)
    }

    /// Polls until `found` returns a value, for at most twice [`PATIENCE`].
    pub(super) fn wait<T>(
        &mut self,
        what: &str,
        mut found: impl FnMut(&mut Self) -> Option<T>,
    ) -> io::Result<T> {
        let end = monotonic::now() + 2 * PATIENCE;
        while monotonic::now() < end {
            if let Some(found) = found(self) {
                return Ok(found);
            }
            self.pause(POLL_INTERVAL)?;
        }

        let seconds = ms(2 * PATIENCE) / 1e3;
        Err(io::Error::other(format!(
            "waited {seconds:.0} s in vain for {what}{}",
            self.describe()
        )))
    }

    /// Formats each member's status in each group, one per line.
    fn describe(&self) -> String {
        let line = |at: usize, group: &str| {
            let report = self.status(at, group).map(|status| {
                let conditions: Vec<_> = status.conditions.iter().map(|it| &it.message).collect();
                let ready = status.unready.as_deref().unwrap_or("ready");
                format!("{}, {ready}, {conditions:?}", status.role)
            });
            let report = report.unwrap_or_else(|error| error.to_string());
            format!("\n    {}/{group}: {report}", self.cluster.name(at))
        };

        let of_group = |group: &String| {
            self.members().into_iter().map(|at| line(at, group)).collect::<String>()
        };
        self.groups().iter().map(of_group).collect()
    }
}
