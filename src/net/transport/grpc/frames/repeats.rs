//! Encodes messages as frames, and compresses repeats. Successive heartbeats, and their replies,
//! usually differ only in `id`. Both ends cache each group's last one in a slot, so a repeat is 23
//! bytes and needs no protobuf coding or allocation.
//!
//! A `MESSAGE` frame has the whole message, and names the slot to cache it in, or 0 for none. A
//! `REPEAT` frame names a slot, and has only the new `id`. In both, `call` pairs a reply with its
//! request. The connection raises `slots_max` once the client is known to be a member.

use std::collections::HashMap;
use std::hint::black_box;
use std::sync::Arc;

use super::super::codec::WireMessage;
use super::{HEADER_LEN, Header, Kind};
use crate::net::wire::{FRAME_LEN_MAX, WireError};
use crate::raft::message::{Identity, Reply, ReplyBody, Request, RequestId};
use crate::raft::types::GroupId;

/// The number of cache slots that any client may use. Each costs the other end up to 3 kB.
const SLOTS_MIN: u16 = 4;
/// The number of slots that a member may use. The heartbeats of further groups are sent in full.
pub(crate) const SLOTS_MAX: u16 = 16_384;

/// A message that may differ from the previous one only in its `id`.
pub(crate) trait Repeatable: WireMessage + Clone + PartialEq {
    /// The message's group, if it is a heartbeat or may be the reply to one.
    fn heartbeat_group(&self) -> Option<&GroupId>;
    /// Whether no later message can repeat this one, so that it should not replace the cached one.
    fn is_unique(&self) -> bool {
        false
    }
    fn sender(&self) -> &Arc<Identity>;
    fn id(&self) -> RequestId;
    fn set_id(&mut self, id: RequestId);
}

impl Repeatable for Request {
    fn sender(&self) -> &Arc<Identity> {
        &self.from
    }

    fn heartbeat_group(&self) -> Option<&GroupId> {
        self.is_heartbeat().then_some(&self.from.group)
    }

    fn id(&self) -> RequestId {
        self.id
    }

    fn set_id(&mut self, id: RequestId) {
        self.id = id;
    }
}

impl Repeatable for Reply {
    fn sender(&self) -> &Arc<Identity> {
        &self.from
    }

    fn heartbeat_group(&self) -> Option<&GroupId> {
        matches!(self.body, ReplyBody::Append { .. }).then_some(&self.from.group)
    }

    fn is_unique(&self) -> bool {
        // Some replies carry the follower's wall-clock time, which never repeats.
        matches!(self.body, ReplyBody::Append { clock: Some(_), .. })
    }

    fn id(&self) -> RequestId {
        self.id
    }

    fn set_id(&mut self, id: RequestId) {
        self.id = id;
    }
}

/// Writes the messages of one direction. **Invariant:** its slots equal those of the peer's
/// [`Decoder`] once that has read everything written.
#[derive(Debug)]
pub(crate) struct Encoder<M> {
    /// Each group's slot number, and the message cached there.
    slots: HashMap<GroupId, (u16, M)>,
    pub(crate) slots_max: u16,
}

impl<M: Repeatable> Encoder<M> {
    pub(crate) fn new() -> Encoder<M> {
        Encoder { slots: HashMap::new(), slots_max: SLOTS_MIN }
    }

    /// Appends the frame of a message. Fails, appending nothing, if the message is too long.
    pub(crate) fn write(
        &mut self,
        call: u64,
        message: &M,
        out: &mut Vec<u8>,
    ) -> Result<(), WireError> {
        if let Some(group) = message.heartbeat_group()
            && let Some((slot, last)) = self.slots.get_mut(group)
        {
            // Copy the id, so that only the other fields can differ.
            last.set_id(message.id());
            if *last == *message {
                let header = Header { kind: Kind::REPEAT, slot: *slot, call };
                header.write(&message.id().0.to_be_bytes(), out);
                return Ok(());
            }
        }

        let mut content = Vec::with_capacity(256);
        message.encode(&mut content);
        if content.len() > FRAME_LEN_MAX {
            return Err(WireError::FrameTooLong { len: content.len(), max: FRAME_LEN_MAX });
        }

        let slot = self.remember(message).unwrap_or(0);
        Header { kind: Kind::MESSAGE, slot, call }.write(&content, out);
        Ok(())
    }

    /// Caches a message that may be repeated, and returns its slot. `None` if it is not cached.
    fn remember(&mut self, message: &M) -> Option<u16> {
        if message.is_unique() {
            return None;
        }

        let group = message.heartbeat_group()?;
        let slot = match self.slots.get(group) {
            Some((slot, _)) => *slot,
            None => self.free_slot()?,
        };
        self.slots.insert(group.clone(), (slot, message.clone()));
        Some(slot)
    }

    fn free_slot(&self) -> Option<u16> {
        u16::try_from(self.slots.len() + 1).ok().filter(|next| *next <= self.slots_max)
    }
}

/// Reads the messages of one direction.
#[derive(Debug)]
pub(crate) struct Decoder<M> {
    slots: Vec<Option<Box<M>>>,
    pub(crate) slots_max: u16,
}

impl<M: Repeatable> Decoder<M> {
    pub(crate) fn new() -> Decoder<M> {
        Decoder { slots: Vec::new(), slots_max: SLOTS_MIN }
    }

