//! Leader election, compatible with etcd's recipe.
//!
//! An election uses the same queue as a [`mutex`](crate::mutex). The owner of the first key is the
//! leader. The key's value is set by the leader ([`proclaim`]) and can be followed by others
//! ([`observe`]).

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use catena_api::{
    errors,
    etcd::electionpb::{CampaignResponse, LeaderKey, LeaderResponse},
};

use crate::{
    Kv, Result, Session, Watcher,
    pb::{
        Compare, Event, EventType, PutRequest, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
        WatchCreateRequest,
    },
    queue::{self, PendingKeys, QueueEntry},
    request::{self, Operation},
};

/// Joins the election `name` with a lease, and waits until the candidate is the leader. This is the
/// operation behind etcd's Election service. If `lease` is 0, a lease of 60 seconds is granted and
/// not renewed.
///
/// Dropping the future withdraws the candidate. If the future fails before the first response of
/// the store, a key may be left behind until the lease expires. Another call with the same lease
/// continues with that key.
pub async fn campaign(
    kv: &Arc<dyn Kv>,
    name: &[u8],
    lease: i64,
    value: Bytes,
) -> Result<CampaignResponse> {
    let lease = queue::lease_or_new(kv.as_ref(), lease).await?;
    let pending = PendingKeys::default();
    let (header, entry) = win_election(kv, &queue::prefix(name), lease, value, &pending).await?;
    let leader = LeaderKey {
        name: Bytes::copy_from_slice(name),
        key: entry.key().clone(),
        rev: entry.revision(),
        lease,
    };
    entry.detach();
    Ok(CampaignResponse {
        header: Some(header),
        leader: Some(leader),
    })
}

/// Changes the leader's value. Fails with `election: not leader` if the leadership has ended.
pub async fn proclaim(kv: &dyn Kv, leader: &LeaderKey, value: Bytes) -> Result<ResponseHeader> {
    let put = PutRequest {
        lease: queue::lease_or_new(kv, leader.lease).await?,
        ..request::put(leader.key.clone(), value)
    };
    let response = txn_if_leader(kv, &leader.key, leader.rev, put.op()).await?;
    if !response.succeeded {
        return Err(errors::ELECTION_NOT_LEADER.into());
    }
    Ok(response.header.unwrap_or_default())
}

/// Resigns. Succeeds also if the leadership has already ended.
pub async fn resign(kv: &dyn Kv, leader: &LeaderKey) -> Result<ResponseHeader> {
    let delete = request::delete(leader.key.clone()).op();
    let response = txn_if_leader(kv, &leader.key, leader.rev, delete).await?;
    Ok(response.header.unwrap_or_default())
}

/// The current leader. Fails with `election: no leader` if there is none.
pub async fn leader(kv: &dyn Kv, name: &[u8]) -> Result<LeaderResponse> {
    let response = kv.range(queue::first(&queue::prefix(name))).await?;
    match response.kvs.into_iter().next() {
        Some(kv) => Ok(LeaderResponse {
            header: response.header,
            kv: Some(kv),
        }),
        None => Err(errors::ELECTION_NO_LEADER.into()),
    }
}

/// Follows the leaders of the election `name` and their values.
pub fn observe(kv: Arc<dyn Kv>, name: &[u8]) -> Observer {
    Observer {
        kv,
        prefix: queue::prefix(name),
        state: ObserverState::ReadLeader,
    }
}

/// An election in which the owner of a session can be a candidate.
#[derive(Clone, Debug)]
pub struct Election {
    session: Arc<Session>,
    prefix: Bytes,
}

/// The leadership of a candidate that has won an election. Dropping it resigns in the background;
/// [`resign`](Self::resign) does so and waits for the result.
pub struct Leadership {
    entry: QueueEntry,
    lease: i64,
}

impl Election {
    /// The election `name`.
    pub fn new(session: Arc<Session>, name: &str) -> Self {
        Self {
            session,
            prefix: queue::prefix(name.as_bytes()),
        }
    }

