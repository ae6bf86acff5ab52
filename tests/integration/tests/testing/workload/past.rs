//! A past must not change the answer: `why` says the same about an incident on a new cluster and on
//! one with deploys and earlier faults.

mod alone;
mod selection;
mod stage;

use hustings_trace::internal::explain::{Cause, Review, Wanted, explain};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use self::stage::{APART, DAY, Evidence, Pace, Setup, Stage, explains, screen};
use super::*;

/// The time from a fault, or from its repair, until the operator asks.
const ASKED_AFTER: Duration = Duration::from_secs(30);
/// After this time, a fault no longer counts towards a loop or a flapping link.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(16);
/// A size limit at which a journal is thinned within minutes.
const SMALL_JOURNAL: u64 = 128 * 1024;

#[derive(Debug, Clone, Copy)]
enum Fault {
    LeaderCrash,
    FollowerCrash,
    LostQuorum,
    PausedLeader,
    LeaderCutOff,
    FollowerCutOff,
    DatabaseDown,
    LeaderWithoutDatabase,
}

#[derive(Debug, Clone, Copy)]
enum Incident {
    Ongoing(Fault),
    Over(Fault),
}

const INCIDENTS: [Incident; 14] = [
    Incident::Ongoing(Fault::LeaderCrash),
    Incident::Over(Fault::LeaderCrash),
    Incident::Ongoing(Fault::FollowerCrash),
    Incident::Over(Fault::FollowerCrash),
    Incident::Ongoing(Fault::LostQuorum),
    Incident::Over(Fault::LostQuorum),
    Incident::Over(Fault::PausedLeader),
    Incident::Ongoing(Fault::LeaderCutOff),
    Incident::Over(Fault::LeaderCutOff),
    Incident::Ongoing(Fault::FollowerCutOff),
    Incident::Over(Fault::FollowerCutOff),
    Incident::Ongoing(Fault::DatabaseDown),
    Incident::Over(Fault::DatabaseDown),
    Incident::Ongoing(Fault::LeaderWithoutDatabase),
];

impl Fault {
    fn cause(self) -> Cause {
        match self {
            Fault::LeaderCrash | Fault::FollowerCrash => Cause::Crash,
            Fault::LostQuorum => Cause::NoQuorum,
            Fault::PausedLeader => Cause::Paused,
            Fault::LeaderCutOff | Fault::FollowerCutOff => Cause::Cut,
            Fault::DatabaseDown | Fault::LeaderWithoutDatabase => Cause::WorkFailed,
        }
    }

    /// Returns the members that it hits.
    async fn begin(self, stage: &Stage) -> Vec<NodeId> {
        let hit = match self {
            Fault::FollowerCrash | Fault::FollowerCutOff => stage.followers().await[..1].to_vec(),
            Fault::LostQuorum => stage.followers().await,
            Fault::DatabaseDown => stage.voters(),
            _ => vec![stage.cluster.leader().await],
        };

        match self {
            Fault::LeaderCrash | Fault::FollowerCrash | Fault::LostQuorum => stage.kill(&hit).await,
            Fault::PausedLeader => stage.cluster.pause(&hit[0], SECOND * 7),
            Fault::LeaderCutOff | Fault::FollowerCutOff => stage.cluster.partition(&hit),
            Fault::DatabaseDown | Fault::LeaderWithoutDatabase => {
                stage.work.cut_database_from(hit.clone());
            }
        }
        hit
    }

    async fn repair(self, stage: &Stage, hit: &[NodeId]) {
        match self {
            Fault::LeaderCrash | Fault::FollowerCrash => stage.revive(hit).await,
            // To be safe, the operator restarts every member.
            Fault::LostQuorum => {
                stage.revive(hit).await;
                stage.wait(SECOND * 15).await;
                stage.deploy().await;
            }
            Fault::PausedLeader => {}
            Fault::LeaderCutOff | Fault::FollowerCutOff => stage.cluster.heal(),
            Fault::DatabaseDown | Fault::LeaderWithoutDatabase => stage.work.cut_database_from([]),
        }
    }
}

