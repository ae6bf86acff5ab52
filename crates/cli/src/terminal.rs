//! Writes to a terminal or a pipe: safe streams, wrapped text, tables and full-screen views.

pub(crate) mod output;
pub(crate) mod passwords;
pub(crate) mod screen;
pub(crate) mod table;
pub(crate) mod text;
