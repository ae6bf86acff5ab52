//! The settings of a member as flags, a TOML file and variables.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use encoding_rs_io::DecodeReaderBytesBuilder;
use hustings::Settings;
use hustings::settings::{Key, SettingsError, Source};
use toml::de::{DeTable, DeValue};

const FILE_BYTES_MAX: u64 = 1 << 20;
const DEFAULT_CLUSTER: &str = "demo";
/// The keys whose flags take a bare number as milliseconds, as in the example program `node`.
const MILLISECOND_KEYS: [&str; 3] = ["heartbeat", "fastest_heartbeat", "tolerate_pauses"];

/// `--config FILE`, and a flag for each key of [`Settings`].
#[derive(Debug, Default)]
pub(crate) struct Flags {
    config: Option<PathBuf>,
    given: Vec<(&'static Key, String)>,
}

impl Flags {
    /// Merges the settings: flags override variables, which override the file. Checks the result
    /// and that its port is free. Writes nothing.
    pub(crate) fn resolve(&self) -> Result<Settings, String> {
        let file = self.config.as_deref().map(read).transpose()?;
        self.apply_to(file.unwrap_or_default()).map_err(|error| error.to_string())
    }

    fn apply_to(&self, file: Settings) -> Result<Settings, SettingsError> {
        let mut settings = file.with_default_journal().with_env()?;
        for (key, text) in &self.given {
            let is_bare = MILLISECOND_KEYS.contains(&key.name) && text.parse::<u64>().is_ok();
            let text = if is_bare { &format!("{text}ms") } else { text };
            settings.set(key.name, text, Source::Flag(key.flag()))?;
        }
        if settings.cluster.is_none() {
            settings.set("cluster", DEFAULT_CLUSTER, Source::Unset)?;
        }
        settings.check_port()?;
        Ok(settings)
    }
}

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        let config = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
            .help("Read settings from this TOML file; HUSTINGS_* variables override it, and flags override both");
        let flags = [config].into_iter().chain(Key::all().iter().map(flag));
        command.args(flags.map(|flag| flag.help_heading("Member settings")))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Flags::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Flags, clap::Error> {
        let given = Key::all().iter().filter_map(|key| {
            let values: Vec<&str> =
                matches.get_many::<String>(key.name)?.map(String::as_str).collect();
            Some((key, values.join(",")))
        });
        Ok(Flags { config: matches.get_one("config").cloned(), given: given.collect() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Flags::from_arg_matches(matches)?;
        Ok(())
    }
}

fn flag(key: &'static Key) -> Arg {
    // clap takes static names; the command is built once.
    let long: &'static str = key.flag().leak();
    let flag = Arg::new(key.name).long(long.trim_start_matches('-'));
    let flag = match key.default {
        _ if key.name == "cluster" => {
            flag.help(format!("{} [default: {DEFAULT_CLUSTER}]", key.meaning))
        }
        _ if key.is_list() => flag.help(format!("{}; repeat it for each", key.meaning)),
        "false" | "none" | "required" | "derived" => flag.help(key.meaning),
        default => flag.help(format!("{} [default: {default}]", key.meaning)),
    };
    let value = match key.name {
        "peers" => return flag.value_name("ID=HOST:PORT").action(ArgAction::Append),
        "operators" => return flag.value_name("NAME").action(ArgAction::Append),
        "listen" => "HOST:PORT",
        "data" | "tls" => "DIR",
        "journal" => "FILE",
        "advertise" => "TEXT",
        "start_when" => "WHEN",
        "stop_signal" => "SIGNAL",
        _ if key.example == "true" => "BOOL",
        _ if key.example.parse::<u64>().is_ok() => "N",
        _ if key.example.starts_with(|c: char| c.is_ascii_digit()) => "DURATION",
        _ => "NAME",
    };
    let flag = flag.value_name(value).overrides_with(key.name);
    match value {
        // `--witness=false` overrides a file.
        "BOOL" => flag.num_args(0..=1).require_equals(true).default_missing_value("true"),
        _ => flag.allow_negative_numbers(true),
    }
}

fn read(path: &Path) -> Result<Settings, String> {
    let text = read_text(path).map_err(|problem| {
        format!(
            "--config {}: {problem}. Name a TOML file with lines such as single = true",
            path.display()
        )
    })?;
    let line = |offset: usize| text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
    let place = |offset: usize| format!("{}:{}", path.display(), line(offset));
    let start = |error: &toml::de::Error| error.span().map_or(0, |span| span.start);
    if let Some(offset) = text.find([char::REPLACEMENT_CHARACTER, '\0']) {
        return Err(format!(
            "{}: the text is not valid UTF-8. Save the file as UTF-8",
            place(offset)
        ));
    }
    let table = DeTable::parse(&text).map_err(|error| {
        let written = text.lines().nth(line(start(&error)) - 1).unwrap_or_default();
        let written: String = written.trim().chars().take(100).collect();
        format!(
            "{}: invalid TOML in {written:?}: {}. Write each key once, with text in straight quotes: heartbeat = \"500ms\"",
            place(start(&error)),
            error.message()
        )
    })?;
    let settings: Settings = toml::from_str(&text)
        .map_err(|error| format!("{}: {}", place(start(&error)), error.message()))?;
    Ok(settings.in_file(path, |key| offset_of(table.get_ref(), key).map(line)))
}

/// Reads the file as UTF-8, or as UTF-16 with a byte order mark.
fn read_text(path: &Path) -> Result<String, String> {
    let (mut bytes, mut decoded) = (Vec::new(), Vec::new());
    let read =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
        return Err("the file is larger than 1 MiB".to_owned());
    }
    let mut decoder = DecodeReaderBytesBuilder::new().strip_bom(true).build(&*bytes);
    decoder.read_to_end(&mut decoded).map_err(|error| error.to_string())?;
    Ok(String::from_utf8_lossy(&decoded).replace("\r\n", "\n").replace('\r', "\n"))
}

/// Returns the byte offset of a key such as `timing.promise` in the file.
fn offset_of(table: &DeTable<'_>, key: &str) -> Option<usize> {
    table.iter().find_map(|(name, value)| {
        match (key.strip_prefix(&**name.get_ref())?, value.get_ref()) {
            ("", _) => Some(name.span().start),
            (rest, DeValue::Table(inner)) => offset_of(inner, rest.strip_prefix('.')?),
            _ => None,
        }
    })
}
