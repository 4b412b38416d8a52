//! The gateway, from its clients' point of view. The tests of routing and rules are in
//! `crates/gateway/src/tests`, where `cargo test` runs them.
//!
//! - [`fixture`]: a gateway in the test's process, services behind it, and HTTP clients;
//! - [`process`]: a gateway as a process;
//! - [`program`]: flags, commands, the log, and all built-in services together;
//! - [`malformed_http`]: requests that only raw bytes can express;
//! - [`authentication`]: tokens, logins and keys;
//! - [`subject_revocation`]: changes of accounts, and the tokens of programs;
//! - [`token_verification`]: services that have no private key;
//! - [`issuers`]: tokens of identity providers;
//! - [`revocation`]: streams and WebSockets of a session that has ended;
//! - [`tls`]: certificates of the gateway and of its clients;
//! - [`forms`]: HTML forms in services that accept them;
//! - [`idempotency`]: requests that are sent again with the same key;
//! - [`respond_async`]: requests that run in the background;
//! - [`rest_contract`]: envelope, validation messages, routes;
//! - [`rest_grpc_agreement`]: REST and gRPC return the same results;
//! - [`users`]: the user API on each kind of database;
//! - [`deadlines`]: from the gateway to the database;
//! - [`schemathesis`]: requests that are generated from `/openapi.json`;
//! - [`shared_limits`]: rate limits that gateways share through the store or Redis;
//! - [`overload`]: ten times as many requests as a service can answer;
//! - [`shutdown`]: graceful shutdown and long-lived streams;
//! - [`releases`]: streams and routes while their service, their gateway or the store restarts;
//! - [`rolling_restart`]: instances and gateways that are restarted or killed under load;
//! - [`chat`]: chat rooms that several processes share;
//! - [`transcoding`]: REST calls of any gRPC service;
//! - [`grpc_gateway`]: the same REST calls through Catena and through grpc-gateway;
//! - [`frameworks`]: the real Gin, grpc-go and Kitex behind and beside the gateway;
//! - [`nginx_comparison`]: generated requests through nginx and through the gateway.

#![allow(
    clippy::unwrap_used,
    reason = "a test fails at the first unexpected result, in its helpers too"
)]

mod authentication;
mod chat;
mod deadlines;
#[path = "../../../crates/gateway/src/tests/fixture/mod.rs"]
mod fixture;
mod forms;
mod frameworks;
mod grpc_gateway;
mod idempotency;
mod issuers;
mod malformed_http;
mod nginx_comparison;
mod overload;
mod process;
mod program;
mod releases;
mod respond_async;
mod rest_contract;
mod rest_grpc_agreement;
mod revocation;
mod rolling_restart;
mod schemathesis;
mod shared_limits;
mod shutdown;
mod subject_revocation;
mod tls;
mod token_verification;
mod transcoding;
mod users;
