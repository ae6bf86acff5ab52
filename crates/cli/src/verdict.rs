//! The result of a command.

use std::io::{self, Write};
use std::process::ExitCode;

use crate::terminal::output;

/// The result of a command, which determines the exit status. Ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Success,
    Failed,
    /// Evidence is missing.
    Inconclusive,
    /// Wrong arguments, or a file that cannot be read. The reason was printed.
    InvalidInput,
}

pub(crate) fn exit_code(result: io::Result<Verdict>) -> ExitCode {
    match result {
        Ok(Verdict::Success) => ExitCode::SUCCESS,
        Ok(Verdict::Failed) => ExitCode::from(1),
        Ok(Verdict::Inconclusive | Verdict::InvalidInput) => ExitCode::from(2),
        // The reader closed the pipe, as in `hustings watch | head`.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        // A failed write, or invalid input that a command wrapped with `io::Error::other`.
        Err(error) => {
            let _ = writeln!(output::stderr(), "error: {error}");
            ExitCode::from(2)
        }
    }
}

/// Prints an error about invalid arguments or input, after flushing `out`.
pub(crate) fn reject_input(out: &mut dyn Write, reason: &str) -> io::Result<Verdict> {
    out.flush()?;
    let _ = writeln!(output::stderr(), "error: {reason}");
    Ok(Verdict::InvalidInput)
}
