//! The keys of users in the store.
//!
//! | key below `/users/v1/{namespace}/` | value |
//! |---|---|
//! | `ids/{id}`, with 19 digits | the user, as encoded protobuf |
//! | `emails/{address in lower case}` | the id of the user with this address |
//! | `sign-ups/{name}` | a [receipt](super::table::Receipt): the id of its user, its time and its request, separated by spaces |
//! | `last-id` | the [counter](super::kv_counter) of counted ids |

use catena_client::{
    pb::{KeyValue, RangeRequest, TxnResponse},
    request,
};
use catena_data::StoreDatabase;

use super::table::email_key;

pub(super) const ROOT: &str = "/users/v1/";
pub(super) const USERS: &str = "ids/";
pub(super) const ADDRESSES: &str = "emails/";

pub(super) fn user_key(store: &StoreDatabase, id: i64) -> String {
    key(store, &format!("{USERS}{id:019}"))
}

/// `None` if the address is empty.
pub(super) fn address_key(store: &StoreDatabase, email: &str) -> Option<String> {
    email_key(email).map(|address| key(store, &format!("{ADDRESSES}{address}")))
}

pub(super) fn counter_key(store: &StoreDatabase) -> String {
    key(store, "last-id")
}

pub(super) fn sign_up_key(store: &StoreDatabase, name: &str) -> String {
    key(store, &format!("sign-ups/{name}"))
}

/// The id in the key of a user.
pub(super) fn id_in_key(key: &[u8]) -> Option<i64> {
    str::from_utf8(key).ok()?.rsplit_once('/')?.1.parse().ok()
}

/// Reads up to `limit` users whose ids are above `id`.
pub(super) fn users_after(store: &StoreDatabase, id: i64, limit: i64) -> RangeRequest {
    RangeRequest {
        key: format!("{}\0", user_key(store, id)).into(),
        limit,
        ..request::get_prefix(key(store, USERS))
    }
}

/// The key that the last operation of a transaction has read.
pub(super) fn last_read(response: &TxnResponse) -> Option<KeyValue> {
    request::range_response(response.responses.last()?)
        .kvs
        .pop()
}

fn key(store: &StoreDatabase, name: &str) -> String {
    format!("{ROOT}{}/{name}", store.namespace())
}
