//! [`Change`]: what a recovery does with one key. The changes are shown before they are made.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use catena_api::KeyValueView;
use catena_app::auth::Accounts;
use catena_client::{
    Kv,
    pb::{LeaseTimeToLiveRequest, PutRequest, TxnRequest},
    request::{self, Operation},
};
use catena_data::DatabaseKeys;
use catena_key_roots::{Key, Kind};
use catena_terminal::{print, print_to_stderr};

use super::{
    command::{NOT_APPLIED, Recovery},
    document, whole,
};
use crate::databases::Databases;

/// A transaction stays below the default limits of a store: 128 operations and 1.5 MiB.
pub(super) const BATCH_KEYS_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 512 << 10;

/// What happens to a key that differs from its earlier state.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    Create,
    Replace,
    Delete,
    /// The key is newer than the earlier state, and stays. The text says why.
    Keep(&'static str),
    /// The earlier state would do harm, for this reason.
    Skip(&'static str),
}

pub(super) const WRITTEN_SINCE: Action = Action::Keep("it was written since");

impl Action {
    /// How a key gets its earlier state back, if that is always safe for its kind.
    pub(super) fn to_restore(kind: Kind, was_present: bool, is_present: bool) -> Self {
        match (kind, was_present, is_present) {
            (Kind::Revocation | Kind::DatabaseIdentity | Kind::Authority, true, false) => {
                Self::Create
            }
            (Kind::Revocation | Kind::Grant, ..) => Self::Skip("access that has ended stays ended"),
            (Kind::SharedSecret | Kind::Authority, ..) => {
                Self::Skip("a secret that was replaced stays replaced")
            }
            (Kind::History | Kind::OfDocument, ..) => {
                Self::Skip("a recovered document gets a new version")
            }
            (Kind::State | Kind::DatabaseIdentity, ..) => {
                Self::Skip("it describes the running system")
            }
            (Kind::Document, false, _) => Self::Skip("`catena ctl config rm` deletes a document"),
            (Kind::TokenRecord, false, _) => Self::Skip("its token is valid until it is revoked"),
            (Kind::Data | Kind::Account, false, _) => Self::Delete,
            (Kind::Data | Kind::TokenRecord | Kind::Account | Kind::Document, true, false) => {
                Self::Create
            }
            (Kind::Data | Kind::TokenRecord | Kind::Account | Kind::Document, true, true) => {
                Self::Replace
            }
        }
    }

    pub(super) fn writes(self) -> bool {
        matches!(self, Self::Create | Self::Replace | Self::Delete)
    }
}

pub(super) struct Change {
    pub(super) action: Action,
    pub(super) key: Bytes,
    /// The earlier value and lease. `None` deletes the key.
    pub(super) earlier: Option<KeyValueView>,
    /// The revision of the key in the store; 0 if it is absent.
    pub(super) seen_at: i64,
}

impl Change {
    fn restores(&self, kind: Kind) -> bool {
        self.earlier.is_some() && kind_of(&self.key) == kind
    }
}

/// A key below `/config/v1/` whose name no document can have is plain data.
pub(super) fn kind_of(key: &[u8]) -> Kind {
    match Key::of(key).kind {
        Kind::Document if document::name_of(key).is_none() => Kind::Data,
        kind => kind,
    }
}

/// Prints the changes, and makes them with `--apply`.
pub(super) async fn show_and_apply(
    recovery: &Recovery<'_>,
    store: Arc<dyn Kv>,
    mut changes: Vec<Change>,
) -> Result<()> {
    skip_outdated(&*store, &mut changes)
        .await
        .context("cannot read the store")?;
    whole::complete(&*store, recovery.modules, &mut changes).await?;
    for change in &changes {
        print(&describe(change));
    }
    if changes.iter().any(|change| change.action == WRITTEN_SINCE) {
        print_to_stderr(
            "to undo a later write too, such as an earlier undo, add its revision to --undo: it is \
             the mod_revision in `catena etcdctl get KEY -w json`",
        );
    }
    changes.retain(|change| change.action.writes());

    if changes.iter().any(|change| change.restores(Kind::Account)) {
        print_to_stderr(
            "warning: accounts get their earlier passwords and scopes, so access that you have \
             ended since can return; their tokens stay revoked",
        );
    }
    if changes
        .iter()
        .any(|change| change.restores(Kind::SharedSecret))
    {
        print_to_stderr(
            "warning: shared secrets get their earlier values; if somebody must not know these, run \
             `catena ctl auth replace-secrets` afterwards",
        );
    }
    if changes.iter().any(|change| change.restores(Kind::Grant)) {
        print_to_stderr("warning: deleted tokens return, also if they were deleted on purpose");
    }
    if recovery.is_from_backup()
        && changes
            .iter()
            .any(|change| change.restores(Kind::Authority))
    {
        print_to_stderr(
            "warning: the mesh gets the CA of the backup; if you have replaced the CA since, \
             replace it again",
        );
    }
    if recovery.is_from_backup()
        && changes
            .iter()
            .any(|change| change.restores(Kind::Revocation))
    {
        print_to_stderr(
            "warning: the store has lost revocations, and the backup lacks the later ones: revoke \
             these tokens again",
        );
    }

    if changes.is_empty() {
        print("there is nothing to change");
    } else if recovery.options.apply {
        let count = changes.len();
        apply(recovery, store, changes).await?;
        print(&format!("changed keys: {count}"));
    } else {
        print(NOT_APPLIED);
    }
    Ok(())
}

/// Skips the keys whose lease has ended, and the identities of databases that have a successor.
async fn skip_outdated(store: &dyn Kv, changes: &mut [Change]) -> Result<()> {
    let mut is_alive = BTreeMap::from([(0, true)]);
    for change in changes.iter_mut().filter(|change| change.action.writes()) {
        let lease = change.earlier.as_ref().map_or(0, |pair| pair.lease);
        if !is_alive.contains_key(&lease) {
            let request = LeaseTimeToLiveRequest {
                id: lease,
                keys: false,
            };
            let has_time_left = store.lease_time_to_live(request).await?.ttl > 0;
            is_alive.extend([(lease, has_time_left)]);
        }

        if !is_alive[&lease] {
            change.action = Action::Skip("its lease has ended");
        } else if change.restores(Kind::DatabaseIdentity)
            && has_database(store, &change.key).await?
        {
            change.action = Action::Keep("its service has claimed a database since");
        }
    }
    Ok(())
}

/// Whether the store has any identity for the service in this key.
async fn has_database(store: &dyn Kv, key: &[u8]) -> Result<bool> {
    let service_in = |name: &str| Some(DatabaseKeys::split_key(name)?.0.to_owned());
    let Key {
        namespace, name, ..
    } = Key::of(key);
    let service = service_in(name).or(DatabaseKeys::service_of_progress(name).map(str::to_owned));

    let all = request::get_prefix(Databases::prefix(namespace));
    let found = store.range(all).await?.kvs;
    let mut services = found
        .iter()
        .map(|pair| service_in(Key::of(&pair.key()).name));
    Ok(service.is_some() && services.any(|other| other == service))
}

pub(super) fn shown(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) => catena_text::printable(text).into_owned(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}

fn describe(change: &Change) -> String {
    let key = shown(&change.key);
    match change.action {
        Action::Create => format!("create  {key}"),
        Action::Replace => format!("replace {key}"),
        Action::Delete => format!("delete  {key}"),
        Action::Keep(reason) => format!("keep    {key} ({reason})"),
        Action::Skip(reason) => format!("skip    {key} ({reason})"),
    }
}

/// Changes accounts and documents as their own commands do. These build on the revocations and on the
/// history, so the other keys come first.
async fn apply(recovery: &Recovery<'_>, store: Arc<dyn Kv>, changes: Vec<Change>) -> Result<()> {
    let (own_commands, copies): (Vec<_>, Vec<_>) = changes
        .into_iter()
        .partition(|change| matches!(kind_of(&change.key), Kind::Account | Kind::Document));

    copy(&*store, &copies).await?;

    let mut documents = Vec::new();
    for change in own_commands {
        if let Some(name) = document::name_of(&change.key) {
            documents.push(name);
            continue;
        }
        let Key {
            namespace, name, ..
        } = Key::of(&change.key);
        let accounts = Accounts::new(store.clone(), namespace);
        let changed = match &change.earlier {
            Some(pair) => accounts.recover(name, &pair.value).await,
            None => accounts.delete(name).await.map(drop),
        };
        changed.with_context(|| format!("cannot change the account {name:?}"))?;
    }

    // Documents come last, because they can be refused.
    let mut refused = 0;
    for name in documents {
        if let Err(error) = document::recover(recovery, &name).await {
            print_to_stderr(format_args!("cannot recover {name}: {error:#}"));
            refused += 1;
        }
    }
    ensure!(
        refused == 0,
        "documents that are not recovered: {refused}; all other keys are"
    );
    Ok(())
}

async fn copy(store: &dyn Kv, changes: &[Change]) -> Result<()> {
    let mut done = 0;
    while done < changes.len() {
        let txn = next_batch(&changes[done..]);
        let count = txn.success.len();
        let progress = format!(
            "stopped after {done} of {} keys; to continue, run the command again",
            changes.len()
        );

        let response = store.txn(txn).await.with_context(|| progress.clone())?;
        ensure!(
            response.succeeded,
            "somebody else has just changed one of the keys: {progress}"
        );
        done += count;
    }
    Ok(())
}

fn next_batch(changes: &[Change]) -> TxnRequest {
    let mut txn = TxnRequest::default();
    let mut bytes = 0;

    for change in changes.iter().take(BATCH_KEYS_MAX) {
        let Change { key, earlier, .. } = change;
        bytes += 2 * key.len() + earlier.as_ref().map_or(0, |pair| pair.value.len());
        if bytes > BATCH_BYTES_MAX && !txn.success.is_empty() {
            break;
        }

        let is_unchanged = request::modified_at(key.clone(), change.seen_at);
        txn.compare.push(is_unchanged);
        txn.success.push(match earlier {
            Some(pair) => PutRequest {
                lease: pair.lease,
                ..request::put(key.clone(), pair.value.clone())
            }
            .op(),
            None => request::delete(key.clone()).op(),
        });
    }
    txn
}
