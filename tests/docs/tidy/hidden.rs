//! A public item is documented, or else it is in a package's module `internal`.

use super::{Source, none, only, published};

const ROOTS: [&str; 2] = ["src/lib.rs", "crates/trace/src/lib.rs"];

#[test]
fn only_the_modules_internal_are_hidden() {
    none(published().flat_map(hidden_items));
}

fn hidden_items(source: &Source) -> Vec<String> {
    let mut found = Vec::new();
    for (line, code) in source.production() {
        let next = source.code.get(line).map(String::as_str);
        let is_internal = source.is_in(&ROOTS) && next == Some("pub mod internal;");
        if hides(code) && !is_internal {
            found.push(source.at(line, "document it, make it private, or move it to `internal`"));
        }
    }
    found
}

/// Whether the line has `hidden` among the arguments of `doc`, also inside a `cfg_attr`.
fn hides(code: &str) -> bool {
    let mut arguments = code.split("doc(").skip(1).flat_map(|rest| rest.split([',', ')']));
    arguments.any(|argument| argument.trim() == "hidden")
}

#[test]
fn a_hidden_item_is_found() {
    let found = |path, text| hidden_items(&Source::new(path, text));
    let internal = "#[doc(hidden)]\npub mod internal;";

    assert!(found("src/lib.rs", internal).is_empty());
    assert!(found("src/a.rs", "// #[doc(hidden)]\n#[doc(no_inline)]\npub use hidden;").is_empty());

    assert!(only(found("src/a.rs", internal)).starts_with("src/a.rs:1"));
    only(found("src/lib.rs", "#[doc(hidden)]\npub mod other;"));
    only(found("src/a.rs", "#![doc(hidden)]"));
    only(found("src/a.rs", "#[cfg_attr(unix, doc(alias = \"b\", hidden))]\npub fn a() {}"));
}
