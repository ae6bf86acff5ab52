//! Stores the ids of spans until the input ends: in memory, or in a temporary file if there are many.
//!
//! Any span may turn out to be above an agent's, in a file that is read later. Few do, and a pipe
//! cannot be read twice.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufRead, BufReader, Read, Seek, Write};

use super::act::SpanKey;

/// The ids of a hundred thousand spans.
const BUFFER_LEN: usize = 4 << 20;
/// The limit on the buffer while no temporary file can be written.
const BUFFER_LEN_MAX: usize = 256 << 20;

/// The place of a span among the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Ids {
    pub(super) key: SpanKey,
    pub(super) parent: u64,
    /// The caller's number for the span's other properties.
    pub(super) class: u32,
    pub(super) links: Vec<SpanKey>,
}

#[derive(Debug, Default)]
pub(super) struct Spool {
    file: Option<File>,
    /// The length of the file, without the part of a write that failed.
    written: u64,
    is_unwritable: bool,
    /// The spans after those in the file.
    buffer: Vec<u8>,
    /// Whether spans were dropped for lack of room.
    pub(super) has_dropped: bool,
}

impl Spool {
    pub(super) fn add(&mut self, ids: &Ids) {
        if self.buffer.len() >= BUFFER_LEN && !self.is_unwritable {
            self.is_unwritable = self.flush().is_err();
        }
        if self.buffer.len() >= BUFFER_LEN_MAX {
            self.buffer.clear();
            self.has_dropped = true;
        }
        ids.write(&mut self.buffer);
    }

    /// Calls `each` with every span, in the order in which they were added.
    pub(super) fn read(&self, mut each: impl FnMut(Ids)) -> io::Result<()> {
        if let Some(mut file) = self.file.as_ref() {
            file.rewind()?;
            read_all(&mut BufReader::new(file.take(self.written)), &mut each)?;
        }
        read_all(&mut &self.buffer[..], &mut each)
    }

    fn flush(&mut self) -> io::Result<()> {
        let file = self.file.take().map_or_else(temporary_file, Ok)?;
        self.file.insert(file).write_all(&self.buffer)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

fn read_all(from: &mut dyn BufRead, each: &mut impl FnMut(Ids)) -> io::Result<()> {
    while !from.fill_buf()?.is_empty() {
        each(Ids::read(from)?);
    }
    Ok(())
}

/// Creates a file and removes its name, so that it disappears however the process ends.
fn temporary_file() -> io::Result<File> {
    let name = format!("hustings-spans-{:016x}", RandomState::new().hash_one(()));
    let path = std::env::temp_dir().join(name);

    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.read(true).write(true).create_new(true).open(&path)?;
    fs::remove_file(path).map(|()| file)
}

impl Ids {
    fn write(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.parent.to_ne_bytes());
        into.extend_from_slice(&self.class.to_ne_bytes());
        into.extend_from_slice(&(self.links.len() as u32).to_ne_bytes());
        for SpanKey { trace, id } in std::iter::once(&self.key).chain(&self.links) {
            into.extend_from_slice(&trace.to_ne_bytes());
            into.extend_from_slice(&id.to_ne_bytes());
        }
    }

    fn read(from: &mut dyn BufRead) -> io::Result<Ids> {
        let parent = u64::from_ne_bytes(read_bytes(from)?);
        let class = u32::from_ne_bytes(read_bytes(from)?);
        let link_count = u32::from_ne_bytes(read_bytes(from)?);
        let key = read_key(from)?;
        let links = (0..link_count).map(|_| read_key(from)).collect::<io::Result<_>>()?;
        Ok(Ids { key, parent, class, links })
    }
}

fn read_key(from: &mut dyn BufRead) -> io::Result<SpanKey> {
    let trace = u128::from_ne_bytes(read_bytes(from)?);
    let id = u64::from_ne_bytes(read_bytes(from)?);
    Ok(SpanKey { trace, id })
}

fn read_bytes<const LEN: usize>(from: &mut dyn BufRead) -> io::Result<[u8; LEN]> {
    let mut bytes = [0; LEN];
    from.read_exact(&mut bytes).map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(at: u64) -> Ids {
        let links =
            (0..at % 3).map(|id| SpanKey { trace: u128::MAX - u128::from(at), id }).collect();
        let key = SpanKey { trace: u128::from(at) << 64, id: at + 1 };
        Ids { key, parent: at, class: at as u32 % 7, links }
    }

    #[test]
    fn every_span_returns_with_and_without_a_temporary_file() {
        const COUNT: u64 = 150_000;
        for is_unwritable in [false, true] {
            let mut spool = Spool { is_unwritable, ..Spool::default() };
            (0..COUNT).for_each(|at| spool.add(&ids(at)));
            assert_eq!(spool.buffer.len() > 2 * BUFFER_LEN, is_unwritable);

            for _ in 0..2 {
                let mut expected = (0..COUNT).map(ids);
                spool.read(|read| assert_eq!(Some(read), expected.next())).expect("readable");
                assert_eq!(expected.next(), None);
            }
        }
    }
}
