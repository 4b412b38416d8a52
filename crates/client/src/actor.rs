//! [`Actor`]: the client that a service is working for, for the store's audit log.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use tonic::metadata::{MetadataMap, MetadataValue};

/// The metadata of a request to the store: the address, a space, and the account.
pub const METADATA: &str = "catena-actor-bin";

/// Longer names are cut, because a member limits the size of headers.
const ACCOUNT_BYTES_MAX: usize = 512;

tokio::task_local! {
    static CURRENT: Arc<Actor>;
}

/// The sender of the request that a task of a service handles.
#[derive(Debug)]
pub struct Actor {
    /// The address of the client.
    pub address: SocketAddr,
    account: OnceLock<String>,
    attempt: OnceLock<(String, String)>,
}

impl Actor {
    /// A client whose token has not been verified yet.
    pub fn new(address: SocketAddr) -> Arc<Self> {
        Arc::new(Self {
            address,
            account: OnceLock::new(),
            attempt: OnceLock::new(),
        })
    }

    /// The actor of the current task.
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Attributes the store's requests that a future makes to this actor.
    pub fn scope<F: Future>(self: Arc<Self>, future: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, future)
    }

    /// The subject of the verified token; empty without one.
    pub fn account(&self) -> &str {
        self.account.get().map_or("", String::as_str)
    }

    /// Names the actor of the current task, if there is one. The first name stays.
    pub fn identify(account: &str) {
        let account = || account[..account.floor_char_boundary(ACCOUNT_BYTES_MAX)].to_owned();
        let _no_actor = CURRENT.try_with(|actor| {
            actor.account.get_or_init(account);
        });
    }

    /// Names what the request attempts outside the store. Its service reports that with the result.
    pub fn attempt(&self, action: &str, target: &str) {
        self.attempt
            .get_or_init(|| (action.to_owned(), target.to_owned()));
    }

    /// The action and the target of the first [`attempt`](Self::attempt).
    pub fn attempted(&self) -> Option<&(String, String)> {
        self.attempt.get()
    }

    /// Reads the decoded value of [`METADATA`].
    pub fn decode(value: &[u8]) -> Option<Arc<Self>> {
        let (address, account) = str::from_utf8(value).ok()?.split_once(' ')?;
        Some(Arc::new(Self {
            address: address.parse().ok()?,
            account: account.to_owned().into(),
            attempt: OnceLock::new(),
        }))
    }

    pub(crate) fn add_to(&self, metadata: &mut MetadataMap) {
        let value = format!("{} {}", self.address, self.account());
        metadata.insert_bin(METADATA, MetadataValue::from_bytes(value.as_bytes()));
    }
}
