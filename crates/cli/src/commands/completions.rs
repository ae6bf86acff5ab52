//! `hustings completions`: prints the script by which a shell completes commands and flags.

use std::io::{self, Write};

use clap::Args;
use clap_complete::Shell;

use crate::verdict::Verdict;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The shell that will load the script.
    shell: Shell,
}

pub(super) fn run(
    arguments: &Arguments,
    mut tool: clap::Command,
    out: &mut dyn Write,
) -> io::Result<Verdict> {
    // `generate` panics if a write fails, as it does on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut tool, "hustings", &mut script);
    out.write_all(&script).map(|()| Verdict::Success)
}
