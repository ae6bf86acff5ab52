//! Runs the tests that need further features: the simulator, agents, traces read back. Were those
//! switched on for all tests, `cargo run --example watch` would build them too.

#[path = "support/cargo.rs"]
mod cargo;

const FEATURES: &str = "--features=agent,otel-sdk,sim,trace";

#[test]
fn what_needs_further_features_passes() {
    // With all of them, cargo runs those tests itself. It never runs the documentation's.
    if !cfg!(all(feature = "agent", feature = "otel-sdk", feature = "sim", feature = "trace")) {
        let declared = include_str!("../Cargo.toml").split("[[test]]").skip(1);
        let names = declared.map(|test| test.split('"').nth(1).expect("its name comes first"));
        pass(&names.flat_map(|name| ["--test", name]).chain(["--lib"]).collect::<Vec<_>>());
    }
    pass(&["--doc"]);
}

fn pass(targets: &[&str]) {
    let mut tests = cargo::cargo("test");
    tests.current_dir(env!("CARGO_MANIFEST_DIR")).args([FEATURES, "--no-fail-fast"]).args(targets);
    let status = tests.status().expect("cargo runs");
    assert!(status.success(), "cargo test {FEATURES} {}", targets.join(" "));
}
