//! Tests of what `status` prints.

mod complete;
mod disks;
mod screen;
mod voters;
