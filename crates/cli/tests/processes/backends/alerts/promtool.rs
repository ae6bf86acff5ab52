//! Runs the shipped rules under promtool, on series that a test supplies.

use std::process::Command;

use serde_json::{Value, json};

use crate::support::backends::program::config;
use crate::support::process::find;

/// A run of the rules. All times are in seconds.
pub(super) struct RuleTest {
    step: u32,
    end: u32,
    series: Vec<Value>,
    checks: Vec<Value>,
}

impl RuleTest {
    pub(super) fn new(step: u32, end: u32) -> RuleTest {
        RuleTest { step, end, series: Vec::new(), checks: Vec::new() }
    }

    /// Adds a series, which has no sample at the times for which `value_at` returns `None`.
    pub(super) fn add(&mut self, series: &str, value_at: impl Fn(u32) -> Option<f64>) {
        let times = (0..=self.end).step_by(self.step as usize);
        let values: Vec<_> =
            times.map(|at| value_at(at).map_or("_".to_owned(), |it| it.to_string())).collect();
        self.series.push(json!({ "series": series, "values": values.join(" ") }));
    }

    /// Expects that exactly these alerts match `labels` and have fired after the time `since`.
    pub(super) fn expect_fired(&mut self, labels: &str, since: u32, names: &[&str]) {
        let fired = format!(r#"ALERTS{{alertstate="firing", {labels}}}[{}s]"#, self.end - since);
        let samples = names.chunk_by(|one, next| one == next).map(
            |same| json!({ "labels": format!("{{alertname={:?}}}", same[0]), "value": same.len() }),
        );
        self.checks.push(json!({
            "expr": format!("count by (alertname) (count_over_time({fired}))"),
            "eval_time": format!("{}s", self.end),
            "exp_samples": samples.collect::<Vec<_>>(),
        }));
    }

    /// Returns promtool's output if an expectation fails.
    pub(super) fn run(self) -> Result<(), String> {
        let step = format!("{}s", self.step);
        let test = json!({
            "rule_files": [config("rules.yaml")],
            "evaluation_interval": step,
            "tests": [{ "interval": step, "input_series": self.series, "promql_expr_test": self.checks }],
        });
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, test.to_string()).expect("it is writable");

        let mut promtool = Command::new(find("promtool"));
        let output = promtool.args(["test", "rules"]).arg(file.path()).output().expect("it runs");
        if output.status.success() {
            return Ok(());
        }
        Err(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }
}
