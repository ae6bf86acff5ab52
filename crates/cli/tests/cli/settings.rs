//! The settings of `hustings run`. Flags override variables, and variables override the file.
#![cfg(unix)]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use hustings::internal::Key;

use super::{advice, help};

const PRINT_IDENTITY: &str = "echo $HUSTINGS_CLUSTER $HUSTINGS_NODE $HUSTINGS_FENCE";

/// An invocation of `hustings run --config h.toml`, in an empty directory.
#[derive(Clone)]
struct Run {
    /// The contents of `h.toml`.
    file: Vec<u8>,
    variables: Vec<(String, String)>,
    flags: Vec<String>,
    /// The shell script that is the member's command. A sidecar has none.
    script: Option<String>,
}

/// A place where a setting can be given.
#[derive(Debug, Clone, Copy)]
enum Source {
    File,
    Variable,
    Flag,
}

impl Run {
    /// Returns a run without settings, whose command prints its cluster, node and fence.
    fn new() -> Run {
        let script = Some(PRINT_IDENTITY.to_owned());
        Run { file: Vec::new(), variables: Vec::new(), flags: Vec::new(), script }
    }

    /// Returns a run of a single member with a data directory.
    fn single() -> Run {
        Run::new().flags("--single --data d")
    }

    /// Appends `text` to the file.
    fn file(mut self, text: impl AsRef<[u8]>) -> Run {
        self.file.extend(text.as_ref());
        self
    }

    fn variable(mut self, name: &str, value: &str) -> Run {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Appends flags, which are separated by spaces.
    fn flags(mut self, flags: &str) -> Run {
        self.flags.extend(flags.split_whitespace().map(str::to_owned));
        self
    }

    fn setting(self, source: Source, key: &str, value: &str) -> Run {
        match source {
            Source::File => self.file(format!("{key} = '{value}'\n")),
            Source::Variable => self.variable(&variable_of(key), value),
            Source::Flag => self.flags(&format!("--{key}={value}")),
        }
    }

    fn script(self, script: &str) -> Run {
        Run { script: Some(script.to_owned()), ..self }
    }

    fn without_command(self) -> Run {
        Run { script: None, ..self }
    }

    /// Starts the member, and returns the first line that its command prints.
    fn first_line(&self) -> String {
        let directory = tempfile::tempdir().expect("a directory");
        let mut command = self.command_in(directory.path());
        let mut member = command.stdout(Stdio::piped()).spawn().expect("it runs");

        let mut line = String::new();
        BufReader::new(member.stdout.take().expect("piped")).read_line(&mut line).expect("text");
        member.kill().and_then(|()| member.wait()).expect("it ends");
        line.trim().to_owned()
    }

    /// Asserts that the start exits with 2 and creates no file. Returns its error message.
    #[track_caller]
    fn refusal(&self) -> String {
        let directory = tempfile::tempdir().expect("a directory");
        let output = self.command_in(directory.path()).output().expect("it runs");

        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(2), "{error}");
        let files = directory.path().read_dir().expect("readable").count();
        assert_eq!(files, 1, "h.toml is not the only file: {error}");
        advice::assert_no_rust(&error);
        error
    }

    #[track_caller]
    fn assert_refused_with(&self, expected: &str) {
        let error = self.refusal();
        assert!(error.contains(expected), "{expected:?} is not in: {error}");
    }

    fn command_in(&self, directory: &Path) -> Command {
        std::fs::write(directory.join("h.toml"), &self.file).expect("a file");

        let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
        command.current_dir(directory).stdin(Stdio::null()).envs(self.variables.clone());
        command.args(["run", "--config", "h.toml"]).args(&self.flags);
        if let Some(script) = &self.script {
            command.args(["--", "sh", "-c", script]);
        }
        command
    }
}

impl Source {
    const ALL: [Source; 3] = [Source::File, Source::Variable, Source::Flag];

    /// Returns the text by which an error names a setting from this source.
    fn citation(self, key: &str) -> String {
        match self {
            Source::File => format!("{key} (h.toml:"),
            Source::Variable => variable_of(key),
            Source::Flag => format!("--{key}"),
        }
    }
}

fn variable_of(key: &str) -> String {
    format!("HUSTINGS_{}", key.to_uppercase())
}

