//! The text of `why` and `explain` may summarize what their JSON has, but omits none of it, and
//! each of its counts agrees with the JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hustings_trace::internal::explain::{Histories, Moment, Review, Wanted, review, wrapped};
use serde_json::Value;

use crate::support::samples;

/// A terminal of 24 rows also shows the next prompt.
pub(super) const ROWS_MAX: usize = 23;
const NEAR: Duration = Duration::from_mins(15);

/// Returns the rows that `hustings why` takes in a terminal of 80 columns.
pub(super) fn rows(review: &Review) -> usize {
    let rows_of = |line: &str| line.chars().count().div_ceil(80).max(1);
    let has_trace = review.explanation.as_ref().is_some_and(|it| it.trace.is_some());
    wrapped(&review.brief(), 80).lines().map(rows_of).sum::<usize>() + usize::from(has_trace)
}

/// Returns the rows of the verdict, the cause and the remedies.
fn essential_rows(review: &Review) -> usize {
    let brief = review.brief();
    let (verdict, rest) = (brief.lines().take(2), brief.lines().skip(2));
    let essential = rest.filter(|line| line.starts_with("Cause: ") || is_remedy(line));
    verdict.chain(essential).map(|line| wrapped(line, 80).lines().count()).sum()
}

/// Returns what either text lacks, followed by that text.
pub(super) fn omissions(review: &Review) -> Vec<String> {
    let json = review.to_json();
    let of_text = |(text, is_full): (String, bool)| {
        let report = Report { json: &json, lines: text.lines().collect(), is_full };
        let found = [
            report.losses(),
            report.due_times(),
            report.changes(),
            report.conditions(),
            report.voters(),
            report.links(),
            report.jobs(),
            report.job_states(),
            report.repeats(),
            report.counts(),
        ];
        let found = found.concat();
        (!found.is_empty()).then(|| format!("omitted: {}\n{text}", found.join("; ")))
    };
    [(review.brief(), false), (review.to_string(), true)].into_iter().filter_map(of_text).collect()
}

