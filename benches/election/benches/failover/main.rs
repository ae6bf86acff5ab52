//! Measures the failover time of three real processes that store their votes on disk. Trials of
//! hustings alternate with those of other systems, and the results are printed as Markdown tables.
//!
//! ```text
//! cargo bench -p hustings-benches --bench failover -- [TRIALS] [SCENARIO..] [SYSTEM..] [saturated]
//! ```
//!
//! | scenario | measures |
//! |---|---|
//! | `kill`, `stop`, `term`, `transfer` | failover after SIGKILL, SIGSTOP, SIGTERM or a handover; all four by default |
//! | `idle[=SECONDS]` | CPU, memory and needless elections without a fault (20 s) |
//! | `borne[=TRIES]` | the longest pause of the leader that causes no disruption (5 tries) |
//! | `pauses[=N] [up-to=MS]` | disruption by pauses of the leader, a follower or all (100, of up to 2 s) |
//! | `throttle[=SECONDS]` | disruption while the leader runs for 25 ms in every 100 ms (60 s) |
//! | `distance=MS ..` | failover at each of these round trips, after `kill` and `stop` by default |
//!
//! SYSTEM is `hustings` (the default), optionally with [settings](Hustings), as in
//! `hustings,fastest=50,tls`. Or it is `etcd` or `hashicorp`, optionally with a timeout in
//! milliseconds, as in `etcd=150`; their programs must be on PATH. A slow system can have fewer
//! trials, spread over the run: `hashicorp:20`. `saturated` keeps every core busy meanwhile.
//!
//! Ratios in the tables are to the first system. Below them, each hustings configuration is
//! compared with `etcd` (kills, idle CPU) and with `hustings` (SIGTERM), if those are in the run.
//!
//! To measure the cost of telemetry (off, on without a provider, and exported), pass
//! `hustings,fastest=50,off hustings,fastest=50 hustings,fastest=50,traced`.
//!
//! With `distance`, members reach each other through relays that delay all bytes, and every system
//! has a cluster at each distance. All run side by side. To compare at the default tolerance, pass
//! `hustings,tolerate=2000 etcd=2200`. That is the least timeout with which etcd always bears a
//! pause of 2 s: the age of its last heartbeat and the phase of its timer take up to 100 ms each.
//!
//! The word `then` begins another measurement, with arguments of its own.
//!
//! A trial starts once the leader has adapted its heartbeat interval. If `HUSTINGS_JSON` names a
//! file, each trial is appended to it as a line of JSON.

mod distance;
mod pauses;

use std::fs::File;
use std::io::Write;
use std::num::NonZeroU64;
use std::time::Duration;

use hustings_benches::processes::{
    Cluster, Failure, Fault, MILESTONES, Report, Trial, format_percentiles, percentile, saturated,
};
use hustings_benches::spans::Collector;
use hustings_benches::systems::{Etcd, Hashicorp, Hustings};

const FAULTS: [(&str, Fault); 4] = [
    ("kill", Fault::Kill),
    ("stop", Fault::Stop),
    ("term", Fault::Terminate),
    ("transfer", Fault::Transfer),
];

/// A short run of every scenario, for `cargo test --benches`.
const SMOKE_TEST_ARGUMENTS: &str = "1 idle=1 borne=1 pauses=3 up-to=100 throttle=1 kill stop term transfer \
                     hustings,heartbeat=200,fastest=200,traced hustings,heartbeat=200,groups=40 \
                     hustings,tolerate=300,elected,traced=own \
                     then 1 distance=20 kill hustings,tolerate=300";

