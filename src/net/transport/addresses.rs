//! Derives the addresses of unlisted nodes from their names.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::raft::types::NodeId;

type AddressFn = dyn Fn(&NodeId) -> Option<String> + Send + Sync;

/// A function from a node's name to its address, possibly supplied by the application.
#[derive(Clone)]
pub(crate) struct AddressRule(Arc<AddressFn>);

impl AddressRule {
    pub(crate) fn new(
        address_of: impl Fn(&NodeId) -> Option<String> + Send + Sync + 'static,
    ) -> AddressRule {
        AddressRule(Arc::new(address_of))
    }

    /// The address of a node; `None` if the rule does not know that name, or panics.
    pub(crate) fn address_of(&self, node: &NodeId) -> Option<String> {
        catch_unwind(AssertUnwindSafe(|| (self.0)(node))).ok().flatten()
    }
}

impl fmt::Debug for AddressRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AddressRule")
    }
}