#[test]
fn flags_override_variables_and_variables_override_the_file() {
    let run = Run::new()
        .file("single = true\nvolatile = true\nwitness = true\ncluster = 'file'\nid = 'file'\nfence_floor = 41\n")
        .variable("HUSTINGS_CLUSTER", "variable")
        .variable("HUSTINGS_ID", "variable")
        .flags("--id first --id flag --witness=false");
    assert_eq!(run.first_line(), "variable flag 42");
}

#[test]
fn a_valid_heartbeat_in_the_table_timing_is_refused_with_the_right_key() {
    Run::single().file("[timing]\nheartbeat = '1s'").assert_refused_with("did you mean heartbeat?");
}

#[test]
fn another_name_of_a_setting_is_refused_with_the_right_one() {
    for (other, key) in [
        ("data_dir", "data"),
        ("first_ordinal", "statefulset.first_ordinal"),
        ("remove_after", "statefulset.remove_after"),
        ("timing.heartbeat", "heartbeat"),
        ("statefulset.founders", "statefulset.bootstrap_replicas"),
        ("port", "listen"),
    ] {
        let flag = |name: &str| format!("--{}", name.replace(['.', '_'], "-"));
        let variable = |name: &str| variable_of(&name.replace('.', "_"));

        let in_file = Run::single().file(format!("{other} = '1'"));
        in_file.assert_refused_with(&format!("did you mean {key}?"));
        let as_variable = Run::single().variable(&variable(other), "1");
        as_variable.assert_refused_with(&format!("did you mean {}?", variable(key)));
        let as_flag = Run::single().flags(&format!("{} 1", flag(other)));
        as_flag.assert_refused_with(&format!("a similar argument exists: '{}'", flag(key)));
    }
}

#[test]
fn a_flag_for_a_duration_needs_a_unit() {
    for flag in ["--heartbeat", "--fastest-heartbeat", "--tolerate-pauses"] {
        Run::single().flags(&format!("{flag} 200")).assert_refused_with("has no unit");
    }
}

#[test]
fn a_file_may_have_a_byte_order_mark_crlf_line_ends_and_utf16() {
    let text =
        "\u{feff}single = true  \r\nvolatile = true\r\nid = 'é'\r\n[timing]\r\ndrift_ppm = 10000";
    let utf8 = text.as_bytes().to_vec();
    let utf16_le = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let utf16_be = text.encode_utf16().flat_map(u16::to_be_bytes).collect();

    for file in [utf8, utf16_le, utf16_be] {
        assert_eq!(Run::new().file(file).first_line(), "demo é 1");
    }
}

#[test]
fn an_unreadable_file_is_refused() {
    Run::new()
        .file("\nheartbeat = 500ms")
        .assert_refused_with("h.toml:2: invalid TOML in \"heartbeat = 500ms\"");
    Run::new().file(b"\nid = '\xe9'").assert_refused_with("h.toml:2: the text is not valid UTF-8");

    let too_large = "#".repeat(1024 * 1024 + 1);
    Run::new().file(too_large).flags("--single").assert_refused_with("larger than 1 MiB");
}

#[test]
fn a_wrong_setting_in_the_file_is_refused_with_its_line() {
    Run::new()
        .file("single = true\n\nlisen = 'a:1'")
        .assert_refused_with("h.toml:3: lisen: unknown setting; did you mean listen?");
    Run::new()
        .file("data = 'd'\r\n[timing]\r\npromise = 5")
        .assert_refused_with("h.toml:3: timing.promise: \"5\" has no unit");
    Run::new()
        .file("single = true\ndata = 'd'\n[timing]\ndrift_ppm = 900000")
        .assert_refused_with("timing.drift_ppm (h.toml:4)");
    Run::new()
        .file("data = 'd'\nnode = 'a b'")
        .flags("--single")
        .assert_refused_with("id (h.toml:2)");
}

#[test]
fn a_wrong_or_missing_flag_is_refused() {
    Run::new().flags("--single --drain-limit 30").assert_refused_with(
        "(flag --drain-limit): \"30\" has no unit such as ms, s or m. Try --drain-limit 30s",
    );
    Run::new().flags("--id a --listen 127.0.0.1:0 --data d").assert_refused_with("--single");
    Run::new()
        .flags("--single --journal-bytes-max 8192")
        .assert_refused_with("it needs journal or data");
    Run::single().flags("--journal-bytes-max 1").assert_refused_with("below the minimum, 4096");
}

