//! Declares a flag for each setting, and lays the flags out for `run -h` and `run --help`.
//!
//! A `Key` (src/app/settings/keys.rs) describes one setting. Its name is that in the TOML file, such as
//! `timing.promise` in the table `timing`. It has no type, so that is inferred from its `example`,
//! which is `true` for a switch.

use std::path::PathBuf;

use clap::{Arg, ArgAction, value_parser};
use hustings::internal::Key;
use textwrap::{Options, WordSplitter};

use super::DEFAULT_CLUSTER;

/// The room for a description in `--help`: 100 columns, less clap's indentation.
const DESCRIPTION_WIDTH: usize = 90;

/// The keys that `-h` shows, each with a summary that fits beside its flag.
const COMMON: &[(&str, &str)] = &[
    ("cluster", "The cluster's name, the same on all members"),
    ("id", "This member's name"),
    ("peers", "A member of the cluster; repeat it for each"),
    ("data", "The directory for this member's term, vote and journal"),
    ("single", "Run as the only member; needs no other flag"),
    ("tls", "Use mutual TLS with ca.crt, tls.crt and tls.key in this directory"),
    ("schedule", "Run the command at these times, such as '30 2 * * *' or 15m"),
    ("timeout", "Stop a scheduled run that takes longer, and retry it"),
    ("standby", "Run the command on every member; it asks for leadership on a socket"),
];

/// The headings of `--help`, with the other keys. A table's name stands for all its keys.
const SECTIONS: &[(&str, &[&str])] = &[
    ("Starting the command", &["restart", "attempts", "retry_for", "start_when"]),
    ("Stopping the command", &["work_timeout", "drain_limit", "stop_signal", "stop_target"]),
    ("Socket", &["socket", "socket_mode", "kill_holder"]),
    ("Membership", &["listen", "group", "expect_members", "join", "witness", "volatile"]),
    ("Leadership", &["priority", "failback_after", "advertise", "fence_floor"]),
    ("Security", &["tls_domain", "operators", "insecure", "local_admin"]),
    ("Kubernetes", &["statefulset"]),
    ("Journal and traces", &["journal", "journal_bytes_max", "heartbeats_per_trace"]),
    ("Timing", &["tolerate_pauses", "early_election", "heartbeat", "fastest_heartbeat"]),
    ("Protocol timeouts (rarely needed)", &["timing"]),
];

/// The key that `run` refuses. Its flag is parsed, so that the error can give the reason.
const REFUSED: &str = "trust_connection_refused";

/// Returns `--config` and the flag of every key, in the order of the help.
pub(super) fn all() -> Vec<Arg> {
    let config = Arg::new("config")
        .long("config")
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .help("Read settings from this TOML file")
        .long_help(wrap(
            "Read settings from this TOML file. Every flag below has a key: --drain-limit 30s is \
             drain_limit = \"30s\". Variables such as HUSTINGS_DRAIN_LIMIT override the file, and \
             flags override both",
        ));
    let mut flags = vec![config];

    for (name, summary) in COMMON {
        flags.extend(flags_of(name).map(|flag| flag.help(*summary)));
    }
    for (heading, names) in SECTIONS {
        let section = names.iter().copied().flat_map(flags_of);
        flags.extend(section.map(|flag| flag.help_heading(*heading).hide_short_help(true)));
    }
    flags.extend(flags_of(REFUSED).map(|flag| flag.hide(true)));
    flags
}

/// Returns the flag of the key `name`, or the flags of the table `name`.
fn flags_of(name: &'static str) -> impl Iterator<Item = Arg> {
    Key::all().iter().filter(move |key| key.name.split('.').next() == Some(name)).map(flag)
}

fn flag(key: &'static Key) -> Arg {
    // clap takes static names; the command is built once.
    let long: &'static str = key.flag().leak();
    let flag = Arg::new(key.name)
        .long(long.trim_start_matches('-'))
        .value_name(value_name(key))
        .help(key.meaning)
        .long_help(wrap(&description(key)));
    if key.is_list() {
        return flag.action(ArgAction::Append);
    }

    // If the flag is repeated, its last value counts.
    let flag = flag.overrides_with(key.name);
    match key.name {
        "restart" => flag.value_parser(["on-failure", "always"]),
        "socket" => flag.value_parser(value_parser!(PathBuf)),
        // `--witness=false` overrides a file.
        _ if key.example == "true" => {
            flag.num_args(0..=1).require_equals(true).default_missing_value("true")
        }
        _ => flag.allow_negative_numbers(true),
    }
}

fn value_name(key: &Key) -> &'static str {
    match key.name {
        "peers" => "ID=HOST:PORT",
        "listen" => "HOST:PORT",
        "data" | "tls" => "DIR",
        "journal" => "FILE",
        "socket" => "PATH",
        "socket_mode" => "MODE",
        "advertise" => "TEXT",
        "start_when" | "restart" | "schedule" => "WHEN",
        "stop_signal" => "SIGNAL",
        "stop_target" => "TARGET",
        _ if key.example == "true" => "BOOL",
        _ if key.example.parse::<u64>().is_ok() => "N",
        _ if key.example.starts_with(|c: char| c.is_ascii_digit()) => "DURATION",
        _ => "NAME",
    }
}

/// Returns the key's meaning and default, with flags in the place of the keys that they mention.
fn description(key: &Key) -> String {
    let note = match (key.name, key.default) {
        _ if key.is_list() => "; repeat it for each",
        ("cluster", _) => &format!(" [default: {DEFAULT_CLUSTER}]"),
        ("listen", _) => " [default: this member's address in --peer]",
        ("socket", _) => ". A sidecar's default is $HUSTINGS_SOCKET",
        ("statefulset.bootstrap_replicas", _) => ". Required with --statefulset-service",
        ("timing.promise_max", _) => " [default: as --timing-promise]",
        ("journal", _) => " [default: hustings.journal in --data]",
        ("journal_bytes_max", _) => " [default: 16777216, or 134217728 with --journal]",
        ("heartbeat" | "fastest_heartbeat" | "expect_members" | "failback_after", _)
        | (_, "false" | "none" | "required" | "derived") => "",
        (_, default) => &format!(" [default: {default}]"),
    };

    let meaning = key.meaning.replace("drain_limit", "--drain-limit");
    meaning.replace("insecure", "--insecure") + note
}

/// Breaks a description into lines. clap's own wrapping would also break the commands of examples.
fn wrap(text: &str) -> String {
    // No-break spaces keep a default on one line.
    let (prose, default) = text.split_at(text.find("[default").unwrap_or(text.len()));
    let text = prose.to_owned() + &default.replace(' ', "\u{a0}");

    let options = Options::new(DESCRIPTION_WIDTH).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(&text, options).replace('\u{a0}', " ")
}
