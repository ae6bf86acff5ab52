//! Compares hustings' state machine with raft-rs, omnipaxos and openraft, and prints a Markdown
//! table. Their measurements alternate within one run. `README.md` describes the method.
//!
//! `cargo run --release --manifest-path benches/peers/Cargo.toml`

mod cores;
mod open_raft;
mod system;

use std::process::Command;
use std::time::Duration;

use cores::{Bare, Hustings, OmniPaxos, RaftRs};
use open_raft::OpenRaft;
use system::{Settings, System, TIMEOUT};

/// A column of the table: a system, with its settings for the cost rows and the failover rows.
struct Column {
    name: &'static str,
    system: &'static dyn System,
    costs: Settings,
    failovers: Settings,
}

const COLUMNS: [Column; 7] = [
    Column::with_defaults("**hustings**", &Bare::<Hustings>::NEW),
    Column::with_defaults("raft-rs", &Bare::<RaftRs>::NEW),
    Column::tuned(&Bare::<RaftRs>::NEW),
    Column::with_defaults("omnipaxos", &Bare::<OmniPaxos>::NEW),
    Column::tuned(&Bare::<OmniPaxos>::NEW),
    Column::with_defaults("openraft, with its tasks", &OpenRaft),
    Column::tuned(&OpenRaft),
];
const TURNS: usize = 15;
const TRIALS: usize = 1000;

impl Column {
    const fn with_defaults(name: &'static str, system: &'static dyn System) -> Column {
        Column { name, system, costs: Settings::Defaults, failovers: Settings::Defaults }
    }

    const fn tuned(system: &'static dyn System) -> Column {
        Column {
            name: "at its best",
            system,
            costs: Settings::Cheapest,
            failovers: Settings::Quickest,
        }
    }
}

fn main() {
    // `replica_bytes` runs this program again, with a column's index as the argument.
    if let Some(index) = std::env::args().nth(1) {
        let column = &COLUMNS[index.parse::<usize>().expect("the number of a column")];
        return print!("{}", column.system.replica_bytes(column.costs));
    }

    row("", COLUMNS.map(|column| column.name.to_owned()));
    println!("|{}", "---|".repeat(COLUMNS.len() + 1));

    let heartbeat = best(|column| column.system.heartbeat_ns(column.costs));
    compare("a heartbeat at a follower, ns", 0, &heartbeat);
    let round = best(|column| column.system.round_ns(column.costs));
    compare("a round of heartbeats of 3, ns", 0, &round);
    let change = best(|column| column.system.change_ns(column.costs));
    compare("leader changes a second, thousands", 0, &change.map(|ns| 1e6 / ns));

    // Tuning for speed may cost memory, so a tuned column shows its defaults' size if that is less.
    let bytes = (0..COLUMNS.len()).map(|index| match COLUMNS[index].costs {
        Settings::Defaults => replica_bytes(index),
        _ => replica_bytes(index).min(replica_bytes(index - 1)),
    });
    compare("bytes a replica", 0, &Vec::from_iter(bytes));

    failovers(3);
    failovers(5);
}

/// Returns each column's minimum over several turns, since background load only ever adds time.
fn best(measure: fn(&Column) -> f64) -> [f64; COLUMNS.len()] {
    let mut best = [f64::INFINITY; COLUMNS.len()];
    for _ in 0..TURNS {
        for (best, column) in best.iter_mut().zip(&COLUMNS) {
            *best = best.min(measure(column));
        }
    }
    best
}

/// Measures in a new process, whose allocator has no freed memory to reuse.
fn replica_bytes(column: usize) -> f64 {
    let program = std::env::current_exe().expect("this program");
    let output = Command::new(program).arg(column.to_string()).output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).parse().expect("a number")
}

fn failovers(members: usize) {
    let columns = COLUMNS.map(|column| {
        let trial = |_| column.system.failover(column.failovers, members);
        let mut trials: Vec<_> = (0..TRIALS).map(trial).collect();
        let happened = trials.iter().all(|trial| trial.terms > 0 && trial.took > Duration::ZERO);
        assert!(happened, "the successor came after the silence, in a later term");
        trials.sort_by_key(|trial| trial.took);
        trials
    });

    for percent in [50, 99] {
        let took = columns.each_ref().map(|trials| trials[TRIALS * percent / 100 - 1].took);
        let timeouts = took.map(|took| took.div_duration_f64(TIMEOUT));
        compare(&format!("silent leader of {members}: p{percent} / T"), 2, &timeouts);
    }

    let repeated = columns.map(|trials| trials.iter().filter(|trial| trial.terms > 1).count());
    let shares = repeated.map(|count| format!("{:.1} %", 100.0 * count as f64 / TRIALS as f64));
    row(&format!("silent leader of {members}: more than one term"), shares);
}

/// Prints a row of figures, each with its ratio to the first.
fn compare(label: &str, decimals: usize, figures: &[f64]) {
    let cells = figures.iter().enumerate().map(|(index, figure)| match index {
        0 => format!("{figure:.decimals$}"),
        _ => format!("{figure:.decimals$} ({:.2}x)", figure / figures[0]),
    });
    row(label, cells);
}

fn row(label: &str, cells: impl IntoIterator<Item = String>) {
    println!("| {label} | {} |", Vec::from_iter(cells).join(" | "));
}
