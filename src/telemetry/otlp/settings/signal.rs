//! The OTLP signals, and the protocols that carry them.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Signal {
    Traces,
    Metrics,
}

impl Signal {
    /// The signal's name within variable names.
    pub(super) fn name(self) -> &'static str {
        match self {
            Signal::Traces => "TRACES",
            Signal::Metrics => "METRICS",
        }
    }

    /// The path that HTTP appends to the general endpoint.
    pub(super) fn path(self) -> &'static str {
        match self {
            Signal::Traces => "v1/traces",
            Signal::Metrics => "v1/metrics",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Protocol {
    Grpc,
    /// Protobuf over HTTP/1.1.
    Http,
    /// JSON over HTTP/1.1.
    HttpJson,
}
