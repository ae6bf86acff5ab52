//! A cluster outlives its first hosts: every member is replaced twice, and no list of peers is ever
//! updated.

use std::process::Command;

use hustings::status::Status;

use super::member::{NodeCluster, wait_for};

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn every_member_is_replaced_twice_with_a_full_restart_between() {
    let mut site = Site::bootstrap(["a1", "b1", "c1"]);
    for generation in [["a2", "b2", "c2"], ["a3", "b3", "c3"]] {
        for id in generation {
            site.replace_oldest(id);
        }

        let before = site.settle();
        site.restart_all();
        assert!(site.settle() > before, "the fence rises across a full restart");
        site.fail_over();
    }
}

/// A member on a host of its own.
struct Host {
    id: &'static str,
    process: NodeCluster,
    /// The flags of its first start, which every restart repeats.
    options: Vec<String>,
}

impl Host {
    fn new(id: &'static str) -> Host {
        // The default timing tolerates pauses, so a busy machine ends no leadership in mid-change.
        let mut process = NodeCluster::plain(&[id]);
        process.set("RUST_LOG", "error");
        Host { id, process, options: Vec::new() }
    }

    fn address(&self) -> &str {
        self.process.address(self.id)
    }

    fn as_peer(&self) -> [String; 2] {
        ["--peer".to_owned(), format!("{}={}", self.id, self.address())]
    }

    fn start(&mut self) {
        let options: Vec<&str> = self.options.iter().map(String::as_str).collect();
        self.process.start_with(self.id, &options);
    }

    fn status(&self) -> Option<Status> {
        self.process.status(self.id)
    }

    /// The fence under which its work runs, if it does.
    fn fence(&self) -> Option<u64> {
        self.process.leader(&[])?;
        let lines = self.process.lines_after(self.id, 0);
        lines.iter().rev().find_map(|line| line.split_once("fencing token ")?.1.parse().ok())
    }

    /// Runs an admin command of the CLI through this member.
    fn command(&self, command: &str, arguments: &[&str]) -> Result<(), String> {
        let mut tool = Command::new(env!("CARGO_BIN_EXE_hustings"));
        let output = tool.args([command, self.address()]).args(arguments).output();
        let output = output.expect("the CLI starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(()) } else { Err(text) }
    }
}

struct Site {
    /// The oldest first.
    hosts: Vec<Host>,
    /// The newest fence that was seen.
    fence: u64,
}

impl Site {
    fn bootstrap(ids: [&'static str; 3]) -> Site {
        let mut hosts = Vec::from(ids.map(Host::new));
        for at in 0..hosts.len() {
            let others = hosts.iter().filter(|host| host.id != ids[at]);
            hosts[at].options = others.flat_map(Host::as_peer).collect();
            hosts[at].start();
        }
        let mut site = Site { hosts, fence: 0 };
        site.settle();
        site
    }

    /// Waits until exactly these members vote, are ready, and follow a leader that works. Returns its
    /// fence.
    fn settle(&mut self) -> u64 {
        let mut ids: Vec<&str> = self.hosts.iter().map(|host| host.id).collect();
        ids.sort_unstable();
        let fence = wait_for(&format!("{ids:?} to be ready under one leader"), || {
            let (leader, fence) = self.leader()?;
            let follows = |host: &Host| {
                host.status().is_some_and(|status| {
                    let voters = status.members.iter().filter(|member| member.voter);
                    status.ready
                        && status.leader.is_some_and(|it| it.as_str() == self.hosts[leader].id)
                        && voters.map(|member| member.node.as_str()).eq(ids.iter().copied())
                })
            };
            self.hosts.iter().all(follows).then_some(fence)
        });

        assert!(fence >= self.fence, "fence {fence} after {}", self.fence);
        self.fence = fence;
        fence
    }

    /// Returns the index and the fence of the working host with the highest fence.
    fn leader(&self) -> Option<(usize, u64)> {
        let working = self.hosts.iter().enumerate().filter_map(|(at, it)| Some((at, it.fence()?)));
        working.max_by_key(|(_, fence)| *fence)
    }

    /// Commands go through the oldest member that stays, whose list is the most outdated.
    fn replace_oldest(&mut self, id: &'static str) {
        let mut new = Host::new(id);
        new.options = self.hosts.iter().flat_map(Host::as_peer).collect();
        new.options.push("--join".to_owned());
        new.start();
        wait_for("the new member to listen", || new.status());
        assert_eq!(self.hosts[1].command("add-member", &[id, new.address()]), Ok(()));
        self.hosts.push(new);
        self.settle();

        if self.leader().is_some_and(|(at, _)| at == 0) {
            assert_eq!(self.hosts[1].command("transfer", &["--to-member", id]), Ok(()));
            wait_for("the successor to work", || self.leader().filter(|(at, _)| *at != 0));
            self.settle();
        }

        assert_eq!(self.hosts[1].command("remove-member", &[self.hosts[0].id]), Ok(()));
        self.hosts.remove(0);
        self.settle();
    }

    /// The newest member starts last, when the two whose lists lack it have a leader.
    fn restart_all(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.process.kill(host.id));
        self.hosts[..2].iter_mut().for_each(Host::start);
        wait_for("two of three to elect a leader", || self.hosts[..2].iter().find_map(Host::fence));
        self.hosts[2].start();
    }

    fn fail_over(&mut self) {
        let (at, fence) = wait_for("a leader", || self.leader());
        let killed = &mut self.hosts[at];
        killed.process.kill(killed.id);
        wait_for("a successor", || self.leader().filter(|(_, next)| *next > fence));
        self.hosts[at].start();
        self.settle();
    }
}
