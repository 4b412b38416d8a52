//! [`Values`]: the values of keys and documents, for a user who may see them.
//!
//! No list of words finds every secret, so `console-read` alone shows no value at all. Outside `sources`,
//! [`Store`] returns only names, sizes, versions and states. Whatever reads a value needs a [`Values`], or
//! takes the user and leaves the value out.

use bytes::Bytes;
use catena_client::{
    pb::{KeyValueView, RangeRequest},
    request,
};
use catena_config::ConfigCenter;
use catena_middleware::Result;

use super::store::Store;
use crate::user::User;

#[derive(Clone, Copy)]
pub(crate) struct Values<'a> {
    pub(super) store: &'a Store,
}

impl Store {
    /// Fails unless the user may see values.
    pub(crate) fn values(&self, user: &User) -> Result<Values<'_>> {
        user.check_sees_values()?;
        Ok(Values { store: self })
    }
}

impl<'a> Values<'a> {
    pub(crate) async fn get(self, key: impl Into<Bytes>) -> Result<Option<KeyValueView>> {
        self.store.get(key).await
    }

    /// The text that a key had at a revision, or 0 for a time before the key. `None` if it is compacted.
    pub(crate) async fn text_at(self, key: &str, revision: i64) -> Option<String> {
        if revision <= 0 {
            return Some(String::new());
        }
        let range = RangeRequest {
            revision,
            ..request::get(key.to_owned())
        };
        let found = self.store.range(range).await.ok()?.pop()?;
        Some(String::from_utf8_lossy(&found.value).into_owned())
    }

    /// For reading documents, and for checking changes without storing them.
    pub(crate) fn documents(self) -> &'a ConfigCenter {
        &self.store.documents
    }

    pub(crate) fn publisher(self) -> &'a ConfigCenter {
        &self.store.publisher
    }
}
