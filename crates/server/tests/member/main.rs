//! Members in this process, called over loopback as clients call them: each RPC, and the error
//! texts that clients of etcd rely on.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod audit;
mod clients;
mod embedded_kv;
mod embedding;
mod fake_store;
mod fixture;
mod http;
mod limits;
mod reclaim;
mod restart;
mod three_members;
mod v3rpc;
