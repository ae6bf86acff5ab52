//! Sends admin commands, such as `transfer` and `add-member`.
//!
//! Each becomes an `Order`, which a member executes in `member/elector/admin_commands.rs`. Any member's
//! address will do: a command that needs the leader is sent there. `admin/groups.rs` handles
//! `--all-groups`, `admin/removal.rs` the removal of a leader, `admin/handover.rs` the wait for
//! the leader's runs and work, `admin/progress.rs` the lines that show it, and `admin/refusal.rs` a refusal that names several reasons.

mod groups;
pub(crate) mod handover;
mod progress;
pub(crate) mod removal;
pub(crate) mod runs;

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use hustings::internal::Order;
use hustings::internal::grpc::Security;
use hustings::internal::grpc::status;
use hustings::internal::grpc::status::OrderError;
use hustings::internal::logging::without_passwords;
use hustings::message::CallError;
use hustings::status::Status;
use hustings::types::GroupId;
use hustings_trace::internal::printable;

use crate::cluster::survey::{ConnectionArgs, check_identity};
use crate::terminal::output::stderr;
use crate::verdict::Verdict;

/// Extra time for the reply to a command, apart from the wait for the leader's work.
const REPLY_MAX: Duration = Duration::from_secs(55);

/// The member and the group to which an admin command is sent.
#[derive(Debug, Clone, Args)]
pub(crate) struct Target {
    /// The HOST:PORT of a current member.
    pub(crate) address: String,
    /// The election group [default: the member's first group].
    #[arg(long, value_name = "GROUP")]
    pub(crate) group: Option<GroupId>,
    /// Send the command to the member at ADDRESS, and contact no other.
    #[arg(long)]
    pub(crate) alone: bool,
    #[command(flatten)]
    pub(crate) reach: ConnectionArgs,
}

/// Sends `order` to the target's group, or to all its groups, and prints the reply.
pub(crate) async fn carry_out(
    order: &Order,
    target: Target,
    all_groups: bool,
    out: &mut dyn Write,
) -> io::Result<Verdict> {
    let Target { address, group, alone, reach } = target;
    let security = reach.security().map_err(io::Error::other)?;
    let client = AdminClient::new(&address, &security, reach.timeout());
    let client = AdminClient { is_alone: alone, ..client };
    let done = match all_groups {
        true => groups::change_all(&client, order, out).await?,
        false if alone => client
            .send(&address, order, group.as_ref())
            .await
            .map_err(|failure| failure.to_string()),
        false if matches!(order, Order::RemoveMember { .. }) => {
            let done = removal::change_group(&client, order, group.as_ref(), "", out).await?;
            done.map_err(|failure| failure.to_string())
        }
        false => client.execute(order, group.as_ref()).await.map_err(|failure| failure.to_string()),
    };

    match done {
        Ok(done) => {
            writeln!(out, "{}", printable(&without_passwords(&done)))?;
            Ok(Verdict::Success)
        }
        Err(reason) => {
            out.flush()?;
            let _ = writeln!(stderr(), "error: {}", printable(&reason));
            Ok(Verdict::Failed)
        }
    }
}

/// Sends admin commands through the member at `address`.
pub(crate) struct AdminClient<'a> {
    pub(crate) address: &'a str,
    pub(crate) security: &'a Security,
    pub(crate) timeout: Duration,
    /// Whether to print the progress of a handover to standard error.
    pub(crate) shows_progress: bool,
    /// Whether a transfer must contact no other member, even if leadership moves while it waits.
    pub(crate) is_alone: bool,
}

/// An admin command failed, or its outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("{0}")]
    NotSent(String),
    #[error("{address}: {reason}")]
    Refused { address: String, reason: String },
    #[error(
        "{address}: {error}. The outcome is unknown: check `hustings status` before you repeat the command"
    )]
    Unanswered { address: String, error: CallError },
}

/// Whether the member cannot have got the command. Only a failure to connect proves that.
pub(crate) fn was_not_sent(error: &CallError) -> bool {
    matches!(error, CallError::Refused | CallError::Tls(_))
}

impl<'a> AdminClient<'a> {
    pub(crate) fn new(address: &'a str, security: &'a Security, timeout: Duration) -> Self {
        AdminClient { address, security, timeout, shows_progress: true, is_alone: false }
    }

    /// Sends `order` to this member, or to its leader if needed. Returns the reply's text.
    pub(crate) async fn execute(
        &self,
        order: &Order,
        group: Option<&GroupId>,
    ) -> Result<String, CommandError> {
        if !order.is_for_leader() {
            return self.send(self.address, order, group).await;
        }
        let status = self.fetch_status(group).await?;
        // Name the group, since the leader's first group may be a different one.
        self.send(&self.leader_address(&status).await?, order, Some(&status.group)).await
    }

    pub(crate) async fn fetch_status(
        &self,
        group: Option<&GroupId>,
    ) -> Result<Status, CommandError> {
        let result = status::ask(self.address, group, self.security, self.timeout).await;
        result.map_err(|error| CommandError::NotSent(format!("{}: {error}", self.address)))
    }

    /// Sends `order` to exactly `address`, and returns the reply's text.
    pub(crate) async fn send(
        &self,
        address: &str,
        order: &Order,
        group: Option<&GroupId>,
    ) -> Result<String, CommandError> {
        let done = match order {
            Order::Transfer { .. }
            | Order::HandOverForRemoval
            | Order::Resign
            | Order::ClearJobs => {
                handover::send(&AdminClient { address, ..*self }, order, group).await
            }
            _ => {
                status::order(address, group, self.security, order, self.timeout + REPLY_MAX).await
            }
        };

        match done {
            Ok(done) => Ok(done),
            Err(OrderError::Call(error)) if was_not_sent(&error) => {
                Err(CommandError::NotSent(format!("{address}: {error}")))
            }
            Err(OrderError::Call(error)) => {
                Err(CommandError::Unanswered { address: address.to_owned(), error })
            }
            Err(refused) => {
                let reason = refused.to_string();
                Err(CommandError::Refused { address: address.to_owned(), reason })
            }
        }
    }

    /// Returns the address of the leader that `status` names, after checking that it replies there.
    pub(crate) async fn leader_address(&self, status: &Status) -> Result<String, CommandError> {
        let queried = &status.node;
        let Some(leader) = &status.leader else {
            return Err(CommandError::NotSent(format!(
                "{queried} knows no leader, and this command needs one. Nothing was sent: check `hustings status`, and retry once a leader is elected"
            )));
        };
        if leader == queried {
            return Ok(self.address.to_owned());
        }

        let known = status.member(leader).and_then(|member| member.address.clone());
        let address = known.ok_or_else(|| {
            CommandError::NotSent(format!(
                "{queried} does not know the address of the leader, {leader}"
            ))
        })?;
        let answer = status::ask(&address, Some(&status.group), self.security, self.timeout).await;
        check_identity(&answer, &status.cluster, leader).map_err(|error| {
            CommandError::NotSent(format!(
                "this command is for the leader, {leader}, which cannot be reached from here at {address} ({error}). Nothing was sent. If {} is a forwarded port, forward one to {leader} instead of {queried} and repeat the command",
                self.address
            ))
        })?;

        // Follow a handover that happened meanwhile. Terms rise, so the recursion ends.
        match answer {
            Ok(newer) if newer.term > status.term && newer.leader.is_some() => {
                Box::pin(AdminClient { address: &address, ..*self }.leader_address(&newer)).await
            }
            _ => Ok(address),
        }
    }
}
