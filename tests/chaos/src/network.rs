//! A network of network namespaces around a switch that lives in this process.
//!
//! Each host is a thread that moved into a namespace of its own, and starts its processes from
//! there; a virtual link joins it to this process's namespace. There every frame is read by a
//! packet socket and sent on, late, twice, as a reset or never, as [`Link`] says for each direction
//! of each pair: neither `tc` nor `nft` is needed. Namespaces and links end with the process,
//! however it ends.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, recvfrom, sendto,
    setsockopt, socket, sockopt,
};
use nix::unistd::Pid;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::frame::Ports;
use crate::{frame, monotonic};

/// One direction between two hosts.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Link {
    /// Drops all frames silently.
    pub cut: bool,
    /// Every connection is reset, and every further packet of TCP is answered by a reset, to both
    /// ends.
    pub reset: bool,
    /// The percentage of frames that are lost.
    pub loss: u8,
    /// The percentage of frames that are duplicated.
    pub twice: u8,
    /// The fixed delay of each frame.
    pub delay: Duration,
    /// The maximum random extra delay, which reorders frames.
    pub jitter: Duration,
    /// Packets larger than this many bytes are dropped silently. 0 means no limit.
    pub packet_max: u16,
}

/// The links between all hosts, numbered from 1.
#[derive(Debug, Clone)]
pub struct Links {
    links: Arc<Mutex<Vec<Vec<Link>>>>,
    /// Directions whose connections are still to be reset.
    resets: Arc<Mutex<Vec<(u8, u8)>>>,
}

impl Links {
    fn new(hosts: u8) -> Links {
        let side = usize::from(hosts) + 1;
        Links {
            links: Arc::new(Mutex::new(vec![vec![Link::default(); side]; side])),
            resets: Arc::default(),
        }
    }

    /// Changes one direction.
    pub fn set(&self, from: u8, to: u8, link: Link) {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links[usize::from(from)][usize::from(to)] = link;
        if link.reset {
            self.resets.lock().unwrap_or_else(PoisonError::into_inner).push((from, to));
        }
    }

    /// Clears the faults of all links.
    pub fn heal(&self) {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links.iter_mut().flatten().for_each(|link| *link = Link::default());
    }

    fn get(&self, from: u8, to: u8) -> Option<Link> {
        let links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links.get(usize::from(from))?.get(usize::from(to)).copied()
    }
}

/// A closure to run on a host's thread.
type Task = Box<dyn FnOnce() + Send>;

/// A namespace, held by a thread.
#[derive(Debug)]
pub struct Host {
    tasks: Sender<Task>,
    /// The thread that holds it.
    thread: Pid,
}

impl Host {
    /// Runs a closure in this host's namespace. Sockets that it opens stay in that namespace.
    ///
    /// # Errors
    /// The closure fails, or the thread has ended.
    pub fn run<T: Send + 'static>(
        &self,
        what: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let ended = || io::Error::other("the host's thread has ended");
        let (reply, outcome) = channel();
        let task = Box::new(move || drop(reply.send(what())));
        self.tasks.send(task).map_err(|_| ended())?;
        outcome.recv().map_err(|_| ended())?
    }

    /// Starts a process here. It is a child of this process.
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub fn spawn(&self, mut command: Command) -> io::Result<Child> {
        self.run(move || command.spawn())
    }

    /// Mounts `file` as this host's `/etc/resolv.conf`.
    ///
    /// # Errors
    /// Mounting is not permitted.
    pub fn resolve_by(&self, file: &Path) -> Result<(), String> {
        let mount = |arguments: &[&str]| {
            let mut command = Command::new("mount");
            command.args(arguments);
            let status = self.spawn(command).and_then(|mut child| child.wait());
            match status.is_ok_and(|status| status.success()) {
                true => Ok(()),
                false => Err(format!("`mount {}` is not permitted", arguments.join(" "))),
            }
        };

        mount(&["--make-rprivate", "/"])?;
        mount(&["--bind", &file.display().to_string(), "/etc/resolv.conf"])
    }
}

/// The address of a host.
pub fn address(host: u8) -> String {
    format!("10.97.0.{host}")
}

/// Returns a host's IPv6 address, which is unreachable because the switch drops IPv6.
pub fn silent_address(host: u8) -> String {
    format!("fd97::{host:x}")
}

