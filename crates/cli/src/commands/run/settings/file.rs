//! Reads the TOML file of `--config`, with a line number in each error.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use encoding_rs_io::DecodeReaderBytes;
use hustings::Settings;
use hustings::internal::logging::{address_without_password, without_passwords};
use toml::de::{DeTable, DeValue};

const FILE_BYTES_MAX: u64 = 1 << 20;

pub(super) fn read(path: &Path) -> Result<Settings, String> {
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
        let written = quotable_line(&text, line(start(&error)));
        format!(
            "{}: invalid TOML in {written:?}: {}. Write each key once, on a line that ends in LF or CRLF, with text in straight quotes: heartbeat = \"500ms\"",
            place(start(&error)),
            error.message()
        )
    })?;
    if let Some(offset) = offset_of_prefixed_mode(table.get_ref()) {
        return Err(format!(
            "{}: socket_mode: write the octal digits without a prefix, as in socket_mode = \"660\"",
            place(offset)
        ));
    }

    if let Some(name) = table_of_settings(&text) {
        return Err(format!(
            "{}: --config reads the settings at the top level, and this file has them in the table [{name}]. \
             Give it a file with only those keys, without that heading",
            place(offset_of(table.get_ref(), &name).unwrap_or(0))
        ));
    }

    let settings: Settings = toml::from_str(&text)
        .map_err(|error| format!("{}: {}", place(start(&error)), error.message()))?;
    Ok(settings.in_file(path, |key| offset_of(table.get_ref(), key).map(line)))
}

/// Returns the start of line `number`, from 1, without secrets.
fn quotable_line(text: &str, number: usize) -> String {
    // A line of a pasted key can be recognized only by the lines before it.
    let lines: Vec<&str> = text.split('\n').take(number).collect();
    let masked = without_passwords(&lines.join("\n"));

    let line = masked.rsplit('\n').next().unwrap_or_default();
    address_without_password(line.trim()).chars().take(100).collect()
}

/// Reads the file as UTF-8, or as UTF-16 with a byte order mark.
fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
        return Err("the file is larger than 1 MiB".to_owned());
    }

    let mut decoded = Vec::new();
    DecodeReaderBytes::new(&*bytes).read_to_end(&mut decoded).map_err(|error| error.to_string())?;
    Ok(String::from_utf8_lossy(&decoded).into_owned())
}

/// Finds a mode such as `0o400`. serde passes it on as 256, which would be read as octal digits.
fn offset_of_prefixed_mode(table: &DeTable<'_>) -> Option<usize> {
    let (name, value) =
        table.iter().find(|(name, _)| name.get_ref().replace(['-', '.'], "_") == "socket_mode")?;
    match value.get_ref() {
        DeValue::Integer(number) if number.radix() != 10 => Some(name.span().start),
        _ => None,
    }
}

/// Finds a table that holds settings, as in the configuration file of a Rust service.
fn table_of_settings(text: &str) -> Option<String> {
    let is_settings =
        |table: toml::Table| !table.is_empty() && table.try_into::<Settings>().is_ok();
    toml::from_str::<toml::Table>(text).ok()?.into_iter().find_map(|(name, value)| {
        let inner = value.as_table()?.clone();
        // In `timing`, a key of the top level is a misplaced one, and gets its own error.
        let is_known = is_settings(toml::Table::from_iter([(name.clone(), value)]));
        (!is_known && name != "timing" && is_settings(inner)).then_some(name)
    })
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
