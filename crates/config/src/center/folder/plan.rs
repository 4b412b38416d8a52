//! [`Plan`]: the checked changes of an apply, and their transaction.

use std::collections::BTreeSet;

use bytes::Bytes;
use catena_client::{
    pb::{RequestOp, TxnRequest},
    request::{self, Operation},
};

use super::{
    Apply, ApplyError, Goal,
    compare::compare,
    record::{Claims, Earlier, LastApply, Step, claims_of, records_prefix, set_claims},
    state::State,
    transaction::{add_conditions, check_early, transaction},
};
use crate::{
    ConfigCenter, DocumentName, DocumentVersion, Error,
    center::{
        authors,
        config_center::parse_by_name,
        edit::{Edit, Publication, Update, Write},
    },
    documents::{KeyKind, check_name, publication_of_apply, sha256},
};

/// The changes that an apply needs, before they are checked.
#[derive(Default)]
pub(super) struct Intent {
    pub(super) edits: Vec<Edit>,
    /// The claims of all folders afterwards.
    pub(super) claims: Claims,
    pub(super) unchanged: usize,
    pub(super) notes: Vec<String>,
}

/// What an apply would do.
pub struct Plan {
    /// How the history names the apply, such as `apply 7 of shop`.
    pub title: String,
    /// The documents that change.
    pub changes: Vec<PlannedChange>,
    /// The number of the folder's documents that stay as they are.
    pub unchanged: usize,
    /// What the apply leaves as it is, although the folder differs.
    pub notes: Vec<String>,
    /// The gray rules that give instances other content than the folder has.
    pub drift: Vec<String>,
    /// The parts of the new versions that may not do what was meant.
    pub warnings: Vec<(DocumentName, String)>,
    /// The versions that instances must apply; `None` for a deletion. Without changes, these are the versions of
    /// the last apply, so that a second run fails like the first if an instance rejects one.
    pub awaited: Vec<(DocumentName, Option<u64>)>,
    pub(super) publication: String,
    /// `None` if not even a record changes.
    pub(super) txn: Option<TxnRequest>,
    pub(super) state: State,
}

/// The change of one document.
pub struct PlannedChange {
    /// The document.
    pub name: DocumentName,
    /// `None` if only the schema changes.
    pub content: Option<Replacement<DocumentVersion>>,
    /// `None` if the schema stays.
    pub schema: Option<Replacement<Bytes>>,
    /// The author of the replaced version, unless an apply has published it.
    pub replaced_author: Option<String>,
}

/// A change of something that can also be absent.
pub struct Replacement<T> {
    /// What the store has.
    pub before: Option<T>,
    /// What the store will have.
    pub after: Option<T>,
}

impl ConfigCenter {
    /// Compares and checks. Changes nothing.
    pub async fn plan(&self, apply: &Apply) -> Result<Plan, ApplyError> {
        check_name("folder", &apply.folder)?;
        let state = self.read_state(apply).await?;
        self.plan_from(apply, state, publication_of_apply(rand::random()))
            .await
    }

    pub(super) async fn plan_from(
        &self,
        apply: &Apply,
        state: State,
        publication: String,
    ) -> Result<Plan, ApplyError> {
        let folder = &apply.folder;
        let last_number = state.records.get(folder).map_or(0, |record| record.number);
        let (intent, title) = match &apply.goal {
            Goal::Files(files) => (
                compare(folder, files, &state)?,
                format!("apply {} of {folder}", last_number + 1),
            ),
            Goal::Undo => (
                self.undo(folder, &state).await?,
                format!("undo of apply {last_number} of {folder}"),
            ),
        };
        if apply.context.has_store {
            check_early(&intent.edits)?;
        }

        let comment = match apply.comment.as_str() {
            "" => title.clone(),
            comment => format!("{title}: {comment}"),
        };
        let common = Publication {
            id: &publication,
            author: &apply.author,
            comment: &comment,
            apply: Some(&apply.context),
        };
        let prepared = self.prepare(&intent.edits, &common).await?;

        let pairs = || intent.edits.iter().zip(&prepared.writes);
        let changes: Vec<_> = pairs()
            .map(|(edit, write)| PlannedChange::of(edit, write))
            .collect();
        let mut operations: Vec<_> = pairs()
            .flat_map(|(edit, write)| operations_of(edit, write))
            .collect();
        let mut conditions = prepared.conditions;
        add_conditions(
            &mut conditions,
            &intent.edits,
            &prepared.writes,
            state.revision,
        );
        conditions.add_prefix(records_prefix(&apply.namespace), state.revision);
        operations.extend(self.record_writes(apply, &state, &intent, &publication)?);

        // Without the store, every document counts as changed, so the size says nothing.
        let txn = if operations.is_empty() || !apply.context.has_store {
            None
        } else {
            Some(transaction(conditions, operations)?)
        };
        Ok(Plan {
            title,
            drift: self.gray_rules_of(&state).await,
            awaited: awaited(folder, &changes, &state),
            changes,
            unchanged: intent.unchanged,
            notes: intent.notes,
            warnings: prepared.warnings,
            publication,
            txn,
            state,
        })
    }

    /// Describes the gray rules of the documents of an apply, as far as they can be read.
    async fn gray_rules_of(&self, state: &State) -> Vec<String> {
        let applications: BTreeSet<_> = state.names.iter().map(DocumentName::app).collect();
        let mut found = Vec::new();
        for application in applications {
            let prefix = application.prefix(KeyKind::Gray);
            let Ok(response) = self.kv.range(request::get_prefix(prefix.clone())).await else {
                continue;
            };
            for key in parse_by_name(&response, prefix.len(), |_| Some(())).keys() {
                if let Some((doc, rule)) = key.split_once('/')
                    && let Ok(name) = application.document(doc)
                    && state.names.contains(&name)
                {
                    let name = name.in_namespace();
                    found.push(format!(
                        "the gray rule {rule} gives its instances other content for {name}"
                    ));
                }
            }
        }
        found
    }

