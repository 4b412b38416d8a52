//! Who a client is: `auth-request` asks a service, and the upstream gets the headers of the answer.
//!
//! | module | contents |
//! |---|---|
//! | `question` | the request to the service |
//! | `gatekeeper` | sends it, and turns the answer into a pass or a refusal |
//! | `vouchers` | keeps clients from sending the verified headers themselves, through any route |

mod gatekeeper;
mod question;
mod vouchers;

pub(super) use gatekeeper::{Gatekeeper, VerifiedHeaders};
pub(super) use vouchers::Vouchers;
