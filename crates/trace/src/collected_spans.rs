//! Reads spans that a test has collected in memory.

mod json;

use opentelemetry_sdk::trace::SpanData;

pub use self::json::to_json;
use crate::{Each, Evidence, Reader};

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
