//! The wire format, the transport contract, and gRPC and TLS on real sockets.

mod support;

mod transport {
    #[cfg(feature = "_test-deps")]
    mod behaviour;
    mod contract;
    mod custom;
    mod grpc;
    mod health;
    mod http;
    mod journal;
    #[cfg(feature = "_test-deps")]
    mod redial;
    #[cfg(feature = "_test-deps")]
    mod tls;
    mod wire;
}
