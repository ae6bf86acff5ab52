//! Injects one fault at a time into the library, and asserts that the test suite detects it. Each
//! fault has a detector ([`Net`]): a limited number of simulator seeds, or a named test.
//!
//! `table.md` is printed from this: `HUSTINGS_REWRITE=1 cargo test -p hustings-mutants --test mutants
//! the_table`.

use std::ops::Range;
use std::process::{Command, Stdio};

use hustings::config::Timing;
use hustings::internal::sim::Detail;
use hustings::internal::sim::stack;
use hustings::internal::sim::swarm;
use hustings::internal::sim::swarm::Bias;
use hustings::mutant::{Mutant, switch};

/// A fault, its detector, and the properties that the detector may report as violated.
struct Notice {
    mutant: Mutant,
    net: Net,
    properties: &'static [&'static str],
}

enum Net {
    /// Simulations of the state machine alone, with this bias and up to this many seeds.
    Swarm(Bias, u64),
    /// The same with the shipped defaults, between distant members.
    Shipped(u64),
    /// As `Shipped`, and with mistakes and their undoing.
    Mistakes(u64),
    /// Simulations of complete electors, with up to this many seeds.
    Stack(u64),
    Test(&'static str),
}

/// Simulates nodes with the fault on. Returns the first failing seed and the violated property.
fn caught(mutant: Mutant, bias: Bias, mut seeds: Range<u64>) -> Option<(u64, &'static str)> {
    switch(&[mutant]);
    let caught = seeds.find_map(|seed| {
        let report = swarm::run(seed, bias, Detail::Hash);
        report.violation.map(|violation| (seed, violation.property))
    });
    switch(&[]);
    caught
}

/// The table assigns this fault to a scripted test. The checker of random runs must report it too.
#[test]
fn the_checker_reports_a_change_before_the_leader_is_exclusive() {
    let found = caught(Mutant::ChangeBeforeExclusive, Bias::None, 0..200);
    assert_eq!(found.map(|(_, property)| property), Some("L6"));
}

/// Whether that test of this program fails with the fault.
fn fails(test: &str, mutant: Mutant) -> bool {
    let me = std::env::current_exe().expect("this program's path");
    let module = if test.contains("::") { "suites" } else { "caught" };
    let test = &format!("{module}::{test}");
    let run = |mutant: &str| {
        let mut command = Command::new(&me);
        command.args(["--exact", test]).env("HUSTINGS_MUTANT", mutant);
        let output = command.stderr(Stdio::null()).output().expect("it starts");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(text.contains("running 1 test"), "{test} is no test: {text}");
        output.status.success()
    };
    assert!(run(""), "{test} holds without a fault");
    !run(&format!("{mutant:?}"))
}

macro_rules! seeds {
    ($($name:ident: $mutant:ident, $bias:ident, $seeds:literal, [$($property:literal),+];)*) => {
        $(
            #[test]
            fn $name() {
                let found = caught(Mutant::$mutant, Bias::$bias, 0..$seeds);
                let Some((seed, property)) = found else { panic!("not caught by {} seeds", $seeds) };
                assert!([$($property),+].contains(&property), "seed {seed} caught it as {property}");
            }
        )*

        const BY_SEEDS: &[Notice] = &[$(Notice {
            mutant: Mutant::$mutant,
            net: Net::Swarm(Bias::$bias, $seeds),
            properties: &[$($property),+],
        },)*];
    };
}

/// The first seed that runs the shipped defaults.
const SHIPPED: u64 = 10_000_000_000;
/// The first seed with mistakes and their undoing.
const MISTAKES: u64 = 50_000_000_000;

impl Net {
    fn shipped_seeds(&self) -> Range<u64> {
        match *self {
            Net::Shipped(seeds) => SHIPPED..SHIPPED + seeds,
            Net::Mistakes(seeds) => MISTAKES..MISTAKES + seeds,
            _ => unreachable!("only these two run the shipped defaults"),
        }
    }
}

macro_rules! shipped {
    ($($name:ident: $mutant:ident, $net:ident, $seeds:literal, [$($property:literal),+];)*) => {
        mod by_shipped_defaults {
            use super::*;
            $(
                #[test]
                fn $name() {
                    let found = caught(Mutant::$mutant, Bias::None, Net::$net($seeds).shipped_seeds());
                    let Some((seed, property)) = found else { panic!("not caught by {} seeds", $seeds) };
                    assert!([$($property),+].contains(&property), "seed {seed} caught it as {property}");
                }
            )*
        }

        const BY_SHIPPED: &[Notice] = &[$(Notice {
            mutant: Mutant::$mutant,
            net: Net::$net($seeds),
            properties: &[$($property),+],
        },)*];
    };
}

/// Like [`caught`], but simulates complete electors.
fn caught_by_stack(mutant: Mutant, seeds: u64) -> Option<(u64, &'static str)> {
    switch(&[mutant]);
    let caught = (0..seeds).find_map(|seed| {
        let report = stack::run(seed, Detail::Hash);
        report.violation.map(|violation| (seed, violation.property))
    });
    switch(&[]);
    caught
}

macro_rules! stack {
    ($($name:ident: $mutant:ident, $seeds:literal, [$($property:literal),+];)*) => {
        mod by_stack {
            use super::*;
            $(
                #[test]
                fn $name() {
                    let found = caught_by_stack(Mutant::$mutant, $seeds);
                    let Some((seed, property)) = found else { panic!("not caught by {} seeds", $seeds) };
                    assert!([$($property),+].contains(&property), "seed {seed} caught it as {property}");
                }
            )*
        }

        const BY_STACK: &[Notice] = &[$(Notice {
            mutant: Mutant::$mutant,
            net: Net::Stack($seeds),
            properties: &[$($property),+],
        },)*];
    };
}

macro_rules! tests {
    ($($name:ident: $mutant:ident, $test:literal;)*) => {
        mod by_tests {
            use super::*;
            $(
                #[test]
                fn $name() {
                    assert!(fails($test, Mutant::$mutant), "{} holds with that fault", $test);
                }
            )*
        }

        const BY_TESTS: &[Notice] = &[$(Notice {
            mutant: Mutant::$mutant,
            net: Net::Test($test),
            properties: &[],
        },)*];
    };
}

// Each row has a test name, the fault, the `Bias` of the simulated failures, the most seeds to try,
// and the rules of `src/properties.md` of which the simulator must report one as violated.
seeds! {
    // Votes and disks
    a_vote_that_is_not_written: VolatileVote, Disks, 20, ["S3"];
    a_vote_forgotten_at_a_restart: SecondVoteAfterRestart, Promises, 400, ["S2"];
    a_vote_before_it_is_durable: VoteBeforeDurable, Disks, 20, ["S3"];
    a_leadership_before_the_own_vote_is_durable: LeadsBeforeOwnVoteDurable, Disks, 50, ["S3"];
    a_write_that_releases_the_next: PersistedReleasesNext, Disks, 20, ["S3"];
    a_repeated_vote_answered_from_memory: RepeatedVoteFromMemory, Disks, 50, ["S3"];
    a_record_acked_from_memory: RecordAckedFromMemory, Disks, 50, ["S3", "L5"];
    an_incarnation_that_is_not_durable: IncarnationNotDurable, Disks, 100, ["D1"];
    a_failed_write_forgotten: FailedWriteForgotten, Disks, 100, ["E8", "S3", "L5", "V9"];
    a_failed_write_tried_again: FailedWriteRetried, Disks, 100, ["E8", "S3", "V9"];
    a_second_slot_that_is_never_a_copy: SecondSlotNotCopied, None, 200, ["D3", "D2"];
    // Admission ("naming") of a new disk, which is *amnesiac* and may not vote until then
    an_amnesiac_that_votes: AmnesiacVotes, Disks, 50, ["D2", "V1"];
    an_amnesiac_that_promises: AmnesiacPromises, Disks, 50, ["D2"];
    an_amnesiac_that_is_counted: AmnesiacCounted, Disks, 100, ["L5"];
    a_disk_named_before_its_record_is_committed: NamedBeforeCommit, Disks, 50, ["D2"];
    a_naming_record_that_counts_its_own_disk: NamingRecordCountsItsDisk, Disks, 200, ["L5"];
    a_successor_that_counts_a_disk_not_yet_cured: SuccessorCountsNewDisk, Disks, 200, ["L5"];
    a_replaced_disk_that_is_counted: ReplacedDiskCounted, Disks, 100, ["D2", "L5", "S7", "S10", "V1"];
    a_naming_that_is_forgotten: NamingVolatile, Disks, 50, ["V1", "V11", "D2"];
    a_new_disk_with_a_small_promise: SmallPromiseMax, Disks, 50, ["D2"];
    a_disk_that_is_never_admitted: DiskNeverAdmitted, Disks, 50, ["D2"];
    // Promises (a follower's lease grants) and leases
    no_quarantine: NoQuarantine, Promises, 50, ["E3", "E2"];
    a_first_lease_that_does_not_wait: FirstLeaseNotDelayed, None, 20, ["E2"];
    a_new_leader_that_forgets_an_old_promise: NewLeaderForgetsOldPromise, Promises, 200, ["E1", "E2"];
    a_promise_dropped_with_its_term: PromiseDroppedOnHigherTerm, Promises, 50, ["E2"];
    an_early_grant_without_its_remainder: EarlyGrantWithoutRemainder, Promises, 50, ["E2"];
    a_lease_before_the_remainder_has_passed: LeaseBeforeRemainder, Promises, 50, ["E1"];
    a_lease_from_the_receipt: LeaseFromReceipt, Promises, 20, ["E1"];
    a_lease_without_margin: LeaseWithoutMargin, Promises, 20, ["E1"];
    one_length_for_all_acks: OneLengthForAllAcks, Promises, 200, ["E1"];
    a_grace_that_counts_as_a_lease: GraceCountsAsLease, Promises, 20, ["E1", "E8"];
    a_clock_read_before_the_input: NowBeforeInput, Promises, 50, ["E1", "E2", "E6"];
    a_resignation_that_releases_others: ResignReleasesOthers, Promises, 200, ["E1", "E2"];
    a_resignation_before_the_work_has_ended: ResignBeforeWorkEnded, Promises, 50, ["E5"];
    a_resignation_before_the_guard_is_revoked: ResignBeforeGuardRevoked, Promises, 20, ["E5"];
    an_own_lease_that_is_not_owed: OwnLeaseNotOwed, Promises, 400, ["E2"];
    an_own_lease_without_drift: OwnLeaseWithoutDrift, Promises, 400, ["E2"];
    a_transfer_that_keeps_the_lease: TransferKeepsLease, Promises, 200, ["E4", "D2"];
    a_lapsed_guard_that_says_yes_again: LapsedGuardValid, Promises, 50, ["E6"];
    check_quorum_by_windows: WindowedCheckQuorum, Promises, 50, ["E6"];
    check_quorum_that_counts_any_message: AnyMessageCounts, Promises, 50, ["E1"];
    evidence_without_a_reconnect: EvidenceWithoutReconnect, Promises, 50, ["E2"];
    a_promise_that_forbids_nothing: PromiseIgnored, Promises, 50, ["E2"];
    a_pre_vote_that_ignores_a_promise: PreVoteIgnoresPromise, Promises, 50, ["E2"];
    // Elections
    the_record_check_ignored: RecordCheckIgnored, None, 50, ["S6"];
    a_second_vote_in_a_term: SecondVote, None, 50, ["S5", "S2"];
    grants_of_an_old_round_counted: OldRoundCounted, None, 50, ["S7", "S10"];
    an_own_vote_that_counts_twice: SelfCountedTwice, None, 20, ["S7", "S10"];
    half_an_even_number_as_a_quorum: QuorumOffByOne, None, 50, ["S7", "S10"];
    a_pre_vote_that_raises_the_term: PreVoteBumpsTerm, None, 20, ["S9"];
    a_cluster_id_that_is_not_checked: ClusterUnchecked, None, 50, ["S11"];
    a_stranger_admitted_on_its_word: StrangerAdmitted, None, 100, ["S11", "S13"];
    a_record_of_a_stranger_taken: ForeignRecordAccepted, None, 100, ["S13", "L1"];
    a_token_that_does_not_increase: TokenNotIncreased, Promises, 50, ["F1", "V1"];
    hearsay_that_refreshes_itself: HearsayRefreshes, Promises, 200, ["V6"];
    a_working_leader_that_yields: WorkingLeaderYields, Promises, 20, ["V2"];
    // Records
    a_commit_of_an_older_terms_record: OlderTermCommitted, None, 20, ["L4", "L6", "E8"];
    no_no_op: NoNoOp, None, 20, ["E8"];
    a_record_adopted_that_is_not_ahead: AdoptNotAhead, None, 50, ["A1", "L2"];
    a_record_adopted_without_its_term: AdoptWithoutTerm, None, 100, ["S8", "A1"];
}

// Faults that need the shipped defaults. The rows are as above, with a `Net` in place of the bias.
shipped! {
    a_split_vote_without_an_order: SplitVoteUnordered, Shipped, 200, ["V1", "V15"];
    a_distance_that_is_ignored: DistanceIgnored, Shipped, 24, ["V1", "V6", "V15"];
    a_grant_beyond_the_stored_length: GrantBeyondStored, Mistakes, 100, ["E3"];
}

// Faults of the driver, the elector and the transport. The rows are as above, without a bias.
stack! {
    a_loss_that_is_not_told: LossNotTold, 300, ["F2", "bounded"];
    work_that_never_expires: WorkNeverExpires, 300, ["E1", "E11"];
    expired_work_that_goes_on: ExpiredWorkGoesOn, 300, ["E1", "E11", "E12"];
    a_lease_whose_end_is_overstated: LeaseEndOverstated, 300, ["E1", "E15"];
    a_lease_that_a_restart_forgets: OwnLeaseNotStored, 1000, ["E1"];
    a_drain_limit_that_is_ignored: DrainLimitIgnored, 300, ["E11"];
    an_end_of_work_that_is_not_told: WorkEndNotTold, 300, ["E12"];
    a_resignation_that_is_not_answered: ResignNotAnswered, 300, ["bounded"];
    a_transfer_that_is_not_answered: TransferNotAnswered, 300, ["bounded"];
    ended_work_that_is_reported: EndedWorkReported, 300, ["V14"];
    calls_that_are_never_forgotten: CallsNeverForgotten, 300, ["V1", "E12", "readiness"];
    a_listener_that_is_left_open: ListenerLeftOpen, 300, ["shutdown"];
    a_storage_that_is_not_awaited: StorageNotAwaited, 300, ["shutdown"];
    an_end_that_is_not_told: EndNotTold, 300, ["shutdown"];
    a_healed_storage_that_counts_as_failed: HealingNotTold, 300, ["readiness", "V17"];
    a_stalled_loop_that_counts_as_serving: StallNotShown, 1000, ["health"];
    a_member_that_is_ready_and_has_reached_nobody: ReadyUnreached, 300, ["readiness"];
    a_condition_that_never_ends: ConditionNeverEnds, 300, ["conditions"];
    a_follower_that_does_not_say_whom_it_follows: LeaderNotShown, 300, ["V6", "conditions"];
    an_offer_that_is_not_taken_back: OfferNotTakenBack, 300, ["E12"];
    a_gate_that_ignores_the_lease: GateIgnoresLease, 300, ["E14"];
    a_deadline_beyond_the_cut_off: DeadlineBeyondCutOff, 300, ["E15"];
    a_loss_that_awaits_the_watchdog: LossAwaitsWatchdog, 300, ["E16"];
    requests_that_stop_first: RequestsStopFirst, 300, ["V18"];
}

// Each row has a test name, the fault, and a test that must pass without the fault and fail with
// it.
tests! {
    an_own_lease_cleared_with_what_is_owed_to_others: ClearOwnClearsOthers,
        "protocol::rules::lease::ended_work_does_not_clear_a_promise_to_a_former_leader";
    a_transfer_that_ignores_every_promise: TransferIgnoresPromises,
        "protocol::paper::disruption::a_transfer_vote_is_exempt_from_the_promise_to_the_old_leader";
    a_term_that_wraps: TermWraps, "protocol::rules::durability::the_last_term_does_not_wrap";
    a_membership_change_before_the_own_commit: ChangeBeforeCommit,
        "protocol::rules::membership::a_change_waits_for_the_record_in_flight";
    a_membership_change_before_exclusive: ChangeBeforeExclusive,
        "protocol::rules::membership::only_an_exclusive_leader_changes_the_members";
    a_refusal_that_tells_strangers_how_to_speak: StrangersTold,
        "protocol::rules::strangers::a_refusal_discloses_nothing_to_a_non_member";
    twins_taken_for_one: LivesNotCompared, "protocol::twins::clones_of_a_disk_share_no_votes_or_promises";
    an_outlived_start_that_is_not_told: OutlivedNotTold, "protocol::rules::lives::a_reply_from_an_earlier_start_is_dropped_and_its_sender_notified";
    limits_that_only_a_codec_checks: LimitsUnchecked, "protocol::rules::extremes::a_record_beyond_the_limits_is_refused";
    a_request_of_anybody: AnybodyHandled, "elector::handle::a_sender_that_nobody_authenticated_is_refused";
    an_idle_leader_that_stays: IdleLeaderStays, "protocol::rules::contention::a_leader_without_work_hands_over";
    idleness_that_begins_anew: IdlenessBeginsAnew,
        "protocol::rules::contention::willingness_changes_without_work_do_not_delay_the_handover";
    an_answer_that_does_not_say: ContentionUnsaid, "protocol::rules::contention::an_acknowledgement_carries_the_followers_willingness";
    an_idle_node_that_stands_first: IdleStandsFirst, "protocol::rules::contention::willing_followers_are_ranked_first";
    former_work_that_stands_again: StandsWhileWorking, "protocol::rules::contention::a_node_running_work_of_an_earlier_term_does_not_campaign";
    a_resignation_that_nobody_hears: FarewellNotAwaited,
        "elector::leaving::while_leader_returns_only_after_the_others_have_heard_the_resignation";
    draining_work_that_nobody_polls: DrainingWorkNotPolled, "elector::leaving::a_signal_ends_the_work_and_then_the_member";
    silence_that_nobody_notices: SilenceIgnored, "elector::leaving::work_without_progress_is_reported_and_keeps_its_leadership";
    stalled_work_that_stays: StalledWorkStays, "elector::leaving::stalled_work_is_handed_over_if_configured";
    a_former_life_that_is_not_awaited: FormerLifeNotAwaited,
        "elector::leaving::a_member_that_was_dropped_can_be_started_again_at_once";
    a_call_given_up_that_ends_the_leadership: UnclaimedEndsLeadership, "elector::leaving::a_campaign_that_is_dropped_keeps_the_leadership";
    a_volatile_node_that_backs_two_leaders: VolatileBacksTwo,
        "protocol::rules::timing::a_volatile_member_gives_no_promise_during_its_quarantine";
    non_voters_counted: NonVotersCounted, "protocol::rules::strangers::non_voters_do_not_count";
    a_deleted_file_that_is_written_on: LostFileUnnoticed,
        "storage::lost::deleted_or_replaced_files_are_detected_and_rewritten";
    a_deleted_file_that_is_found_and_forgotten: LostFileForgotten,
        "storage::lost::deleted_or_replaced_files_are_detected_and_rewritten";
    a_replaced_disk_that_keeps_its_id: ReplacedDiskKept, "corrected_mistakes_heal";
    checkpoints_before_an_admission: CheckpointBeforeAdmission, "busy_leaders_admit_disks";
    a_commit_that_a_checkpoint_hides: CommitHiddenByCheckpoint, "busy_leaders_admit_disks";
    an_old_id_that_is_admitted_again: OldIdReadmitted,
        "protocol::rules::returned_disks::a_replaced_disk_never_asks_for_admission_under_its_old_id";
    a_disk_named_before_it_has_caught_up: NamedBeforeCatchUp,
        "protocol::rules::returned_disks::a_leader_names_a_disk_only_once_it_has_stored_the_members";
    a_name_that_two_processes_take_in_turn: RenewalUnlimited,
        "protocol::rules::returned_disks::a_process_takes_one_new_id_in_each_term";
    a_floor_that_is_ignored: FenceFloorIgnored, "protocol::rules::disks::bootstrap_starts_above_the_term_floor";
    a_last_member_at_its_old_term: RecoveredAtOldTerm,
        "storage::lost::recovery_leaves_one_member_with_a_term_above_every_fence";
    a_learned_record_told_before_it_is_durable: AdoptedBeforeDurable,
        "protocol::rules::learning::a_campaign_waits_for_a_record_that_is_being_written";
    a_leader_that_adopts: LeaderAdopts, "protocol::rules::learning::only_a_pre_candidate_adopts";
    observers_on_the_loop: ObserversOnLoop, "blocked_observers_cost_no_lease";
    a_lease_on_what_a_lost_disk_promised: LostDiskPromiseCounted,
        "protocol::rules::timing::the_promise_of_a_lost_disk_does_not_count_for_the_lease";
    a_long_promise_forgotten_early: PromiseMaxShortenedEarly,
        "protocol::rules::timing::the_stored_promise_is_lowered_only_after_longer_promises_end";
    an_own_timing_that_is_kept: OwnTimingKept,
        "protocol::rules::timing::a_follower_uses_its_leaders_election_timeout";
    a_short_promise_renewed_late: ShortPromiseRenewedLate,
        "protocol::rules::timing::a_promise_that_is_shorter_than_asked_is_renewed_before_it_ends";
    one_name_that_fills_the_queue: OneNameFillsQueue, "elector::undisturbed::one_name_cannot_fill_the_queue";
    foreign_requests_that_reach_the_core: ForeignLetIn, "elector::undisturbed::foreign_requests_are_refused_before_they_reach_the_core";
    margins_that_are_left_out: MarginsLeftOut, "elector::undisturbed::a_lease_that_its_margins_use_up_is_refused";
}

/// Simulates a cluster whose only problem is that its observers are blocked.
#[test]
fn blocked_observers_cost_no_lease() {
    let report = stack::steady(0, &Timing::default(), Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// Simulates mistakes and their undoing with the shipped defaults, in the core and the full stack.
#[test]
fn corrected_mistakes_heal() {
    for seed in MISTAKES..MISTAKES + 4 {
        let core = swarm::run(seed, Bias::None, Detail::Hash);
        for report in [core, stack::operate(seed, Detail::Hash).0] {
            assert!(report.violation.is_none(), "{report}");
        }
    }
}

/// V17 while the leader proclaims without pause, which needs a seed with distant members.
#[test]
fn busy_leaders_admit_disks() {
    for seed in MISTAKES..MISTAKES + 24 {
        let report = swarm::run(seed, Bias::None, Detail::Hash);
        assert!(report.violation.is_none(), "{report}");
    }
}

/// The control: without a fault the simulations pass, so the violations above come from the faults.
#[test]
fn without_a_fault_nothing_is_caught() {
    for bias in [Bias::Promises, Bias::Disks] {
        for seed in 0..200 {
            let report = swarm::run(seed, bias, Detail::Hash);
            assert!(report.violation.is_none(), "{bias:?}: {report}");
        }
    }
}

/// Every fault needs a detector in this file. `Mutant::PROTOCOLS` are exempt: they emulate other
/// protocols for comparison, and are not bugs.
#[test]
fn every_fault_has_a_test() {
    let looked_for = |mutant: &&Mutant| {
        Mutant::PROTOCOLS.contains(mutant) || notices().any(|notice| notice.mutant == **mutant)
    };
    let forgotten: Vec<&Mutant> = Mutant::ALL.iter().filter(|mutant| !looked_for(mutant)).collect();
    assert!(forgotten.is_empty(), "no net above is for {forgotten:?}");
}

fn notices() -> impl Iterator<Item = &'static Notice> {
    BY_SEEDS.iter().chain(BY_SHIPPED).chain(BY_STACK).chain(BY_TESTS)
}

#[test]
fn the_table_lists_the_test_of_each_fault() {
    let mut table = String::from(
        "# What notices which fault\n\n\
         Printed from `tests/mutants/caught.rs`, which runs every row. *Swarm* is the bare node in simulation, \
         *stack* whole electors,\nboth under faults that a seed draws: so many seeds at most, and one of \
         these properties does not hold.\n\n\
         | fault | what is wrong | noticed by |\n|---|---|---|\n",
    );
    for Notice { mutant, net, properties } in notices() {
        let by = match net {
            Net::Swarm(Bias::None, seeds) => format!("swarm, {seeds} seeds: "),
            Net::Swarm(bias, seeds) => {
                format!("swarm with {}, {seeds} seeds: ", format!("{bias:?}").to_lowercase())
            }
            Net::Shipped(seeds) => format!("swarm with the shipped defaults, {seeds} seeds: "),
            Net::Mistakes(seeds) => format!("swarm with mistakes, {seeds} seeds: "),
            Net::Stack(seeds) => format!("stack, {seeds} seeds: "),
            Net::Test(test) => format!("`{test}`"),
        };
        table += &format!("| `{mutant:?}` | {} | {by}{} |\n", mutant.rule(), properties.join(", "));
    }
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/table.md");
    if std::env::var_os("HUSTINGS_REWRITE").is_some() {
        std::fs::write(file, &table).expect("the table");
    }
    let written = std::fs::read_to_string(file).expect("the table");
    assert!(written == table, "table.md is older: run this test with HUSTINGS_REWRITE=1");
}
