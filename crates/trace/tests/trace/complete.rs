//! The text of `why` and `explain` may summarize what their JSON has, but omits none of it.

use std::collections::BTreeSet;
use std::time::Duration;

use hustings_trace::internal::explain::{Histories, Moment, Review, Wanted, review, wrapped};
use serde_json::Value;

use crate::support::samples;

/// A terminal of 24 rows also shows the next prompt.
pub(super) const ROWS_MAX: usize = 23;
const NEAR: Duration = Duration::from_secs(15 * 60);

/// Returns the rows that `hustings why` takes in a terminal of 80 columns.
pub(super) fn rows(review: &Review) -> usize {
    let rows_of = |line: &str| line.chars().count().div_ceil(80).max(1);
    let has_trace = review.explanation.as_ref().is_some_and(|it| it.trace.is_some());
    wrapped(&review.brief(), 80).lines().map(rows_of).sum::<usize>() + usize::from(has_trace)
}

/// Returns what either text lacks, followed by that text.
pub(super) fn omissions(review: &Review) -> Vec<String> {
    let json = review.to_json();
    let of_text = |text: String| {
        let report = Report { json: &json, lines: text.lines().collect() };
        let checks = [Report::losses, Report::changes, Report::conditions, Report::voters];
        let checks = checks.into_iter().chain([Report::links as fn(&_) -> _, Report::jobs]);
        let found = Vec::from_iter(checks.flat_map(|check| check(&report)));
        (!found.is_empty()).then(|| format!("omitted: {}\n{text}", found.join("; ")))
    };
    [review.brief(), review.to_string()].into_iter().filter_map(of_text).collect()
}

struct Report<'r> {
    json: &'r Value,
    lines: Vec<&'r str>,
}

impl Report<'_> {
    fn losses(&self) -> Vec<String> {
        let lost = all(&self.json["state"]["jobs"]["lost"]);
        let lines =
            Vec::from_iter(self.lines.iter().filter_map(|it| it.trim().strip_prefix("Lost: ")));
        let total: u64 = lost.iter().filter_map(|it| it["count"].as_u64()).sum();
        let counted: u64 = lines.iter().filter_map(|it| number(it)).sum();

        let mut found = unnamed(lost.iter().map(|it| text(&it["job"])), &lines, "lost runs");
        found.extend((counted != total).then(|| format!("{counted} of {total} lost runs")));
        found
    }

    fn changes(&self) -> Vec<String> {
        let time = |value: &Value| Moment::parse(value.as_str()?, Moment(0)).ok();
        let Some(from) = time(&self.json["from"]) else { return Vec::new() };
        let times = all(&self.json["facts"]["changes"]).iter().filter_map(|it| time(&it["at"]));
        let near = times.filter(|at| at.since(from).max(from.since(*at)) <= NEAR).count();

        let title = self.lines.iter().find_map(|it| it.strip_prefix("Changes ("));
        let counted = title.and_then(number);
        let counted = counted.map_or(self.list("Changes").len(), |count| count as usize);
        Vec::from_iter((counted < near).then(|| format!("{counted} of {near} changes")))
    }

    /// Each has one entry before the incident, and the next remedy there is its own.
    fn conditions(&self) -> Vec<String> {
        let present = self.present();
        let codes = self.json["state"]["conditions"].as_object().expect("conditions").keys();
        let lacks = |code: &&String| {
            let names = |line: &&str| line.contains(&format!("{code} ("));
            let mut rest = present.iter().skip_while(|line| !names(line));
            present.iter().filter(|line| names(line)).count() != 1 || !rest.any(is_remedy)
        };
        codes.filter(lacks).map(|code| format!("the entry or the remedy of {code}")).collect()
    }

    fn voters(&self) -> Vec<String> {
        let state = &self.json["state"];
        let absent =
            all(&self.json["facts"]["voters"]).iter().filter(|it| it["state"] != "running");
        let absent = absent.map(|it| &it["node"]).chain(all(&state["missing"]));
        let mut found = unnamed(absent.map(text), &self.list("Voters: "), "voter");

        let lacks_remedy = state["status"] != "healthy" && !self.lines.iter().any(is_remedy);
        found.extend(lacks_remedy.then(|| "any remedy".to_owned()));
        found
    }

    fn links(&self) -> Vec<String> {
        let listed = self.list("Broken links").join("\n");
        let errors = all(&self.json["facts"]["links"]).iter().map(|it| text(&it["message"]));
        errors.filter(|error| !listed.contains(error)).map(|it| format!("the error {it}")).collect()
    }

    fn jobs(&self) -> Vec<String> {
        let jobs = &self.json["state"]["jobs"];
        let failing = all(&jobs["failures"]).iter().filter(|it| it["cleared"].is_null());
        let names = failing.map(|it| &it["job"]).chain(all(&jobs["paused"])).map(text);
        let mut found = unnamed(names, &self.list("Jobs"), "job");

        let can_resume = self.present().iter().any(|it| is_remedy(it) && it.contains("job resume"));
        let lacks_remedy = !all(&jobs["paused"]).is_empty() && !can_resume;
        found.extend(lacks_remedy.then(|| "the remedy for a pause".to_owned()));
        found
    }

    fn present(&self) -> &[&str] {
        self.lines.split(|line| line.is_empty()).next().unwrap_or_default()
    }

    /// Returns the indented lines below `title`, without their remedies.
    fn list(&self, title: &str) -> Vec<&str> {
        let below = self.lines.iter().skip_while(|line| !line.starts_with(title)).skip(1);
        below.take_while(|it| it.starts_with(' ')).filter(|it| !is_remedy(it)).copied().collect()
    }
}

