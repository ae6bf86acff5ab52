//! Puts the switches of faults into sources: `let x = right;` becomes
//! `let x = (if on(Fault) { wrong } else { right });`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::fault::{Fault, Hunk, Line};

/// A range of source lines, and the replacement that each fault has for it.
#[derive(Debug)]
struct Change {
    lines: Range<usize>,
    right: String,
    /// The name of each fault, and its text.
    wrong: Vec<(String, String)>,
}

/// Inserts every fault into the sources. Returns an error message for each that does not apply.
pub(crate) fn splice(sources: &mut BTreeMap<PathBuf, String>, faults: &[Fault]) -> Vec<String> {
    let mut errors = Vec::new();
    let mut report = |fault: &str, file: &Path, why: String| {
        errors.push(format!("{fault}: src/{}: {why}", file.display()));
    };

    let mut changes: BTreeMap<&PathBuf, Vec<Change>> = BTreeMap::new();
    for fault in faults {
        for hunk in &fault.hunks {
            let source = sources.get(&hunk.file).map_or("", String::as_str);
            let file = changes.entry(&hunk.file).or_default();
            let placed = find(source, hunk).and_then(|start| {
                changes_of(hunk, start, &fault.name).into_iter().try_for_each(|new| add(file, new))
            });
            if let Err(why) = placed {
                report(&fault.name, &hunk.file, why);
            }
        }
    }

    for (file, mut changes) in changes {
        changes.sort_by_key(|change| (change.lines.start, change.lines.end));
        let Some(source) = sources.get_mut(file) else { continue };
        let lines: Vec<&str> = source.lines().collect();
        let mut text = String::new();
        let mut at = 0;
        for change in changes {
            text.extend(lines[at..change.lines.start].iter().flat_map(|line| [line, "\n"]));
            match switch(&change) {
                Ok(switch) => text.extend([&switch, "\n"]),
                Err(fault) => {
                    let why = format!("no whole expression or statement:\n{}", change.right);
                    report(fault, file, why);
                }
            }
            at = change.lines.end;
        }
        text.extend(lines[at..].iter().flat_map(|line| [line, "\n"]));
        *source = text;
    }
    errors
}

/// Returns the line at which the hunk matches. Fails unless it matches exactly once.
fn find(source: &str, hunk: &Hunk) -> Result<usize, String> {
    let right: Vec<&str> = hunk
        .lines
        .iter()
        .filter_map(|line| match line {
            Line::Kept(text) | Line::Right(text) => Some(text.as_str()),
            Line::Wrong(_) => None,
        })
        .collect();

    let lines: Vec<&str> = source.lines().map(str::trim).collect();
    let found: Vec<usize> =
        (0..lines.len()).filter(|at| lines[*at..].starts_with(&right)).collect();
    match found[..] {
        [at] => Ok(at),
        _ => Err(format!("found {} times, not once:\n{}", found.len(), right.join("\n"))),
    }
}

/// Returns the changes of a hunk that matches at line `start`.
fn changes_of(hunk: &Hunk, start: usize, fault: &str) -> Vec<Change> {
    let is_kept = |line: &Line| matches!(line, Line::Kept(_));
    let mut changes = Vec::new();
    let mut at = start;
    for group in hunk.lines.chunk_by(|a, b| is_kept(a) == is_kept(b)) {
        let mut right = Vec::new();
        let mut wrong = Vec::new();
        for line in group {
            match line {
                Line::Kept(_) => at += 1,
                Line::Right(text) => right.push(text.as_str()),
                Line::Wrong(text) => wrong.push(text.as_str()),
            }
        }

        if !is_kept(&group[0]) {
            let lines = at..at + right.len();
            at = lines.end;
            // The right-hand side of an assignment may begin on the next line.
            let joined = |lines: Vec<&str>| lines.join("\n").replace(" =\n", " = ");
            let wrong = vec![(fault.to_owned(), joined(wrong))];
            changes.push(Change { lines, right: joined(right), wrong });
        }
    }
    changes
}

