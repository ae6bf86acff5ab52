//! Repeats the arguments that name the evidence, for the commands that a report suggests.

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
        } else if argument != "--json" && !is_trace {
            kept.push(quoted(&without_credentials(&argument)));
        }
    }
    kept.join(" ")
}

fn without_credentials(argument: &str) -> String {
    let parts = argument
        .split_once("://")
        .and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?.1)));
    parts.map_or(argument.to_owned(), |(scheme, host)| format!("{scheme}://USER:PASSWORD@{host}"))
}

fn quoted(argument: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=@,+".contains(c);
    if !argument.is_empty() && argument.chars().all(is_plain) {
        return argument.to_owned();
    }
    format!("'{}'", argument.replace('\'', r"'\''"))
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
            ("why|--header|Key: secret|--header=Key: secret", "--header HEADER --header HEADER"),
        ] {
            let arguments = typed.split('|').map(str::to_owned);
            assert_eq!(of_evidence(arguments, Some(0xff)), expected, "{typed}");
        }
    }
}
