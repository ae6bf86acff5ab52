//! How long three real processes are without a leader, votes on disk: this library, and others by
//! turns with it.
//!
//! `cargo bench -p hustings-benches --bench failover -- [TRIALS] [WHAT..] [SYSTEM..] [saturated]`
//!
//! - WHAT happens to the leader: `kill`, `stop` for a silent one, `term` for SIGTERM, `transfer`; by
//!   default each of these. `idle` or `idle=SECONDS`: nothing, and it is told what the processes cost,
//!   and how often they elected for nothing.
//! - SYSTEM: `hustings` (the default), also with [settings](Hustings) as `hustings,fastest=50,tls`;
//!   `etcd` and `hashicorp`, each also with its timeout in milliseconds, as `etcd=150`. Their programs
//!   must be on PATH.
//! - `saturated`: other threads want every core meanwhile.
//!
//! Ratios are to the first system. What telemetry costs, off against on without a provider against
//! exported: `hustings,fastest=50,off hustings,fastest=50 hustings,fastest=50,traced`.
//!
//! Each leader of this library is lost once it has found its pace. Every single trial is appended to
//! the file that `HUSTINGS_JSON` names, as a line.

use std::fs::File;
use std::io::Write;
use std::time::Duration;

use hustings_benches::processes::{
    Cluster, FIGURES, Failure, Loss, Trial, percentile, saturated, spread,
};
use hustings_benches::spans::Collector;
use hustings_benches::systems::{Etcd, Hashicorp, Hustings};

const LOSSES: [(&str, Loss); 4] = [
    ("kill", Loss::Kill),
    ("stop", Loss::Stop),
    ("term", Loss::Terminate),
    ("transfer", Loss::Transfer),
];

/// `cargo test --benches` runs it too, and then only to see that it runs.
const TRIED: &str = "1 idle=1 kill stop term transfer hustings,heartbeat=200,fastest=200,traced \
                     hustings,heartbeat=200,groups=40";

