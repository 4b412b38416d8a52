//! The subcommands of `catena ctl queue`. The command runs them itself if it can open the queue,
//! and otherwise has the order service run them.

use std::sync::Arc;

use catena_app::module::{clap, parse::without_password, table};
use catena_middleware::Error;
use catena_queue::{
    Options, Queue, Topic, dead_letters,
    namespace::{Claims, Names, for_operator, release},
};
use serde::{Deserialize, Serialize};

/// The most characters of a payload in a table.
const PAYLOAD_CHARS_MAX: usize = 80;

/// Subcommands of `catena ctl queue`.
#[derive(clap::Subcommand, Serialize, Deserialize, Clone, Debug)]
pub enum Action {
    /// List the topics
    Topics,
    /// Show how many messages each consumer group has not consumed, and its dead letters
    Lag,
    /// List up to 256 dead letters of each group: messages that have failed in all attempts
    Dead(Selection),
    /// Redeliver the dead letters to their consumer groups
    Replay {
        #[command(flatten)]
        selection: Selection,
        /// Discard the dead letters instead
        #[arg(long, requires = "topic")]
        discard: bool,
    },
    /// Add partitions to a topic; publishing waits until all groups have consumed the earlier messages
    Partitions {
        /// Name of the topic
        topic: String,
        /// New number of partitions
        partitions: u32,
    },
    /// Delete a group that has stopped for good, so that its messages can be deleted
    DeleteGroup {
        /// Name of the topic
        topic: String,
        /// Name of the group
        group: String,
    },
    /// Give this namespace's topics to a new environment, after the old one has stopped for good
    Release,
    /// List the namespaces in the queue, or choose the names of this namespace's topics
    Names {
        /// `plain` for the names that the services use, or `prefixed` for names that begin with the namespace
        #[arg(value_parser = names)]
        names: Option<Names>,
        /// Change the names of a namespace whose services are stopped, or share the plain names with another namespace
        #[arg(long, requires = "names")]
        force: bool,
    },
}

fn names(text: &str) -> Result<Names, &'static str> {
    match text {
        "plain" => Ok(Names::Plain),
        "prefixed" => Ok(Names::Prefixed),
        _ => Err("expected plain or prefixed"),
    }
}

// A doc comment would replace the help text of the subcommands.
#[derive(clap::Args, Serialize, Deserialize, Clone, Debug, Default)]
pub struct Selection {
    /// Topic that the messages were published to [default: all]
    topic: Option<String>,
    /// Consumer group [default: all]
    group: Option<String>,
}

impl Action {
    /// The action and the target for the audit log; `None` if the subcommand only reads.
    #[doc(hidden)]
    pub fn change(&self) -> Option<(&'static str, String)> {
        Some(match self {
            Self::Topics | Self::Lag | Self::Dead(_) | Self::Names { names: None, .. } => {
                return None;
            }
            Self::Replay { selection, discard } => {
                let action = if *discard {
                    "queue-discard"
                } else {
                    "queue-replay"
                };
                let parts = [&selection.topic, &selection.group];
                (
                    action,
                    parts.map(|part| part.as_deref().unwrap_or("*")).join("/"),
                )
            }
            Self::Partitions { topic, .. } => ("queue-partitions", topic.clone()),
            Self::DeleteGroup { topic, group } => {
                ("queue-delete-group", format!("{topic}/{group}"))
            }
            Self::Release => ("queue-release", String::new()),
            Self::Names { .. } => ("queue-names", String::new()),
        })
    }

    /// Runs the subcommand on the queue at this URL, and returns the text to print.
    pub async fn run(self, url: &str, namespace: &str) -> Result<String, String> {
        let mut options = Options::default();
        // The services know the retention and the size limit.
        (options.retention, options.max_bytes) = (None, u64::MAX);
        let queue = catena_queue::connect(url, &options).await;
        let queue = queue
            .map_err(|cause| format!("cannot use the queue {}: {cause}", without_password(url)))?;
        let text = Box::pin(act(&queue, namespace, self)).await;
        queue.close().await;
        text.map_err(|error| match error.causes() {
            Some(causes) => format!("{}: {causes}", error.message()),
            None => error.message().to_owned(),
        })
    }
}

