//! The result of checking a set of files, and its output formats.

use std::fmt;
use std::io::{self, Write};
use std::path::Path;

use serde_json::{Value, json};

use super::{Checker, Judgement, Missing, Proof, Report, Verdict};
use crate::{Each, Flaw, Reader, Source, printable};

/// Checks recorded elections in a test, and panics with the evidence unless the rules hold. Takes
/// any [`Evidence`](crate::Evidence): journals, exported traces, or in-memory spans.
///
/// ```no_run
/// hustings_trace::assert_trace_holds!("data/a/journal", "data/b/journal", "data/c/journal");
/// ```
#[macro_export]
macro_rules! assert_trace_holds {
    ($($evidence:expr),+ $(,)?) => {{
        let outcome = $crate::Outcome::of(|each| {
            let mut reader = $crate::Reader::new();
            $($crate::Evidence::read(&$evidence, &mut reader, each);)+
        });
        let overall = outcome.overall(false);
        assert!(overall == $crate::Overall::Holds, "{outcome}\n{overall}");
    }};
}

const FLAWS_MAX: usize = 20;
const TERMS_MAX: usize = 8;

/// The result of checking a set of files. `Display` gives the text report.
#[derive(Debug, Default, Clone)]
pub struct Outcome {
    /// One report per group.
    pub reports: Vec<Report>,
    /// The first read errors.
    pub flaws: Vec<Flaw>,
    /// The number of further read errors.
    pub more_flaws: u64,
}

/// The verdict over all groups and rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Overall {
    /// Every rule that this kind of trace can verify held.
    Holds,
    /// No violation was found, but evidence is missing.
    Unprovable,
    /// A rule was violated.
    Violated,
}

/// The output format of an [`Outcome`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Plain text.
    Text,
    /// One JSON object.
    Json,
    /// JUnit's XML: a suite for each group, a case for each rule.
    Junit,
    /// GitHub Actions annotations.
    Github,
}

impl Format {
    /// Writes `outcome` in this format. With `strict`, a rule that has no evidence does not pass.
    ///
    /// # Errors
    /// Any error from `out`.
    pub fn write(self, outcome: &Outcome, strict: bool, out: &mut dyn Write) -> io::Result<()> {
        match self {
            Format::Text => write!(out, "{outcome}\n{}\n", outcome.overall(strict)),
            Format::Json => writeln!(out, "{}", outcome.to_json(strict)),
            Format::Junit => outcome.write_junit(strict, out),
            Format::Github => outcome.write_github(strict, out),
        }
    }
}

impl Outcome {
    /// Reads and checks files; `-` is standard input.
    pub fn of_files<P: AsRef<Path>>(files: impl IntoIterator<Item = P>) -> Outcome {
        let mut reader = Reader::new();
        Outcome::of(|each| files.into_iter().for_each(|file| reader.read_file(file, each)))
    }

