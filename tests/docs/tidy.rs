//! Lints for the source tree: layering, purity, links and log targets. Each has a test that makes it fail.

mod cancel_safety;
mod circles;
mod cli;
mod documents;
mod hidden;
mod layers;
mod log_targets;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

const SOURCE_DIRS: [&str; 5] = ["src", "crates", "tests", "examples", "benches"];
/// The sources of the library, the reader and the CLI.
const PACKAGES: [&str; 3] = ["src", "crates/trace/src", "crates/cli/src"];

/// The sources that do no I/O and read no clock.
const PURE: [&str; 3] = ["src/raft", "src/observe/conditions", "src/observe/reports"];
/// The sources that may name OpenTelemetry. The last two only read its spans.
const WITH_OPENTELEMETRY: [&str; 4] = [
    "src/telemetry",
    "src/app/agent",
    "crates/trace/src/collected_spans",
    "crates/cli/src/evidence/input/protobuf.rs",
];
/// The folders of the driver beside its loop.
const DRIVER_PARTS: [&str; 2] = ["policy", "monitor"];
const EXPLAIN_STAGES: [&str; 3] = ["timeline", "diagnosis", "report"];

#[test]
fn the_pure_layers_do_no_io() {
    none(sources("src").into_iter().flat_map(impurities));
}

#[test]
fn the_pure_layers_have_no_explicit_panic() {
    none(sources("src").into_iter().flat_map(panics));
}

#[test]
fn the_stages_of_an_explanation_import_only_earlier_ones() {
    let imports = imports_within("crates/trace/src", "explain", &EXPLAIN_STAGES);
    assert!(imports["report/review"].contains("timeline/history"), "imports are found");

    let stage = |unit: &str| EXPLAIN_STAGES.iter().position(|stage| unit.starts_with(stage));
    for (unit, named) in &imports {
        assert!(named.iter().all(|name| stage(name) <= stage(unit)), "{unit} imports {named:?}");
    }
}

#[test]
fn only_the_loop_writes_the_peer_table() {
    let parts = DRIVER_PARTS.iter().flat_map(|part| sources(&format!("src/member/driver/{part}")));
    none(parts.chain(sources("src/member/work")).filter_map(|source| {
        let (line, _) = source.production().find(|(_, code)| code.contains("mut Peers"))?;
        Some(source.at(line, "borrows the peer table mutably"))
    }));

    let imports = imports_within("src", "member/driver", &DRIVER_PARTS);
    assert!(imports["policy/maintenance"].contains("policy/spread"), "imports are found");
    for (unit, named) in imports.iter().filter(|(unit, _)| unit.contains('/')) {
        assert!(!named.contains("group"), "{unit} reaches the peer table through `Group`");
    }
}

#[test]
fn only_telemetry_names_opentelemetry() {
    none(published().flat_map(stray_telemetry));
}

#[test]
fn library_sources_are_reached_by_ordinary_modules_only() {
    let all = SOURCE_DIRS.into_iter().flat_map(sources);
    none(all.filter_map(|source| {
        let in_library = source.is_in(&PACKAGES);
        let is_wrong = |line: &String| {
            line.trim().starts_with("#[path") && (in_library || line.contains("/src/"))
        };
        Some(source.at(source.raw.iter().position(is_wrong)? + 1, "`#[path]` to a library source"))
    }));
}

// The rules.

