//! Internal: etcd's JSON gateway, which serves the API v3 as JSON under `/v3/`. Only
//! `catena-server` uses it.
//!
//! The gateway is a client of the member's gRPC services, the [`Backend`]. So the limits, metrics
//! and permissions of gRPC calls also apply to JSON requests.
//!
//! ```text
//! POST /v3/kv/put                                 /etcdserverpb.KV/Put
//! {"key":"YQ==","value":"MQ=="}  ─► request ────► PutRequest ──┐
//!                                                              Backend
//! {"header":{"revision":"2"}}    ◄─ json_writer ◄─ PutResponse ┘
//! ```
//!
//! A stream has one line for each message, `{"result":{…}}`, and ends with `{"error":{…}}` if it
//! fails. Over a WebSocket, each line is one text message.
//!
//! | module | contents |
//! |---|---|
//! | `gateway`, `websocket` | the two transports |
//! | `routes` | the paths, and the descriptors of their RPCs |
//! | `call` | one gRPC call, with its deadline |
//! | `metadata` | the headers that are passed on |
//! | `request`, `splitter`, `spellings` | JSON to protobuf |
//! | `json_writer` | protobuf to JSON |
//! | `error` | bodies and HTTP statuses of errors |

mod backend;
mod call;
mod error;
mod gateway;
mod json_writer;
mod metadata;
mod request;
mod routes;
mod spellings;
mod splitter;
#[cfg(test)]
mod tests;
mod websocket;

pub use backend::{Backend, ByteStream, ClientInfo, Limits, Reservation};
pub use gateway::Gateway;
