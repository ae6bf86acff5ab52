//! `hustings remove-member`: removes a member, after a handover if it leads.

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
    /// Remove it from every group at ADDRESS.
    #[arg(long, conflicts_with_all = ["group", "alone"])]
    all_groups: bool,
    /// The name of the member to remove.
    node: NodeId,
}

pub(super) async fn run(arguments: Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let order = Order::RemoveMember { node: arguments.node };
    admin::carry_out(&order, arguments.to, arguments.all_groups, out).await
}
