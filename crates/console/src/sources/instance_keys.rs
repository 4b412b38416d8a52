//! Recognises the keys that service discovery would take for instances.

use catena_client::{pb::RangeRequest, request};
use catena_middleware::Result;
use catena_registry::{Endpoint, Scheme};
use serde::Deserialize;

use super::store::Store;
use crate::{errors::failure, language::t};

impl Store {
    /// Refuses an instance of go-zero or gRPC naming, which would get the calls of its service. The key
    /// of such an instance is `{service}/{id}`, so only its value tells it from other keys.
    pub(crate) async fn check_no_instance(&self, key: &str, value: &str) -> Result<()> {
        /// The field of gRPC naming.
        #[derive(Deserialize)]
        struct Named {
            #[serde(rename = "Addr")]
            _address: String,
        }

        let is_instance = match value.starts_with('{') {
            true => key.contains('/') && serde_json::from_str::<Named>(value).is_ok(),
            false => Endpoint::at(Scheme::Grpc, value).is_ok() && self.has_service(key).await?,
        };
        let text = t(
            "service discovery would take this key for an instance: change it with `catena etcdctl`",
            "服务发现会把此键当作实例：请用 `catena etcdctl` 修改",
        );
        match is_instance {
            true => Err(failure(403, text)),
            false => Ok(()),
        }
    }

    /// Whether a key can be below the name of a service. Names rarely begin with a slash, but other
    /// keys often do, so such a name counts only if it has a key with a number, as go-zero writes it.
    async fn has_service(&self, key: &str) -> Result<bool> {
        let Some(rest) = key.strip_prefix('/') else {
            return Ok(key.contains('/'));
        };
        let Some((folder, _)) = rest.split_once('/') else {
            return Ok(false);
        };

        let others = RangeRequest {
            keys_only: true,
            ..request::get_prefix(format!("/{folder}/"))
        };
        Ok(self.range(others).await?.iter().any(|kv| {
            let other = String::from_utf8_lossy(&kv.key);
            let (service, id) = other.rsplit_once('/').unwrap_or_default();
            id.parse::<u64>().is_ok() && key.starts_with(&format!("{service}/"))
        }))
    }
}
