//! The methods of the gRPC service `Election` in `hustings.proto`.
//!
//! All methods have the same message types and one handler. Generated stubs would compile tonic's
//! server once for each.

use crate::raft::message::RequestKind::{
    self, AppendEntries, PreVote, RequestVote, Resign, TimeoutNow,
};

pub(super) const SERVICE_NAME: &str = "hustings.v1.Election";
/// The path of a ping. No such method exists, so a member answers `UNIMPLEMENTED`.
pub(super) const PING_PATH: &str = "/hustings.v1.Election/Ping";

/// Returns the HTTP path of the method for a request.
pub(super) fn path_of(kind: RequestKind) -> &'static str {
    match kind {
        PreVote => "/hustings.v1.Election/PreVote",
        RequestVote => "/hustings.v1.Election/RequestVote",
        AppendEntries => "/hustings.v1.Election/AppendEntries",
        TimeoutNow => "/hustings.v1.Election/TimeoutNow",
        Resign => "/hustings.v1.Election/Resign",
    }
}

/// Returns the request that an HTTP path accepts; `None` for an unknown method.
pub(super) fn kind_at(path: &str) -> Option<RequestKind> {
    [PreVote, RequestVote, AppendEntries, TimeoutNow, Resign]
        .into_iter()
        .find(|kind| path_of(*kind) == path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_method_of_the_proto_file_has_its_path() {
        let declared = |keyword: &'static str| {
            let lines = include_str!("../../wire/hustings.proto").lines();
            let rests = lines.filter_map(move |line| line.trim().strip_prefix(keyword));
            rests.filter_map(|rest| rest.split(['(', ';', ' ']).next()).collect::<Vec<_>>()
        };
        assert_eq!([declared("package "), declared("service ")].concat().join("."), SERVICE_NAME);
        let methods = declared("rpc ");
        assert_eq!(methods.len(), 5);
        for method in methods {
            let kind = kind_at(&format!("/{SERVICE_NAME}/{method}")).expect(method);
            assert_eq!(kind.to_string(), method);
        }
        assert_eq!(kind_at("/hustings.v2.Election/PreVote"), None);
    }
}
