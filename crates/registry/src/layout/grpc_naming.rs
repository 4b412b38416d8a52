//! The layout of grpc naming (`go.etcd.io/etcd/client/v3/naming`): its `endpoints.Update` as JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{Unreadable, go_json, host_port};
use crate::{Instance, Scheme, ServiceName};

/// The `Op` of an existing endpoint. The other value, 1 for a deletion, is never stored.
const ADD: u8 = 0;

/// `internal.Update`. The Go struct has no JSON tags, so its fields are capitalised.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Value {
    #[serde(default)]
    op: u8,
    addr: String,
    #[serde(default)]
    metadata: Json,
}

pub(super) fn encode(address: &str) -> String {
    go_json::encode(&Value {
        op: ADD,
        addr: address.to_owned(),
        metadata: Json::Null,
    })
}

/// The id is the part of the key after the target. Go's client writes the address there, but
/// accepts any key.
pub(super) fn decode(
    service: &ServiceName,
    rest: &str,
    text: &str,
) -> Result<Instance, Unreadable> {
    let value: Value = serde_json::from_str(text)?;
    if value.op != ADD {
        return Err(Unreadable::new("`Op` is not 0"));
    }
    let endpoint = host_port::endpoint(Scheme::Grpc, &value.addr, "`Addr`")?;
    Ok(Instance {
        metadata: strings(value.metadata),
        ..Instance::new(service.clone(), rest, vec![endpoint])
    })
}

/// The metadata's string fields. Metadata of other types cannot be matched on and is ignored.
fn strings(metadata: Json) -> BTreeMap<String, String> {
    let Json::Object(map) = metadata else {
        return BTreeMap::new();
    };
    let string = |(key, value)| match value {
        Json::String(value) => Some((key, value)),
        _ => None,
    };
    map.into_iter().filter_map(string).collect()
}
