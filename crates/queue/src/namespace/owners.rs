//! [`Owner`]: keeps two environments whose namespaces have the same name from sharing topics.
//!
//! Their stores know nothing of each other, but their services have different databases. So the topic of
//! the claims also records the database of each service of a namespace. The first record wins:
//!
//! | record for `shop` in `default` | result |
//! |---|---|
//! | database `7f3a` | accepted |
//! | database `c901` | ignored: this is another environment |
//! | database `55e2`, in place of `7f3a` | accepted: an operator has replaced the database |
//! | the namespace is released | the next record is accepted |

use catena_data::DatabaseKeys;
use catena_middleware::{Error, Result};
use serde::{Deserialize, Serialize};

use super::claims::{CLAIMS_TOPIC, read_records};
use crate::{Message, QUEUE_UNAVAILABLE, Queue};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Record {
    Owner {
        namespace: String,
        service: String,
        token: String,
        replaces: Option<String>,
    },
    Release {
        namespace: String,
    },
}

impl Record {
    async fn publish(&self, queue: &dyn Queue) -> Result<()> {
        let record = Message::json(CLAIMS_TOPIC, "claim", self)?;
        queue.publish(&[record]).await
    }
}

/// The database of a service.
pub(super) struct Owner {
    pub(super) token: String,
    pub(super) keys: DatabaseKeys,
}

impl Owner {
    /// Records this database, and fails if the service of another environment uses the topics.
    pub(super) async fn claim(
        &self,
        queue: &dyn Queue,
        namespace: &str,
        service: &str,
    ) -> Result<()> {
        let mut recorded = recorded_token(queue, namespace, service).await?;
        let is_free = match &recorded {
            Some(token) if *token == self.token => false,
            Some(token) => self.keys.has_replaced(token).await.map_err(|error| {
                let text =
                    format!("cannot ask the store for the earlier databases of {service}: {error}");
                Error::of(&QUEUE_UNAVAILABLE).with_message(text)
            })?,
            None => true,
        };

        if is_free {
            let record = Record::Owner {
                namespace: namespace.to_owned(),
                service: service.to_owned(),
                token: self.token.clone(),
                replaces: recorded,
            };
            record.publish(queue).await?;
            recorded = recorded_token(queue, namespace, service).await?;
        }

        let text = match recorded {
            Some(token) if token == self.token => return Ok(()),
            Some(_) => format!(
                "{service} has used the topics of the namespace {namespace} with another database, so they belong to \
                 another environment: give this one its own --namespace or --queue-url. If the other one is gone for \
                 good, run `catena ctl --namespace {namespace} queue release --queue-url URL`"
            ),
            None => "the queue does not show the service's claim yet".to_owned(),
        };
        Err(Error::of(&QUEUE_UNAVAILABLE).with_message(text))
    }
}

async fn recorded_token(
    queue: &dyn Queue,
    own_namespace: &str,
    own: &str,
) -> Result<Option<String>> {
    let mut recorded = None;
    for record in read_records::<Record>(queue).await? {
        match record {
            Record::Owner {
                namespace,
                service,
                token,
                replaces,
            } if namespace == own_namespace && service == own && replaces == recorded => {
                recorded = Some(token);
            }
            Record::Release { namespace } if namespace == own_namespace => recorded = None,
            Record::Owner { .. } | Record::Release { .. } => {}
        }
    }
    Ok(recorded)
}

/// Lets services with other databases use the topics of a namespace, with the messages in them.
pub async fn release(queue: &dyn Queue, namespace: &str) -> Result<()> {
    let namespace = namespace.to_owned();
    Record::Release { namespace }.publish(queue).await
}
