//! Small JSON values in the store, for what only Nacos has.
//!
//! | key | value |
//! |---|---|
//! | `/nacos/v1/namespaces/ID` | the name and the description of a namespace |
//! | `/nacos/v1/checked/NAMESPACE/SERVICE` | none; the service has persistent instances, or overrides that expire |
//! | `/nacos-service/v1/NAMESPACE/SERVICE` | the metadata of a service, and the health checks of its clusters |
//! | `/nacos-service/v1/NAMESPACE/.checker` | none; its lease is that of the gateway that checks the namespace |

use catena_client::{
    Kv,
    pb::{KeyValue, KeyValueView, RangeRequest, RequestOp, TxnRequest},
    request::{self, Operation},
};
use catena_middleware::error::{Error, reasons};
use serde::{Serialize, de::DeserializeOwned};

use crate::error::{ApiError, Result};

pub(crate) const NAMESPACES: &str = "/nacos/v1/namespaces/";
pub(crate) const CHECKED: &str = "/nacos/v1/checked/";

/// How often a change is tried while other requests change the same key.
pub(crate) const ATTEMPTS_MAX: usize = 8;

/// The largest value, as for the metadata of an instance.
const BYTES_MAX: usize = 16 << 10;

pub(crate) fn service_key(namespace: &str, service: &str) -> String {
    format!("/nacos-service/v1/{namespace}/{service}")
}

/// Whether the gateway's user in the store lacks the right for a key.
pub(crate) fn is_denied(error: &catena_client::Error) -> bool {
    error.is(catena_api::errors::PERMISSION_DENIED)
}

/// The keys in a range; none if the gateway may not read them.
pub(crate) async fn read(kv: &dyn Kv, range: RangeRequest) -> Result<Vec<KeyValueView>> {
    match kv.range(range).await {
        Err(error) if is_denied(&error) => Ok(Vec::new()),
        response => Ok(response?.kvs.iter().map(KeyValue::view).collect()),
    }
}

/// The end of a key, after this prefix.
pub(crate) fn name<'a>(pair: &'a KeyValueView, prefix: &str) -> &'a str {
    pair.key
        .get(prefix.len()..)
        .and_then(|name| str::from_utf8(name).ok())
        .unwrap_or_default()
}

/// Runs operations if a key still has this revision; 0 means that there is no key.
pub(crate) async fn write_if(
    kv: &dyn Kv,
    key: &str,
    revision: i64,
    success: Vec<RequestOp>,
) -> Result<bool> {
    let compare = vec![request::modified_at(key.to_owned(), revision)];
    Ok(kv
        .txn(TxnRequest {
            compare,
            success,
            failure: Vec::new(),
        })
        .await?
        .succeeded)
}

/// Changes a value, and runs `also` in the same transaction. `change` returns `None` to leave it. Returns
/// whether it was written.
pub(crate) async fn update<T: Serialize + DeserializeOwned>(
    kv: &dyn Kv,
    key: &str,
    also: Option<RequestOp>,
    change: &(dyn Fn(Option<T>) -> Option<T> + Sync),
) -> Result<bool> {
    for _ in 0..ATTEMPTS_MAX {
        let old = read(kv, request::get(key.to_owned()))
            .await?
            .pop()
            .unwrap_or_default();
        let Some(new) =
            change(serde_json::from_slice(&old.value).ok()).map(|new| serde_json::to_vec(&new))
        else {
            return Ok(false);
        };

        let new = new.map_err(Error::internal)?;
        if new.len() > BYTES_MAX {
            let message = format!("metadata and descriptions can have {BYTES_MAX} bytes");
            return Err(Error::of(&reasons::BODY_TOO_LARGE)
                .with_message(message)
                .into());
        }

        let operations = also
            .iter()
            .cloned()
            .chain([request::put(key.to_owned(), new).op()])
            .collect();
        if write_if(kv, key, old.mod_revision, operations).await? {
            return Ok(true);
        }
    }
    Err(contended())
}

pub(crate) fn contended() -> ApiError {
    Error::of(&reasons::UNAVAILABLE)
        .with_source("other requests keep changing the same key")
        .into()
}
