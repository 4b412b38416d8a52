//! Keeps the console's editor away from the keys that would get the calls of a service.

use catena_client::{pb::KeyValueView, request};
use catena_middleware::Result;
use catena_registry::{Endpoint, Scheme, layout::is_foreign_instance};

use super::store::Store;
use crate::{errors::failure, language::t};

impl Store {
    /// Refuses a key that is an instance of another framework with this value and this lease.
    pub(crate) async fn check_no_instance(&self, key: &str, value: &str, lease: i64) -> Result<()> {
        let pair = KeyValueView {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            lease,
            ..KeyValueView::default()
        };
        // The clients of go-zero call every address below the name of a service, whatever its key is.
        let is_address = Endpoint::at(Scheme::Grpc, value).is_ok();
        if is_foreign_instance(&pair) || (is_address && self.may_be_below_service(key).await?) {
            let text = t(
                "service discovery would take this key for an instance: change it with `catena etcdctl`",
                "服务发现会把此键当作实例：请用 `catena etcdctl` 修改",
            );
            return Err(failure(403, text));
        }
        Ok(())
    }

    /// Names of services rarely begin with a slash, but other keys often do. So such a name counts only
    /// if it has an instance.
    async fn may_be_below_service(&self, key: &str) -> Result<bool> {
        let Some(rest) = key.strip_prefix('/') else {
            return Ok(key.contains('/'));
        };
        let Some((folder, _)) = rest.split_once('/') else {
            return Ok(false);
        };

        let others = self.range(request::get_prefix(format!("/{folder}/")));
        Ok(others.await?.iter().any(|other| {
            let other_key = String::from_utf8_lossy(&other.key);
            let (service, _id) = other_key.rsplit_once('/').unwrap_or_default();
            key.starts_with(&format!("{service}/")) && is_foreign_instance(other)
        }))
    }
}