#[test]
fn a_file_that_contradicts_a_flag_is_refused() {
    Run::new()
        .file("\njoin = true")
        .flags("--single")
        .assert_refused_with("join (h.toml:2): it contradicts single (flag --single)");
    Run::new()
        .file("journal_bytes_max = false")
        .flags("--single --journal j")
        .assert_refused_with("off contradicts journal (flag");
}

#[test]
fn an_address_in_use_is_refused_with_its_flag() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound");
    Run::single()
        .flags(&format!("--listen {address}"))
        .assert_refused_with("listen (flag --listen): cannot listen on");
}

#[test]
fn the_help_explains_every_key_that_run_accepts() {
    let help = help::complete(&["run"]);
    // The help wraps its lines, and writes a flag where a key's meaning names another key.
    let prose = Vec::from_iter(help.split_whitespace()).join(" ");
    let prose = prose.replace("--drain-limit", "drain_limit").replace("--insecure", "insecure");

    for key in Key::all() {
        let is_accepted = key.name != "trust_connection_refused";
        assert_eq!(help::flags(&help).contains(&key.flag().as_str()), is_accepted, "{key:?}");
        assert_eq!(prose.contains(key.meaning), is_accepted, "{key:?}");
    }

    Run::new()
        .flags("--id a --peer a=127.0.0.1:0 --volatile --trust-connection-refused")
        .assert_refused_with("would overlap with its successor");
}

#[test]
fn every_flag_has_a_key_and_a_variable_and_every_duration_takes_a_unit() {
    let help = help::complete(&["run"]);
    let mut flags = help::flags(&help);
    flags.retain(|flag| !["--config", "--help", "--version"].contains(flag));

    let mut run = Run::new();
    for flag in flags {
        let key = Key::all().iter().find(|key| key.flag() == flag).expect(flag);
        let value = if help.contains(&format!("{flag} <DURATION>")) { "2s" } else { key.example };
        run = run
            .file(format!("{} = {value:?}\n", key.name))
            .variable(&key.variable(), value)
            .flags(&format!("{flag}={value}"));
    }

    // Conflicts are checked last, so this error shows that all three sources were read without one.
    run.assert_refused_with("it contradicts single");
}

#[test]
fn the_file_sets_the_socket_and_a_variable_overrides_only_its_mode() {
    let standby = Run::single().file("standby = true\nsocket = 's'\nsocket_mode = 660");

    let prints_name = standby.clone().script("basename $HUSTINGS_SOCKET");
    assert_eq!(prints_name.variable("HUSTINGS_SOCKET", "outer").first_line(), "s");

    let prints_mode = standby.script("ls -l $HUSTINGS_SOCKET | cut -c1-10");
    assert_eq!(prints_mode.first_line(), "srw-rw----");
    assert_eq!(prints_mode.variable("HUSTINGS_SOCKET_MODE", "0640").first_line(), "srw-r-----");
}

#[test]
fn the_file_sets_when_the_command_restarts() {
    let run =
        Run::single().file("restart = 'always'").script("test -e ran && echo again; touch ran");
    assert_eq!(run.first_line(), "again");
}

#[test]
fn the_file_sets_how_the_command_runs_unless_a_flag_overrides_it() {
    let run = Run::single().script("echo ${HUSTINGS_FENCE:+leads} ${HUSTINGS_DUE:+scheduled}");

    let scheduled = run.clone().file("schedule = '1s'\nattempts = 1");
    assert_eq!(scheduled.first_line(), "leads scheduled");

    let schedule_off = run.clone().file("schedule = '1s'").flags("--schedule off");
    assert_eq!(schedule_off.first_line(), "leads");

    let standby_off = run.clone().file("standby = true").flags("--standby=false");
    assert_eq!(standby_off.first_line(), "leads");

    // An outer `hustings run` sets these variables for its command. They change nothing here.
    let nested = run.variable("HUSTINGS_SOCKET", "outer").variable("HUSTINGS_DUE", "outer");
    assert_eq!(nested.first_line(), "leads");
}