#[derive(Default)]
struct Options {
    trials: usize,
    faults: Vec<(&'static str, Fault)>,
    systems: Vec<String>,
    /// For each system, the N of `SYSTEM:N`, if it was given.
    fewer_trials: Vec<Option<usize>>,
    is_saturated: bool,
    idle: Option<Duration>,
    tolerance_tries: Option<usize>,
    pauses: Option<u32>,
    pause_max: Option<Duration>,
    throttle: Option<Duration>,
    round_trips: Vec<Duration>,
}

fn main() -> Result<(), Failure> {
    let collector = Collector::start()?;
    let arguments = hustings_benches::arguments(SMOKE_TEST_ARGUMENTS);
    for words in arguments.split(|word| word == "then") {
        let options = Options::parse(words.to_vec())?;
        if options.round_trips.is_empty() {
            measure_on_loopback(&options, &collector)?;
        } else if options.is_saturated {
            saturated(|| distance::print_failovers(&options, &collector))?;
        } else {
            distance::print_failovers(&options, &collector)?;
        }
    }
    Ok(())
}

fn measure_on_loopback(options: &Options, collector: &Collector) -> Result<(), Failure> {
    let start = |name: &String| start(name, collector, None);
    let mut clusters = options.systems.iter().map(start).collect::<Result<Vec<_>, _>>()?;

    let mut measure = || {
        if let Some(length) = options.idle {
            idle(options, &mut clusters, length);
        }
        if let Some(tries) = options.tolerance_tries {
            pauses::print_tolerance(&options.systems, &mut clusters, tries)?;
        }
        if let Some(count) = options.pauses {
            let longest = options.pause_max.unwrap_or(Duration::from_secs(2));
            pauses::print_pause_costs(&options.systems, &mut clusters, count, longest)?;
        }
        if let Some(length) = options.throttle {
            pauses::print_throttle_costs(&options.systems, &mut clusters, length)?;
        }
        failovers(options, &mut clusters, collector)
    };
    if options.is_saturated { saturated(measure) } else { measure() }
}

impl Options {
    fn parse(words: Vec<String>) -> Result<Options, Failure> {
        let mut options = Options { trials: 20, ..Options::default() };
        for word in words {
            if let Ok(trials @ 1..) = word.parse() {
                options.trials = trials;
            } else if let Some(fault) = FAULTS.iter().find(|(name, _)| *name == word) {
                options.faults.push(*fault);
            } else if word == "saturated" {
                options.is_saturated = true;
            } else {
                options.parse_word(&word)?;
            }
        }

        if options.pause_max.is_some() && options.pauses.is_none() {
            return Err("up-to=MS is the length of pauses: add `pauses` or `pauses=N`".into());
        }

        let is_paused = options.tolerance_tries.is_some()
            || options.pauses.is_some()
            || options.throttle.is_some();
        let is_distant = !options.round_trips.is_empty();
        if is_distant && (is_paused || options.idle.is_some()) {
            return Err("distance=MS measures only failovers: run the other scenarios apart".into());
        }
        if options.faults.is_empty() && options.idle.is_none() && !is_paused {
            options.faults.extend(if is_distant { &FAULTS[..2] } else { &FAULTS });
        }
        if options.systems.is_empty() {
            options.parse_word("hustings")?;
        }
        Ok(options)
    }

    fn parse_word(&mut self, word: &str) -> Result<(), Failure> {
        let number_or = |default| Ok::<_, Failure>(number(word)?.unwrap_or(default));
        match word.split('=').next() {
            Some("idle") => self.idle = Some(Duration::from_secs(number_or(20)?)),
            Some("borne") => self.tolerance_tries = Some(number_or(5)?.try_into()?),
            Some("pauses") => self.pauses = Some(number_or(100)?.try_into()?),
            Some("up-to") => self.pause_max = Some(Duration::from_millis(number_or(2000)?)),
            Some("throttle") => self.throttle = Some(Duration::from_secs(number_or(60)?)),
            Some("distance") => {
                let round_trip = number(word)?.ok_or("distance=MS needs the round trip")?;
                self.round_trips.push(Duration::from_millis(round_trip));
            }
            _ => {
                let fewer = word.rsplit_once(':').and_then(|(it, of)| Some((it, of.parse().ok()?)));
                self.systems.push(fewer.map_or(word, |(system, _)| system).to_owned());
                self.fewer_trials.push(fewer.map(|(_, trials)| trials));
            }
        }
        Ok(())
    }

    /// Whether the system at `index` has a trial in `round`. Fewer trials are spread evenly.
    fn has_trial(&self, index: usize, round: usize) -> bool {
        let trials = self.fewer_trials[index].unwrap_or(self.trials);
        round * trials % self.trials < trials
    }

