//! Fuzzes `ByteTransport::receive`: the bytes reach the member as one request, or are rejected
//! before it.

use std::assert_matches;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use hustings::transport::contract::{self, Arrival};
use hustings::transport::{ByteTransport, ReceiveError, Transport};
use hustings::wire::decode_request;

use crate::wire_decode::check_error;

pub(crate) fn check(data: &[u8]) {
    let transport = ByteTransport::new(async |_, _| Err("it only receives".into()));
    let (inbox, mut receiver) = contract::inbox();
    assert_matches!(poll_once(transport.start(inbox)), Poll::Ready(Ok(())));

    match (poll_once(transport.receive(data, None)), receiver.try_next()) {
        (Poll::Pending, Some(Arrival::Request(arrived))) => {
            assert_eq!(decode_request(data), Ok(arrived.request));
        }
        (Poll::Ready(Err(ReceiveError::Invalid(error))), None) => check_error(&error, data),
        unexpected => panic!("{unexpected:?}"),
    }
}

fn poll_once<F: Future>(future: F) -> Poll<F::Output> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}