/// Creates the hosts and their switch. Moves the calling thread into a new network namespace.
///
/// # Errors
/// This machine lacks a required program or permission.
pub fn build(hosts: u8, seed: u64) -> Result<(Vec<Host>, Links), String> {
    unshare(CloneFlags::CLONE_NEWNET)
        .map_err(|error| format!("network namespaces are not permitted ({error})"))?;
    let made = (1..=hosts).map(|number| host(number, hosts)).collect::<Result<Vec<_>, _>>()?;

    let links = Links::new(hosts);
    let switch = Switch::new(hosts, links.clone(), seed)
        .map_err(|error| format!("no packet socket ({error})"))?;
    std::thread::spawn(move || switch.run());
    Ok((made, links))
}

fn host(number: u8, hosts: u8) -> Result<Host, String> {
    let (tasks, received): (Sender<Task>, Receiver<Task>) = channel();
    let (sender, moved) = channel();
    std::thread::spawn(move || {
        let own = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS;
        let outcome = unshare(own).map(|()| nix::unistd::gettid());
        if sender.send(outcome).is_ok() {
            received.into_iter().for_each(|task| task());
        }
    });
    let thread = moved.recv().map_err(|error| error.to_string())?;
    let thread =
        thread.map_err(|error| format!("network namespaces are not permitted ({error})"))?;
    let host = Host { tasks, thread };

    let mac = |host: u8| frame::mac(host).map(|byte| format!("{byte:02x}")).join(":");
    ip(
        &format!(
            "link add port{number} type veth peer name eth0 address {} netns {thread}",
            mac(number)
        ),
        None,
    )?;
    ip(&format!("link set port{number} up"), None)?;
    ip("link set lo up", Some(&host))?;
    ip(&format!("address add {}/24 dev eth0", address(number)), Some(&host))?;
    // Ignore failures, since some machines have no IPv6.
    let _ =
        ip(&format!("-6 address add {}/64 dev eth0 nodad", silent_address(number)), Some(&host));
    // One segment in each frame: the switch cannot send larger ones on.
    ip("link set eth0 gso_max_segs 1 up", Some(&host))?;

    for other in (1..=hosts).filter(|other| *other != number) {
        ip(
            &format!(
                "neighbour add {} lladdr {} dev eth0 nud permanent",
                address(other),
                mac(other)
            ),
            Some(&host),
        )?;
        let _ = ip(
            &format!(
                "-6 neighbour add {} lladdr {} dev eth0 nud permanent",
                silent_address(other),
                mac(other)
            ),
            Some(&host),
        );
    }
    Ok(host)
}

/// Links two hosts directly, for more traffic than the switch can carry. `from` reaches `to` at its
/// usual address.
///
/// # Errors
/// The link cannot be created.
pub fn connect(from: &Host, to: &Host, number: u8) -> Result<(), String> {
    let near = format!("10.98.0.{number}");
    let far = address(number);
    let thread = to.thread;
    ip(&format!("link add cable{number} type veth peer name cable netns {thread}"), Some(from))?;
    ip(&format!("address add {near}/32 dev cable{number}"), Some(from))?;
    ip(&format!("link set cable{number} up"), Some(from))?;
    ip("link set cable up", Some(to))?;
    ip(&format!("route add {far}/32 dev cable{number} src {near}"), Some(from))?;
    ip(&format!("route add {near}/32 dev cable"), Some(to))
}

fn ip(arguments: &str, at: Option<&Host>) -> Result<(), String> {
    let mut command = Command::new("ip");
    command.args(arguments.split(' ')).stderr(Stdio::null());
    let child = match at {
        Some(host) => host.spawn(command),
        None => command.spawn(),
    };
    let status = child
        .and_then(|mut child| child.wait())
        .map_err(|error| format!("the program `ip` ({error})"))?;
    if status.success() { Ok(()) } else { Err(format!("`ip {arguments}` is not permitted")) }
}

/// A delayed frame: its due time, sequence number, destination host and bytes.
type Waiting = Reverse<(u64, u64, u8, Vec<u8>)>;

struct Switch {
    socket: OwnedFd,
    /// The link address of each host's port, in host order.
    ports: Vec<LinkAddr>,
    links: Links,
    random: StdRng,
    waiting: BinaryHeap<Waiting>,
    frames: u64,
    /// A prepared reset for the destination of each known connection.
    connections: HashMap<(u8, u8, Ports), Vec<u8>>,
}

/// The longest time between the switch's checks for connections to reset.
const RESET_CHECK_INTERVAL: Duration = Duration::from_millis(3);
/// The limit of tracked connections. Above it, the table is cleared and relearned.
const CONNECTIONS_MAX: usize = 10_000;

