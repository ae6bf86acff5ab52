//! Fences the transactions of a database: the statements that check a token, and their errors.

mod bootstrap;
mod call_site;
mod error;
mod postgres;
mod resource;
mod sql;
mod sqlite;
mod transaction;

pub use self::error::FenceError;
pub use self::resource::FencedResource;
