//! The programs of the manual that need more than the library's dev-dependencies compile.

#![cfg(all(doctest, unix))]

#[doc = include_str!("../../../docs/guide/1-first-election.md")]
#[doc = include_str!("../../../docs/guide/2-rust-service.md")]
#[doc = include_str!("../../../docs/guide/3-python-service.md")]
#[doc = include_str!("../../../docs/guide/4-jobs.md")]
#[doc = include_str!("../../../docs/guide/5-fencing.md")]
#[doc = include_str!("../../../docs/guide/6-tracing.md")]
#[doc = include_str!("../../../docs/guide/7-deploy.md")]
#[doc = include_str!("../../../docs/guide/8-releases.md")]
#[doc = include_str!("../../../docs/guide/9-incidents.md")]
mod getting_started {}

#[doc = include_str!("../../../docs/embedding.md")]
mod service {}
