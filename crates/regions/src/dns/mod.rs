//! An authoritative DNS server for one name. hickory reads and writes the messages.
//!
//! hickory's own server is not used, because it accepts any number of connections, and answers malformed
//! queries before a rate limit could apply.

mod rate_limit;
mod server;
#[cfg(test)]
mod tests;
mod zone;

pub(super) use server::Server;
