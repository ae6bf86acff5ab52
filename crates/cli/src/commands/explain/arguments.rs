//! Repeats the arguments that name the evidence, for the commands that a report suggests.

use hustings::internal::logging::address_without_password;

use crate::terminal::passwords::{split_credentials, unless_file};
use crate::terminal::text::quoted;

/// The flags that name a trace backend.
const BACKENDS: [&str; 2] = ["--jaeger", "--tempo"];
/// The flags that select an incident. Each takes a value.
const SELECTORS: [&str; 2] = ["--at", "--term"];

/// Returns the arguments after the subcommand, quoted for a POSIX shell. Leaves out those that
/// select an incident or a format, and replaces credentials with placeholders. `trace` is the trace
/// id that the user gave as an argument, if any; it selects an incident too.
pub(super) fn of_evidence(arguments: impl Iterator<Item = String>, trace: Option<u128>) -> String {
    let mut arguments = arguments.skip_while(|it| !matches!(&**it, "why" | "explain")).skip(1);
    let mut kept = Vec::new();

    while let Some(argument) = arguments.next() {
        let (flag, value) = argument
            .split_once('=')
            .map_or((&*argument, None), |(flag, value)| (flag, Some(value)));
        let is_trace = trace.is_some() && u128::from_str_radix(&argument, 16).ok() == trace;

        if SELECTORS.contains(&flag) || flag == "--header" {
            // Without `=`, the value is the next argument.
            if value.is_none() {
                arguments.next();
            }
            if flag == "--header" {
                kept.push("--header HEADER".to_owned());
            }
        } else if BACKENDS.contains(&flag) {
            let separator = if value.is_some() { '=' } else { ' ' };
            let address = value.map(str::to_owned).or_else(|| arguments.next()).unwrap_or_default();
            kept.push(format!("{flag}{separator}{}", quoted(&with_placeholders(&address))));
        } else if argument != "--json" && !is_trace {
            kept.push(quoted(&unless_file(argument.into()).to_string_lossy()));
        }
    }
    kept.join(" ")
}

/// Replaces the user of a backend's address too, because it may be a token.
fn with_placeholders(address: &str) -> String {
    let address = address_without_password(address);
    let (scheme, rest) = address.split_at(address.find("://").map_or(0, |at| at + 3));
    match split_credentials(rest) {
        (Some(_), host) => format!("{scheme}USER:PASSWORD@{host}"),
        (None, _) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_evidence_is_repeated_as_text_and_without_secrets() {
        for (typed, expected) in [
            ("why|a:7300|--tls|certs|--json", "a:7300 --tls certs"),
            ("explain|--at|08:18|--term=3|why", "why"),
            ("why|000000000000000000000000000000ff|a.journal", "a.journal"),
            ("why|it's $(here)", r"'it'\''s $(here)'"),
            ("why|--jaeger=http://me:p@ss@host", "--jaeger=http://USER:PASSWORD@host"),
            ("why|--jaeger|me:p/ss@host:1", "--jaeger USER:PASSWORD@host:1"),
            ("why|--tempo|https://token@host", "--tempo https://USER:PASSWORD@host"),
            ("why|--tempo|https://host/@me|a@b.journal", "--tempo https://host/@me a@b.journal"),
            ("why|a:7300|me:pw@b:7300", "a:7300 'me:***@b:7300'"),
            ("why|--header|Key: secret|--header=Key: secret", "--header HEADER --header HEADER"),
        ] {
            let arguments = typed.split('|').map(str::to_owned);
            assert_eq!(of_evidence(arguments, Some(0xff)), expected, "{typed}");
        }
    }
}
