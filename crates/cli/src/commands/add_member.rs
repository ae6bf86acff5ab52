//! `hustings add-member`: adds a member, or changes its address.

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
    /// Add it to every group that the member at ADDRESS runs.
    #[arg(long, conflicts_with_all = ["group", "alone"])]
    all_groups: bool,
    /// The name of the member to add.
    node: NodeId,
    /// The HOST:PORT at which the other members reach it.
    at: String,
}

pub(super) async fn run(arguments: Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let order = Order::AddMember { node: arguments.node, address: arguments.at };
    admin::carry_out(&order, arguments.to, arguments.all_groups, out).await
}
