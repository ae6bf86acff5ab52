//! Tells apart the clusters that were bootstrapped under one name.

use std::fmt;

use crate::Name;

/// One bootstrap of a group whose name an earlier bootstrap in the input has too.
///
/// It formats as the label that reports show: `main (founding 000000000000000b, staging)`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Founding {
    /// The group's name, as its members know it.
    pub group: Name,
    /// The bootstrap hash, unless the first records of this bootstrap lack it.
    pub hash: Option<u64>,
    /// The deployment environment, if it differs from that of the first bootstrap.
    pub environment: Option<Name>,
}

impl fmt::Display for Founding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (founding ", self.group)?;
        match self.hash {
            Some(hash) => write!(f, "{hash:016x}")?,
            None => f.write_str("unknown")?,
        }
        if let Some(environment) = &self.environment {
            write!(f, ", {environment}")?;
        }
        f.write_str(")")
    }
}
