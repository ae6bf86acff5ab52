//! A command that a remedy suggests. It is safe to paste into a shell, whatever the evidence holds:
//! a value that no member would accept becomes a placeholder.

/// How commands reach what a report is about. Each text is ready for a shell.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Target {
    /// The address of a member, if one was asked.
    pub address: Option<String>,
    /// The group, if a command must name it.
    pub group: Option<String>,
    /// ` --tls DIR`, or nothing.
    pub tls: String,
    /// The arguments with which `hustings why` reads the same evidence.
    pub evidence: Option<String>,
}

/// A command of `hustings`, without its [`Target`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Command {
    verb: &'static str,
    scope: Scope,
    operands: Vec<String>,
    flags: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Scope {
    Group,
    Cluster,
    Evidence,
}

impl Command {
    /// Returns a command that takes an address and `--group`, such as `job list`.
    #[must_use]
    pub fn on_group(verb: &'static str) -> Command {
        Command { verb, scope: Scope::Group, operands: Vec::new(), flags: Vec::new() }
    }

    /// Returns a command that takes an address and no group, such as `status`.
    #[must_use]
    pub fn on_cluster(verb: &'static str) -> Command {
        Command { scope: Scope::Cluster, ..Command::on_group(verb) }
    }

    /// Returns a command that reads the report's evidence again.
    pub(crate) fn on_evidence(verb: &'static str) -> Command {
        Command { scope: Scope::Evidence, ..Command::on_group(verb) }
    }

    pub(crate) fn operand(mut self, value: Option<&str>, placeholder: &'static str) -> Command {
        self.operands.push(plain_or(value, placeholder).to_owned());
        self
    }

    /// Adds a flag without a value.
    #[must_use]
    pub fn flag(mut self, flag: &'static str) -> Command {
        self.flags.push(flag.to_owned());
        self
    }

    pub(crate) fn option(
        mut self,
        flag: &'static str,
        value: Option<&str>,
        placeholder: &'static str,
    ) -> Command {
        let value = plain_or(value, placeholder);
        let separator = if value.starts_with('-') { '=' } else { ' ' };
        self.flags.push(format!("{flag}{separator}{value}"));
        self
    }

    pub(super) fn needs_address(&self) -> bool {
        self.scope != Scope::Evidence
    }

    /// Returns the line to paste.
    #[must_use]
    pub fn text(&self, target: &Target) -> String {
        let reach = match (self.scope, &target.address, &target.group) {
            (Scope::Evidence, ..) => target.evidence.as_deref().unwrap_or("FILES").to_owned(),
            (_, None, _) => "ADDRESS".to_owned(),
            (Scope::Group, Some(at), Some(group)) => format!("{at} --group {group}{}", target.tls),
            (_, Some(at), _) => format!("{at}{}", target.tls),
        };

        // A name that looks like a flag must follow `--`, and so come last. The evidence may have one.
        let (operands, flags) = (self.operands.join(" "), self.flags.join(" "));
        let rest = match self.operands.iter().any(|it| it.starts_with('-')) {
            _ if self.scope == Scope::Evidence => [&*flags, &*reach, "", ""],
            true => [&*reach, &*flags, "--", &*operands],
            false => [&*reach, &*operands, &*flags, ""],
        };
        let words = ["hustings", self.verb].into_iter().chain(rest);
        Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
    }
}

/// Returns `value` if it has only characters that no shell interprets.
pub(super) fn plain_or<'v>(value: Option<&'v str>, placeholder: &'static str) -> &'v str {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
    value.filter(|it| !it.is_empty() && it.chars().all(is_plain)).unwrap_or(placeholder)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target() -> Target {
        let (address, group) = (Some("a:1".to_owned()), Some("mail".to_owned()));
        Target { address, group, tls: " --tls ops".to_owned(), evidence: None }
    }

    #[test]
    fn a_name_is_pasted_only_if_a_shell_and_the_command_take_it_as_one() {
        for (name, expected) in [
            ("eu/report:1", "eu/report:1 --due 10:00"),
            ("ADDRESS", "ADDRESS --due 10:00"),
            ("-nightly", "--due 10:00 -- -nightly"),
            ("--force", "--due 10:00 -- --force"),
            ("x$(id);y", "NAME --due 10:00"),
            ("a b", "NAME --due 10:00"),
            ("a\nreboot", "NAME --due 10:00"),
            ("`id`", "NAME --due 10:00"),
            ("", "NAME --due 10:00"),
        ] {
            let retry = Command::on_group("job retry").operand(Some(name), "NAME");
            assert_eq!(
                retry.option("--due", Some("10:00"), "TIME").text(&target()),
                format!("hustings job retry a:1 --group mail --tls ops {expected}")
            );
        }
    }

    #[test]
    fn the_value_of_a_flag_is_no_flag_and_no_code() {
        let text = |value| {
            let transfer = Command::on_group("transfer").option("--to-member", Some(value), "NAME");
            transfer.text(&Target::default())
        };
        assert_eq!(text("-b"), "hustings transfer ADDRESS --to-member=-b");
        assert_eq!(text("b --alone"), "hustings transfer ADDRESS --to-member NAME");
    }

    #[test]
    fn only_a_command_that_takes_a_group_gets_one() {
        assert_eq!(Command::on_cluster("status").text(&target()), "hustings status a:1 --tls ops");
        assert_eq!(Command::on_evidence("explain").text(&target()), "hustings explain FILES");
    }
}
