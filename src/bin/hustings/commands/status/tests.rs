//! Tests of what `status` prints.

mod disks;
mod voters;
