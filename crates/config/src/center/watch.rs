//! Watching publications, for programs that show or forward them. Programs that are configured by
//! documents use [`Config`](crate::Config).

use std::sync::Arc;

use catena_client::request;
use tokio::sync::watch;

use super::{ConfigCenter, event_log::EventLog, shared_watch::SharedWatch};
use crate::{AppName, DocumentName, Error, Meta, Result, documents::KeyKind};

/// A document was published or deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The store's revision.
    pub revision: i64,
    /// The document's name within its application.
    pub doc: String,
    /// The metadata of the new version; `None` if the document was deleted.
    pub meta: Option<Meta>,
}

/// A stream of [`Event`]s. Dropping it ends the watch.
///
/// All watches on the documents of an application share one watch of the store, if they were
/// created through clones of one [`ConfigCenter`].
#[derive(Debug)]
pub struct Watch {
    shared: Arc<SharedWatch>,
    log: watch::Receiver<EventLog>,
    /// The position of the next event in the log.
    position: u64,
    /// Events of earlier revisions are skipped.
    from: i64,
    /// If given, events of other documents are skipped.
    doc: Option<String>,
}

impl ConfigCenter {
    /// Watches all documents of an application from a revision of the store on; 0 starts with the
    /// next change.
    pub async fn watch_app(&self, app: &AppName, from: i64) -> Result<Watch> {
        self.watch(app, None, from).await
    }

    /// Watches a document from a revision of the store on; 0 starts with the next change.
    pub async fn watch_document(&self, name: &DocumentName, from: i64) -> Result<Watch> {
        let doc = name.doc().to_owned();
        self.watch(name.app(), Some(doc), from).await
    }

    async fn watch(&self, app: &AppName, doc: Option<String>, from: i64) -> Result<Watch> {
        if from > 0 {
            return self.watch_from(app, doc, from).await;
        }
        loop {
            let now = self.revision(app).await?;
            match self.watch_from(app, doc.clone(), now + 1).await {
                // The revision was compacted meanwhile.
                Err(Error::Store(error)) if error.is_compacted() => {}
                watch => return watch,
            }
        }
    }

    async fn watch_from(&self, app: &AppName, doc: Option<String>, from: i64) -> Result<Watch> {
        let (shared, position) = self.watches.get(&self.kv, app, from);
        let mut log = shared.log();
        let decided = log.wait_for(EventLog::is_decided).await;
        if let Some(error) = &decided.map_err(|_panicked| Error::Closed)?.ended {
            return Err(error.clone().into());
        }
        Ok(Watch {
            shared,
            log,
            position,
            from,
            doc,
        })
    }

    /// The store's current revision.
    async fn revision(&self, app: &AppName) -> Result<i64> {
        let any_key = request::get(app.prefix(KeyKind::Meta));
        let response = self.kv.range(any_key).await?;
        Ok(response.header.map_or(0, |header| header.revision))
    }
}

impl Watch {
    /// The watch reports all changes after this revision of the store.
    pub fn created_revision(&self) -> i64 {
        self.from - 1
    }

    /// The next event. This method is cancel safe.
    ///
    /// After an error the watch has ended. If the revision was compacted, read the documents and
    /// watch from there. A store that was restored from a backup counts as compacted.
    pub async fn next(&mut self) -> Result<Event> {
        loop {
            if let Some(event) = self.try_next()? {
                return Ok(event);
            }
            let changed = self.log.changed().await;
            changed.map_err(|_panicked| Error::Closed)?;
        }
    }

    /// The next event that is in the log.
    fn try_next(&mut self) -> Result<Option<Event>> {
        let log = self.log.borrow_and_update();
        let mut found = None;
        for event in log.read(self.position)? {
            self.position += 1;
            let is_watched = self.doc.as_ref().is_none_or(|doc| *doc == event.doc);
            if is_watched && event.revision >= self.from {
                found = Some(event.clone());
                break;
            }
        }

        let ended = log.ended.clone();
        drop(log);
        self.shared.advance(self.position);
        match (found, ended) {
            (None, Some(error)) => Err(error.into()),
            (found, _) => Ok(found),
        }
    }
}
