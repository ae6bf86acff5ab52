//! Real telemetry backends, started from the files in `examples/backends`.

pub mod jaeger;
pub mod program;
pub mod prometheus;
pub mod servers;
