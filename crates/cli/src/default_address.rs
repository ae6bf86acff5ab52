//! Completes a command line that has no address with the members in `HUSTINGS_PEERS`.
//!
//! The address is put where the user would have typed it, with `--tls` from `HUSTINGS_TLS`. So no
//! command knows of these variables, and a command line that has an address is never changed.

mod peers;

use std::ffi::OsString;
use std::fmt::Write as _;
use std::iter::successors;

use clap::builder::{PathBufValueParser, Resettable};
use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command, FromArgMatches, Id};

use crate::cluster::survey::ConnectionArgs;
use crate::evidence::input::Input;
use crate::verdict::Verdict;
use peers::{NoAddress, Peers, is_address};

/// The commands that act on the member at their address, unless they name a member.
const ON_ONE_MEMBER: [&str; 4] = ["campaign", "trial", "drain", "undrain"];

/// The meaning of a command's first positional argument.
#[derive(Clone, Copy, PartialEq)]
enum Source {
    AnyMember,
    Members,
    /// Files or members, unless a backend is given.
    Evidence,
}

/// A command line that is parsed with every positional argument optional.
struct Line<'a> {
    /// The number of words that name the command, `hustings` included.
    depth: usize,
    command: &'a Command,
    matches: &'a ArgMatches,
    source: Source,
}

/// Returns `words` with an address, if they lack one. `tool` describes the whole command line.
/// Any other mistake is left to the parser.
pub(crate) fn complete(
    mut words: Vec<OsString>,
    tool: fn() -> Command,
) -> Result<Vec<OsString>, NoAddress> {
    let root = with_optional_positionals(tool());
    let Ok(matches) = root.clone().try_get_matches_from(&words) else { return Ok(words) };
    let Some(line) = Line::of(&root, &matches) else { return Ok(words) };

    let parsed = tool().try_get_matches_from(&words);
    let is_short = parsed.is_err_and(|error| error.kind() == ErrorKind::MissingRequiredArgument);
    let peers = Peers::from_env();
    if !line.lacks_address(is_short, peers.as_ref().ok()) {
        return Ok(words);
    }

    // A name in the place of an address fails as an address without a port does.
    let is_invalid = is_short || line.source == Source::Evidence;
    let verdict = if is_invalid { Verdict::InvalidInput } else { Verdict::Failed };
    if let Some(reason) = line.own_address_reason() {
        return Err(NoAddress { reason, verdict });
    }
    let peers = peers.map_err(NoAddress::invalid)?;
    if peers.is_empty() {
        return Err(NoAddress { reason: line.unset_reason(), verdict });
    }

    let mut reach = ConnectionArgs::from_arg_matches(line.matches).unwrap_or_default();
    let mut inserted = Vec::new();
    if reach.tls.is_none() {
        reach.tls = peers::tls_from_env().map_err(NoAddress::invalid)?;
        inserted.extend(reach.tls.iter().map(|it| format!("--tls={}", it.display())));
    }

    // The addresses of several members go last, because a trace ID has to be first.
    if line.source == Source::AnyMember {
        let group = line.matches.try_get_one("group").ok().flatten();
        inserted.push(peers.choose(group, &reach)?);
    } else {
        words.extend(peers.addresses().map(OsString::from));
    }
    words.splice(line.depth..line.depth, inserted.into_iter().map(OsString::from));
    Ok(words)
}

/// Shows the default in the help of each command that has it. `name` is the path of `command`.
pub(crate) fn describe(mut command: Command, name: &str) -> Command {
    for below in command.get_subcommands_mut() {
        let name = format!("{name} {}", below.get_name());
        *below = describe(std::mem::take(below), &name);
    }
    let Some(source) = Source::of(&command) else { return command };
    if ON_ONE_MEMBER.contains(&command.get_name()) {
        return command;
    }

    let mut usage = format!("{name} [OPTIONS] {}", source.usage());
    for argument in command.get_positionals().skip(1) {
        let value = argument.get_id().as_str().to_uppercase();
        let (open, close) = if argument.is_required_set() { ('<', '>') } else { ('[', ']') };
        let _ = write!(usage, " {open}{value}{close}");
    }
    if source != Source::Evidence {
        command = command.override_usage(usage);
    }

    command.mut_args(|argument| {
        if argument.get_id() != source.id() {
            return argument;
        }
        let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
        argument.help(help + "\n[default: the members in HUSTINGS_PEERS, with HUSTINGS_TLS]")
    })
}

