//! What all readers may know about documents: their names, sizes, versions and authors.

use std::collections::BTreeMap;

use catena_config::{
    self as config, AppName, DocumentName, Format, ListenerState, center::HistoryEntry,
};
use catena_middleware::Result;

use super::{
    document::Current,
    store::{Store, document_error},
    values::Values,
};
use crate::user::User;

/// A document without its content.
pub(crate) struct Outline {
    /// `None` if the document does not exist.
    pub(crate) version: Option<(u64, Format)>,
    pub(crate) size: usize,
    /// The size of each canary.
    pub(crate) canaries: BTreeMap<String, usize>,
}

impl Store {
    pub(crate) async fn outline(&self, name: &DocumentName) -> Result<Outline> {
        let current = Current::read(Values { store: self }, name).await?;
        let canaries = current.rules.iter();
        Ok(Outline {
            version: current.version(),
            size: current.content().len(),
            canaries: canaries
                .map(|(rule, gray)| (rule.clone(), gray.content.len()))
                .collect(),
        })
    }

    pub(crate) fn main_name<'a>(&self, application: &'a str) -> &'a str {
        self.documents.main_name(application)
    }

    /// The application that has a document of this name, or would get it.
    pub(crate) async fn resolve(&self, app: &AppName, doc: &str) -> Result<AppName> {
        let resolved = self.documents.resolve(app, Some(doc)).await;
        resolved.map_err(document_error)
    }

    pub(crate) async fn document_names(&self, namespace: &str) -> Result<Vec<DocumentName>> {
        let names = self.documents.document_names(namespace).await;
        names.map_err(document_error)
    }

    /// The versions of a document. Their comments quote it, as do those that the console's forms write.
    pub(crate) async fn history(
        &self,
        name: &DocumentName,
        user: &User,
    ) -> Result<Vec<HistoryEntry>> {
        let mut history = match self.documents.history_entries(name).await {
            Err(config::Error::Absent { .. }) => Vec::new(),
            read => read.map_err(document_error)?,
        };
        for entry in &mut history {
            entry.meta.comment = user.quote(&entry.meta.comment).to_owned();
        }
        Ok(history)
    }

    /// What each instance has done with a document.
    pub(crate) async fn listeners(
        &self,
        name: &DocumentName,
        user: &User,
    ) -> Result<BTreeMap<String, Option<ListenerState>>> {
        let listeners = self.documents.document_listeners(name).await;
        let mut listeners = listeners.map_err(document_error)?;
        for listener in listeners.values_mut().flatten() {
            listener.error = user.quote(&listener.error).to_owned();
        }
        Ok(listeners)
    }
}
