//! [`Values`]: the values of keys and documents, for a user who may see them.
//!
//! No list of words finds every secret, so `console-read` alone shows no value at all. Outside `sources`,
//! [`Store`] returns only names, sizes, versions and states. Whatever reads a value needs a [`Values`], or
//! takes the user and leaves the value out.

use bytes::Bytes;
use catena_client::pb::KeyValueView;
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

    /// For reading documents, and for checking changes without storing them.
    pub(crate) fn documents(self) -> &'a ConfigCenter {
        &self.store.documents
    }

    pub(crate) fn publisher(self) -> &'a ConfigCenter {
        &self.store.publisher
    }
}
