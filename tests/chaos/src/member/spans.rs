//! Exports a member's spans in batches, to a file that all members share like a collector's. A
//! member that is killed loses its last batch.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use hustings::elector::BoxError;
use hustings::telemetry::{ElectionSampler, to_json};
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Sampler, SdkTracerProvider, SpanData, SpanExporter,
};

use crate::options::Options;

/// The batch delay, as in `hustings::telemetry::init`.
pub const EXPORT_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug)]
struct Lines(File);

impl SpanExporter for Lines {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        // One write, so that the lines of members do not mix.
        let written = (&self.0).write_all((to_json(&batch) + "\n").as_bytes());
        written.map_err(|error| OTelSdkError::InternalFailure(error.to_string()))
    }
}

/// The provider that appends to the file `--spans`, if that is given.
pub fn provider(options: &Options) -> Result<Option<SdkTracerProvider>, BoxError> {
    if !options.has("--spans") {
        return Ok(None);
    }

    let file =
        File::options().create(true).append(true).open(options.get::<PathBuf>("--spans")?)?;
    let batches = BatchConfigBuilder::default().with_scheduled_delay(EXPORT_DELAY).build();
    let processor = BatchSpanProcessor::builder(Lines(file)).with_batch_config(batches).build();
    let provider =
        SdkTracerProvider::builder().with_sampler(ElectionSampler::new(Sampler::AlwaysOn));
    Ok(Some(provider.with_span_processor(processor).build()))
}
