//! The gateway's routes and limits, with their states, their figures and the forms that add one.

mod explanation;
mod limits;
mod list;
mod page;

pub(super) use list::{target, to_service};
pub(super) use page::page;
