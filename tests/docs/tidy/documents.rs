//! Links in the documents resolve, and their tables agree with the code.

use std::collections::BTreeSet;
use std::path::Path;

use super::{files, none, root, shown};

const TRACES: &str = "docs/traces.md";
/// The link definitions that point the guide to API items in rustdoc. Each page's own definitions
/// point to files instead.
const LINKS: &str = "src/guide/links.md";

#[test]
fn links_lead_somewhere() {
    none(documents().iter().flat_map(|(path, text)| dead_links(path, text, &exists)));
}

#[test]
fn links_of_the_guide_lead_to_the_api_too() {
    let api = read(LINKS);
    let pages = documents().into_iter().filter(|(path, _)| path.starts_with("docs/"));
    none(pages.flat_map(|(path, text)| undefined_labels(&path, &text, &api)));
}

#[test]
fn the_reasons_for_a_refused_vote_are_those_of_the_code() {
    let code = read("src/raft/message.rs");
    let reasons = rows(&read(TRACES), "# Why a vote is refused");
    assert!(!reasons.is_empty(), "{TRACES} lists reasons");
    none(reasons.iter().filter_map(|row| {
        let reason = row[0].trim_matches('`');
        (!code.contains(&format!("\"{reason}\""))).then(|| format!("no reason is called {reason}"))
    }));
}

// The rules.

/// Links to files that are not there, or to headings that the file does not have.
fn dead_links(path: &str, text: &str, exists: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let leads_nowhere = |target: &str| {
        if target.contains("://") || target.contains("::") || target == "crate" {
            return false;
        }
        let (file, heading) = target.split_once('#').unwrap_or((target, ""));
        let text = match file {
            "" => Some(text.to_owned()),
            file => exists(&joined(folder, file)),
        };
        text.is_none_or(|text| !heading.is_empty() && !headings(&text).contains(heading))
    };
    let mut dead = Vec::new();
    for (line, words) in prose(text) {
        let inline = words.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        let definition = words.strip_prefix('[').and_then(|rest| rest.split_once("]: "));
        let targets = inline.chain(definition.map(|(_, target)| target));
        dead.extend(
            targets
                .filter(|target| leads_nowhere(target))
                .map(|target| format!("{path}:{line}: no {target}")),
        );
    }
    dead
}

/// Reports link labels that the page uses without defining, or defines although `api` does not.
fn undefined_labels(path: &str, page: &str, api: &str) -> Vec<String> {
    let defined = |text: &str| -> BTreeSet<String> {
        let label = |line: &str| Some(line.strip_prefix('[')?.split_once("]: ")?.0.to_owned());
        text.lines().filter_map(label).collect()
    };
    let (here, there) = (defined(page), defined(api));
    let mut used = BTreeSet::new();
    for (_, line) in prose(page).filter(|(_, line)| !line.contains("]: ")) {
        let by_label = line.split("][").skip(1).filter_map(|rest| rest.split(']').next());
        let by_name = line.split("[`").skip(1).filter_map(|rest| {
            let (name, after) = rest.split_once("`]")?;
            (!after.starts_with(['(', '['])).then_some(name)
        });
        used.extend(by_label.map(str::to_owned).chain(by_name.map(|name| format!("`{name}`"))));
    }
    let missing = used.iter().filter(|label| !here.contains(*label));
    let unknown = here.iter().filter(|label| !there.contains(*label));
    missing
        .map(|label| format!("{path} uses [{label}], and does not define it"))
        .chain(unknown.map(|label| format!("{path} defines [{label}], and {LINKS} does not")))
        .collect()
}

// How documents are read.

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns a file's text, an empty string for a directory, or `None` if the path does not exist.
fn exists(path: &str) -> Option<String> {
    let path = root().join(path);
    path.exists().then(|| std::fs::read_to_string(path).unwrap_or_default())
}

/// Every document, by its path.
fn documents() -> Vec<(String, String)> {
    let below = ["docs", "src", "crates", "tests", "benches", "examples"]
        .iter()
        .flat_map(|dir| files(dir, ".md"));
    let top = ["README.md", "CHANGELOG.md"].map(|name| root().join(name));
    below
        .chain(top)
        .map(|path| (shown(&path), std::fs::read_to_string(path).expect("a document")))
        .collect()
}

/// The lines outside of blocks of code, numbered from 1.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let fence = line.trim_start().starts_with("```");
        code ^= fence;
        !code && !fence
    })
}

/// The cells of the first table after a text.
fn rows(page: &str, after: &str) -> Vec<Vec<String>> {
    let Some(at) = page.find(after) else { return Vec::new() };
    let lines = page[at..].lines().skip_while(|line| !line.starts_with("|---"));
    let table = lines.skip(1).take_while(|line| line.starts_with('|'));
    table
        .map(|line| line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect())
        .collect()
}

/// The headings of a page, as links name them.
fn headings(text: &str) -> BTreeSet<String> {
    let slug = |heading: &str| {
        let kept = heading.trim().to_lowercase();
        let kept = kept.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    prose(text)
        .filter(|(_, line)| line.starts_with('#'))
        .map(|(_, line)| slug(line.trim_start_matches('#')))
        .collect()
}

/// `../c` seen from `a/b` is `a/c`.
fn joined(folder: &str, relative: &str) -> String {
    let mut parts: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    for part in relative.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "." | "" => {}
            part => parts.push(part),
        }
    }
    Path::new("").join(parts.join("/")).display().to_string()
}

// Each rule detects a violation.

#[test]
fn dead_links_are_seen() {
    let exists = |path: &str| (path == "a/c.md").then(|| "## Two words\n".to_owned());
    let page = "[x](../c.md) [y](../c.md#two-words) [z](../c.md#three)\n```\n[code](none)\n```\n\
                [q]: ../d.md\n[r]: crate::x\n[s](#here)\n# Here\n";
    assert_eq!(
        dead_links("a/b/p.md", page, &exists),
        ["a/b/p.md:1: no ../c.md#three", "a/b/p.md:5: no ../d.md"]
    );
}

#[test]
fn labels_without_a_definition_are_seen() {
    let page = "[`a`], [b][c] and [`d`](e)\n\n[`a`]: x\n[f]: y\n";
    assert_eq!(
        undefined_labels("p.md", page, "[`a`]: crate::a\n"),
        [
            "p.md uses [c], and does not define it".to_owned(),
            format!("p.md defines [f], and {LINKS} does not")
        ]
    );
}
