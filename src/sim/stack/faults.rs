//! The faults of a full-stack simulation. They are generated in advance, so that the shrinker can
//! drop some from a failing run.

use std::fmt;
use std::time::Duration;

use super::options::Options;
use crate::raft::config::Timing;
use crate::sim::rng::Rng;

/// The effect of a fault on its node. Stalls, cuts and downtimes last for the fault's `span`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FaultKind {
    /// The thread that drives the node's state machine is stalled.
    Driver,
    /// The storage writer's thread is stalled.
    Writer,
    /// The async runtime of the simulated application is stalled.
    User,
    /// The library's other threads are stalled, except the watchdog.
    Others,
    /// All threads of the process are stalled, as by SIGSTOP.
    Process,
    /// The process is killed, and restarts later.
    Killed,
    /// The process is killed and loses its disk, but only if all members are ready.
    LosesDisk,
    /// The process is killed and gets its former disk back, but only if all members are ready.
    RegainsDisk,
    /// The member shuts down gracefully, and restarts later.
    Leaves,
    /// The node's messages to the member with this index are lost.
    Cut(usize),
    /// All messages to and from the node are lost.
    Isolated,
    /// `count` messages arrive at once: forged ones if `strangers`, otherwise replayed ones.
    Flood { strangers: bool, count: u32 },
    /// The leader adds the spare node, which starts as a non-member.
    Joins,
    /// The leader removes the spare node.
    Departs,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    /// The start, relative to the beginning of the phase with faults.
    pub(super) at: Duration,
    pub(super) kind: FaultKind,
    pub(super) node: usize,
    /// Whether it hits the leader instead, if there is one.
    pub(super) leader: bool,
    pub(super) span: Duration,
}

/// Generates one kind of fault. It is on in a `share` of the seeds, where its `probability` per
/// round is a random value below `probability_max`.
struct Source {
    rng: Rng,
    probability: f64,
}

impl Source {
    fn draw(seed: u64, name: &str, share: f64, probability_max: f64) -> Source {
        // Each source has its own random stream. The label only seeds it, so changing the text
        // would change the faults of every seed.
        let mut rng = Rng::stream(seed, &format!("whim: {name}"));
        let probability = if rng.chance(share) { rng.fraction() * probability_max } else { 0.0 };
        Source { rng, probability }
    }

    fn fault(
        &mut self,
        at: Duration,
        kind: FaultKind,
        members: usize,
        timeout: Duration,
    ) -> Option<Fault> {
        if !self.rng.chance(self.probability) {
            return None;
        }
        let span = self.rng.between((Duration::from_millis(1), timeout * 3));
        let span = if self.rng.chance(0.2) { span * 3 } else { span };
        Some(Fault { at, kind, node: self.rng.index(members), leader: self.rng.chance(0.6), span })
    }
}

/// Returns all faults of a run, and the length of the phase with faults.
pub(super) fn draw(
    seed: u64,
    options: &Options,
    timing: &Timing,
    has_mistakes: bool,
) -> (Vec<Fault>, Duration) {
    let timeout = timing.election_timeout_min;
    let mut rounds_rng = Rng::stream(seed, "whims");
    let length = timeout * (20 + u32::try_from(rounds_rng.below(30)).unwrap_or(0));
    let spare_share = if options.spare { 1.0 } else { 0.0 };
    let (loss_share, return_share) = if has_mistakes { (1.0, 1.0) } else { (0.15, 0.0) };
    // After a pause, a handler may run before the watchdog has closed the gate or told it of the loss.
    let (pause_share, pause_max) = if options.serves_requests() { (0.7, 0.6) } else { (0.2, 0.3) };
    // The values in `Cut` and `Flood` are placeholders, which `add_details` replaces.
    let mut sources = [
        (FaultKind::Driver, Source::draw(seed, "driver", 0.4, 0.5)),
        (FaultKind::Writer, Source::draw(seed, "writer", 0.2, 0.4)),
        (FaultKind::User, Source::draw(seed, "user", 0.3, 0.5)),
        (FaultKind::Others, Source::draw(seed, "others", 0.15, 0.5)),
        (FaultKind::Process, Source::draw(seed, "process", pause_share, pause_max)),
        (FaultKind::Killed, Source::draw(seed, "dies", 0.3, 0.4)),
        (FaultKind::LosesDisk, Source::draw(seed, "disk", loss_share, 0.5)),
        (FaultKind::RegainsDisk, Source::draw(seed, "former disk", return_share, 1.0)),
        (FaultKind::Leaves, Source::draw(seed, "leaves", 0.2, 0.3)),
        (FaultKind::Cut(0), Source::draw(seed, "cut", 0.4, 0.5)),
        (FaultKind::Flood { strangers: false, count: 0 }, Source::draw(seed, "flood", 0.15, 0.4)),
        (FaultKind::Joins, Source::draw(seed, "joins", spare_share, 0.6)),
        (FaultKind::Departs, Source::draw(seed, "departs", spare_share, 0.3)),
    ];

    // In each round, every source may add a fault. Rounds are a random time apart.
    let (mut faults, mut at) = (Vec::new(), Duration::ZERO);
    while at < length {
        for (kind, source) in &mut sources {
            if let Some(fault) = source.fault(at, *kind, options.members, timeout) {
                add_details(fault, &mut source.rng, options.members, timing, &mut faults);
            }
        }
        at += rounds_rng.between((timeout / 4, timeout * 3));
    }
    (faults, length)
}