/// Returns the `names` that are not in `lines`, unless these count as many with "and 5 more".
fn unnamed<'n>(names: impl Iterator<Item = &'n str>, lines: &[&str], of: &str) -> Vec<String> {
    let text = lines.join(" ");
    let words = Vec::from_iter(text.split([' ', ',', '.', ':', ';']));
    let counts = words.windows(3).filter(|it| it[0] == "and" && it[2] == "more");
    let counted: u64 = counts.filter_map(|it| number(it[1])).sum();

    let mut unnamed = BTreeSet::from_iter(names);
    unnamed.retain(|name| !words.contains(name));
    let is_counted = unnamed.len() as u64 <= counted;
    unnamed.iter().filter(|_| !is_counted).map(|name| format!("{of} {name}")).collect()
}

fn is_remedy(line: &&str) -> bool {
    line.trim_start().starts_with("Do: ") && *line != "Do: nothing."
}

fn number(text: &str) -> Option<u64> {
    text.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}

fn all(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

#[test]
fn no_recorded_incident_omits_a_fact_and_nine_in_ten_of_three_members_fit_a_screen() {
    let (mut omitted, mut heights) = (Vec::new(), Vec::new());
    for folder in ["incidents", "staged"] {
        for entry in std::fs::read_dir(samples::path(folder)).expect("the recordings") {
            let file = format!("{folder}/{}", entry.expect("an entry").file_name().display());
            let mut histories = Histories::lean();
            samples::read(&[&file]).0.into_iter().for_each(|record| histories.add(record));

            for history in histories.finish().iter().filter(|it| it.replaced_at().is_none()) {
                let review = review(history, Wanted::Newest).expect("a review");
                omitted.extend(omissions(&review).iter().map(|it| format!("{file}: {it}")));
                if review.brief().contains("\nVoters: 3,") {
                    heights.push((rows(&review), file.clone()));
                }
            }
        }
    }
    assert!(omitted.is_empty(), "{}", omitted.join("\n\n"));

    let tall = Vec::from_iter(heights.iter().filter(|(rows, _)| *rows > ROWS_MAX));
    let count = heights.len();
    assert!(count > 100 && tall.len() * 10 <= count, "of {count}, these do not fit: {tall:?}");
}
