//! Reads evidence: the journals and spans in files, running members, Jaeger and Tempo.

pub(crate) mod agents;
pub(crate) mod histories;
pub(crate) mod input;
pub(crate) mod store;
pub(crate) mod text_file;
