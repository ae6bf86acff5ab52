//! Drives one node by bytes: how it starts, which messages it gets, what its disk does, when it ticks
//! and when it dies.
//!
//! Messages are encoded and decoded in both directions. Some inputs bypass the codec and use
//! extreme field values, as a custom transport could. The disk keeps everything that was
//! `Persisted`, so the single-node properties are asserted across restarts.

mod bench;
mod messages;

use crate::cursor::Cursor;
use bench::Bench;

pub(crate) fn check(data: &[u8]) {
    let mut bytes = Cursor::new(data);
    let mut bench = Bench::start(&mut bytes);
    while !bytes.is_over() && !bench.is_over() {
        bench.act(&mut bytes);
    }
    bench.finish();
}
