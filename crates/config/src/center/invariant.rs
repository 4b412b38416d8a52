//! [`Invariant`]: a condition on the documents of several applications together. Internal: this interface
//! can change in any release.
//!
//! Every change is checked: a publication, a rollback, a gray rule and a deletion, also
//! [without parsers](ConfigCenter::without_parsers). The check has no timeout, and its transaction succeeds
//! only if nothing that it has read has changed.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use catena_client::{
    pb::{KeyValue, RangeRequest},
    request,
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{
    ConfigCenter,
    conditions::Conditions,
    dry_run::{AppParser, with_versions},
    parsers::Proposal,
    review::{Draft, Refusal},
};
use crate::{AppName, Error, Result, apply::Snapshot, documents::KeyKind, sources::Scope, tree};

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

    fn insert(&mut self, application: &str, process: &Snapshot) {
        let table = process.tree[application].clone();
        self.tables.insert(application.to_owned(), table);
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
        let mut conditions = Conditions::default();
        let mut tables = Tables::default();
        for parser in &check.parsers {
            let scope = Scope::new(ns, &parser.application, None)?;
            if let Ok(process) = self
                .baseline(parser, &scope, &mut conditions)
                .await?
                .process
            {
                tables.insert(&parser.application, &process.snapshot());
            }
        }
        tables.value_of_key = self.read_key(check, ns, &mut conditions).await?;
        Ok(tables)
    }

    /// Fails if a change violates the invariant. Adds the conditions under which the result holds.
    pub(super) async fn check_invariant(
        &self,
        proposal: &Proposal<'_>,
        draft: &Draft<'_>,
        conditions: &mut Conditions,
    ) -> Result<(), Refusal> {
        let is_read = |check: &&Arc<InvariantCheck>| {
            let mut names = proposal.versions.iter().map(|version| &version.name);
            names.any(|name| check.parsers.iter().any(|parser| parser.reads(name)))
        };
        let Some(check) = self.invariant.as_ref().filter(is_read) else {
            return Ok(());
        };

        let (mut before, mut after) = self.read_tables(check, proposal, draft, conditions).await?;
        if before == after {
            return Ok(());
        }

        before.value_of_key = self.read_key(check, draft.namespace, conditions).await?;
        after.value_of_key = before.value_of_key.clone();
        match (check.invariant.violation)(&before, &after) {
            Some((path, message)) => Err(draft.refuse(&path, message)),
            None => Ok(()),
        }
    }

    /// The tables without a change, and with it.
    async fn read_tables(
        &self,
        check: &InvariantCheck,
        proposal: &Proposal<'_>,
        draft: &Draft<'_>,
        conditions: &mut Conditions,
    ) -> Result<(Tables, Tables)> {
        let mut before = Tables::default();
        let mut after = Tables::default();
        for parser in &check.parsers {
            let application = &parser.application;
            let mut effects = draft
                .effects
                .iter()
                .filter(|effect| !effect.scope.has_profile());
            if let Some(effect) = effects.find(|effect| effect.application == *application) {
                if let Some(old) = &effect.old {
                    before.insert(application, old);
                }
                after.insert(application, &effect.new);
                continue;
            }

            let scope = Scope::new(draft.namespace, application, None)?;
            let baseline = self.baseline(parser, &scope, conditions).await?;
            if let Ok(mut process) = baseline.process {
                before.insert(application, &process.snapshot());
                let versions = proposal.versions_in(&scope);
                process.receive(with_versions(&baseline.stored, &versions));
                after.insert(application, &process.snapshot());
            }
        }
        Ok((before, after))
    }

    /// The value of the invariant's key. Fails unless the caller may also read the documents of all its
    /// applications, because the check would miss those that it cannot see.
    async fn read_key(
        &self,
        check: &InvariantCheck,
        ns: &str,
        conditions: &mut Conditions,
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
        conditions.add_key(key, found.mod_revision);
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
