//! The event loop of a [`Cluster`]: advances true time, feeds inputs to nodes and applies their
//! outputs.
//!
//! A `start_id` names one process, so that its events do not reach the next.

use super::Cluster;
use super::schedule::SimEvent;
use super::triggers::{self, TriggerEvent};
use crate::raft::event::Role;
use crate::raft::node::{Input, Output};
use crate::raft::types::Time;
use crate::sim::check::{Snapshot, Step};
use crate::sim::host::{Death, StartId};

// ---- time ----
impl Cluster {
    /// Handles the events due by `end`, until `proceed` returns false or a rule is violated.
    pub(super) fn run_while(&mut self, end: Time, mut proceed: impl FnMut(&Cluster) -> bool) {
        while self.checker.violation().is_none() {
            let Some((at, event)) = self.schedule.pop(end) else { break };
            self.advance_to(at);
            self.dispatch(event);
            if !proceed(self) {
                break;
            }
        }
    }

    /// Advances true time, and checks the interval: leases can overlap between steps, too (E1).
    pub(super) fn advance_to(&mut self, at: Time) {
        self.checker.time_passes(self.now, at);
        self.now = self.now.max(at);
    }

    fn dispatch(&mut self, event: SimEvent) {
        match event {
            SimEvent::Tick(at, start_id) => self.tick(at, start_id),
            SimEvent::RequestArrives { to, from, frame } => self.receive_request(to, from, frame),
            SimEvent::ReplayArrives { to, from, frame } => self.receive_replay(to, from, frame),
            SimEvent::ReplyArrives { to, frame } => self.receive_reply(to, frame),
            SimEvent::CallFails(caller, error) => self.fail_call(caller, error),
            SimEvent::Connects { from, start_id, to, first } => {
                self.connect(from, start_id, to, first);
            }
            SimEvent::ConnectionEnds { from, start_id, to } => {
                self.end_connection(from, start_id, to);
            }
            SimEvent::WriteEnds(at, start_id, write) => self.end_write(at, start_id, write),
            SimEvent::WorkStarts(at, start_id, term) => self.start_work(at, start_id, term),
            SimEvent::WorkEnds(at, start_id, term) => self.end_work(at, start_id, term),
            SimEvent::WorkWatched(at, start_id) => self.watch_work(at, start_id),
            SimEvent::Resumes(at, start_id) => self.resume(at, start_id),
            SimEvent::Starts(at) => self.start(at),
        }
    }

    fn tick(&mut self, at: usize, start_id: StartId) {
        let now = self.now;
        let Some(process) = &mut self.hosts[at].process else { return };
        // A tick stays in the queue when the deadline moves, so skip one that is out of date.
        if process.start_id != start_id || process.tick != now || process.paused.is_some() {
            return;
        }
        process.tick = Time::NEVER;
        self.step(at, Input::Tick);
    }

    fn end_write(&mut self, at: usize, start_id: StartId, write: crate::raft::event::WriteId) {
        if !self.hosts[at].is_running(start_id) {
            return;
        }
        let Some(ended) = self.hosts[at].disk.end(write) else { return };
        let input = match ended {
            Ok(()) => Input::Persisted(write),
            Err(error) => Input::PersistFailed(write, error.to_owned()),
        };
        self.hosts[at].failed = ended.is_err();
        self.checker.wrote(self.now, at, &self.hosts[at].disk);
        self.input(at, input);
    }

    /// Ends a pause: tells the node by how much it missed its deadline, and delivers queued inputs.
    pub(super) fn resume(&mut self, at: usize, start_id: StartId) {
        let local = self.hosts[at].local(self.now);
        let Some(process) = self.hosts[at].process_of(start_id) else { return };
        let Some(paused) = process.paused.take() else { return };
        let late = local.since(paused.deadline);
        self.log.note(self.now, &self.hosts[at].name, "resumes");
        if !late.is_zero() {
            self.step(at, Input::Paused(late));
        }
        for input in paused.backlog {
            if self.hosts[at].is_running(start_id) {
                self.step(at, input);
            }
        }
        self.schedule_tick(at);
    }
}

