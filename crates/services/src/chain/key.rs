//! What the chain keeps in the store: its key, and the location of its queue.

use catena_app::{App, module::SharedKey};

/// The first part of the chain's keys in the store.
pub const KEY_ROOT: &str = "order-chain";

/// The key with the URL of the chain's queue, without its password.
pub fn queue_location(namespace: &str) -> String {
    format!("/{KEY_ROOT}/v1/{namespace}/queue")
}

/// The secret for the calls of the reconciliation, of `catena ctl` and of the console.
pub fn chain_key(app: &App) -> SharedKey {
    let name = format!("/{KEY_ROOT}/v1/{}/key", app.namespace());
    SharedKey::new(app, name, "catena-chain-key", "the order chain")
}