#[test]
fn a_nested_run_does_not_inherit_how_the_outer_command_runs() {
    let hustings = env!("CARGO_BIN_EXE_hustings");
    let pattern = "^HUSTINGS_(RESTART|SCHEDULE|ATTEMPT|DUE|STANDBY|SOCKET_MODE|KILL)";
    let count_inherited_variables = format!(
        "exec '{hustings}' run --single --volatile -- sh -c 'env | grep -cE \"{pattern}\"'"
    );
    let outer = Run::new().flags("--single --volatile").script(&count_inherited_variables);

    let scheduled =
        outer.clone().variable("HUSTINGS_SCHEDULE", "1s").variable("HUSTINGS_ATTEMPTS", "1");
    assert_eq!(scheduled.first_line(), "0");

    let standby = outer
        .variable("HUSTINGS_STANDBY", "true")
        .variable("HUSTINGS_SOCKET_MODE", "660")
        .variable("HUSTINGS_RESTART", "always")
        .variable("HUSTINGS_KILL_HOLDER", "true");
    assert_eq!(standby.first_line(), "0");
}

#[test]
fn a_conflict_with_a_schedule_cites_both_settings_from_any_source() {
    assert_conflicts_with_a_schedule(&Run::single(), "standby", "true");
    assert_conflicts_with_a_schedule(&Run::single(), "restart", "always");
    assert_conflicts_with_a_schedule(&Run::single().without_command(), "socket", "s");
}

/// Gives `run` a schedule and the setting `key`, from each combination of sources.
#[track_caller]
fn assert_conflicts_with_a_schedule(run: &Run, key: &str, value: &str) {
    for schedule_source in Source::ALL {
        for key_source in Source::ALL {
            let error = run
                .clone()
                .setting(schedule_source, "schedule", "1m")
                .setting(key_source, key, value)
                .refusal();

            for citation in [schedule_source.citation("schedule"), key_source.citation(key)] {
                assert!(error.contains(&citation), "{citation:?} is not in: {error}");
            }
        }
    }
}

#[test]
fn a_wrong_or_incomplete_setting_for_a_command_is_refused() {
    for (file, error) in [
        ("attempts = 2", "attempts (h.toml:1) needs --schedule"),
        ("schedule = '1m'\nattempts = 0", "attempts (h.toml:2): "),
        ("schedule = 0", "schedule (h.toml:1): "),
        ("restart = 'never'", "h.toml:1: restart: \"never\" is not one of"),
        ("socket = 's'", "socket (h.toml:1) with a command needs --standby"),
        ("socket_mode = 660", "socket_mode (h.toml:1) needs --standby or --socket"),
        ("socket-mode = 0o400", "h.toml:1: socket_mode: write the octal digits"),
        ("listen = 'https://127.0.0.1:0'", "write host:port"),
    ] {
        Run::single().file(file).assert_refused_with(error);
    }
}

#[test]
fn a_setting_that_needs_a_command_is_refused_without_one() {
    for (file, error) in [
        ("standby = true", "standby (h.toml:1) needs a command"),
        ("socket = 's'\nrestart = 'always'", "Remove restart (h.toml:2)"),
        ("command = ['./worker']", "--config FILE -- COMMAND"),
    ] {
        Run::single().without_command().file(file).assert_refused_with(error);
    }
}

#[test]
fn a_sidecar_warns_if_its_file_overrules_a_variable() {
    let sidecar = Run::new()
        .without_command()
        .file("single = true\nvolatile = true\ncluster = 'file'\n")
        .variable("HUSTINGS_SOCKET", "s")
        .variable("HUSTINGS_CLUSTER", "variable");
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = sidecar.command_in(directory.path());
    let mut member = command.stderr(Stdio::piped()).spawn().expect("it runs");

    // Warnings about settings come before the first line at the level INFO.
    let log = BufReader::new(member.stderr.take().expect("piped")).lines().map_while(Result::ok);
    let warnings: Vec<String> = log.take_while(|line| !line.contains("INFO")).collect();
    member.kill().and_then(|()| member.wait()).expect("it ends");

    assert!(warnings.concat().contains("HUSTINGS_CLUSTER has no effect"), "{warnings:?}");
}

#[test]
fn a_setting_below_the_peers_table_is_refused_with_advice_to_move_it() {
    let error = Run::new().file("id = 'a'\n[peers]\na = '127.0.0.1:1'\njoin = true\n").refusal();
    assert!(error.contains("join") && error.contains("move it above [peers]"), "{error}");
}