// ---- one step ----
impl Cluster {
    /// Feeds one input to a node, checks the step, and applies its output.
    pub(super) fn step(&mut self, at: usize, input: Input) {
        if self.checker.violation().is_some() {
            return;
        }
        let host = &mut self.hosts[at];
        let Some(process) = &mut host.process else { return };
        let local = host.clock.read(self.now);
        self.steps += 1;
        if matches!(input, Input::WorkEnded) {
            host.user.work = None;
        }

        let before = Snapshot::of(&process.node);
        let mut out = std::mem::take(&mut self.spare_output);
        self.log.input(self.now, &host.name, &input);
        let copy = input.clone();
        process.node.step(local, input, &mut out);

        let node = &process.node;
        let step = Step {
            host: at,
            true_time: self.now,
            now: local,
            before,
            input: &copy,
            node,
            out: &out,
        };
        self.checker.step(&step, &host.disk);
        self.apply_output(at, out);
    }

    /// Applies a step's output in order: guard, events, write, messages. A crash may interrupt it.
    pub(super) fn apply_output(&mut self, at: usize, mut out: Output) {
        self.publish_guard(at);
        for event in &out.events {
            self.log.event(self.now, event);
            if let Some(telemetry) = &mut self.telemetry {
                telemetry.observe(at, event);
            }
        }
        if let Some(queue) = &mut self.triggers {
            triggers::record(queue, at, &out);
        }

        let dies =
            self.crashes.chance(self.faults.crash_in_step) && self.hosts[at].process.is_some();
        // Before a crash: 0 does nothing, 1 begins the write, 2 adds replies and half the requests.
        let stages_done = if dies { self.crashes.index(3) } else { usize::MAX };
        if let Some(persist) = out.persist.take().filter(|_| stages_done > 0)
            && let Some(process) = &self.hosts[at].process
        {
            let (start_id, write) = (process.start_id, persist.write);
            if self.hosts[at].disk.writing().is_some() {
                self.checker.report(
                    self.now,
                    "S12",
                    format!("{} begins a write while another is in progress", self.hosts[at].name),
                );
            }
            let duration = self.hosts[at].disk.begin(persist);
            self.schedule.push(self.now + duration, SimEvent::WriteEnds(at, start_id, write));
        }

        let sent = if dies {
            stages_done.saturating_sub(1) * out.requests.len() / 2
        } else {
            out.requests.len()
        };
        for request in out.requests.drain(..).take(sent) {
            self.send_request(at, request);
        }
        let sent = if stages_done > 1 { out.replies.len() } else { 0 };
        for (call, reply) in out.replies.drain(..).take(sent) {
            self.send_reply(at, call, reply);
        }
        // `dropped` lists the incoming requests that the node will never answer.
        self.drop_calls(at, &out.dropped);
        out.clear();
        self.spare_output = out;

        if dies {
            self.crash(at, Death::Killed);
            let downtime = self.crashes.between(self.faults.downtime);
            self.schedule.push(self.now + downtime, SimEvent::Starts(at));
        } else if self.node(at).is_some_and(|node| node.role() == Role::Stopped) {
            self.crash(at, Death::Killed);
        }
        self.schedule_tick(at);
    }

    /// Schedules a tick for the node's deadline, converted from its drifting clock to true time.
    pub(super) fn schedule_tick(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(process) = host.process.as_mut().filter(|process| process.paused.is_none()) else {
            return;
        };
        let due = process.node.deadline();
        let tick =
            if due == Time::NEVER { Time::NEVER } else { host.clock.when(due).max(self.now) };
        if tick != process.tick {
            process.tick = tick;
            self.schedule.push(tick, SimEvent::Tick(at, process.start_id));
        }
    }
}

// ---- for an adversary ----
impl Cluster {
    pub(crate) fn record_triggers(&mut self) {
        self.triggers = Some(Vec::new());
    }

    /// Runs until `end`, a trigger, a total of `steps` steps, or a violation.
    pub(crate) fn run_to(&mut self, end: Time, steps: u64) {
        let triggered = |cluster: &Cluster| {
            cluster.triggers.as_ref().is_some_and(|triggers| !triggers.is_empty())
        };
        if triggered(self) {
            return;
        }
        self.run_while(end, |cluster| !triggered(cluster) && cluster.steps < steps);
        if self.checker.violation().is_none() && !triggered(self) && self.steps < steps {
            self.advance_to(end);
        }
    }

    /// Removes the recorded triggers, and returns them.
    pub(crate) fn take_triggers(&mut self) -> Vec<TriggerEvent> {
        self.triggers.as_mut().map(std::mem::take).unwrap_or_default()
    }
}
