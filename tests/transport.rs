//! The wire format, the transport contract, and gRPC on real sockets.

mod support;

mod transport {
    mod contract;
    mod custom;
    mod grpc;
    mod health;
    mod http;
    mod journal;
    mod wire;
}