/// Adds a change. Several faults may replace the same lines, and the first enabled one wins. Any
/// other overlap is an error.
fn add(changes: &mut Vec<Change>, new: Change) -> Result<(), String> {
    let overlaps = |old: &&mut Change| {
        let (old, new) = (&old.lines, &new.lines);
        old == new || (old.start < new.end && new.start < old.end)
    };
    match changes.iter_mut().find(overlaps) {
        None => changes.push(new),
        Some(old) if old.lines == new.lines => old.wrong.extend(new.wrong),
        Some(old) => {
            return Err(format!("overlaps what {} changes:\n{}", old.wrong[0].0, old.right));
        }
    }
    Ok(())
}

/// Generates the `if` that selects the original or a faulty text. Fails with the fault's name if a
/// text is not a whole expression.
fn switch(change: &Change) -> Result<String, &str> {
    let right = change.right.as_str();
    // Replace a removed condition with a neutral one.
    let neutral = ["&& true", "|| false"].into_iter().find(|text| right.starts_with(&text[..3]));
    let wrong = |text| if str::is_empty(text) { neutral.unwrap_or("") } else { text };
    let wrong: Vec<(&str, &str)> =
        change.wrong.iter().map(|(fault, text)| (fault.as_str(), wrong(text.as_str()))).collect();

    let (head, tail) = frame(right, &wrong);
    let inner = |text: &'_ str| text[head.len()..text.len() - tail.len()].to_owned();
    let mut branches = Vec::new();
    for (fault, text) in wrong {
        if !is_balanced(&inner(text)) || !is_balanced(&inner(right)) {
            return Err(fault);
        }
        let on = format!("crate::mutant::on(crate::mutant::Mutant::{fault})");
        branches.push(format!("if {on} {{ {}\n}}", inner(text)));
    }

    if right.is_empty() {
        return Ok(branches.join("\n"));
    }
    let right = inner(right);
    let choice = format!("{} else {{ {right}\n}}", branches.join(" else "));
    let is_statement = head.is_empty() && right.ends_with([';', '}']);
    Ok(if is_statement { choice } else { format!("{head}({choice}){tail}") })
}

/// Returns the prefix and suffix that all texts share around one expression, such as `let x = ` and
/// `;`.
fn frame<'a>(right: &'a str, wrong: &[(&str, &str)]) -> (&'a str, &'a str) {
    let all_end =
        |tail: &&str| right.ends_with(*tail) && wrong.iter().all(|(_, text)| text.ends_with(*tail));
    let tails = [" else {", " {", " else { return };", ";", ","];
    let tail = tails.into_iter().find(all_end).unwrap_or("");

    let mut head = 0;
    while let Some(next) = lead(&right[head..], tail == " {")
        && wrong.iter().all(|(_, text)| text.starts_with(&right[..head + next]))
    {
        head += next;
    }
    if head == 0 && tail == ";" { ("", "") } else { (&right[..head], tail) }
}

/// Returns the length of the syntax before an expression. `opens` says whether a block follows.
fn lead(text: &str, opens: bool) -> Option<usize> {
    let block = ["} else ", "if ", "while ", "match "].into_iter().filter(|_| opens);
    if let Some(word) = block.chain(["return ", "&& ", "|| "]).find(|word| text.starts_with(word)) {
        return Some(word.len());
    }

    let place = |text: &str| text.chars().all(|c| c.is_alphanumeric() || "_.*[]".contains(c));
    let leads = |sign: &str, before: &str| match sign {
        " in " => before.starts_with("for "),
        " => " => true,
        ": " => place(before),
        _ => place(before) || before.starts_with("let "),
    };
    [" in ", " = ", " |= ", " &= ", ": ", " => "].into_iter().find_map(|sign| {
        let at = text.find(sign)?;
        (is_balanced(&text[..at]) && leads(sign, &text[..at])).then_some(at + sign.len())
    })
}

fn is_balanced(text: &str) -> bool {
    let mut open = Vec::new();
    for sign in text.chars() {
        match sign {
            '(' => open.push(')'),
            '[' => open.push(']'),
            '{' => open.push('}'),
            ')' | ']' | '}' if open.pop() != Some(sign) => return false,
            _ => {}
        }
    }
    open.is_empty()
}
