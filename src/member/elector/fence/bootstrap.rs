//! Tells apart two clusters that have the same name and the same token.
//!
//! The fence stores which cluster has used the newest token, and refuses that token from any other
//! cluster of the same name. It accepts a higher token from either.
//!
//! The row `hustings.bootstrap/RESOURCE` of `raft_fence_group` holds this. Its `group_key` is a
//! *stamp*: the upper 32 bits are the token modulo 2^31 - 1, and the lower 32 bits are those of the
//! hash of the cluster's bootstrap. A writer that has no hash leaves the row alone. A stamp
//! therefore counts only while its upper half matches the token in `raft_fence`.
//!
//! Two clusters cannot be told apart if one is volatile, runs on a copy of the other's data
//! directories, or writes through the SQL recipe.

use crate::member::elector::Leadership;
use crate::raft::types::DiskId;

/// The prime 2^31 - 1, so that no raise of the token by a power of two leaves its remainder equal.
const TOKEN_MODULUS: u64 = (1 << 31) - 1;

impl Leadership {
    /// The hash of the cluster's bootstrap, as `hustings run` passes it on. Not part of the API.
    #[must_use]
    pub(crate) fn bootstrap_hex(&self) -> Option<String> {
        self.bootstrap().map(|hash| format!("{hash:016x}"))
    }

    /// The number that a database stores beside this leadership's token.
    pub(super) fn stamp(&self) -> Option<i64> {
        self.bootstrap().map(|hash| stamp(self.fence().get(), hash))
    }

    /// A volatile member has no disk, so its hash does not identify a cluster.
    fn bootstrap(&self) -> Option<u64> {
        let who = &self.session.who;
        (who.disk != DiskId::NONE).then_some(who.cluster_hash.0)
    }
}

/// Packs a token and its cluster into one number. Databases store it, so it must never change.
fn stamp(token: u64, bootstrap: u64) -> i64 {
    (((token % TOKEN_MODULUS) << 32) | (bootstrap & 0xffff_ffff)).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stamp_that_databases_store_stays_the_same() {
        assert_eq!(stamp(5, 0x0123_4567_89ab_cdef), 0x5_89ab_cdef);
        assert_eq!(stamp(5 + (1 << 31), 0), 6 << 32);
        assert!(stamp(TOKEN_MODULUS - 1, u64::MAX) > 0);
    }
}
