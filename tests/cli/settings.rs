//! The settings of `hustings run`: flags over variables over a file.
#![cfg(unix)]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use hustings::settings::Key;

use super::{advice, help};
use crate::support::ports;

const PRINT_IDENTITY: &str = "echo $HUSTINGS_CLUSTER $HUSTINGS_NODE $HUSTINGS_FENCE";

type Variables<'a> = &'a [(&'a str, &'a str)];

/// `hustings run` with these flags and `file` as `h.toml`. An empty script means no command.
fn command(directory: &Path, file: &[u8], flags: &str, script: &str) -> Command {
    std::fs::write(directory.join("h.toml"), file).expect("a file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
    command.current_dir(directory).stdin(Stdio::null()).args(["run", "--config", "h.toml"]);
    command.args(flags.split_whitespace());
    if !script.is_empty() {
        command.args(["--", "sh", "-c", script]);
    }
    command
}

fn first_line(file: &[u8], variables: Variables<'_>, flags: &str) -> String {
    first_line_of(PRINT_IDENTITY, file, variables, flags)
}

fn first_line_of(script: &str, file: &[u8], variables: Variables<'_>, flags: &str) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = command(directory.path(), file, flags, script);
    let mut member =
        command.envs(variables.iter().copied()).stdout(Stdio::piped()).spawn().expect("it runs");

    let mut line = String::new();
    BufReader::new(member.stdout.take().expect("piped")).read_line(&mut line).expect("text");
    member.kill().and_then(|()| member.wait()).expect("it ends");
    line.trim().to_owned()
}

fn refusal(file: &[u8], flags: &str) -> String {
    refusal_of(PRINT_IDENTITY, file, &[], flags)
}

/// The error of a start that must exit with 2 and write nothing.
fn refusal_of(script: &str, file: &[u8], variables: Variables<'_>, flags: &str) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = command(directory.path(), file, flags, script);
    let output = command.envs(variables.iter().copied()).output().expect("it runs");

    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert_eq!(directory.path().read_dir().expect("readable").count(), 1, "{said}");
    advice::assert_no_rust(&said);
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
fn the_help_explains_every_key_that_run_accepts() {
    let help = help::complete(&["run"]);
    let prose = Vec::from_iter(help.split_whitespace()).join(" ");
    let prose = prose.replace("--drain-limit", "drain_limit").replace("--insecure", "insecure");

    for key in Key::all() {
        let is_shown = key.name != "trust_connection_refused";
        assert_eq!(help::flags(&help).contains(&&*key.flag()), is_shown, "{key:?}");
        assert_eq!(prose.contains(key.meaning), is_shown, "{key:?}");
    }

    let member = "--id a --peer a=127.0.0.1:0 --volatile";
    let said = refusal(b"", &format!("{member} --trust-connection-refused"));
    assert!(said.contains("would overlap with its successor"), "{said}");
}

#[test]
fn every_flag_has_a_key_and_a_variable_and_every_duration_takes_a_unit() {
    let help = help::complete(&["run"]);
    let mut shown = help::flags(&help);
    shown.retain(|flag| !["--config", "--help", "--version"].contains(flag));

    let mut file = String::new();
    let mut flags = String::new();
    let mut variables = Vec::new();
    for flag in shown {
        let key = Key::all().iter().find(|key| key.flag() == flag).expect(flag);
        let value = if help.contains(&format!("{flag} <DURATION>")) { "2s" } else { key.example };
        file += &format!("{} = {value:?}\n", key.name);
        flags += &format!("{flag}={value} ");
        variables.push((key.variable(), value));
    }

    // Combinations are checked only after all three sources were read.
    let variables = Vec::from_iter(variables.iter().map(|(name, value)| (name.as_str(), *value)));
    let said = refusal_of("true", file.as_bytes(), &variables, &flags);
    assert!(said.contains("it contradicts single"), "{said}");
}

#[test]
fn the_file_says_how_the_command_runs_unless_it_is_overridden() {
    let mode = "ls -l $HUSTINGS_SOCKET | cut -c1-10";
    let standby = "standby = true\nsocket = 's'\nsocket_mode = 660";
    let twice = "test -e ran && echo again; touch ran";
    let kind = "echo ${HUSTINGS_FENCE:+leads} ${HUSTINGS_DUE:+scheduled}";
    let cases: [(&str, Variables<'_>, &str, &str, &str); 8] = [
        (standby, &[("HUSTINGS_SOCKET", "outer")], "", "basename $HUSTINGS_SOCKET", "s"),
        (standby, &[], "", mode, "srw-rw----"),
        (standby, &[("HUSTINGS_SOCKET_MODE", "0640")], "", mode, "srw-r-----"),
        ("standby = true", &[], "--standby=false", kind, "leads"),
        ("restart = 'always'", &[], "", twice, "again"),
        ("schedule = '1s'\nattempts = 1", &[], "", kind, "leads scheduled"),
        ("schedule = '1s'", &[], "--schedule off", kind, "leads"),
        ("", &[("HUSTINGS_SOCKET", "outer"), ("HUSTINGS_DUE", "outer")], "", kind, "leads"),
    ];
    for (file, variables, flags, script, expected) in cases {
        let flags = format!("--single --data d {flags}");
        assert_eq!(first_line_of(script, file.as_bytes(), variables, &flags), expected, "{file}");
    }
}

#[test]
fn a_nested_run_does_not_inherit_how_the_outer_command_runs() {
    let pattern = "^HUSTINGS_(RESTART|SCHEDULE|ATTEMPT|DUE|STANDBY|SOCKET_MODE|KILL)";
    let hustings = env!("CARGO_BIN_EXE_hustings");
    let inner = format!("exec '{hustings}' run --single -- sh -c 'env | grep -cE \"{pattern}\"'");
    let scheduled: Variables<'_> = &[("HUSTINGS_SCHEDULE", "1s"), ("HUSTINGS_ATTEMPTS", "1")];
    let standby: Variables<'_> = &[
        ("HUSTINGS_STANDBY", "true"),
        ("HUSTINGS_SOCKET_MODE", "660"),
        ("HUSTINGS_RESTART", "always"),
        ("HUSTINGS_KILL_HOLDER", "true"),
    ];

    for variables in [scheduled, standby] {
        assert_eq!(first_line_of(&inner, b"", variables, "--single"), "0", "{variables:?}");
    }
}

#[test]
fn a_conflict_is_refused_and_cited_whichever_sources_gave_its_settings() {
    for (script, pair) in [
        ("true", [("schedule", "1m"), ("standby", "true")]),
        ("true", [("schedule", "1m"), ("restart", "always")]),
        ("", [("schedule", "1m"), ("socket", "s")]),
    ] {
        for sources in (0..3).flat_map(|first| (0..3).map(move |second| [first, second])) {
            let names = pair.map(|(key, _)| format!("HUSTINGS_{}", key.to_uppercase()));
            let mut file = String::new();
            let mut variables = Vec::new();
            let mut flags = "--single --data d".to_owned();
            let mut citations = Vec::new();
            for (at, (key, value)) in pair.into_iter().enumerate() {
                match sources[at] {
                    0 => {
                        file += &format!("{key} = '{value}'\n");
                        citations.push(format!("{key} (h.toml:"));
                    }
                    1 => {
                        variables.push((names[at].as_str(), value));
                        citations.push(names[at].clone());
                    }
                    _ => {
                        flags += &format!(" --{key}={value}");
                        citations.push(format!("--{key}"));
                    }
                }
            }

            let said = refusal_of(script, file.as_bytes(), &variables, &flags);
            assert!(citations.iter().all(|it| said.contains(it)), "{citations:?}: {said}");
        }
    }
}

#[test]
fn a_wrong_or_incomplete_setting_of_the_command_is_refused_with_its_line() {
    for (script, file, words) in [
        ("true", "attempts = 2", "attempts (h.toml:1) needs --schedule"),
        ("true", "schedule = '1m'\nattempts = 0", "attempts (h.toml:2): "),
        ("true", "schedule = 0", "schedule (h.toml:1): "),
        ("true", "restart = 'never'", "h.toml:1: restart: \"never\" is not one of"),
        ("true", "socket = 's'", "socket (h.toml:1) with a command needs --standby"),
        ("true", "socket_mode = 660", "socket_mode (h.toml:1) needs --standby or --socket"),
        ("true", "socket-mode = 0o400", "h.toml:1: socket_mode: write the octal digits"),
        ("true", "listen = 'https://127.0.0.1:0'", "write host:port"),
        ("", "standby = true", "standby (h.toml:1) needs a command"),
        ("", "socket = 's'\nrestart = 'always'", "Remove restart (h.toml:2)"),
        ("", "command = ['./worker']", "--config FILE -- COMMAND"),
    ] {
        let said = refusal_of(script, file.as_bytes(), &[], "--single --data d");
        assert!(said.contains(words), "{words}: {said}");
    }
}

#[test]
fn a_sidecar_warns_if_its_file_overrules_a_variable() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = command(directory.path(), b"single = true\ncluster = 'file'\n", "", "");
    command.env("HUSTINGS_SOCKET", "s").env("HUSTINGS_CLUSTER", "variable");
    let mut member = command.stderr(Stdio::piped()).spawn().expect("it runs");

    let log = BufReader::new(member.stderr.take().expect("piped")).lines().map_while(Result::ok);
    let warnings: Vec<String> = log.take_while(|line| !line.contains("INFO")).collect();
    member.kill().and_then(|()| member.wait()).expect("it ends");

    assert!(warnings.concat().contains("HUSTINGS_CLUSTER has no effect"), "{warnings:?}");
}

#[test]
fn a_setting_below_the_peers_is_named() {
    let said = refusal(b"id = 'a'\n[peers]\na = '127.0.0.1:1'\njoin = true\n", "");
    assert!(said.contains("join") && said.contains("move it above [peers]"), "{said}");
}
