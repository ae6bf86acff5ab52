//! A table with a row for each of a few nodes. Every group has several, and a `BTreeMap` takes the
//! room of eleven rows for the two that are usual.

use crate::types::NodeId;

#[derive(Debug, Clone)]
pub(super) struct ByNode<T>(Vec<(NodeId, T)>);

impl<T> ByNode<T> {
    pub(super) fn new() -> ByNode<T> {
        ByNode(Vec::new())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&self, node: &NodeId) -> Option<&T> {
        self.0.iter().find(|(of, _)| of == node).map(|(_, row)| row)
    }

    pub(super) fn get_mut(&mut self, node: &NodeId) -> Option<&mut T> {
        self.0.iter_mut().find(|(of, _)| of == node).map(|(_, row)| row)
    }

    /// Sets the row of a node.
    pub(super) fn insert(&mut self, node: &NodeId, row: T) {
        self.remove(node);
        self.0.reserve_exact(1);
        self.0.push((node.clone(), row));
    }

    pub(super) fn remove(&mut self, node: &NodeId) {
        self.retain(|other| other != node);
    }

    pub(super) fn retain(&mut self, stays: impl Fn(&NodeId) -> bool) {
        self.0.retain(|(node, _)| stays(node));
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, row)| row)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut().map(|(_, row)| row)
    }
}
