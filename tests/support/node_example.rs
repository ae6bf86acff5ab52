//! The example `node`. It asks for features of the library, which this package's manifest mirrors.

use std::process::ExitCode;

#[path = "../../examples/node/main.rs"]
#[expect(dead_code, reason = "its `main` would read the arguments of the test harness")]
mod example;

pub fn main_with(arguments: impl Iterator<Item = String>) -> ExitCode {
    example::main_with(arguments)
}