    /// Checks the records that `read` passes to its callback.
    pub fn of(read: impl FnOnce(Each<'_>)) -> Outcome {
        let (mut checker, mut outcome) = (Checker::new(), Outcome::default());
        read(&mut |read| match read {
            Ok(record) => checker.add(&record),
            Err(flaw) if outcome.flaws.len() < FLAWS_MAX => outcome.flaws.push(flaw),
            Err(_) => outcome.more_flaws += 1,
        });
        Outcome { reports: checker.finish(), ..outcome }
    }

    /// Returns the verdict over all groups and protocol rules. With `strict`, a rule that no record
    /// exercises, or a truncated input line, also makes the verdict `Unprovable`.
    #[must_use]
    pub fn overall(&self, strict: bool) -> Overall {
        let of_rule = |judgement: &Judgement| match judgement.verdict {
            Verdict::Violated { .. } => Overall::Violated,
            Verdict::Unprovable { .. } => Overall::Unprovable,
            Verdict::Untold if strict => Overall::Unprovable,
            Verdict::Untold | Verdict::Holds => Overall::Holds,
        };
        // A torn last line is normal after a crash.
        let has_read_errors =
            self.more_flaws > 0 || self.flaws.iter().any(|flaw| !flaw.torn || strict);
        let has_proof =
            |report: &Report| report.judgements.iter().any(|judgement| judgement.proven > 0);
        let is_usable = !has_read_errors && self.reports.iter().any(has_proof);
        let of_input = if is_usable { Overall::Holds } else { Overall::Unprovable };
        let judgements = self.reports.iter().flat_map(|report| &report.judgements);
        judgements.map(of_rule).fold(of_input, Overall::max)
    }

    fn to_json(&self, strict: bool) -> Value {
        let group = |report: &Report| {
            json!({
                "cluster": &*report.cluster,
                "group": &*report.group,
                "nodes": report.nodes.iter().map(|node| &**node).collect::<Vec<&str>>(),
                "terms": [report.terms.0, report.terms.1],
                "leaderships": report.leaderships,
                "rules": report.judgements.iter().map(rule_json).collect::<Vec<_>>(),
                "alarms": report.alarms.iter().map(|alarm| json!({
                    "by": alarm.by.to_string(),
                    "alarm": &*alarm.alarm,
                    "about": alarm.about.as_deref(),
                    "source": alarm.source.to_string(),
                })).collect::<Vec<_>>(),
            })
        };
        json!({
            "verdict": self.overall(strict).code(),
            "groups": self.reports.iter().map(group).collect::<Vec<_>>(),
            "unreadable": self.flaws.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "more_unreadable": self.more_flaws,
        })
    }

    fn write_junit(&self, strict: bool, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>")?;

        for report in &self.reports {
            let name = escaped(&report.name(), XML);
            let cases = report.judgements.len();
            writeln!(out, "  <testsuite name=\"{name}\" tests=\"{cases}\">")?;
            for judgement in &report.judgements {
                let Judgement { rule, says, verdict, .. } = judgement;
                let says = escaped(says, XML);
                write!(out, "    <testcase classname=\"{name}\" name=\"{rule} {says}\"")?;

                let message = escaped(&judgement.details().join("\n"), XML);
                let kind = match verdict {
                    Verdict::Holds => {
                        writeln!(out, "/>")?;
                        continue;
                    }
                    Verdict::Violated { .. } => "failure",
                    _ if strict => "failure",
                    _ => "skipped",
                };
                let code = verdict.code();
                writeln!(out, "><{kind} message=\"{code}\">{message}</{kind}></testcase>")?;
            }
            writeln!(out, "  </testsuite>")?;
        }

        for flaw in &self.flaws {
            let file = escaped(&flaw.file, XML);
            let reason = escaped(&flaw.reason, XML);
            let kind = if strict { "failure" } else { "skipped" };
            write!(out, "  <testsuite name=\"input\" tests=\"1\">")?;
            write!(out, "<testcase classname=\"input\" name=\"{file}:{}\">", flaw.line)?;
            writeln!(
                out,
                "<{kind} message=\"unreadable\">{reason}</{kind}></testcase></testsuite>"
            )?;
        }

        writeln!(out, "</testsuites>")
    }

    fn write_github(&self, strict: bool, out: &mut dyn Write) -> io::Result<()> {
        for flaw in &self.flaws {
            let file = escaped(&flaw.file, GITHUB);
            let line = flaw.line.max(1);
            let message = escaped(&flaw.reason, GITHUB);
            writeln!(out, "::warning file={file},line={line},title=unreadable::{message}")?;
        }

        for report in &self.reports {
            for judgement in &report.judgements {
                let title = format!("{} {}: {}", report.name(), judgement.rule, judgement.says);
                let title = escaped(&title, GITHUB);
                match &judgement.verdict {
                    Verdict::Violated { proofs, .. } => {
                        for Proof { says, sources } in proofs {
                            let position = sources.last().map(github_location).unwrap_or_default();
                            let message = escaped(says, GITHUB);
                            writeln!(out, "::error {position}title={title}::{message}")?;
                        }
                    }
                    Verdict::Holds => {}
                    Verdict::Untold if !strict => {}
                    _ => {
                        let message = escaped(&judgement.details().join("\n"), GITHUB);
                        writeln!(out, "::warning title={title}::{message}")?;
                    }
                }
            }
        }
        Ok(())
    }
}

impl Overall {
    /// Returns the stable machine-readable name.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Overall::Holds => "holds",
            Overall::Unprovable => "unprovable",
            Overall::Violated => "violated",
        }
    }
}

impl fmt::Display for Overall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Overall::Holds => "Holds: every rule that this trace can verify.",
            Overall::Unprovable => "Unprovable: no violation was found, but evidence is missing.",
            Overall::Violated => "Violated.",
        })
    }
}

impl Verdict {
    /// Returns the stable machine-readable name.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Verdict::Holds => "holds",
            Verdict::Violated { .. } => "violated",
            Verdict::Unprovable { .. } => "unprovable",
            Verdict::Untold => "untold",
        }
    }
}

