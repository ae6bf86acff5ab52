//! No sibling modules import each other in a circle. A module counts together with all of its
//! descendants: `work.rs` and the folder `work/` are one unit.
//!
//! To break a circle, move the part that its modules share into a file below them.

use std::collections::{BTreeMap, BTreeSet};

use super::{PACKAGES, Source, none, only, paths, sources};

/// The circles that are the clearest form: the file of each sibling, and the reason.
const ALLOWED: &[(&[&str], &str)] = &[
    (
        &[
            "src/raft/node/common.rs",
            "src/raft/node/hint.rs",
            "src/raft/node/linger.rs",
            "src/raft/node/slow_vote.rs",
            "src/raft/node/succession.rs",
        ],
        "`Common` holds each topic's state, whose fields are private to the file with its rules",
    ),
    (
        &[
            "crates/trace/src/clocks/exchanges.rs",
            "crates/trace/src/clocks/hints.rs",
            "crates/trace/src/clocks/process.rs",
        ],
        "a `Process` holds each kind of evidence, which one file both collects and compares",
    ),
];

#[test]
fn no_sibling_modules_import_each_other_in_a_circle() {
    let found = PACKAGES.into_iter().flat_map(|root| circles(root, &sources(root)));
    none(faults(&Vec::from_iter(found), ALLOWED));
}

/// The file of each sibling in a circle, with the imports by which its unit reaches the others.
type Circle = BTreeMap<String, Vec<String>>;

/// A module or an item, as the names that lead to it from the crate's root.
type Names = Vec<String>;

fn faults(found: &[Circle], allowed: &[(&[&str], &str)]) -> Vec<String> {
    let is_same = |circle: &Circle, files: &[&str]| {
        circle.len() == files.len() && files.iter().all(|file| circle.contains_key(*file))
    };
    let new = found.iter().filter(|it| !allowed.iter().any(|(files, _)| is_same(it, files)));
    let stale = allowed.iter().filter(|(files, _)| !found.iter().any(|it| is_same(it, files)));

    let lines = |circle: &Circle| Vec::from_iter(circle.values().flatten().cloned()).join("\n  ");
    new.map(|circle| format!("a circle of imports:\n  {}", lines(circle)))
        .chain(stale.map(|(files, _)| format!("{files:?} is no circle: remove it from ALLOWED")))
        .collect()
}

/// Finds the largest sets of siblings in which each reaches every other.
fn circles(root: &str, files: &[&Source]) -> BTreeSet<Circle> {
    let modules = BTreeMap::from_iter(files.iter().map(|file| (module(root, file), *file)));
    let named = BTreeMap::from_iter(modules.iter().map(|(own, file)| (own, named(own, file))));

    let mut imports = BTreeMap::from_iter(modules.keys().map(|own| (&own[..], BTreeSet::new())));
    for (own, paths) in &named {
        for (path, _) in paths {
            let Some((from, to)) = siblings(own, home(path, &named)) else { continue };
            let import = format!("{}: {}", modules[*own].path, path.join("::"));
            imports.entry(from).or_default().insert((to, import));
        }
    }

    let reach = BTreeMap::from_iter(imports.keys().map(|start| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![*start]);
        while let Some(next) = open.pop() {
            open.extend(imports[next].iter().map(|(to, _)| *to).filter(|to| seen.insert(*to)));
        }
        (*start, seen)
    }));

    let circle_of = |start: &[String]| {
        let is_within =
            |other: &[String]| reach[start].contains(other) && reach[other].contains(start);
        Circle::from_iter(modules.iter().filter(|(own, _)| is_within(own)).map(|(own, file)| {
            let used = imports[&own[..]].iter().filter(|(to, _)| is_within(to));
            (file.path.clone(), used.map(|(_, import)| import.clone()).collect())
        }))
    };
    imports.keys().copied().filter(|own| reach[own].contains(own)).map(circle_of).collect()
}

/// The two children of one parent that hold `from` and `to`. `None` if one holds the other.
fn siblings<'a>(from: &'a [String], to: &'a [String]) -> Option<(&'a [String], &'a [String])> {
    let fork = from.iter().zip(to).position(|(from, to)| from != to)?;
    Some((&from[..=fork], &to[..=fork]))
}

fn module(root: &str, file: &Source) -> Names {
    match file.path[root.len() + 1..].trim_end_matches(".rs") {
        "lib" | "main" => Names::new(),
        path => path.split('/').map(str::to_owned).collect(),
    }
}