async fn act(shared: &Arc<dyn Queue>, namespace: &str, action: Action) -> Result<String, Error> {
    let queue = &*for_operator(shared.clone(), namespace);
    let header = |titles: &str| vec![titles.split(',').map(str::to_owned).collect::<Vec<_>>()];
    let mut rows;
    match action {
        Action::Topics => {
            rows = header("TOPIC,PARTITIONS,STORED,PUBLISHED,GROUPS");
            for (
                name,
                Topic {
                    partitions, groups, ..
                },
            ) in topics(queue).await?
            {
                let stored: i64 = partitions
                    .iter()
                    .map(|stored| stored.end - stored.start)
                    .sum();
                let published: i64 = partitions.iter().map(|stored| stored.end).sum();

                let groups = groups.into_keys().collect::<Vec<_>>().join(",");
                rows.push(vec![
                    name,
                    partitions.len().to_string(),
                    stored.to_string(),
                    published.to_string(),
                    groups,
                ]);
            }
        }
        Action::Lag => {
            rows = header("TOPIC,GROUP,LAG,DEAD");
            for (topic, group, lag) in groups(queue, &Selection::default()).await? {
                let dead = dead_letters::count(queue, &topic, &group).await?;
                rows.push(vec![topic, group, lag.to_string(), dead.to_string()]);
            }
        }
        Action::Dead(selection) => {
            rows = header("TOPIC,GROUP,KEY,PAYLOAD,ERROR");
            for (topic, group, _) in groups(queue, &selection).await? {
                for mut message in dead_letters::list(queue, &topic, &group)
                    .await?
                    .into_iter()
                    .map(|letter| letter.message)
                {
                    let payload = String::from_utf8_lossy(&message.payload)
                        .chars()
                        .take(PAYLOAD_CHARS_MAX)
                        .collect();

                    let error = message
                        .headers
                        .remove(dead_letters::ERROR)
                        .unwrap_or_default();
                    rows.push(vec![
                        topic.clone(),
                        group.clone(),
                        message.key,
                        payload,
                        error,
                    ]);
                }
            }
        }
        Action::Replay { selection, discard } => {
            rows = header(if discard {
                "TOPIC,GROUP,DISCARDED"
            } else {
                "TOPIC,GROUP,REPLAYED"
            });
            for (topic, group, _) in groups(queue, &selection).await? {
                let count = match discard {
                    true => dead_letters::discard(queue, &topic, &group).await?,
                    false => dead_letters::replay(queue, &topic, &group).await?,
                };
                rows.push(vec![topic, group, count.to_string()]);
            }
        }
        Action::Partitions { topic, partitions } => {
            queue.set_partitions(&topic, partitions).await?;
            return Ok(format!("{topic} has {partitions} partitions"));
        }
        Action::DeleteGroup { topic, group } => {
            queue.delete_group(&topic, &group).await?;
            return Ok(format!("deleted the group {group} of {topic}"));
        }
        Action::Release => {
            release(&**shared, namespace).await?;
            return Ok(format!(
                "the next services that start in {namespace} get its topics, with the messages in them"
            ));
        }
        Action::Names { names, force } => {
            if let Some(names) = names {
                Claims::set(&**shared, namespace, names, force).await?;
            }
            rows = header("NAMESPACE,TOPICS");
            let claims = Claims::read(&**shared).await?;
            for (namespace, names) in claims.all() {
                rows.push(vec![
                    namespace.to_owned(),
                    names.prefix(namespace) + "TOPIC",
                ]);
            }
        }
    }
    Ok(table(&rows))
}

async fn topics(queue: &dyn Queue) -> Result<Vec<(String, Topic)>, Error> {
    let mut topics = Vec::new();
    for name in queue.topic_names().await? {
        topics.extend(queue.topic(&name).await?.map(|topic| (name, topic)));
    }
    Ok(topics)
}

/// The selected groups, each with its topic before it and its lag after it.
async fn groups(
    queue: &dyn Queue,
    selection: &Selection,
) -> Result<Vec<(String, String, i64)>, Error> {
    let is_selected =
        |wanted: &Option<String>, name: &str| wanted.as_ref().is_none_or(|wanted| wanted == name);
    let mut groups = Vec::new();
    for (name, topic) in topics(queue).await? {
        if is_selected(&selection.topic, &name) && !dead_letters::is_dead_letter_topic(&name) {
            let selected = topic
                .groups
                .keys()
                .filter(|group| is_selected(&selection.group, group));
            groups.extend(selected.map(|group| (name.clone(), group.clone(), topic.lag(group))));
        }
    }

    match groups.is_empty() && selection.topic.is_some() {
        true => Err(Error::new(
            404,
            "NOT_FOUND",
            "there is no such topic and group; `catena ctl queue lag` lists them",
        )),
        false => Ok(groups),
    }
}
