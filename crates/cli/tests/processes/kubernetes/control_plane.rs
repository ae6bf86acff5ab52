//! The real etcd, API server and controller manager, on loopback.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::support::backends::program::{Program, addresses, get_json, port};
use crate::support::process::find;
use crate::support::waiting::poll;

pub(super) const NAMESPACE: &str = "team";

pub(super) struct ControlPlane {
    /// Where `kubectl proxy` listens: polling through it starts no process.
    proxy: String,
    server: String,
    controllers: Option<Program>,
    programs: Vec<Program>,
    folder: tempfile::TempDir,
}

impl ControlPlane {
    /// With a namespace that enforces the `restricted` profile.
    pub(super) fn start(ipv6: bool) -> ControlPlane {
        let [store, store_peer, server, proxy] = addresses();
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut plane = ControlPlane { proxy, server, controllers: None, programs: vec![], folder };
        plane.write_credentials();

        let etcd = format!(
            "--data-dir=etcd --listen-client-urls=http://{store} --advertise-client-urls=http://{store} \
             --listen-peer-urls=http://{store_peer}"
        );
        let (own, services) =
            if ipv6 { ("::1", "fd00:96::/112") } else { ("127.0.0.1", "10.96.0.0/24") };
        let api = format!(
            "--etcd-servers=http://{store} --bind-address=127.0.0.1 --advertise-address={own} \
             --secure-port={} --endpoint-reconciler-type=none --service-cluster-ip-range={services} \
             --tls-cert-file=api.crt --tls-private-key-file=api.key --token-auth-file=tokens.csv \
             --authorization-mode=RBAC --service-account-issuer=test \
             --service-account-key-file=api.crt --service-account-signing-key-file=api.key",
            port(&plane.server)
        );
        let forward = format!("--kubeconfig=admin proxy --port={}", port(&plane.proxy));

        plane.programs = vec![plane.run("etcd", &etcd), plane.run("kube-apiserver", &api)];
        let mut proxy = plane.run("kubectl", &forward);
        proxy.ready(&plane.proxy, "/readyz");
        plane.programs.push(proxy);
        plane.start_controllers("");

        plane.must(&format!("create namespace {NAMESPACE}"));
        plane.must(&format!(
            "label namespace {NAMESPACE} pod-security.kubernetes.io/enforce=restricted"
        ));
        poll("the service account", || plane.kubectl("get serviceaccount default", "").ok());
        plane
    }

    fn write_credentials(&self) {
        let write = |name: &str, text: &str| {
            fs::write(self.folder.path().join(name), text).expect("it can be written");
        };

        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a key");
        write("api.crt", &own.cert.pem());
        write("api.key", &own.signing_key.serialize_pem());
        write("tokens.csv", "admin,admin,1,system:masters\nkcm,system:kube-controller-manager,2\n");

        let cluster = json!({"server": format!("https://{}", self.server), "certificate-authority": "api.crt"});
        for user in ["admin", "kcm"] {
            let config = json!({
                "apiVersion": "v1", "kind": "Config", "current-context": "test",
                "clusters": [{"name": "test", "cluster": cluster}],
                "users": [{"name": user, "user": {"token": user}}],
                "contexts": [{"name": "test", "context": {"cluster": "test", "user": user, "namespace": NAMESPACE}}],
            });
            write(user, &config.to_string());
        }
    }

    /// Replaces the controller manager by one with these further flags.
    pub(super) fn start_controllers(&mut self, flags: &str) {
        self.controllers = None;
        let flags = format!(
            "--kubeconfig=kcm --secure-port=0 --leader-elect=false --use-service-account-credentials \
             --controllers=statefulset,serviceaccount,disruption,endpointslice {flags}"
        );
        self.controllers = Some(self.run("kube-controller-manager", &flags));
    }

    fn run(&self, name: &'static str, flags: &str) -> Program {
        Program::start(name, &find(name), |command, _| {
            command.current_dir(self.folder.path()).env_clear().args(flags.split_whitespace());
        })
    }

    /// Runs kubectl, and returns its output or its error. Warnings count as errors.
    pub(super) fn kubectl(&self, arguments: &str, input: &str) -> Result<String, String> {
        let mut child = Command::new(find("kubectl"))
            .current_dir(self.folder.path())
            .env_clear()
            .args(["--kubeconfig=admin", "--cache-dir=cache", "--warnings-as-errors"])
            .args(arguments.split_whitespace())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("kubectl starts");

        child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("it reads");
        let output = child.wait_with_output().expect("it ends");
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    pub(super) fn must(&self, arguments: &str) -> String {
        self.kubectl(arguments, "").unwrap_or_else(|error| panic!("kubectl {arguments}: {error}"))
    }

    pub(super) fn apply(&self, manifest: &str) {
        self.kubectl("apply -f -", manifest).expect("the manifest is accepted");
    }

    /// Posts an object to a subresource of a pod, such as `binding` or `eviction`.
    pub(super) fn post(&self, pod: &str, to: &str, mut object: Value) -> Result<String, String> {
        object["metadata"] = json!({"name": pod});
        let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{pod}/{to}");
        self.kubectl(&format!("create --raw {path} -f -"), &object.to_string())
    }

    /// All objects of a kind in the namespace: `list("apis/apps/v1", "statefulsets")`.
    pub(super) fn list(&self, api: &str, kind: &str) -> Vec<Value> {
        let list = get_json(&self.proxy, &format!("/{api}/namespaces/{NAMESPACE}/{kind}"));
        items(&list.expect("the API server answers")["items"]).to_vec()
    }
}

/// The elements of a list that may be absent.
pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}
