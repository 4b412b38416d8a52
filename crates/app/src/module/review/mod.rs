//! Finds documents that are valid, but do not do what their author meant. `ctl`, the REST API and the
//! console share these checks.
//!
//! | a publication that | is | see |
//! |---|---|---|
//! | drops entries of another document | refused | `overrides.rs` |
//! | replaces a known service or path by an unknown one | refused | `names.rs` |
//! | is an empty or wrong file in place of settings | refused | `reviewer.rs` |
//! | removes the settings that running processes with `--auth store` need | refused | `reviewer.rs` |
//! | has a value that another document replaces | published with a warning | `overrides.rs` |
//! | names an unknown service or route | published with a warning | `names.rs` |
//! | has settings that no service reads in this application | published with a warning; refused in an apply | `application.rs` |
//! | has a value whose unit is probably wrong | published with a warning | `units.rs` |

mod application;
mod lookup;
mod names;
mod overrides;
mod reviewer;
mod units;

pub use application::main_name;
pub use lookup::{KnownNames, Lookup};
pub use names::Names;
pub(super) use reviewer::Review;
