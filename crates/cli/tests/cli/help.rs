//! `--help` and shell completions.

use super::commands::run;

/// The commands that a help text lists: in groups for `hustings`, under "Commands:" below it.
pub(super) fn listed(help: &str) -> Vec<&str> {
    let sections = help.split("\n\n").skip_while(|section| !section.starts_with("Usage:")).skip(1);
    let sections = sections.take_while(|it| !it.starts_with("Options:") && !it.starts_with("Arg"));
    let lines = sections.flat_map(|section| section.lines().skip(1));
    lines.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help").collect()
}

/// The shortest help of a command that has all its flags.
pub(super) fn complete(command: &[&str]) -> String {
    let flag = if command == ["run"] { "--help" } else { "-h" };
    let (status, help, err) = run(&[command, &[flag]].concat());
    assert_eq!(status, 0, "{command:?}: {err}");
    help
}

/// Whether a line of help begins a flag's entry. Descriptions and examples have other indentations.
pub(super) fn declares_flag(line: &str) -> bool {
    line.starts_with("  -") || line.starts_with("      --")
}

/// The long flags in a help text.
pub(super) fn flags(help: &str) -> Vec<&str> {
    let lines = help.lines().filter(|line| declares_flag(line));
    lines.filter_map(|line| line.split([' ', '[']).find(|word| word.starts_with("--"))).collect()
}

/// This command and each command below it, with its help.
pub(super) fn all(command: &[&str]) -> Vec<(String, String)> {
    let help = complete(command);
    let below = listed(&help).into_iter().flat_map(|name| all(&[command, &[name]].concat()));
    below.chain([(command.join(" "), help.clone())]).collect()
}

#[test]
fn the_overview_groups_the_commands() {
    let (status, help, _) = run(&["--help"]);
    assert!(status == 0 && help.contains("\nAdmin:\n  transfer "), "{help}");
    assert!(!help.contains("Commands:"), "{help}");
    let (status, out, err) = run(&[]);
    assert_eq!((status, out.as_str(), err), (2, "", help));
}

#[test]
fn every_command_shows_an_example_and_its_exit_codes() {
    let commands = all(&[]);
    assert!(commands.iter().any(|(name, _)| name == "disk recover"), "{commands:?}");
    for (name, help) in commands.iter().filter(|(name, _)| !name.is_empty()) {
        assert!(help.contains(&format!("Examples:\n  hustings {name}")), "{help}");
        assert_eq!(help.matches("Exit status:\n  0  ").count(), 1, "{help}");
        assert!(help.contains("\n  2  "), "{help}");
    }
}

#[test]
fn the_summary_of_run_fits_a_screen() {
    let (_, help, _) = run(&["run", "-h"]);

    assert!(help.lines().count() <= 24 && flags(&help).len() <= 12, "{help}");
    assert!(help.lines().all(|line| line.len() <= 100), "{help}");
    assert!(help.contains("hustings run --help") && help.contains("--timeout"), "{help}");
}

#[test]
fn the_help_of_run_groups_its_flags_within_100_columns() {
    let help = complete(&["run"]);

    assert_eq!(help.lines().find(|line| line.len() > 100), None);
    for section in help.split(":\n") {
        assert!(flags(section).len() <= 12, "{section}");
    }
    for table_text in ["For hustings run", "in hustings run", "default: required", "derived]"] {
        assert!(!help.contains(table_text), "{table_text}: {help}");
    }
}

/// `settings.rs` has the durations of `run`, which clap does not parse.
#[test]
fn every_duration_flag_takes_a_unit() {
    let mut tried = 0;
    for (name, help) in all(&[]).iter().filter(|(name, _)| name != "run") {
        let lines = help.lines().filter(|it| it.contains("<DURATION>") || it.contains("<MS>"));
        for flag in lines.flat_map(flags) {
            // clap parses the value when it reaches `-h`.
            let arguments: Vec<&str> = name.split(' ').chain([flag, "2s", "-h"]).collect();
            let (status, _, err) = run(&arguments);
            assert_eq!(status, 0, "{arguments:?}: {err}");
            tried += 1;
        }
    }
    assert!(tried > 10, "{tried}");

    let (status, _, err) = run(&["status", "--timeout", "1.5", "-h"]);
    assert!(status == 2 && err.contains("such as 500ms"), "{err}");
}

#[test]
fn a_timeout_without_a_unit_is_in_milliseconds() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("bound").to_string();

    for timeout in ["200", "0.2s"] {
        let began = std::time::Instant::now();
        let (status, _, err) = run(&["status", &address, "--timeout", timeout]);
        assert_eq!(status, 1, "{err}");
        assert!((200..60_000).contains(&began.elapsed().as_millis()), "{timeout}");
    }
}

#[test]
fn each_shell_gets_a_script_with_commands_and_flags() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let (status, script, err) = run(&["completions", shell]);
        assert_eq!((status, err.as_str()), (0, ""), "{shell}");
        assert!(script.contains("remove-member") && script.contains("fence-floor"), "{shell}");
    }
    let (status, _, err) = run(&["completions", "tcsh"]);
    assert!(status == 2 && err.contains("tcsh") && err.contains("bash"), "{err}");
}

#[cfg(target_os = "linux")]
#[test]
fn bash_completes_commands_flags_and_values() {
    let script = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&script, run(&["completions", "bash"]).1).expect("written");
    let complete = r#"source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        _hustings hustings "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[*]}""#;
    for (typed, expected) in [
        ("hustings und", "undrain"),
        ("hustings add-member --all", "--all-groups"),
        ("hustings disk recover --fe", "--fence-floor"),
        ("hustings check --format ju", "junit"),
    ] {
        let mut bash = std::process::Command::new("bash");
        bash.args(["-c", complete]).arg(script.path()).args(typed.split(' '));
        let output = bash.output().expect("bash runs");
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), expected, "{output:?}");
    }
}

#[test]
fn a_bare_timeout_that_looks_like_seconds_gets_a_note() {
    for (timeout, has_note) in [("2", true), ("2s", false), ("2000", false)] {
        let (_, _, err) = run(&["status", "--timeout", timeout, "-h"]);
        assert_eq!(err.contains("write 2s for seconds"), has_note, "{err}");
    }
}
