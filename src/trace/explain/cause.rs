//! Causes of incidents, with what speaks for and against them, and what to do.

use super::Name;

/// What caused an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Cause {
    /// The members were started, and elected their first leader.
    ColdStart,
    /// Somebody gave leadership up, or restarted, in order.
    Planned,
    /// A process ended without a word.
    Crash,
    /// A process ended again and again.
    RestartLoop,
    /// A process, or its machine, stood still.
    Paused,
    /// Processes stood still again and again.
    StarvedCpu,
    /// Messages passed in one direction only.
    OneWayCut,
    /// No messages passed.
    Cut,
    /// A link was cut again and again.
    FlappingLink,
    /// The network is slower than the timeouts allow for.
    ShortTimeouts,
    /// A disk took too long.
    SlowDisk,
    /// A disk refused writes.
    FailedDisk,
    /// Candidates took the votes from each other.
    SplitVote,
    /// Too few members were left to elect anybody.
    NoQuorum,
    /// The evidence does not say.
    Unknown,
}

impl Cause {
    /// A stable name for programs.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Cause::ColdStart => "cold_start",
            Cause::Planned => "planned",
            Cause::Crash => "crash",
            Cause::RestartLoop => "restart_loop",
            Cause::Paused => "paused",
            Cause::StarvedCpu => "starved_cpu",
            Cause::OneWayCut => "one_way_cut",
            Cause::Cut => "cut",
            Cause::FlappingLink => "flapping_link",
            Cause::ShortTimeouts => "short_timeouts",
            Cause::SlowDisk => "slow_disk",
            Cause::FailedDisk => "failed_disk",
            Cause::SplitVote => "split_vote",
            Cause::NoQuorum => "no_quorum",
            Cause::Unknown => "unknown",
        }
    }

    /// What to do about it. `{}` stands for whom it is about.
    fn advice(self) -> &'static str {
        match self {
            Cause::ColdStart | Cause::Planned => "nothing.",
            Cause::Crash => {
                "see why {} ended: its log, the kernel's (out of memory), the orchestrator's events. \
                 Until it is back, one failure less is tolerated."
            }
            Cause::RestartLoop => {
                "stop {} from starting until its log says why it ends: exit code, memory limit, liveness \
                 probe."
            }
            Cause::Paused => {
                "see what stopped {}: a suspended machine, a debugger, a snapshot, a long garbage \
                 collection, a container without CPU."
            }
            Cause::StarvedCpu => {
                "give {} more CPU, or move its neighbours away: look at throttling and steal time."
            }
            Cause::OneWayCut => {
                "look at firewalls, security groups and routes between {}, in that direction."
            }
            Cause::Cut => "look at the network of {}: interface, switch, firewall, route.",
            Cause::FlappingLink => {
                "look for what comes and goes on the network of {}: cable, interface, overloaded proxy. \
                 Until then `hustings transfer` moves leadership off that link."
            }
            Cause::ShortTimeouts => {
                "raise the heartbeat interval (`Timing::of`) on all members, or bring them closer: \
                 `hustings stats` says what fits."
            }
            Cause::SlowDisk => {
                "look at the volume of {}: latency, burst credits, neighbours. Until then one more failure \
                 can stop the group."
            }
            Cause::FailedDisk => "look at the volume of {}: space, mount, kernel log.",
            Cause::SplitVote => {
                "nothing, if it is rare. If not: give members ranks (`priority`), and leave \
                 `succession_slot` above a round trip and a write."
            }
            Cause::NoQuorum => "bring {} back: any majority elects a leader at once.",
            Cause::Unknown => {
                "see whether {} can be reached; ask again with the journals of all members."
            }
        }
    }
}

/// A cause, and how it is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnosis {
    /// The cause.
    pub cause: Cause,
    /// The members that it is about; of a one-way cut the senders and the receivers.
    pub about: Vec<Name>,
    /// What speaks for it.
    pub support: Vec<String>,
    /// What speaks against it, or against what else it could have been.
    pub against: Vec<String>,
}

impl Diagnosis {
    pub(super) fn new(cause: Cause, about: &[&Name], support: String) -> Diagnosis {
        let about = about.iter().map(|name| (*name).clone()).collect();
        Diagnosis { cause, about, support: vec![support], against: Vec::new() }
    }

    pub(super) fn but(mut self, against: String) -> Diagnosis {
        self.against.push(against);
        self
    }

    pub(super) fn and(mut self, support: String) -> Diagnosis {
        self.support.push(support);
        self
    }

    /// `SLOW DISK of c`
    #[must_use]
    pub fn headline(&self) -> String {
        let who = list(&self.about);
        match (self.cause, &*self.about) {
            (Cause::OneWayCut, [from, to]) => format!("ONE-WAY CUT from {from} to {to}"),
            (Cause::Cut, [one]) => format!("{one} CUT OFF"),
            (Cause::Cut, [_, _, ..]) => format!("CUT between {who}"),
            (Cause::FlappingLink, [_, _, ..]) => format!("FLAPPING LINK between {who}"),
            (Cause::Paused, _) => format!("PAUSED PROCESS of {who}"),
            (Cause::Planned, [_, ..]) => format!("PLANNED, by {who}"),
            (Cause::NoQuorum, [_, ..]) => format!("NO QUORUM without {who}"),
            (Cause::ColdStart | Cause::SplitVote | Cause::ShortTimeouts | Cause::Unknown, _)
            | (_, []) => self.cause.code().replace('_', " ").to_uppercase(),
            (cause, _) => format!("{} of {who}", cause.code().replace('_', " ").to_uppercase()),
        }
    }

    /// What to do.
    #[must_use]
    pub fn advice(&self) -> String {
        let who = if self.about.is_empty() { "the members".to_owned() } else { list(&self.about) };
        self.cause.advice().replace("{}", &who)
    }
}

/// `a, b and c`
pub(super) fn list<T: AsRef<str>>(names: &[T]) -> String {
    match names {
        [] => String::new(),
        [one] => one.as_ref().to_owned(),
        [first @ .., last] => {
            let first: Vec<&str> = first.iter().map(AsRef::as_ref).collect();
            format!("{} and {}", first.join(", "), last.as_ref())
        }
    }
}
