//! The leader's view of each follower: its lease grant, replication progress and succession rank.
//!
//! `Time::NEVER` is later than any time, so it stands for the leader's own grant, which does not
//! expire. `Time::ZERO` stands for no grant or contact.

use std::cmp::Reverse;
use std::time::Duration;

use super::distance::RoundTrip;
use crate::raft::config::Timing;
use crate::raft::event::LastContact;
use crate::raft::message::{Reply, ReplyBody, RequestId, Willingness};
use crate::raft::promise::lease_end;
use crate::raft::quorum::reached;
use crate::raft::record::{MEMBERS_MAX, Member, Record, RecordId};
use crate::raft::types::{DiskId, Incarnation, NodeId, Time};

/// One follower, or a node that is about to become a member.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(super) node: NodeId,
    pub(super) voter: bool,
    /// The follower's position, in the order in which the leader added them.
    place: usize,
    /// When the follower's longest lease grant ends, on the leader's clock.
    pub(super) promised_until: Time,
    /// The send time of the newest heartbeat that the follower answered.
    contact: Time,
    /// When the follower's last reply arrived, even one that does not count.
    pub(super) replied_at: Time,
    /// The newest heartbeat is unanswered and will be resent, since the follower replied recently.
    pub(super) awaited: bool,
    newest_reply: RequestId,
    pub(super) round_trip: RoundTrip,
    /// The newest record on the follower's disk, if that disk is admitted.
    pub(super) durable: Option<RecordId>,
    /// When the follower was first seen to lack a record, after it had stored `durable`.
    writing_since: Time,
    /// How long the follower was seen to lack `durable`.
    write_time: Duration,
    /// The unanswered request that carries a record, and when it was sent.
    pub(super) append: Option<(RequestId, Time)>,
    /// The follower has replied, and is configured with the leader's timing.
    pub(super) has_same_timing: bool,
    /// The follower's disk is new, and may not vote until a committed record lists it.
    pub(super) amnesiac: bool,
    /// The record stored on an unadmitted disk, until the follower is told that it is committed.
    pub(super) holds_uncommitted: Option<RecordId>,
    /// The disk that the follower replies from, if the record names another one or none.
    pub(super) new_disk: Option<DiskId>,
    /// The newest record that `new_disk` has stored.
    pub(super) new_disk_holds: Option<RecordId>,
    pub(super) willingness: Willingness,
    /// Since when the follower has been continuously willing to lead.
    pub(super) willing_since: Time,
    priority: u8,
    pub(super) leaving: Option<Leaving>,
}

/// A follower's shutdown. It still grants leases for a while, but cannot lead.
#[derive(Debug)]
pub(super) struct Leaving {
    pub(super) since: Time,
    pub(super) incarnation: Incarnation,
}

/// How the newest record lists the sender of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SenderStatus {
    /// The record names the node.
    pub(super) member: bool,
    /// The record names the node on the disk from which it answers.
    pub(super) same_disk: bool,
}

impl Progress {
    fn new(node: &NodeId, voter: bool, place: usize) -> Progress {
        Progress {
            node: node.clone(),
            voter,
            place,
            promised_until: Time::ZERO,
            contact: Time::ZERO,
            replied_at: Time::ZERO,
            awaited: false,
            newest_reply: RequestId(0),
            round_trip: RoundTrip::default(),
            durable: None,
            writing_since: Time::NEVER,
            write_time: Duration::ZERO,
            append: None,
            has_same_timing: false,
            amnesiac: false,
            holds_uncommitted: None,
            new_disk: None,
            new_disk_holds: None,
            willingness: Willingness::Willing,
            willing_since: Time::NEVER,
            priority: 100,
            leaving: None,
        }
    }

    pub(super) fn is_willing(&self) -> bool {
        self.willingness.is_willing()
    }

    /// Records the sender's disk, priority and willingness. Returns whether the acknowledgement
    /// counts: only from the disk that the record names, and only once that disk may vote.
    pub(super) fn record_reply(
        &mut self,
        reply: &Reply,
        willingness: Willingness,
        sender: SenderStatus,
        now: Time,
    ) -> bool {
        let from = &reply.from;
        self.replied_at = now;

        // Replies may overtake each other.
        if reply.id > self.newest_reply {
            self.newest_reply = reply.id;
            self.record_willingness(willingness, now);
            self.priority = from.priority;
            // A follower that has restarted is no longer shutting down.
            self.leaving
                .take_if(|leaving| leaving.incarnation != from.incarnation || from.amnesiac);

            self.amnesiac = from.amnesiac;
            let is_new = !sender.same_disk && (from.amnesiac || !sender.member);
            let new_disk = is_new.then_some(from.disk);
            if new_disk != self.new_disk {
                (self.new_disk, self.new_disk_holds) = (new_disk, None);
            }
        }
        if self.new_disk == Some(from.disk)
            && let ReplyBody::Append { durable, .. } = reply.body
        {
            self.new_disk_holds = self.new_disk_holds.max(durable);
        }

        sender.same_disk && !from.amnesiac && reply.verdict.is_granted()
    }

