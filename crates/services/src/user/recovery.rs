//! Keeps users whole when `catena backup recover` brings back some of their keys.
//!
//! The keys of addresses are an index of the users. So they are never taken from the earlier state, but
//! follow from the users that the store will have.

use std::collections::btree_map::Entry;

use catena_api::user::User;
use catena_app::module::RootKeys;
use prost::Message;

use super::{
    kv_keys::{ADDRESSES, USERS},
    table::email_key,
};

/// Fails if two users have one address.
pub(super) fn rebuild_addresses(keys: &mut RootKeys) -> Result<(), String> {
    let values = keys.iter().filter(|(name, _)| name.starts_with(USERS));
    let users: Vec<_> = values
        .filter_map(|(_, value)| User::decode(value.clone()).ok())
        .collect();

    keys.retain(|name, _| !name.starts_with(ADDRESSES));
    for user in users {
        let Some(address) = email_key(&user.email) else {
            continue;
        };
        match keys.entry(format!("{ADDRESSES}{address}")) {
            Entry::Vacant(entry) => drop(entry.insert(user.id.to_string().into())),
            Entry::Occupied(entry) => {
                return Err(format!(
                    "the users {} and {} would both have the email address {address:?}: give the user \
                     who has it now another address, and run the command again",
                    String::from_utf8_lossy(entry.get()),
                    user.id
                ));
            }
        }
    }
    Ok(())
}
