//! `hustings undrain`: lets a drained member run work again.

use std::io::{self, Write};

use clap::Args;
use hustings::internal::Order;

use super::drain::{Target, carry_out};
use crate::verdict::Verdict;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let Arguments { target } = arguments;
    carry_out(&Order::Undrain { member: target.member.clone() }, &target, out).await
}
