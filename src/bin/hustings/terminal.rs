//! Writes to a terminal or a pipe: safe streams, tables and full-screen views.

pub(crate) mod output;
pub(crate) mod passwords;
pub(crate) mod screen;
pub(crate) mod table;
