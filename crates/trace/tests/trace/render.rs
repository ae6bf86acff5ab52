//! Tests the rendering of elections as charts. The samples have three elections: c is elected, a
//! succeeds it after it is killed, and a hands over to b.

mod downtimes;
mod figures;
mod jobs;

use std::assert_matches;

use hustings_trace::agents::Act;
use hustings_trace::internal::render::{Chart, Nothing, Part, Timeline, When};
use hustings_trace::{Reader, Record};

use crate::support::browser;
use crate::support::samples;
use crate::support::samples::{JOURNALS, SPANS};

fn chart_of(files: &[&str], part: Part) -> Result<Chart, Nothing> {
    let mut timeline = Timeline::new(part);
    let (records, _) = samples::read(files);
    records.into_iter().for_each(|record| timeline.add(record));
    timeline.finish()
}

fn chart(files: &[&str]) -> Chart {
    chart_of(files, Part::All).expect("elections")
}

/// The lines of a diagram that say what came of an election.
fn headlines(chart: &Chart) -> Vec<String> {
    let of = |line: &str| Some(line.split_once("#58; ")?.1.split(',').next()?.to_owned());
    let diagram = chart.mermaid();
    diagram.lines().filter(|line| line.contains(": Term ")).filter_map(of).collect()
}

#[test]
fn each_format_draws_the_same_elections() {
    let expected = ["c is elected", "a takes over from c", "a hands over to b"];
    assert_eq!(headlines(&chart(JOURNALS)), expected);
    for format in SPANS {
        assert_eq!(headlines(&chart(&[format])), expected, "{format}");
    }
    // Reading journals and spans together, with the journals twice, duplicates no election.
    let all = [JOURNALS, SPANS, JOURNALS].concat();
    assert_eq!(headlines(&chart(&all)), expected);
}

#[test]
fn one_members_journal_shows_all_elections() {
    assert_eq!(headlines(&chart(&["b.journal.gz"])).len(), 3);
}

#[test]
fn a_term_or_a_time_selects_the_part_that_is_drawn() {
    let one = chart_of(JOURNALS, Part::Term(2)).expect("an election");
    assert_eq!(headlines(&one), ["a takes over from c"]);
    let none = chart_of(JOURNALS, Part::Term(9)).expect_err("no such term");
    assert_eq!(none.to_string(), "there is no election of term 9: there are terms 1 to 3");
    let at = |text: &str| Part::At(text.parse::<When>().expect("a time"));
    for text in ["11:13:59", "2026-12-20T11:13:59Z", "2026-12-20 11:13"] {
        let drawn = chart_of(JOURNALS, at(text)).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert!(drawn.elections() > 0, "{text}");
    }
    let none = chart_of(JOURNALS, at("2026-12-21T11:13")).expect_err("another day");
    assert_matches!(none, Nothing::At { .. });
    for text in ["", "11", "25:00", "11:13:60", "2026-13-01T11:13", "11:13:59.", "11:13.5", "later"]
    {
        assert!(text.parse::<When>().is_err(), "{text:?} is no time");
    }
}

/// A script that steps through the page by keyboard. It returns the number of elections, whether
/// the right arrow moves the time and the left arrow restores it, the headlines before and after
/// the down arrow, and whether the page fits its window.
const COUNT: &str = "const press = key => document.dispatchEvent(new KeyboardEvent('keydown', {key, bubbles: true}));
    const now = () => document.getElementById('now').textContent;
    const headline = () => document.getElementById('headline').textContent;
    const first = headline(), before = now();
    press('ArrowRight'); const after = now(); press('ArrowLeft'); const again = now();
    press('ArrowDown'); const next = headline(); press('ArrowUp'); press('+'); press('-');
    return [document.querySelectorAll('#elections li').length, before !== after, before === again, first, next,
      document.documentElement.scrollWidth <= innerWidth].join('; ');";

#[test]
#[ignore = "needs Chromium"]
fn the_page_opens_and_steps_by_keyboard() {
    let told = browser::ask("page", &chart(JOURNALS).html(), COUNT);
    assert_eq!(told, "3; true; true; Term 2: a takes over from c; Term 3: a hands over to b; true",);
}

