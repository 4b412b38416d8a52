//! The tolerant reader for what frameworks and hand-written resolvers register.
//!
//! Nearly all of them write `FOLDER/ID` with a lease, and have the address in the value or in the id:
//!
//! ```text
//! /stock/10.0.0.3:9000                    {"name":"stock","addr":"10.0.0.3:9000","weight":0}
//! stock.rpc/7587862094724130561           10.0.0.3:9000
//! /micro/registry/stock/stock-1f0c…       {"name":"stock","nodes":[{"address":"10.0.0.3:9000"}]}
//! /rpcx/stock/tcp@10.0.0.3:9000           weight=5
//! ```
//!
//! The folder is the name of the service. Ordinary data has addresses too, such as the address of a
//! database or of a lock's holder, so an address alone does not make a registration.
//!
//! - `address` reads the spellings of an address.
//! - `key` splits a key, and knows what ids look like.
//! - `value` reads the fields of a value, and `state` its availability and its weight.
//! - `reader` decides whether a key is a registration, and makes the instance.

mod address;
mod key;
mod reader;
mod state;
#[cfg(test)]
mod tests;
mod value;

pub(crate) use key::Key;
pub(crate) use reader::{Place, is_registration, read, why_skipped};
pub(super) use state::State;
