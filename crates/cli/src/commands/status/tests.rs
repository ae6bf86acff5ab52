//! Tests of what `status` prints.

mod complete;
mod disks;
mod remedies;
mod requests;
mod screen;
mod voters;