/// Returns the chart of five tasks of `examples/agents` under three leaders. Two span a leader
/// change, and one has no recorded end. `change` edits their spans first.
fn chart_of_tasks(change: impl FnOnce(&mut Vec<Act>)) -> Chart {
    let (mut timeline, mut reader) = (Timeline::new(Part::All), Reader::new().with_acts());
    reader.read_file(samples::path("agents.jsonl.gz"), &mut |read| {
        timeline.add(read.expect("a record"));
    });
    let mut acts = reader.take_acts();
    change(&mut acts);
    timeline.add_acts(acts);
    timeline.finish().expect("elections")
}

/// Returns the JSON data of the first group in a chart's HTML page.
fn data_of(chart: &Chart) -> serde_json::Value {
    let page = chart.html();
    let (_, data) = page.split_once("id=\"data\">").expect("data");
    let (data, _) = data.split_once("</script>").expect("its end");
    let data: serde_json::Value = serde_json::from_str(data).expect("JSON");
    data["groups"][0].clone()
}

fn tasks_of(chart: &Chart) -> serde_json::Value {
    data_of(chart)["tasks"].clone()
}

#[test]
fn tasks_are_linked_to_the_leaderships_that_ran_them() {
    let chart = chart_of_tasks(|_| {});
    assert_eq!((chart.tasks(), chart.remarks()), (5, &[][..]));
    let tasks = tasks_of(&chart);
    assert_eq!(tasks["agents"], serde_json::json!(["researcher", "writer"]));
    let list = tasks["list"].as_array().expect("a list");
    let resumed: Vec<_> = list.iter().map(|task| task["resumed"].as_u64()).collect();
    assert_eq!(resumed, [1, 1, 0, 0, 0].map(Some), "those that met trouble come first");
    assert_eq!(list.iter().filter(|task| task["outcome"].is_null()).count(), 1);
    // The leaders are the lanes 0 to 2, and the workers 4 and 5.
    // A link has its source lane at index 0, its target lane at 2, and its relation at 4.
    let links = list[0]["links"].as_array().expect("links");
    let link = |relation: &str| {
        let found = links.iter().find(|link| link[4] == relation);
        found.and_then(|link| Some((link[0].as_u64()?, link[2].as_u64()?))).expect(relation)
    };
    assert_eq!(link("resumed from"), (0, 1));
    assert_eq!(link("authorized by"), (1, 1));
    assert!(link("delegated by").0 < 3 && link("delegated by").1 > 3);
}

/// The time without a leader is computed from the members' events alone, not from task spans.
#[test]
fn tasks_from_before_the_first_event_and_after_the_last_one_change_no_leadership() {
    const HOUR: u64 = 3_600_000_000_000;
    let leaderless = |chart: &Chart| {
        let page = data_of(chart);
        let gaps = page["outages"][0].as_array().expect("gaps").clone();
        gaps.iter().filter_map(|gap| Some(gap[1].as_u64()? - gap[0].as_u64()?)).sum::<u64>()
    };
    let known = leaderless(&chart_of_tasks(|_| {}));
    let wider = chart_of_tasks(|acts| {
        let one = acts.clone();
        let moved = |by: i64| {
            let mark = u128::from(by.unsigned_abs()) + u128::from(by < 0);
            one.iter().cloned().map(move |mut act| {
                act.trace ^= mark;
                act.task = act.task.map(|id| format!("{id}/{mark}").as_str().into());
                act.start = act.start.saturating_add_signed(by);
                act.end = act.end.saturating_add_signed(by);
                act
            })
        };
        acts.extend(moved(-(HOUR as i64)).chain(moved(HOUR as i64)));
    });
    assert_eq!(wider.tasks(), 15);
    assert!(data_of(&wider)["length"].as_u64() > Some(2 * HOUR / 1000), "all of them are drawn");
    assert_eq!(leaderless(&wider), known);
}

