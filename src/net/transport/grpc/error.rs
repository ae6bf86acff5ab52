//! Converts between gRPC statuses, I/O errors and [`CallError`].

use std::error::Error;
use std::io;

use tonic::{Code, Status};

use super::net::LookupError;
#[cfg(feature = "tls-no-provider")]
use super::tls::TlsFailure;
use crate::host::error_text::with_causes;
use crate::net::transport::HandleError;
use crate::net::wire::WireError;
use crate::raft::message::CallError;

/// The other end has accepted a connection and closed it, as a proxy does for a member that is down.
#[derive(Debug, thiserror::Error)]
#[error("closed the connection without a handshake")]
pub(super) struct NoHandshake;

/// Converts the error of a failed lookup.
pub(super) fn lookup_error(error: &LookupError) -> CallError {
    CallError::Unreachable(error.to_string())
}

/// On the server: the status for a message that could not be decoded or encoded.
pub(super) fn status_of_wire(error: &WireError) -> Status {
    match error {
        WireError::UnknownKind(_) => Status::unimplemented(error.to_string()),
        WireError::FrameTooLong { .. } => Status::out_of_range(error.to_string()),
        _ => Status::invalid_argument(error.to_string()),
    }
}

/// On the server: the status for a request that got no reply from the local node.
pub(super) fn status_of_handle(error: HandleError) -> Status {
    match error {
        HandleError::Overloaded => Status::resource_exhausted(error.to_string()),
        HandleError::Unauthenticated => Status::unauthenticated(error.to_string()),
        HandleError::Stopped => Status::unavailable(error.to_string()),
        HandleError::Unanswered => Status::aborted(error.to_string()),
    }
}

/// Converts the status of a failed call to the error that the caller sees.
pub(super) fn call_error(status: &Status) -> CallError {
    let is_local = status.source().is_some();
    let mut causes = std::iter::successors(status.source(), |&error| error.source());
    if let Some(error) = causes.find_map(|error| error.downcast_ref::<WireError>()) {
        return CallError::Malformed(error.to_string());
    }

    let peer_message = || format!("the peer says {}", status.message());
    match status.code() {
        // A status with a source was created locally: the connection broke.
        _ if is_local => CallError::Closed,
        // The peer's node did not see the request.
        Code::ResourceExhausted | Code::Unavailable | Code::Unauthenticated => {
            CallError::Unreachable(peer_message())
        }
        Code::Unimplemented => {
            CallError::Malformed("the peer does not know this kind of request".to_owned())
        }
        Code::InvalidArgument | Code::OutOfRange => CallError::Malformed(peer_message()),
        // `Aborted` and the like: the peer may have acted on the request, and will not answer.
        _ => CallError::Closed,
    }
}

/// Returns the TLS failure among the causes of `error`, if any, as an I/O error.
pub(super) fn tls_failure(error: &(dyn Error + 'static)) -> Option<io::Error> {
    #[cfg(feature = "tls-no-provider")]
    return TlsFailure::find(error).map(|reason| io::Error::other(TlsFailure(reason)));
    #[cfg(not(feature = "tls-no-provider"))]
    {
        let _ = error;
        None
    }
}

/// Converts the error of an attempt to reach a peer that has never answered at its address.
pub(super) fn first_connect_error(error: &io::Error) -> CallError {
    if error.get_ref().is_some_and(|inner| inner.is::<NoHandshake>()) {
        let hint = "check that this is a hustings port, not the application's";
        return CallError::Unreachable(format!("{error}: {hint}"));
    }
    connect_error(error)
}

/// Converts the error of a failed connection attempt.
pub(super) fn connect_error(error: &io::Error) -> CallError {
    // A proxy closes the connection in the handshake if its member is down. That is no TLS fault.
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let is_closed = matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof);
    if !is_closed && let Some(failure) = tls_failure(error) {
        return CallError::Tls(failure.to_string());
    }

    match error.kind() {
        io::ErrorKind::ConnectionRefused => CallError::Refused,
        io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => {
            CallError::Unreachable(format!("no route: {error}"))
        }
        _ => CallError::Unreachable(with_causes(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::conditions::PeerCause;

    fn cause_of(error: io::Error) -> PeerCause {
        PeerCause::of(&lookup_error(&error.into()))
    }

    #[test]
    fn a_failed_lookup_is_an_unresolved_name_in_any_words() {
        for words in ["No such host is known.", "Der angegebene Host ist unbekannt."] {
            assert_eq!(cause_of(io::Error::other(words)), PeerCause::Unresolved);
        }
    }

    #[test]
    #[cfg(unix)]
    fn a_name_that_reaches_a_missing_name_service_is_unresolved() {
        assert_eq!(cause_of(rustix::io::Errno::BUSY.into()), PeerCause::Unresolved);
    }

    #[test]
    #[cfg(unix)]
    fn a_lookup_without_files_does_not_blame_the_name() {
        let cause = cause_of(rustix::io::Errno::MFILE.into());
        std::assert_matches!(&cause, PeerCause::Unreachable(text) if text.contains("os error 24"));
    }
}
