//! Tests of parsing and running simulator scripts.

use hustings::internal::sim::story::{Failure, Story, Told};

fn parse_error(text: &str) -> String {
    Story::parse("s.txt", text).expect_err(text).to_string()
}

#[test]
fn a_parse_error_gives_the_position() {
    for (text, place, expected, found) in [
        ("nodes a b\nrin 3s", "s.txt:2:1", "a command", "rin"),
        ("start a", "s.txt:1:1", "nodes NAME..., before any other command but a setting", "start"),
        ("nodes a b\n\nstart c", "s.txt:3:7", "a node of a b", "c"),
        ("nodes a b\nrun 3", "s.txt:2:5", "a duration such as 50ms", "3"),
        ("nodes a b\nrun", "s.txt:2:4", "a duration such as 50ms", "the end of the line"),
        ("nodes a b\nrun until", "s.txt:2:10", "an expectation", "the end of the line"),
        ("nodes a b\n  cut a -> x # why", "s.txt:2:12", "a node of a b", "x"),
        ("nodes a b\nloss a - b 1.5", "s.txt:2:12", "a probability, 0 to 1", "1.5"),
        ("nodes a b\ninject a -> b vote from=x/y", "s.txt:2:20", "term=", "from=x/y"),
        ("nodes a b\nexpect term < 3", "s.txt:2:13", "=, <= or >=", "<"),
        ("nodes a b\nexpect term = x", "s.txt:2:15", "a number", "x"),
        (
            "nodes a b\nexpect changes = 0 since mark",
            "s.txt:2:26",
            "a mark that was set above",
            "mark",
        ),
        ("nodes a b\nexpect refused a no_idea", "s.txt:2:18", "a reason (stale_term", "no_idea"),
        ("nodes a b\nexpect role a king", "s.txt:2:15", "a role (follower", "king"),
        (
            "nodes a b\nexpect event \"never closed",
            "s.txt:2:27",
            "a closing quotation mark",
            "the end of the line",
        ),
        ("nodes a b\nexpect event a b", "s.txt:2:16", "a text in quotation marks", "b"),
        ("nodes a b\nmark now", "s.txt:2:6", "the end of the line", "now"),
        ("nodes a b\nrun 1s\nseed 7", "s.txt:3:1", "a command that is no setting", "seed"),
        ("nodes a b\nclock a -2147483648ppm", "s.txt:2:9", "a clock rate", "-2147483648ppm"),
        ("nodes a a", "s.txt:1:9", "a name that is valid and new", "a"),
        ("nodes a b\ncut a a - b", "s.txt:2:7", "a node that was not named yet", "a"),
        ("nodes a  b\t c\ncut  \u{a0}a -> \"b\"", "s.txt:2:12", "a node of a b c", "\"b\""),
        ("timing heartbeet=1s", "s.txt:1:8", "heartbeat=", "heartbeet=1s"),
        ("timing promise=10s", "s.txt:1:8", "times that go together", "promise=10s"),
        (
            "nodes a b\ninject a -> b song",
            "s.txt:2:15",
            "heartbeat, prevote, vote, resign or timeout_now",
            "song",
        ),
        ("nodes ä b\nshow ö", "s.txt:2:6", "all, brief, nothing or nodes", "ö"),
    ] {
        let error = parse_error(text);
        assert!(error.starts_with(&format!("{place}: expected {expected}")), "{text:?}: {error}");
        assert!(error.ends_with(&format!("found {found}")), "{text:?}: {error}");
    }
}

/// Found by fuzzing: `heal` makes two edges of each pair, so a short line made a million.
#[test]
fn a_story_has_no_more_nodes_than_a_cluster_has_members() {
    let nodes = |count: usize| (0..count).map(|i| format!(" n{i}")).collect::<String>();
    Story::parse("s.txt", &format!("nodes{}\nheal", nodes(64))).expect("as many as there may be");
    let error = parse_error(&format!("nodes{}\nheal", nodes(65)));
    assert!(error.ends_with("expected at most 64 nodes, found n64"), "{error}");
}

#[test]
fn output_in_the_script_is_dropped_and_written_anew() {
    let result =
        Story::parse("s", "nodes a\n| old\nshow nodes\n| lies\n\n# end\n").expect("parses").tell();
    assert_eq!(
        result,
        Told {
            text: "nodes a\nshow nodes\n| a  not running\n\n# end\n".to_owned(),
            failures: vec![]
        }
    );
}

#[test]
fn a_story_with_its_output_reproduces_itself() {
    let script = "nodes a b c\nstart a b c\nrun until leader\nrun 500ms\nshow nodes\n";
    let result = Story::parse("s", script).expect("parses").tell();
    assert_eq!(result.failures, []);
    assert_eq!(Story::parse("s", &result.text).expect("its own output").tell(), result);
}

#[test]
fn a_failed_expectation_reports_its_line_and_the_actual_value() {
    let result =
        Story::parse("s", "nodes a b c\n\n# two of three\nstart a b\nrun 1s\nexpect leader a\n")
            .expect("parses")
            .tell();
    let failure = Failure { line: 6, text: "expected leader a, seen: leader none".to_owned() };
    assert_eq!(result.failures, [failure]);
}

#[test]
fn a_run_until_that_times_out_ends_the_story() {
    let script = "nodes a b c\nstart a\nrun until leader within 2s\nexpect term = 99\n";
    let result = Story::parse("s", script).expect("parses").tell();
    assert_eq!(result.failures.len(), 1, "{:?}", result.failures);
    assert_eq!(result.failures[0].text, "not reached within 2s: leader, seen: leader none");
}

#[test]
fn since_mark_ignores_earlier_events() {
    let script = "nodes a b c\nstart a b c\nrun until leader\nexpect changes = 1\nmark\nrun 1s\nexpect changes = 0 since mark\n";
    assert_eq!(Story::parse("s", script).expect("parses").tell().failures, []);
}

fn diff(expected: &str, output: &str) -> Vec<String> {
    Told { text: output.to_owned(), failures: Vec::new() }.difference(expected)
}

#[test]
fn a_difference_is_shown_with_its_line() {
    assert_eq!(diff("a\nb\nc\n", "a\nx\nc\nd\n"), ["    2 - b", "    3 + x", "    4 + d"]);
    assert_eq!(diff("a\nb\nc\nd\ne", "a\nc\nd\ny\ne"), ["    2 - b", "    5 + y"]);
    assert_eq!(diff("a\n", "a\n"), Vec::<String>::new());
    assert_eq!(diff("", "a\n"), ["    1 + a"]);
}

#[test]
fn a_long_difference_is_cut_short() {
    let (old, new) = ("x\n".repeat(3000), "y\n".repeat(3000));
    assert_eq!(diff(&old, &new).len(), 40);
}

#[test]
fn a_script_saved_on_windows_is_told_like_any_other() {
    let told = Story::parse("s", "nodes a\nstart a\nrun 1s\n").expect("parses").tell();
    let saved = format!("\u{feff}{}", told.text.replace('\n', " \r\n"));

    assert_eq!(Story::parse("s", &saved).expect("parses").tell(), told);
    assert_eq!(told.difference(&saved), [""; 0]);
}
