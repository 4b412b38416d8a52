//! [`Claimant`]: claims a database in the store.
//!
//! | the store remembers | the claim is |
//! |---|---|
//! | this identity | accepted |
//! | nothing | accepted, unless other instances claim another database |
//! | another token | refused |
//! | this token at another location | accepted if the file has moved, and refused if it is a copy |
//! | a later state of this file | refused |
//!
//! A file has moved if no instance uses the other location. Instances that have crashed leave their
//! claims behind, so the claimant waits until these claims expire, or show a sign of life.

use std::{future::pending, time::Duration};

use catena_client::{
    Result, Session, SessionOptions,
    pb::{LeaseTimeToLiveRequest, PutRequest},
    request::{self, Operation},
    slow_store::{grant_once, new_lease_id},
};
use catena_middleware::error::Error;
use tokio::time::sleep;

use super::{
    DatabaseKeys,
    copies::CopyCheck,
    keys::{Entry, Snapshot},
    other_store::OtherStore,
    parts::{ANY_KAFKA, Identity, token_of},
    progress::ProgressCheck,
    record::Record,
    restored::Restored,
};

/// How long a claim outlives an instance that was killed.
pub(super) const CLAIM_TTL: Duration = Duration::from_secs(10);

/// The pause before a failed watch of the keys starts again.
const WATCH_RETRY_PAUSE: Duration = Duration::from_secs(2);

pub(super) enum Answer {
    /// The claim lasts as long as the session.
    Accepted(Session),
    /// The same database is claimed at another location, possibly by instances that have crashed.
    Undecided,
    /// Other instances use the original of this database on a server.
    Copy,
    /// Instances with another store use this database.
    OtherStore,
    /// The file lacks changes that it has had.
    Old,
    /// The file cannot tell whether it is old.
    Unreadable(Error),
    Refused,
}

/// The state of a check that waits for signs of other instances.
#[derive(Clone, Copy)]
pub(super) enum Finding {
    Clear,
    Unknown,
    Conflict,
}

/// Claims one database for one service.
pub(super) struct Claimant {
    pub(super) keys: DatabaseKeys,
    /// For a database on a server.
    pub(super) copies: Option<CopyCheck>,
    /// For a database with an outbox, until this instance serves and may hold the lease itself.
    pub(super) other_store: Option<OtherStore>,
    /// For a file that a restore has created, until its first claim.
    pub(super) restored: Option<Restored>,
    /// For an SQLite file.
    pub(super) progress: Option<ProgressCheck>,
    /// Whether the file must be compared with the store before it is served.
    pub(super) may_be_old: bool,
    identity: String,
    is_in_memory: bool,
    /// Whether the store is a member in this process.
    is_embedded: bool,
    /// The revision of the remembered key when the first answer was [`Answer::Undecided`].
    waits_since: Option<i64>,
    /// Another instance's lease, the store's term and the lease's remaining seconds, at the last look.
    last_ttl: Option<(i64, u64, i64)>,
    /// The lease of the next claim. An attempt that has timed out may have granted it already.
    next_lease: i64,
}

impl Claimant {
    pub(super) fn new(keys: DatabaseKeys, record: &Record, is_embedded: bool) -> Self {
        Self {
            keys,
            copies: None,
            other_store: None,
            restored: None,
            progress: None,
            may_be_old: false,
            identity: record.identity.clone(),
            is_in_memory: record.is_in_memory,
            is_embedded,
            waits_since: None,
            last_ttl: None,
            next_lease: new_lease_id(),
        }
    }

    /// A database that `needs_command` is accepted only if the store remembers exactly its identity.
    pub(super) async fn claim(&mut self, needs_command: bool) -> Result<Answer> {
        if let Some(restored) = &mut self.restored
            && !restored.step(&self.keys, &self.identity).await?
        {
            return Ok(Answer::Undecided);
        }
        self.restored = None;

        let mut opened = None;
        loop {
            let snapshot = self.keys.read().await?;
            if let Some(answer) = self.objection(&snapshot, needs_command).await? {
                return Ok(answer);
            }

            if let Some(progress) = &self.progress {
                match progress.is_old(&snapshot).await {
                    Ok(false) => self.may_be_old = false,
                    Ok(true) => return Ok(Answer::Old),
                    Err(error) => return Ok(Answer::Unreadable(error)),
                }
            }

            match self.check_copies(&snapshot).await? {
                Finding::Clear => {}
                Finding::Unknown => return Ok(Answer::Undecided),
                Finding::Conflict => return Ok(Answer::Copy),
            }

            if let Some(other_store) = &mut self.other_store
                && snapshot.remembered.is_none()
                && snapshot.claims.is_empty()
                && !self.keys.may_have_unclaimed_users().await?
            {
                match other_store.step().await {
                    Finding::Clear => {}
                    Finding::Unknown => return Ok(Answer::Undecided),
                    Finding::Conflict => return Ok(Answer::OtherStore),
                }
            }

            let session = match opened.take() {
                Some(session) => session,
                None => self.open_session().await?,
            };
            let (identity, lease) = (&self.identity, session.lease());

            let holder = self.own_member(&snapshot).unwrap_or_default();
            let suffix = self.copies.as_ref().map_or("", |it| &it.suffix);
            let claim = PutRequest {
                lease,
                ..request::put(self.keys.claim_key(identity, lease) + suffix, holder)
            };

            let lasting = (!self.is_in_memory).then_some(identity.as_str());
            let written = self.keys.remember(&snapshot, lasting, Some(claim.op()));
            if written.await? {
                self.waits_since = None;
                self.next_lease = new_lease_id();
                return Ok(Answer::Accepted(session));
            }
            opened = Some(session);
        }
    }

