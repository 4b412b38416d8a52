//! Internal: retries that also succeed on a slow store.
//!
//! A short timeout takes a client away from a member that hangs, because a cancelled request makes a
//! remote store use the next member. But if every retry has the same timeout, a store that is merely
//! slow never answers in time.
//!
//! | for | use |
//! |---|---|
//! | an operation that is retried until it succeeds | [`AdaptiveTimeout`], which doubles |
//! | a periodic request on which failover relies | [`Hedge`], which leaves one copy of the request running |
//! | a lease that such an operation needs | [`grant_once`], with the same id in each attempt |

mod grant;
mod hedge;
mod timeout;

pub use self::{
    grant::{grant_once, new_lease_id},
    hedge::{Hedge, Outcome},
    timeout::AdaptiveTimeout,
};
