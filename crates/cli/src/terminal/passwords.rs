//! Keeps the passwords in arguments out of the output.
//!
//! An error may quote any argument, so standard error is masked as a whole. Reports quote only the
//! addresses of members and the names of input files, which are masked when they are parsed.

use std::fmt;
use std::io::{self, Write};
use std::iter::successors;
use std::path::PathBuf;
use std::sync::LazyLock;

use clap::builder::{PathBufValueParser, StringValueParser, TypedValueParser};
use clap::{Arg, Command};
use hustings::internal::logging::{Secrets, address_without_password};

/// The bounds of an argument are known, so more is recognized in it than in other text.
static SECRETS: LazyLock<Secrets> = LazyLock::new(|| {
    let mut secrets = Secrets::default();
    for argument in std::env::args_os().skip(1) {
        add_argument(&mut secrets, &argument.to_string_lossy());
    }
    secrets
});

/// A writer that masks passwords. Each write must be a whole message.
#[derive(Debug)]
pub(crate) struct Masked<W>(pub(crate) W);

impl<W: Write> Write for Masked<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Ok(text) = str::from_utf8(bytes) else { return self.0.write(bytes) };
        self.0.write_all(mask(text).as_bytes()).map(|()| bytes.len())
    }

    fn write_fmt(&mut self, message: fmt::Arguments<'_>) -> io::Result<()> {
        self.write_all(message.to_string().as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Masks the passwords in a message that may quote an argument.
pub(crate) fn mask(text: &str) -> String {
    // The command's own messages name endpoints, whose paths an operator needs. An error of the
    // work has lost its paths when it was recorded.
    SECRETS.mask_except_paths(text)
}

/// Makes every subcommand mask the addresses that it connects to, and the files that it reads. No
/// working argument changes: a member's address has no password, and an existing file is kept.
pub(crate) fn mask_arguments(mut command: Command) -> Command {
    for subcommand in command.get_subcommands_mut() {
        *subcommand = mask_arguments(std::mem::take(subcommand));
    }
    command.mut_args(mask_argument)
}

/// Masks an argument, unless it names a file.
pub(crate) fn unless_file(argument: PathBuf) -> PathBuf {
    match argument.to_str() {
        Some(text) if argument.symlink_metadata().is_err() => address_without_password(text).into(),
        _ => argument,
    }
}

fn mask_argument(argument: Arg) -> Arg {
    match argument.get_id().as_str() {
        "address" | "addresses" => {
            argument.value_parser(StringValueParser::new().map(|it| address_without_password(&it)))
        }
        "files" => argument.value_parser(PathBufValueParser::new().map(unless_file)),
        _ => argument,
    }
}

/// Adds each form in which a message may quote an argument with a password.
fn add_argument(secrets: &mut Secrets, argument: &str) {
    // A message may quote only the end of `--peer=NAME=ADDRESS`.
    for part in successors(Some(argument), |part| Some(part.split_once('=')?.1)).take(3) {
        let masked = address_without_password(part);
        if masked == part {
            continue;
        }
        secrets.add_quote(format!("{part:?}"), format!("{masked:?}"));
        secrets.add_quote(part.to_owned(), masked.clone());

        // A backend's client takes the end of a password such as `a@b/c` for the host and the path.
        let (_, host) = split_credentials(part.split_once("://").map_or(part, |(_, rest)| rest));
        if let Some((_, real_host)) = masked.split_once("***@")
            && host.len() > real_host.len()
        {
            let [host, real_host] = [host, real_host].map(|it| it.trim_end_matches('/'));
            secrets.add_quote(host.to_owned(), format!("***@{real_host}"));
        }
    }
}

/// Splits off `user:password@`. A path may contain `@`, and an unencoded password `/`; the first
/// `/` starts the path only if a valid host precedes it.
pub(crate) fn split_credentials(url: &str) -> (Option<&str>, &str) {
    let authority = url.split('/').next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    let port = host.rsplit_once(':').filter(|_| !host.ends_with(']')).map(|(_, port)| port);
    let is_host = port.is_none_or(|port| port.parse::<u16>().is_ok());
    match if is_host { authority } else { url }.rfind('@') {
        Some(at) => (Some(&url[..at]), &url[at + 1..]),
        None => (None, url),
    }
}
