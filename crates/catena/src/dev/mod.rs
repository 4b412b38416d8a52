//! `catena dev`: a store and all services in one process, with temporary data.

mod command;

pub(crate) use command::{Options, main};
