//! Runs the tests that need further features: the simulator, agents, traces read back. Were those
//! switched on for all tests, `cargo run --example watch` would build them too.

#![cfg(not(all(feature = "agent", feature = "otel-sdk", feature = "sim", feature = "trace")))]

#[path = "support/cargo.rs"]
mod cargo;

const FEATURES: &str = "--features=agent,otel-sdk,sim,trace";

#[test]
fn what_needs_further_features_passes() {
    let declared = include_str!("../Cargo.toml").split("[[test]]").skip(1);
    let names = declared.map(|test| test.split('"').nth(1).expect("its name comes first"));
    let tests = names.flat_map(|name| ["--test", name]).chain(["--lib"]).collect();
    for targets in [tests, vec!["--doc"]] {
        let mut tests = cargo::cargo("test");
        tests.current_dir(env!("CARGO_MANIFEST_DIR")).args([FEATURES, "--no-fail-fast"]);
        let status = tests.args(&targets).status().expect("cargo runs");
        assert!(status.success(), "cargo test {FEATURES} {}", targets.join(" "));
    }
}
