//! The configuration centre over HTTP, on the admin port.
//!
//! | request | response |
//! |---|---|
//! | `GET /v1/config/{ns}/{app}` | the metadata of the documents |
//! | `GET …/events` | publications and deletions as server-sent events, or over a WebSocket |
//! | `GET …/listeners` | which versions each instance has applied |
//! | `GET …/{doc}` | the document, with its version as `ETag`; `?wait=30s&version=7` waits for a version other than 7 |
//! | `PUT …/{doc}` | publishes; requires `If-Match: "7"`, `If-Match: *` (any version) or `If-None-Match: *` (a new document) |
//! | `DELETE …/{doc}` | deletes the document but not its history; requires the same conditions |
//! | `GET …/{doc}/history`, `…/history/{version}`, `…/diff?from=5&to=7` | all versions, one version, differences |
//! | `POST …/{doc}/rollback` `{"to":5}` | publishes an earlier version as a new one |
//! | `GET`, `POST …/{doc}/gray`; `DELETE …/gray/{rule}`; `POST …/gray/{rule}/promote` | gray rules: documents for some instances |
//! | `PUT`, `DELETE …/{doc}/schema` | the JSON Schema of the document |
//!
//! For example, `PUT /v1/config/prod/user/main.toml` with `If-Match: "7"` publishes version 8. If
//! another client was faster, the response is 412 with `ETag: "8"`.
//!
//! Documents named `events` or `listeners` cannot be reached here.
//!
//! With authentication, these routes need a token with the scope `admin`. Without authentication,
//! the middleware still refuses requests from web pages of other sites (CSRF): the body of a write
//! must be JSON, and the `Host` header is checked. `DELETE` has no body, but browsers send a CORS
//! preflight request before it.

mod condition;
mod document;
mod event_id;
mod events;
mod extract;
mod gray;
mod history;
mod other_name;
mod router;
mod websocket;

pub use router::{PREFIX, router};
