//! [`Console`], which all requests share, and what built-in services add to it.

mod plan;
mod section;
mod shared;

pub(crate) use plan::changed;
pub use plan::{Outcome, Plan};
pub use section::Section;
pub use shared::Console;