struct Report<'r> {
    json: &'r Value,
    lines: Vec<&'r str>,
    is_full: bool,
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

    /// The full report has each due time, by itself or within a range of its job.
    fn due_times(&self) -> Vec<String> {
        let is_listed = |job: &str, due: Moment| {
            let lines = self.lines.iter().filter(|it| it.starts_with("    Lost: "));
            let own = lines.filter(|it| it.contains(&format!(" of job {job} (")));
            own.flat_map(|line| line.trim_end_matches('.').split(", due ").skip(1)).any(|range| {
                let words = range.split([' ', ',']).take(3);
                let ends = Vec::from_iter(words.filter(|it| it.ends_with('Z')).filter_map(moment));
                ends[0] <= due && due <= ends[ends.len() - 1]
            })
        };

        let lost = all(&self.json["state"]["jobs"]["lost"]).iter().filter(|_| self.is_full);
        let ends = lost.flat_map(|it| ["first", "last"].map(|end| (text(&it["job"]), &it[end])));
        let unlisted = ends.filter(|(job, due)| time(due).is_some_and(|due| !is_listed(job, due)));
        unlisted.map(|(job, due)| format!("the due time {due} of {job}")).collect()
    }

    fn changes(&self) -> Vec<String> {
        let Some(from) = time(&self.json["from"]) else { return Vec::new() };
        let times = all(&self.json["facts"]["changes"]).iter().filter_map(|it| time(&it["at"]));
        let near = times.filter(|at| at.since(from).max(from.since(*at)) <= NEAR).count();

        let title = self.lines.iter().find_map(|it| it.strip_prefix("Changes ("));
        let counted = title.and_then(number);
        let counted = counted.map_or(self.list("Changes").len(), |count| count as usize);
        let mut found =
            Vec::from_iter((counted < near).then(|| format!("{counted} of {near} changes")));

        let newest = all(&self.json["facts"]["changes"]).last().and_then(|it| time(&it["at"]));
        let is_recent = time(&self.json["state"]["at"])
            .zip(newest)
            .is_some_and(|(end, at)| end.since(at) <= NEAR);
        let is_hidden = is_recent && title.is_some_and(|it| it.contains("none near"));
        found.extend(is_hidden.then(|| "a recent change".to_owned()));
        found
    }

    /// Each has one entry before the incident. A remedy follows there, or ends the short report.
    fn conditions(&self) -> Vec<String> {
        let present = self.present();
        let codes = self.json["state"]["conditions"].as_object().expect("conditions").keys();
        let lacks = |code: &&String| {
            let names = |line: &&str| line.contains(&format!("{code} ("));
            let mut rest = present.iter().skip_while(|line| !names(line));
            let has_remedy = match self.is_full {
                true => rest.any(is_remedy),
                false => self.lines.last().is_some_and(is_remedy),
            };
            present.iter().filter(|line| names(line)).count() != 1 || !has_remedy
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
        // These messages have the cause for each peer.
        let quoted = ["can be elected: ", "the timing permits", "needs every one of them: "];
        let mut entries = self.lines.iter().filter(|line| line.contains(" (page) on "));
        if !self.is_full && entries.any(|line| quoted.iter().any(|it| line.contains(it))) {
            return Vec::new();
        }

        let listed = self.list("Broken links").join("\n");
        let errors = all(&self.json["facts"]["links"]).iter().map(|it| text(&it["message"]));
        errors.filter(|error| !listed.contains(error)).map(|it| format!("the error {it}")).collect()
    }

    fn jobs(&self) -> Vec<String> {
        let jobs = &self.json["state"]["jobs"];
        let failing = all(&jobs["failures"]).iter().filter(|it| it["cleared"].is_null());
        let names = failing.map(|it| &it["job"]).chain(all(&jobs["paused"])).map(text);
        let undeclared =
            all(&self.json["facts"]["jobs"]).iter().filter(|it| it["state"] == "undeclared");
        let names = names.chain(undeclared.map(|it| text(&it["job"])));
        let mut found = unnamed(names, &self.list("Jobs"), "job");

        // Only a leader takes the order.
        let can_resume = self.lines.iter().any(|it| is_remedy(it) && it.contains("job resume"));
        let has_leader = !self.json["state"]["leader"].is_null();
        let lacks_remedy = !all(&jobs["paused"]).is_empty() && has_leader && !can_resume;
        found.extend(lacks_remedy.then(|| "the remedy for a pause".to_owned()));
        found
    }

    /// The title counts the declared jobs, in all and by state.
    fn job_states(&self) -> Vec<String> {
        let Some(title) = self.lines.iter().find_map(|it| it.strip_prefix("Jobs (")) else {
            return Vec::from_iter(
                all(&self.json["facts"]["jobs"]).first().map(|_| "the jobs".to_owned()),
            );
        };
        let facts = &self.json["facts"];
        let mut states = BTreeMap::<&str, u64>::new();
        for state in
            all(&facts["jobs"]).iter().map(|it| text(&it["state"])).filter(|it| *it != "undeclared")
        {
            *states.entry(state).or_default() += 1;
        }
        let unnamed = facts["unnamed_jobs"].as_u64().expect("a count");
        let total = states.values().sum::<u64>() + unnamed;

        let parts = title.split([':', ';']).nth(1).expect("the states").split(',').map(str::trim);
        let sum: u64 = parts.clone().filter_map(number).sum();
        let is_stated = |(state, count): &(&str, u64)| {
            let word = state.trim_start_matches("no_").replace('_', " ");
            let stated = parts.clone().find(|it| it.contains(&word)).and_then(number);
            stated == Some(*count)
                || (stated == Some(count + unnamed) && ["continuous", "waiting"].contains(state))
        };

        let wrong = states.into_iter().filter(|it| !is_stated(it));
        let mut found =
            Vec::from_iter(wrong.map(|(state, count)| format!("{count} jobs that are {state}")));
        found.extend(
            (number(title) != Some(total) || sum != total).then(|| format!("{total} jobs")),
        );
        found
    }

    /// The short report may leave out the runs that were repeated before the incident.
    fn repeats(&self) -> Vec<String> {
        let repeated = all(&self.json["state"]["jobs"]["repeated"]);
        let is_due =
            |it: &&Value| self.is_full || time(&it["succeeded_at"]) >= time(&self.json["from"]);
        let due = repeated.iter().filter(is_due).count();

        let lines = self.list("Jobs").into_iter().filter(|it| it.contains(", and ran again"));
        let counted: u64 = lines.map(|it| number(it.trim()).unwrap_or(1)).sum();
        let is_true = (due..=repeated.len()).contains(&(counted as usize));
        Vec::from_iter((!is_true).then(|| format!("{counted} of {due} repeated runs")))
    }

    /// The titles count the rows of their lists, and no count stands for a single item.
    fn counts(&self) -> Vec<String> {
        let facts = &self.json["facts"];
        let after = |title| self.lines.iter().find_map(|it| number(it.strip_prefix(title)?));
        let others =
            self.lines.iter().find(|it| it.contains(" other incident")).and_then(|it| number(it));
        let omitted = self.json["incidents_omitted"].as_u64().expect("a count") as usize;

        let mut found = Vec::new();
        for (what, stated, count) in [
            ("changes", after("Changes ("), all(&facts["changes"]).len()),
            ("links", after("Broken links ("), all(&facts["links"]).len()),
            ("incidents", others, all(&self.json["incidents"]).len() + omitted),
        ] {
            // The JSON has a limited number of changes.
            let is_cut = what == "changes" && count >= 100;
            if stated.is_some_and(|it| it != count as u64 && !is_cut) {
                found.push(format!("the true count of {count} {what}"));
            }
        }

        let own = self.lines.iter().filter(|it| {
            it.starts_with("Changes") || it.starts_with("Work dropped") || it.starts_with("  ")
        });
        let single = own.filter(|it| it.contains(" 1 more"));
        found.extend(single.map(|line| format!("the last item of `{line}`")));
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

fn time(value: &Value) -> Option<Moment> {
    moment(value.as_str()?)
}

fn moment(text: &str) -> Option<Moment> {
    Moment::parse(text, Moment(0)).ok()
}

fn all(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

#[test]
fn no_recorded_incident_omits_a_fact_and_eight_in_nine_of_three_members_fit_a_screen() {
    let (mut omitted, mut heights) = (Vec::new(), Vec::new());
    for folder in ["incidents", "staged"] {
        for entry in std::fs::read_dir(samples::path(folder)).expect("the recordings") {
            let file = format!("{folder}/{}", entry.expect("an entry").file_name().display());
            let mut histories = Histories::lean();
            samples::read(&[&file]).0.into_iter().for_each(|record| histories.add(record));

            for history in histories.finish().iter().filter(|it| it.replaced_at().is_none()) {
                let review = review(history, Wanted::Newest).expect("a review");
                omitted.extend(omissions(&review).iter().map(|it| format!("{file}: {it}")));
                assert!(essential_rows(&review) <= ROWS_MAX, "{file}: {}", review.brief());
                if review.brief().contains("\nVoters: 3,") {
                    heights.push((rows(&review), file.clone()));
                }
            }
        }
    }
    assert!(omitted.is_empty(), "{}", omitted.join("\n\n"));

    let tall = Vec::from_iter(heights.iter().filter(|(rows, _)| *rows > ROWS_MAX));
    let count = heights.len();
    assert!(count > 100 && tall.len() * 9 <= count, "of {count}, these do not fit: {tall:?}");
}
