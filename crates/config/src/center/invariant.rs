//! [`Invariant`]: a condition on the documents of several applications together. Internal: this interface
//! can change in any release.
//!
//! Every change is checked: a publication, a rollback, a gray rule and a deletion, also
//! [without parsers](ConfigCenter::without_parsers). The check has no timeout, and its transaction succeeds
//! only if nothing that it has read has changed.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use catena_client::{
    pb::{Compare, KeyValue, RangeRequest},
    request,
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{ConfigCenter, parsers::AppParser};
use crate::{
    AppName, DocumentName, Error, Result,
    documents::{Document, KeyKind},
    sources::Scope,
    tree,
};

/// A condition that no change may break further than it is broken already.
#[derive(Clone, Copy, Debug)]
pub struct Invariant {
    /// The applications whose tables it reads. Each needs a parser.
    pub applications: &'static [&'static str],
    /// The key of a namespace that it reads too.
    pub key: fn(&str) -> String,
    /// Compares the state before a change with the state after it. Returns a path and a message if the
    /// change must be refused.
    pub violation: fn(&Tables, &Tables) -> Option<(String, String)>,
}

/// What an [`Invariant`] reads.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tables {
    tables: BTreeMap<String, Value>,
    /// The value of [`Invariant::key`]; empty if the key does not exist.
    pub value_of_key: Bytes,
}

impl Tables {
    /// The table of an application, as its processes have it. Some of its texts can be [unknown](is_unknown).
    pub fn table(&self, application: &str) -> &Value {
        self.tables.get(application).unwrap_or(&Value::Null)
    }
}

/// Whether a text has a sealed value, or a placeholder that only the environment of a process defines.
pub fn is_unknown(text: &str) -> bool {
    text.contains(tree::UNKNOWN)
}

/// Reads a part of a table as a process does; `None` if it is invalid.
pub fn read<T: DeserializeOwned>(value: &Value) -> Option<T> {
    tree::get(value, "").ok()
}

/// An invariant, with the parsers of its applications.
pub(super) struct InvariantCheck {
    invariant: Invariant,
    parsers: Vec<AppParser>,
}

/// A change of one document.
#[derive(Clone, Copy)]
pub(super) struct Edit<'a> {
    pub(super) name: &'a DocumentName,
    /// `None` for a deletion.
    pub(super) new: Option<&'a Document>,
}

impl ConfigCenter {
    /// Refuses every change that violates the invariant. Add the parsers of its applications first.
    #[doc(hidden)]
    #[must_use]
    pub fn with_invariant(mut self, invariant: Invariant) -> Self {
        let parsers = self.parsers.iter();
        let parsers =
            parsers.filter(|parser| invariant.applications.contains(&&*parser.application));
        self.invariant = Some(Arc::new(InvariantCheck {
            invariant,
            parsers: parsers.cloned().collect(),
        }));
        self
    }

    /// What the invariant reads at present.
    #[doc(hidden)]
    pub async fn tables_of_invariant(&self, ns: &str) -> Result<Tables> {
        let Some(check) = &self.invariant else {
            return Ok(Tables::default());
        };
        let (mut tables, _) = self.read_tables(check, ns, None, &mut Vec::new()).await?;
        tables.value_of_key = self.read_key(check, ns, &mut Vec::new()).await?;
        Ok(tables)
    }

    /// Fails if a change violates the invariant. Returns the conditions under which the result holds.
    pub(super) async fn check_invariant(&self, edit: Edit<'_>) -> Result<Vec<Compare>> {
        let is_read = |check: &&Arc<InvariantCheck>| {
            check.parsers.iter().any(|parser| parser.reads(edit.name))
        };
        let Some(check) = self.invariant.as_ref().filter(is_read) else {
            return Ok(Vec::new());
        };

        let (ns, mut conditions) = (edit.name.app().ns(), Vec::new());
        let (mut before, mut after) = self
            .read_tables(check, ns, Some(edit), &mut conditions)
            .await?;
        if before == after {
            return Ok(conditions);
        }

        before.value_of_key = self.read_key(check, ns, &mut conditions).await?;
        after.value_of_key = before.value_of_key.clone();
        match (check.invariant.violation)(&before, &after) {
            Some((path, message)) => Err(Error::explained(&path, message)),
            None => Ok(conditions),
        }
    }

    /// The tables without a change, and with it.
    async fn read_tables(
        &self,
        check: &InvariantCheck,
        ns: &str,
        edit: Option<Edit<'_>>,
        conditions: &mut Vec<Compare>,
    ) -> Result<(Tables, Tables)> {
        let (mut before, mut after) = (Tables::default(), Tables::default());
        for parser in &check.parsers {
            let scope = Scope::new(ns, &parser.application, None)?;
            let (stored, fallbacks) = self.read_others(scope, conditions).await?;
            let edit = edit.filter(|edit| parser.reads(edit.name));
            let (old, new) = parser.tables(stored, fallbacks, edit);
            before.tables.insert(parser.application.clone(), old);
            after.tables.insert(parser.application.clone(), new);
        }
        Ok((before, after))
    }

    /// The value of the invariant's key. Fails unless the caller may also read the documents of all its
    /// applications, because the check would miss those that it cannot see.
    async fn read_key(
        &self,
        check: &InvariantCheck,
        ns: &str,
        conditions: &mut Vec<Compare>,
    ) -> Result<Bytes> {
        for application in check.invariant.applications {
            let prefix = AppName::new(ns, application)?.prefix(KeyKind::Document);
            let count = RangeRequest {
                count_only: true,
                ..request::get_prefix(prefix.clone())
            };
            self.kv
                .range(count)
                .await
                .map_err(|error| unreadable(&prefix, error))?;
        }

        let key = (check.invariant.key)(ns);
        let response = self.kv.range(request::get(key.clone())).await;
        let response = response.map_err(|error| unreadable(&key, error))?;
        let found = response.kvs.first().map(KeyValue::view).unwrap_or_default();
        conditions.push(request::modified_at(key, found.mod_revision));
        Ok(found.value)
    }
}

fn unreadable(key: &str, error: catena_client::Error) -> Error {
    if error.is_transient() {
        return error.into();
    }
    let message = format!("cannot be checked without the right to read {key}: {error}");
    Error::explained("", message)
}
