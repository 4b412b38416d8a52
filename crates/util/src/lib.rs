//! Internal: hiding of [`secrets`], and small helpers that several crates share.

mod backoff;
mod clock;
pub mod de;
mod error_chain;
mod hex;
mod opaque;
pub mod platform;
pub mod private;
mod route;
pub mod secrets;
mod shorten;
mod sqlite;
pub mod task;
mod variables;

pub use backoff::{ExponentialBackoff, exponential_pause};
pub use clock::{millis, now_ms, since_1970};
pub use error_chain::error_chain;
pub use hex::hex;
pub use opaque::Opaque;
pub use route::default_route_address;
pub use shorten::shorten;
pub use sqlite::sqlite_url;
pub use variables::variables;
