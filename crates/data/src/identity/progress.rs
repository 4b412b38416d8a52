//! [`Progress`]: tells an SQLite file from an earlier state of itself, as on a disk that was put back.
//!
//! Both have the same token. So an instance that serves raises a number after changes of its file, first
//! in the file and then in the store. A file with a lower number than the store's lacks changes.
//!
//! ```text
//! /databases/v1/default/user/progress    "7f3a 1042": the token and the number
//! ```
//!
//! The number follows the store's revision. So a restored file soon overtakes the file that it has
//! replaced. The key has no further separator, which makes earlier releases skip it.

use std::{fmt, time::Duration};

use catena_middleware::error::Result;
use tokio::{sync::watch, time::sleep};

use super::{DatabaseKeys, Identity, keys::Snapshot, token_of};
use crate::{Access, Database, FromRow, error::store_error, pools::Pools, row, values};

/// The shortest time between two writes to the store. A file that lacks only the changes of this
/// time is not noticed.
const PAUSE: Duration = Duration::from_secs(10);

const RAISE: &str = "INSERT INTO catena_progress VALUES (?, ?, ?, ?) ON CONFLICT DO UPDATE
    SET number = MAX(COALESCE(number, 0), excluded.number), identity = excluded.identity";

row! { struct Saved { number: Option<i64>, identity: String } }

/// What the store knows about the newest state of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The random token of the database.
    pub token: String,
    /// The file has at least this number.
    pub number: i64,
}

impl Progress {
    /// Creates the table of a file. A restore sets `number` to `NULL`, which no number exceeds.
    pub const CREATE_TABLE: &str = "CREATE TABLE IF NOT EXISTS catena_progress (
        namespace TEXT NOT NULL,
        service TEXT NOT NULL,
        number BIGINT,
        identity TEXT NOT NULL,
        PRIMARY KEY (namespace, service)
    )";

    /// Reads the value of the store's key.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let (token, number) = str::from_utf8(value).ok()?.split_once(' ')?;
        Some(Self {
            token: token.to_owned(),
            number: number.parse().ok()?,
        })
    }

    /// Whether a file with this token and this number lacks changes. A file without a row has the number 0.
    pub fn is_ahead_of(&self, token: &str, number: Option<i64>) -> bool {
        self.token == token && number.is_some_and(|number| number < self.number)
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.token, self.number)
    }
}

/// Compares and raises the number of one service in one file.
pub(super) struct ProgressCheck {
    database: Database,
    keys: DatabaseKeys,
    identity: String,
    changes: watch::Receiver<()>,
}

/// The outcome of an attempt to raise the number.
enum Round {
    Raised,
    /// Another instance has written the service's keys in the meantime.
    Overtaken,
    FileIsOld,
}

impl ProgressCheck {
    /// `None` unless the database is an SQLite file.
    pub(super) fn new(database: &Database, keys: &DatabaseKeys, identity: &str) -> Option<Self> {
        let Pools::Sqlite { writer, .. } = database.pools() else {
            return None;
        };
        let is_file = matches!(Identity::parse(identity), Identity::File { .. });
        is_file.then(|| Self {
            database: database.patient(),
            keys: keys.clone(),
            identity: identity.to_owned(),
            changes: writer.changes(),
        })
    }

    /// Whether the machine has restarted, or the file was copied, since the file was last served.
    pub(super) async fn has_moved(&self) -> Result<bool> {
        let saved = self.read().await?;
        Ok(saved.is_some_and(|saved| saved.number.is_some() && saved.identity != self.identity))
    }

    /// The file is read after the snapshot, so other instances on the same file cannot make it look old.
    pub(super) async fn is_old(&self, snapshot: &Snapshot) -> Result<bool> {
        let Some(progress) = &snapshot.progress else {
            return Ok(false);
        };
        let number = self.read().await?.map_or(Some(0), |saved| saved.number);
        Ok(progress.is_ahead_of(token_of(&self.identity), number))
    }

    /// Raises the number now, and after each change. Completes only if the file turns out to be old.
    pub(super) async fn keep_raising(&self) {
        let mut changes = self.changes.clone();
        loop {
            match self.raise(&mut changes).await {
                Ok(Round::Raised) => {
                    sleep(PAUSE).await;
                    let _the_database_keeps_the_sender = changes.changed().await;
                }
                Ok(Round::Overtaken) => {}
                Ok(Round::FileIsOld) => return,
                Err(error) => {
                    // The health checks report a failure of the store or of the database.
                    tracing::debug!(%error, "cannot record the progress of the database");
                    sleep(PAUSE).await;
                }
            }
        }
    }

    async fn raise(&self, changes: &mut watch::Receiver<()>) -> Result<Round> {
        let snapshot = self.keys.read().await.map_err(store_error)?;
        if self.is_old(&snapshot).await? {
            return Ok(Round::FileIsOld);
        }

        let last = snapshot.progress.as_ref().map_or(0, |last| last.number);
        let progress = Progress {
            token: token_of(&self.identity).to_owned(),
            number: snapshot.revision.max(last.saturating_add(1)),
        };
        self.write(progress.number, changes).await?;

        let written = self.keys.put_progress(&snapshot, &progress).await;
        if written.map_err(store_error)? {
            Ok(Round::Raised)
        } else {
            Ok(Round::Overtaken)
        }
    }

    async fn write(&self, number: i64, changes: &mut watch::Receiver<()>) -> Result<()> {
        let keys = &self.keys;
        let mut session = self.database.acquire(Access::Write).await?;
        session.execute(Progress::CREATE_TABLE, values![]).await?;
        let row = values![&keys.namespace, &keys.service, number, &self.identity];
        session.execute(RAISE, row).await?;

        // The session has the only connection that writes, so the number covers all changes so far.
        changes.mark_unchanged();
        Ok(())
    }

    async fn read(&self) -> Result<Option<Saved>> {
        let mut session = self.database.acquire(Access::Read).await?;
        let table = "SELECT 1 FROM sqlite_master WHERE name = 'catena_progress'";
        if session.query(table, values![]).await?.is_empty() {
            return Ok(None);
        }

        let select = Saved::select("FROM catena_progress WHERE namespace = ? AND service = ?");
        let key = values![&self.keys.namespace, &self.keys.service];
        Saved::first(&session.query(&select, key).await?)
    }
}
