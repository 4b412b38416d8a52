//! The requests for documents, and their pushes.
//!
//! A client sends the digests of the documents that it listens to. If one differs from the current
//! digest, the response or a push names the document. The client then reads the document, and sends
//! its new digest.

use std::{collections::HashMap, sync::Arc, time::Duration};

use catena_config::DocumentName;
use catena_middleware::error::{Error, reasons};
use catena_util::task::spawn;
use serde::Deserialize;
use serde_json::json;
use tokio::{
    sync::{OwnedSemaphorePermit, watch},
    time::{Instant, sleep, timeout, timeout_at},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    connection::Outbox,
    listeners::ListenerRecords,
    payload::{Fields, Payload, given},
    service::Call,
    state::{KeyKind, STORE_WAIT},
};
use crate::{
    access::Rights,
    config::{Audience, Client, Publication, Versions, attributes},
    error::Result,
    feed::Feed,
    groups::DEFAULT_GROUP,
    params::refused,
    routes::{DELETE_CONFIG, LISTEN_TO_CONFIGS, PUBLISH_CONFIG, READ_CONFIG},
};

/// Nacos' code for a document that does not exist. Clients then delete their saved copy.
const NOT_FOUND: u16 = 300;

/// The interval of pushes while a client has an outdated version.
const PUSH_INTERVAL: Duration = Duration::from_secs(5);

/// The characters that are kept of a client's digest: one more than a valid digest has.
const MD5_CHARS_MAX: usize = 33;

/// A document, with the names that the client uses. Clients recognise pushes by them.
#[derive(Clone, Deserialize, PartialEq, Eq, Hash)]
#[serde(rename_all = "camelCase")]
pub(super) struct Document {
    data_id: Option<String>,
    group: Option<String>,
    tenant: Option<String>,
}

impl Document {
    /// The data id, the group and the tenant.
    fn names(&self) -> [&str; 3] {
        [&self.data_id, &self.group, &self.tenant].map(|it| it.as_deref().unwrap_or_default())
    }

    fn name(&self, call: &Call<'_>) -> Result<DocumentName> {
        let [doc, group, tenant] = self.names();
        let group = if group.is_empty() {
            DEFAULT_GROUP
        } else {
            group
        };
        call.state.documents.document(doc, group, tenant)
    }

    fn permitted_name(&self, call: &Call<'_>, rights: &Rights) -> Result<DocumentName> {
        let name = self.name(call)?;
        rights.check_documents(name.app().ns())?;
        Ok(name)
    }
}

/// The fields of the requests for one document.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    #[serde(flatten)]
    document: Document,
    tag: Option<String>,
    content: Option<String>,
    cas_md5: Option<String>,
    addition_map: Option<HashMap<String, Option<String>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListenRequest {
    listen: Option<bool>,
    config_listen_contexts: Option<Vec<ListenContext>>,
}

#[derive(Deserialize)]
struct ListenContext {
    #[serde(flatten)]
    document: Document,
    md5: Option<String>,
}

/// Reads a document from the store, so that a client reads its own publication. While the store is
/// unreachable, the last known version serves, if any client listens to the document.
pub(super) async fn query(call: &Call<'_>) -> Result<Option<Fields>> {
    let request: Request = call.payload.parse()?;
    let name = request
        .document
        .permitted_name(call, &call.rights(READ_CONFIG).await?)?;
    let tag = given(request.tag);
    let select = |versions: &Versions| versions.of(&call.connection.client, tag.as_deref());
    let last_known = || call.state.feeds.get(&name)?.read(select);

    let is_store_up = call.state.app.registry().is_store_up();
    let version = match (!is_store_up).then(last_known).flatten() {
        Some(version) => version,
        None => match timeout(STORE_WAIT, call.state.documents.read(&name)).await {
            Ok(Ok(versions)) => select(&versions),
            Ok(Err(error)) => last_known().ok_or(error)?,
            Err(_late) => last_known().ok_or_else(|| Error::of(&reasons::UNAVAILABLE))?,
        },
    };

    let Some(version) = version else {
        return Ok(None);
    };

    // The client would get other bytes, whose digest never matches.
    let content = std::str::from_utf8(&version.content).map_err(|_other| {
        Error::new(422, "CONFIG_UNREADABLE", format!("{name} is not in UTF-8"))
    })?;

    // There is no field `tag`: it is a text for some clients, and a boolean for others.
    let fields = Fields::default()
        .with("content", content)
        .with("contentType", version.kind)
        .with("encryptedDataKey", "")
        .with("md5", version.md5)
        .with("lastModified", version.at_ms)
        .with("beta", matches!(version.audience, Audience::Beta(_)));
    Ok(Some(fields))
}

/// The response to a query for a document that does not exist.
pub(super) fn not_found() -> Payload {
    Payload::failure("ConfigQueryResponse", NOT_FOUND, "config data not exist")
}

pub(super) async fn publish(call: &Call<'_>) -> Result<Fields> {
    let request: Request = call.payload.parse()?;
    let rights = call.rights(PUBLISH_CONFIG).await?;
    let name = request.document.permitted_name(call, &rights)?;
    let mut additions = request.addition_map.unwrap_or_default();
    let mut take = |name: &str| given(additions.remove(name).flatten());
    if take("encryptedDataKey").is_some() {
        return Err(refused("encryptedDataKey", "is not supported here"));
    }

    let kind = take("type");
    let publication = Publication {
        audience: Audience::new(take("betaIps"), take("tag"))?,
        expected_md5: given(request.cas_md5),
        content: given(request.content).ok_or_else(|| refused("content", "must not be blank"))?,
        attributes: attributes(kind.as_deref(), &mut take),
        kind,
        author: take("src_user"),
        verified_author: call.author(&rights),
        comment: take("desc"),
    };

    call.state.documents.publish(&name, publication).await?;
    Ok(Fields::default())
}

