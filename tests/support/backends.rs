//! Real telemetry backends, started from the files in `examples/backends`.

pub(crate) mod program;
pub(crate) mod prometheus;
pub(crate) mod servers;
