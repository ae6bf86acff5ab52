//! Stages conditions in virtual time, beside a long run that may start only once.
//!
//! A condition without a scene, such as one that needs real certificates or clocks, is added to the
//! answer and to the journal of a healthy member instead.

mod operator;
mod scenes;
mod stage;

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use hustings::observer::ConditionKind::{self, JobGaveUp};
use hustings_trace::internal::advice::Target;
use hustings_trace::internal::judge::{Judgement, Problem};
use tokio::time::sleep;

use self::scenes::{SCENES, Scene};
use self::stage::Stage;

const SECOND: Duration = Duration::from_secs(1);
/// Members record a sign of life every 5 s.
const UNTIL_RECORDED: Duration = Duration::from_secs(12);

/// What an operator reads from a judgement.
#[derive(Debug, PartialEq)]
struct Reading {
    verdict: String,
    spare: Option<usize>,
    problems: BTreeSet<(String, Option<String>)>,
    remedies: BTreeSet<String>,
}

fn read(judgement: &Judgement) -> Reading {
    let Judgement { status, severity, voters, problems } = judgement;
    let target = Target { address: Some("member:1".to_owned()), ..Target::default() };

    let named = problems.iter().map(|it| (it.kind.code(), it.node.as_deref()));
    let remedies = problems.iter().filter_map(|problem| problem.remedy.as_ref());
    Reading {
        verdict: format!("{status:?} {severity:?}, blocks: {}", judgement.blocks_rollout()),
        spare: voters.spare,
        problems: named.map(|(code, node)| (code.to_owned(), node.map(str::to_owned))).collect(),
        remedies: remedies.map(|remedy| remedy.text(&target)).collect(),
    }
}

/// Returns a cluster on which the scene's conditions hold.
async fn staged(scene: &Scene) -> Stage {
    let stage = Stage::start(scene.settings).await;
    (scene.fault)(&stage).await;

    let has_all = async || {
        let held = stage.conditions().await;
        scene.raises.iter().all(|kind| held.contains(kind))
    };
    stage.wait_for(scene.name, 120 * SECOND, has_all).await;
    sleep(UNTIL_RECORDED).await;
    assert!(has_all().await, "{}: the conditions did not last", scene.name);
    stage
}

fn unstaged_conditions() -> impl Iterator<Item = ConditionKind> {
    let all = ConditionKind::ALL.iter().copied();
    all.filter(|kind| SCENES.iter().all(|scene| !scene.raises.contains(kind)))
}

/// A few scenes, with faults of members, of a disk and of jobs. The module `long` plays all.
fn sample() -> impl Iterator<Item = &'static Scene> {
    SCENES.iter().step_by(6)
}

/// Runs `check` on each of the scenes, so that one run shows each that fails.
fn in_each(
    scenes: impl Iterator<Item = &'static Scene>,
    check: impl AsyncFn(&Scene, Stage) + Sync,
) {
    let play = |scene: &Scene| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
        runtime.block_on(async { check(scene, staged(scene).await).await });
    };

    let fails = |scene: &&Scene| thread::scope(|scope| scope.spawn(|| play(scene)).join().is_err());
    let failed = Vec::from_iter(scenes.filter(fails).map(|scene| scene.name));
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn answers_and_journals_give_the_same_verdict_problems_and_remedies() {
    compare_routes(sample());
}

#[test]
fn each_remedy_ends_its_condition_and_loses_no_healthy_run() {
    follow_remedies(sample());
}

mod long {
    use super::SCENES;

    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn answers_and_journals_agree_in_every_scene() {
        super::compare_routes(SCENES.iter());
    }

    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn the_remedies_work_in_every_scene() {
        super::follow_remedies(SCENES.iter());
    }
}

fn compare_routes(scenes: impl Iterator<Item = &'static Scene>) {
    in_each(scenes, async |scene, stage| {
        assert_eq!(read(&stage.ask().await), read(&stage.read_journals()), "{}", scene.name);
    });
}

fn follow_remedies(scenes: impl Iterator<Item = &'static Scene>) {
    in_each(scenes, async |scene, stage| {
        let remedies = read(&stage.ask().await).remedies;
        let context = format!("{}: {remedies:#?}", scene.name);
        assert_eq!(stage.is_nightly_running(), scene.has_long_run, "{context}");

        // The operator does the repair that the words ask for, and pastes every command.
        if let Some(repair) = scene.repair {
            repair(&stage).await;
        }
        let verbs = operator::paste(&stage, &remedies).await;
        assert_eq!(verbs, scene.commands, "{context}");

        // Only a fault that costs the leader may leave a lost run behind.
        let is_left = |it: &Problem| !scene.has_long_run && it.condition() == Some(JobGaveUp);
        let is_healed = async || stage.ask().await.problems.iter().all(is_left);
        stage.wait_for(&context, 90 * SECOND, is_healed).await;

        if scene.has_long_run {
            stage.wait_for(&context, stage::NIGHTLY, async || !stage.is_nightly_running()).await;
            assert!(stage.has_nightly_succeeded(), "{context}");
        }
        assert!(stage.tokens().is_sorted(), "{context}");
    });
}

#[tokio::test(start_paused = true)]
async fn both_routes_agree_on_each_other_condition_and_its_remedy_loses_no_run() {
    let stage = Stage::start(scenes::usual).await;
    stage.settle().await;
    assert_eq!(read(&stage.ask().await).verdict, "Healthy None, blocks: false");
    assert_eq!(read(&stage.ask().await), read(&stage.read_journals()));

    let mut remedies = BTreeSet::new();
    for kind in unstaged_conditions() {
        let (answers, journals) = stage.judge_with(kind).await;
        assert_eq!(answers.codes(), [kind.code()]);
        assert_eq!(read(&answers), read(&journals));
        assert_eq!(read(&answers).remedies.len(), 1, "{kind:?}");

        // No such node runs here. The scene of the removed member pastes the same command.
        if kind != ConditionKind::UnknownNode {
            remedies.extend(read(&answers).remedies);
        }
    }

    assert!(stage.is_nightly_running());
    operator::paste(&stage, &remedies).await;
    stage.wait_for("its end", stage::NIGHTLY, async || !stage.is_nightly_running()).await;
    assert!(stage.has_nightly_succeeded(), "{remedies:#?}");
}

#[cfg(target_os = "linux")]
#[tokio::test(start_paused = true)]
async fn a_journal_that_cannot_be_written_is_shown_and_leaves_the_group_healthy() {
    let stage = Stage::start(|builder| builder.journal("/dev/full")).await;
    stage.settle().await;

    // The journals are written on other threads, in real time.
    let has_all = async || stage.ask().await.problems.len() == 3;
    stage.wait_for("three unwritten journals", 1_000 * SECOND, has_all).await;

    let reading = read(&stage.ask().await);
    assert_eq!(reading.verdict, "Healthy None, blocks: false");
    assert!(reading.problems.iter().all(|(code, _)| code == "journal_unwritten"), "{reading:?}");
    assert!(reading.remedies.iter().all(|it| it.starts_with("free space")), "{reading:?}");
}

#[tokio::test(start_paused = true)]
async fn a_drained_leader_is_not_said_to_lack_the_jobs() {
    let scene = SCENES.iter().find(|it| it.raises == [ConditionKind::LeadsWithoutWork]);
    let stage = staged(scene.expect("its scene")).await;

    // `job_undeclared` is raised after 30 s.
    sleep(60 * SECOND).await;

    assert!(!stage.conditions().await.contains(&ConditionKind::JobUndeclared));
    assert_eq!(read(&stage.ask().await).remedies.len(), 1);
}
