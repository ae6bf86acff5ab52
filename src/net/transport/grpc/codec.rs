//! The tonic codec of the gRPC services: encodes the core's messages with [`crate::wire`].
//! Unlike the prost codec, it checks the limits of a message before it allocates.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::{Buf as _, BufMut};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use super::error::status_of_wire;
use crate::net::wire::{self, WireError, proto};
use crate::raft::message::{Reply, Request};

pub(crate) trait WireMessage: Sized + Send + 'static {
    fn encode(&self, buffer: &mut impl BufMut);
    fn decode(bytes: &[u8]) -> Result<Self, WireError>;
}

impl WireMessage for Request {
    fn encode(&self, buffer: &mut impl BufMut) {
        wire::append(&proto::Request::from(self), buffer);
    }

    fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        wire::decode_request(bytes)
    }
}

impl WireMessage for Reply {
    fn encode(&self, buffer: &mut impl BufMut) {
        wire::append(&proto::Reply::from(self), buffer);
    }

    fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        wire::decode_reply(bytes)
    }
}

/// Encodes `E` and decodes `D`.
#[derive(Debug)]
pub(super) struct ElectionCodec<E, D>(PhantomData<(E, D)>);

impl<E, D> Default for ElectionCodec<E, D> {
    fn default() -> Self {
        ElectionCodec(PhantomData)
    }
}

impl<E: WireMessage, D: WireMessage> Codec for ElectionCodec<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = CodecHalf<E>;
    type Decoder = CodecHalf<D>;

    fn encoder(&mut self) -> CodecHalf<E> {
        CodecHalf(PhantomData)
    }

    fn decoder(&mut self) -> CodecHalf<D> {
        CodecHalf(PhantomData)
    }
}

/// The encoder or the decoder of an [`ElectionCodec`].
#[derive(Debug)]
pub(super) struct CodecHalf<T>(PhantomData<T>);

impl<T: WireMessage> Encoder for CodecHalf<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.encode(buffer);
        Ok(())
    }
}

impl<T: WireMessage> Decoder for CodecHalf<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        let bytes = buffer.copy_to_bytes(buffer.remaining());
        T::decode(&bytes).map(Some).map_err(|error| {
            let mut status = status_of_wire(&error);
            status.set_source(Arc::new(error));
            status
        })
    }
}