    fn record_willingness(&mut self, willingness: Willingness, now: Time) {
        self.willingness = willingness;
        if !willingness.is_willing() {
            self.willing_since = Time::NEVER;
        } else if self.willing_since == Time::NEVER {
            self.willing_since = now;
        }
    }

    fn last_contact(&self) -> LastContact {
        let at = (self.contact > Time::ZERO).then_some(self.contact);
        LastContact { voter: self.node.clone(), at }
    }

    /// Times the follower's disk, to within a heartbeat interval. `durable` is the stored record
    /// that its reply reports. Call before `acknowledge`, which overwrites the previous one.
    pub(super) fn time_writes(
        &mut self,
        durable: Option<RecordId>,
        last: Option<RecordId>,
        now: Time,
    ) {
        if self.durable == last {
            return;
        }

        if durable > self.durable {
            self.write_time = now.since(self.writing_since);
            self.writing_since = Time::NEVER;
        }
        if durable < last {
            self.writing_since = self.writing_since.min(now);
        }
    }

    /// Whether the follower's last write, and its current one, have taken less than `limit`.
    pub(super) fn writes_within(&self, limit: Duration, now: Time) -> bool {
        self.write_time.max(now.since(self.writing_since)) < limit
    }

    /// Counts an acknowledgement. `sent` is the request's send time; `None` if no longer known.
    pub(super) fn acknowledge(
        &mut self,
        sent: Option<Time>,
        promised: Duration,
        durable: Option<RecordId>,
        timing: &Timing,
    ) {
        self.durable = self.durable.max(durable);

        let Some(sent) = sent else { return };
        self.contact = self.contact.max(sent);
        if promised > Duration::ZERO {
            // The grant began after `sent`, so counting from `sent` cannot overstate it.
            self.promised_until = self.promised_until.max(lease_end(timing, sent, promised));
        }
    }

