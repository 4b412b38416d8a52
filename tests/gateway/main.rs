//! The gateway, from its clients' point of view.
//!
//! - [`fixture`]: a gateway with a service or with discovered instances, and HTTP clients;
//! - [`request_table`]: a table of valid and invalid requests, over HTTP/1.1 and HTTP/2;
//! - [`malformed_http`]: requests that only raw bytes can express;
//! - [`authentication`]: tokens, logins and scopes;
//! - [`rule_bypasses`]: other spellings of a request, other paths of an operation, proxies;
//! - [`own_endpoints`]: broad rules and routes, and rules for hosts;
//! - [`subject_revocation`]: changes of accounts, and the tokens of programs;
//! - [`token_verification`]: services that have no private key;
//! - [`issuers`]: tokens of identity providers;
//! - [`revocation`]: streams and WebSockets of a session that has ended;
//! - [`tls`]: certificates of the gateway and of its clients;
//! - [`api_documentation`]: `/openapi.json` describes what the routes really do;
//! - [`browsers`]: what web pages of other sites may do;
//! - [`compression`]: compressed requests and responses;
//! - [`forms`]: HTML forms in services that accept them;
//! - [`idempotency`]: requests that are sent again with the same key;
//! - [`respond_async`]: requests that run in the background;
//! - [`rest_contract`]: envelope, validation messages, routes;
//! - [`rest_grpc_agreement`]: REST and gRPC return the same results;
//! - [`users`]: the user API on each kind of database;
//! - [`deadlines`]: from the gateway to the database;
//! - [`policies`]: rate limits and other overload protection;
//! - [`overload`]: ten times as many requests as a service can answer;
//! - [`shutdown`]: graceful shutdown and long-lived streams;
//! - [`rolling_restart`]: instances and gateways that are restarted or killed under load;
//! - [`chat`]: chat rooms that several processes share;
//! - [`transcoding`]: REST calls of any gRPC service;
//! - [`grpc_gateway`]: the same REST calls through Catena and through grpc-gateway;
//! - [`descriptor_sets`]: REST calls of a gRPC service without reflection;
//! - [`annotated_routes`]: routes that a built-in service declares in its `.proto` file;
//! - [`grpc_web`]: gRPC calls of web pages;
//! - [`forwarding`]: the servers of a `url`, prefixes, trailers and origins;
//! - [`nginx_comparison`]: generated requests through nginx and through the gateway;
//! - [`canary`]: canary releases through the services of a route;
//! - [`live_routes`]: routes that change while the gateway runs.

#![allow(
    clippy::unwrap_used,
    reason = "a test fails at the first unexpected result, in its helpers too"
)]

mod access_rules;
mod annotated_routes;
mod api_documentation;
mod authentication;
mod browsers;
mod canary;
mod chat;
mod compression;
mod deadlines;
mod descriptor_sets;
mod fixture;
mod forms;
mod forwarding;
mod grpc_gateway;
mod grpc_web;
mod idempotency;
mod issuers;
mod limits_in_redis;
mod live_routes;
mod malformed_http;
mod nginx_comparison;
mod overload;
mod own_endpoints;
mod policies;
mod process;
mod program;
mod request_table;
mod respond_async;
mod rest_contract;
mod rest_grpc_agreement;
mod revocation;
mod rolling_restart;
mod rule_bypasses;
mod schemathesis;
mod shutdown;
mod subject_revocation;
mod tls;
mod token_verification;
mod transcoding;
mod users;
