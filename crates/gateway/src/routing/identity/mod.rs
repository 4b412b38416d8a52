//! Who a client is: `auth-request` asks a service, and the upstream gets the headers of the answer.
//!
//! | module | contents |
//! |---|---|
//! | `question` | the request to the service |
//! | `gatekeeper` | sends it, and turns the answer into a pass or a refusal |
//! | `guard` | keeps clients from sending the verified headers themselves, through any route |
//! | `footprint` | tells whether two upstreams may be the same instances |

mod footprint;
mod gatekeeper;
mod guard;
mod question;

pub(super) use gatekeeper::{Gatekeeper, VerifiedHeaders};
pub(super) use guard::{HeaderGuard, Vouchers};
