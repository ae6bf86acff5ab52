//! `examples/kubernetes` under the real API server and controllers, with a member process for each pod.
//!
//! In the tests, `node` is a `Kubelet`: a stand-in for the Kubernetes node that runs the pods. The
//! *guard* is the admission policy in `rollout-guard.yaml`. It *holds* a pod by refusing to let the
//! controller delete it, if that could cost the quorum. The *check* is the health check command in
//! `docs/kubernetes.md`.
#![cfg(target_os = "linux")]

mod container;
mod control_plane;
mod guard;
mod kubelet;
mod scratch;
mod web;

use std::path::Path;
use std::sync::{Mutex, PoisonError};

use serde_json::{Value, json};

use crate::support::process;
use kubelet::Kubelet;

const MANIFEST: &str = include_str!("../../../../examples/kubernetes/planner.yaml");
const GUARD: &str = include_str!("../../../../examples/kubernetes/rollout-guard.yaml");
const GUIDE: &str = include_str!("../../../../docs/kubernetes.md");

/// Runs the current test in new network and PID namespaces, so that it leaves nothing behind. Returns
/// the node in there, and `None` outside once the test has passed.
fn node(ipv6: bool) -> Option<Kubelet> {
    if process::is_child() {
        container::host("ip link set dev lo up");
        return Some(Kubelet::start(ipv6));
    }

    // Several control planes at once would starve the members on a small machine.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);

    let binary = process::this_binary();
    let flags = ["--net", "--pid", "--kill-child", "--mount-proc", binary.to_str().expect("UTF-8")];
    let mut child = process::child_running(Path::new("unshare"), &flags, &process::current_test());
    let output = child.output().expect("unshare starts");
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success() && out.contains("ok. 1 passed"), "{out}{err}");
    None
}

/// Three pods of the manifest as it is shipped, on an IPv6-only network.
fn started() -> Option<Kubelet> {
    let mut node = node(true)?;
    node.api.apply(MANIFEST);
    node.settle(3);
    Some(node)
}

impl Kubelet {
    fn set(&self) -> Value {
        self.api.list("apis/apps/v1", "statefulsets").remove(0)
    }

    fn has_seen_the_change(&self) -> bool {
        let set = self.set();
        set["status"]["observedGeneration"] == set["metadata"]["generation"]
    }

    /// Waits until so many pods are up to date and ready.
    fn await_pods(&mut self, pods: usize) {
        self.until("the pods to be up to date and ready", |node| {
            let counts = ["replicas", "updatedReplicas", "readyReplicas"];
            let has_all_pods = |set: Value| counts.iter().all(|count| set["status"][count] == pods);
            node.has_seen_the_change() && has_all_pods(node.set()) && node.ready().len() == pods
        });
    }

    /// Like `await_pods`, and then waits until the guide's health check passes.
    fn settle(&mut self, pods: usize) {
        self.await_pods(pods);
        self.until("the check to pass", |node| node.check(node.ready()[0]).0);
    }

