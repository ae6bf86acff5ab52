//! Tests `examples/kubernetes/rollout-guard.yaml` through its deletion and a broken application.
//!
//! The guard is an admission policy. It *holds* a pod by refusing to let the controller delete it,
//! if that could cost the quorum. `node` is the tests' stand-in for the kubelet.

use serde_json::json;

use super::kubelet::Kubelet;
use super::{GUARD, MANIFEST, node, started};

impl Kubelet {
    /// Waits until the API server acts on all changes of policies so far. It loads them in order, so
    /// this adds one more that forbids a marker, and waits for the refusal.
    pub(super) fn await_policies(&mut self) {
        let api = "admissionregistration.k8s.io/v1";
        let markers = self.api.must("get validatingadmissionpolicies -o name");
        let name = format!("marker-{}", markers.matches("/marker-").count());
        let rule = json!({
            "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"],
            "operations": ["CREATE"], "resourceNames": [name],
        });
        let policy = json!({
            "matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}],
        });
        let binding = json!({"policyName": name, "validationActions": ["Deny"]});

        for (kind, spec) in [("Policy", policy), ("PolicyBinding", binding)] {
            let kind = format!("ValidatingAdmission{kind}");
            let object =
                json!({"apiVersion": api, "kind": kind, "metadata": {"name": name}, "spec": spec});
            self.api.apply(&object.to_string());
        }

        let create = format!("create configmap {name} --dry-run=server");
        self.until("the policies to be loaded", |node| node.api.kubectl(&create, "").is_err());
    }

    fn delete_and_apply(&mut self, guard: &str) {
        // Standard input has a namespace and the guard has none, of which kubectl warns.
        self.api.kubectl("delete --warnings-as-errors=false -f -", guard).expect("it is deleted");
        self.await_policies();
        assert!(!self.guard_holds("planner-2"), "a deleted guard holds nothing");
        self.api.apply(guard);
        self.await_policies();
    }

    fn crash_and_expect_a_hold(&mut self) {
        self.crash("planner-0");
        self.until("the guard to hold with 2 of 3 ready", |node| node.guard_holds("planner-2"));
    }

    fn restart_and_expect_no_hold(&mut self) {
        self.restart("planner-0");
        self.await_pods(3);
        self.until("the guard to allow with 3 of 3 ready", |node| !node.guard_holds("planner-2"));
    }
}

/// Three guarded pods that have elected a leader, and are unready because their application is down.
fn started_with_a_broken_application() -> Option<Kubelet> {
    let has_ipv6 = true;
    let mut node = node(has_ipv6)?;
    node.api.apply(&MANIFEST.replace("run, --, planner]", r#"run, --standby, --, "false"]"#));
    node.api.apply(GUARD);
    node.await_policies();

    node.until("a leader", |node| node.runtime.log().contains("the leader changed"));
    node.until("the guard to allow while all vote", |node| !node.guard_holds("planner-2"));
    assert_eq!(node.ready(), [""; 0]);
    Some(node)
}

mod long {
    use super::*;

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn the_guard_keeps_an_unready_voter_while_another_member_is_down() {
        let Some(mut node) = started_with_a_broken_application() else { return };
        node.delete_and_apply(GUARD);

        for down in ["planner-0", "planner-2"] {
            node.crash(down);
            node.until("a hold for a crashed member", |node| node.guard_holds("planner-1"));
            assert!(!node.guard_holds(down), "a member that is down may be replaced");
            node.restart(down);
            node.until("the guard to allow", |node| !node.guard_holds("planner-1"));
        }

        // The status that the node controller leaves when a node stops answering.
        let patch =
            json!({"status": {"conditions": [{"type": "ContainersReady", "status": "True"}]}});
        node.api.must(&format!("patch pod planner-0 --subresource=status -p {patch}"));
        node.until("a hold for an unreachable member", |node| node.guard_holds("planner-1"));

        node.unschedulable = Some("planner-0");
        node.api.must("delete pod planner-0 --wait=false");
        node.until("a pending pod", |node| node.api.must("get pods").contains("Pending"));
        assert!(node.guard_holds("planner-1"));
    }

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn a_fix_for_unready_pods_rolls_out_unless_max_unavailable_stateful_set_is_on() {
        let Some(mut node) = started_with_a_broken_application() else { return };

        // The original manifest has a working command, so it is the fix. With this feature gate,
        // the controller replaces no unready pod.
        node.api.start_controllers("--feature-gates=MaxUnavailableStatefulSet=true");
        node.api.apply(&MANIFEST.replace("minReadySeconds: 10", "minReadySeconds: 1"));
        node.until("the controller to act", Kubelet::has_seen_the_change);
        node.until("one more sync, which would notice a deleted pod", |_| true);
        assert_eq!(node.stopped, [""; 0]);

        node.api.start_controllers("--feature-gates=MaxUnavailableStatefulSet=false");
        node.settle(3);
        assert_eq!(node.stopped, ["planner-2", "planner-1", "planner-0"]);
        node.assert_work();
    }

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn the_guard_works_after_it_was_deleted_and_applied_again() {
        let Some(mut node) = started() else { return };
        node.api.apply(GUARD);
        node.crash_and_expect_a_hold();
        node.delete_and_apply(GUARD);
        assert!(node.guard_holds("planner-2"));
        node.restart_and_expect_no_hold();

        node.delete_and_apply(GUARD);
        assert!(!node.guard_holds("planner-2"));
        node.crash_and_expect_a_hold();
    }

    #[test]
    #[ignore = "needs root, etcd, kube-apiserver, kube-controller-manager and kubectl"]
    fn the_guard_notices_a_pod_without_an_address() {
        let Some(mut node) = started() else { return };
        node.api.apply(GUARD);
        node.await_policies();
        node.until("the guard to allow with 3 of 3 ready", |node| !node.guard_holds("planner-2"));

        node.unschedulable = Some("planner-0");
        node.api.must("delete pod planner-0 --wait=false");
        node.until("planner-0 to have no endpoint", |node| {
            let slices = node.api.list("apis/discovery.k8s.io/v1", "endpointslices");
            !json!(slices).to_string().contains("planner-0")
        });
        node.until("the guard to hold", |node| node.guard_holds("planner-2"));
    }
}
