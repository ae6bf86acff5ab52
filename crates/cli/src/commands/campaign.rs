//! `hustings campaign`: makes a member start an election.

use std::io::{self, Write};

use clap::Args;
use hustings::internal::Order;

use crate::cluster::admin::{self, Target};
use crate::verdict::Verdict;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    to: Target,
}

pub(super) async fn run(arguments: Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let order = Order::Campaign;
    admin::carry_out(&order, arguments.to, false, out).await
}
