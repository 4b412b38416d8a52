//! What the chain keeps in the store: its key, and the location of its queue.

use catena_app::{App, module::SharedKey};

/// The first part of the chain's keys in the store.
pub(super) const KEY_ROOT: &str = "order-chain";

/// The key with the URL of the chain's queue, without its password.
pub fn queue_location(namespace: &str) -> String {
    format!("/{KEY_ROOT}/v1/{namespace}/queue")
}

/// The key with the secret of [`chain_key`].
pub(crate) fn key_location(namespace: &str) -> String {
    format!("/{KEY_ROOT}/v1/{namespace}/key")
}

/// The secret for the calls of the reconciliation, of `catena ctl` and of the console.
pub(crate) fn chain_key(app: &App) -> SharedKey {
    let name = key_location(app.namespace());
    SharedKey::new(app, name, "catena-chain-key", "the order chain")
}
