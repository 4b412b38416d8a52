//! [`Claimant`]: chooses the names of a namespace's topics.
//!
//! Releases without claims gave all namespaces the plain names, and the queue does not say which
//! namespace has used them. The database of a service does, and so the order of starts does not matter:
//!
//! | the service's database | the queue | names |
//! |---|---|---|
//! | any | has a claim of the namespace | those of the claim |
//! | has used the plain names | has no claim of them | plain |
//! | has used the plain names | has another namespace's claim of them, by the same services | prefixed |
//! | has used the plain names | has another namespace's claim of them, by other services | an operator decides |
//! | is new to this queue | has a claim of the plain names | prefixed |
//! | is new to this queue | has no group | plain |
//! | is new to this queue | has a group of this service, which has run with another database | prefixed |
//! | is new to this queue | has only groups of other services | an operator decides |

use catena_data::{Database, DatabaseKeys, NAMESPACE_PREFIX, murmur2, values};
use catena_middleware::{Error, Result};
use serde::{Deserialize, Serialize};

use super::{
    CLAIMS_DENIED,
    claims::{Claim, Claims, Names},
    owners::Owner,
};
use crate::{QUEUE_UNAVAILABLE, Queue, messaging::Note};

/// The second claim can only lose against a claim of the same namespace.
const CLAIMS_MAX: usize = 2;

/// A service that uses a queue.
pub struct Claimant {
    namespace: String,
    system: String,
    /// The hash of the queue's address.
    queue: u32,
    service: &'static str,
    history: Note<History>,
    owner: Option<Owner>,
}

/// What the database of a service knows about its queue.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum History {
    New,
    /// A release without claims has used the database.
    Unclaimed,
    /// The service repeats this claim if the queue loses it.
    Claimed {
        namespace: String,
        queue: u32,
        names: Names,
    },
}

impl Claimant {
    /// Call it between [`Messaging::prepare`](crate::Messaging::prepare) and
    /// [`Messaging::start`](crate::Messaging::start). All services of a `system` use the same topics.
    pub async fn new(
        database: &Database,
        url: &str,
        namespace: &str,
        system: &str,
    ) -> Result<Self> {
        let history = Note::new(database, "names");
        if history.read().await?.is_none() {
            // A relay leaves its lease, and every release with claims writes the history before that.
            let lease = "SELECT 1 FROM catena_leases WHERE name = ?";
            let leases = database.query(lease, values![database.owner()]);
            let first = match leases.await?.is_empty() {
                true => History::New,
                false => History::Unclaimed,
            };
            history.create(&first).await?;
        }

        let without_parameters = url.split('?').next().unwrap_or_default();
        let address = without_parameters.rsplit('@').next().unwrap_or_default();
        Ok(Self {
            namespace: namespace.to_owned(),
            system: system.to_owned(),
            queue: murmur2(address.as_bytes()),
            service: database.owner(),
            history,
            owner: None,
        })
    }

    /// Refuses the topics if the service has used them with another database than the one with `token`.
    /// `keys` tell whether an operator has replaced that database.
    #[must_use]
    pub fn with_database(mut self, token: Option<&str>, keys: DatabaseKeys) -> Self {
        let token = token.map(str::to_owned);
        self.owner = token.map(|token| Owner { token, keys });
        self
    }

    /// The prefix of the namespace's topics. An instance whose database is refused claims nothing.
    pub(super) async fn prefix(&self, queue: &dyn Queue) -> Result<String> {
        let history = self.history.read().await?;
        let used = match &history {
            Some(History::Unclaimed) => Some(Names::Plain),
            Some(History::Claimed { names, .. }) if history == Some(self.claimed(*names)) => {
                Some(*names)
            }
            Some(History::New | History::Claimed { .. }) | None => None,
        };

        let names = match (self.claim(queue, used).await, used) {
            // An upgrade must not stop a service whose user has rights only for its own topics.
            (Err(error), Some(Names::Plain))
                if error.is(&CLAIMS_DENIED) && history == Some(History::Unclaimed) =>
            {
                tracing::warn!(
                    service = self.service,
                    ?error,
                    "cannot record the topics of the namespace; using the same topics as before"
                );
                return Ok(String::new());
            }
            (names, _) => names?,
        };

        if let Some(owner) = &self.owner {
            owner.claim(queue, &self.namespace, self.service).await?;
        }

        let prefix = names.prefix(&self.namespace);
        if used.is_some_and(|used| used != names) {
            tracing::warn!(
                service = self.service,
                namespace = self.namespace,
                prefix,
                "the namespace has other topics than before; see `catena ctl queue names`"
            );
        }

        if history != Some(self.claimed(names)) {
            self.history.write(&self.claimed(names)).await?;
        }
        Ok(prefix)
    }

    fn claimed(&self, names: Names) -> History {
        History::Claimed {
            namespace: self.namespace.clone(),
            queue: self.queue,
            names,
        }
    }

    async fn claim(&self, queue: &dyn Queue, used: Option<Names>) -> Result<Names> {
        // The groups are read first: a group that was created after a claim then comes with that claim.
        let mut groups = Vec::new();
        if used.is_none() {
            groups = queue.groups().await?;
            groups.retain(|(topic, _)| !topic.starts_with(NAMESPACE_PREFIX));
        }

        let mut claims = Claims::read(queue).await?;
        for _ in 0..CLAIMS_MAX {
            if claims.of(&self.namespace).is_none() {
                let claim = Claim {
                    namespace: self.namespace.clone(),
                    names: self.choose(used, claims.plain(), &groups)?,
                    system: self.system.clone(),
                    is_forced: false,
                };
                claim.publish(queue).await?;
                claims = Claims::read(queue).await?;
            }
        }

        let unread = || unavailable("the queue does not show the namespace's claim yet".to_owned());
        claims.of(&self.namespace).ok_or_else(unread)
    }

    fn choose(
        &self,
        used: Option<Names>,
        owner: Option<&Claim>,
        groups: &[(String, String)],
    ) -> Result<Names> {
        let namespace = &self.namespace;
        let command = format!("catena ctl --namespace {namespace} queue names");
        match (used, owner, groups.first()) {
            (Some(Names::Prefixed), ..) | (None, Some(_), _) => Ok(Names::Prefixed),
            (Some(Names::Plain), None, _) | (None, None, None) => Ok(Names::Plain),
            (Some(Names::Plain), Some(owner), _) if owner.system == self.system => {
                Ok(Names::Prefixed)
            }
            (Some(Names::Plain), Some(owner), _) => Err(unavailable(format!(
                "the namespaces {namespace} and {} have both used topics without a prefix: if they have no topic in \
                 common, run `{command} plain --force`; otherwise run `{command} prefixed`",
                owner.namespace
            ))),
            (None, None, _) if groups.iter().any(|(_, group)| group == self.service) => {
                Ok(Names::Prefixed)
            }
            (None, None, Some((topic, group))) => Err(unavailable(format!(
                "the queue does not say in which namespace {group} consumes the topic {topic}: upgrade that service; \
                 or run `{command} plain` if it is in {namespace}, and `{command} prefixed` if it is not"
            ))),
        }
    }
}

fn unavailable(text: String) -> Error {
    Error::of(&QUEUE_UNAVAILABLE).with_message(text)
}
