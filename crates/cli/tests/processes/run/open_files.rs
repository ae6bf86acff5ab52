//! Members that have run out of open files.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::process::Command;

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};

use super::cluster::{HUSTINGS, RunCluster};
use crate::support::waiting::wait_for;

const NODES: [&str; 3] = ["a", "b", "c"];

fn limit_files(cluster: &RunCluster, node: &str, current: Option<u64>) {
    let limit = Rlimit { current, ..getrlimit(Resource::Nofile) };
    prlimit(Pid::from_raw(cluster.pid(node)), Resource::Nofile, limit).expect("a child");
}

#[test]
fn members_without_files_say_so_elect_a_leader_and_recover_with_whole_journals() {
    let mut cluster = RunCluster::three(&[], "work");
    let first = cluster.settle();
    let others = Vec::from_iter(NODES.into_iter().filter(|node| *node != first.node));

    // Only the standard streams fit. Files that are open already stay open.
    for node in &others {
        limit_files(&cluster, node, Some(3));
        let _caller = std::net::TcpStream::connect(cluster.address(node)).expect("it listens");
        cluster.wait_for_log(node, "cannot accept connections: check its limit of open files");
    }

    cluster.signal(&first.node, Signal::TERM);
    assert_eq!(cluster.exit_code(&first.node), Some(0));
    let second = cluster.note("start", 1);
    assert!(second.fence > first.fence);
    cluster.wait_for_log(&second.node, "the journal cannot be written");

    for node in &others {
        limit_files(&cluster, node, getrlimit(Resource::Nofile).current);
    }
    let leads = format!("{} leads term {}", second.node, second.fence);
    wait_for("an answer", || cluster.status(others[0]).contains(&leads));

    for node in &others {
        cluster.signal(node, Signal::TERM);
    }
    for node in &others {
        assert_eq!(cluster.exit_code(node), Some(0));
    }
    let mut check = Command::new(HUSTINGS);
    check.args(["check", "--strict"]).args(NODES).current_dir(cluster.path(""));
    let checked = check.output().expect("it runs");
    assert!(checked.status.success(), "{checked:?}");
}

#[test]
fn a_socket_without_files_says_so_once_and_then_serves_the_waiting_client() {
    let mut cluster = RunCluster::of(&[]);
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    cluster.spawn("a", member.args(["--socket", "lease.sock"]));
    wait_for("the socket", || cluster.path("lease.sock").exists());
    cluster.wait_for_log("a", "no client leads for");

    limit_files(&cluster, "a", Some(3));
    let mut client = UnixStream::connect(cluster.path("lease.sock")).expect("it listens");
    cluster.wait_for_log("a", "the socket cannot accept clients");
    limit_files(&cluster, "a", getrlimit(Resource::Nofile).current);

    client.write_all(b"not a request\n").expect("a connection");
    let answer = BufReader::new(client).lines().next().expect("a line").expect("text");
    assert!(answer.starts_with('{'), "{answer}");
    assert_eq!(cluster.log("a").matches("cannot accept clients").count(), 1);
}
