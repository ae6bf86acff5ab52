//! Marks: facts about an agent's operation that the reader derives from other spans.
//!
//! [`Act`] cannot gain fields, and every report takes plain acts. So these facts are stored among
//! the act's links, with the trace id 0, which no span has.

use super::{Act, Link};
use crate::Name;

/// The prefix of the job's name.
pub(super) const JOB: &str = "job:";
/// The prefix of the leader's name, on the topmost acts of work outside tasks.
pub(super) const LEADER: &str = "leader:";
/// A span above the act was not exported, so its caller is unknown.
pub(super) const ORPHAN: &str = "orphan";
/// Spans below the act, or of the step that it assigns, were not exported.
pub(super) const LOST: &str = "lost";
/// Its process died.
pub(super) const DIED: &str = "died";
/// The sampler that kept the act's span drops others.
pub(super) const SAMPLED: &str = "sampled";
/// The prefix of a failed step's error and causes.
pub(super) const MESSAGE: &str = "message:";
/// The act is an outermost workflow or chain, and no agent.
pub(super) const WORKFLOW: &str = "workflow";
/// The act is below a workflow, which decides the request's length and outcome.
pub(super) const IN_WORKFLOW: &str = "in_workflow";
/// The act is a call to a data source or a memory, and of no tool that a model asked for.
pub(super) const RETRIEVAL: &str = "retrieval";

impl Act {
    /// Returns the name of the job in which this operation ran.
    #[must_use]
    pub fn job(&self) -> Option<&str> {
        self.marked(JOB)
    }

    /// Whether spans of this operation's work are missing, because it was killed or cancelled, or
    /// has not ended. A total that includes it is a lower bound.
    #[must_use]
    pub fn shows_loss(&self) -> bool {
        self.is_orphan() || self.marked(LOST).is_some() || self.is_cut_short()
    }

    /// Whether the sampler that kept this operation may have dropped others. A total that includes
    /// it is a lower bound.
    #[must_use]
    pub fn is_sampled(&self) -> bool {
        self.marked(SAMPLED).is_some()
    }

    /// Returns the error and causes of a failed step, if its span has more than the error type.
    #[must_use]
    pub fn error_message(&self) -> Option<&str> {
        self.marked(MESSAGE)
    }

    pub(super) fn is_workflow(&self) -> bool {
        self.marked(WORKFLOW).is_some()
    }

    pub(super) fn is_in_workflow(&self) -> bool {
        self.marked(IN_WORKFLOW).is_some()
    }

    pub(super) fn is_retrieval(&self) -> bool {
        self.marked(RETRIEVAL).is_some()
    }

    pub(super) fn leader(&self) -> Option<&str> {
        self.marked(LEADER)
    }

    pub(crate) fn is_orphan(&self) -> bool {
        self.marked(ORPHAN).is_some()
    }

    pub(super) fn has_died(&self) -> bool {
        self.marked(DIED).is_some()
    }

    /// Returns the links to the work that caused this act.
    pub(super) fn causes(&self) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(|link| {
            link.trace != 0 && !matches!(&*link.relation, "authorized_by" | "same_call")
        })
    }

    pub(super) fn mark(&mut self, relation: Name) {
        let mut links = std::mem::take(&mut self.links).into_vec();
        links.push(Link { relation, trace: 0, id: 0 });
        self.links = links.into();
    }

    /// Returns the rest of the first mark that begins with `prefix`.
    fn marked(&self, prefix: &str) -> Option<&str> {
        let mut marks = self.links.iter().filter(|link| link.trace == 0);
        marks.find_map(|link| link.relation.strip_prefix(prefix))
    }
}