    /// Loads the slots of these frames into the CPU cache. With many groups each is a cache miss,
    /// and in one short loop the misses overlap.
    pub(crate) fn prefetch(&self, mut frames: &[u8]) {
        while let Some((header, len)) = Header::read(frames) {
            if let Some(Some(last)) = self.slots.get(usize::from(header.slot)) {
                let sender = last.sender();
                black_box((last.id(), last.heartbeat_group().is_some()));
                black_box((Arc::strong_count(sender), sender.cluster_hash, sender.priority));
            }
            frames = frames[HEADER_LEN..].get(len..).unwrap_or_default();
        }
    }

    /// Decodes a `MESSAGE` or `REPEAT` frame. An invalid message clears its slot, so that its
    /// repeats fail too instead of yielding the slot's older message.
    pub(crate) fn read(&mut self, header: Header, content: &[u8]) -> Result<M, WireError> {
        let slot = usize::from(header.slot);
        let no_slot = || WireError::OutOfRange { field: "slot".into(), value: header.slot.into() };
        if header.slot > self.slots_max {
            return Err(no_slot());
        }

        if header.kind == Kind::REPEAT {
            let last = self.slots.get(slot).and_then(Option::as_deref).ok_or_else(no_slot)?;
            let id = content.try_into().map_err(|_| WireError::Missing { field: "id".into() })?;
            let mut message = last.clone();
            message.set_id(RequestId(u64::from_be_bytes(id)));
            return Ok(message);
        }

        let message = M::decode(content);
        if slot > 0 {
            self.slots.resize(self.slots.len().max(slot + 1), None);
            let recurring =
                message.as_ref().ok().filter(|message| message.heartbeat_group().is_some());
            self.slots[slot] = recurring.cloned().map(Box::new);
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::raft::config::Config;
    use crate::raft::message::{ADVERTISED_LEN_MAX, RequestBody};
    use crate::raft::record::HardState;
    use crate::raft::types::{ClusterId, DiskId, NodeId, StartId, Term};

    /// A request of one of twice as many groups as there are slots, usually a plain heartbeat.
    fn random_request(rng: &mut Xoshiro256PlusPlus) -> Request {
        let to = NodeId::new("a").expect("a name");
        let mut config = Config::new(ClusterId::new("c").expect("a name"), to.clone(), Vec::new());
        let group = rng.random_range(0..2 * SLOTS_MIN);
        config.group = GroupId::new(group.to_string()).expect("a name");
        let mut rarely = || u64::from(rng.random_ratio(1, 20));
        let state = HardState::new(DiskId(1), Duration::ZERO);
        let from = Arc::new(Identity::of(&config, &state, StartId(rarely())));
        let body = match rarely() {
            0 => RequestBody::heartbeat(Duration::from_secs(rarely())),
            _ => RequestBody::Resign,
        };
        let term = Term(rarely());
        Request::new(from, to, RequestId(rng.random()), term, body)
    }

    fn frame(encoder: &mut Encoder<Request>, request: &Request) -> Vec<u8> {
        let mut frame = Vec::new();
        encoder.write(7, request, &mut frame).expect("it is short");
        frame
    }

    fn read(decoder: &mut Decoder<Request>, frame: &[u8]) -> Result<Request, WireError> {
        decoder.read(Header::read(frame).expect("a head").0, &frame[HEADER_LEN..])
    }

    #[test]
    fn requests_survive_a_round_trip() {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
        let (mut encoder, mut decoder, mut repeats) = (Encoder::new(), Decoder::new(), 0);
        for _ in 0..5_000 {
            let request = random_request(&mut rng);
            let frame = frame(&mut encoder, &request);
            repeats += usize::from(frame.len() == 23);
            assert_eq!(read(&mut decoder, &frame), Ok(request));
        }
        assert!((1_000..2_500).contains(&repeats), "{repeats}: half of the groups have a slot");
    }

    #[test]
    fn a_repeat_of_an_invalid_message_is_invalid_too() {
        let (mut encoder, mut decoder) = (Encoder::new(), Decoder::new());
        let body = RequestBody::heartbeat(Duration::ZERO);
        let mut request =
            Request { body, ..random_request(&mut Xoshiro256PlusPlus::seed_from_u64(1)) };
        read(&mut decoder, &frame(&mut encoder, &request)).expect("it is readable");
        if let RequestBody::AppendEntries { advertised, .. } = &mut request.body {
            *advertised = Some("x".repeat(ADVERTISED_LEN_MAX + 1).into());
        }
        for _ in 0..2 {
            read(&mut decoder, &frame(&mut encoder, &request)).expect_err("a field is too long");
        }
    }

    #[test]
    fn damaged_frames_take_no_more_slots_than_are_permitted() {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(2);
        let (mut encoder, mut decoder) = (Encoder::new(), Decoder::new());
        for _ in 0..20_000 {
            let mut frame = frame(&mut encoder, &random_request(&mut rng));
            let at = rng.random_range(0..frame.len());
            frame[at] = rng.random();
            frame.truncate(rng.random_range(HEADER_LEN..frame.len() * 4));
            decoder.prefetch(&frame);
            let _ = read(&mut decoder, &frame);
            assert!(decoder.slots.len() <= usize::from(SLOTS_MIN) + 1);
        }
    }
}
