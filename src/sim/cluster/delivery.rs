//! Delivers messages, and opens and closes connections, between the hosts of a [`Cluster`].

use std::sync::Arc;
use std::time::Duration;

use super::Cluster;
use super::schedule::{Frame, SimEvent};
use crate::net::wire::{self, decode_reply, decode_request};
use crate::raft::event::CallId;
use crate::raft::message::{CallError, Identity, Reply, Request};
use crate::raft::node::Input;
use crate::raft::types::{NodeId, TraceContext};
use crate::sim::check::OutgoingReply;
use crate::sim::host::{Caller, Death, StartId};

impl Cluster {
    pub(super) fn send_request(&mut self, sender: usize, mut request: Request) {
        self.checker.on_request_sent(self.now, sender, &request, &self.hosts[sender]);
        let Some(to) = self.hosts.iter().position(|host| host.name == request.to) else { return };
        let timeout = self.timing.election_timeout_min;
        let host = &mut self.hosts[sender];
        let Some(process) = &mut host.process else { return };
        process.outbound.insert(request.id, to);
        let from = Caller { host: sender, start_id: process.start_id, id: request.id };
        override_version(&mut request.from, host.version);
        if let Some(telemetry) = &mut self.telemetry {
            telemetry.send(sender, &host.config.group, &mut request);
        }
        self.schedule.push_deadline(self.now + timeout, from);

        // A lost message has no arrival time.
        let [arrival, repeat] = self.network.arrivals(self.now, sender, to);
        let Some(arrival) = arrival else { return };
        let frame = self.make_frame(request, wire::encode_request);
        if let Some(repeat) = repeat {
            self.schedule.push(repeat, SimEvent::RequestArrives { to, from, frame: frame.clone() });
        }
        if self.replays.chance(self.faults.replay) {
            let lag = self.replays.between((Duration::ZERO, self.faults.replay_max));
            self.schedule
                .push(arrival + lag, SimEvent::ReplayArrives { to, from, frame: frame.clone() });
        }
        self.schedule.push(arrival, SimEvent::RequestArrives { to, from, frame });
    }

    /// Drops the replay if replays were turned off after it was scheduled.
    pub(super) fn receive_replay(&mut self, to: usize, from: Caller, frame: Frame<Request>) {
        if self.faults.replay > 0.0 {
            self.receive_request(to, from, frame);
        }
    }

    pub(super) fn receive_request(&mut self, to: usize, from: Caller, frame: Frame<Request>) {
        let Some(request) = read(frame, decode_request) else { return };
        let peer = Some(self.hosts[from.host].name.clone());
        let context = self.telemetry.as_ref().map(|telemetry| telemetry.context(from));
        let host = &mut self.hosts[to];
        let Some(process) = &mut host.process else {
            if host.death == Death::Killed {
                self.fail_call_later(to, from, CallError::Refused);
            }
            return;
        };
        let call = process.receive_call(from);
        let context = context.unwrap_or_default();
        self.input(to, Input::Request { call, request, context, peer });
    }

    /// Delivers a forged request. No process has `StartId(0)`, so none waits for the reply.
    pub(crate) fn inject(&mut self, from: usize, to: usize, request: Request, peer: NodeId) {
        let caller = Caller { host: from, start_id: StartId(0), id: request.id };
        let Some(process) = &mut self.hosts[to].process else { return };
        let call = process.receive_call(caller);
        let (context, peer) = (TraceContext::NONE, Some(peer));
        self.input(to, Input::Request { call, request, context, peer });
    }

    pub(super) fn send_reply(&mut self, sender: usize, call: CallId, mut reply: Reply) {
        let host = &mut self.hosts[sender];
        let now = host.local(self.now);
        let Some(process) = &mut host.process else { return };
        let Some(to) = process.calls.remove(&call) else { return };
        let outgoing = OutgoingReply {
            true_time: self.now,
            now,
            call,
            asked: self.checker.asked(sender, call),
            reply: &reply,
            name: &host.name,
            state: process.node.hard_state(),
            durable: host.disk.durable(),
            work: host.user.work.as_ref(),
        };
        self.checker.on_reply_sent(sender, &outgoing);
        override_version(&mut reply.from, host.version);
        if let Some(telemetry) = &mut self.telemetry {
            telemetry.answer(sender, &host.config.group, &mut reply);
        }
        let [arrival, repeat] = self.network.arrivals(self.now, sender, to.host);
        let Some(arrival) = arrival else { return };
        let frame = self.make_frame(reply, wire::encode_reply);
        if let Some(repeat) = repeat {
            self.schedule.push(repeat, SimEvent::ReplyArrives { to, frame: frame.clone() });
        }
        self.schedule.push(arrival, SimEvent::ReplyArrives { to, frame });
    }

    pub(super) fn receive_reply(&mut self, to: Caller, frame: Frame<Reply>) {
        let Some(reply) = read(frame, decode_reply) else { return };
        let Some(process) = &mut self.hosts[to.host].process else { return };
        let expected = process.start_id == to.start_id && process.outbound.remove(&to.id).is_some();
        if expected || self.late_replies.chance(self.faults.late_reply) {
            self.input(to.host, Input::Reply(reply));
        }
    }

    /// Forgets calls that the node will not answer. Their callers time out.
    pub(super) fn drop_calls(&mut self, host: usize, dropped: &[CallId]) {
        if let Some(process) = &mut self.hosts[host].process {
            for call in dropped {
                process.calls.remove(call);
            }
        }
    }

