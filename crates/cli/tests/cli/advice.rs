//! Advice to a user of the tool names settings and commands, and no Rust methods.

use super::commands::run;
use super::help;
use crate::support::samples;

pub(super) fn assert_no_rust(text: &str) {
    const SIGNS: [&str; 7] =
        ["::", "()", "(..)", "Rust", "`lead.", "while_leader", "join_existing"];

    for line in text.replace("::1", "the IPv6 loopback").lines() {
        assert!(!SIGNS.iter().any(|sign| line.contains(sign)), "{line}");
    }
}

#[test]
fn no_help_names_a_rust_method() {
    for (_, help) in help::all(&[]) {
        assert_no_rust(&help);
    }
}

/// `status` and the log of `run` print these remedies.
#[test]
fn no_remedy_of_a_condition_names_a_rust_method() {
    for kind in hustings::observer::ConditionKind::ALL {
        assert_no_rust(&kind.advice());
    }
}

#[test]
fn why_names_no_rust_method_for_finished_or_dropped_work() {
    for sample in ["child_exits_0.spans", "exits_0_then_resigns.journal", "contested_start.journal"]
    {
        let path = samples::path(&format!("incidents/{sample}.gz")).display().to_string();
        let (status, out, err) = run(&["why", &path]);
        assert_eq!(status, 0, "{err}");
        assert_no_rust(&out);
    }
}
