//! `hustings why`: the state of each group, and its latest incident in brief.

use std::io::{self, Write};

use super::explain::{self, Explain};
use crate::verdict::Verdict;

pub(super) fn run(arguments: Explain, out: &mut dyn Write) -> io::Result<Verdict> {
    explain::print(arguments, true, out)
}
