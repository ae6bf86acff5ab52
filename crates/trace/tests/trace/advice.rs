//! Every remedy names whom it concerns, states its price, and discards nothing that is in use.

use std::collections::BTreeSet;

use hustings::internal::conditions::{ConditionKind, Subject, pause_advice};
use hustings::status::WaitCode;
use hustings_trace::internal::advice::{Case, Restart, Situation, Target, remedy};
use hustings_trace::internal::explain::{Cause, Diagnosis};

const CASES: [Case<'_>; 20] = [
    Case::Usual,
    Case::SecondProcess,
    Case::FollowerDisk,
    Case::Finished,
    Case::Standby(None),
    Case::Standby(Some("drained")),
    Case::FailsOnlyOnLeader,
    Case::ReplacedDisk,
    Case::Restart(Restart::Run),
    Case::Restart(Restart::ContinuousJob),
    Case::Failed,
    Case::StillRuns,
    Case::Waits(Some(WaitCode::Backoff)),
    Case::Waits(Some(WaitCode::Clock)),
    Case::Waits(Some(WaitCode::Commit)),
    Case::Waits(Some(WaitCode::Member)),
    Case::Waits(Some(WaitCode::StuckAttempt)),
    Case::Waits(Some(WaitCode::Turn)),
    Case::Waits(Some(WaitCode::SetUp)),
    Case::NoJobs,
];

/// Each step that has a price, and the words of which one must state it.
const PRICES: [(&str, &[&str]); 10] = [
    ("tolerate_pauses", &["longer", "without work"]),
    ("`drain_limit`", &["may then wait"]),
    ("job cancel", &["lost", "loses"]),
    ("job pause", &["skips", "stops it"]),
    ("--clear-jobs", &["forgets"]),
    ("disk recover", &["forget"]),
    ("empty their disks", &["lost"]),
    ("ootstrap a new", &["forgets"]),
    ("restart the work", &["cuts off"]),
    ("higher `work_timeout`", &["later"]),
];

fn situations(job: &str) -> Vec<Situation<'_>> {
    let mut all = Vec::new();
    for kind in ConditionKind::ALL {
        let is_of_disk = |case: &Case<'_>| matches!(case, Case::SecondProcess | Case::FollowerDisk);
        let cases =
            CASES.iter().filter(|it| *kind == ConditionKind::DiskNotAdmitted || !is_of_disk(it));
        for case in cases {
            all.extend([None, Some("reporter"), Some("chief")].map(|leader| Situation {
                peers: BTreeSet::from(["named"]),
                jobs: BTreeSet::from([job]),
                leader,
                case: *case,
                ..Situation::new(*kind, ["reporter"])
            }));
        }
    }
    all
}

fn text(situation: &Situation<'_>) -> String {
    remedy(situation).text(&Target { address: Some("a:1".to_owned()), ..Target::default() })
}

fn assert_states_its_price(text: &str) {
    for (step, prices) in PRICES {
        assert!(!text.contains(step) || prices.iter().any(|it| text.contains(it)), "{text}");
    }
}

#[test]
fn each_remedy_of_a_condition_names_its_subject() {
    for it in situations("report").into_iter().filter(|it| it.case == Case::Usual) {
        let (text, is_led) = (text(&it), it.leader.is_some());
        let expected: &[&str] = match Subject::of(it.kind) {
            // While the others have a leader, it is the reporter that is cut off.
            _ if is_led && ["no_quorum", "no_leader"].contains(&it.kind.code()) => &["reporter"],
            Subject::Reporter => &["reporter"],
            Subject::Peers => &["named"],
            Subject::Both if is_led => &["named", "reporter"],
            Subject::Leader => it.leader.as_slice(),
            Subject::Both | Subject::Group => &[],
        };

        assert!(expected.iter().all(|node| text.contains(node)), "{it:?}: {text}");
        let is_elsewhere = matches!(Subject::of(it.kind), Subject::Peers | Subject::Group);
        assert!(!(is_elsewhere && text.starts_with("on reporter")), "{it:?}: {text}");
    }
}

#[test]
fn each_remedy_of_a_condition_states_its_price_and_keeps_declared_jobs() {
    for it in situations("report") {
        let text = text(&it);

        assert_states_its_price(&text);
        assert!(!text.contains("ADDRESS") && !text.contains("NAME"), "{text}");
        assert!(!text.contains("--clear-jobs") || it.case == Case::NoJobs, "{text}");
    }
}

#[test]
fn no_remedy_makes_a_healthy_leader_resign() {
    for it in situations("report").into_iter().filter(|it| it.case == Case::Usual) {
        assert!(!text(&it).contains("resign") || it.leader == Some("reporter"), "{it:?}");
    }
}

#[test]
fn no_remedy_has_a_name_as_code_or_as_a_flag() {
    for it in situations("x$(id);y") {
        assert!(!text(&it).contains("$(id)"), "{it:?}");
    }
    for it in situations("-nightly") {
        let text = text(&it);
        let mut commands = text.split('`').filter(|it| it.starts_with("hustings "));
        assert!(
            commands.all(|it| !it.contains("-nightly") || it.ends_with(" -- -nightly")),
            "{text}"
        );
    }
}

#[test]
fn each_remedy_of_a_cause_names_its_member_and_states_its_price() {
    use Cause::*;
    let of_group = [ColdStart, Planned, ShortTimeouts, SplitVote, JobLost, JobPaused];
    let all = [
        ColdStart,
        Planned,
        Crash,
        RestartLoop,
        Paused,
        StarvedCpu,
        OneWayCut,
        Cut,
        FlappingLink,
        ShortTimeouts,
        SlowDisk,
        FailedDisk,
        SplitVote,
        NoQuorum,
        Unknown,
        LostDisk,
        Misconfigured,
        WorkFailed,
        WorkStalled,
        WorkFinished,
        Drained,
        NoWorker,
        CertificateExpired,
        CommitStalled,
        WorkSilent,
        JobLost,
        JobUndeclared,
        StartFailed,
        JobPaused,
    ];

    for cause in all {
        let (about, support, against) = (vec!["faulty".into()], Vec::new(), Vec::new());
        let text = Diagnosis { cause, about, support, against }.advice().to_string();

        assert_states_its_price(&text);
        assert!(!text.contains("--clear-jobs"), "{text}");
        assert!(text.contains("faulty") || of_group.contains(&cause), "{cause:?}: {text}");
    }
}

#[test]
fn a_tolerance_is_advised_with_its_price_and_only_for_a_short_pause() {
    let advice = |ms| pause_advice(std::time::Duration::from_millis(ms));
    assert!(advice(3200).is_some_and(|it| it.contains("to 4s") && it.contains("5 s without work")));
    assert_eq!(advice(25_000), None);
}