impl Switch {
    fn new(hosts: u8, links: Links, seed: u64) -> nix::Result<Switch> {
        let kind = (SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, SockProtocol::EthAll);
        let socket = socket(AddressFamily::Packet, SockType::Raw, kind.0, kind.1)?;
        setsockopt(&socket, sockopt::RcvBufForce, &(16 << 20))?;

        let all: Vec<_> = nix::ifaddrs::getifaddrs()?.collect();
        let port = |number: u8| {
            let named =
                all.iter().filter(|interface| interface.interface_name == format!("port{number}"));
            named.filter_map(|interface| interface.address?.as_link_addr().copied()).next()
        };
        let ports = (1..=hosts).map(port).collect::<Option<Vec<_>>>().ok_or(nix::Error::ENODEV)?;

        let random = StdRng::seed_from_u64(seed);
        let waiting = BinaryHeap::new();
        let connections = HashMap::new();
        Ok(Switch { socket, ports, links, random, waiting, frames: 0, connections })
    }

    fn run(mut self) {
        // Raise the priority: CPU load should slow the members, not the network.
        let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), -15);
        let mut buffer = vec![0; 1 << 16];
        loop {
            let now = monotonic::now();
            while self.waiting.peek().is_some_and(|Reverse((due, ..))| *due <= now) {
                if let Some(Reverse((_, _, to, frame))) = self.waiting.pop() {
                    self.send(to, &frame);
                }
            }
            self.reset_connections();

            let interval = monotonic::nanos(RESET_CHECK_INTERVAL);
            let nanos = self
                .waiting
                .peek()
                .map_or(interval, |Reverse((due, ..))| due.saturating_sub(now).min(interval));
            let timeout = Timespec { tv_sec: 0, tv_nsec: i64::try_from(nanos).unwrap_or(0) };
            let ready =
                poll(&mut [PollFd::new(&self.socket.as_fd(), PollFlags::IN)], Some(&timeout));
            if matches!(ready, Ok(0)) {
                continue;
            }

            // Limit the batch, so that delayed frames are still sent on time.
            for _ in 0..64 {
                match recvfrom::<LinkAddr>(self.socket.as_raw_fd(), &mut buffer) {
                    Ok((length, Some(from))) => self.forward(from.ifindex(), &mut buffer[..length]),
                    Ok((_, None)) => {}
                    Err(_) => break,
                }
            }
        }
    }

    /// Forwards a frame that arrived on `port`, applying the faults of its link.
    fn forward(&mut self, port: usize, frame: &mut [u8]) {
        let Some((from, to)) = frame::route(frame) else { return };

        // The socket also sees the frames that it sends. Those appear on another port than their
        // sender's.
        let own = self
            .ports
            .get(usize::from(from).wrapping_sub(1))
            .is_some_and(|own| own.ifindex() == port);
        if !own {
            return;
        }

        let Some(link) = self.links.get(from, to) else { return };
        if link.cut || self.random.random_range(0..100) < link.loss {
            return;
        }
        let too_large = link.packet_max > 0 && frame::packet_len(frame) > link.packet_max.into();
        if frame::is_ipv6(frame) || too_large {
            return;
        }
        if link.reset {
            if let Some([back, on]) = frame::resets(frame) {
                self.send(from, &back);
                self.send(to, &on);
            }
            return;
        }

        frame::finish(frame);
        if self.connections.len() > CONNECTIONS_MAX {
            self.connections.clear();
        }
        match frame::connection(frame) {
            Some((ports, Some(reset))) => drop(self.connections.insert((from, to, ports), reset)),
            Some((ports, None)) => drop(self.connections.remove(&(from, to, ports))),
            None => {}
        }

        let copies = if self.random.random_range(0..100) < link.twice { 2 } else { 1 };
        for _ in 0..copies {
            if link.delay + link.jitter == Duration::ZERO {
                self.send(to, frame);
                continue;
            }
            let jitter = self.random.random_range(0..=monotonic::nanos(link.jitter));
            self.frames += 1;
            let due = monotonic::now() + monotonic::nanos(link.delay) + jitter;
            self.waiting.push(Reverse((due, self.frames, to, frame.to_vec())));
        }
    }

    /// Resets all known connections on links that were just set to `reset`, including idle ones.
    fn reset_connections(&mut self) {
        let resets =
            std::mem::take(&mut *self.links.resets.lock().unwrap_or_else(PoisonError::into_inner));
        for (from, to) in resets {
            let named: Vec<_> =
                self.connections.extract_if(|key, _| (key.0, key.1) == (from, to)).collect();
            named.iter().for_each(|(_, reset)| self.send(to, reset));
        }
    }

    /// Sends a frame to a host. A failure counts as packet loss.
    fn send(&self, to: u8, frame: &[u8]) {
        if let Some(port) = self.ports.get(usize::from(to).wrapping_sub(1)) {
            let _ = sendto(self.socket.as_raw_fd(), frame, port, MsgFlags::empty());
        }
    }
}
