//! Reads a text file that a user has written, up to a limit on its size.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytes;

/// Reads the file as UTF-8, or as UTF-16 with a byte order mark, which Windows PowerShell writes.
pub(crate) fn read(file: &Path, mib_max: u64) -> io::Result<String> {
    let (mut text, len_max) = (Vec::new(), mib_max << 20);
    DecodeReaderBytes::new(File::open(file)?).take(len_max + 1).read_to_end(&mut text)?;
    if text.len() as u64 > len_max {
        return Err(io::Error::other(format!("the file is larger than {mib_max} MiB")));
    }
    io::read_to_string(&text[..])
}
