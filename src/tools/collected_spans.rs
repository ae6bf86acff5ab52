//! Lets `trace` read spans that a test has collected in memory.
//!
//! It stands outside `trace`, which must not import the `telemetry` whose output it checks.

use opentelemetry_sdk::trace::SpanData;

use crate::telemetry::json::to_json;
use crate::tools::trace::{Each, Evidence, Reader};

impl Evidence for [SpanData] {
    fn read(&self, reader: &mut Reader, each: Each<'_>) {
        reader.read("(collected spans)", to_json(self).as_bytes(), each);
    }
}

impl Evidence for Vec<SpanData> {
    fn read(&self, reader: &mut Reader, each: Each<'_>) {
        self.as_slice().read(reader, each);
    }
}
