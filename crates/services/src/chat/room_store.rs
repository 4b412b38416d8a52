//! [`RoomStore`]: the messages of a room in the store.
//!
//! | key below `/chat/v1/{namespace}/{room}/` | value |
//! |---|---|
//! | `messages/{sender}/{id}` | the message, as encoded protobuf; its `seq` is the key's create revision |
//! | `trimmed` | the `seq` up to which messages have been deleted, as decimal text |
//!
//! In names, `/` is written as `%2F` and `%` as `%25`, so that each name is one segment.
//!
//! All keys of a room have the same lease, and the store deletes them together when it expires. The
//! first message of a room grants the lease. Each process with clients in the room renews the lease
//! daily, and for the first time before a client enters. This renewal either succeeds, or finds
//! that the store has deleted the room already. So no room is deleted while it has clients.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use catena_api::{errors, example::Message};
use catena_client::{
    Backoff, Error, Kv, Result, Watcher,
    pb::{
        KeyValue, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
        ResponseOp, TxnRequest, TxnResponse, WatchCreateRequest,
        range_request::{SortOrder, SortTarget},
        watch_create_request::FilterType,
    },
    request::{self, Operation},
};
use prost::Message as _;
use tokio::time::{sleep, timeout};

/// The number of messages that a room keeps. It may have some more until they are deleted.
pub const HISTORY_MAX: usize = 1000;

/// The time between two renewals of a room's lease.
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// The TTL of a room's lease. A room remains for at least a week after its last client has left,
/// and the last renewal can be one [`RENEWAL_INTERVAL`] earlier.
const LEASE_TTL_SECS: i64 = 8 * 24 * 60 * 60;

/// Time limit of a request, with its retries.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// Pauses between retries.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// The most messages that are read at once. All of them fit into one response.
const PAGE_MAX: usize = 64;

/// The most messages that are deleted at once. A store allows 128 operations in a transaction.
const DELETIONS_MAX: usize = 100;

/// Reads and writes the messages of one room.
pub(super) struct RoomStore {
    kv: Arc<dyn Kv>,
    room: String,
    /// The prefix of all messages.
    messages: String,
    /// The key that says which messages have been deleted.
    trimmed: String,
    /// The id of the lease of all keys.
    lease: i64,
    /// The highest revision that the store has returned.
    highest_revision: AtomicU64,
}

/// A part of the history, in order.
#[derive(Debug)]
pub(super) struct Page {
    pub(super) messages: VecDeque<Message>,
    /// The page has all messages up to this `seq`.
    pub(super) end: u64,
    /// Whether there were no further messages.
    pub(super) is_last: bool,
    /// Messages up to this `seq` have been deleted.
    pub(super) trimmed: u64,
}

impl RoomStore {
    pub(super) fn new(kv: Arc<dyn Kv>, namespace: &str, room: &str) -> Self {
        let prefix = format!("/chat/v1/{}/{}", escape(namespace), escape(room));
        Self {
            kv,
            room: room.to_owned(),
            messages: format!("{prefix}/messages/"),
            trimmed: format!("{prefix}/trimmed"),
            lease: lease_id(&prefix),
            highest_revision: AtomicU64::new(0),
        }
    }

    pub(super) fn room(&self) -> &str {
        &self.room
    }

    /// Adds a message, unless the room has a message of this sender with this id. Returns the `seq`
    /// of the message that the room has; `None` if that message has another text.
    pub(super) async fn add(&self, message: Message) -> Result<Option<u64>> {
        let key = self.key(&message);
        let text = message.text.clone();

        // The room and the position follow from the key.
        let value = Message {
            room: String::new(),
            seq: 0,
            ..message
        };

        let existing = request::get(key.clone());
        let response = self
            .txn(TxnRequest {
                compare: vec![request::absent(key.clone())],
                success: vec![self.put(key, value.encode_to_vec())],
                failure: vec![existing.op()],
            })
            .await?;
        if response.succeeded {
            return Ok(Some(revision(&response)));
        }

        let existing = range(&response, 0)
            .kvs
            .first()
            .and_then(|kv| self.decode(kv));
        Ok(existing
            .filter(|existing| existing.text == text)
            .map(|existing| existing.seq))
    }