impl Judgement {
    fn details(&self) -> Vec<String> {
        match &self.verdict {
            Verdict::Holds => Vec::new(),
            Verdict::Violated { proofs, more } => {
                let mut lines = Vec::new();
                for Proof { says, sources } in proofs {
                    lines.push(says.clone());
                    lines.extend(sources.iter().map(|source| format!("  {source}")));
                }
                lines.extend((*more > 0).then(|| format!("and {more} more")));
                lines
            }
            Verdict::Unprovable { missing } => missing.iter().map(describe_missing).collect(),
            Verdict::Untold => vec!["this trace has no evidence for this rule".to_owned()],
        }
    }
}

impl Report {
    fn name(&self) -> String {
        format!("{}/{}", self.cluster, self.group)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { nodes, terms: (first, last), leaderships, .. } = self;
        let name = self.name();
        let nodes = nodes.join(" ");
        let nodes = printable(&nodes);
        writeln!(f, "{name}: {nodes}, T{first} to T{last}, {leaderships} with a leader")?;

        for judgement in &self.judgements {
            let Judgement { rule, says, verdict, proven, cases } = judgement;
            let verdict = match verdict {
                Verdict::Violated { .. } => "VIOLATED",
                Verdict::Untold => "-",
                other => other.code(),
            };
            write!(f, "  {verdict:10}  {rule}  {says}")?;
            match proven {
                0 => writeln!(f)?,
                1 => writeln!(f, " (one case)")?,
                proven => writeln!(f, " ({proven} {cases})")?,
            }

            if verdict != "-" {
                judgement.details().iter().try_for_each(|line| writeln!(f, "{:18}{line}", ""))?;
            }
        }

        for alarm in &self.alarms {
            let about = alarm.about.as_ref().map(|about| format!(" about {about}"));
            let about = about.unwrap_or_default();
            writeln!(f, "  alarm       {} by {}{about}, {}", alarm.alarm, alarm.by, alarm.source)?;
        }
        Ok(())
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, report) in self.reports.iter().enumerate() {
            write!(f, "{}{report}", if at > 0 { "\n" } else { "" })?;
        }
        if self.reports.is_empty() {
            writeln!(f, "no elections were found")?;
        }
        for flaw in &self.flaws {
            writeln!(f, "unreadable  {}", printable(&flaw.to_string()))?;
        }
        if self.more_flaws > 0 {
            writeln!(f, "unreadable  and {} more", self.more_flaws)?;
        }
        Ok(())
    }
}

fn rule_json(judgement: &Judgement) -> Value {
    let Judgement { rule, says, verdict, proven, cases } = judgement;
    let mut object = json!({
        "rule": rule, "says": says, "verdict": verdict.code(), "proven": proven, "cases": cases,
    });
    match verdict {
        Verdict::Violated { proofs, more } => {
            let proof = |Proof { says, sources }: &Proof| {
                let sources: Vec<String> = sources.iter().map(ToString::to_string).collect();
                json!({ "says": says, "sources": sources })
            };
            object["proofs"] = proofs.iter().map(proof).collect();
            object["more_proofs"] = json!(more);
        }
        Verdict::Unprovable { missing } => {
            let missing = missing.iter().map(|one| json!({ "what": one.what, "terms": one.terms }));
            object["missing"] = missing.collect();
        }
        Verdict::Holds | Verdict::Untold => {}
    }
    object
}

fn describe_missing(Missing { what, terms }: &Missing) -> String {
    let named: Vec<String> = terms.iter().take(TERMS_MAX).map(|term| format!("T{term}")).collect();
    let more = terms.len().saturating_sub(TERMS_MAX);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    format!("missing: {what}, in {}{more}", named.join(" "))
}

fn github_location(source: &Source) -> String {
    format!("file={},line={},", escaped(&source.file, GITHUB), source.line)
}

const XML: &[(char, &str)] =
    &[('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&quot;"), ('\n', "&#10;")];
const GITHUB: &[(char, &str)] =
    &[('%', "%25"), ('\r', "%0D"), ('\n', "%0A"), (':', "%3A"), (',', "%2C")];

fn escaped(text: &str, table: &[(char, &str)]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match table.iter().find(|(special, _)| *special == c) {
            Some((_, code)) => escaped.push_str(code),
            // Neither format can represent other control characters.
            None if c.is_control() => escaped.push(' '),
            None => escaped.push(c),
        }
    }
    escaped
}
