//! Sets up an application's own libraries in their plainest way. Cargo gives those every feature
//! that hustings enables, so each step fails if one of ours has changed its library.

use std::error::Error;

use hustings as _;
use opentelemetry_otlp::{Protocol, SpanExporter};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    // With a TLS feature, reqwest would panic for want of an installed provider.
    reqwest::Client::builder().build()?;

    // rustls would panic if it had a second provider to choose from.
    #[expect(deprecated, reason = "many libraries still let rustls choose")]
    ClientConfig::builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth();

    // With an HTTP feature, the exporter would no longer default to gRPC.
    assert_eq!(Protocol::default(), Protocol::Grpc);
    SpanExporter::builder().build()?;
    Ok(())
}
