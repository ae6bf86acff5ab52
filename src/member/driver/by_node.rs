//! A small map by node id. A `BTreeMap` would allocate eleven entries for the usual two.

use crate::raft::types::NodeId;

#[derive(Debug, Clone)]
pub(super) struct ByNode<T>(Vec<(NodeId, T)>);

impl<T> ByNode<T> {
    pub(super) fn new() -> ByNode<T> {
        ByNode(Vec::new())
    }

    pub(super) fn get(&self, node: &NodeId) -> Option<&T> {
        self.0.iter().find(|(of, _)| of == node).map(|(_, row)| row)
    }

    pub(super) fn insert(&mut self, node: &NodeId, row: T) {
        self.0.retain(|(other, _)| other != node);
        self.0.reserve_exact(1);
        self.0.push((node.clone(), row));
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, row)| row)
    }
}
