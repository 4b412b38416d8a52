//! The identity of a database, in its table `catena_identity`.

use std::{fs, os::unix::fs::MetadataExt};

use catena_middleware::error::{Error, Result};

use crate::{Access, Database, FromRow, pools::Pools, row, values};

/// Attempts to create the table. In PostgreSQL, all but one of several concurrent attempts fail.
const ATTEMPTS_MAX: u32 = 3;

/// Linux's random id of the running kernel. Containers on one machine have the same.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

const CREATE: &str = "CREATE TABLE IF NOT EXISTS catena_identity (
        id INTEGER PRIMARY KEY,
        token VARCHAR(32) NOT NULL,
        verdict VARCHAR(16) NOT NULL
    )";

const INSERT: &str = "INSERT INTO catena_identity VALUES (1, ?, '')";

row! { struct Stored { token: String, verdict: String } }

/// The store's answer to a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No instance uses another database.
    Confirmed,
    /// Other instances use another database.
    Refused,
}

impl Verdict {
    fn name(self) -> &'static str {
        match self {
            Self::Confirmed => "confirmed",
            Self::Refused => "refused",
        }
    }
}

/// What a database knows about itself.
#[derive(Debug)]
pub(super) struct Record {
    /// The same for all processes that use this database, and for no others.
    pub(super) identity: String,
    /// The last verdict on a claim for this database.
    pub(super) verdict: Option<Verdict>,
}

impl Record {
    /// Reads the record of a database, or creates it.
    pub(super) async fn load(database: &Database) -> Result<Self> {
        if database.store().is_some() {
            return Ok(Self {
                identity: "store".to_owned(),
                verdict: None,
            });
        }
        let mut row = read(database).await;
        for _ in 0..ATTEMPTS_MAX {
            if row.is_ok() {
                break;
            }
            row = match create(database).await {
                Ok(()) => read(database).await,
                Err(error) => Err(error),
            };
        }
        let Stored { token, verdict } = row?;
        let mut verdicts = [Verdict::Confirmed, Verdict::Refused].into_iter();
        Ok(Self {
            identity: token + &file_location(database).unwrap_or_default(),
            verdict: verdicts.find(|known| known.name() == verdict),
        })
    }

    /// Keeps a verdict for the next start, at which the store may be down.
    pub(super) async fn save(&mut self, database: &Database, verdict: Verdict) -> Result<()> {
        if self.verdict != Some(verdict) && database.store().is_none() {
            let mut session = database.acquire(Access::Write).await?;
            let update = "UPDATE catena_identity SET verdict = ?";
            session.execute(update, values![verdict.name()]).await?;
        }
        self.verdict = Some(verdict);
        Ok(())
    }
}

async fn read(database: &Database) -> Result<Stored> {
    let mut session = database.acquire(Access::Read).await?;
    let select = Stored::select("FROM catena_identity");
    let row = Stored::first(&session.query(&select, values![]).await?)?;
    row.ok_or_else(|| Error::internal("the database has no identity"))
}

/// Creates the table and its row, unless they exist.
async fn create(database: &Database) -> Result<()> {
    let token = format!("{:032x}", rand::random::<u128>());
    let mut session = database.acquire(Access::Write).await?;
    session.execute(CREATE, values![]).await?;
    let insert = database.dialect().unless_present(INSERT);
    session.execute(&insert, values![token]).await.map(drop)
}

/// The machine and the inode of an SQLite file. A copy of the file has the same token, but is
/// another database.
fn file_location(database: &Database) -> Option<String> {
    let Pools::Sqlite { writer, .. } = database.pools() else {
        return None;
    };
    let inode = fs::metadata(writer.path()).ok()?.ino();
    let machine = fs::read_to_string(BOOT_ID).unwrap_or_default();
    Some(format!("-{}-{inode}", machine.trim()))
}