    /// Fails the call after the network's delay, unless the failure is lost on the way.
    fn fail_call_later(&mut self, from: usize, caller: Caller, error: CallError) {
        if let Some(arrival) = self.network.arrivals(self.now, from, caller.host)[0] {
            self.schedule.push(arrival, SimEvent::CallFails(caller, error));
        }
    }

    pub(super) fn fail_call(&mut self, caller: Caller, error: CallError) {
        let Some(process) = self.hosts[caller.host].process_of(caller.start_id) else { return };
        let Some(to) = process.outbound.remove(&caller.id) else { return };
        let to = self.hosts[to].name.clone();
        self.input(caller.host, Input::CallFailed { id: caller.id, to, error });
    }

    /// Encodes every damaged message, and one in eight of the others, with the real codec. Encoding
    /// all would take half of the run time, and `tests/transport/wire.rs` covers the codec. A
    /// damaged message that still decodes is dropped, as the checksum of a link would drop it.
    fn make_frame<T>(&mut self, message: T, encode: impl FnOnce(&T, &mut Vec<u8>)) -> Frame<T> {
        let truncated = self.truncations.chance(self.faults.truncate);
        let corrupted = self.corruptions.chance(self.faults.corrupt);
        if !truncated && !corrupted && self.codec.below(8) != 0 {
            return Frame::Message(message);
        }
        let mut bytes = Vec::with_capacity(256);
        encode(&message, &mut bytes);
        if truncated {
            bytes.truncate(self.truncations.index(bytes.len()));
        }
        if corrupted && !bytes.is_empty() {
            for _ in 0..=self.corruptions.index(4) {
                let offset = self.corruptions.index(bytes.len());
                bytes[offset] ^= 1 << self.corruptions.index(8);
            }
        }
        if (truncated || corrupted)
            && (decode_request(&bytes).is_ok() || decode_reply(&bytes).is_ok())
        {
            bytes.clear();
        }
        Frame::Bytes(bytes)
    }
}

impl Cluster {
    /// Closes the connection from host index `from` to `to`, like a TCP reset. No process stops.
    pub fn reset(&mut self, from: usize, to: usize) {
        if let Some(process) = &self.hosts[from].process {
            let start_id = process.start_id;
            self.schedule.push(self.now, SimEvent::ConnectionEnds { from, start_id, to });
        }
    }

    /// Gives `from` possibly false evidence that `to` crashed: a close, and a refused reconnect.
    pub(crate) fn refuse(&mut self, from: usize, to: usize) {
        let peer = self.name(to).clone();
        self.input(from, Input::PeerClosed(peer.clone()));
        self.input(from, Input::PeerLost { peer, refused: true });
    }

    /// Closes the connections to the host `dead`, on each host that its packets still reach.
    pub(super) fn end_connections_to(&mut self, dead: usize) {
        for from in 0..self.hosts.len() {
            let Some(process) = &self.hosts[from].process else { continue };
            if !*self.network.connected(from, dead) || !self.network.passes(dead, from) {
                continue;
            }
            let delay = self.network.link(dead, from).delay.0;
            let event = SimEvent::ConnectionEnds { from, start_id: process.start_id, to: dead };
            self.schedule.push(self.now + delay, event);
        }
    }

    pub(super) fn end_connection(&mut self, from: usize, start_id: StartId, to: usize) {
        if !self.hosts[from].is_running(start_id) || !*self.network.connected(from, to) {
            return;
        }
        *self.network.connected(from, to) = false;
        let peer = self.hosts[to].name.clone();
        let process = self.hosts[from].process.as_ref();
        let open = process.into_iter().flat_map(|process| process.outbound.iter());
        let lost: Vec<_> = open.filter(|(_, callee)| **callee == to).map(|(id, _)| *id).collect();
        for id in lost {
            self.fail_call(Caller { host: from, start_id, id }, CallError::Closed);
        }
        self.input(from, Input::PeerClosed(peer));
        let rtt = self.network.link(from, to).delay.0 + self.network.link(to, from).delay.0;
        self.schedule.push(self.now + rtt, SimEvent::Connects { from, start_id, to, first: true });
    }

    /// One attempt to connect; `first` is the immediate one after a connection ended.
    pub(super) fn connect(&mut self, from: usize, start_id: StartId, to: usize, first: bool) {
        if !self.hosts[from].is_running(start_id) || *self.network.connected(from, to) {
            return;
        }
        let peer = self.hosts[to].name.clone();
        let open = self.network.is_open(from, to);
        // A stalled link still accepts connections, as a proxy does, even if the peer is down.
        let stalls = open && !(self.network.passes(from, to) && self.network.passes(to, from));
        if stalls || (open && self.hosts[to].process.is_some()) {
            *self.network.connected(from, to) = true;
            self.input(from, Input::PeerConnected(peer));
            return;
        }
        if first {
            let refused = open && self.hosts[to].death == Death::Killed;
            self.input(from, Input::PeerLost { peer, refused });
        }
        // A peer that was away is contacted again within half an election timeout.
        let retry = self.timing.election_timeout_min / 3;
        self.schedule
            .push(self.now + retry, SimEvent::Connects { from, start_id, to, first: false });
    }
}

fn override_version(identity: &mut Arc<Identity>, version: Option<u16>) {
    if let Some(version) = version {
        Arc::make_mut(identity).version = version;
    }
}

fn read<T>(frame: Frame<T>, decode: impl FnOnce(&[u8]) -> Result<T, wire::WireError>) -> Option<T> {
    match frame {
        Frame::Message(message) => Some(message),
        Frame::Bytes(bytes) => decode(&bytes).ok(),
    }
}
