//! [`HighWaterMark`]: keeps an SQL database that was restored from repeating the ids of users.
//!
//! The database gives out the ids, and the store's key `last-id` has the highest one. A sign-up reads that
//! mark before its insert, and raises it before it returns the id. So a new row whose id is not above the
//! mark shows that the database has gone back, even if that has happened while the service was running.
//!
//! | the store | a sign-up |
//! |---|---|
//! | has a valid mark, or has never had one | gets an id above the mark |
//! | asks for a gap, or was restored since the last sign-up | first raises the mark by a random gap |
//! | has lost the mark before this instance has read it | does the same |
//! | has an invalid mark | is refused |
//! | fails | gets an id above all that this instance has seen; the mark is raised when the store returns |
//!
//! So the mark can lack ids: those that another instance has given out while the store was failing, and those
//! of release 0.6.0. Only the database has them, until it is restored. The store therefore also lists the
//! [`Incarnation`]s of the table. A new incarnation must skip the [`UNRECORDED_IDS`] before anybody signs up.
//!
//! A failing store refuses a sign-up only if this instance cannot rely on what it has seen: it has not read
//! the mark yet, a gap is due, or the store does not list the table's incarnation.

use std::{fmt, mem, pin::pin, sync::Arc, time::Duration};

use catena_client::Kv;
use catena_data::{
    Access, Admission, DB_UNAVAILABLE, Database, IdentityGuard, Incarnation, lacks_privilege,
    user_ids::{self, Counter},
    values,
};
use catena_middleware::{
    deadline,
    error::{Error, Result},
};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::{
    id_counter::parse,
    mark_keys::{MarkKeys, Reading, Update},
    queries,
};

/// How many ids above the mark a database skips when it may have gone back: more than the sign-ups during
/// an outage of the store.
const UNRECORDED_IDS: i64 = 1_000_000;

/// The longest wait of a sign-up for the store, to read the mark or to raise it. It covers an election.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between two attempts to reach a store that fails.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The longest wait for the store when the instance stops. If it is exceeded, the database may skip ids later.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct HighWaterMark {
    keys: MarkKeys,
    database: Database,
    admission: Admission,
    state: Mutex<State>,
}

impl fmt::Debug for HighWaterMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.keys.counter_key)
    }
}

#[derive(Clone, Default)]
struct State {
    /// The highest id that this instance has seen in the database.
    highest_id: i64,
    /// The mark at the last read. `None` if a sign-up must not go on without the store.
    mark: Option<i64>,
    /// The last list that the store had, apart from an empty one.
    incarnations: Vec<Incarnation>,
    /// Whether the store has refused this instance's role. Release 0.6.0 has not needed the right to these
    /// keys for an SQL database, so sign-ups go on without them, and `catch_up` logs a warning.
    is_denied: bool,
    /// Whether this instance has read or written the key. It can then replace a deleted key without a gap.
    has_seen_key: bool,
    /// Whether this instance has granted the marker.
    is_marked: bool,
    /// Whether the last update of the store has failed or is overdue. Sign-ups then do not wait for it.
    is_store_failing: bool,
    /// Whether the present failure was logged.
    has_warned: bool,
}

impl HighWaterMark {
    /// `None` if the database is the store, or ends with this process.
    pub(super) fn new(
        kv: Arc<dyn Kv>,
        namespace: &str,
        database: &Database,
        identity: &IdentityGuard,
    ) -> Option<Self> {
        (database.store().is_none() && identity.token().is_some()).then(|| Self {
            keys: MarkKeys::new(kv, namespace),
            database: database.clone(),
            admission: identity.admission(),
            state: Mutex::default(),
        })
    }

    /// Reads the mark while the instance claims its database, so that the first sign-up need not wait for
    /// a slow store.
    pub(super) async fn prefetch(&self) {
        let _repeated_by_catch_up = self.read().await;
    }

    /// The id that a new user's id must exceed. It must be read before the insert.
    pub(super) async fn floor(&self) -> Result<i64> {
        let last = self.state.lock().clone();
        let mut mark = last.mark;
        if !self.admission.is_confirmed() {
            // The process may have no store at all.
            mark.get_or_insert(0);
        }

        if mark.is_some()
            && !last.is_store_failing
            && let Ok(reading) = within_timeout(self.read()).await
        {
            mark = reading.counter.map(Counter::last_id);
        }

        let mark = match mark {
            Some(mark) => mark,
            None => before_deadline(self.mark_after_gap()).await?,
        };
        Ok(mark.max(last.highest_id))
    }

    /// The incarnations in which a user may sign up above this floor. Empty if any will do.
    pub(super) async fn known_incarnations(&self, floor: i64) -> Result<Vec<Incarnation>> {
        // The very first user need not wait for a slow store, which has only just accepted the database.
        if self.uses_incarnations() && floor > 0 && self.state.lock().incarnations.is_empty() {
            self.wait_for_incarnation().await?;
        }
        if self.uses_incarnations() {
            Ok(self.state.lock().incarnations.clone())
        } else {
            Ok(Vec::new())
        }
    }

