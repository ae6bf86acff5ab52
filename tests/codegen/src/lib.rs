//! Generates the protobuf code that `hustings` commits, so that its users need neither protoc nor a
//! build script.
//!
//! `HUSTINGS_REWRITE=1 cargo test -p hustings-codegen` rewrites the committed file; without it the
//! test compares.
#![cfg(test)]

use std::error::Error;
use std::fs;
use std::path::Path;

const HEADER: &str = "// Generated from src/net/wire/hustings.proto by the package hustings-codegen: do not edit.\n\n";

#[test]
fn the_committed_code_matches_the_proto_file() -> Result<(), Box<dyn Error>> {
    let wire = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../src/net/wire");
    let output = tempfile::tempdir()?;
    tonic_prost_build::configure()
        .build_client(false)
        .build_server(false)
        .bytes(".hustings.v1.Record.proclaimed")
        .out_dir(output.path())
        .compile_fds(protox::compile(["hustings.proto"], [&wire])?)?;
    let code = HEADER.to_owned() + &fs::read_to_string(output.path().join("hustings.v1.rs"))?;

    let committed = wire.join("proto.rs");
    if std::env::var_os("HUSTINGS_REWRITE").is_some() {
        fs::write(&committed, &code)?;
    }
    assert!(
        fs::read_to_string(committed)? == code,
        "src/net/wire/proto.rs is out of date: run HUSTINGS_REWRITE=1 cargo test -p hustings-codegen"
    );
    Ok(())
}
