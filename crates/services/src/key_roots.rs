//! The roots of the services' keys in the store.
//!
//! `catena-store` includes this file, because its audit log must treat these keys as that of `catena` does. So
//! the file uses no other part of this crate.

use catena_key_roots::{Kind, Root, root};

pub(crate) static USERS: [Root; 1] = [root("/users/v1/", Kind::Data)
    .written_by(&["user"])
    .with_records("ids/")
    .with_secret_after("/emails/")];

pub(crate) static CHAT: [Root; 1] = [root("/chat/v1/", Kind::Data)
    .written_by(&["chat"])
    .routine()];

/// The first caller of the order service creates the secret, and that can be the console.
pub(crate) static ORDER_CHAIN: [Root; 1] = [root("/order-chain/v1/", Kind::Data)
    .written_by(&["order", "inventory", "payment", "notification", "console"])
    .secret()
    .with(&[("key", Kind::SharedSecret)])];
