//! Watches the contents of documents and of their gray rules.

use std::collections::BTreeSet;

use catena_client::{
    Watcher,
    follow::{WatchItem, watch_items},
    request,
};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};

use super::ConfigCenter;
use crate::{AppName, DocumentName, Result, documents::KeyKind};

/// Reports the names of documents whose content or gray rules have changed. Dropping it ends the
/// watch.
#[derive(Debug)]
pub struct ContentWatch {
    documents: Watcher,
    gray_rules: Watcher,
    /// The lengths of the prefixes of both watches.
    prefixes: [usize; 2],
}

impl ConfigCenter {
    /// Watches the contents of an application's documents and of their gray rules, from now on.
    /// Unlike [`watch_app`](Self::watch_app), it also reports documents that other programs write.
    pub async fn watch_contents(&self, app: &AppName) -> Result<ContentWatch> {
        let [documents, gray_rules] =
            [KeyKind::Document, KeyKind::Gray].map(|kind| app.prefix(kind));
        Ok(ContentWatch {
            prefixes: [documents.len(), gray_rules.len()],
            documents: self.kv.watch(request::watch_prefix(documents)).await?,
            gray_rules: self.kv.watch(request::watch_prefix(gray_rules)).await?,
        })
    }

    /// Watches the content of one document and its gray rules, from now on.
    #[doc(hidden)]
    pub async fn watch_content(
        &self,
        name: &DocumentName,
    ) -> Result<BoxStream<'static, WatchItem>> {
        let document = request::watch(name.key(KeyKind::Document));
        let gray_rules = request::watch_prefix(name.prefix(KeyKind::Gray));
        let document = watch_items(self.kv.watch(document).await?);
        let gray_rules = watch_items(self.kv.watch(gray_rules).await?);
        Ok(stream::select(document, gray_rules).boxed())
    }
}

impl ContentWatch {
    /// Waits for the next change, and returns the names of the documents that have changed. This
    /// method is cancel safe.
    ///
    /// After an error the watch has ended.
    pub async fn next(&mut self) -> Result<BTreeSet<String>> {
        let (response, prefix) = tokio::select! {
            response = self.documents.next() => (response?, self.prefixes[0]),
            response = self.gray_rules.next() => (response?, self.prefixes[1]),
        };
        let names = response.events.iter().filter_map(|event| {
            let kv = event.kv()?.view();
            let key = std::str::from_utf8(kv.key.get(prefix..)?).ok()?;
            // The key of a gray rule continues with the rule's name.
            key.split('/').next().map(str::to_owned)
        });
        Ok(names.collect())
    }
}