fn impurities(source: &Source) -> Vec<String> {
    const WORDS: &[(&str, &str)] = &[
        ("Instant", "time is an argument"),
        ("SystemTime", "time is an argument"),
        ("tokio", "the core runs under any runtime, or none"),
        ("async", "a step returns at once"),
        ("await", "a step returns at once"),
        ("tracing", "events are the only output"),
        ("HashMap", "its order is random: BTreeMap"),
        ("HashSet", "its order is random: BTreeSet"),
        ("RandomState", "randomness is an argument"),
        ("thread_rng", "randomness is an argument"),
        ("ThreadRng", "randomness is an argument"),
        ("println", "events are the only output"),
        ("eprintln", "events are the only output"),
    ];
    const PATHS: &[(&str, &str)] = &[
        ("std::fs", "no I/O"),
        ("std::net", "no I/O"),
        ("std::io", "no I/O"),
        ("std::env", "no I/O"),
        ("std::thread", "no threads"),
        ("rand::random", "randomness is an argument"),
        ("rand::rng", "randomness is an argument"),
        ("thread::sleep", "no waiting"),
    ];
    if !source.is_in(&PURE) {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (line, code) in source.production() {
        let words = WORDS.iter().filter(|(word, _)| has_word(code, word));
        let paths = PATHS.iter().filter(|(path, _)| has_word(code, path));
        found.extend(
            words
                .chain(paths)
                .map(|(what, why)| source.at(line, &format!("`{what}` in a pure layer: {why}"))),
        );
    }
    found
}

fn panics(source: &Source) -> Vec<String> {
    if !source.is_in(&PURE) {
        return Vec::new();
    }
    let forbidden = [".unwrap()", "panic!", "todo!", "unimplemented!"];
    let in_line = |(line, code): (usize, &str)| {
        let what = forbidden.iter().find(|what| code.contains(**what))?;
        Some(
            source.at(line, &format!("`{what}` in a pure layer: no panic is reachable from input")),
        )
    };
    source.production().filter_map(in_line).collect()
}

fn stray_telemetry(source: &Source) -> Vec<String> {
    if source.is_in(&WITH_OPENTELEMETRY) {
        return Vec::new();
    }
    let named = source.production().filter(|(_, code)| code.contains("opentelemetry"));
    named.map(|(line, _)| source.at(line, "names opentelemetry outside of `telemetry`")).collect()
}

// Source parsing.

/// The units that each unit of `folder` imports, such as `group` and `policy/pace`. A file and its
/// submodules count as one unit, and the files of each of `parts` as separate ones.
fn imports_within(
    package: &str,
    folder: &str,
    parts: &[&str],
) -> BTreeMap<String, BTreeSet<String>> {
    let root: Vec<&str> = ["crate"].into_iter().chain(folder.split('/')).collect();
    let unit = |path: &[&str]| {
        let len = if parts.contains(path.first()?) { 2 } else { 1 };
        Some(path.get(..len)?.join("/"))
    };
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for source in sources(&format!("{package}/{folder}")) {
        let path =
            source.path.trim_start_matches(&format!("{package}/{folder}/")).trim_end_matches(".rs");
        let module: Vec<&str> = path.split('/').collect();
        let Some(own) = unit(&module) else { continue };
        let is_separator = |c: char| !c.is_alphanumeric() && c != '_' && c != ':';
        let named = source.production().flat_map(|(_, code)| code.split(is_separator));
        let named = named.filter_map(|path| {
            let names: Vec<&str> = path.split("::").collect();
            match names.iter().take_while(|name| **name == "super").count() {
                0 => unit(names.strip_prefix(&*root)?),
                up => unit(&[&module[..module.len().checked_sub(up)?], &names[up..]].concat()),
            }
        });
        imports.entry(own.clone()).or_default().extend(named.filter(|name| *name != own));
    }
    imports
}

struct Source {
    path: String,
    raw: Vec<String>,
    /// The lines without comments, and with the content of literals blanked.
    code: Vec<String>,
    /// The first line of the tests, from 0.
    tests: usize,
}

impl Source {
    fn new(path: &str, text: &str) -> Source {
        let raw: Vec<String> = text.lines().map(str::to_owned).collect();
        let mut code: Vec<String> = strip_text(text).lines().map(str::to_owned).collect();
        code.resize(raw.len(), String::new());
        let is_tests = |at: &usize| {
            let next = code.get(at + 1).map_or("", |line| line.trim());
            // `mod tests;` names another file, and the rest of this one is production.
            code[*at].trim() == "#[cfg(test)]" && next.contains("mod ") && !next.ends_with(';')
        };
        let tests = (0..code.len()).find(is_tests).unwrap_or(code.len());
        Source { path: path.to_owned(), raw, code, tests }
    }

    fn at(&self, line: usize, what: &str) -> String {
        format!("{}:{line}: {what}", self.path)
    }

    /// The code lines before the tests, numbered from 1.
    fn production(&self) -> impl Iterator<Item = (usize, &str)> {
        self.code[..self.tests].iter().enumerate().map(|(at, code)| (at + 1, code.as_str()))
    }

    fn is_in(&self, prefixes: &[&str]) -> bool {
        prefixes.iter().any(|prefix| self.path.starts_with(prefix))
    }

    /// The module of the file: `raft::node::leader` for `src/raft/node/leader.rs`.
    fn module_path(&self) -> String {
        let (_, inner) = self.path.split_once("src/").expect("a package's source");
        inner.trim_end_matches(".rs").replace('/', "::")
    }

    /// The paths that the file names through `crate::` or `super::`, from the crate root, with
    /// their lines. A macro's `$crate::` is left out, because other crates need its public path.
    fn imports(&self) -> Vec<(usize, String)> {
        self.paths_from(&["crate::", "super::"])
    }

    fn paths_from(&self, roots: &[&str]) -> Vec<(usize, String)> {
        let code: String = self.production().map(|(_, code)| format!("{code}\n")).collect();
        let starts = roots.iter().flat_map(|root| code.match_indices(root));
        let is_within_path = |c: char| c.is_alphanumeric() || "_:$".contains(c);

        let mut found = Vec::new();
        for (at, _) in starts.filter(|(at, _)| !code[..*at].ends_with(is_within_path)) {
            let line = code[..at].matches('\n').count() + 1;
            found.extend(paths(&code[at..]).iter().map(|path| (line, self.resolve(path))));
        }
        found
    }

    fn resolve(&self, path: &str) -> String {
        let own = self.module_path();
        let mut resolved: Vec<&str> = own.split("::").collect();
        for (at, name) in path.split("::").enumerate() {
            match name {
                "crate" | "hustings" if at == 0 => resolved.clear(),
                "super" => drop(resolved.pop()),
                name => resolved.push(name),
            }
        }
        resolved.join("::")
    }
}

/// The path at the start of `text`, or each path in its braces: `a::{b::c, d}` has `a::b::c` and
/// `a::d`.
fn paths(text: &str) -> Vec<String> {
    let text = text.trim_start();
    let rest = text.trim_start_matches(|c: char| c.is_alphanumeric() || "_:*".contains(c));
    let head = &text[..text.len() - rest.len()];
    let Some(group) = rest.strip_prefix('{').filter(|_| head.ends_with("::")) else {
        return Vec::from_iter((!head.is_empty()).then(|| head.to_owned()));
    };

    let (mut depth, mut start, mut found) = (1, 0, Vec::new());
    for (at, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        if depth == 0 || (depth == 1 && c == ',') {
            found.extend(paths(&group[start..at]).iter().map(|tail| format!("{head}{tail}")));
            start = at + 1;
        }
        if depth == 0 {
            break;
        }
    }
    found
}

fn has_word(code: &str, word: &str) -> bool {
    let part = |c: char| c.is_alphanumeric() || c == '_';
    code.match_indices(word).any(|(at, _)| {
        !code[..at].chars().next_back().is_some_and(part)
            && !code[at + word.len()..].chars().next().is_some_and(part)
    })
}

/// The text with comments removed and the content of strings and characters blanked; line breaks
/// stay.
fn strip_text(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let after_name = out.chars().next_back().is_some_and(|c| c.is_alphanumeric() || c == '_');
        let skipped = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            block_comment(rest)
        } else if let Some(len) = raw_string(rest).filter(|_| !after_name) {
            len
        } else if c == '"' {
            string(rest)
        } else if c == '\'' {
            character(rest)
        } else {
            0
        };
        if skipped == 0 {
            out.push(c);
            rest = &rest[c.len_utf8()..];
            continue;
        }
        out.extend(rest[..skipped].chars().filter(|c| *c == '\n'));
        out.push(' ');
        rest = &rest[skipped..];
    }
    out
}

