//! `catena backup`, and its subcommands `upload`, `ls`, `verify` and `fetch`.

mod connection;
mod create;
mod fetch;
mod interrupt;
mod list;
mod report;
mod save;
mod upload;
mod verify;

pub use connection::Connection;
pub use fetch::fetch;
pub(crate) use interrupt::until_interrupted;
pub use list::list;
pub use save::save_to;
pub use upload::{UploadOptions, upload};
pub use verify::verify;
