//! Log targets are released names, because users filter by them with `RUST_LOG`.
//!
//! `log_targets.txt` lists each released target, and the named events that have it.
//! `HUSTINGS_REWRITE=1` adds the current ones, and never removes one.

use std::collections::{BTreeMap, BTreeSet};

use super::{Source, none, only, published, root};

const LIST: &str = "tests/docs/tidy/log_targets.txt";
const MACROS: [&str; 7] =
    ["trace!(", "debug!(", "info!(", "warn!(", "error!(", "event!(", "span!("];

#[test]
fn released_log_targets_are_kept() {
    let constants = constants();
    let calls = published().flat_map(|source| calls(source, &constants));
    let current: BTreeSet<String> = calls.flat_map(|call| call.entries()).collect();

    let text = std::fs::read_to_string(root().join(LIST)).expect(LIST);
    let mut released: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    if std::env::var_os("HUSTINGS_REWRITE").is_some() {
        released.extend(current.iter().cloned());
        let text: String = released.iter().flat_map(|entry| [entry, "\n"]).collect();
        std::fs::write(root().join(LIST), text).expect(LIST);
    }

    none(released.difference(&current).map(|entry| format!("released, and now gone: {entry}")));
    none(current.difference(&released).map(|entry| format!("not in {LIST}: {entry}")));
}

/// The default target is the module's path, which changes when its file moves.
#[test]
fn each_log_line_names_its_target() {
    let constants = constants();
    none(published().flat_map(|source| default_targets(source, &constants)));
}

/// A call of one of the [`MACROS`].
struct Call {
    line: usize,
    target: String,
    has_default_target: bool,
    name: Option<String>,
}

impl Call {
    /// The lines of [`LIST`] that this call provides.
    fn entries(self) -> impl Iterator<Item = String> {
        let named = self.name.map(|name| format!("{} {name}", self.target));
        [self.target].into_iter().chain(named)
    }
}

/// The values of the constants that hold a target, by the module that defines each and its name.
type Constants = BTreeMap<(String, String), String>;

fn constants() -> Constants {
    let mut found = Constants::new();
    for source in published() {
        for (_, rest) in source.raw.iter().filter_map(|line| line.split_once("const ")) {
            if let Some((name, value)) = rest.split_once(": &str = \"hustings") {
                let value = format!("hustings{}", value.trim_end_matches("\";"));
                found.insert((source.path.trim_end_matches(".rs").into(), name.into()), value);
            }
        }
    }
    found
}

fn default_targets(source: &Source, constants: &Constants) -> Vec<String> {
    let unnamed = calls(source, constants).into_iter().filter(|call| call.has_default_target);
    unnamed.map(|call| source.at(call.line, "logs without `target:`")).collect()
}

fn calls(source: &Source, constants: &Constants) -> Vec<Call> {
    let mut found = Vec::new();
    for (line, code) in source.production() {
        let Some(opening) = MACROS.iter().find(|name| code.contains(**name)) else { continue };

        // `name:` and `target:` are the first arguments, so they are within a few lines.
        let text: String = source.raw.iter().skip(line - 1).take(6).map(String::as_str).collect();
        let (_, arguments) = text.split_once(opening).expect("the call");
        let argument = |key: &str| {
            let mut first = arguments.split(',').take(2);
            first.find_map(|argument| argument.trim().strip_prefix(key))
        };

        let target = argument("target: ").map(|target| resolve(source, target, constants));
        let name = argument("name: \"").map(|name| name.trim_end_matches('"').to_owned());
        let has_default_target = target.is_none();
        let target = target.unwrap_or_else(|| format!("hustings::{}", source.module_path()));
        found.push(Call { line, target, has_default_target, name });
    }
    found
}

/// The value of a literal or a constant. Of constants with one name, the nearest module's counts.
fn resolve(source: &Source, target: &str, constants: &Constants) -> String {
    if target.starts_with('"') {
        return target.trim_matches('"').to_owned();
    }

    let wanted = target.rsplit("::").next().unwrap_or(target);
    let defined = constants.iter().filter(|((_, name), _)| name == wanted);
    let nearest = defined.max_by_key(|((module, _), _)| source.path.starts_with(module));
    nearest.unwrap_or_else(|| panic!("{}: no constant {target}", source.path)).1.clone()
}

#[test]
fn default_targets_are_found() {
    let found = |path, text| default_targets(&Source::new(path, text), &Constants::new());
    assert_eq!(
        only(found("src/a.rs", "\ntracing::warn!(file, \"lost\");")),
        "src/a.rs:2: logs without `target:`"
    );
    assert!(found("src/a.rs", "warn!(\n name: \"a.b\",\n target: \"x\", \"lost\");").is_empty());
}