/// One event of a cluster's past.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Event {
    Deploys(u32),
    LeaderCrash,
    FollowerCrash,
    LostQuorum,
    DatabaseOutage,
    /// All members are down for these days. No other time passes at so little cost.
    PowerCut(u32),
    Readmission,
    /// The cluster began with a fourth member.
    Retirement,
    /// The journals are small, and the members run until one has been thinned.
    Thinning,
}

impl Event {
    async fn happen(self, stage: &mut Stage) {
        match self {
            Event::Deploys(count) => {
                for _ in 0..count {
                    stage.deploy().await;
                }
            }
            Event::LeaderCrash => stage.crash(&[stage.cluster.leader().await], SECOND * 20).await,
            Event::FollowerCrash => stage.crash(&stage.followers().await[..1], SECOND * 20).await,
            Event::LostQuorum => stage.crash(&stage.followers().await, MINUTE * 3).await,
            Event::DatabaseOutage => {
                stage.work.cut_database_from(stage.voters());
                stage.wait(MINUTE * 2).await;
                stage.work.cut_database_from([]);
                stage.wait(MINUTE).await;
            }
            Event::PowerCut(days) => stage.crash(&stage.voters(), DAY * days).await,
            Event::Readmission => stage.readmit_follower().await,
            Event::Retirement => stage.retire_follower().await,
            Event::Thinning => {
                while !stage.evidence().is_thinned {
                    stage.wait(MINUTE * 2).await;
                }
            }
        }
        stage.wait(SECOND * 10).await;
    }
}

/// Returns some of the kinds of event, in a random order.
fn draw_past(seed: u64) -> Vec<Event> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut past = vec![
        Event::Deploys(random.random_range(1..=3)),
        Event::LeaderCrash,
        Event::FollowerCrash,
        Event::LostQuorum,
        Event::DatabaseOutage,
        Event::PowerCut(random.random_range(1..=4)),
        Event::Readmission,
        Event::Retirement,
        Event::Thinning,
    ];
    past.retain(|_| random.random_bool(0.6));
    past.shuffle(&mut random);
    past
}

/// What must not depend on the past.
#[derive(Debug, PartialEq)]
struct Answer {
    explains_incident: bool,
    cause: Cause,
    /// Whether the cause names a member that the fault hit, and one that it spared.
    names: (bool, bool),
    steps: Vec<String>,
}

impl Answer {
    /// Stages the incident, and returns the answer with the report that gave it.
    async fn to(incident: Incident, stage: &Stage, seed: u64) -> (Answer, String) {
        // The seed decides whether the fault interrupts a run.
        stage.align(SECOND / 20 + SECOND / 2 * u32::try_from(seed % 4).unwrap()).await;
        let began = stage.now();
        let runs_before = stage.work.done("frequent").len();
        let (Incident::Ongoing(fault) | Incident::Over(fault)) = incident;
        let hit = fault.begin(stage).await;
        stage.wait(ASKED_AFTER).await;
        if let Incident::Over(_) = incident {
            fault.repair(stage, &hit).await;
            stage.wait(ASKED_AFTER).await;
        }

        let evidence = stage.evidence();
        let why = evidence.why(Wanted::Newest);
        assert_explain_agrees(&evidence, &why);

        // Whether a short fault costs a run is a matter of chance. So the step for a run that was
        // lost is checked against the workload, and not against the other cluster.
        let mut steps: Vec<String> = serde_json::from_value(why.to_json()["steps"].take()).unwrap();
        if stage.has_lost_a_run(runs_before) {
            let retry = steps.iter().position(|it| it.contains("job retry ADDRESS frequent"));
            steps.remove(retry.unwrap_or_else(|| panic!("{incident:?} lost a run:\n{why}")));
        }

        let diagnosis = &why.explanation.as_ref().unwrap().cause;
        let is_hit = |name: &str| hit.iter().any(|node| node.as_str() == name);
        let about = || diagnosis.about.iter();
        let answer = Answer {
            explains_incident: explains(&why, began),
            cause: diagnosis.cause,
            names: (about().any(|it| is_hit(it)), about().any(|it| !is_hit(it))),
            steps: steps.iter().map(|step| without_names_and_times(step)).collect(),
        };
        (answer, format!("staged at {began} on {hit:?}\n{}", screen(&why).join("\n")))
    }
}