    /// One operation for each record that changes.
    fn record_writes(
        &self,
        apply: &Apply,
        state: &State,
        intent: &Intent,
        publication: &str,
    ) -> Result<Vec<RequestOp>, Error> {
        let mut records = state.records.clone();
        set_claims(&mut records, &intent.claims);
        if intent.edits.is_empty() && records == state.records {
            return Ok(Vec::new());
        }

        let own = records.entry(apply.folder.clone()).or_default();
        own.publication = publication.to_owned();
        own.author = authors::show(self.verified_author.as_ref(), &apply.author);
        match apply.goal {
            Goal::Files(_) if intent.edits.is_empty() => {}
            Goal::Files(_) => {
                own.number += 1;
                own.last = Some(last_apply(intent, &claims_of(&state.records)));
            }
            Goal::Undo => own.last = None,
        }

        records.retain(|folder, record| state.records.get(folder) != Some(record));
        let writes = records.iter().map(|(folder, record)| {
            let key = records_prefix(&apply.namespace) + folder;
            // Cannot fail: a record has only strings and numbers.
            let value = serde_json::to_vec(record).map_err(|_never| Error::Closed)?;
            Ok(request::put(key, value).op())
        });
        writes.collect()
    }
}

impl PlannedChange {
    fn of(edit: &Edit, write: &Write) -> Self {
        let Edit { name, stored, .. } = edit;
        let content = edit.content.result().map(|new| Replacement {
            before: stored.content.as_ref().map(|current| DocumentVersion {
                meta: stored.meta_or_default(name, &current.value),
                content: current.value.clone(),
            }),
            after: new
                .zip(write.entry.as_ref())
                .map(|(new, entry)| DocumentVersion {
                    meta: entry.meta.clone(),
                    content: new.bytes.clone(),
                }),
        });
        let schema = edit.schema.result().map(|new| Replacement {
            before: stored.schema.as_ref().map(|schema| schema.value.clone()),
            after: new.cloned(),
        });

        let is_of_apply = stored
            .matching_meta()
            .is_some_and(|meta| meta.apply().is_some());
        let replaces_other = content.is_some() && stored.content.is_some() && !is_of_apply;
        Self {
            name: name.clone(),
            content,
            schema,
            replaced_author: replaces_other.then(|| stored.shown_author()),
        }
    }
}

impl<T> Update<T> {
    /// The value afterwards, unless it is kept.
    fn result(&self) -> Option<Option<&T>> {
        match self {
            Self::Keep => None,
            Self::Set(value) => Some(Some(value)),
            Self::Delete => Some(None),
        }
    }
}

/// The operations of an edit, and those that save what the history would lose.
fn operations_of(edit: &Edit, write: &Write) -> Vec<RequestOp> {
    let Edit { name, stored, .. } = edit;
    let mut operations = write.operations.clone();
    if let Some(content) = &stored.content
        && edit.content.result().is_some()
        && stored.version() == 0
    {
        let key = name.replaced_key(KeyKind::Document);
        operations.push(request::put(key, content.value.clone()).op());
    }
    if let Some(schema) = &stored.schema
        && edit.schema.result().is_some()
    {
        let key = name.replaced_key(KeyKind::Schema);
        operations.push(request::put(key, schema.value.clone()).op());
    }
    operations
}

fn last_apply(intent: &Intent, claims_before: &Claims) -> LastApply {
    let mut last = LastApply::default();
    for Edit {
        name,
        stored,
        content,
        schema,
    } in &intent.edits
    {
        if let Some(new) = content.result() {
            let before = match (&stored.content, stored.version()) {
                (None, _) => Earlier::Absent,
                (Some(_), 0) => Earlier::Saved,
                (Some(_), version) => Earlier::Version(version),
            };
            let after = new.map(|new| sha256(&new.bytes));
            last.contents
                .insert(name.in_namespace(), Step { before, after });
        }
        if let Some(new) = schema.result() {
            let before = stored
                .schema
                .as_ref()
                .map_or(Earlier::Absent, |_| Earlier::Saved);
            let after = new.map(|new| sha256(new));
            last.schemas
                .insert(name.in_namespace(), Step { before, after });
        }
    }

    let claimed: BTreeSet<_> = claims_before.keys().chain(intent.claims.keys()).collect();
    for document in claimed {
        let before = claims_before.get(document);
        if before != intent.claims.get(document) {
            last.claims.insert(document.clone(), before.cloned());
        }
    }
    last
}

fn awaited(
    folder: &str,
    changes: &[PlannedChange],
    state: &State,
) -> Vec<(DocumentName, Option<u64>)> {
    if !changes.is_empty() {
        let versions = changes.iter().filter_map(|change| {
            let after = change.content.as_ref()?.after.as_ref();
            Some((change.name.clone(), after.map(|after| after.meta.version)))
        });
        return versions.collect();
    }

    let last = state
        .records
        .get(folder)
        .and_then(|record| record.last.as_ref());
    let versions = state.names.iter().filter_map(|name| {
        last?.contents.get(&name.in_namespace())?;
        Some((
            name.clone(),
            Some(state.stored(name).matching_meta()?.version),
        ))
    });
    versions.collect()
}