fn block_comment(text: &str) -> usize {
    let (mut depth, mut at) = (0, 0);
    while at < text.len() {
        if text[at..].starts_with("/*") {
            depth += 1;
            at += 2;
        } else if text[at..].starts_with("*/") {
            depth -= 1;
            at += 2;
            if depth == 0 {
                return at;
            }
        } else {
            at += text[at..].chars().next().map_or(1, char::len_utf8);
        }
    }
    text.len()
}

fn raw_string(text: &str) -> Option<usize> {
    let start = text.strip_prefix("br").or_else(|| text.strip_prefix('r'))?;
    let hashes = start.chars().take_while(|c| *c == '#').count();
    let content = start[hashes..].strip_prefix('"')?;
    let end = format!("\"{}", "#".repeat(hashes));
    let opening = text.len() - content.len();
    Some(content.find(&end).map_or(text.len(), |at| opening + at + end.len()))
}

fn string(text: &str) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

/// The length of a character literal; 0 for a lifetime.
fn character(text: &str) -> usize {
    let mut chars = text.char_indices().skip(1);
    match chars.next() {
        Some((_, '\\')) => {
            chars.next();
            text[3..].find('\'').map_or(0, |at| at + 4)
        }
        Some(_) => chars.next().filter(|(_, c)| *c == '\'').map_or(0, |(at, _)| at + 1),
        None => 0,
    }
}

