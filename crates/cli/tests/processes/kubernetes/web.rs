//! `planner-web.yaml`, with `web_server.py` in place of uvicorn. No kube-proxy runs, so the tests
//! send their requests to the endpoints that the real controller lists for the web Service.

use std::time::{Duration, Instant};

use serde_json::json;

use super::control_plane::{items, text};
use super::kubelet::Kubelet;
use super::{GUARD, node};
use crate::support::backends::program::get;

const MANIFEST: &str = include_str!("../../../../../examples/kubernetes/planner-web.yaml");
const PODS: [&str; 3] = ["planner-0", "planner-1", "planner-2"];
/// Shorter than the manifest's, which allows for a DNS cache.
const MIN_READY: Duration = Duration::from_secs(3);

/// Three guarded pods that all get requests. The network is IPv4, as the server binds `0.0.0.0`.
fn started() -> Option<Kubelet> {
    let mut node = node(false)?;

    // The controller lists a pod for an ordinary Service only if the pod's node exists.
    node.api.apply("apiVersion: v1\nkind: Node\nmetadata: {name: node}");

    let shipped = "minReadySeconds: 30";
    assert!(MANIFEST.contains(shipped));
    let shorter = format!("minReadySeconds: {}", MIN_READY.as_secs());
    node.api.apply(&MANIFEST.replace(shipped, &shorter));
    node.api.apply(GUARD);
    node.await_policies();

    node.settle(3);
    node.await_answers(&PODS);
    Some(node)
}

impl Kubelet {
    /// Sends a request to each ready endpoint of the web Service. Returns the sorted names of the
    /// pods that answered, or `None` if a request failed.
    fn answers(&self) -> Option<Vec<String>> {
        let mut answers = Vec::new();
        for slice in self.api.list("apis/discovery.k8s.io/v1", "endpointslices") {
            if slice["metadata"]["labels"]["kubernetes.io/service-name"] != "planner-web" {
                continue;
            }
            for endpoint in items(&slice["endpoints"]) {
                if endpoint["conditions"]["ready"] == true {
                    let (ip, port) = (text(&endpoint["addresses"][0]), &slice["ports"][0]["port"]);
                    let body = get(&format!("{ip}:{port}"), "/")?;
                    answers.push(String::from_utf8(body).expect("a pod's name"));
                }
            }
        }
        answers.sort();
        Some(answers)
    }

    fn await_answers(&mut self, pods: &[&str]) {
        self.until(&format!("requests to reach {pods:?}"), |node| {
            node.answers().is_some_and(|answers| answers == pods)
        });
    }

    /// Whether the pod's member passes this gRPC health service. The empty name is `/ready`.
    fn member_passes(&self, pod: &str, service: &str) -> bool {
        self.container(pod).passes(&json!({"grpc": {"port": 7300, "service": service}}))
    }

    fn await_running_work(&mut self) {
        self.until("work", |node| PODS.iter().any(|pod| node.member_passes(pod, "leader")));
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "needs root, curl, python3, etcd and the Kubernetes control plane"]
    fn a_web_rollout_fails_no_request_and_keeps_a_majority_of_voters() {
        let Some(mut node) = started() else { return };
        node.await_running_work();
        node.begin_rollout(2);
        node.until("the rollout to end", |node| {
            let answers = node.answers().expect("the Service lists only servers that answer");
            assert!(!answers.is_empty(), "the Service has no endpoint");
            let voters = node.ready().into_iter().filter(|pod| node.member_passes(pod, "")).count();
            assert!(voters >= 2, "{voters} voters after {:?} stopped", node.stopped);
            node.stopped.len() == 3 && voters == 3
        });
        assert_eq!(node.stopped, ["planner-2", "planner-1", "planner-0"]);
        node.settle(3);
        node.await_answers(&PODS);

        assert!(node.evict("planner-1"));
        assert!(!node.evict_at_once("planner-2"), "one at a time");
        node.assert_work();
    }

    #[test]
    #[ignore = "needs root, curl, python3, etcd and the Kubernetes control plane"]
    fn a_release_that_serves_requests_but_cannot_vote_stops_at_the_first_pod() {
        let Some(mut node) = started() else { return };
        node.await_running_work();

        // On another port, the new member and the old ones do not reach each other.
        node.api.must("set env statefulset/planner HUSTINGS_STATEFULSET_PORT=7301");
        node.until("the new server", |node| {
            node.runtime.log().matches("serving on planner-2").count() == 2
        });
        let serving_since = Instant::now();
        node.until("the controller to have had time", |_| serving_since.elapsed() > 3 * MIN_READY);

        assert_eq!(node.stopped, ["planner-2"]);
        node.await_answers(&PODS[..2]);
        assert!(!node.evict("planner-0"), "the quorum needs it");
    }

    #[test]
    #[ignore = "needs root, curl, python3, etcd and the Kubernetes control plane"]
    fn a_pod_gets_requests_without_a_quorum_even_after_it_restarts() {
        let Some(mut node) = started() else { return };
        node.crash("planner-1");
        node.crash("planner-2");
        node.until("no leader", |node| !node.member_passes("planner-0", "leader"));
        node.await_answers(&PODS[..1]);

        node.crash("planner-0");
        node.await_answers(&[]);
        node.restart("planner-0");
        node.await_answers(&PODS[..1]);
        assert!(!node.member_passes("planner-0", ""), "it has not heard from a leader");

        node.restart("planner-1");
        node.restart("planner-2");
        node.settle(3);
        node.await_answers(&PODS);
        node.assert_work();
    }
}
