//! Looks up SRV records in DNS (RFC 2782), with which members and clients find a cluster.
//!
//! The system's resolver (`getaddrinfo`) cannot ask for them, so this module is a stub resolver for
//! this one type of record. It asks the name servers of `/etc/resolv.conf` over UDP, and over TCP
//! if the answer is truncated. The hosts in the records are resolved by the system.
//!
//! hickory-resolver 0.26 is not used, because of its build time. It adds 11 crates and 8 s of CPU
//! time to an unoptimised build of `catena`, and 24 crates and 13 s to one of `catena-store`. This
//! module compiles in 0.4 s.

mod lookup;
mod message;
mod resolver;

pub use lookup::{Discovered, discover};
