//! [`Renewals`]: renews the expired tokens of a session once for all of its tabs.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use catena_app::auth::{Authenticator, Tokens};
use catena_middleware::Result;
use tokio::sync::Mutex;

/// How long, and how many, results of renewals are kept.
const RENEWAL_KEPT: Duration = Duration::from_secs(30);
const RENEWALS_MAX: usize = 256;

/// The last renewals. A refresh token that is used twice ends its session, but several tabs can send
/// the same cookie at once.
#[derive(Default)]
pub(crate) struct Renewals(Mutex<VecDeque<(Instant, String, Tokens)>>);

impl Renewals {
    pub(crate) async fn renew(
        &self,
        authenticator: &Authenticator,
        refresh: &str,
    ) -> Result<Tokens> {
        let mut recent = self.0.lock().await;
        recent.retain(|(time, ..)| time.elapsed() < RENEWAL_KEPT);
        if let Some((.., tokens)) = recent.iter().find(|(_, used, _)| used == refresh) {
            return Ok(tokens.clone());
        }
        let tokens = authenticator.refresh(refresh).await?;
        recent.truncate(RENEWALS_MAX - 1);
        recent.push_front((Instant::now(), refresh.to_owned(), tokens.clone()));
        Ok(tokens)
    }
}
