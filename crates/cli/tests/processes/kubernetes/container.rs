//! A pod's container as a real process, with its own network, PIDs, user and read-only root.

use std::fs::{self, File, Permissions};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::GUIDE;
use super::control_plane::{NAMESPACE, items, text};
use crate::support::authority::{Authority, Files};
use crate::support::members;
use crate::support::probe::Probe;
use crate::support::waiting::poll;

const PATH: &str = "/image:/usr/sbin:/usr/bin:/sbin:/bin";

/// The resources that a node's containers share: the image, the pod network, the disks and the CA.
pub(super) struct Runtime {
    folder: tempfile::TempDir,
    authority: Authority,
    /// Stands in for the guide's Secret: one key, and a certificate with the guide's names.
    shared: Files,
    ipv6: bool,
    started: u8,
}

pub(super) struct Container {
    child: Child,
    pid: String,
    user: [String; 2],
    pub(super) ip: IpAddr,
}

/// Runs a program of the host, which must succeed.
pub(super) fn host(line: &str) {
    let mut words = line.split_whitespace();
    let output = Command::new(words.next().expect("a program")).args(words).output().expect(line);
    assert!(output.status.success(), "{line}: {output:?}");
}

impl Runtime {
    pub(super) fn new(ipv6: bool) -> Runtime {
        host("ip link add name pods up type bridge");
        let own = if ipv6 { "fd00::1/64 nodad" } else { "10.0.0.1/16" };
        // A bridge without a MAC address of its own takes that of a port, which changes with the pods.
        host("ip link set dev pods address 02:00:00:00:00:01");
        host(&format!("ip address add {own} dev pods"));

        let folder = tempfile::tempdir().expect("a temporary folder");
        let root = folder.path().join("root");
        for directory in ["etc", "image", "proc"] {
            fs::create_dir_all(root.join(directory)).expect("a directory");
        }
        fs::write(root.join("etc/nsswitch.conf"), "hosts: files\n").expect("a file");
        fs::write(root.join("image/hustings"), "").expect("a mount point");
        let work = crate::support::root().join("examples/kubernetes/planner");
        fs::copy(work, root.join("image/planner")).expect("the example's program");

        let server = root.join("image/uvicorn");
        fs::write(&server, include_str!("web_server.py")).expect("a file");
        fs::set_permissions(server, Permissions::from_mode(0o755)).expect("a mode");

        let names = GUIDE.lines().find_map(|line| line.strip_prefix("names=DNS:"));
        let names: Vec<&str> = names.expect("the guide has names").split(",DNS:").collect();
        let authority = Authority::new();
        let shared = authority.files(&names, |_| {});
        Runtime { folder, authority, shared, ipv6, started: 0 }
    }

    /// Replaces the hosts file of all pods, which stands in for the cluster's DNS.
    pub(super) fn set_hosts(&self, lines: &str) {
        let etc = self.folder.path().join("root/etc");
        fs::write(etc.join("new"), format!("127.0.0.1 localhost\n{lines}")).expect("a file");
        fs::rename(etc.join("new"), etc.join("hosts")).expect("it can be renamed");
    }

