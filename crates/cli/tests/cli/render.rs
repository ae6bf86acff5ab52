//! `hustings render`: the file that it writes, and its summary.

use std::fs;

use super::commands::run;

const JOURNAL: &str = r#"{"v":2,"run":{"cluster":"demo","group":"main","node":"b","incarnation":3,"wall_unix_ns":1797765238853866526,"at":7}}
{"v":2,"event":{"at":7,"sequence":1,"who":{"cluster":"demo","group":"main","node":"b","incarnation":3},"term":4,"role":"leader","leader":"b","voted_for":"b","kind":{"event":"elected","barrier":{"secs":0,"nanos":0}}}}
"#;

/// Renders `journal`, and returns the exit status, the standard output and the written file.
fn draw(journal: &str, output: &str, flags: &[&str]) -> (i32, String, Option<String>) {
    let folder = tempfile::tempdir().expect("a folder");
    let (file, output) = (folder.path().join("b.journal"), folder.path().join(output));
    fs::write(&file, journal).expect("a journal");

    let [file, output] = [&file, &output].map(|path| path.to_str().expect("UTF-8"));
    let (status, out, _) = run(&[&["render", file, "--output", output], flags].concat());
    (status, out, fs::read_to_string(output).ok())
}

#[test]
fn the_output_extension_selects_the_format() {
    for (name, start) in
        [("a.html", "<!doctype html>"), ("a.svg", "<svg "), ("a.mmd", "sequenceDiagram")]
    {
        let (status, _, drawn) = draw(JOURNAL, name, &["--group", "demo/main"]);
        assert_eq!(status, 0);
        assert!(drawn.is_some_and(|drawn| drawn.starts_with(start)), "{name}");
    }
}

#[test]
fn the_summary_is_json_on_request() {
    let (status, out, drawn) = draw(JOURNAL, "a.svg", &["--json"]);
    assert_eq!(status, 0);
    let summary: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!(summary["bytes"], drawn.expect("a picture").len());
    assert_eq!(summary["tasks"], 0);
}

#[test]
fn no_file_is_written_if_nothing_can_be_drawn() {
    for (journal, name, flags) in [
        (JOURNAL, "a.pdf", &[][..]),
        (JOURNAL, "a", &[]),
        ("", "a.svg", &[]),
        (JOURNAL, "a.svg", &["--group", "other"]),
    ] {
        let (status, _, drawn) = draw(journal, name, flags);
        assert_eq!((status, drawn), (2, None), "{name}");
    }
}