pub(super) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn shown(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string().replace('\\', "/")
}

/// The files below a directory whose names end in `ext`, sorted, without `target` directories.
fn files(dir: &str, ext: &str) -> Vec<PathBuf> {
    let (mut found, mut open) = (BTreeSet::new(), vec![root().join(dir)]);
    while let Some(dir) = open.pop() {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() && path.file_name().is_some_and(|name| name != "target") {
                open.push(path);
            } else if path.is_file() && path.to_string_lossy().ends_with(ext) {
                found.insert(path);
            }
        }
    }
    found.into_iter().collect()
}

/// The sources below a directory, without modules that are compiled for tests only.
fn sources(dir: &str) -> Vec<&'static Source> {
    static ALL: LazyLock<Vec<Source>> = LazyLock::new(read_sources);
    let found = Vec::from_iter(ALL.iter().filter(|it| Path::new(&it.path).starts_with(dir)));
    assert!(!found.is_empty(), "no sources in {dir}: the rules would hold for nothing");
    found
}

fn published() -> impl Iterator<Item = &'static Source> {
    PACKAGES.into_iter().flat_map(sources)
}

fn read_sources() -> Vec<Source> {
    let read = |path: PathBuf| {
        Source::new(&shown(&path), &std::fs::read_to_string(&path).expect("a source"))
    };
    let all: Vec<Source> = SOURCE_DIRS.iter().flat_map(|dir| files(dir, ".rs")).map(read).collect();
    let test_only: Vec<String> = all.iter().flat_map(test_modules).collect();
    let is_test = |path: &str| {
        let module = path.strip_suffix(".rs").unwrap_or(path);
        test_only.iter().any(|test| {
            module == test || module.strip_prefix(test.as_str()).is_some_and(|r| r.starts_with('/'))
        })
    };
    all.into_iter().filter(|source| !is_test(&source.path)).collect()
}

