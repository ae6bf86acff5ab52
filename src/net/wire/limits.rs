//! Checks each field's limits on the raw bytes, before the decoder allocates.
//!
//! Only length-delimited fields are listed. Numbers need no limit, and the decoder ignores unknown
//! fields. Errors call `newer_start` "outlived" and `leader_hint` "hearsay".
//!
//! The tables mirror the protobuf messages in `wire/proto.rs`, by field number.

use super::{ADDRESSES_LEN_MAX, WireError};
use crate::raft::message::{ADVERTISED_LEN_MAX, STATUS_LEN_MAX};
use crate::raft::record::{MEMBERS_MAX, PROCLAIMED_LEN_MAX};
use crate::raft::types::NAME_LEN_MAX;

/// A message's name and its length-delimited fields.
pub(super) type Message = (&'static str, &'static [Field]);

pub(super) struct Field {
    number: u64,
    name: &'static str,
    count_max: usize,
    content: Content,
}

enum Content {
    /// A string or bytes, with the maximum length.
    Bytes(usize),
    /// A nested message.
    Fields(&'static [Field]),
}

pub(super) const REQUEST: Message = (
    "request",
    &[
        message(1, "from", IDENTITY),
        name(2, "to"),
        message(5, "outlived", NEWER_START),
        message(8, "pre_vote", &[message(1, "last", &[])]),
        message(
            9,
            "request_vote",
            &[message(1, "last", &[]), message(2, "transfer", &[message(1, "leader", INSTANCE)])],
        ),
        message(
            10,
            "append_entries",
            &[
                message(2, "record", RECORD),
                message(3, "committed", &[]),
                message(5, "election", &[]),
                text(6, "advertised", ADVERTISED_LEN_MAX),
                message(7, "timing", &[]),
            ],
        ),
        message(11, "timeout_now", &[]),
        message(12, "resign", &[]),
        message(64, "context", &[]),
        text(65, "addresses", ADDRESSES_LEN_MAX),
        name(66, "handover"),
    ],
);

pub(super) const REPLY: Message = (
    "reply",
    &[
        message(1, "from", IDENTITY),
        message(2, "to", INSTANCE),
        message(
            8,
            "vote",
            &[
                message(2, "record", RECORD),
                message(3, "hearsay", &[name(1, "leader")]),
                name(4, "voted_for"),
            ],
        ),
        message(9, "append", &[message(2, "durable", &[]), text(5, "status", STATUS_LEN_MAX)]),
        message(10, "timeout_now", &[message(1, "election", &[])]),
        message(11, "outlived", NEWER_START),
        message(12, "health", HEALTH),
        message(13, "standing", &[]),
    ],
);

const IDENTITY: &[Field] =
    &[name(2, "cluster"), name(4, "group"), name(5, "node"), message(6, "disk", &[])];
const INSTANCE: &[Field] = &[name(1, "node"), message(2, "disk", &[])];
const NEWER_START: &[Field] = &[message(1, "by", INSTANCE)];
const HEALTH: &[Field] = &[
    name(1, "fault"),
    text(2, "fault_detail", STATUS_LEN_MAX),
    text(3, "undeclared_jobs", STATUS_LEN_MAX),
    Field {
        number: 4,
        name: "unreached",
        count_max: MEMBERS_MAX,
        content: Content::Fields(&[name(1, "node"), name(2, "error")]),
    },
];
const RECORD: &[Field] = &[
    message(1, "id", &[]),
    message(2, "parent", &[]),
    Field {
        number: 3,
        name: "members",
        count_max: MEMBERS_MAX,
        content: Content::Fields(&[name(1, "node"), message(2, "disk", &[])]),
    },
    text(4, "proclaimed", PROCLAIMED_LEN_MAX),
];

/// The maximum number of length-delimited fields in one message.
const FIELDS_MAX: usize = 11;

const fn text(number: u64, name: &'static str, len_max: usize) -> Field {
    Field { number, name, count_max: 1, content: Content::Bytes(len_max) }
}

const fn name(number: u64, name: &'static str) -> Field {
    Field { number, name, count_max: 1, content: Content::Bytes(NAME_LEN_MAX) }
}

const fn message(number: u64, name: &'static str, fields: &'static [Field]) -> Field {
    assert!(fields.len() <= FIELDS_MAX);
    Field { number, name, count_max: 1, content: Content::Fields(fields) }
}

pub(super) fn check(bytes: &[u8], (name, fields): Message) -> Result<(), WireError> {
    check_fields(bytes, fields).map_err(|error| error.within(name))
}

fn check_fields(mut rest: &[u8], fields: &[Field]) -> Result<(), WireError> {
    let mut counts = [0_usize; FIELDS_MAX];
    while !rest.is_empty() {
        // A protobuf key is the field number, followed by three bits of wire type: 0 is a varint, 1
        // has eight bytes, 5 has four, and 2 is length-delimited.
        let key = take_varint(&mut rest)?;
        let content = match key & 7 {
            0 => {
                take_varint(&mut rest)?;
                continue;
            }
            1 => {
                take(&mut rest, 8)?;
                continue;
            }
            5 => {
                take(&mut rest, 4)?;
                continue;
            }
            2 => {
                let len = take_varint(&mut rest)?;
                take(&mut rest, len)?
            }
            other => return Err(malformed(&format!("wire type {other}"))),
        };
        if let Some((field, count)) =
            fields.iter().zip(&mut counts).find(|(field, _)| field.number == key >> 3)
        {
            *count += 1;
            check_field(content, field, *count)?;
        }
    }
    Ok(())
}

fn check_field(content: &[u8], field: &Field, count: usize) -> Result<(), WireError> {
    // Protobuf merges a repeated occurrence into the first, which would bypass the limits.
    if count > field.count_max {
        return Err(WireError::TooMany { field: field.name.to_owned(), max: field.count_max });
    }
    match field.content {
        Content::Bytes(max) if content.len() > max => {
            Err(WireError::TooLong { field: field.name.to_owned(), len: content.len(), max })
        }
        Content::Bytes(_) => Ok(()),
        Content::Fields(fields) => {
            check_fields(content, fields).map_err(|error| error.within(field.name))
        }
    }
}

fn take<'a>(rest: &mut &'a [u8], len: u64) -> Result<&'a [u8], WireError> {
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    rest.split_off(..len).ok_or_else(|| malformed("it ends within a field"))
}

/// Reads a number of seven bits per byte, lowest first. The high bit says that more follow.
fn take_varint(rest: &mut &[u8]) -> Result<u64, WireError> {
    let mut value = 0_u64;
    for shift in (0..70).step_by(7) {
        let byte = take(rest, 1)?[0];
        if shift == 63 && byte > 1 {
            break;
        }
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(malformed("a number has more than 64 bits"))
}

fn malformed(reason: &str) -> WireError {
    WireError::Malformed { reason: reason.to_owned() }
}
