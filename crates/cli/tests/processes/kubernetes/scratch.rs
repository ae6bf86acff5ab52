//! The guide's "Without persistent volumes": each pod has an empty directory and a new address.

use super::kubelet::Kubelet;
use super::{GUARD, GUIDE, MANIFEST, node};

fn section() -> &'static str {
    GUIDE.split_once("## Without persistent volumes").expect("the section").1
}

/// Returns the shipped manifest with the guide's `emptyDir` in place of its volume claims.
fn manifest() -> String {
    let volume = "- {name: data, emptyDir: {}}";
    assert!(section().contains(volume));
    let (rest, _) = MANIFEST.split_once("  volumeClaimTemplates:").expect("the claims");
    format!("{rest}      {volume}\n")
}

/// Returns the lines of the section's first shell block, without comments.
fn commands() -> Vec<&'static str> {
    let lines = section().lines().skip_while(|line| *line != "```sh").skip(1);
    lines.take_while(|line| *line != "```").filter_map(|line| line.split(" #").next()).collect()
}

impl Kubelet {
    /// The kubelet acts only while the test waits, so the waiting is done here and not by kubectl.
    fn run_guide_command(&mut self, command: &str) {
        let arguments = command.trim_start_matches("kubectl ");
        match arguments.split(' ').next() {
            Some("until") => self.settle(3),
            Some("get") => self.until("no pods", |node| node.api.must(arguments).is_empty()),
            Some("delete") => drop(self.api.must(&format!("{arguments} --wait=false"))),
            _ => drop(self.api.must(arguments)),
        }
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn pods_on_empty_dirs_roll_out_and_come_back_after_a_lost_majority() {
        let Some(mut node) = node(true) else { return };
        // A shorter wait between pods, for two rollouts.
        node.api.apply(&manifest().replace("minReadySeconds: 10", "minReadySeconds: 1"));
        node.api.apply(GUARD);
        node.settle(3);

        node.fewest_ready = usize::MAX;
        node.run_guide_command(commands().last().expect("a command"));
        node.settle(3);
        assert_eq!((node.stopped.len(), node.fewest_ready), (3, 2));

        node.crash("planner-0");
        node.crash("planner-1");
        node.run_guide_command("kubectl delete pod planner-0 planner-1");
        node.until("the lost majority to be reported", |node| {
            node.check("planner-2").1.contains("too few members with their disks")
        });

        commands().into_iter().for_each(|command| node.run_guide_command(command));
        node.settle(3);
        node.until("a fence above the floor", |node| node.runtime.log().contains("fence 10047"));
        node.assert_work();
    }
}
