//! How long three real processes are without a leader, votes on disk: this library, and others by
//! turns with it.
//!
//! `cargo bench -p hustings-benches --bench failover -- [TRIALS] [WHAT..] [SYSTEM..] [saturated]`
//!
//! - WHAT happens to the leader: `kill`, `stop` for a silent one, `term` for SIGTERM, `transfer`; by
//!   default each of these. `idle` or `idle=SECONDS`: nothing, and it is told what the processes cost,
//!   and how often they elected for nothing.
//! - Or members are paused, in all systems at the same time. `borne` or `borne=TRIES`: the longest
//!   pause of the leader that costs nothing in 5 tries. `pauses` or `pauses=N`: 100 pauses of the leader,
//!   a follower and all, of up to 2 s or `up-to=MS`. `throttle` or `throttle=SECONDS`: for a minute the
//!   leader runs 25 ms in each 100.
//! - SYSTEM: `hustings` (the default), also with [settings](Hustings) as `hustings,fastest=50,tls`;
//!   `etcd` and `hashicorp`, each also with its timeout in milliseconds, as `etcd=150`. Their programs
//!   must be on PATH. A slow system can have fewer trials, spread over the run: `hashicorp:20`.
//! - `saturated`: other threads want every core meanwhile.
//!
//! Ratios in the tables are to the first system. Below them, each set-up of this library is compared
//! with `etcd` (kills, idle CPU) and with `hustings` (SIGTERM), if those are in the run.
//!
//! What telemetry costs, off against on without a provider against
//! exported: `hustings,fastest=50,off hustings,fastest=50 hustings,fastest=50,traced`.
//!
//! Each leader of this library is lost once it has found its pace. Every single trial is appended to
//! the file that `HUSTINGS_JSON` names, as a line.

mod pauses;

use std::fs::File;
use std::io::Write;
use std::num::NonZeroU64;
use std::time::Duration;

use hustings_benches::processes::{
    Cluster, FIGURES, Failure, Loss, Said, Trial, percentile, saturated, spread,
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
const TRIED: &str = "1 idle=1 borne=1 pauses=3 up-to=100 throttle=1 kill stop term transfer \
                     hustings,heartbeat=200,fastest=200,traced hustings,heartbeat=200,groups=40 \
                     hustings,tolerate=300,elected";

#[derive(Default)]
struct Plan {
    trials: usize,
    losses: Vec<(&'static str, Loss)>,
    systems: Vec<String>,
    /// For each system, unless it has all trials.
    fewer_trials: Vec<Option<usize>>,
    is_saturated: bool,
    idle: Option<Duration>,
    borne: Option<usize>,
    pauses: Option<u32>,
    up_to: Option<Duration>,
    throttle: Option<Duration>,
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
        if let Some(tries) = plan.borne {
            pauses::borne(&plan.systems, &mut clusters, tries)?;
        }
        if let Some(count) = plan.pauses {
            let longest = plan.up_to.unwrap_or(Duration::from_secs(2));
            pauses::many(&plan.systems, &mut clusters, count, longest)?;
        }
        if let Some(length) = plan.throttle {
            pauses::throttle(&plan.systems, &mut clusters, length)?;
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
            } else {
                plan.parse_word(&word)?;
            }
        }
        if plan.up_to.is_some() && plan.pauses.is_none() {
            return Err("up-to=MS is the length of pauses: add `pauses` or `pauses=N`".into());
        }
        let is_paused = plan.borne.is_some() || plan.pauses.is_some() || plan.throttle.is_some();
        if plan.losses.is_empty() && plan.idle.is_none() && !is_paused {
            plan.losses.extend(LOSSES);
        }
        if plan.systems.is_empty() {
            plan.parse_word("hustings")?;
        }
        Ok(plan)
    }

    fn parse_word(&mut self, word: &str) -> Result<(), Failure> {
        let or = |default| Ok::<_, Failure>(number(word)?.unwrap_or(default));
        match word.split('=').next() {
            Some("idle") => self.idle = Some(Duration::from_secs(or(20)?)),
            Some("borne") => self.borne = Some(or(5)?.try_into()?),
            Some("pauses") => self.pauses = Some(or(100)?.try_into()?),
            Some("up-to") => self.up_to = Some(Duration::from_millis(or(2000)?)),
            Some("throttle") => self.throttle = Some(Duration::from_secs(or(60)?)),
            _ => {
                let fewer = word.rsplit_once(':').and_then(|(it, of)| Some((it, of.parse().ok()?)));
                self.systems.push(fewer.map_or(word, |(system, _)| system).to_owned());
                self.fewer_trials.push(fewer.map(|(_, trials)| trials));
            }
        }
        Ok(())
    }

    /// Whether the system `at` this place has a trial in that round.
    fn has_trial(&self, at: usize, round: usize) -> bool {
        let trials = self.fewer_trials[at].unwrap_or(self.trials);
        round * trials % self.trials < trials
    }

    /// The place of the system with that name, and those of this library's other set-ups.
    fn against(&self, name: &str) -> Option<(usize, impl Iterator<Item = (usize, &String)>)> {
        let other = self.systems.iter().position(|system| system == name)?;
        let systems = self.systems.iter().enumerate();
        Some((other, systems.filter(move |(at, it)| *at != other && it.starts_with("hustings"))))
    }
}