    /// Waits until this candidate is the leader. Dropping the future withdraws the candidate.
    pub async fn campaign(&self, value: impl Into<Bytes>) -> Result<Leadership> {
        let (kv, lease) = (self.session.kv(), self.session.lease());
        let pending = self.session.pending_keys();
        tokio::select! {
            biased;
            lost = self.session.lost() => Err(lost),
            won = win_election(kv, &self.prefix, lease, value.into(), pending) => {
                Ok(Leadership { entry: won?.1, lease })
            }
        }
    }
}

impl Leadership {
    /// The leader's key.
    pub fn key(&self) -> &Bytes {
        self.entry.key()
    }

    /// A fencing token: it increases with each leader.
    pub fn revision(&self) -> i64 {
        self.entry.revision()
    }

    /// A condition for transactions that is true as long as this leadership lasts.
    pub fn held(&self) -> Compare {
        request::created_at(self.key().clone(), self.revision())
    }

    /// Changes the leader's value. Fails with `election: not leader` if the leadership has ended.
    pub async fn proclaim(&self, value: impl Into<Bytes>) -> Result<()> {
        let leader = LeaderKey {
            name: Bytes::new(),
            key: self.key().clone(),
            rev: self.revision(),
            lease: self.lease,
        };
        proclaim(self.entry.kv().as_ref(), &leader, value.into()).await?;
        Ok(())
    }

    /// Resigns. After an error, this is done in the background once the store responds.
    pub async fn resign(self) -> Result<()> {
        self.entry.leave().await
    }
}

impl std::fmt::Debug for Leadership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leadership")
            .field("key", self.key())
            .field("revision", &self.revision())
            .finish_non_exhaustive()
    }
}

/// Follows the leaders of an election.
pub struct Observer {
    kv: Arc<dyn Kv>,
    prefix: Bytes,
    state: ObserverState,
}

enum ObserverState {
    /// The current leader must be read.
    ReadLeader,
    /// There was no leader. The watch covers the keys of all candidates.
    NoLeader(Watcher),
    /// The watch covers the leader's key. `events` are those of the last response that have not
    /// been returned yet.
    Following {
        watcher: Watcher,
        events: VecDeque<Event>,
        header: ResponseHeader,
    },
}

impl Observer {
    /// Returns the current leader, then each value that it proclaims, then the next leader. After
    /// an error, or after the future was dropped, the next call continues with the leader at that
    /// time.
    pub async fn next(&mut self) -> Result<LeaderResponse> {
        loop {
            match self.step().await {
                Ok(Some(response)) => return Ok(response),
                Ok(None) => {}
                Err(error) => {
                    self.state = ObserverState::ReadLeader;
                    // The missed events are compacted. Continue with the current leader.
                    if !error.is_compacted() {
                        return Err(error);
                    }
                }
            }
        }
    }

    async fn step(&mut self) -> Result<Option<LeaderResponse>> {
        match &mut self.state {
            ObserverState::ReadLeader => self.read_leader().await,
            ObserverState::NoLeader(watcher) => {
                let response = watcher.next().await?;
                match response.events.iter().find(|event| is_put(event)) {
                    Some(put) => {
                        let (header, put) = (response.header, put.clone());
                        self.follow_new_leader(header, &put).await
                    }
                    None => Ok(None),
                }
            }
            ObserverState::Following {
                watcher,
                events,
                header,
            } => match events.pop_front() {
                Some(event) if is_put(&event) => Ok(Some(LeaderResponse {
                    header: Some(*header),
                    kv: event.kv(),
                })),
                Some(_deletion) => {
                    self.state = ObserverState::ReadLeader;
                    Ok(None)
                }
                None => {
                    let response = watcher.next().await?;
                    *header = response.header;
                    events.extend(response.events);
                    Ok(None)
                }
            },
        }
    }

