//! The settings of `hustings run`: flags over variables over a file.
#![cfg(unix)]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use hustings::settings::Key;

use crate::support::ports;

/// `hustings run` with these flags and `file` as `h.toml`. Its child prints who it is.
fn command(directory: &Path, file: &[u8], flags: &str) -> Command {
    std::fs::write(directory.join("h.toml"), file).expect("a file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
    command.current_dir(directory).stdin(Stdio::null()).args(["run", "--config", "h.toml"]);
    command.args(flags.split_whitespace());
    command.args(["--", "sh", "-c", "echo $HUSTINGS_CLUSTER $HUSTINGS_NODE $HUSTINGS_FENCE"]);
    command
}

fn first_line(file: &[u8], variables: &[(&str, &str)], flags: &str) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = command(directory.path(), file, flags);
    let mut member =
        command.envs(variables.iter().copied()).stdout(Stdio::piped()).spawn().expect("it runs");
    let mut line = String::new();
    BufReader::new(member.stdout.take().expect("piped")).read_line(&mut line).expect("text");
    member.kill().and_then(|()| member.wait()).expect("it ends");
    line.trim().to_owned()
}

/// The error of a start that must exit with 2 and write nothing.
fn refusal(file: &[u8], flags: &str) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let output = command(directory.path(), file, flags).output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert_eq!(directory.path().read_dir().expect("readable").count(), 1, "{said}");
    said
}

#[test]
fn flags_override_variables_and_variables_the_file() {
    let file = b"single = true\nwitness = true\ncluster = 'file'\nid = 'file'\nfence_floor = 41\n";
    let variables = [("HUSTINGS_CLUSTER", "variable"), ("HUSTINGS_ID", "variable")];
    assert_eq!(
        first_line(file, &variables, "--id first --id flag --witness=false"),
        "variable flag 42"
    );
}

#[test]
fn the_flags_of_the_example_node_work() {
    let address = ports::free();
    let flags = format!(
        "--id a --listen {address} --peer a={address} --data d --journal d/j --heartbeat 200 \
         --fastest-heartbeat 200 --tolerate-pauses 100 --start-when elected --insecure"
    );
    assert_eq!(first_line(b"", &[], &flags), "demo a 1");
}

#[test]
fn files_are_read_as_editors_save_them() {
    let text = "\u{feff}single = true  \r\nid = 'é'\r\n[timing]\r\nheartbeat = '20ms'";
    let utf16 =
        |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    for file in [text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(first_line(&file, &[], ""), "demo é 1");
    }
}

#[test]
fn an_error_names_the_flag_or_the_line_and_nothing_is_written() {
    let busy = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let busy = format!("--single --data d --listen {}", busy.local_addr().expect("bound"));
    let cases: [(&[u8], &str, &str); 14] = [
        (
            b"single = true\n\nlisen = 'a:1'",
            "",
            "h.toml:3: lisen: unknown setting; did you mean listen?",
        ),
        (
            b"data = 'd'\r\n[timing]\r\npromise = 5",
            "",
            "h.toml:3: timing.promise: \"5\" has no unit",
        ),
        (b"single = true\ndata = 'd'\n[timing]\nheartbeat = '1ms'", "", "heartbeat (h.toml:4)"),
        (b"data = 'd'\nnode = 'a b'", "--single", "id (h.toml:2)"),
        (b"\nheartbeat = 500ms", "", "h.toml:2: invalid TOML in \"heartbeat = 500ms\""),
        (b"\nid = '\xe9'", "", "h.toml:2: the text is not valid UTF-8"),
        (&vec![b'#'; (1 << 20) + 1], "--single", "larger than 1 MiB"),
        (b"\njoin = true", "--single", "join (h.toml:2): it contradicts single (flag --single)"),
        (
            b"",
            "--single --drain-limit 30",
            "(flag --drain-limit): \"30\" has no unit such as ms, s or m. Try --drain-limit 30s",
        ),
        (b"", "--id a --listen 127.0.0.1:0 --data d", "--single"),
        (b"", "--single --journal-bytes-max 8192", "it needs journal or data"),
        (b"", "--single --data d --journal-bytes-max 1", "below the minimum, 4096"),
        (b"journal_bytes_max = false", "--single --journal j", "off contradicts journal (flag"),
        (b"", &busy, "listen (flag --listen): cannot listen on"),
    ];
    for (file, flags, words) in cases {
        let said = refusal(file, flags);
        assert!(said.contains(words), "{words}: {said}");
    }
}

#[test]
fn the_help_explains_every_key() {
    let (_, help, _) = super::commands::run(&["run", "--help"]);
    for key in Key::all() {
        assert!(help.contains(&key.flag()) && help.contains(key.meaning), "{key:?}: {help}");
    }
}
