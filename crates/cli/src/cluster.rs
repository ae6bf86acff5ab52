//! Asks a running cluster: `survey` collects each member's status, and `admin` sends commands.
//! `health` judges a survey, and `summary` has the words for it that several commands print.
//!
//! A group's *reporter* is its leader, or else another member that replied. Its view is *partial*
//! if the others were not queried or cannot be reached from here, so their silence is no fault.

pub(crate) mod admin;
pub(crate) mod health;
pub(crate) mod jobs;
pub(crate) mod note;
pub(crate) mod summary;
pub(crate) mod survey;
