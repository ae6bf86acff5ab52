//! Work that ends while a second task works under the same leadership.

use std::fs;
use std::path::Path;

use hustings::{BoxError, GiveUp, Leadership, Service};
use rustix::process::Signal;
use tokio::sync::mpsc;

use super::replicas::{ALL, Replicas};
use super::{idle, replica, single};
use crate::support::process::{is_child, passed_in_child};
use crate::support::waiting::{until, wait_for};

/// Runs work beside a task that always wants to lead. The work names its member in the file `works`,
/// and gives up if a file `<member>.expired` exists.
async fn run_beside_a_task(service: Service) -> Result<(), BoxError> {
    let elector = service.elector().clone();
    let side_task = |lead: Leadership| async move {
        fs::write("side_task", lead.node().as_str())?;
        idle(lead).await
    };
    tokio::spawn(async move { elector.while_leader(side_task).await });

    let work = async |lead: Leadership| {
        fs::write("works", lead.node().as_str())?;
        let expired = format!("{}.expired", lead.node());
        tokio::select! {
            () = until("the order to give up", || Path::new(&expired).exists()) => {}
            _ = lead.lost() => return Ok(()),
        }
        Err(GiveUp::new("this host's key has expired").into())
    };
    service.run(work).await
}

/// Waits until the work and the second task both run on one of `replicas`.
fn worker_among(all: &Replicas, replicas: &[usize]) -> usize {
    let runs_both = |replica: &usize| {
        ["works", "side_task"].iter().all(|file| all.read(file) == format!("n{replica}"))
    };
    wait_for("the work", || replicas.iter().copied().find(runs_both))
}

fn all_but(replicas: &[usize]) -> Vec<usize> {
    ALL.into_iter().filter(|replica| !replicas.contains(replica)).collect()
}

#[test]
fn work_that_gives_up_moves_and_its_member_keeps_no_later_leadership() {
    if is_child() {
        return replica(run_beside_a_task);
    }
    let mut replicas = Replicas::start(&[]);
    let first = worker_among(&replicas, &ALL);

    fs::write(replicas.path(&format!("n{first}.expired")), "").unwrap();
    let second = worker_among(&replicas, &all_but(&[first]));
    wait_for("its probe", || replicas.answering("/ready/work", 503) == [first]);
    assert!(replicas.read_journals("why").contains("key has expired"));

    // Both members that remain have given up, so one of them leads, for the second task alone.
    fs::write(replicas.path(&format!("n{second}.expired")), "").unwrap();
    let third = worker_among(&replicas, &all_but(&[first, second]));
    assert!(replicas.stop(third, Signal::TERM).success());
    wait_for("the second task", || {
        !["", &format!("n{third}")].contains(&&*replicas.read("side_task"))
    });

    replicas.spawn(third);
    worker_among(&replicas, &[third]);
}

#[test]
fn work_that_gave_up_everywhere_pages_although_a_second_task_runs() {
    if is_child() {
        return replica(run_beside_a_task);
    }
    let replicas = Replicas::start(&[]);

    for replica in ALL {
        fs::write(replicas.path(&format!("n{replica}.expired")), "").unwrap();
    }

    for replica in ALL {
        wait_for("the log", || replicas.log(replica).contains("the work gave up"));
        wait_for("its probe", || replicas.answering("/ready/work", 503).contains(&replica));
        assert!(replicas.condition(replica, "work_absent").contains("gave up"));
    }
}

#[tokio::test]
async fn work_that_fails_pages_and_cuts_off_no_migration() {
    if passed_in_child() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let service = Service::start(single(data.path())).await.unwrap();
    let elector = service.elector().clone();
    let migration = elector.campaign().await.unwrap();

    let (began, mut starts) = mpsc::unbounded_channel();
    tokio::spawn(service.run(move |lead| {
        began.send(lead.fence()).unwrap();
        async { Err("no such table".into()) }
    }));

    for _ in 0..3 {
        assert_eq!(starts.recv().await, Some(migration.fence()));
    }
    let is_paging = || elector.conditions().iter().any(|it| it.kind.code() == "work_failing");
    until("the page", is_paging).await;
    assert!(migration.is_valid());
}