/// A script that opens the list of tasks. It returns the numbers of tabs and of resumption arrows,
/// and whether the arrow keys move between tasks, the first task was resumed, and the first tab
/// leads back to the crash.
const TASKS: &str = "const press = key => document.dispatchEvent(new KeyboardEvent('keydown', {key, bubbles: true}));
    const text = id => document.getElementById(id).textContent, tabs = document.querySelectorAll('#lists button');
    tabs[1].click(); const first = text('headline'), drawn = document.querySelectorAll('#chart .resumed-from').length;
    press('ArrowDown'); const next = text('headline'); press('ArrowUp'); const again = text('headline');
    document.querySelectorAll('#lists button')[0].click();
    return [tabs.length, drawn, first !== next && first === again, /after .*, resumed by another leader/.test(first),
      text('headline').startsWith('CRASH of orchestrator-0')].join();";

#[test]
#[ignore = "needs Chromium"]
fn the_page_navigates_between_tasks() {
    assert_eq!(browser::ask("tasks", &chart_of_tasks(|_| {}).html(), TASKS), "2,1,true,true,true");
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn a_page_of_thousands_of_tasks_lists_the_disrupted_ones_and_stays_small() {
    const TIMES: u128 = 5000;
    let chart = chart_of_tasks(|acts| {
        let one = acts.clone();
        for at in 1..TIMES {
            acts.extend(one.iter().cloned().map(|mut act| {
                act.trace ^= at << 64;
                act.task = act.task.map(|id| format!("{id}/{at}").as_str().into());
                act
            }));
        }
    });
    let tasks = tasks_of(&chart);
    let list = tasks["list"].as_array().expect("a list");
    assert_eq!((chart.tasks(), tasks["all"].as_u64()), (25_000, Some(25_000)));
    assert!(list.len() == 300 && list.iter().all(|task| task["resumed"] == 1));
    // Only 300 tasks are listed, but the lane of open tasks aggregates all of them.
    let open = tasks["open"].as_array().expect("tasks in hand");
    let most = open.iter().filter_map(|place| place[2].as_f64()).fold(0.0, f64::max);
    assert!(open.len() <= 4001 && (10_000.0..=25_000.0).contains(&most), "{} {most}", open.len());
    assert!(chart.html().len() < 2_000_000);
}

/// Names and texts that try to be markup.
const HOSTILE: [&str; 5] = [
    "</script><script>document.title = 'taken'</script>",
    "\"><img src=x onerror=\"document.title = 'taken'\">",
    "a;b\nend\n    participant x",
    "{{data}}&lt;<!--",
    "\u{1b}[2J\u{7f}\u{9b}\u{202e}\u{2028}",
];

fn hostile() -> Chart {
    let journal = samples::plain("a.journal.gz");
    let mut timeline = Timeline::new(Part::All);
    let mut reader = Reader::new();
    for name in HOSTILE {
        let name = serde_json::to_string(name).expect("JSON");
        let own = journal.replace("\"node\":\"a\"", &format!("\"node\":{name}"));
        let own = own.replace("\"startup\"", &name).replace("\"already_voted\"", &name);
        let own = own.replace("\"cluster\":\"demo\"", &format!("\"cluster\":{name}"));
        reader.read(&name, own.as_bytes(), &mut |read| timeline.add(read.expect("a record")));
    }
    timeline.add_acts(hostile_acts());
    timeline.finish().expect("elections")
}

/// Returns task spans with the `HOSTILE` names. They belong to no leader, so a chart of several
/// groups omits them.
fn hostile_acts() -> Vec<Act> {
    let mut reader = Reader::new().with_acts();
    reader.read_file(samples::path("agents.jsonl.gz"), &mut |read| drop(read.expect("a record")));
    let mut acts = reader.take_acts();
    for (act, name) in acts.iter_mut().zip(HOSTILE.iter().cycle()) {
        let group = format!("{}/main/1", HOSTILE[0]);
        (act.task, act.about) = (Some((*name).into()), Some((*name).into()));
        (act.by, act.election) = (Some((*name).into()), Some((*group).into()));
    }
    acts
}

#[test]
fn names_and_texts_never_become_markup() {
    let (html, svg, diagram) = (hostile().html(), hostile().svg(), hostile().mermaid());
    for (drawn, scripts) in [(&html, 2), (&svg, 0)] {
        assert_eq!(drawn.matches("<script").count(), scripts);
        assert!(!drawn.contains("<img") && !drawn.contains("<!--"));
    }
    let known = ["sequenceDiagram", "participant g", "Note over g", "loop ", "end", "g"];
    for line in diagram.lines().map(str::trim_start) {
        assert!(known.iter().any(|known| line.starts_with(known)), "{line}");
        assert!(!line.contains(['<', '"']), "{line}");
    }
    assert!(hostile().tasks() > 0);
}

#[test]
fn control_characters_are_escaped_in_every_format() {
    let chart = hostile();
    for drawn in [chart.html(), chart.svg(), chart.mermaid(), chart.remarks().concat()] {
        assert!(!drawn.contains(['\u{1b}', '\u{7f}', '\u{9b}', '\u{202e}', '\u{2028}']));
        // JSON and Mermaid would decode these.
        assert!(!drawn.contains("\\u001b") && !drawn.contains("#27;") && !drawn.contains("#8238;"));
    }
    assert!(chart.svg().contains(r"\u{1b}[2J"));
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_shows_the_state_the_cause_and_only_the_marks_that_are_drawn() {
    let script = "const text = id => document.getElementById(id).textContent;
        const boxes = [...document.querySelectorAll('#chart text')].map(each => each.getBoundingClientRect());
        const covers = (a, b) => a !== b && a.left < b.right && b.left < a.right && a.top + 2 < b.bottom && b.top + 2 < a.bottom;
        return [/^STOPPED/.test(text('title')), /^CauseCRASH of c.*Do/.test(text('review')), /no leader/.test(text('marks')),
          /paused|failed/.test(text('marks')), boxes.some(a => boxes.some(b => covers(a, b)))].join();";
    assert_eq!(
        browser::ask("review", &chart(JOURNALS).html(), script),
        "true,true,true,false,false"
    );
}

#[test]
#[ignore = "needs Chromium"]
fn names_and_texts_never_run_in_a_browser() {
    let script = "document.querySelectorAll('#elections a').forEach(each => each.click());
        document.querySelectorAll('#lists button')[1]?.click();
        document.querySelectorAll('#tasks a').forEach(each => each.click());
        return [document.title === 'taken', document.querySelectorAll('img').length].join();";
    assert_eq!(browser::ask("hostile", &hostile().html(), script), "false,0");
}

#[test]
fn extreme_numbers_are_rendered_without_a_panic() {
    for name in ["at", "wall_unix_ns", "attempt", "term", "asked_term", "secs", "quorum", "write"] {
        let mut timeline = Timeline::new(Part::All);
        let mut reader = Reader::new();
        for file in JOURNALS {
            let key = format!("\"{name}\":");
            let plain = samples::plain(file);
            let mut parts = plain.split(&key);
            let mut journal = parts.next().expect("a beginning").to_owned();
            for part in parts {
                let rest = part.trim_start_matches(|c: char| c.is_ascii_digit());
                journal += &format!("{key}{}{rest}", u64::MAX);
            }
            reader.read(file, journal.as_bytes(), &mut |read| {
                read.into_iter().for_each(|record| timeline.add(record));
            });
        }
        let chart = timeline.finish().unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(!chart.html().is_empty() && !chart.mermaid().is_empty(), "{name}");
    }
}

/// `HUSTINGS_REWRITE=1` draws it anew.
#[test]
fn the_svg_in_the_guide_matches_the_renderer() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/election.svg");
    let drawn = chart_of(JOURNALS, Part::Term(2)).expect("an election").svg();
    if std::env::var_os("HUSTINGS_REWRITE").is_some() {
        std::fs::write(file, &drawn).expect("the picture can be written");
    }
    let kept = std::fs::read_to_string(file).expect("the picture");
    assert!(kept == drawn, "{file} differs: HUSTINGS_REWRITE=1 draws it anew");
}

#[test]
fn an_empty_or_untimed_timeline_is_an_error() {
    assert_eq!(Timeline::new(Part::All).finish().expect_err("nothing"), Nothing::Empty);
    let mut timeline = Timeline::new(Part::All);
    timeline.add(Record { wall: None, ..samples::read(JOURNALS).0.remove(0) });
    assert_eq!(timeline.finish().expect_err("no time"), Nothing::Untimed);
}
