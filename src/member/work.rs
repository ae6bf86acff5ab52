//! The life of the leader's work, from the lease that permits it to the backoff after its end.
//!
//! | part | job |
//! |---|---|
//! | `lease_cell` | one term's lease, which the driver writes and the work reads |
//! | `guard` | the token that all work of a term holds; its last drop tells the driver of the end |
//! | `session` | one run of the work, or one attempt of a job |
//! | `end_state` | the two stages in which a lease and a session end |
//! | `running` | the progress of all sessions, and the state of jobs; the gauges only read it |
//! | `poll` | polls a run, and drops it when the lease expires |
//! | `watchdog` | ends the lease in time, even if the driver is blocked |
//! | `link`, `news` | the work's messages to its group, such as how a run ended |
//! | `supervisor` | decides when the work starts, and what its end means; the driver owns it |
//! | `run_gate` | delays a handover without a deadline until no run or consumer is active |
//! | `stay` | keeps a stopping member as a follower while the application finishes its answers |
//! | `restart` | whose turn it is to be restarted for stuck work |
//! | `choices`, `loss_cause` | public types |
//! | `lifecycle`, `backoff`, `short_terms` | the work's state, its failures and its next start |
//! | `current`, `open_sessions` | find the session of a caller, inside the work and outside it |
//! | `fenced_resources`, `fenced_databases` | what a session has fenced |
//! | `takeover`, `open_spans` | serve telemetry |
//!
//! The application enters through `elector/while_leader.rs` and `elector/campaign.rs`, and holds its
//! session as a `Leadership`.
//!
//! **Invariant:** nothing here imports `driver` or `elector`.
//!
//! Read `lease_cell.rs` first, and then `session.rs`.

pub(crate) mod backoff;
pub(crate) mod choices;
pub(crate) mod current;
mod end_state;
pub(crate) mod fenced_databases;
pub(crate) mod fenced_resources;
pub(crate) mod guard;
pub(crate) mod lease_cell;
pub(crate) mod lifecycle;
pub(crate) mod link;
pub(crate) mod loss_cause;
pub(crate) mod news;
pub(crate) mod open_sessions;
#[cfg(feature = "telemetry")]
mod open_spans;
pub(crate) mod poll;
pub(crate) mod restart;
pub(crate) mod run_gate;
pub(crate) mod running;
pub(crate) mod session;
mod short_terms;
pub(crate) mod stay;
pub(crate) mod supervisor;
pub(crate) mod takeover;
pub(crate) mod watchdog;
