//! Partial faults of members with a tolerance: brief refusals, loss by size and late DNS answers.
//!
//! The rule: a single disturbance shorter than the tolerance interrupts no exclusive work.

use std::io;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{NAME_SERVER, PATIENCE, Script, StepResult, v4};
use crate::history::Entry;
use crate::monotonic;
use crate::names::Answer;
use crate::network::Link;

const TOLERANCE: Duration = Duration::from_secs(2);
/// The longest disturbance, in milliseconds. The rest of the tolerance is left to a busy machine.
const DISTURBANCE_MS_MAX: u64 = 1_800;
/// The time from the start of a disturbance by which a lease that it has cost has run out.
const OBSERVATION: Duration = Duration::from_secs(3);
/// Heartbeats and handshakes fit into a packet of this size, and a proclaimed value does not.
const PACKET_MAX: u16 = 600;

impl Script {
    pub(super) fn partial_faults(&mut self, seed: u64) -> StepResult {
        let mut random = StdRng::seed_from_u64(seed);
        let lookup = Duration::from_millis(random.random_range(500..1_500));
        self.cluster.arguments = vec!["--tolerance".to_owned(), TOLERANCE.as_millis().to_string()];
        self.cluster.value = 4 * usize::from(PACKET_MAX);
        self.publish_late(lookup);
        self.start_all()?;
        self.settle(&format!("the first start, with lookups of {lookup:?}"))?;

        let refusing = Link { reset: true, ..Link::default() };
        let narrow = Link { packet_max: PACKET_MAX, ..Link::default() };
        // The leader proclaims once a second, so a shorter loss of large packets might hit none.
        for (event, link, span_ms) in [
            ("is reset and refused", refusing, 30..300),
            ("is reset and refused", refusing, 300..DISTURBANCE_MS_MAX),
            ("loses large packets", narrow, 1_200..DISTURBANCE_MS_MAX),
        ] {
            self.disturb_leader(event, link, Duration::from_millis(random.random_range(span_ms)))?;
        }
        self.move_follower(lookup)?;

        self.all().for_each(|at| self.answer(at, Some(Answer::Silence)));
        let longest = Duration::from_millis(DISTURBANCE_MS_MAX);
        self.disturb_leader("is reset and refused without DNS", refusing, longest)
    }

    fn disturb_leader(&mut self, event: &str, link: Link, span: Duration) -> StepResult {
        let event = format!("the leader {event} for {span:?}");
        self.expect_steady_work(&event, span, |script, leader| {
            let cluster = &script.cluster;
            for other in script.all().filter(|at| *at != leader) {
                cluster.links.set(cluster.place(leader), cluster.place(other), link);
                cluster.links.set(cluster.place(other), cluster.place(leader), link);
            }

            script.hold(span)?;
            script.cluster.links.heal();
            script.hold(OBSERVATION - span)
        })
    }

    /// Moves a follower, which must be reached within two lookups plus 2 s of its name changing.
    fn move_follower(&mut self, lookup: Duration) -> StepResult {
        self.expect_steady_work("a follower has moved", Duration::ZERO, |script, leader| {
            let follower = (leader + 1) % script.cluster.len();
            script.cluster.kill(follower);
            script.cluster.move_to(follower, NAME_SERVER - 1);
            script.cluster.start(follower)?;
            // The leader backs off meanwhile.
            script.hold(OBSERVATION)?;

            script.publish_late(lookup);
            let begun = monotonic::now();
            let bound = 2 * lookup + Duration::from_secs(2);
            if !script.cluster.wait(monotonic::nanos(bound), |cluster| cluster.agrees(begun))? {
                script.failures.push(format!("a moved follower was not reached within {bound:?}"));
            }
            Ok(())
        })
    }

    /// Runs `disturb` with the working leader, and records a failure if its work ends. `span`
    /// is the time for which it keeps the leader from a quorum.
    fn expect_steady_work(
        &mut self,
        event: &str,
        span: Duration,
        disturb: impl FnOnce(&mut Script, usize) -> StepResult,
    ) -> StepResult {
        let begun = monotonic::now();
        self.cluster.wait(monotonic::nanos(PATIENCE), |cluster| cluster.newest() > begun)?;
        let leader = self.cluster.leader().ok_or(io::Error::other("no member works"))?;

        disturb(self, leader)?;
        self.settle(event)?;

        let is_end = |entry: &Entry| matches!(entry, Entry::Over { at, .. } if *at > begun);
        let is_reported = self.cluster.wrote(leader, is_end);
        if is_reported && self.has_stalled_since(begun, span) {
            println!("{event}: the machine stalled too, and the leader reported its loss");
        } else if is_reported || self.cluster.leader() != Some(leader) {
            self.failures.push(format!("{event}: exclusive work was interrupted"));
        }
        Ok(())
    }

    /// Whether all members stood still for more than a disturbance of `span` leaves of the tolerance.
    /// A fault of one member does not stop the others, so that is a stall of the machine.
    fn has_stalled_since(&self, begun: u64, span: Duration) -> bool {
        let spare = monotonic::nanos(TOLERANCE - span);
        let is_stall = |entry: &Entry| matches!(entry, Entry::Gap { from, to } if *to > begun && to - from > spare);
        self.all().all(|at| self.cluster.wrote(at, is_stall))
    }

    /// Publishes each member's current address, in answers that take `lookup`.
    pub(super) fn publish_late(&self, lookup: Duration) {
        for at in self.all() {
            self.answer(at, Some(Answer::Late(lookup, vec![v4(self.cluster.place(at))])));
        }
    }
}
