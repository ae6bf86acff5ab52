//! A table with a row for each of a few nodes. Every group has several, and a `BTreeMap` takes the
//! room of eleven rows for the two that are usual.

use crate::types::NodeId;

#[derive(Debug, Clone)]
pub(super) struct ByNode<T>(Vec<(NodeId, T)>);

impl<T> ByNode<T> {
    pub(super) fn new() -> ByNode<T> {
        ByNode(Vec::new())
    }

    pub(super) fn get(&self, node: &NodeId) -> Option<&T> {
        self.0.iter().find(|(of, _)| of == node).map(|(_, row)| row)
    }

    /// Sets the row of a node.
    pub(super) fn insert(&mut self, node: &NodeId, row: T) {
        self.0.retain(|(other, _)| other != node);
        self.0.reserve_exact(1);
        self.0.push((node.clone(), row));
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, row)| row)
    }
}
