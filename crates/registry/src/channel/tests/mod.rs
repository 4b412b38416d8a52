//! Tests of the gRPC channel and the HTTP client against real servers in this process. Times are
//! not asserted; timeouts only prevent a test from hanging.

mod calls;
mod connections;
mod faulty_server;
mod fixtures;
mod grpc_server;
mod http1;
mod http2;
mod http_server;
mod tls;
