//! Checks that the facts, programs and sample output in the README and the guide match the code.

mod programs;

const README: &str = include_str!("../../README.md");
const CRATE_PAGE: &str = include_str!("../../src/lib.rs");
const MANIFEST: &str = include_str!("../../Cargo.toml");
const CI: &str = include_str!("../../.ci/run");

/// The value of the first line `key = "value"`, or of `key = { version = "value"`, in the manifest.
fn manifest(key: &str) -> &'static str {
    let start = format!("{key} = ");
    let line = MANIFEST
        .lines()
        .find(|line| line.starts_with(&start))
        .unwrap_or_else(|| panic!("no {key} in Cargo.toml"));
    line.split('"').nth(1).unwrap_or_else(|| panic!("no value of {key} in Cargo.toml"))
}

#[test]
fn the_minimum_rust_version_matches_the_manifest() {
    let stated = format!("Rust {}", manifest("rust-version"));
    assert!(README.contains(&stated), "the README should say: {stated}");
}

#[test]
fn the_opentelemetry_version_matches_the_manifest() {
    let (minor, _patch) = manifest("opentelemetry").rsplit_once('.').expect("a full version");
    let stated = format!("`opentelemetry` {minor}");
    assert!(README.contains(&stated), "the README should say: {stated}");
}

#[test]
fn the_page_on_requests_quotes_the_example() {
    let example = concat!(
        include_str!("../../examples/http/src/answers.rs"),
        include_str!("../../examples/http/src/chats.rs"),
        include_str!("../../examples/http/src/leader.rs"),
        include_str!("../../examples/http/src/main.rs"),
        include_str!("../../examples/http/src/server.rs"),
    );
    let unindented = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");

    for rest in include_str!("../../docs/requests.md").split("```rust,ignore").skip(1) {
        let (block, _) = rest.split_once("```").expect("its end");
        let is_quoted = unindented(example).contains(&unindented(block.trim()));
        assert!(is_quoted, "examples/http lacks:{block}");
    }
}

#[test]
fn the_manual_shows_the_required_methods_of_the_transport() {
    let without_spaces = |text: &str| text.replace(char::is_whitespace, "").replace(",)", ")");
    let source = include_str!("../../src/net/transport.rs");
    let (_, rest) = source.split_once("pub trait Transport").expect("the trait");
    let (methods, _) = rest.split_once("\n}\n").expect("its end");

    // A required method ends in a semicolon, where the others have a body.
    let signatures = methods.split("    fn ").skip(1).filter_map(|method| {
        let end = method.find([';', '{'])?;
        method[end..].starts_with(';').then(|| without_spaces(&method[..end]))
    });
    let required = signatures.map(|it| it.replace("implFuture<Output=", "").replace(">+Send", ""));
    let required: Vec<String> = required.map(|it| it.replace("->()", "")).collect();

    let page = include_str!("../../docs/library.md");
    let shown = page.lines().filter_map(|line| line.strip_prefix("async fn ")?.strip_suffix(';'));
    assert_eq!(Vec::from_iter(shown.map(without_spaces)), required);
}

#[test]
fn jaeger_makes_every_link_between_traces_clickable() {
    let registry = include_str!("../../src/telemetry/registry/links.rs");
    let attributes = registry.split("mirror: \"").skip(1).filter_map(|it| it.split('"').next());
    let attributes: Vec<&str> = attributes.collect();
    assert!(!attributes.is_empty(), "the registry names the attribute of each link");

    let settings = include_str!("../../examples/backends/jaeger-ui.json");
    for attribute in attributes {
        for line in [format!(r#""key": "{attribute}""#), format!("/trace/#{{{attribute}}}")] {
            assert!(settings.contains(&line), "jaeger-ui.json should have: {line}");
        }
    }
}

#[test]
fn every_default_feature_is_listed_as_one() {
    let features = MANIFEST
        .split("[features]")
        .nth(1)
        .and_then(|rest| rest.split("\n[").next())
        .expect("features");
    let default =
        features.lines().find(|line| line.starts_with("default")).expect("default features");
    let names = features.lines().filter(|line| {
        line.contains(" = [") && !line.starts_with("default") && !line.starts_with('_')
    });
    for name in names.map(|line| line.split(" = ").next().unwrap_or_default()) {
        let is_default = if default.contains(&format!("\"{name}\"")) { "yes" } else { "no" };
        let row = format!("| `{name}` | {is_default} |");
        assert!(CRATE_PAGE.contains(&row), "the crate's page should have the row: {row}");
    }
}

#[test]
fn the_contents_link_to_every_page() {
    let docs = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let contents = include_str!("../../docs/README.md");
    for folder in ["", "guide/", "internals/"] {
        for entry in std::fs::read_dir(docs.join(folder)).expect("the pages") {
            let name = entry.expect("a page").file_name().into_string().expect("a name");
            if name.ends_with(".md") && name != "README.md" {
                let link = format!("]({folder}{name})");
                assert!(contents.contains(&link), "docs/README.md should list {folder}{name}");
            }
        }
    }
}

#[test]
fn ci_runs_the_test_command_of_the_readme() {
    let command = README.lines().find(|line| line.starts_with("cargo test")).expect("the command");
    assert!(
        CI.lines().any(|line| line.trim().ends_with(command)),
        ".ci/run should call exactly: {command}"
    );
}