#[derive(Default)]
struct Plan {
    trials: usize,
    losses: Vec<(&'static str, Loss)>,
    systems: Vec<String>,
    is_saturated: bool,
    idle: Option<Duration>,
}

fn main() -> Result<(), Failure> {
    let plan = Plan::parse(hustings_benches::arguments(TRIED))?;
    let collector = Collector::start()?;
    let start = |name: &String| start(name, &collector);
    let mut clusters = plan.systems.iter().map(start).collect::<Result<Vec<_>, _>>()?;
    let mut measure = || {
        if let Some(length) = plan.idle {
            idle(&plan, &mut clusters, length);
        }
        failovers(&plan, &mut clusters, &collector)
    };
    if plan.is_saturated { saturated(measure) } else { measure() }
}

impl Plan {
    fn parse(words: Vec<String>) -> Result<Plan, Failure> {
        let mut plan = Plan { trials: 20, ..Plan::default() };
        for word in words {
            if let Ok(trials @ 1..) = word.parse() {
                plan.trials = trials;
            } else if let Some(loss) = LOSSES.iter().find(|(name, _)| *name == word) {
                plan.losses.push(*loss);
            } else if word == "saturated" {
                plan.is_saturated = true;
            } else if word.split('=').next() == Some("idle") {
                plan.idle = Some(Duration::from_secs(number(&word)?.unwrap_or(20)));
            } else {
                plan.systems.push(word);
            }
        }
        if plan.losses.is_empty() && plan.idle.is_none() {
            plan.losses.extend(LOSSES);
        }
        if plan.systems.is_empty() {
            plan.systems.push("hustings".to_owned());
        }
        Ok(plan)
    }
}

/// That of `word=NUMBER`.
fn number(word: &str) -> Result<Option<u64>, Failure> {
    let number = word.split_once('=').map(|(_, number)| number.parse()).transpose();
    Ok(number.map_err(|_| format!("{word}: a number belongs behind the ="))?)
}

fn start(system: &str, collector: &Collector) -> Result<Cluster, Failure> {
    match system.split([',', '=']).next() {
        Some("hustings") if !system.starts_with("hustings=") => Cluster::start(Hustings {
            program: env!("CARGO_BIN_EXE_member"),
            settings: system.split(',').skip(1).map(str::to_owned).collect(),
            collector: collector.endpoint.clone(),
        }),
        Some("etcd") => Cluster::start(Etcd { timeout: number(system)? }),
        Some("hashicorp") => Cluster::start(Hashicorp { timeout: number(system)? }),
        _ => Err(format!("{system} is no system: hustings[,SETTING..], etcd[=MS], hashicorp[=MS]")
            .into()),
    }
}

fn idle(plan: &Plan, clusters: &mut [Cluster], length: Duration) {
    clusters.iter_mut().for_each(Cluster::settle);
    let before: Vec<_> = clusters.iter_mut().map(|it| (it.usage(), it.elections())).collect();
    std::thread::sleep(length);
    println!(
        "| three idle processes, {length:?} | % of a core | wake-ups a second | kB a process | elections | heartbeat at the end | CPU, ratio |"
    );
    println!("|---|---|---|---|---|---|---|");
    let mut first = None;
    for ((system, cluster), (used, elected)) in plan.systems.iter().zip(clusters).zip(before) {
        let (usage, elections) = (cluster.usage(), cluster.elections() - elected);
        let ((cpu, wake_ups), kb) = (usage.since(&used), usage.resident_kb / 3);
        let heartbeat = cluster.heartbeat().map_or(String::new(), |pace| format!("{pace:.1?}"));
        let ratio = cpu / *first.get_or_insert(cpu);
        println!(
            "| `{system}` | {cpu:.2} | {wake_ups:.0} | {kb} | {elections} | {heartbeat} | {ratio:.3} |"
        );
    }
    println!();
}

fn failovers(plan: &Plan, clusters: &mut [Cluster], collector: &Collector) -> Result<(), Failure> {
    if plan.losses.is_empty() {
        return Ok(());
    }
    let open = |path| File::options().create(true).append(true).open(path);
    let mut lines = std::env::var_os("HUSTINGS_JSON").map(open).transpose()?;
    let figures = FIGURES.map(|(name, _)| name).join(" | ");
    println!(
        "| ms, p50 / p99 of {} | | {figures} | heartbeat | syncs | disk | elected, ratio |",
        plan.trials
    );
    println!("|{}", "---|".repeat(FIGURES.len() + 6));
    let mut traced = Vec::new();
    for (how, loss) in &plan.losses {
        let mut measured = vec![Vec::new(); clusters.len()];
        for _ in 0..plan.trials {
            // By turns, so that whatever else the machine does meets all of them.
            for (at, cluster) in clusters.iter_mut().enumerate().filter(|(_, it)| it.knows(*loss)) {
                let trial = cluster.lose_leader(*loss)?;
                if let Some(lines) = &mut lines {
                    writeln!(lines, "{}", json(&plan.systems[at], how, plan.is_saturated, &trial))?;
                }
                measured[at].push(trial);
            }
        }
        let mut first = None;
        for (system, trials) in plan.systems.iter().zip(measured).filter(|(_, it)| !it.is_empty()) {
            let elected = percentile(trials.iter().filter_map(Trial::elected), 50).ok_or("none")?;
            let ratio = elected.div_duration_f64(*first.get_or_insert(elected));
            println!("| {how} | `{system}` | {} | {ratio:.2} |", row(&trials));
            if system.contains("traced") {
                traced.push((how, trials));
            }
        }
    }
    traced.iter().try_for_each(|(how, trials)| collector.print_phases(how, trials))
}

fn row(trials: &[Trial]) -> String {
    let times = (0..FIGURES.len()).map(|at| spread(trials.iter().filter_map(|it| it.times[at])));
    let heartbeat = spread(trials.iter().filter_map(|trial| trial.heartbeat));
    let syncs = percentile(trials.iter().map(|trial| trial.syncs), 50).filter(|syncs| *syncs > 0);
    let syncs = syncs.map_or(String::new(), |syncs| syncs.to_string());
    let disk = spread(trials.iter().filter_map(|trial| trial.disk));
    times.chain([heartbeat, syncs, disk]).collect::<Vec<_>>().join(" | ")
}

fn json(system: &str, how: &str, is_saturated: bool, trial: &Trial) -> serde_json::Value {
    let mut line = serde_json::json!({ "system": system, "loss": how, "saturated": is_saturated });
    let times = FIGURES.iter().map(|(name, _)| *name).zip(trial.times);
    for (name, time) in times.chain([("heartbeat", trial.heartbeat), ("disk", trial.disk)]) {
        line[format!("{name}_ms")] = time.map(|time| time.as_micros() as f64 / 1e3).into();
    }
    line["syncs"] = trial.syncs.into();
    line
}