    /// Returns the index of the system `name`, and the hustings configurations to compare with it.
    fn baseline(&self, name: &str) -> Option<(usize, impl Iterator<Item = (usize, &String)>)> {
        let baseline = self.systems.iter().position(|system| system == name)?;
        let systems = self.systems.iter().enumerate();
        Some((
            baseline,
            systems.filter(move |(index, it)| *index != baseline && it.starts_with("hustings")),
        ))
    }
}

/// Parses the number in `word=NUMBER`, if there is one.
fn number(word: &str) -> Result<Option<u64>, Failure> {
    let number = word.split_once('=').map(|(_, number)| number.parse()).transpose();
    let number = number.map_err(|_| format!("{word}: a number above zero belongs behind the ="))?;
    Ok(number.map(NonZeroU64::get))
}

fn start(
    system: &str,
    collector: &Collector,
    round_trip: Option<Duration>,
) -> Result<Cluster, Failure> {
    match system.split([',', '=']).next() {
        Some("hustings") if !system.starts_with("hustings=") => {
            let hustings = Hustings {
                program: env!("CARGO_BIN_EXE_member"),
                settings: system.split(',').skip(1).map(str::to_owned).collect(),
                collector: collector.endpoint.clone(),
            };
            Cluster::start(hustings, round_trip)
        }
        Some("etcd") => Cluster::start(Etcd { timeout: number(system)? }, round_trip),
        Some("hashicorp") => Cluster::start(Hashicorp { timeout: number(system)? }, round_trip),
        _ => Err(format!("{system} is no system: hustings[,SETTING..], etcd[=MS], hashicorp[=MS]")
            .into()),
    }
}

fn idle(options: &Options, clusters: &mut [Cluster], length: Duration) {
    clusters.iter_mut().for_each(Cluster::settle);
    let before: Vec<_> = clusters.iter_mut().map(|it| (it.usage(), it.cost().elections)).collect();
    std::thread::sleep(length);

    println!(
        "| three idle processes, {length:?} | % of a core | wake-ups a second | kB a process | elections | heartbeat at the end | CPU, ratio |"
    );
    println!("|---|---|---|---|---|---|---|");
    let mut cpus = Vec::new();
    for ((system, cluster), (used, elected)) in options.systems.iter().zip(clusters).zip(before) {
        let usage = cluster.usage();
        let elections = cluster.cost().elections - elected;
        let (cpu, wake_ups) = usage.since(&used);
        let kb = usage.resident_kb / 3;
        let heartbeat = cluster.heartbeat().map_or(String::new(), |pace| format!("{pace:.1?}"));
        cpus.push(cpu);
        let ratio = cpu / cpus[0];
        println!(
            "| `{system}` | {cpu:.2} | {wake_ups:.0} | {kb} | {elections} | {heartbeat} | {ratio:.3} |"
        );
    }
    println!();

    if let Some((etcd, ours)) = options.baseline("etcd") {
        for (index, system) in ours {
            println!("Idle CPU of `{system}`: {:.3} of etcd's.", cpus[index] / cpus[etcd]);
        }
        println!();
    }
}

fn failovers(
    options: &Options,
    clusters: &mut [Cluster],
    collector: &Collector,
) -> Result<(), Failure> {
    if options.faults.is_empty() {
        return Ok(());
    }

    let mut lines = json_file()?;
    let columns = MILESTONES.map(|(name, _)| name).join(" | ");
    println!(
        "| ms, p50 / p99 of {} | | {columns} | trials | over one term | heartbeat | syncs | disk | elected, ratio |",
        options.trials
    );
    println!("|{}", "---|".repeat(MILESTONES.len() + 8));

    let mut traced = Vec::new();
    let mut ratios = Vec::new();
    for (fault_name, fault) in &options.faults {
        let mut measured = vec![Vec::new(); clusters.len()];
        for round in 0..options.trials {
            // Alternate between the systems, so that background load affects them equally.
            for (index, cluster) in clusters.iter_mut().enumerate() {
                if !cluster.supports(*fault) || !options.has_trial(index, round) {
                    continue;
                }
                let trial = cluster.run_trial(*fault)?;
                if let Some(lines) = &mut lines {
                    let line =
                        json(&options.systems[index], fault_name, options.is_saturated, &trial);
                    writeln!(lines, "{line}")?;
                }
                measured[index].push(trial);
            }
        }

        ratios.extend(compare(options, *fault, &measured));
        let mut first = None;
        for (system, trials) in
            options.systems.iter().zip(measured).filter(|(_, it)| !it.is_empty())
        {
            let elected = percentile(trials.iter().filter_map(Trial::elected), 50).ok_or("none")?;
            let ratio = elected.div_duration_f64(*first.get_or_insert(elected));
            println!("| {fault_name} | `{system}` | {} | {ratio:.2} |", row(&trials));
            if system.contains("traced") {
                traced.push((fault_name, trials));
            }
        }
    }

    println!("\n{}", ratios.join("\n"));
    traced.iter().try_for_each(|(fault_name, trials)| collector.print_phases(fault_name, trials))
}

/// Returns sentences that compare the time until work resumes with a baseline: after a kill with
/// etcd's election, and after SIGTERM with hustings' default timing.
fn compare(options: &Options, fault: Fault, measured: &[Vec<Trial>]) -> Vec<String> {
    let time = |index: usize, report, percent| {
        percentile(measured[index].iter().filter_map(|trial| trial.until(report)), percent)
    };
    let sentence = |baseline, (index, system): (usize, &String)| {
        let work = |percent| time(index, Report::Wrote, percent);
        if fault == Fault::Kill {
            let sooner = |percent| {
                Some(time(baseline, Report::Leads, percent)?.div_duration_f64(work(percent)?))
            };
            let p50 = sooner(50)?;
            let p99 = sooner(99)?;
            return Some(format!(
                "kill -9 to work of `{system}`: {p50:.1} times sooner than etcd elects at p50, {p99:.1} times at p99."
            ));
        }
        let ratio = work(50)?.div_duration_f64(time(baseline, Report::Wrote, 50)?);
        Some(format!("SIGTERM to work of `{system}`: {ratio:.2} times that of `hustings` at p50."))
    };

    let baseline = match fault {
        Fault::Kill => options.baseline("etcd"),
        Fault::Terminate => options.baseline("hustings"),
        Fault::Stop | Fault::Transfer => None,
    };
    let Some((baseline, ours)) = baseline else { return Vec::new() };
    ours.filter_map(|system| sentence(baseline, system)).collect()
}

/// Formats the table cells from the first milestone to `disk`.
fn row(trials: &[Trial]) -> String {
    let times = (0..MILESTONES.len())
        .map(|index| format_percentiles(trials.iter().filter_map(|it| it.times[index])));
    let heartbeat = format_percentiles(trials.iter().filter_map(|trial| trial.heartbeat));
    let syncs = percentile(trials.iter().map(|trial| trial.syncs), 50).filter(|syncs| *syncs > 0);
    let syncs = syncs.map_or(String::new(), |syncs| syncs.to_string());
    let disk = format_percentiles(trials.iter().filter_map(|trial| trial.disk));

    let terms = || trials.iter().filter_map(|trial| trial.terms);
    let repeated = terms().next().map(|_| terms().filter(|terms| *terms > 1).count().to_string());
    let counts = [trials.len().to_string(), repeated.unwrap_or_default()];
    times.chain(counts).chain([heartbeat, syncs, disk]).collect::<Vec<_>>().join(" | ")
}

/// Opens the file that `HUSTINGS_JSON` names, if any.
fn json_file() -> std::io::Result<Option<File>> {
    let open = |path| File::options().create(true).append(true).open(path);
    std::env::var_os("HUSTINGS_JSON").map(open).transpose()
}

fn json(system: &str, fault_name: &str, is_saturated: bool, trial: &Trial) -> serde_json::Value {
    let mut line =
        serde_json::json!({ "system": system, "loss": fault_name, "saturated": is_saturated });
    let times = MILESTONES.iter().map(|(name, _)| *name).zip(trial.times);
    for (name, time) in times.chain([("heartbeat", trial.heartbeat), ("disk", trial.disk)]) {
        line[format!("{name}_ms")] = time.map(|time| time.as_micros() as f64 / 1e3).into();
    }
    line["began_ns"] = trial.began.at.0.into();
    line["terms"] = trial.terms.into();
    line["syncs"] = trial.syncs.into();
    line
}
