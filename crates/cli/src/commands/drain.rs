//! `hustings drain`: keeps work off a member, which still votes.

use std::io::{self, Write};

use clap::Args;
use hustings::NodeId;
use hustings::internal::Order;
use hustings::internal::grpc::Security;
use hustings::internal::grpc::status;
use hustings::internal::grpc::status::OrderError;
use hustings_trace::internal::printable;

use crate::cluster::admin::{AdminClient, handover, was_not_sent};
use crate::cluster::survey::ConnectionArgs;
use crate::terminal::output::stderr;
use crate::verdict::Verdict;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Drain even if no other member can run the work; the work then stops. Implies --now.
    #[arg(long)]
    force: bool,
    /// Give the jobs in progress only the member's drain limit, and then cut them off.
    #[arg(long)]
    now: bool,
}

#[derive(Debug, Args)]
pub(super) struct Target {
    /// The member's HOST:PORT, or that of any member if MEMBER is given.
    address: String,
    /// The member's name [default: the member at ADDRESS].
    pub(super) member: Option<NodeId>,
    #[command(flatten)]
    reach: ConnectionArgs,
}

pub(super) async fn run(arguments: Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let Arguments { target, force, now } = arguments;
    let order = Order::Drain { member: target.member.clone(), force, waits: !(force || now) };
    carry_out(&order, &target, out).await
}

/// Sends `order` to the member that it concerns, and prints the reply.
pub(super) async fn carry_out(
    order: &Order,
    target: &Target,
    out: &mut dyn Write,
) -> io::Result<Verdict> {
    let security = target.reach.security().map_err(io::Error::other)?;
    match target.execute(order, &security).await {
        Ok(done) => {
            writeln!(out, "{}", printable(&done))?;
            Ok(Verdict::Success)
        }
        Err(reason) => {
            let _ = writeln!(stderr(), "error: {}", printable(&reason));
            Ok(Verdict::Failed)
        }
    }
}

impl Target {
    async fn execute(&self, order: &Order, security: &Security) -> Result<String, String> {
        let address = self.resolve_address(security).await?;
        let client = AdminClient::new(&address, security, self.reach.timeout());
        let reason = match handover::send(&client, order, None).await {
            Ok(done) => return Ok(done),
            Err(OrderError::Call(error)) if !was_not_sent(&error) => {
                format!("{error}. The outcome is unknown: it is safe to repeat the command")
            }
            Err(error) => error.to_string(),
        };
        Err(format!("{address}: {reason}"))
    }

    /// Returns the address of the member to drain, after checking that this member replies there.
    async fn resolve_address(&self, security: &Security) -> Result<String, String> {
        let ask = async |address| status::ask(address, None, security, self.reach.timeout()).await;
        let first =
            ask(&self.address).await.map_err(|error| format!("{}: {error}", self.address))?;
        let Some(member) = self.member.as_ref().filter(|member| **member != first.node) else {
            return Ok(self.address.clone());
        };

        let Some(known) = first.member(member) else {
            let names: Vec<&str> = first.members.iter().map(|known| known.node.as_str()).collect();
            return Err(format!(
                "{member} is not a member: {} lists the members {}",
                first.node,
                names.join(", ")
            ));
        };
        let remedy = format!("Nothing was changed: use an address that reaches {member} directly");
        let Some(address) = &known.address else {
            return Err(format!("{} does not know the address of {member}. {remedy}", first.node));
        };

        // Behind a forwarded port, the listed address may reach a different process.
        match ask(address).await {
            Ok(reply) if (&reply.cluster, &reply.node) == (&first.cluster, member) => {
                Ok(address.clone())
            }
            Ok(reply) => Err(format!(
                "{address} is answered by {} of cluster {}, not by {member}. {remedy}",
                reply.node, reply.cluster
            )),
            Err(error) => Err(format!("{member} at {address}: {error}. {remedy}")),
        }
    }
}
