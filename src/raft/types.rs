//! The protocol's basic types: names, ids, terms and points in time.

pub(crate) mod error_marker;
pub(crate) mod passwords;
pub(crate) mod pem;
mod text;

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use text::Text;

/// The longest name that a cluster, a group or a node may have, in bytes.
pub const NAME_LEN_MAX: usize = 253;

/// The error for an invalid cluster, group or node name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    /// The name is empty.
    #[error("a name must not be empty")]
    Empty,
    /// The name is too long.
    #[error("the name of {len} bytes is longer than {NAME_LEN_MAX}: {start}...")]
    TooLong {
        /// The name's length, in bytes.
        len: usize,
        /// Its first characters.
        start: String,
    },
    /// The name holds white space, a control character or one of `/ \ = ,`.
    #[error("the name {name:?} contains {character:?}: use only letters, digits and - _ . : @")]
    Character {
        /// The name.
        name: String,
        /// The first character that is not permitted.
        character: char,
    },
}

fn validate_name(name: &str) -> Result<Text, NameError> {
    if name.is_empty() {
        return Err(NameError::Empty);
    }
    if name.len() > NAME_LEN_MAX {
        let start = passwords::address_without_password(name).chars().take(20).collect();
        return Err(NameError::TooLong { len: name.len(), start });
    }
    let forbidden =
        |c: &char| c.is_whitespace() || c.is_control() || matches!(c, '/' | '\\' | '=' | ',');
    match name.chars().find(forbidden) {
        Some(character) => {
            Err(NameError::Character { name: passwords::mask_patterns(name), character })
        }
        None => Ok(Text::new(name)),
    }
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(Text);

        impl $name {
            /// Creates a name from text of 1 to 253 bytes, without white space or any of `/ \ = ,`.
            ///
            /// # Errors
            /// [`NameError`] says what is wrong with it.
            pub fn new(name: impl AsRef<str>) -> Result<Self, NameError> {
                validate_name(name.as_ref()).map(Self)
            }

            /// The name as text.
            #[must_use]
            pub fn as_str(&self) -> &str {
                self.0.as_str()
            }
        }

        impl AsRef<str> for $name {
            fn as_ref(&self) -> &str {
                self.as_str()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", self.as_str())
            }
        }

        impl std::str::FromStr for $name {
            type Err = NameError;
            fn from_str(name: &str) -> Result<Self, NameError> {
                Self::new(name)
            }
        }

        impl TryFrom<String> for $name {
            type Error = NameError;
            fn try_from(name: String) -> Result<Self, NameError> {
                Self::new(name)
            }
        }

        impl TryFrom<&str> for $name {
            type Error = NameError;
            fn try_from(name: &str) -> Result<Self, NameError> {
                Self::new(name)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> String {
                name.as_str().to_owned()
            }
        }
    };
}

name!(
    /// The name of a cluster. Two clusters that can reach each other need two names.
    ClusterId
);
name!(
    /// The name of a group: an independent election within a cluster. Most have only one, `main`.
    GroupId
);
name!(
    /// The name of a member. It is kept across restarts, address changes and disk replacements.
    NodeId
);

impl Default for GroupId {
    fn default() -> Self {
        GroupId(Text::new("main"))
    }
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

number!(
    /// A Raft term (paper §5.1). It increases with each election, has at most one leader, and is
    /// that leader's fencing token.
    Term,
    "T"
);
number!(
    /// The number of times that a node has started on its disk. Durable; the first start is 1.
    Incarnation,
    "i"
);
number!(
    /// A random id drawn at each process start. It distinguishes two processes that run on copies
    /// of one disk, and so have the same incarnation. In a journal, 0 means unknown.
    StartId,
    ""
);
number!(
    /// A hash of the members and disks in a cluster's first record. It distinguishes two clusters
    /// with the same name. 0 before the first record.
    ClusterHash,
    ""
);

impl ClusterHash {
    /// The placeholder that non-members receive instead of the real cluster hash, because knowing
    /// the real hash would let them pose as members. No cluster has this value as its hash.
    pub const WITHHELD: ClusterHash = ClusterHash(u64::MAX);
}

impl Term {
    /// Returns the next term, or `None` on overflow.
    #[must_use]
    pub fn next(self) -> Option<Term> {
        self.0.checked_add(1).map(Term)
    }
}

/// The random id of a disk, generated when the node's hard state file is created. A member is
/// identified by its node name and its disk id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DiskId(pub u128);

impl DiskId {
    /// The placeholder id for volatile storage, which has no disk.
    pub const NONE: DiskId = DiskId(0);
}

impl fmt::Display for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl From<DiskId> for String {
    fn from(disk: DiskId) -> String {
        disk.to_string()
    }
}

impl TryFrom<String> for DiskId {
    type Error = std::num::ParseIntError;
    fn try_from(text: String) -> Result<Self, Self::Error> {
        u128::from_str_radix(&text, 16).map(DiskId)
    }
}

/// A point in time on one node's clock, in nanoseconds since some origin before its start. Points
/// of two nodes' clocks cannot be compared.
///
/// The clock never goes back, and must count the time during which the machine sleeps
/// (`CLOCK_BOOTTIME` on Linux), or a lease would outlast a suspend.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Time(pub u64);

impl Time {
    /// The earliest point in time.
    pub const ZERO: Time = Time(0);
    /// The latest point in time: a deadline that never expires.
    pub const NEVER: Time = Time(u64::MAX);