/// Picks the parameters that are specific to the fault's kind, and appends it to `faults`.
fn add_details(
    mut fault: Fault,
    rng: &mut Rng,
    members: usize,
    timing: &Timing,
    faults: &mut Vec<Fault>,
) {
    match &mut fault.kind {
        FaultKind::Driver => {
            // Often for about as long as a lease.
            if rng.chance(0.6) {
                fault.span = rng.between((timing.promise / 2, timing.promise * 11 / 10));
            }
            if rng.chance(0.3) {
                faults.push(Fault { kind: FaultKind::Isolated, ..fault.clone() });
            }
        }
        FaultKind::Cut(other) => {
            *other = rng.index(members);
            if rng.chance(0.5) {
                // Cut the reverse direction, too. That needs a fixed node, not the leader.
                fault.leader = false;
                faults.push(Fault {
                    kind: FaultKind::Cut(fault.node),
                    node: *other,
                    ..fault.clone()
                });
            }
        }
        FaultKind::Flood { strangers, count } => {
            *strangers = rng.chance(0.5);
            let count_max = if rng.chance(0.1) { 6000 } else { 300 };
            *count = u32::try_from(10 + rng.below(count_max)).unwrap_or(0);
        }
        _ => {}
    }
    faults.push(fault);
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fault { at, kind, node, leader, span } = self;
        write!(f, "{at:.0?} after the first elections ")?;
        match leader {
            true => write!(f, "whoever leads (member {node}, if nobody does) ")?,
            false => write!(f, "member {node} ")?,
        }
        match kind {
            FaultKind::Driver => write!(f, "has a driver that stalls for {span:.1?}"),
            FaultKind::Writer => write!(f, "has a writer that stalls for {span:.1?}"),
            FaultKind::User => write!(f, "blocks its runtime for {span:.1?}"),
            FaultKind::Others => write!(f, "has other threads that stall for {span:.1?}"),
            FaultKind::Process => write!(f, "is stopped for {span:.1?}"),
            FaultKind::Killed => write!(f, "is killed, and is back after {span:.1?}"),
            FaultKind::LosesDisk => {
                write!(f, "is killed, loses its disk, and is back after {span:.1?}")
            }
            FaultKind::RegainsDisk => {
                write!(f, "is killed, gets its former disk, and is back after {span:.1?}")
            }
            FaultKind::Leaves => write!(f, "shuts down, and is back after {span:.1?}"),
            FaultKind::Cut(other) => write!(f, "does not reach member {other} for {span:.1?}"),
            FaultKind::Isolated => write!(f, "is isolated for {span:.1?}"),
            FaultKind::Flood { strangers: true, count } => {
                write!(f, "gets {count} messages of strangers")
            }
            FaultKind::Flood { strangers: false, count } => {
                write!(f, "gets {count} messages that were sent before")
            }
            FaultKind::Joins => write!(f, "is told to add the other node"),
            FaultKind::Departs => write!(f, "is told to remove the other node"),
        }
    }
}
