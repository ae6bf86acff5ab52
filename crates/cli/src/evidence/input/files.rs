//! Opens files and directories, and unpacks them until there is text for the reader.
//!
//! The returned `Visit`s list the files, so that the caller can say which were skipped and why.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::read::MultiGzDecoder;
use hustings_trace::internal::printable;
use hustings_trace::{Each, Flaw, Reader};

use super::format::{self, Format};
use super::protobuf::Protobuf;
use super::stream::{ExpansionLimit, HeaderLimit, Peeked, Zstd};

/// The nesting limit. A compressed archive of compressed protobuf files stays below it.
const LAYERS_MAX: usize = 6;
/// The longest path in an archive, in bytes: `PATH_MAX` of Linux.
const PATH_LEN_MAX: usize = 4096;
/// The most flaws that are reported one by one for a file. The rest are counted.
const FLAWS_MAX: usize = 1000;
/// The number of files that a message names per skip reason.
const NAMES_MAX: usize = 12;
const UNKNOWN_FORMAT: &str = "unknown format: pass journals, OTLP protobuf, or the JSON of OTLP, \
    Jaeger or Tempo in UTF-8, plain or in gzip, zstd or tar";

/// A file that was read, or a member of an archive.
#[derive(Debug)]
pub(super) struct Visit {
    pub(super) name: String,
    /// Set if the file has neither spans nor journal lines: a description of its content.
    pub(super) skip_reason: Option<String>,
    /// Skipping the file is a flaw: the user named it, or it looks like damaged input.
    pub(super) is_required: bool,
}

/// Reads everything under these paths; `-` is the standard input.
pub(super) fn read(paths: &[PathBuf], reader: &mut Reader, each: Each<'_>) -> Vec<Visit> {
    let mut files = Walker { reader, each, visited: Vec::new(), directories: HashSet::new() };
    paths.iter().for_each(|path| files.path(path, true));
    files.visited
}

/// Like `read`, for journals downloaded from members. Frees each before it reads the next.
pub(super) fn read_fetched(
    journals: Vec<(String, Vec<u8>)>,
    reader: &mut Reader,
    each: Each<'_>,
) -> Vec<Visit> {
    let mut files = Walker { reader, each, visited: Vec::new(), directories: HashSet::new() };
    journals.into_iter().for_each(|(name, lines)| files.file(&name, &lines[..], true));
    files.visited
}

/// Whether this is the name of a file other than the journal that members keep in a data directory.
pub(super) fn is_member_file(path: impl AsRef<Path>) -> bool {
    let name = path.as_ref().file_name().unwrap_or_default().to_string_lossy();
    let name = name.strip_suffix(".new").unwrap_or(&name);
    is_state_file(name)
        || matches!(
            name,
            "lock"
                | "command.lock"
                | "client-lease.ms"
                | "addresses.json"
                | "drained"
                | "probe"
                | "lost+found"
        )
}

/// Whether this is a journal archive that a member is writing, or died while writing. Its lines are
/// still in the journal's other files.
fn is_unfinished_archive(path: &Path) -> bool {
    path.to_string_lossy().ends_with(".archive.new")
}

fn is_state_file(name: &str) -> bool {
    name.starts_with("group") && name.ends_with(".state")
}

/// Lists files grouped by skip reason: `a, b (unknown format: ...); c (it is a link; ...)`.
pub(super) fn describe<'s>(visited: impl Iterator<Item = &'s Visit>, otherwise: &str) -> String {
    let mut kinds: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for Visit { name, skip_reason, .. } in visited {
        let names = kinds.entry(skip_reason.as_deref().unwrap_or(otherwise)).or_default();
        names.push(format!("`{}`", printable(name)));
    }
    let kind = |(what, mut names): (&str, Vec<String>)| {
        let more = if names.len() > NAMES_MAX + 1 { names.split_off(NAMES_MAX).len() } else { 0 };
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!("{}{more} ({what})", names.join(", "))
    };
    kinds.into_iter().map(kind).collect::<Vec<_>>().join("; ")
}

/// Descends through directories, archives and compression, and feeds each text to `reader`.
struct Walker<'f> {
    reader: &'f mut Reader,
    /// Receives each record, and each flaw.
    each: Each<'f>,
    visited: Vec<Visit>,
    /// The directories already visited, since symbolic links may form a cycle.
    directories: HashSet<PathBuf>,
}