    /// Returns the time elapsed from `earlier` to `self`, or zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Returns `self` minus `duration`, saturating at [`Time::ZERO`].
    #[must_use]
    pub fn before(self, duration: Duration) -> Time {
        Time(self.0.saturating_sub(nanos(duration)))
    }
}

/// Saturates at [`Time::NEVER`].
impl Add<Duration> for Time {
    type Output = Time;
    fn add(self, duration: Duration) -> Time {
        Time(self.0.saturating_add(nanos(duration)))
    }
}

/// Milliseconds with up to three decimals: `153ms`, `0.24ms`.
impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Millis(Duration::from_nanos(self.0)))
    }
}

/// Displays a duration in milliseconds, with up to three decimals: `153ms`, `0.24ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Millis(pub Duration);

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let micros = self.0.as_nanos().saturating_add(500) / 1000;
        let (whole, part) = (micros / 1000, micros % 1000);
        if part == 0 {
            return write!(f, "{whole}ms");
        }
        let decimals = format!("{part:03}");
        write!(f, "{whole}.{}ms", decimals.trim_end_matches('0'))
    }
}

/// A duration in nanoseconds, saturating.
#[must_use]
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// A duration in milliseconds, saturating.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A duration, rounded down to milliseconds.
pub(crate) fn whole_millis(duration: Duration) -> Duration {
    Duration::new(duration.as_secs(), duration.subsec_millis() * 1_000_000)
}

/// The 64-bit FNV-1a hash. Disks and databases store its results, so it must never change.
pub(crate) fn fnv1a(bytes: impl IntoIterator<Item = u8>) -> u64 {
    const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;

    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(PRIME);
    bytes.into_iter().fold(OFFSET_BASIS, mix)
}

/// The longest prefix of at most `len_max` bytes that ends between two characters.
pub(crate) fn truncated(text: &str, len_max: usize) -> &str {
    (0..=len_max.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

/// A W3C trace context, as propagated between nodes: trace id, span id and flags.
///
/// The state machine forwards it and never reads it: it is untrusted input of fixed size, with no
/// effect on the protocol. It is serialized as its `traceparent` header, because JSON has no
/// 128-bit numbers and people search for the header. An absent context is an empty string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct TraceContext {
    /// 128-bit trace id; 0 when there is none.
    pub trace_id: u128,
    /// 64-bit id of the parent span; 0 when there is none.
    pub span_id: u64,
    /// Trace flags; bit 0 is *sampled*.
    pub flags: u8,
}

impl TraceContext {
    /// The absent trace context: the trace id, the span id and the flags are all zero.
    pub const NONE: TraceContext = TraceContext { trace_id: 0, span_id: 0, flags: 0 };

    /// Whether both the trace id and the span id are nonzero.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.trace_id != 0 && self.span_id != 0
    }

    /// Whether the sampled flag is set, meaning that the sender records this trace.
    #[must_use]
    pub fn is_sampled(&self) -> bool {
        self.flags & 1 != 0
    }

    /// Reads a `traceparent` header
    /// ([W3C Trace Context](https://www.w3.org/TR/trace-context/#traceparent-header)). Anything
    /// that is not one gives `None`.
    #[must_use]
    pub fn from_traceparent(text: &str) -> Option<TraceContext> {
        let mut parts = text.trim().split('-');
        let version = hex(parts.next()?, 2)?;
        let trace_id = hex(parts.next()?, 32)?;
        let span_id = u64::try_from(hex(parts.next()?, 16)?).ok()?;
        let flags = u8::try_from(hex(parts.next()?, 2)?).ok()?;
        let more = parts.next().is_some();
        let context = TraceContext { trace_id, span_id, flags };
        (version != 0xff && !(version == 0 && more) && context.is_valid()).then_some(context)
    }

    /// The `traceparent` header, or `None` without a valid context.
    #[must_use]
    pub fn to_traceparent(&self) -> Option<String> {
        self.is_valid()
            .then(|| format!("00-{:032x}-{:016x}-{:02x}", self.trace_id, self.span_id, self.flags))
    }
}

impl From<TraceContext> for String {
    fn from(context: TraceContext) -> String {
        context.to_traceparent().unwrap_or_default()
    }
}

impl From<String> for TraceContext {
    fn from(text: String) -> TraceContext {
        TraceContext::from_traceparent(&text).unwrap_or_default()
    }
}

fn hex(text: &str, len: usize) -> Option<u128> {
    let lower = |b: u8| b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
    (text.len() == len && text.bytes().all(lower)).then(|| u128::from_str_radix(text, 16).ok())?
}
