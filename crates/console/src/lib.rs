//! Internal: the web console. Only the `catena` program depends on this crate.
