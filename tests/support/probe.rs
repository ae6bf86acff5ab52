//! A client of `grpc.health.v1.Health`, from the published description of the service.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use crate::support::waiting::patiently;
use bytes::Buf as _;
use prost::Message;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder, Streaming};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

#[derive(Clone, PartialEq, Message)]
pub struct CheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct CheckResponse {
    #[prost(int32, tag = "1")]
    pub status: i32,
}

#[derive(Clone, PartialEq, Message)]
pub struct ListResponse {
    #[prost(btree_map = "string, message", tag = "1")]
    pub statuses: BTreeMap<String, CheckResponse>,
}

pub struct Protobuf<E, D>(PhantomData<(E, D)>);

impl<E: Message + Default + 'static, D: Message + Default + 'static> Codec for Protobuf<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = Protobuf<E, D>;
    type Decoder = Protobuf<E, D>;

    fn encoder(&mut self) -> Self::Encoder {
        Protobuf(PhantomData)
    }
    fn decoder(&mut self) -> Self::Decoder {
        Protobuf(PhantomData)
    }
}

impl<E: Message, D> Encoder for Protobuf<E, D> {
    type Item = E;
    type Error = Status;

    fn encode(&mut self, item: E, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl<E, D: Message + Default> Decoder for Protobuf<E, D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        let bytes = buffer.copy_to_bytes(buffer.remaining());
        D::decode(bytes).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

pub struct Probe(tonic::client::Grpc<Channel>);

impl Probe {
    pub async fn connect(address: &str) -> Probe {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let channel = patiently(endpoint.connect()).await.expect("it listens");
        Probe(tonic::client::Grpc::new(channel))
    }

    pub async fn ask<D: Message + Default + 'static>(
        &mut self,
        method: &'static str,
        service: &str,
    ) -> Result<D, Status> {
        self.0.ready().await.expect("a connection");
        let request = Request::new(CheckRequest { service: service.to_owned() });
        let answer =
            self.0.unary(request, PathAndQuery::from_static(method), Protobuf(PhantomData));
        Ok(patiently(answer).await?.into_inner())
    }

    pub async fn check(&mut self, service: &str) -> Result<i32, Code> {
        let answer: Result<CheckResponse, Status> =
            self.ask("/grpc.health.v1.Health/Check", service).await;
        answer.map(|answer| answer.status).map_err(|status| status.code())
    }

    pub async fn watch(&mut self, service: &str) -> Streaming<CheckResponse> {
        self.0.ready().await.expect("a connection");
        let request = Request::new(CheckRequest { service: service.to_owned() });
        let path = PathAndQuery::from_static("/grpc.health.v1.Health/Watch");
        let answer = self.0.server_streaming(request, path, Protobuf(PhantomData));
        patiently(answer).await.expect("a stream").into_inner()
    }
}
