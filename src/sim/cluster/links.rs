//! Methods to cut, heal and delay the links of a [`Cluster`].

use std::time::Duration;

use super::Cluster;
use crate::sim::options::{DiskOptions, LinkOptions};

impl Cluster {
    /// Cuts the link between the hosts with indices `a` and `b`, in both directions.
    pub fn partition(&mut self, a: usize, b: usize) {
        self.cut(a, b);
        self.cut(b, a);
    }

    /// Cuts one direction of a link: messages from host index `from` to host index `to` are lost.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.link(from, to).cut = true;
    }

    /// Whether messages from `from` to `to` are dropped because the link is cut.
    #[must_use]
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.network.link(from, to).cut
    }

    /// Restores every link that was cut, so that messages pass again.
    pub fn heal(&mut self) {
        for from in 0..self.len() {
            for to in 0..self.len() {
                self.link(from, to).cut = false;
            }
        }
    }

    /// Makes each message take exactly `link` and each disk write exactly `write`, in the whole
    /// cluster. Ends all other faults of links and disks, except that cut links stay cut.
    pub fn pace(&mut self, link: Duration, write: Duration) {
        for from in 0..self.len() {
            for to in 0..self.len() {
                let cut = self.is_cut(from, to);
                *self.link(from, to) = LinkOptions { cut, ..LinkOptions::steady(link) };
            }
            *self.disk(from) = DiskOptions::steady(write);
        }
    }
}
