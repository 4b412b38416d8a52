//! The layout of grpc naming (`go.etcd.io/etcd/client/v3/naming`): its `endpoints.Update` as JSON.

use serde::Serialize;
use serde_json::Value as Json;

use super::go_json;

/// The `Op` of an existing endpoint. The other value, 1 for a deletion, is never stored.
const ADD: u8 = 0;

/// `internal.Update`. The Go struct has no JSON tags, so its fields are capitalised.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Value {
    op: u8,
    addr: String,
    metadata: Json,
}

pub(super) fn encode(address: &str) -> String {
    go_json::encode(&Value {
        op: ADD,
        addr: address.to_owned(),
        metadata: Json::Null,
    })
}