/// The source of the bytes that are being unpacked.
#[derive(Clone, Copy)]
struct Origin<'o> {
    name: &'o str,
    /// Named on the command line, rather than found in a directory or an archive.
    is_argument: bool,
    /// The number of archives and compressions removed so far.
    layers: usize,
    expansion: &'o ExpansionLimit,
}

fn access_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            ". Only the member's account and group may read its files: use that account, or join \
             the group, which `ls -ld` shows for the data directory"
        }
        _ => "",
    }
}

impl Walker<'_> {
    fn path(&mut self, path: &Path, is_argument: bool) {
        let name = path.display().to_string();
        let opened = if path.as_os_str() == "-" {
            return self.file("(standard input)", io::stdin().lock(), true);
        } else if path.is_dir() {
            self.directory(path)
        } else if is_argument || path.is_file() {
            File::open(path).map(|file| self.file(&name, file, is_argument))
        } else {
            return self.skip_file(&name, "it is not a regular file", false);
        };
        if let Err(error) = opened {
            self.flaw(&name, 0, format!("cannot be opened: {error}{}", access_remedy(&error)));
        }
    }

    fn directory(&mut self, path: &Path) -> io::Result<()> {
        if !self.directories.insert(path.canonicalize()?) {
            return Ok(());
        }
        let entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path()));
        let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
        if entries.is_empty() {
            self.skip_file(&path.display().to_string(), "it is an empty directory", false);
        }

        // A state file marks a member's data directory.
        if entries.iter().filter_map(|entry| entry.file_name()?.to_str()).any(is_state_file) {
            // Not opened: some are private, and a running member deletes others.
            entries.retain(|entry| !is_member_file(entry));
            if entries.is_empty() {
                let what = "it is a data directory without a journal; `hustings disk show` reads its state";
                self.skip_file(&path.display().to_string(), what, false);
            }
        }

        entries.retain(|entry| !is_unfinished_archive(entry));
        entries.sort_by_cached_key(|entry| oldest_first(entry));
        entries.iter().for_each(|entry| self.path(entry, false));
        Ok(())
    }

    fn file(&mut self, name: &str, from: impl Read, is_argument: bool) {
        let expansion = &ExpansionLimit::default();
        self.unpack(Origin { name, is_argument, layers: 0, expansion }, &mut expansion.input(from));
    }

    /// Removes one layer of packing, and recurses until the content is text.
    fn unpack(&mut self, origin: Origin<'_>, from: &mut dyn Read) {
        let Origin { name, layers, expansion, .. } = origin;
        let inner = Origin { layers: layers + 1, ..origin };
        let mut from = Peeked::new(from);
        match Format::of(from.head()) {
            Format::Text => self.text(origin, &mut from),
            _ if layers >= LAYERS_MAX => {
                self.skip_file(name, "it has too many nested archives; unpack it first", true);
            }
            Format::Gzip => self.unpack(inner, &mut expansion.output(MultiGzDecoder::new(from))),
            Format::Zstd => {
                self.unpack(inner, &mut expansion.output(Zstd::new(BufReader::new(from))));
            }
            Format::Protobuf => {
                self.unpack(inner, &mut expansion.output(Protobuf::new(BufReader::new(from))));
            }
            Format::Tar => {
                if let Err(error) = self.archive(inner, &mut from) {
                    self.flaw(name, 1, format!("cannot be read further: {error}"));
                }
            }
        }
    }

    fn archive(&mut self, origin: Origin<'_>, from: &mut dyn Read) -> io::Result<()> {
        let before = self.visited.len();
        let headers = HeaderLimit::default();
        for entry in tar::Archive::new(headers.archive(from)).entries()? {
            let entry = entry?;
            headers.allow(&entry)?;
            if entry.path_bytes().len() > PATH_LEN_MAX {
                return Err(io::Error::other(format!(
                    "a name in it is longer than {PATH_LEN_MAX} bytes; pack it with shorter paths"
                )));
            }

            let kind = entry.header().entry_type();
            let name = &format!("{}/{}", origin.name, String::from_utf8_lossy(&entry.path_bytes()));
            if is_unfinished_archive(Path::new(name)) {
                continue;
            }
            if kind.is_file() || kind.is_gnu_sparse() {
                let member = Origin { name, is_argument: false, ..origin };
                self.unpack(member, &mut origin.expansion.output(entry));
            } else if kind.is_symlink() {
                self.skip_file(name, "it is a link; pack its target with `tar -h`", false);
            }
        }
        if self.visited.len() == before {
            self.skip_file(origin.name, "it is an archive without files", false);
        }
        Ok(())
    }

    /// Reads the records of an unpacked file, or notes why it has none.
    fn text(&mut self, origin: Origin<'_>, from: &mut dyn Read) {
        let Walker { reader, each, .. } = self;
        // Windows PowerShell saves text as UTF-16. UTF-8 passes as it is.
        let mut decoded =
            DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(from);
        let mut from = Peeked::new(&mut decoded);

        // Hold the flaws back: a file without any span or journal line gets one message instead.
        let before = reader.recognised();
        let mut flaws = Vec::new();
        let mut more = 0;
        reader.read(origin.name, &mut from, &mut |read| match read {
            Ok(record) => each(Ok(record)),
            Err(flaw) if flaws.len() < FLAWS_MAX => flaws.push(flaw),
            Err(_) => more += 1,
        });

        if reader.recognised() > before {
            let line = flaws.last().map_or(1, |last: &Flaw| last.line);
            flaws.into_iter().for_each(|flaw| each(Err(flaw)));
            if more > 0 {
                self.flaw(origin.name, line, format!("{more} more lines cannot be used"));
            }
            let name = origin.name.to_owned();
            return self.visited.push(Visit { name, skip_reason: None, is_required: false });
        }

        // Nothing was recognized. A *foreign* line is other text, and a *torn* one was cut off by
        // its writer's death, which is no error.
        let damage = flaws.iter().find(|flaw| !flaw.is_foreign());
        let has_keys = format::has_evidence_keys(from.head());
        let damage = damage.filter(|_| has_keys);
        let (what, is_required) = match (from.failure(), damage) {
            (Some(error), _) => (format!("it cannot be read: {}", printable(error)), true),
            // The reader has given up on a line.
            _ if !from.is_at_end() => {
                let last = flaws.iter().rfind(|flaw| !flaw.is_foreign());
                let what = last.map(|Flaw { line, reason, .. }| format!("line {line} {reason}"));
                (what.unwrap_or_else(|| UNKNOWN_FORMAT.to_owned()), origin.is_argument || has_keys)
            }
            (None, Some(Flaw { line, reason, torn, .. })) => {
                (format!("line {line} {reason}"), !torn)
            }
            _ if flaws.is_empty() => ("it is empty, or an export without spans".to_owned(), false),
            _ => (UNKNOWN_FORMAT.to_owned(), origin.is_argument),
        };
        self.skip_file(origin.name, &what, is_required);
    }

    /// Notes that a file was skipped because of `what`. With `is_required`, that counts as a flaw.
    fn skip_file(&mut self, name: &str, what: &str, is_required: bool) {
        self.visited.push(Visit {
            name: name.to_owned(),
            skip_reason: Some(what.to_owned()),
            is_required,
        });
    }

    /// Reports unusable input. Line 0 means that the file could not be opened.
    fn flaw(&mut self, name: &str, line: u64, mut reason: String) {
        reason = printable(&reason).into_owned();
        (self.each)(Err(Flaw { file: name.into(), line, reason, torn: false }));
    }
}

/// Sorts `journal.2.gz` before `journal.1` before `journal`: an older part helps to read a newer one.
fn oldest_first(path: &Path) -> (String, std::cmp::Reverse<u64>) {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let name = name.trim_end_matches(".gz").trim_end_matches(".zst");
    let rotated = name.rsplit_once('.').and_then(|(stem, age)| Some((stem, age.parse().ok()?)));
    let archive = name.strip_suffix(".archive").map(|stem| (stem, u64::MAX));
    let (stem, age) = archive.or(rotated).unwrap_or((name, 0));
    (stem.to_owned(), std::cmp::Reverse(age))
}
