//! The agent programs, and their telemetry in real backends.

mod backends;
mod programs;

#[path = "../../../../tests/support"]
#[allow(dead_code, reason = "shared with the library's tests")]
mod support {
    pub(crate) mod backends;
    pub(crate) mod ports;
    pub(crate) mod process;
    pub(crate) mod waiting;
}
