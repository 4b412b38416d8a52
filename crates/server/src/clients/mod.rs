//! Who is loading the store: what each client of this member uses.
//!
//! A *client* is one user on one connection. When the connection closes, its figures are added to
//! those of the closed connections of the same user and host. So a loop of `etcdctl` is visible too.
//! Everything is only in memory.
//!
//! - `client`: the counters of one client
//! - `table`: all clients of this member
//! - `connection`: finds the client of a call
//! - `fair_queue`: a semaphore that serves clients in turn
//! - `lease_holders`: the client that has last granted or renewed each lease
//! - `service`: the list of the clients of all members

mod client;
mod connection;
mod fair_queue;
mod lease_holders;
mod service;
mod table;

pub(crate) use client::{Client, ClientId, WatchCount};
pub(crate) use connection::ClientConnection;
pub(crate) use fair_queue::{FairQueue, QueuePlaces, Resource};
pub(crate) use service::register_handler;
pub(crate) use table::{Clients, run};