/// The paths in a file's production code that begin in its crate, each with whether it is in a
/// `use`. Imports for rustdoc and a macro's `$crate::` are left out.
fn named(own: &Names, file: &Source) -> Vec<(Names, bool)> {
    let code: String = file.production().map(|(_, code)| format!("{code}\n")).collect();
    let is_within_path = |c: char| c.is_alphanumeric() || "_:$".contains(c);

    let mut found = Vec::new();
    for statement in code.split(';').filter(|text| !text.contains("#[cfg(doc)]")) {
        let words = statement.match_indices(is_within_path).map(|(at, _)| statement.split_at(at));
        for (before, text) in words.filter(|(before, _)| !before.ends_with(is_within_path)) {
            // Any `use` may begin with a child module. That of another crate resolves to this file.
            let is_use = before.split_whitespace().next_back() == Some("use");
            if is_use || ["crate::", "super::", "self::"].iter().any(|it| text.starts_with(it)) {
                found.extend(paths(text).iter().map(|path| (absolute(own, path), is_use)));
            }
        }
    }
    found
}

fn absolute(own: &Names, path: &str) -> Names {
    let mut names = own.clone();
    for name in path.split("::") {
        match name {
            "crate" => names.clear(),
            "super" => drop(names.pop()),
            "self" => {}
            name => names.push(name.to_owned()),
        }
    }
    names
}

/// The module whose file defines `path`. Follows re-exports, unless they rename or use `*`.
fn home<'a>(path: &[String], named: &BTreeMap<&'a Names, Vec<(Names, bool)>>) -> &'a Names {
    let mut prefixes = (0..=path.len()).rev().map(|len| path[..len].to_vec());
    let (module, uses) = prefixes.find_map(|it| named.get_key_value(&it)).expect("a crate root");
    let Some((name, rest)) = path[module.len()..].split_first() else { return module };

    let is_export = |(used, is_use): &&(Names, bool)| {
        *is_use && used.last() == Some(name) && !used.starts_with(&path[..=module.len()])
    };
    match uses.iter().find(is_export) {
        Some((used, _)) => home(&[used, rest].concat(), named),
        None => module,
    }
}

#[test]
fn circles_and_stale_entries_are_found() {
    let found = |last: &str| {
        let files = [
            Source::new("src/lib.rs", "mod a;\npub use b::{Other, Second};"),
            Source::new("src/a.rs", "use self::child::Child;\nuse crate::Second;"),
            Source::new("src/a/child.rs", "use super::First;"),
            Source::new("src/b.rs", "fn f() { super::c::g() }"),
            Source::new("src/c.rs", last),
        ];
        Vec::from_iter(circles("src", &Vec::from_iter(&files)))
    };
    let allowed: &[(&[&str], &str)] = &[(&["src/a.rs", "src/b.rs", "src/c.rs"], "a reason")];

    let circle = found("use crate::{a::First, Other as _};");
    assert_eq!(
        only(faults(&circle, &[])),
        "a circle of imports:\n  src/a.rs: Second\n  src/b.rs: c::g\n  src/c.rs: a::First\n  \
         src/c.rs: Other"
    );
    none(faults(&circle, allowed));

    let no_circle =
        found("#[cfg(doc)]\nuse crate::a;\n#[cfg(test)]\nmod tests {\nuse crate::a;\n}");
    assert!(only(faults(&no_circle, allowed)).ends_with("remove it from ALLOWED"));
}

#[test]
fn a_circle_through_a_header_and_two_folders_is_found() {
    let found = |in_work: &str| {
        let files = [
            Source::new("src/lib.rs", "mod member;"),
            Source::new("src/member.rs", "pub use self::driver::Handle;"),
            Source::new("src/member/driver.rs", "use self::y::Y;\npub struct Handle;"),
            Source::new(
                "src/member/driver/y.rs",
                "use super::Handle;\nuse crate::member::work::z::Z;",
            ),
            Source::new("src/member/shared.rs", "pub struct Shared;"),
            Source::new("src/member/work.rs", "mod x;\nmod z;"),
            Source::new("src/member/work/x.rs", in_work),
            Source::new("src/member/work/z.rs", "pub struct Z;"),
        ];
        Vec::from_iter(circles("src", &Vec::from_iter(&files)))
    };
    let allowed: &[(&[&str], &str)] = &[(&["src/member/driver.rs", "src/member/work.rs"], "why")];

    for import in ["use crate::member::driver::Handle;", "use crate::member::Handle;"] {
        let fault = only(faults(&found(import), &[]));
        assert!(fault.contains("src/member/work/x.rs") && fault.contains("src/member/driver/y.rs"));
        none(faults(&found(import), allowed));
    }
    none(faults(&found("use crate::member::shared::Shared;"), &[]));
}
