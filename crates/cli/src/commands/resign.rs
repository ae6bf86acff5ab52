//! `hustings resign`: makes the leader step down.

use std::io::{self, Write};

use clap::Args;
use hustings::internal::Order;

use crate::cluster::admin::{self, Target};
use crate::verdict::Verdict;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    to: Target,
    /// First discard the state of all jobs, or any other proclaimed value.
    #[arg(long)]
    clear_jobs: bool,
}

pub(super) async fn run(arguments: Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let order = if arguments.clear_jobs { Order::ClearJobs } else { Order::Resign };
    admin::carry_out(&order, arguments.to, false, out).await
}
