//! [`Versions`]: a document with its gray rules, and the version that each client gets.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use bytes::Bytes;
use catena_client::follow::WatchItem;
use catena_config::{DocumentName, DocumentVersion, GrayRule, Identity, center::Attributes};
use catena_middleware::error::{Error, reasons};
use futures_util::StreamExt;
use tokio::{sync::watch, time::sleep};

use super::{
    audience::{Audience, BETA_RULE, optional, tag_rule},
    client::Client,
    headers::{config_type, md5},
    router::Nacos,
};
use crate::{error::Result, feed::Feed};

/// The pause before a document is watched again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What the store has about a document.
#[derive(Default, PartialEq)]
pub(crate) struct Versions {
    /// The version for all clients, and its digest. `None` if the document does not exist.
    current: Option<(DocumentVersion, String)>,
    rules: BTreeMap<String, GrayRule>,
    doc: String,
    attributes: Attributes,
}

/// The version of a document that a client gets.
pub(crate) struct ClientVersion {
    pub(crate) content: Bytes,
    pub(crate) md5: String,
    /// Nacos' name of the format.
    pub(crate) kind: &'static str,
    /// The number of the version for all clients.
    pub(crate) number: u64,
    /// Time of publication, in milliseconds since 1970; 0 if unknown.
    pub(crate) at_ms: u64,
    /// The publication of Nacos that has selected the client, if any.
    pub(crate) audience: Audience,
}

impl Versions {
    /// The version for a client; `None` if there is none. If `tag` is given, there is only the
    /// version for this tag, or the beta version.
    pub(crate) fn of(&self, client: &Client, tag: Option<&str>) -> Option<ClientVersion> {
        let (DocumentVersion { meta, content }, digest) = self.current.as_ref()?;
        match self.rule(client, tag) {
            Some((audience, gray)) => Some(ClientVersion {
                content: gray.content.clone().into(),
                md5: md5(gray.content.as_bytes()),
                kind: config_type(
                    &self.doc,
                    gray.format.unwrap_or(meta.format),
                    &self.attributes,
                ),
                number: meta.version,
                at_ms: 0,
                audience,
            }),
            None if tag.is_some() => None,
            None => Some(ClientVersion {
                content: content.clone(),
                md5: digest.clone(),
                kind: config_type(&self.doc, meta.format, &self.attributes),
                number: meta.version,
                at_ms: meta.at_ms,
                audience: Audience::All,
            }),
        }
    }

    /// The gray rule that applies to a client. As in Nacos, the beta version comes first, and then
    /// the version for a tag. Of the other rules, the same one applies as for any instance.
    fn rule(&self, client: &Client, tag: Option<&str>) -> Option<(Audience, &GrayRule)> {
        if self.rules.is_empty() {
            return None;
        }

        let address = client.address.map(|it| it.to_string()).unwrap_or_default();
        let beta = self.rules.get(BETA_RULE);
        if let Some(beta) = beta.filter(|beta| beta.matches.ids.contains(&address)) {
            return Some((Audience::Beta(vec![address]), beta));
        }
        if let Some(tag) = tag.or(client.tag.as_deref())
            && let Some(tagged) = self.rules.get(&tag_rule(tag))
        {
            return Some((Audience::Tag(tag.to_owned()), tagged));
        }

        // The address decides about a percentage, because the id changes with each connection.
        let identity = Identity {
            instance: address,
            labels: client.labels.clone(),
        };
        let matching = self.rules.iter().filter(|(name, gray)| {
            let is_listed = |id| gray.matches.ids.contains(id);
            tag.is_none() && (gray.is_for(name, &identity) || client.id.iter().any(is_listed))
        });

        // `max_by_key` returns the last maximum, hence the reversed order.
        let (_, gray) = matching.rev().max_by_key(|(_, gray)| gray.priority)?;
        Some((Audience::All, gray))
    }
}

impl Nacos {
    /// Reads a document from the store.
    pub(crate) async fn read(&self, name: &DocumentName) -> Result<Versions> {
        let found = optional(self.center.get_with_gray_rules(name).await)?;
        let Some((current, attributes, rules)) = found else {
            return Ok(Versions::default());
        };
        let digest = md5(&current.revision.content);
        Ok(Versions {
            current: Some((current.revision, digest)),
            rules,
            doc: name.doc().to_owned(),
            attributes,
        })
    }

    /// Follows a document.
    pub(crate) fn follow(&self, name: &DocumentName) -> Feed<Versions> {
        let (nacos, name) = (self.clone(), name.clone());
        Feed::start(|state| async move {
            loop {
                let Err(error) = nacos.follow_once(&name, &state).await;
                let error = Error::from(error);
                tracing::debug!(?error, %name, "watching a document failed; trying again");
                sleep(RETRY_PAUSE).await;
            }
        })
    }

    async fn follow_once(
        &self,
        name: &DocumentName,
        state: &watch::Sender<Option<Versions>>,
    ) -> Result<Infallible> {
        // The watch is created before the document is read, so that no change is missed.
        let mut changes = self.center.watch_content(name).await?;
        loop {
            let versions = Some(self.read(name).await?);
            if *state.borrow() != versions {
                state.send_replace(versions);
            }
            match changes.next().await {
                Some(WatchItem::Response(_)) => {}
                Some(WatchItem::Ended(error)) => return Err(error.into()),
                // The store may have been restored, and the watch would then miss events.
                Some(WatchItem::Resumed) | None => {
                    return Err(Error::of(&reasons::UNAVAILABLE).into());
                }
            }
        }
    }
}
