//! `hustings transfer`: hands leadership over to another member.

use std::io::{self, Write};

use clap::Args;
use hustings::NodeId;
use hustings::internal::Order;

use crate::cluster::admin::{self, Target};
use crate::verdict::Verdict;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    to: Target,
    /// The new leader [default: the current leader chooses].
    #[arg(long, value_name = "MEMBER")]
    to_member: Option<NodeId>,
    /// Give the jobs in progress only the leader's drain limit, and then cut them off.
    #[arg(long)]
    now: bool,
}

pub(super) async fn run(arguments: Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let order = Order::Transfer { to: arguments.to_member, waits: !arguments.now };
    admin::carry_out(&order, arguments.to, false, out).await
}
