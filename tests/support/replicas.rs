//! Runs an example of `Service` as three processes, on free ports.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::ports;
use crate::support::process::{self, ChildProcess};

/// Replaces a fixed address at the end of `text` with the one that [`Service`] has reserved for it.
pub fn with_free_port(text: String) -> String {
    match text.split_once("127.0.0.1:") {
        Some((scheme, port)) if port.parse::<u16>().is_ok() => {
            let address = std::env::var(format!("ADDRESS_FOR_{port}"));
            format!("{scheme}{}", address.expect("the test lists each port of its example"))
        }
        _ => text,
    }
}

/// The three replicas of an example, each a child that runs the current test.
pub struct Service {
    pub replicas: Vec<ChildProcess>,
    pub folder: tempfile::TempDir,
    /// The address that stands in for each port of the example.
    pub addresses: BTreeMap<usize, String>,
}

impl Service {
    /// `first_ports` are the example's ports for replica 0. The other replicas have the next two.
    pub fn start(first_ports: &[usize], prepare: impl Fn(&mut Command)) -> Service {
        Service::start_only(&["0", "1", "2"], first_ports, prepare)
    }

    /// Starts these of the three replicas.
    pub fn start_only(
        replicas: &[&str],
        first_ports: &[usize],
        prepare: impl Fn(&mut Command),
    ) -> Service {
        let fixed_ports = first_ports.iter().flat_map(|first| *first..first + 3);
        let addresses = fixed_ports.map(|port| (port, ports::free())).collect();
        let folder = tempfile::tempdir().expect("a folder");
        let mut service = Service { replicas: Vec::new(), folder, addresses };
        let peers = [0, 1, 2].map(|n| format!("n{n}={}", service.addresses[&(first_ports[0] + n)]));

        for &replica in replicas {
            let mut program = process::child_running(
                &process::this_binary(),
                &[replica],
                &process::current_test(),
            );
            program.current_dir(service.folder.path()).stdout(Stdio::null());
            for (port, address) in &service.addresses {
                program.env(format!("ADDRESS_FOR_{port}"), address);
            }
            program.env("HUSTINGS_CLUSTER", "planner").env("HUSTINGS_PEERS", peers.join(","));
            program.env("HUSTINGS_ID", format!("n{replica}"));
            program.env("HUSTINGS_DATA", format!("data/n{replica}"));
            prepare(&mut program);
            service.replicas.push(ChildProcess::spawn(&mut program));
        }
        service
    }

    pub fn terminate(&self, replica: usize) {
        let pid = Pid::from_raw(self.replicas[replica].pid()).expect("a process");
        kill_process(pid, Signal::TERM).expect("it runs");
    }
}