/// The paths, without `.rs`, of the modules that a file declares below `#[cfg(test)]`.
fn test_modules(source: &Source) -> Vec<String> {
    let roots = ["/lib.rs", "/main.rs", ".rs"];
    let parent = roots.iter().find_map(|end| source.path.strip_suffix(end)).expect("a source");
    let is_for_tests = |line: &str| line == "#[cfg(test)]" || line.starts_with("#[cfg(all(test,");
    let pairs = source.code.windows(2).filter(|pair| is_for_tests(pair[0].trim()));
    let name =
        |pair: &[String]| Some(pair[1].trim().rsplit_once("mod ")?.1.strip_suffix(';')?.to_owned());
    pairs.filter_map(name).map(|name| format!("{parent}/{name}")).collect()
}

fn none(found: impl IntoIterator<Item = String>) {
    let found: Vec<String> = found.into_iter().collect();
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

// Each rule detects a violation.

fn only(found: impl IntoIterator<Item = String>) -> String {
    let mut found: Vec<String> = found.into_iter().collect();
    assert_eq!(found.len(), 1, "{found:?}");
    found.remove(0)
}

#[test]
fn impurities_are_found() {
    let found = |text| impurities(&Source::new("src/raft/node/leader.rs", text));
    assert_eq!(
        only(found("// fine: tokio\nuse std::time::{Duration, Instant};\n")),
        "src/raft/node/leader.rs:2: `Instant` in a pure layer: time is an argument"
    );
    for bad in [
        "std::fs::read(x)",
        "tracing::info!(1)",
        "async fn f() {}",
        "HashSet::new()",
        "rand::rng()",
    ] {
        only(found(bad));
    }
    assert!(found("let s = \"tokio\"; let async_ish = 'x'; /* HashMap */").is_empty());
    assert!(found("fn f() {}\n#[cfg(test)]\nmod tests {\n    use std::thread;\n}").is_empty());
    assert_eq!(
        found("#[cfg(test)]\nmod tests;\nuse std::thread;").len(),
        1,
        "a file goes on behind its tests' name"
    );
    assert!(impurities(&Source::new("src/member/driver/run.rs", "use tokio::time;")).is_empty());
}

#[test]
fn panics_are_found() {
    let found = |text| panics(&Source::new("src/raft/event.rs", text));
    assert!(
        only(found("fn f() {\n    x.unwrap();\n}")).starts_with("src/raft/event.rs:2: `.unwrap()`")
    );
    only(found("panic!(\"no\")"));
    assert!(
        found("x.unwrap_or(1);\n#[cfg(test)]\nmod tests {\n    fn g() { x.unwrap(); }\n}")
            .is_empty()
    );
}

#[test]
fn stray_telemetry_is_found() {
    only(stray_telemetry(&Source::new("src/member/driver.rs", "use tracing_opentelemetry::X;")));
    assert!(
        stray_telemetry(&Source::new("src/telemetry/init.rs", "use opentelemetry::X;")).is_empty()
    );
    assert!(stray_telemetry(&Source::new("src/member/driver.rs", "// opentelemetry")).is_empty());
}

#[test]
fn test_only_modules_are_left_out() {
    let source = Source::new(
        "src/host/storage/file.rs",
        "mod slot;\n#[cfg(test)]\nmod faults;\n#[cfg(test)]\nmod tests;\n",
    );
    assert_eq!(
        test_modules(&source),
        ["src/host/storage/file/faults", "src/host/storage/file/tests"]
    );
    assert_eq!(
        test_modules(&Source::new("src/lib.rs", "#[cfg(test)]\npub(crate) mod faults;")),
        ["src/faults"]
    );
}

#[test]
fn comments_and_literals_are_stripped() {
    let text = "a /* b /* c */ d */ e \"f \\\" g\" r#\"h \" i\"# 'j' '\\'' 'k: &'l m // n\no";
    let words: Vec<String> = strip_text(text).split_whitespace().map(str::to_owned).collect();
    assert_eq!(words, ["a", "e", "'k:", "&'l", "m", "o"]);
    assert_eq!(strip_text("\"two\nlines\"\nx").lines().count(), 3);
}
