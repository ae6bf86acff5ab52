//! Embedded members with jobs and TLS, behind real TCP proxies.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::jobs::{Job, Jobs};
use hustings::{Elector, Leadership};

use crate::support::authority::Authority;
use crate::support::ports;
use crate::support::proxy::Proxies;
use crate::support::waiting::wait_for;

/// The member and the fence of each run of the frequent job.
type Runs = Arc<Mutex<Vec<(String, u64)>>>;

/// Returns a job for every second, and so many rare ones that the table needs several packets.
fn jobs(runs: Runs) -> Jobs {
    let frequent = Job::scheduled("frequent", "1s", move |lead: Leadership, _| {
        runs.lock().unwrap().push((lead.node().to_string(), lead.fence().get()));
        async { Ok(()) }
    });
    let rare = (0..50).map(|at| {
        Job::scheduled(format!("yearly-report-{at:030}"), "@yearly", |_, _| async { Ok(()) })
    });
    Jobs::new(rare.chain([frequent])).expect("valid jobs")
}

fn next_run(runs: &Runs) -> (String, u64) {
    runs.lock().unwrap().clear();
    wait_for("a run", || runs.lock().unwrap().pop())
}

#[test]
fn jobs_stay_through_a_proxy_restart_and_leave_a_host_that_loses_large_packets() {
    let data = tempfile::tempdir().expect("a directory");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let members = ["a", "b", "c"].map(|name| (name, ports::free()));
    let mut proxies = Proxies::between(&members);
    let authority = Authority::new();
    let runs = Runs::default();

    let electors = members.map(|(name, address)| {
        let peers = proxies.peers_of(name).into_iter().chain([(name.to_owned(), address.clone())]);
        let builder = Elector::builder().cluster("test").node(name).listen(address).peers(peers);
        let builder = builder.tls(authority.tls(&[name])).data_dir(data.path().join(name));
        let start = builder.tolerate_pauses(Duration::from_secs(2)).start();
        let elector = runtime.block_on(start).expect("it starts");

        let worker = elector.clone();
        let jobs = jobs(runs.clone());
        runtime.spawn(async move { worker.while_leader(|lead| jobs.run(lead)).await });
        elector
    });
    wait_for("readiness", || electors.iter().all(|elector| elector.readiness().is_ready()));
    let first = next_run(&runs);
    let leader = &first.0;

    proxies.restart(Duration::from_secs(1), |from, to| from == leader || to == leader);
    assert_eq!(next_run(&runs), first);

    proxies.lose_large_packets_of(leader);
    wait_for("a run elsewhere", || next_run(&runs).0 != *leader);
}