    fn uses_incarnations(&self) -> bool {
        self.admission.is_confirmed() && !self.state.lock().is_denied
    }

    /// For a sign-up in an incarnation that the store does not list.
    pub(super) async fn wait_for_incarnation(&self) -> Result<()> {
        before_deadline(self.record_incarnation()).await
    }

    /// Adds the table's incarnation to the store's list, after skipping ids if it follows another one.
    /// Fails if the store does.
    async fn record_incarnation(&self) -> Result<()> {
        // Ends unless somebody else writes the keys between the read and the write.
        while self.uses_incarnations() {
            let (highest_id, Some(present)) = self.read_database().await? else {
                break;
            };
            let reading = self.read().await.map_err(store_is_needed)?;
            if reading.incarnations.contains(&present) {
                break;
            }
            // An invalid mark cannot tell where to continue.
            parse(&reading.pair)?;

            let mut incarnations = self.state.lock().incarnations.clone();
            let may_be_restored = !incarnations.is_empty() && !incarnations.contains(&present);
            let counter = match reading.counter {
                Some(counter) if may_be_restored => {
                    self.skip_unrecorded_ids(counter, highest_id).await?
                }
                // A gap that is due skips far more ids.
                Some(_) | None => None,
            };
            let has_skipped = counter.is_some();

            // A former primary that returns may lag, so it must not stay in the list.
            incarnations.retain(|other| present.has_peers && other.has_peers && *other != present);
            incarnations.insert(0, present);
            let update = Update {
                counter,
                incarnations: Some(incarnations.clone()),
            };
            match self.write(&reading, update).await {
                Ok(true) => {
                    self.state.lock().incarnations = incarnations;
                    if has_skipped {
                        tracing::info!(
                            "the database was restarted or restored, so it has skipped ids"
                        );
                    }
                    break;
                }
                Err(error) if error.code() != Code::PermissionDenied => {
                    return Err(store_is_needed(error));
                }
                Ok(false) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Returns the counter's new value. Instances that do this at the same time skip the same ids.
    async fn skip_unrecorded_ids(
        &self,
        counter: Counter,
        highest_id: i64,
    ) -> Result<Option<String>> {
        let id = counter.last_id().max(highest_id) + UNRECORDED_IDS;
        match user_ids::continue_above(&self.database, id).await {
            Ok(()) => Ok(Some(counter.value_for(id))),
            // Release 0.6.0 has not needed the privilege, and a mere restart must not stop sign-ups.
            Err(error) if lacks_privilege(&error) => {
                tracing::warn!(
                    "the database was restarted or restored, and refuses to skip the ids that the store \
                     may lack: in PostgreSQL, grant UPDATE on the sequence of users.id"
                );
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Raises the mark to the id of a new user, unless the store fails.
    pub(super) async fn record(&self, id: i64) {
        self.note(id);
        if !self.state.lock().is_store_failing {
            let _repeated_by_catch_up = within_timeout(self.raise_to(id)).await;
        }
    }

    /// Compares the database with the store, because either can have ids that this instance has not seen.
    /// The mark lacks ids after an outage, after a deletion, and while instances of release 0.6.0 run.
    pub(super) async fn catch_up(&self) {
        // The ids of a database that is refused mean nothing.
        while self.admission.admit().await.is_ok() {
            // The health check reports a database that fails.
            let present = self
                .read_database()
                .await
                .map_or(None, |(_, present)| present);

            let updated = self.wait_for(self.update_store()).await;
            let had_warned = mem::replace(&mut self.state.lock().has_warned, updated.is_err());
            let error = match updated {
                Ok(listed) => {
                    if present.is_some_and(|present| !listed.contains(&present)) {
                        let _repeated_next_time = self.record_incarnation().await;
                    }
                    return;
                }
                Err(error) => error,
            };
            if !had_warned {
                tracing::warn!(
                    key = self.keys.counter_key,
                    %error,
                    "cannot record the ids of new users in the store, so a restore of their database could go unnoticed"
                );
            }
            if !error.is_transient() {
                return;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Records all ids. The last instance also empties the list of incarnations, so that the database can
    /// restart without skipping ids. This instance must have released its claim.
    pub(super) async fn finish(&self) {
        if self.uses_incarnations() && !self.state.lock().is_store_failing {
            let _same_as_a_crash = timeout(FINISH_TIMEOUT, self.forget_incarnations()).await;
        }
    }

    async fn forget_incarnations(&self) -> Result<()> {
        let (highest_id, present) = self.read_database().await?;
        let reading = self.raise_to(highest_id).await.map_err(store_is_needed)?;

        // An incarnation that is not listed has yet to skip ids.
        if present.is_some_and(|present| reading.incarnations.contains(&present)) {
            let forgotten = self.keys.forget_incarnations(&reading).await;
            forgotten.map_err(store_is_needed)?;
        }
        Ok(())
    }

    /// Lets an update finish even on a slow store, and tells sign-ups whether to wait for that store.
    async fn wait_for<T>(
        &self,
        update: impl Future<Output = catena_client::Result<T>>,
    ) -> catena_client::Result<T> {
        let mut update = pin!(update);
        let updated = match timeout(STORE_TIMEOUT, &mut update).await {
            Ok(updated) => updated,
            Err(_overdue) => {
                self.state.lock().is_store_failing = true;
                update.await
            }
        };
        self.state.lock().is_store_failing = updated.is_err();
        updated
    }

    /// Returns the incarnations that the store lists.
    async fn update_store(&self) -> catena_client::Result<Vec<Incarnation>> {
        let highest_id = self.state.lock().highest_id;
        let listed = self.raise_to(highest_id).await?.incarnations;

        let state = self.state.lock().clone();
        if state.has_seen_key && !state.is_marked {
            self.keys.grant_marker().await?;
            self.state.lock().is_marked = true;
        }
        Ok(listed)
    }

    /// Reads the mark, and leaves a gap first if one is due. Fails if the store does.
    async fn mark_after_gap(&self) -> Result<i64> {
        // Ends unless somebody else writes the key between the read and the write.
        loop {
            let reading = self.read().await.map_err(store_is_needed)?;
            if let Some(counter) = reading.counter {
                return Ok(counter.last_id());
            }

            let counter = parse(&reading.pair)?;
            let (highest_id, _) = self.read_database().await?;
            let start = Counter {
                offset: counter.offset.max(highest_id),
                ..counter
            };
            let update = Update::of_counter(start.value_after_gap());
            if self
                .write(&reading, update)
                .await
                .map_err(store_is_needed)?
            {
                tracing::info!("users may have been lost, so new ids follow a gap");
            }
        }
    }

    /// Returns the keys as they were before the write, if one was needed.
    async fn raise_to(&self, id: i64) -> catena_client::Result<Reading> {
        loop {
            let reading = self.read().await?;
            let Some(counter) = reading.counter else {
                // A write would hide that a gap is due.
                return Ok(reading);
            };
            if counter.last_id() >= id {
                return Ok(reading);
            }

            // One write covers the users of all requests that are waiting.
            let highest_id = self.state.lock().highest_id;
            let update = Update::of_counter(counter.value_for(highest_id));
            if self.write(&reading, update).await? {
                return Ok(reading);
            }
        }
    }

    /// Returns the highest id that this instance has seen, and the present incarnation.
    async fn read_database(&self) -> Result<(i64, Option<Incarnation>)> {
        let mut session = self.database.acquire(Access::Read).await?;
        for row in session.query(queries::HIGHEST_ID, values![]).await? {
            self.note(row.integer(0)?);
        }
        let present = session.incarnation(queries::TABLE).await?;
        Ok((self.state.lock().highest_id, present))
    }

    fn note(&self, id: i64) {
        let mut state = self.state.lock();
        state.highest_id = state.highest_id.max(id);
    }

    async fn read(&self) -> catena_client::Result<Reading> {
        let has_seen_key = self.state.lock().has_seen_key;
        let reading = match self.keys.read(has_seen_key).await {
            Err(error) if error.code() == Code::PermissionDenied => {
                self.state.lock().is_denied = true;
                Reading {
                    counter: Some(Counter::default()),
                    ..Reading::default()
                }
            }
            reading => reading?,
        };

        let mut state = self.state.lock();
        state.mark = reading.counter.map(Counter::last_id);
        state.has_seen_key |= reading.pair.version > 0;
        if !reading.incarnations.is_empty() {
            state.incarnations.clone_from(&reading.incarnations);
        }
        Ok(reading)
    }

    async fn write(&self, reading: &Reading, update: Update) -> catena_client::Result<bool> {
        let has_counter = update.counter.is_some();
        let written = self.keys.write(reading, update).await;

        let mut state = self.state.lock();
        match &written {
            Ok(is_written) => {
                state.is_denied = false;
                state.has_seen_key |= *is_written && has_counter;
            }
            Err(error) => state.is_denied |= error.code() == Code::PermissionDenied,
        }
        written
    }
}

/// A sign-up that needs the store is refused just before its deadline, so that the caller learns the cause.
async fn before_deadline<T>(steps: impl Future<Output = Result<T>>) -> Result<T> {
    let remaining = deadline::outbound_timeout(5 * STORE_TIMEOUT)?;
    let result = timeout(remaining * 9 / 10, steps).await;
    result.unwrap_or_else(|_elapsed| Err(store_is_needed(catena_client::Error::Deadline)))
}

/// A request waits for at most a third of its remaining time. So both of its waits leave time for the
/// insert and the response.
async fn within_timeout<T>(
    calls: impl Future<Output = catena_client::Result<T>>,
) -> catena_client::Result<T> {
    let remaining = deadline::outbound_timeout(3 * STORE_TIMEOUT).unwrap_or_default();
    let result = timeout(remaining / 3, calls).await;
    result.unwrap_or(Err(catena_client::Error::Deadline))
}

fn store_is_needed(error: catena_client::Error) -> Error {
    let message = "the database may be an old one, whose next ids are taken, and the store cannot be \
                   asked: check the store with `catena status`";
    Error::of(&DB_UNAVAILABLE)
        .with_message(message)
        .with_source(error)
}
