//! [`Candidate`]: elects one instance of a controller.

use std::{pin::pin, sync::Arc, time::Duration};

use catena_client::{Election, Kv, Result, Session, SessionOptions, pb::Compare};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

/// The time after which another instance replaces a leader that has died.
const TTL: Duration = Duration::from_secs(10);

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What an instance knows about the election.
#[derive(Clone, Default)]
pub enum Role {
    /// It has just started, or cannot reach the store.
    #[default]
    Unknown,
    /// It leads as long as this condition holds in the store.
    Leader(Compare),
    /// Another instance has led for some time.
    Standby,
}

/// An instance that takes part in an election.
pub struct Candidate {
    kv: Arc<dyn Kv>,
    name: String,
    role: Mutex<Role>,
    session: Mutex<Option<Arc<Session>>>,
}

impl Candidate {
    /// `name` is the prefix of the election's keys.
    pub fn new(kv: Arc<dyn Kv>, name: String) -> Self {
        let (role, session) = Default::default();
        Self {
            kv,
            name,
            role,
            session,
        }
    }

    /// The current role of this instance.
    pub fn role(&self) -> Role {
        self.role.lock().clone()
    }

    /// Takes part in the election until the future is dropped.
    pub async fn run(&self, id: &str) {
        let mut last_error = String::new();
        loop {
            if let Err(error) = self.term(id).await
                && std::mem::replace(&mut last_error, error.to_string()) != last_error
            {
                tracing::warn!(%error, election = self.name, "not elected, trying again");
            }
            *self.role.lock() = Role::Unknown;
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn term(&self, id: &str) -> Result<()> {
        let ttl_secs = TTL.as_secs().cast_signed();
        let session = Session::open(self.kv.clone(), SessionOptions { ttl_secs, lease: 0 });
        let session = Arc::new(session.await?);
        *self.session.lock() = Some(session.clone());

        let election = Election::new(session.clone(), &self.name);
        let mut campaign = pin!(election.campaign(id.to_owned()));
        // After an outage, this instance's own earlier key is ahead of it for up to one TTL.
        let leadership = match timeout(2 * TTL, &mut campaign).await {
            Ok(won) => won?,
            Err(_elapsed) => {
                *self.role.lock() = Role::Standby;
                campaign.await?
            }
        };
        *self.role.lock() = Role::Leader(leadership.held());
        Err(session.lost().await)
    }

    /// Leaves the election at once, and returns whether another instance leads now.
    pub async fn resign(&self) -> bool {
        let session = self.session.lock().take();
        if let Some(session) = session {
            let _expires_otherwise = session.close().await;
        }
        let leader = catena_client::election::leader(&*self.kv, self.name.as_bytes());
        leader.await.is_ok()
    }
}
