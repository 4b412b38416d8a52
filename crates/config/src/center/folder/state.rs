//! [`State`]: the documents and the records that an apply depends on, at one revision.

use std::collections::{BTreeMap, BTreeSet};

use catena_client::{pb::KeyValue, request};
use catena_util::task::try_join_all;

use super::{
    Apply, ApplyError, FolderDocument, Goal,
    record::{Record, records_prefix},
};
use crate::{
    AppName, ConfigCenter, DocumentName, Error, Result,
    center::config_center::{StoredState, parse_by_name, retry_compacted},
    documents::KeyKind,
};

/// With more applications, the whole namespace is read, if the publisher may.
const APPLICATIONS_MAX: usize = 32;

type Documents = BTreeMap<DocumentName, StoredState>;

pub(super) struct State {
    pub(super) revision: i64,
    /// By the names of their folders.
    pub(super) records: BTreeMap<String, Record>,
    /// The documents that the apply may change or keep.
    pub(super) names: BTreeSet<DocumentName>,
    /// All documents of their applications.
    documents: Documents,
}

impl State {
    pub(super) fn stored(&self, name: &DocumentName) -> StoredState {
        self.documents.get(name).cloned().unwrap_or_default()
    }

    /// The other documents in the applications of the apply.
    pub(super) fn neighbours(&self) -> impl Iterator<Item = &DocumentName> {
        let present = self.documents.iter().filter(|(_, it)| it.content.is_some());
        present
            .map(|(name, _)| name)
            .filter(|name| !self.names.contains(name))
    }

    /// Whether the store has a document of an application.
    pub(super) fn has_application(&self, application: &AppName) -> bool {
        let mut documents = self.documents.iter();
        documents.any(|(name, stored)| name.app() == application && stored.content.is_some())
    }
}

impl ConfigCenter {
    pub(super) async fn read_state(&self, apply: &Apply) -> Result<State, ApplyError> {
        retry_compacted(|| self.try_read_state(apply)).await?
    }

    /// The outer error is that of the store.
    async fn try_read_state(&self, apply: &Apply) -> Result<Result<State, ApplyError>> {
        let prefix = records_prefix(&apply.namespace);
        let response = self.kv.range(request::get_prefix(prefix.clone())).await?;
        let mut records = BTreeMap::new();
        for (folder, value) in parse_by_name(&response, prefix.len(), |value| Some(value.clone())) {
            let Ok(record) = serde_json::from_slice::<Record>(&value) else {
                return Ok(Err(ApplyError::DamagedRecord(format!("{prefix}{folder}"))));
            };
            records.insert(folder, record);
        }

        let names = concerned_names(apply, records.get(&apply.folder))?;
        let applications = names.iter().map(DocumentName::app).cloned().collect();
        let revision = response.header.map_or(0, |header| header.revision);
        Ok(Ok(State {
            documents: self.read_applications(&applications, revision).await?,
            revision,
            records,
            names,
        }))
    }

    /// The documents of some applications of one namespace with their schemas, as of one revision.
    pub async fn export(
        &self,
        applications: &BTreeSet<AppName>,
    ) -> Result<BTreeMap<DocumentName, FolderDocument>> {
        let Some(first) = applications.first() else {
            return Ok(BTreeMap::new());
        };
        let stored = retry_compacted(|| async {
            let probe = request::get(first.prefix(KeyKind::Document));
            let header = self.kv.range(probe).await?.header.unwrap_or_default();
            self.read_applications(applications, header.revision).await
        });

        let stored = stored.await?.into_iter();
        let documents = stored.filter_map(|(name, stored)| {
            let content = stored.content.as_ref()?.value.clone();
            let document = FolderDocument {
                format: Some(stored.meta_or_default(&name, &content).format),
                schema: stored.schema.map(|schema| schema.value),
                content,
            };
            Some((name, document))
        });
        Ok(documents.collect())
    }

    async fn read_applications(
        &self,
        applications: &BTreeSet<AppName>,
        revision: i64,
    ) -> Result<Documents> {
        if let Some(first) = applications.first()
            && applications.len() > APPLICATIONS_MAX
        {
            match self
                .read_below(first, AppName::namespace_prefix, revision)
                .await
            {
                Ok(mut documents) => {
                    documents.retain(|name, _| applications.contains(name.app()));
                    return Ok(documents);
                }
                // The publisher may have rights only for its own applications.
                Err(Error::Store(error)) if error.code() == tonic::Code::PermissionDenied => {}
                Err(error) => return Err(error),
            }
        }

        let mut documents = Documents::new();
        for application in applications {
            documents.extend(
                self.read_below(application, AppName::prefix, revision)
                    .await?,
            );
        }
        Ok(documents)
    }

    /// Reads the documents below the prefixes of an application, or below those of its namespace.
    async fn read_below(
        &self,
        application: &AppName,
        prefix: fn(&AppName, KeyKind) -> String,
        revision: i64,
    ) -> Result<Documents> {
        let kinds = [KeyKind::Document, KeyKind::Meta, KeyKind::Schema];
        let reads = kinds
            .map(|kind| self.range_at(request::get_prefix(prefix(application, kind)), revision));

        let mut documents = Documents::new();
        for (kind, response) in kinds.into_iter().zip(try_join_all(reads).await?) {
            let start = application.namespace_prefix(kind).len();
            for kv in response.kvs.iter().map(KeyValue::view) {
                // Other programs can write keys that name no document.
                let name = kv
                    .key
                    .get(start..)
                    .and_then(|name| str::from_utf8(name).ok());
                let Some(Ok(name)) =
                    name.map(|name| DocumentName::parse_in(application.ns(), name))
                else {
                    continue;
                };
                let stored = documents.entry(name).or_default();
                match kind {
                    KeyKind::Document => stored.content = Some(kv),
                    KeyKind::Meta => stored.meta = Some(kv),
                    _ => stored.schema = Some(kv),
                }
            }
        }
        Ok(documents)
    }
}

/// The documents that an apply may change or keep.
fn concerned_names(apply: &Apply, record: Option<&Record>) -> Result<BTreeSet<DocumentName>> {
    let parse = |name: &String| DocumentName::parse_in(&apply.namespace, name);
    match &apply.goal {
        Goal::Files(files) => {
            let owned = record.iter().flat_map(|record| &record.documents);
            let mut names = owned.map(parse).collect::<Result<BTreeSet<_>>>()?;
            names.retain(|name| files.selects(name));
            names.extend(files.documents.keys().cloned());
            Ok(names)
        }
        Goal::Undo => {
            let last = record.iter().flat_map(|record| &record.last);
            let changed = last.flat_map(|last| last.contents.keys().chain(last.schemas.keys()));
            changed.map(parse).collect()
        }
    }
}
