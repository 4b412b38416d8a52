//! Routing and rules, from the point of view of clients. Tests that need another program, an
//! optional feature or long waits belong in the suite `gateway` of `tests/run`.
//!
//! - [`fixture`]: a gateway in the test's process, services behind it, and HTTP clients;
//! - [`request_table`]: a table of valid and invalid requests, over HTTP/1.1 and HTTP/2;
//! - [`step_order`]: the order of the steps, for each kind of target;
//! - [`access_rules`]: which requests need a token, and with which scopes;
//! - [`rule_bypasses`]: other spellings of a request, other paths of an operation, proxies;
//! - [`revocations`]: revoked tokens after a deletion of keys, or a restore;
//! - [`restrictions`]: generated routes and access rules, against a model;
//! - [`holes`]: rules that cover less than they seem to;
//! - [`publication`]: changes of the documents that add a hole;
//! - [`survey`]: the list of routes with their states;
//! - [`reference`]: the generated page of all keys, and the manual's examples;
//! - [`sites`]: files, pages for errors, and the settings of single hosts;
//! - [`auth_request`]: routes that ask a service;
//! - [`verified_headers`]: generated routes to the same instances, against a model;
//! - [`own_endpoints`]: broad rules and routes, and rules for hosts;
//! - [`admin_port`]: management answers only on its own port;
//! - [`api_documentation`]: `/openapi.json` describes what the routes really do;
//! - [`browsers`]: what web pages of other sites may do;
//! - [`compression`]: compressed requests and responses;
//! - [`policies`]: rate limits and other overload protection;
//! - [`descriptor_sets`]: REST calls of a gRPC service without reflection;
//! - [`annotated_routes`]: routes that a built-in service declares in its `.proto` file;
//! - [`own_projects`]: a team's own tokens and registrations;
//! - [`grpc_web`]: gRPC calls of web pages;
//! - [`forwarding`]: the servers of a `url`, prefixes, trailers and origins;
//! - [`canary`]: canary releases through the services of a route;
//! - [`live_routes`]: routes that change while the gateway runs.

mod access_rules;
mod admin_port;
mod annotated_routes;
mod api_documentation;
mod auth_request;
mod browsers;
mod canary;
mod compression;
mod descriptor_sets;
mod fixture;
mod forwarding;
mod grpc_web;
mod holes;
mod live_routes;
mod own_endpoints;
mod own_projects;
mod policies;
mod publication;
mod reference;
mod request_table;
mod restrictions;
mod revocations;
mod rule_bypasses;
mod sites;
mod step_order;
mod survey;
mod verified_headers;