    async fn open_session(&self) -> Result<Session> {
        let options = SessionOptions {
            ttl_secs: CLAIM_TTL.as_secs().cast_signed(),
            lease: self.next_lease,
        };
        grant_once(&*self.keys.kv, options.lease, options.ttl_secs).await?;
        Session::open(self.keys.kv.clone(), options).await
    }

    /// Ends a claim. Writing the remembered key again tells waiting copies that this instance was alive.
    pub(super) async fn release(&self, session: &Session) -> Result<()> {
        if let Some(copies) = &self.copies {
            copies.answer(&self.keys).await;
        }
        let only_if_present = PutRequest {
            ignore_value: true,
            ..request::put(self.keys.remembered_key(&self.identity), "")
        };
        let written = self.keys.kv.put(only_if_present).await;
        session.close().await.and(written.map(drop))
    }

    /// Completes when the claim is lost.
    pub(super) async fn hold(&self, session: &Session) {
        let answer_copies = async {
            match &self.copies {
                Some(copies) => copies.keep_answering(&self.keys).await,
                None => pending().await,
            }
        };
        let keys_are_deleted = async {
            while self.wait_for_deletion(session.lease()).await.is_err() {
                sleep(WATCH_RETRY_PAUSE).await;
            }
        };
        let file_is_old = async {
            match &self.progress {
                Some(progress) => Box::pin(progress.keep_raising()).await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = file_is_old => {}
            () = answer_copies => {}
            () = keys_are_deleted => {}
            _ = session.lost() => {}
        }
    }

    /// Completes when somebody has deleted the claim or the remembered identity. Without them, backups
    /// would omit the database, and another instance could start with an empty one.
    async fn wait_for_deletion(&self, lease: i64) -> Result<()> {
        let mut watcher = self.keys.watch_deletions().await?;
        loop {
            let snapshot = self.keys.read().await?;
            let has_claim = snapshot.claims.iter().any(|claim| claim.lease == lease);
            if !has_claim || (snapshot.remembered.is_none() && !self.is_in_memory) {
                return Ok(());
            }
            watcher.next().await?;
        }
    }

    async fn check_copies(&mut self, snapshot: &Snapshot) -> Result<Finding> {
        let copies = self.copies.as_ref();
        let was_renewed = match copies.and_then(|it| it.claim_elsewhere(snapshot)) {
            Some(claim) => self.was_renewed(claim.lease).await?,
            None => false,
        };
        let Some(copies) = &mut self.copies else {
            return Ok(Finding::Clear);
        };
        let claimed = (self.identity.as_str(), snapshot);
        copies.step(&self.keys, claimed, was_renewed).await
    }

    async fn objection(
        &mut self,
        snapshot: &Snapshot,
        needs_command: bool,
    ) -> Result<Option<Answer>> {
        let others = self.other_claims(snapshot).await?;
        let remembered = snapshot.remembered.as_ref();
        let remembered = remembered.filter(|it| !self.is_any_kafka(it));
        if remembered.is_some_and(|it| it.identity == self.identity) {
            return Ok(others.first().map(|_| Answer::Undecided));
        }

        let revision = remembered.map_or(0, |it| it.mod_revision);
        let mut known = others.iter().copied().chain(remembered);
        if needs_command
            || known.any(|it| token_of(&it.identity) != token_of(&self.identity))
            || self.waits_since.is_some_and(|since| since != revision)
        {
            return Ok(Some(Answer::Refused));
        }
        let Some(other) = others.first() else {
            return Ok(None);
        };

        self.waits_since = Some(revision);
        Ok(Some(match self.was_renewed(other.lease).await? {
            true => Answer::Refused,
            false => Answer::Undecided,
        }))
    }

    /// The claims for other identities. A member runs in one process at a time, so those that name
    /// this process' member are left from a crash, and are deleted.
    async fn other_claims<'a>(&self, snapshot: &'a Snapshot) -> Result<Vec<&'a Entry>> {
        let (member, mut others) = (self.own_member(snapshot), Vec::new());
        for claim in &snapshot.claims {
            if claim.identity == self.identity || self.is_any_kafka(claim) {
                continue;
            }
            if member.as_ref() == Some(&claim.value) {
                let delete = request::delete(claim.key.clone());
                self.keys.kv.delete_range(delete).await?;
            } else {
                others.push(claim);
            }
        }
        Ok(others)
    }

    /// Whether an earlier release has written the entry, for what may be the same Kafka cluster.
    fn is_any_kafka(&self, entry: &Entry) -> bool {
        entry.identity == ANY_KAFKA && Identity::parse(&self.identity) == Identity::Kafka
    }

    fn own_member(&self, snapshot: &Snapshot) -> Option<String> {
        self.is_embedded.then(|| format!("{:x}", snapshot.member))
    }

    /// A new leader extends all leases, so only an extension within one term counts.
    async fn was_renewed(&mut self, lease: i64) -> Result<bool> {
        let request = LeaseTimeToLiveRequest {
            id: lease,
            keys: false,
        };
        let found = self.keys.kv.lease_time_to_live(request).await?;
        let term = found.header.unwrap_or_default().raft_term;
        let last = self.last_ttl.replace((lease, term, found.ttl));
        Ok(last.is_some_and(|last| (last.0, last.1) == (lease, term) && found.ttl > last.2))
    }
}