/// That of `word=NUMBER`.
fn number(word: &str) -> Result<Option<u64>, Failure> {
    let number = word.split_once('=').map(|(_, number)| number.parse()).transpose();
    let number = number.map_err(|_| format!("{word}: a number above zero belongs behind the ="))?;
    Ok(number.map(NonZeroU64::get))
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
    let before: Vec<_> = clusters.iter_mut().map(|it| (it.usage(), it.cost().elections)).collect();
    std::thread::sleep(length);
    println!(
        "| three idle processes, {length:?} | % of a core | wake-ups a second | kB a process | elections | heartbeat at the end | CPU, ratio |"
    );
    println!("|---|---|---|---|---|---|---|");
    let mut cpus = Vec::new();
    for ((system, cluster), (used, elected)) in plan.systems.iter().zip(clusters).zip(before) {
        let (usage, elections) = (cluster.usage(), cluster.cost().elections - elected);
        let ((cpu, wake_ups), kb) = (usage.since(&used), usage.resident_kb / 3);
        let heartbeat = cluster.heartbeat().map_or(String::new(), |pace| format!("{pace:.1?}"));
        cpus.push(cpu);
        let ratio = cpu / cpus[0];
        println!(
            "| `{system}` | {cpu:.2} | {wake_ups:.0} | {kb} | {elections} | {heartbeat} | {ratio:.3} |"
        );
    }
    println!();
    if let Some((etcd, ours)) = plan.against("etcd") {
        for (at, system) in ours {
            println!("Idle CPU of `{system}`: {:.3} of etcd's.", cpus[at] / cpus[etcd]);
        }
        println!();
    }
}

fn failovers(plan: &Plan, clusters: &mut [Cluster], collector: &Collector) -> Result<(), Failure> {
    if plan.losses.is_empty() {
        return Ok(());
    }
    let open = |path| File::options().create(true).append(true).open(path);
    let mut lines = std::env::var_os("HUSTINGS_JSON").map(open).transpose()?;
    let figures = FIGURES.map(|(name, _)| name).join(" | ");
    println!(
        "| ms, p50 / p99 of {} | | {figures} | trials | over one term | heartbeat | syncs | disk | elected, ratio |",
        plan.trials
    );
    println!("|{}", "---|".repeat(FIGURES.len() + 8));
    let (mut traced, mut ratios) = (Vec::new(), Vec::new());
    for (how, loss) in &plan.losses {
        let mut measured = vec![Vec::new(); clusters.len()];
        for round in 0..plan.trials {
            // By turns, so that whatever else the machine does meets all of them.
            for (at, cluster) in clusters.iter_mut().enumerate() {
                if !cluster.knows(*loss) || !plan.has_trial(at, round) {
                    continue;
                }
                let trial = cluster.lose_leader(*loss)?;
                if let Some(lines) = &mut lines {
                    writeln!(lines, "{}", json(&plan.systems[at], how, plan.is_saturated, &trial))?;
                }
                measured[at].push(trial);
            }
        }
        ratios.extend(compare(plan, *loss, &measured));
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
    println!("\n{}", ratios.join("\n"));
    traced.iter().try_for_each(|(how, trials)| collector.print_phases(how, trials))
}

/// Work after a kill against etcd's election, and work after SIGTERM against the default timing.
fn compare(plan: &Plan, loss: Loss, measured: &[Vec<Trial>]) -> Vec<String> {
    let time = |at: usize, said, percent| {
        percentile(measured[at].iter().filter_map(|trial| trial.until(said)), percent)
    };
    let sentence = |other, (at, system): (usize, &String)| {
        let work = |percent| time(at, Said::Wrote, percent);
        if loss == Loss::Kill {
            let sooner = |at| Some(time(other, Said::Leads, at)?.div_duration_f64(work(at)?));
            let (p50, p99) = (sooner(50)?, sooner(99)?);
            return Some(format!(
                "kill -9 to work of `{system}`: {p50:.1} times sooner than etcd elects at p50, {p99:.1} times at p99."
            ));
        }
        let ratio = work(50)?.div_duration_f64(time(other, Said::Wrote, 50)?);
        Some(format!("SIGTERM to work of `{system}`: {ratio:.2} times that of `hustings` at p50."))
    };
    let against = match loss {
        Loss::Kill => plan.against("etcd"),
        Loss::Terminate => plan.against("hustings"),
        Loss::Stop | Loss::Transfer => None,
    };
    let Some((other, ours)) = against else { return Vec::new() };
    ours.filter_map(|system| sentence(other, system)).collect()
}

fn row(trials: &[Trial]) -> String {
    let times = (0..FIGURES.len()).map(|at| spread(trials.iter().filter_map(|it| it.times[at])));
    let heartbeat = spread(trials.iter().filter_map(|trial| trial.heartbeat));
    let syncs = percentile(trials.iter().map(|trial| trial.syncs), 50).filter(|syncs| *syncs > 0);
    let syncs = syncs.map_or(String::new(), |syncs| syncs.to_string());
    let disk = spread(trials.iter().filter_map(|trial| trial.disk));
    let terms = || trials.iter().filter_map(|trial| trial.terms);
    let repeated = terms().next().map(|_| terms().filter(|terms| *terms > 1).count().to_string());
    let counts = [trials.len().to_string(), repeated.unwrap_or_default()];
    times.chain(counts).chain([heartbeat, syncs, disk]).collect::<Vec<_>>().join(" | ")
}

fn json(system: &str, how: &str, is_saturated: bool, trial: &Trial) -> serde_json::Value {
    let mut line = serde_json::json!({ "system": system, "loss": how, "saturated": is_saturated });
    let times = FIGURES.iter().map(|(name, _)| *name).zip(trial.times);
    for (name, time) in times.chain([("heartbeat", trial.heartbeat), ("disk", trial.disk)]) {
        line[format!("{name}_ms")] = time.map(|time| time.as_micros() as f64 / 1e3).into();
    }
    line["began_ns"] = trial.began.at.0.into();
    line["terms"] = trial.terms.into();
    line["syncs"] = trial.syncs.into();
    line
}