fn assert_explain_agrees(evidence: &Evidence, why: &Review) {
    let short = why.explanation.as_ref().unwrap();
    let full = explain(&evidence.history, Wanted::Newest).unwrap();
    assert_eq!((full.from, &full.cause), (short.from, &short.cause));

    // The incident's title follows the first empty line.
    let title = |text: String| text.split("\n\n").nth(1)?.lines().next().map(str::to_owned);
    assert_eq!(title(why.to_string()).unwrap(), title(why.brief()).unwrap());
}

fn without_names_and_times(step: &str) -> String {
    // `--all` would also repeat the losses of the past, so it is offered only without those.
    let step = step.replace("--all`", "--due TIME`");
    let words = step.split(' ').map(|word| match word.as_bytes() {
        _ if word.starts_with("node-") => "NAME",
        [_, _, b':', b'0'..=b'9', ..] | [b'2', _, _, _, b'-', ..] => "TIME",
        _ => word,
    });
    Vec::from_iter(words).join(" ")
}

/// Stages the incident on a new cluster and after `past`. The error has both reports.
async fn compare(incident: Incident, past: &[Event], seed: u64, pace: Pace) -> Result<(), String> {
    let mut setup = Setup { seed, pace, ..Setup::default() };
    let fresh = Stage::start(setup).await;
    let (expected, fresh_report) = Answer::to(incident, &fresh, seed).await;
    drop(fresh);

    if past.contains(&Event::Retirement) {
        setup.size += 1;
    }
    if past.contains(&Event::Thinning) {
        setup.journal_bytes_max = SMALL_JOURNAL;
    }
    let mut stage = Stage::start(setup).await;
    for event in past {
        event.happen(&mut stage).await;
    }
    let is_long_ago = matches!(past.last(), Some(Event::PowerCut(_)));
    stage.wait(if is_long_ago { APART } else { FORGOTTEN_AFTER }).await;
    let (answer, report) = Answer::to(incident, &stage, seed).await;

    let (Incident::Ongoing(fault) | Incident::Over(fault)) = incident;
    let is_right = expected.explains_incident && expected.cause == fault.cause();
    if is_right && answer == expected {
        return Ok(());
    }
    Err(format!(
        "=== {incident:?}, seed {seed}, {pace:?}\n\
         --- on a new cluster: {expected:?}\n{fresh_report}\n\
         --- after {past:?}: {answer:?}\n{report}\n"
    ))
}

#[tokio::test(start_paused = true)]
async fn a_short_past_changes_no_answer() {
    let cases = [
        (Incident::Ongoing(Fault::FollowerCrash), [Event::Thinning, Event::LeaderCrash]),
        (Incident::Over(Fault::LostQuorum), [Event::Retirement, Event::Deploys(2)]),
        (Incident::Ongoing(Fault::DatabaseDown), [Event::Readmission, Event::FollowerCrash]),
    ];

    for (seed, (incident, past)) in (0..).zip(cases) {
        let past = [&past[..], &[Event::PowerCut(2)]].concat();
        if let Err(reports) = compare(incident, &past, seed, Pace::Slow).await {
            panic!("{reports}");
        }
    }
}

mod long {
    use super::*;

    async fn assert_no_answer_changes(seeds: std::ops::Range<u64>, pace: Pace) {
        let mut failures = Vec::new();
        for seed in seeds {
            let incident = INCIDENTS[usize::try_from(seed).unwrap() % INCIDENTS.len()];
            failures.extend(compare(incident, &draw_past(seed), seed, pace).await.err());
        }
        assert!(failures.is_empty(), "{}", failures.concat());
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn no_past_changes_an_answer_at_the_reference_pace() {
        assert_no_answer_changes(100..114, Pace::Reference).await;
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn no_past_changes_an_answer_at_a_slow_pace() {
        assert_no_answer_changes(200..228, Pace::Slow).await;
    }
}
