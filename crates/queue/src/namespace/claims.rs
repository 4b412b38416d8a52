//! [`Claims`]: the names of each namespace's topics.
//!
//! A claim is a message in the topic `catena-ns`. All claims have one key, so all readers see them in
//! the same order, and the first claim wins:
//!
//! | claim | result |
//! |---|---|
//! | `production`, plain | accepted |
//! | `staging`, plain | ignored, because `production` has these names |
//! | `staging`, prefixed | accepted |
//! | `production`, prefixed | ignored, because `production` has its names |

use std::collections::BTreeMap;

use catena_data::NAMESPACE_PREFIX;
use catena_middleware::{Error, Reason, Result, reasons};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{Message, Queue, queue::BATCH_MAX};

/// The topic with the claims. No group consumes it, so the queue keeps all of them.
pub(crate) const CLAIMS_TOPIC: &str = "catena-ns";

/// The brokers do not let this user create, write or read [`CLAIMS_TOPIC`].
pub(crate) static CLAIMS_DENIED: Reason = Reason::new(
    503,
    "QUEUE_DENIED",
    "队列拒绝访问",
    "the queue denies access",
);

/// The kind of names that the topics of a namespace have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Names {
    /// The names that the services use.
    Plain,
    /// These names, after `catena-ns.NAMESPACE.`.
    Prefixed,
}

impl Names {
    /// The text before the name of each topic.
    pub fn prefix(self, namespace: &str) -> String {
        match self {
            Self::Plain => String::new(),
            // A dot ends the prefix. Namespaces have no capitals, so no two get the same prefix.
            Self::Prefixed => format!("{NAMESPACE_PREFIX}{}.", namespace.replace('.', "DOT")),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) namespace: String,
    pub(super) names: Names,
    /// The services that have made the claim, such as the order chain. Empty for an operator.
    pub(super) system: String,
    /// An operator's claim that replaces the earlier one, whatever other namespaces have.
    pub(super) is_forced: bool,
}

impl Claim {
    pub(super) async fn publish(&self, queue: &dyn Queue) -> Result<()> {
        let claim = Message::json(CLAIMS_TOPIC, "claim", self)?;
        queue.publish(&[claim]).await
    }
}

/// The messages of one type in [`CLAIMS_TOPIC`], in their order.
pub(super) async fn read_records<T: DeserializeOwned>(queue: &dyn Queue) -> Result<Vec<T>> {
    let (mut records, mut partition, mut offset) = (Vec::new(), 0, 0);
    loop {
        let batch = match queue.read(CLAIMS_TOPIC, partition, offset).await {
            Err(error) if error.is(&reasons::NOT_FOUND) => return Ok(records),
            batch => batch?,
        };
        records.extend(batch.iter().filter_map(|it| it.message.parse::<T>().ok()));
        (partition, offset) = match batch.get(BATCH_MAX - 1) {
            Some(last) => (partition, last.offset + 1),
            None => (partition + 1, 0),
        };
    }
}

/// The accepted claims of a queue, by namespace.
#[derive(Debug, Default)]
pub struct Claims(BTreeMap<String, Claim>);

impl Claims {
    /// Reads the claims of a queue from [`connect`](crate::connect).
    pub async fn read(queue: &dyn Queue) -> Result<Self> {
        let mut claims = Self::default();
        for claim in read_records(queue).await? {
            claims.add(claim);
        }
        Ok(claims)
    }

    fn add(&mut self, claim: Claim) {
        if claim.is_forced || self.objection(&claim.namespace, claim.names).is_none() {
            self.0.insert(claim.namespace.clone(), claim);
        }
    }

    /// The reason why a claim would be ignored.
    fn objection(&self, namespace: &str, names: Names) -> Option<String> {
        match (self.of(namespace), self.plain()) {
            (Some(_), _) => Some(format!(
                "the namespace {namespace} has other topics, whose messages would not be consumed"
            )),
            (None, Some(owner)) if names == Names::Plain => Some(format!(
                "the namespace {} has the plain names, and both would get the messages of a topic that they share",
                owner.namespace
            )),
            (None, _) => None,
        }
    }

    /// The names of a namespace, if it has used the queue.
    pub fn of(&self, namespace: &str) -> Option<Names> {
        self.0.get(namespace).map(|claim| claim.names)
    }

    /// All namespaces, sorted.
    pub fn all(&self) -> impl Iterator<Item = (&str, Names)> {
        self.0
            .values()
            .map(|claim| (&*claim.namespace, claim.names))
    }

    /// The claim of the plain names.
    pub(super) fn plain(&self) -> Option<&Claim> {
        self.0.values().find(|claim| claim.names == Names::Plain)
    }

    /// Records an operator's choice. Without `is_forced`, it fails if the namespace has other names,
    /// or if another namespace has these.
    pub async fn set(
        queue: &dyn Queue,
        namespace: &str,
        names: Names,
        is_forced: bool,
    ) -> Result<()> {
        let claim = Claim {
            namespace: namespace.to_owned(),
            names,
            system: String::new(),
            is_forced,
        };
        claim.publish(queue).await?;

        let claims = Self::read(queue).await?;
        match claims.objection(namespace, names) {
            Some(objection) if claims.of(namespace) != Some(names) => {
                let text = format!("{objection}; if that is intended, add --force");
                Err(Error::of(&reasons::CONFLICT).with_message(text))
            }
            Some(_) | None => Ok(()),
        }
    }
}
