//! The second stage of `trace/explain`: finds why a group lost its leader or ran no work. It reads
//! the `timeline`, and returns typed faults with their evidence, which `report` puts into words.
//! Begin with `stretches`. `verdict` chooses the cause.

pub(super) mod applications;
pub(super) mod cause;
pub(super) mod context;
pub(super) mod diagnose;
pub(super) mod dropped;
pub(super) mod episode;
pub(super) mod fault;
pub(super) mod health;
pub(super) mod idle_jobs;
pub(super) mod impasse;
pub(super) mod job_records;
pub(super) mod jobs;
mod leaders;
mod link;
pub(super) mod lost_steps;
mod member_faults;
mod misconfiguration;
mod network;
pub(super) mod pauses;
pub(super) mod present;
pub(super) mod quorum;
pub(super) mod ranking;
pub(super) mod refusals;
pub(super) mod selection;
pub(super) mod sign;
pub(super) mod stretches;
pub(super) mod surroundings;
pub(super) mod verdict;
pub(super) mod work_causes;
pub(super) mod work_status;
pub(super) mod workers;

// For `report`. Within this stage, import from the file, so that a cycle shows.
pub(super) use crate::judge::Status;
pub(super) use applications::DownApplications;
pub(super) use cause::Cause;
pub(super) use context::IncidentContext;
pub(super) use dropped::DroppedWork;
pub(super) use episode::{Episode, OUTAGE_MIN, episodes};
pub(super) use fault::{Check, Doubt, Fault, Remedy};
pub(super) use health::Health;
pub(super) use idle_jobs::{IdleJob, IdleReason};
pub(super) use impasse::{Impasse, ImpasseKind, Stuck};
pub(super) use jobs::{Failure, JobProblems, RepeatedRun, open_loss};
pub(super) use lost_steps::LostStep;
pub(super) use ranking::NEAR;
pub(super) use selection::{just_met, nearest, other_faults};
pub(super) use sign::{Disk, Failures, OwnRecords, Sign, Silence};
pub(super) use stretches::{Blocked, Blocker};
pub(super) use surroundings::Surroundings;
pub(super) use verdict::Verdict;
pub(super) use work_status::{Refusal, WorkState, WorkStatus};
