//! The helpers that need only the library and its dev-dependencies. The library's tests compile them
//! as a module. Other packages get them, and more, from `lib.rs`.

#![allow(dead_code, unreachable_pub, reason = "each test binary uses only some of them")]

pub mod bench;
pub mod brake;
pub mod cluster;
pub mod data_dir;
pub mod electors;
pub mod fakes;
#[cfg(feature = "grpc")]
pub mod http;
pub mod log;
pub mod ports;
#[cfg(feature = "grpc")]
pub mod probe;
pub mod process;
pub mod proxy;
#[cfg(feature = "grpc")]
pub mod relay;
#[cfg(all(feature = "sim", feature = "grpc"))]
pub mod service;
#[cfg(feature = "grpc")]
pub mod site;
pub mod virtual_time;
pub mod waiting;