    /// Returns the combined output of all containers.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Starts the pod's command with its variables, user and volumes, at a new address.
    pub(super) fn start(&mut self, pod: &Value) -> Container {
        let spec = &pod["spec"];
        let name = text(&pod["metadata"]["name"]);
        let container = &spec["containers"][0];
        self.started += 1;
        let n = self.started;
        let (ip, prefix) =
            if self.ipv6 { (format!("fd00::1:{n}"), 64) } else { (format!("10.0.1.{n}"), 16) };
        let user = ["runAsUser", "runAsGroup"].map(|key| spec["securityContext"][key].to_string());
        let [root, pid_file, log] =
            ["root", &format!("pid-{n}"), "log"].map(|name| self.folder.path().join(name));
        let log = File::options().create(true).append(true).open(log).expect("a log");

        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "--pid", "--fork", "sh", "-c"]);
        command.args([include_str!("container.sh"), "container"]).args([&root, &pid_file]);
        command.args([format!("pod{n}"), format!("{ip}/{prefix}"), user.join(":")]);
        command.arg(env!("CARGO_BIN_EXE_hustings"));
        for mount in items(&container["volumeMounts"]) {
            command.arg(if mount["readOnly"] == true { "ro" } else { "rw" });
            command.arg(self.volume(pod, &mount["name"])).arg(text(&mount["mountPath"]));
        }
        command.arg("--").args(items(&container["command"]).iter().map(text));

        let hostname = match spec["setHostnameAsFQDN"] == true {
            true => format!("{name}.{}.{NAMESPACE}.svc.cluster.local", text(&spec["subdomain"])),
            false => name.to_owned(),
        };
        command.env_clear().env("PATH", PATH).env("HOSTNAME", hostname);
        command.envs(variables(container, &ip));
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a handle")).stderr(log);

        let mut child = command.spawn().expect("unshare starts");
        let pid = poll("the container to start", || {
            assert_eq!(child.try_wait().expect("a child"), None, "{name} did not start");
            Some(fs::read_to_string(&pid_file).ok()?.strip_suffix('\n')?.to_owned())
        });
        Container { child, pid, user, ip: ip.parse().expect("an address") }
    }

    /// A directory with the owner and modes that the kubelet or cert-manager's driver gives it.
    fn volume(&self, pod: &Value, name: &Value) -> PathBuf {
        let volumes = items(&pod["spec"]["volumes"]);
        let volume = volumes.iter().find(|volume| volume["name"] == *name).expect("a volume");
        let own = |path: &Path, group: Option<u32>, mode| {
            chown(path, Some(0), group).expect("run this test as root");
            fs::set_permissions(path, Permissions::from_mode(mode)).expect("a mode");
        };

        if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
            let disk = self.folder.path().join(claim);
            fs::create_dir_all(disk.join("lost+found")).expect("a directory");
            let group = pod["spec"]["securityContext"]["fsGroup"].to_string().parse().ok();
            own(&disk, group, if group.is_some() { 0o2775 } else { 0o755 });
            return disk;
        }

        if volume["emptyDir"].is_object() {
            let disk = self.folder.path().join(text(&pod["metadata"]["uid"]));
            fs::create_dir_all(&disk).expect("a directory");
            own(&disk, None, 0o777);
            return disk;
        }

        let (files, group, mode) = if let Some(secret) = volume["secret"]["secretName"].as_str() {
            assert!(GUIDE.contains(&format!("create secret generic {secret} ")), "no {secret}");
            let group = pod["spec"]["securityContext"]["fsGroup"].to_string().parse::<u32>().ok();
            let mode = volume["secret"]["defaultMode"].to_string().parse::<u32>().expect("a mode");
            (self.shared.clone(), group, mode)
        } else {
            let attribute =
                |key| &volume["csi"]["volumeAttributes"][format!("csi.cert-manager.io/{key}")];
            let group = attribute("fs-group").as_str().map(|id| id.parse().expect("a group"));
            let subject =
                text(attribute("dns-names")).replace("${POD_NAME}", text(&pod["metadata"]["name"]));
            (self.authority.files(&[subject.as_str()], |_| {}), group, 0o440)
        };

        let tls = self.folder.path().join(format!("tls-{}", self.started));
        files.write(&tls.join("..data"));
        for file in ["ca.crt", "tls.crt", "tls.key"] {
            symlink(Path::new("..data").join(file), tls.join(file)).expect("a link");
            own(&tls.join(file), group, mode);
        }
        own(&tls, group, 0o550);
        tls
    }
}

impl Container {
    /// Whether a probe of the pod's spec succeeds: a command in the container, or a gRPC call to
    /// the pod's address.
    pub(super) fn passes(&self, probe: &Value) -> bool {
        const SERVING: i32 = 1;
        if let Some(words) = probe["exec"]["command"].as_array() {
            return self.exec_words(words.iter().map(text)).status.success();
        }

        let port = probe["grpc"]["port"].to_string().parse().expect("a gRPC probe");
        let address = SocketAddr::new(self.ip, port);
        let service = probe["grpc"]["service"].as_str().unwrap_or_default();
        let check = async { Probe::connect(&address.to_string()).await.check(service).await };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        TcpStream::connect_timeout(&address, Duration::from_secs(3)).is_ok()
            && runtime.expect("a runtime").block_on(check) == Ok(SERVING)
    }

    /// As `kubectl exec`.
    pub(super) fn exec(&self, line: &str) -> Output {
        self.exec_words(line.split_whitespace())
    }

    fn exec_words<'a>(&self, words: impl Iterator<Item = &'a str>) -> Output {
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.pid, "--net", "--mount", "--pid", "--root", "--wd"]);
        command.args(["--setuid", &self.user[0], "--setgid", &self.user[1]]);
        command.env_clear().env("PATH", PATH).args(words);
        command.output().expect("nsenter starts")
    }

    /// Adds or deletes a route that cuts an IPv6 pod off from other pods, but not from its kubelet.
    pub(super) fn partition(&self, verb: &str) {
        host(&format!(
            "nsenter --target {} --net ip route {verb} blackhole fd00::1:0/112",
            self.pid
        ));
    }

    pub(super) fn signal(&self, sent: Signal) {
        members::signal(self.pid.parse().expect("a process id"), sent);
    }

    /// `None` while it runs, and then whether it exited with 0.
    pub(super) fn succeeded(&mut self) -> Option<bool> {
        self.child.try_wait().expect("a child").map(|status| status.success())
    }
}

/// The container's variables, with the pod's address and each `$(NAME)` filled in as by the kubelet.
fn variables<'a>(container: &'a Value, ip: &str) -> Vec<(&'a str, String)> {
    let mut variables = Vec::<(&str, String)>::new();
    for variable in items(&container["env"]) {
        let is_address = variable["valueFrom"]["fieldRef"]["fieldPath"] == "status.podIP";
        let mut value = if is_address { ip } else { text(&variable["value"]) }.to_owned();
        for (name, earlier) in &variables {
            value = value.replace(&format!("$({name})"), earlier);
        }
        variables.push((text(&variable["name"]), value));
    }
    variables
}
