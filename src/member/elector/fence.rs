//! Fences the transactions of a database: the statements that check a token, and their errors.
//!
//! Rust, Python and Node send the same statements, which are the `.sql` files below `fence`.
//! `postgres.rs` explains them. The packages leave out their comment lines, but Rust sends those
//! too, and `format!` reads their braces.
//!
//! - Rust embeds the files with `include_str!`.
//! - Node's `npm run build` and `npm pack` run `embed-sql.mjs`, which writes the files that
//!   `clients/node/src/fence/postgres.d.ts` names into `dist`.
//! - Python's `_fence/statements.py` reads them at import. In a wheel, `build_backend.py` has
//!   replaced that module with their text. pip calls it, also for an sdist. After `maturin build`,
//!   run `python clients/python/build_backend.py WHEEL`.
//!
//! # The lease check
//!
//! The tables may have lost a newer token, and the attempts of one leader share theirs. So a writer
//! also confirms its lease, once it has the resource's lock. A successor or a retry that starts
//! later waits for that lock. Python and Node confirm the lease again before they commit, or when a
//! block that has joined the caller's transaction ends. Rust hands the transaction back to its
//! caller, and has no later call.
//!
//! The check reads a clock, and costs no round trip to the database. If a client's copy of the
//! lease has lapsed, its process may only have been blocked, so it asks the member. Node awaits the
//! next renewal. A Python block may itself block the event loop, so Python reads the member's
//! socket from the calling thread, for up to 0.5 s after a request. It marks that request as
//! `blocked`, so that fenced writes do not hide a blocked process. The member refuses it from the
//! moment at which it would replace a silent process.
//!
//! # A pool in place of a connection
//!
//! A pool runs each statement on any of its connections. A `BEGIN` that is sent through it leaves
//! an open transaction for the next request, so each language checks first. Node reads the object's
//! properties, and Python accepts only the classes that it knows. In Rust on PostgreSQL, the first
//! statement makes a setting that ends with the transaction, and the next one requires it. On
//! SQLite, `VACUUM INTO NULL` always fails, and its error tells whether a transaction is open.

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
