//! What the CLI and the tests of this repository need beyond the API. **It is not part of the
//! API:** any release may change it.

#![allow(missing_docs, reason = "each item is documented where it is defined")]

use crate::Moment;
pub use crate::check::Format;
pub use crate::check::{BallotCast, Ballots};
pub use crate::clocks::{Clocks, Offset, Offsets};
pub use crate::name::printable;

pub mod advice {
    pub use crate::advice::*;
}

pub mod agents {
    pub use crate::agents::costs::{Cost, Costs, Row};
    pub use crate::agents::details::RequestDetails;
    pub use crate::agents::graph::{Edge, Graph, Node};
    pub use crate::agents::losses::Loss;
    pub use crate::agents::notes::Notes;
    pub use crate::explain::TaskStats;
}

pub mod explain {
    pub use crate::explain::*;
}

pub mod jobs {
    pub use crate::jobs::*;
}

pub mod judge {
    pub use crate::judge::*;
}

pub mod render {
    pub use crate::render::*;
}

/// The private methods of `Moment` that the CLI calls.
pub trait MomentInternals: Sized {
    fn shown(self, now: Moment) -> String;
    fn dated(self, now: Moment) -> String;
    fn date(self) -> String;
    fn lies_ahead_of(self, now: Moment) -> bool;
}

impl MomentInternals for Moment {
    fn shown(self, now: Moment) -> String {
        Moment::shown(self, now)
    }

    fn dated(self, now: Moment) -> String {
        Moment::dated(self, now)
    }

    fn date(self) -> String {
        Moment::date(self)
    }

    fn lies_ahead_of(self, now: Moment) -> bool {
        Moment::lies_ahead_of(self, now)
    }
}