    /// Runs the guide's check in this pod: whether it passes, and what it prints.
    fn check(&self, pod: &str) -> (bool, String) {
        let line = GUIDE.lines().find_map(|line| line.strip_prefix("kubectl exec planner-0 -- "));
        let output = self.container(pod).exec(line.expect("the guide has a check"));
        assert!(!output.stdout.is_empty() && output.stderr.is_empty(), "{output:?}");
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn begin_rollout(&mut self, version: u32) {
        (self.fewest_ready, self.stopped) = (usize::MAX, Vec::new());
        self.api.must(&format!("set image statefulset/planner planner=planner:{version}"));
    }

    /// Whether the guard would keep the controller from deleting this pod.
    fn guard_holds(&self, pod: &str) -> bool {
        let controller = "system:serviceaccount:kube-system:statefulset-controller";
        let delete = format!("delete pod {pod} --dry-run=server --as={controller}");
        let answer = self.api.kubectl(&delete, "");
        answer.inspect_err(|error| assert!(error.contains("cost the quorum"), "{error}")).is_err()
    }

    /// Whether the eviction is granted, once the budget has counted the pods that are ready.
    fn evict(&mut self, pod: &str) -> bool {
        self.until("the budget to be up to date", |node| {
            let budget = node.api.list("apis/policy/v1", "poddisruptionbudgets").remove(0);
            budget["status"]["currentHealthy"] == node.ready().len()
                && budget["status"]["observedGeneration"] == budget["metadata"]["generation"]
        });
        self.evict_at_once(pod)
    }

    fn evict_at_once(&self, pod: &str) -> bool {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction"});
        let answer = self.api.post(pod, "eviction", eviction);
        answer.inspect_err(|error| assert!(error.contains("disruption budget"), "{error}")).is_ok()
    }

    /// Work has run as the manifest's user, with rising fences.
    fn assert_work(&mut self) {
        self.until("work", |node| node.runtime.log().contains("working on planner-"));
        let log = self.runtime.log();
        let fences = log.lines().filter_map(|line| line.split_once(" as user 10001 with fence "));
        let fences: Vec<u64> = fences.map(|(_, fence)| fence.parse().expect("a fence")).collect();
        assert!(!fences.is_empty() && fences.is_sorted_by(|a, b| a < b), "{fences:?}");
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn a_standby_command_that_cannot_start_stops_the_rollout_at_the_first_pod() {
        let Some(mut node) = started() else { return };
        node.api.apply(&MANIFEST.replace("run, --, planner]", r#"run, --standby, --, "false"]"#));
        node.until("the first pod to stop", |node| !node.stopped.is_empty());

        // The backoff reaches its cap after 6 s. Three more exits outlast minReadySeconds.
        node.until("a crash loop", |node| node.runtime.log().contains("starts again in 5s"));
        node.until("more exits", |node| {
            node.runtime.log().matches("starts again in 5s").count() > 3
        });
        assert_eq!(node.stopped, ["planner-2"]);
        assert_eq!(node.ready().len(), 2);
    }

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn a_rollout_keeps_the_quorum_and_the_guard_holds_it_while_a_pod_is_unready() {
        let Some(mut node) = started() else { return };
        node.begin_rollout(2);
        node.until("a new pod", |node| node.stopped.len() == 1 && node.ready().len() == 3);
        let ready_since = std::time::Instant::now();
        node.until("the second pod to stop", |node| node.stopped.len() == 2);
        assert!(ready_since.elapsed().as_secs() >= 5, "minReadySeconds is ignored");
        node.settle(3);
        assert_eq!(node.stopped, ["planner-2", "planner-1", "planner-0"]);
        assert_eq!(node.fewest_ready, 2);

        node.api.apply(GUARD);
        node.crash("planner-0");
        node.until("the guard to be in force", |node| node.guard_holds("planner-2"));
        node.begin_rollout(3);
        node.until("the guard to refuse", |node| {
            node.api.must("get events").contains("cost the quorum") || !node.stopped.is_empty()
        });
        assert_eq!(node.stopped, [""; 0]);

        node.api.must("delete pod planner-0 --wait=false");
        node.settle(3);
        assert_eq!(node.stopped, ["planner-0", "planner-2", "planner-1"]);
        assert_eq!(node.fewest_ready, 2);
        node.assert_work();
    }

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn without_the_guard_a_rollout_needs_the_feature_gate_or_the_check() {
        let Some(mut node) = started() else { return };
        node.container("planner-0").partition("add");
        for pod in ["planner-0", "planner-1"] {
            assert!(!node.check(pod).0, "a partition, seen from {pod}");
        }
        node.until("one more sync, which would notice a deleted pod", |_| true);
        assert_eq!(node.ready().len(), 3, "Kubernetes does not see the partition");
        node.container("planner-0").partition("delete");
        node.settle(3);

        node.crash("planner-0");
        let (passes, table) = node.check("planner-1");
        assert!(!passes && table.contains("does not answer"), "{table}");

        node.api.start_controllers("--feature-gates=MaxUnavailableStatefulSet=true");
        node.begin_rollout(2);
        node.until("the controller to act", Kubelet::has_seen_the_change);
        node.until("one more sync, which would notice a deleted pod", |_| true);
        assert_eq!(node.stopped, [""; 0]);

        node.api.start_controllers("--feature-gates=MaxUnavailableStatefulSet=false");
        node.until("the rollout to go on", |node| !node.stopped.is_empty());
        assert_eq!(node.fewest_ready, 1, "the guide says that this loses the quorum");
        node.restart("planner-0");
        node.settle(3);
        node.assert_work();
    }

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn evictions_and_scaling_keep_the_quorum() {
        let Some(mut node) = started() else { return };
        node.api.apply(GUARD);
        node.fewest_ready = usize::MAX;
        assert!(node.evict("planner-1"));
        assert!(!node.evict_at_once("planner-2"), "one at a time");
        node.until("the pod to stop", |node| node.stopped == ["planner-1"]);
        node.settle(3);
        node.crash("planner-0");
        assert!(!node.evict("planner-2"), "planner-0 is down");
        node.restart("planner-0");
        node.settle(3);

        node.api.must("scale statefulset planner --replicas=5");
        node.settle(5);
        assert!(node.check("planner-0").1.contains("planner-4"));

        let budget = |n| format!(r#"patch pdb planner -p {{"spec":{{"maxUnavailable":{n}}}}}"#);
        node.api.must(&budget(0));
        node.api.must("scale statefulset planner --replicas=3");
        node.await_pods(3);
        let (passes, table) = node.check("planner-0");
        assert!(!passes && table.contains("planner-3"), "it still has a vote: {table}");
        assert!(!node.evict("planner-2"));
        node.settle(3);
        assert!(!node.check("planner-0").1.contains("planner-3"));

        node.api.must(&budget(1));
        assert!(node.evict("planner-2"));
        node.until("the pod to stop", |node| node.stopped.ends_with(&["planner-2".to_owned()]));
        node.settle(3);

        // A removed pod returns with its old disk.
        node.api.must("scale statefulset planner --replicas=4");
        node.settle(4);
        assert_eq!(node.fewest_ready, 2);
        node.assert_work();
    }

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn pods_start_without_ipv6_from_ordinal_9_with_full_names_and_keys_of_their_own() {
        let Some(mut node) = node(false) else { return };
        let (_, volume) = GUIDE.split_once("```yaml\n- name: tls\n").expect("the guide's volume");
        let (volume, _) = volume.split_once("```").expect("its end");
        let cert_manager = volume.trim().replace('\n', "\n      ");

        let mut manifest = MANIFEST.to_owned();
        for (old, new) in [
            ("  replicas: 3\n", "  replicas: 4\n  ordinals: {start: 9}\n"),
            ("      enableServiceLinks", "      setHostnameAsFQDN: true\n      enableServiceLinks"),
            ("secret: {secretName: planner-tls, defaultMode: 0440}", cert_manager.as_str()),
            ("SERVICE, value: planner", "SERVICE, value: planner.team.svc.cluster.local"),
            (
                " env:\n",
                " env:\n        - {name: HUSTINGS_STATEFULSET_FIRST_ORDINAL, value: '9'}\n",
            ),
        ] {
            assert!(manifest.contains(old), "{old}");
            manifest = manifest.replace(old, new);
        }

        node.api.apply(&manifest);
        node.settle(4);
        let table = node.check("planner-9").1;
        assert!(table.contains("planner-12.planner.team.svc.cluster.local:7300"), "{table}");
        node.assert_work();

        node.api.apply(&GUARD.replace(r#"first, expression: "0""#, r#"first, expression: "9""#));
        node.await_policies();
        assert!(!node.guard_holds("planner-12"));
        node.crash("planner-9");
        node.until("the guard to hold", |node| node.guard_holds("planner-12"));
    }
}