    async fn read_leader(&mut self) -> Result<Option<LeaderResponse>> {
        let response = self.kv.range(queue::first(&self.prefix)).await?;
        let header = response.header.unwrap_or_default();
        let Some(kv) = response.kvs.into_iter().next() else {
            let watch = WatchCreateRequest {
                start_revision: header.revision,
                ..request::watch_prefix(self.prefix.clone())
            };
            self.state = ObserverState::NoLeader(self.kv.watch(watch).await?);
            return Ok(None);
        };

        self.follow(kv.key(), &header).await?;
        Ok(Some(LeaderResponse {
            header: Some(header),
            kv: Some(kv),
        }))
    }

    /// The first key created while there was no leader belongs to the new leader. The same response
    /// may contain later events, so the watch continues from that key's own revision.
    async fn follow_new_leader(
        &mut self,
        mut header: ResponseHeader,
        put: &Event,
    ) -> Result<Option<LeaderResponse>> {
        // The event is consumed, so if this future is dropped, the leader must be read again.
        self.state = ObserverState::ReadLeader;
        let kv = put.kv().unwrap_or_default();
        let view = kv.view();
        header.revision = view.mod_revision;
        self.follow(view.key, &header).await?;
        Ok(Some(LeaderResponse {
            header: Some(header),
            kv: Some(kv),
        }))
    }

    async fn follow(&mut self, key: Bytes, header: &ResponseHeader) -> Result<()> {
        let watch = WatchCreateRequest {
            start_revision: header.revision + 1,
            ..request::watch(key)
        };
        self.state = ObserverState::Following {
            watcher: self.kv.watch(watch).await?,
            events: VecDeque::new(),
            header: *header,
        };
        Ok(())
    }
}

impl std::fmt::Debug for Observer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Observer")
            .field("prefix", &self.prefix)
            .finish_non_exhaustive()
    }
}

fn is_put(event: &Event) -> bool {
    event.kind() == EventType::Put
}

async fn txn_if_leader(
    kv: &dyn Kv,
    key: &Bytes,
    revision: i64,
    operation: RequestOp,
) -> Result<TxnResponse> {
    kv.txn(TxnRequest {
        compare: vec![request::created_at(key.clone(), revision)],
        success: vec![operation],
        failure: Vec::new(),
    })
    .await
}

/// Joins the queue, or finds the existing key of the lease, and waits until that key is the first
/// in the queue.
async fn win_election(
    kv: &Arc<dyn Kv>,
    prefix: &Bytes,
    lease: i64,
    value: Bytes,
    pending: &PendingKeys,
) -> Result<(ResponseHeader, QueueEntry)> {
    let key = queue::key(prefix, lease);
    let put = PutRequest {
        lease,
        ..request::put(key.clone(), value.clone())
    };
    let txn = TxnRequest {
        compare: vec![request::absent(key.clone())],
        success: vec![put.clone().op()],
        failure: vec![request::get(key.clone()).op()],
    };

    let (entry, response) = QueueEntry::join(kv, key.clone(), txn, pending).await?;
    let header = response.header.unwrap_or_default();
    let existing = response
        .responses
        .first()
        .and_then(|op| queue::first_kv(&request::range_response(op)));

    let revision = entry.revision();
    if existing.is_some_and(|kv| kv.value != value)
        && !txn_if_leader(kv.as_ref(), &key, revision, put.op())
            .await?
            .succeeded
    {
        return Err(errors::ELECTION_NOT_LEADER.into());
    }
    entry.wait(prefix).await?;

    // etcd omits this check. There, a candidate whose lease expired while it was waiting still
    // becomes the leader.
    let own = kv.range(request::get(key)).await?;
    if queue::first_kv(&own).is_none_or(|kv| kv.create_revision != revision) {
        entry.detach();
        return Err(errors::ELECTION_NOT_LEADER.into());
    }
    Ok((header, entry))
}
