//! The same load on Catena, Nacos and r-nacos.

mod load;
mod server;

pub(crate) use load::{Figures, SERVICES_PER_CONNECTION, Size};
pub(crate) use server::{Programs, Server};