    /// Reads messages after this `seq`.
    pub(super) async fn read_after(&self, seq: u64) -> Result<Page> {
        let after = i64::try_from(seq).unwrap_or(i64::MAX);
        let messages = RangeRequest {
            limit: PAGE_MAX as i64,
            min_create_revision: after.saturating_add(1),
            ..self.oldest_first()
        };
        let response = self
            .txn(TxnRequest {
                success: vec![request::get(self.trimmed.clone()).op(), messages.op()],
                ..TxnRequest::default()
            })
            .await?;

        let kvs = range(&response, 1).kvs;
        let is_last = kvs.len() < PAGE_MAX;
        let end = match kvs.last() {
            Some(last) if !is_last => seq_of(last),
            _ => revision(&response),
        };
        Ok(Page {
            messages: kvs.iter().filter_map(|kv| self.decode(kv)).collect(),
            end,
            is_last,
            trimmed: trimmed(&response).0,
        })
    }

    /// Watches new messages.
    pub(super) async fn watch(&self) -> Result<Watcher> {
        self.kv
            .watch(WatchCreateRequest {
                filters: vec![FilterType::Nodelete.into()],
                ..request::watch_prefix(self.messages.clone())
            })
            .await
    }

    /// Renews the lease, so that the room is not deleted. Does nothing if the room has no lease,
    /// because it then has no keys either.
    pub(super) async fn renew_lease(&self) -> Result<()> {
        self.kv.lease_renew(self.lease).await.map(drop)
    }

    /// Deletes the oldest messages, so that [`HISTORY_MAX`] remain.
    pub(super) async fn trim(&self) -> Result<()> {
        let messages = RangeRequest {
            keys_only: true,
            ..self.oldest_first()
        };
        let response = self
            .txn(TxnRequest {
                success: vec![request::get(self.trimmed.clone()).op(), messages.op()],
                ..TxnRequest::default()
            })
            .await?;

        let kvs = range(&response, 1).kvs;
        let excess = kvs.len().saturating_sub(HISTORY_MAX);
        let mut modified_at = trimmed(&response).1;
        for oldest in kvs[..excess].chunks(DELETIONS_MAX) {
            let last = oldest.last().map_or(0, seq_of);
            let mut changes = vec![self.put(self.trimmed.clone(), last.to_string().into_bytes())];
            changes.extend(oldest.iter().map(|kv| request::delete(kv.view().key).op()));

            let response = self
                .txn(TxnRequest {
                    // If this fails, another process is deleting the same messages.
                    compare: vec![request::modified_at(self.trimmed.clone(), modified_at)],
                    success: changes,
                    ..TxnRequest::default()
                })
                .await?;

            if !response.succeeded {
                return Ok(());
            }
            modified_at = response.header.unwrap_or_default().revision;
        }
        Ok(())
    }

    /// Whether the store still has this message.
    pub(super) async fn contains(&self, message: &Message) -> Result<bool> {
        let key = RangeRequest {
            keys_only: true,
            ..request::get(self.key(message))
        };
        let response = self
            .txn(TxnRequest {
                success: vec![key.op()],
                ..TxnRequest::default()
            })
            .await?;
        let stored = range(&response, 0).kvs.first().map(seq_of);
        Ok(stored == Some(message.seq))
    }

    /// Whether the revision of the store is lower than before. Then the store was restored from a
    /// backup. Each restore is reported once.
    pub(super) async fn has_gone_back(&self) -> Result<bool> {
        let highest = self.highest_revision.load(Relaxed);
        let response = self
            .txn(TxnRequest {
                success: vec![request::get(self.trimmed.clone()).op()],
                ..TxnRequest::default()
            })
            .await?;
        let current = revision(&response);
        if current >= highest {
            return Ok(false);
        }
        self.highest_revision.store(current, Relaxed);
        Ok(true)
    }