pub(super) async fn remove(call: &Call<'_>) -> Result<Fields> {
    let request: Request = call.payload.parse()?;
    let rights = call.rights(DELETE_CONFIG).await?;
    let name = request.document.permitted_name(call, &rights)?;
    let rule = Audience::new(None, given(request.tag))?.into_rule();
    call.state
        .documents
        .delete(&name, rule.map(|(rule, _)| rule), call.author(&rights))
        .await?;
    Ok(Fields::default())
}

/// Starts or stops listening to documents. A document that cannot be read in time counts as
/// unchanged, and a push follows if it differs.
pub(super) async fn listen(call: &Call<'_>) -> Result<Fields> {
    let request: ListenRequest = call.payload.parse()?;
    let rights = call.rights(LISTEN_TO_CONFIGS).await?;
    let mut listened = Vec::new();
    for ListenContext { document, md5 } in request.config_listen_contexts.unwrap_or_default() {
        // No document can have an invalid name. As in Nacos, the response is about the others.
        let Ok(name) = document.name(call) else {
            continue;
        };
        if request.listen == Some(false) {
            call.connection.documents.lock().remove(&document);
            call.connection.records.remove(&name);
            continue;
        }

        rights.check_documents(name.app().ns())?;
        let md5: String = md5
            .unwrap_or_default()
            .chars()
            .take(MD5_CHARS_MAX)
            .collect();
        listened.push((subscribe(call, &document, name, &md5)?, document, md5));
    }

    let deadline = Instant::now() + STORE_WAIT;
    let mut changed = Vec::new();
    for (feed, document, md5) in listened {
        let _unknown = timeout_at(deadline, feed.known()).await;
        if current(&feed, &call.connection.client).is_some_and(|(current, _)| current != md5) {
            let [doc, group, tenant] = document.names();
            changed.push(json!({"dataId": doc, "group": group, "tenant": tenant}));
        }
    }
    Ok(Fields::default().with("changedConfigs", changed))
}

/// Pushes the changes of a document until it is dropped.
pub(super) struct DocumentSubscription {
    /// The digest of the client's version; empty if it has none.
    md5: watch::Sender<String>,
    _task: AbortOnDropHandle<()>,
    _permit: OwnedSemaphorePermit,
}

/// Records the client's digest of a document, and starts the subscription if there is none.
fn subscribe(
    call: &Call<'_>,
    document: &Document,
    name: DocumentName,
    md5: &str,
) -> Result<Arc<Feed<Versions>>> {
    let Call {
        state, connection, ..
    } = call;
    let feed = state
        .feeds
        .get_or_create(&name, || Ok(state.documents.follow(&name)))?;

    let mut subscriptions = connection.documents.lock();
    if let Some(subscription) = subscriptions.get(document) {
        subscription.md5.send_replace(md5.to_owned());
        return Ok(feed);
    }

    let permit = state.admit_subscription(subscriptions.len())?;
    connection
        .records
        .add(&name, state.keys(KeyKind::Listeners, name.app().ns())?);

    let (md5, client_md5) = watch::channel(md5.to_owned());
    let pusher = Pusher {
        document: document.clone(),
        name,
        changes: feed.changes(),
        feed: feed.clone(),
        client: connection.client.clone(),
        client_md5,
        outbox: connection.outbox.clone(),
        records: connection.records.clone(),
    };

    let subscription = DocumentSubscription {
        md5,
        _task: AbortOnDropHandle::new(spawn(pusher.run())),
        _permit: permit,
    };
    subscriptions.insert(document.clone(), subscription);
    Ok(feed)
}

/// The digest and the number of a client's version, if they are known. A missing document has an
/// empty digest.
fn current(feed: &Feed<Versions>, client: &Client) -> Option<(String, u64)> {
    let version = feed.read(|versions| versions.of(client, None))?;
    Some(version.map(|it| (it.md5, it.number)).unwrap_or_default())
}

/// The task of a [`DocumentSubscription`].
struct Pusher {
    document: Document,
    name: DocumentName,
    feed: Arc<Feed<Versions>>,
    changes: watch::Receiver<Option<Versions>>,
    client: Arc<Client>,
    client_md5: watch::Receiver<String>,
    outbox: Outbox,
    records: Arc<ListenerRecords>,
}

impl Pusher {
    async fn run(mut self) {
        // After a request of the client, the response says whether the document has changed.
        let mut is_due = false;
        loop {
            let is_outdated = match current(&self.feed, &self.client) {
                Some((md5, version)) if md5 == *self.client_md5.borrow() => {
                    self.records.set_version(&self.name, version);
                    false
                }
                current => current.is_some(),
            };

            if is_outdated && is_due {
                let [doc, group, tenant] = self.document.names();
                let fields = Fields::default()
                    .with("dataId", doc)
                    .with("group", group)
                    .with("tenant", tenant);
                self.outbox
                    .push("ConfigChangeNotifyRequest", || Some(fields))
                    .await;
            }

            is_due = tokio::select! {
                Ok(()) = self.changes.changed() => true,
                Ok(()) = self.client_md5.changed() => false,
                () = sleep(PUSH_INTERVAL), if is_outdated => true,
                else => return,
            };
        }
    }
}
