//! Stands in for the scheduler, the kubelet and DNS. It acts only while a test waits in `until`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::time::Instant;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::container::{Container, Runtime};
use super::control_plane::{ControlPlane, NAMESPACE, items, text};
use crate::support::waiting::poll;

pub(super) struct Kubelet {
    pub(super) api: ControlPlane,
    pub(super) runtime: Runtime,
    pods: BTreeMap<String, Pod>,
    /// The lowest number of ready pods since a test has reset it.
    pub(super) fewest_ready: usize,
    /// The pods that were told to stop, in order.
    pub(super) stopped: Vec<String>,
    /// A pod that is not started, as if no node had room for it.
    pub(super) unschedulable: Option<&'static str>,
}

struct Pod {
    /// `None` after a crash, until it is restarted.
    container: Option<Container>,
    object: Value,
    /// The readiness last reported to the API server.
    ready: Option<bool>,
    terminating: Option<Instant>,
    /// Whether it has been sent SIGTERM, which follows its `preStop` sleep.
    is_signalled: bool,
}

impl Kubelet {
    pub(super) fn start(ipv6: bool) -> Kubelet {
        let api = ControlPlane::start(ipv6);
        let runtime = Runtime::new(ipv6);
        let pods = BTreeMap::new();
        let stopped = Vec::new();
        Kubelet { api, runtime, pods, fewest_ready: 0, stopped, unschedulable: None }
    }

    pub(super) fn until(&mut self, what: &str, mut holds: impl FnMut(&Kubelet) -> bool) {
        poll(what, || {
            self.sync();
            holds(self).then_some(())
        });
    }

    pub(super) fn ready(&self) -> Vec<&str> {
        let is_ready = |pod: &Pod| pod.ready == Some(true) && pod.terminating.is_none();
        self.pods.iter().filter(|(_, pod)| is_ready(pod)).map(|(name, _)| name.as_str()).collect()
    }

    pub(super) fn container(&self, pod: &str) -> &Container {
        self.pods[pod].container.as_ref().expect("it runs")
    }

    /// Kills the pod's container and leaves it down, as in `CrashLoopBackOff`.
    pub(super) fn crash(&mut self, pod: &str) {
        let pod = self.pods.get_mut(pod).expect("a pod");
        let mut container = pod.container.take().expect("it runs");
        pod.ready = None;
        container.signal(Signal::KILL);
        poll("the container to end", || container.succeeded());
        self.sync();
    }

    pub(super) fn restart(&mut self, pod: &str) {
        let pod = self.pods.get_mut(pod).expect("a pod");
        pod.container = Some(self.runtime.start(&pod.object));
        pod.ready = None;
    }

    fn sync(&mut self) {
        let objects = self.api.list("api/v1", "pods");
        for object in objects {
            let name = text(&object["metadata"]["name"]).to_owned();
            if !self.pods.contains_key(&name) {
                if self.unschedulable == Some(&name) {
                    continue;
                }
                let binding =
                    json!({"apiVersion": "v1", "kind": "Binding", "target": {"name": "node"}});
                self.api.post(&name, "binding", binding).expect("the pod is bound");
                let container = Some(self.runtime.start(&object));
                let pod =
                    Pod { container, object, ready: None, terminating: None, is_signalled: false };
                self.pods.insert(name, pod);
            } else if object["metadata"]["deletionTimestamp"].is_null() {
                self.probe(&name);
            } else {
                self.terminate(&name);
            }
        }

        self.fewest_ready = self.fewest_ready.min(self.ready().len());
        self.publish_names();
    }

    fn probe(&mut self, name: &str) {
        let pod = self.pods.get_mut(name).expect("a pod");
        let spec = &pod.object["spec"]["containers"][0];
        let mut status = json!({"phase": "Running"});
        let ready = pod.container.as_mut().is_some_and(|container| {
            assert_eq!(container.succeeded(), None, "{name} exited by itself");
            status["podIP"] = json!(container.ip);
            status["podIPs"] = json!([{"ip": container.ip}]);
            let ready = container.passes(&spec["readinessProbe"]);
            assert!(!ready || container.passes(&spec["livenessProbe"]), "{name} is not alive");
            ready
        });

        if pod.ready.replace(ready) != Some(ready) {
            let now = humantime::format_rfc3339_seconds(std::time::SystemTime::now()).to_string();
            let state = if pod.container.is_some() { "running" } else { "waiting" };
            status["containerStatuses"] =
                json!([{"name": spec["name"], "ready": ready, "state": {state: {}}}]);

            let ready = if ready { "True" } else { "False" };
            let condition =
                |kind| json!({"type": kind, "status": ready, "lastTransitionTime": now});
            status["conditions"] = json!(["Ready", "ContainersReady"].map(condition));
            let patch = json!({"status": status});
            self.api
                .must(&format!("patch pod {name} --subresource=status --type=merge -p {patch}"));
        }
    }

    fn terminate(&mut self, name: &str) {
        let pod = self.pods.get_mut(name).expect("a pod");
        let since = pod.terminating.get_or_insert_with(|| {
            self.stopped.push(name.to_owned());
            Instant::now()
        });

        let hook = &pod.object["spec"]["containers"][0]["lifecycle"]["preStop"];
        let sleep_seconds = hook["sleep"]["seconds"].as_u64().unwrap_or(0);
        if !pod.is_signalled && since.elapsed().as_secs() >= sleep_seconds {
            pod.container.iter().for_each(|container| container.signal(Signal::TERM));
            pod.is_signalled = true;
        }

        let Some(succeeded) = pod.container.as_mut().map_or(Some(true), Container::succeeded)
        else {
            let grace = pod.object["spec"]["terminationGracePeriodSeconds"].as_u64();
            assert!(Some(since.elapsed().as_secs()) < grace, "{name} outlasts its grace period");
            return;
        };
        assert!(succeeded, "{name} failed on SIGTERM");

        self.fewest_ready = self.fewest_ready.min(self.ready().len());
        self.pods.remove(name);
        self.api.must(&format!(
            "delete --raw /api/v1/namespaces/{NAMESPACE}/pods/{name}?gracePeriodSeconds=0"
        ));
    }

    /// Names for the endpoints that the real controller lists as ready.
    fn publish_names(&self) {
        let mut hosts = String::new();
        for slice in self.api.list("apis/discovery.k8s.io/v1", "endpointslices") {
            let service = text(&slice["metadata"]["labels"]["kubernetes.io/service-name"]);
            for it in
                items(&slice["endpoints"]).iter().filter(|it| it["conditions"]["ready"] == true)
            {
                let ip = text(&it["addresses"][0]);
                // Only the endpoints of the pods' own headless Service have host names.
                let Some(pod) = it["hostname"].as_str() else { continue };
                let _ = writeln!(
                    hosts,
                    "{ip} {pod}.{service} {pod}.{service}.{NAMESPACE}.svc.cluster.local"
                );
            }
        }
        self.runtime.set_hosts(&hosts);
    }
}

impl Drop for Kubelet {
    /// The containers end with the test's PID namespace.
    fn drop(&mut self) {
        if std::thread::panicking() {
            let objects = self.api.kubectl("get pods,statefulsets,pdb,endpointslices,events", "");
            let _ = writeln!(
                std::io::stderr(),
                "{}\n{}",
                self.runtime.log(),
                objects.unwrap_or_default()
            );
        }
    }
}