    /// The message that a key has. `None` if the value was not written by this service.
    pub(super) fn decode(&self, kv: &KeyValue) -> Option<Message> {
        let view = kv.view();
        let message = Message::decode(&*view.value).ok()?;
        Some(Message {
            seq: seq_of(kv),
            room: self.room.clone(),
            frame: None,
            ..message
        })
    }

    fn key(&self, message: &Message) -> String {
        let (sender, id) = (escape(&message.from), escape(&message.id));
        format!("{}{sender}/{id}", self.messages)
    }

    /// Writes a key that is deleted with the room.
    fn put(&self, key: String, value: Vec<u8>) -> RequestOp {
        let put = PutRequest {
            lease: self.lease,
            ..request::put(key, value)
        };
        put.op()
    }

    fn oldest_first(&self) -> RangeRequest {
        RangeRequest {
            sort_target: SortTarget::Create.into(),
            sort_order: SortOrder::Ascend.into(),
            ..request::get_prefix(self.messages.clone())
        }
    }

    /// Runs a transaction, and repeats it while the store is unavailable. All transactions of this
    /// module may be repeated even if their outcome is unknown: each write has a condition that its
    /// own success makes false.
    async fn txn(&self, txn: TxnRequest) -> Result<TxnResponse> {
        let mut backoff = BACKOFF;
        let attempts = async {
            loop {
                match self.txn_with_lease(&txn).await {
                    Err(error) if error.is_transient() => {
                        let pause = backoff.pause(&mut rand::rng());
                        sleep(pause).await;
                    }
                    result => return result,
                }
            }
        };

        let result = timeout(STORE_TIMEOUT, attempts).await;
        let response = result.unwrap_or(Err(Error::Deadline))?;
        let revision = revision(&response);
        self.highest_revision.fetch_max(revision, Relaxed);
        Ok(response)
    }

    /// Runs a transaction once. Grants the lease first if the transaction needs it and it does not
    /// exist.
    async fn txn_with_lease(&self, txn: &TxnRequest) -> Result<TxnResponse> {
        match self.kv.txn(txn.clone()).await {
            Err(error) if error.is_lease_not_found() => {
                self.grant_lease().await?;
                self.kv.txn(txn.clone()).await
            }
            result => result,
        }
    }

    async fn grant_lease(&self) -> Result<()> {
        let request = LeaseGrantRequest {
            ttl: LEASE_TTL_SECS,
            id: self.lease,
        };
        match self.kv.lease_grant(request).await {
            Err(error) if !error.is(errors::LEASE_EXISTS) => Err(error),
            // If the lease exists, another process has just granted it.
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

/// The id of a room's lease: the FNV-1a hash of the prefix of its keys. So all processes know the
/// id without reading it from the store. Two rooms with the same hash would only remain longer.
fn lease_id(prefix: &str) -> i64 {
    let hash = prefix
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
    // Like an id that the store chooses, it is not negative.
    (hash >> 1) as i64
}

fn escape(name: &str) -> String {
    name.replace('%', "%25").replace('/', "%2F")
}

fn revision(response: &TxnResponse) -> u64 {
    to_seq(response.header.unwrap_or_default().revision)
}

/// The `seq` of the message that a key has: the revision that created the key.
fn seq_of(kv: &KeyValue) -> u64 {
    to_seq(kv.view().create_revision)
}

/// Revisions are positive.
pub(super) fn to_seq(revision: i64) -> u64 {
    u64::try_from(revision).unwrap_or_default()
}

fn range(response: &TxnResponse, index: usize) -> RangeResponse {
    let op: Option<&ResponseOp> = response.responses.get(index);
    op.map(request::range_response).unwrap_or_default()
}

/// The value of the key `trimmed`, and the revision of its last change. 0 if it does not exist.
fn trimmed(response: &TxnResponse) -> (u64, i64) {
    let kvs = range(response, 0).kvs;
    let Some(kv) = kvs.first().map(KeyValue::view) else {
        return (0, 0);
    };
    let seq = std::str::from_utf8(&kv.value).ok();
    let seq = seq.and_then(|seq| seq.parse().ok()).unwrap_or_default();
    (seq, kv.mod_revision)
}