    /// A larger key is a better successor: a voter, willing, up to date, in contact, without a
    /// recent failure of its work, of a high priority, early in the list.
    fn succession_key(&self, last: Option<RecordId>, now: Time) -> impl Ord + use<> {
        let up_to_date = !self.amnesiac && self.durable >= last;
        let in_contact = self.promised_until > now;
        let place = Reverse(self.place);
        let has_not_failed = self.willingness != Willingness::WorkFailed;
        let preference = (has_not_failed, self.priority, place);
        (self.voter, self.is_willing(), up_to_date, in_contact, preference)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Followers(Vec<Progress>);

impl Followers {
    pub(super) fn of(members: &[Member], me: &NodeId) -> Followers {
        let mut followers = Followers(Vec::with_capacity(members.len().saturating_sub(1)));
        for member in members.iter().filter(|member| member.node != *me) {
            followers.add(&member.node, member.voter);
        }
        followers
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, Progress> {
        self.0.iter()
    }

    pub(super) fn iter_mut(&mut self) -> std::slice::IterMut<'_, Progress> {
        self.0.iter_mut()
    }

    pub(super) fn get(&self, node: &NodeId) -> Option<&Progress> {
        self.0.iter().find(|progress| progress.node == *node)
    }

    pub(super) fn get_mut(&mut self, node: &NodeId) -> Option<&mut Progress> {
        self.0.iter_mut().find(|progress| progress.node == *node)
    }

    pub(super) fn add(&mut self, node: &NodeId, voter: bool) {
        let place = self.0.last().map_or(0, |last| last.place + 1);
        self.0.push(Progress::new(node, voter, place));
    }

    pub(super) fn remove(&mut self, node: &NodeId) {
        self.0.retain(|progress| progress.node != *node);
    }

    /// Updates the list for a new record. `joining`, a node being added, is kept even if unlisted.
    pub(super) fn follow_members(
        &mut self,
        record: &Record,
        me: &NodeId,
        joining: Option<&NodeId>,
    ) {
        self.0.retain(|progress| {
            record.member(&progress.node).is_some() || joining == Some(&progress.node)
        });

        for member in record.members.iter().filter(|member| member.node != *me) {
            match self.get_mut(&member.node) {
                Some(progress) => {
                    progress.voter = member.voter;
                    progress.new_disk = progress.new_disk.filter(|disk| *disk != member.disk);
                }
                None => self.add(&member.node, member.voter),
            }
        }
    }

    /// The end of the lease: until then a quorum, including the leader, is bound by lease grants.
    pub(super) fn promised_by_quorum(&self) -> Time {
        self.reached_by_quorum(Time::NEVER, |progress| progress.promised_until)
    }

    /// The end of the lease without the grant of `node`.
    pub(super) fn promised_by_quorum_without(&self, node: &NodeId) -> Time {
        self.reached_by_quorum(Time::NEVER, |progress| {
            if progress.node == *node { Time::ZERO } else { progress.promised_until }
        })
    }

    /// The end of the lease if only the voters of `record` count.
    ///
    /// The lease must never be the later end of two memberships: across two successive changes,
    /// their quorums need not share a voter.
    pub(super) fn promised_by_quorum_of(&self, record: &Record, me: &NodeId) -> Time {
        self.reached_by_quorum_of(record, me, |progress| progress.promised_until)
    }

    /// The send time of the newest heartbeats that a quorum of the voters of `record` answered.
    pub(super) fn contact_with_quorum_of(&self, record: &Record, me: &NodeId) -> Time {
        self.reached_by_quorum_of(record, me, |progress| progress.contact)
    }

    /// Like [`Followers::reached_by_quorum`], for the voters of `record`.
    fn reached_by_quorum_of(
        &self,
        record: &Record,
        me: &NodeId,
        time_of: impl Fn(&Progress) -> Time,
    ) -> Time {
        let time_of_voter = |node: &NodeId| {
            if node == me { Time::NEVER } else { self.get(node).map_or(Time::ZERO, &time_of) }
        };

        let voters = record.members.iter().filter(|member| member.voter);
        let mut times: Vec<Time> = voters.map(|member| time_of_voter(&member.node)).collect();
        reached(&mut times).unwrap_or(Time::ZERO)
    }

    /// The send time of the newest heartbeats that a quorum, including the leader, answered.
    /// Check-quorum (dissertation §6.2) uses this sliding time instead of fixed windows.
    pub(super) fn quorum_contact(&self, now: Time) -> Time {
        self.reached_by_quorum(now, |progress| progress.contact)
    }

    /// Like [`Followers::quorum_contact`], without the voters that are shutting down.
    pub(super) fn contact_with_staying_quorum(&self) -> Time {
        self.reached_by_quorum(Time::NEVER, |progress| match progress.leaving {
            Some(_) => Time::ZERO,
            None => progress.contact,
        })
    }

    /// The voters whose last contact is no later than the quorum contact.
    pub(super) fn silent(&self) -> Vec<LastContact> {
        let quorum_contact = self.quorum_contact(Time::NEVER);
        let voters = self.0.iter().filter(|progress| progress.voter);
        voters.filter(|voter| voter.contact <= quorum_contact).map(Progress::last_contact).collect()
    }

    pub(super) fn any_stalled(&self) -> bool {
        self.0.iter().any(|follower| follower.willingness == Willingness::StorageStalled)
    }

    /// The voters whose disks do not hold the record yet.
    pub(super) fn lacking(&self, last: Option<RecordId>) -> impl Iterator<Item = LastContact> {
        let voters = self.0.iter().filter(|progress| progress.voter);
        voters.filter(move |voter| voter.durable < last).map(Progress::last_contact)
    }

    /// The latest time that a quorum of voters has reached. `own` is the leader's time.
    fn reached_by_quorum(&self, own: Time, time_of: impl Fn(&Progress) -> Time) -> Time {
        // An array, because this runs for every acknowledged heartbeat.
        let mut times = [Time::ZERO; MEMBERS_MAX + 1];
        times[0] = own;
        let mut voters = 1;
        for progress in self.0.iter().filter(|progress| progress.voter).take(MEMBERS_MAX) {
            times[voters] = time_of(progress);
            voters += 1;
        }

        reached(&mut times[..voters]).unwrap_or(Time::ZERO)
    }

    /// The number of voters, excluding the leader, that have stored the record.
    pub(super) fn holding(&self, id: RecordId) -> usize {
        let holds = |progress: &&Progress| {
            progress.voter && !progress.amnesiac && progress.durable >= Some(id)
        };
        self.0.iter().filter(holds).count()
    }

    /// The follower's rank: how many others campaign before it. `None` for a non-voter.
    pub(super) fn rank_of(
        &self,
        progress: &Progress,
        last: Option<RecordId>,
        now: Time,
    ) -> Option<u8> {
        if !progress.voter {
            return None;
        }

        let key = progress.succession_key(last, now);
        let before = self.0.iter().filter(|other| other.succession_key(last, now) > key).count();
        u8::try_from(before).ok()
    }

    /// The best successor that is up to date, in contact and able to lead.
    pub(super) fn successor(&self, last: Option<RecordId>, now: Time) -> Option<&Progress> {
        self.successor_avoiding(&[], last, now)
    }

    /// Like [`Followers::successor`], but of the willing followers, those in `failed` come last, in
    /// that order.
    pub(super) fn successor_avoiding(
        &self,
        failed: &[NodeId],
        last: Option<RecordId>,
        now: Time,
    ) -> Option<&Progress> {
        let ready = self.0.iter().filter(|progress| progress.is_ready(last, now));
        ready.max_by_key(|progress| {
            let turn = Reverse(failed.iter().position(|node| *node == progress.node));
            (progress.is_willing(), turn, progress.succession_key(last, now))
        })
    }
}

impl Progress {
    /// Whether the follower can take over at once.
    pub(super) fn is_ready(&self, last: Option<RecordId>, now: Time) -> bool {
        // `Quarantined`: it has just restarted, and must wait out any earlier lease grant.
        let would_refuse = self.amnesiac || self.willingness == Willingness::Quarantined;
        self.is_reachable(now) && !would_refuse && self.durable >= last
    }

    pub(super) fn is_willing_and_admitted(&self) -> bool {
        self.is_willing() && !self.amnesiac
    }

    /// Whether the follower is a voter that is in contact, and could lead once up to date.
    pub(super) fn is_reachable(&self, now: Time) -> bool {
        let can_campaign = self.willingness.can_campaign() && self.leaving.is_none();
        self.voter && can_campaign && self.promised_until > now
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::Term;

    const NOW: Time = Time(100);
    const LAST: Option<RecordId> = Some(RecordId { term: Term(1), index: 7 });

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a name")
    }

    fn record(members: &str) -> Record {
        let member = |c: char| Member { node: node(&c.to_string()), disk: DiskId(1), voter: true };
        Record::first(members.chars().map(member).collect())
    }

    /// The followers of leader `a`, up to date and in contact.
    fn followers(members: &str) -> Followers {
        let mut followers = Followers::of(&record(members).members, &node("a"));
        for follower in followers.iter_mut() {
            follower.durable = LAST;
            follower.promised_until = Time(200);
        }
        followers
    }

    fn ranking(followers: &Followers) -> Vec<(String, u8)> {
        let rank = |f: &Progress| Some((f.node.to_string(), followers.rank_of(f, LAST, NOW)?));
        followers.iter().filter_map(rank).collect()
    }

    #[test]
    fn equal_followers_are_ranked_in_list_order() {
        let ranks = ranking(&followers("abcd"));
        assert_eq!(ranks, [("b".into(), 0), ("c".into(), 1), ("d".into(), 2)]);
    }

    #[test]
    fn a_willing_follower_outranks_an_unwilling_up_to_date_one() {
        let mut followers = followers("abcd");
        followers.get_mut(&node("b")).expect("a follower").willingness = Willingness::Idle;
        followers.get_mut(&node("c")).expect("a follower").durable = None;
        assert_eq!(ranking(&followers), [("b".into(), 2), ("c".into(), 1), ("d".into(), 0)]);
        let successor = followers.successor(LAST, NOW).expect("d is ready");
        assert_eq!(successor.node, node("d"));
    }

    /// Dissertation §6.2, without a window: each answer moves the time at which the quorum is lost.
    #[test]
    fn the_contact_with_a_quorum_is_that_of_its_slowest_member() {
        let mut followers = followers("abcde");
        for (name, contact) in [("b", 90), ("c", 70), ("d", 50), ("e", 10)] {
            followers.get_mut(&node(name)).expect("a follower").contact = Time(contact);
        }
        assert_eq!(followers.quorum_contact(NOW), Time(70));
    }

    #[test]
    fn only_voters_of_the_record_count_for_the_lease() {
        let mut followers = followers("abc");
        followers.get_mut(&node("c")).expect("a follower").promised_until = Time(300);
        assert_eq!(followers.promised_by_quorum(), Time(300));
        let ends = |members: &str| followers.promised_by_quorum_of(&record(members), &node("a"));
        assert_eq!(ends("ab"), Time(200), "c is no member");
        assert_eq!(ends("ade"), Time::ZERO, "nobody has heard of d and e");
    }
}
