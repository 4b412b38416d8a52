//! A database and a queue for a service.

mod open;
mod settings;

pub(crate) use open::OpenQueue;
pub(crate) use settings::MessagingSettings;
pub use settings::{QUEUE_URL, database_key, shards_key};