/// Lets the commands that ask members take any positional arguments, or none.
fn with_optional_positionals(mut command: Command) -> Command {
    for below in command.get_subcommands_mut() {
        *below = with_optional_positionals(std::mem::take(below));
    }
    if Source::of(&command).is_none() {
        return command;
    }

    command.mut_args(|argument| {
        if !argument.is_positional() {
            return argument;
        }
        let optional = argument.required(false).required_unless_present(Resettable::<Id>::Reset);
        optional.value_parser(PathBufValueParser::new())
    })
}

impl Source {
    /// Returns `None` for a command that asks no member.
    fn of(command: &Command) -> Option<Source> {
        let is_tls = |argument: &Arg| argument.get_id() == "tls" && !argument.is_hide_set();
        let first = command.get_positionals().next()?.get_id();
        let mut all = [Source::AnyMember, Source::Members, Source::Evidence].into_iter();
        all.find(|source| first == source.id()).filter(|_| command.get_arguments().any(is_tls))
    }

    fn id(self) -> &'static str {
        match self {
            Source::AnyMember => "address",
            Source::Members => "addresses",
            Source::Evidence => "files",
        }
    }

    fn usage(self) -> &'static str {
        if self == Source::AnyMember { "[ADDRESS]" } else { "[ADDRESS]..." }
    }
}

impl<'a> Line<'a> {
    fn of(root: &'a Command, matches: &'a ArgMatches) -> Option<Line<'a>> {
        let path = successors(Some((root, matches)), |(command, matches)| {
            let (name, below) = matches.subcommand()?;
            Some((command.find_subcommand(name)?, below))
        });
        let (at, (command, matches)) = path.enumerate().last()?;
        Some(Line { depth: at + 1, command, matches, source: Source::of(command)? })
    }

    /// `is_short` says that the parser misses a required argument.
    fn lacks_address(&self, is_short: bool, peers: Option<&Peers>) -> bool {
        if self.source == Source::Evidence {
            return self.lacks_evidence();
        }
        let given = self.positionals();
        let Some(first) = given.first() else { return true };
        if given.len() >= self.command.get_positionals().count() {
            return false;
        }

        // A job's name can look like an address. It is read as a name only where one is required.
        let is_no_peer = |peers: &Peers| !peers.is_empty() && !peers.has(first);
        !is_address(first) || is_short && peers.is_some_and(is_no_peer)
    }

    fn lacks_evidence(&self) -> bool {
        let Ok(mut input) = Input::from_arg_matches(self.matches) else { return false };
        if ["jaeger", "tempo"].iter().any(|backend| self.matches.contains_id(backend)) {
            return false;
        }

        // A trace ID is recognized only before another argument.
        input.files.push("-".into());
        if matches!(self.command.get_name(), "why" | "explain") {
            input.take_trace_id();
        }
        input.files.len() == 1
    }

    fn positionals(&self) -> Vec<String> {
        let ids = self.command.get_positionals().map(|argument| argument.get_id().as_str());
        let values = ids.filter_map(|id| self.matches.get_raw(id)).flatten();
        values.map(|value| value.to_string_lossy().into_owned()).collect()
    }

    /// Returns the error for a command that acts on one member, and names none.
    fn own_address_reason(&self) -> Option<String> {
        let name = self.command.get_name();
        let subject = if matches!(self.matches.try_get_one("alone"), Ok(Some(&true))) {
            "--alone"
        } else if ON_ONE_MEMBER.contains(&name) && self.positionals().is_empty() {
            name
        } else {
            return None;
        };

        let takes_name = self.command.get_positionals().any(|it| it.get_id() == "member");
        let remedy = match takes_name {
            true => ", or its name if HUSTINGS_PEERS is set",
            false => ". HUSTINGS_PEERS does not say which member you mean",
        };
        Some(format!("`{subject}` concerns one member: pass its HOST:PORT{remedy}"))
    }

    fn unset_reason(&self) -> String {
        let (cause, wanted) = match (self.source, self.positionals().first()) {
            (Source::Evidence, _) => (
                "no input was given".to_owned(),
                "files, --jaeger, --tempo or a member's HOST:PORT",
            ),
            (_, Some(first)) => (
                format!("{first} is no address, as a port is missing"),
                "a member's HOST:PORT first",
            ),
            (_, None) => ("no address was given".to_owned(), "a member's HOST:PORT"),
        };
        format!("{cause}: pass {wanted}, or set HUSTINGS_PEERS")
    }
}
