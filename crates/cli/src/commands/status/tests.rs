//! Tests of what `status` prints.

mod complete;
mod disks;
mod requests;
mod screen;
mod voters;
