//! Changes: each has a preview, is refused if its object has changed since, and is recorded.
//!
//! `POST preview` and `POST apply` have the same fields, and both build a [`Plan`] from the current
//! state. The preview contains a fingerprint of the fields and the state. `apply` must send it back
//! in the field `seen`, so the console remembers nothing between the two requests.

mod document;
mod edit;
mod handler;
mod instance;
mod key;
mod request;
mod route;
mod share;
mod silence;
mod source_text;

pub(crate) use handler::handle;

use crate::console::{Outcome, Plan, changed};
