//! The identity of a database, in its table `catena_identity`.

use std::{fs, os::unix::fs::MetadataExt};

use catena_middleware::error::{Error, Result};

use super::parts::{ANY_KAFKA, STORE};
use crate::{Access, Database, FromRow, pools::Pools, row, values};

/// Attempts to create the table. In PostgreSQL, all but one of several concurrent attempts fail.
const ATTEMPTS_MAX: u32 = 3;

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
    /// Whether the database ends with this process. The store does not remember such a database.
    pub(super) is_in_memory: bool,
    /// The last verdict on a claim for this database.
    pub(super) verdict: Option<Verdict>,
    /// The namespace whose instances of this service use the database, if it is another one.
    pub(super) other_namespace: Option<String>,
}

impl Record {
    /// The record of a database that has no tables.
    pub(super) fn named(identity: &str) -> Self {
        Self {
            identity: identity.to_owned(),
            is_in_memory: false,
            verdict: None,
            other_namespace: None,
        }
    }

    /// The record of a Kafka cluster. Its id is in base64, but `-` would end the token.
    pub(super) fn of_kafka(cluster_id: &str) -> Self {
        let id = cluster_id.replace(|it: char| !it.is_ascii_alphanumeric() && it != '_', ".");
        Self::named(&format!("{ANY_KAFKA}/{id}"))
    }

    /// Reads the record of a database, or creates it.
    pub(super) async fn load(database: &Database, namespace: &str, service: &str) -> Result<Self> {
        if database.store().is_some() {
            return Ok(Self::named(STORE));
        }

        let Stored { token, verdict } = read_or_create(database).await?;
        #[cfg(feature = "database-servers")]
        database.expect_token(&token);

        // Two namespaces would send each other's outbox. They may share users, or a queue.
        let has_outbox = database.owner() == service;
        let user = match has_outbox {
            true => Some(first_namespace(database, namespace).await?),
            false => None,
        };

        let mut verdicts = [Verdict::Confirmed, Verdict::Refused].into_iter();
        let location = file_location(database);
        Ok(Self {
            is_in_memory: database.has_single_writer() && location.is_none(),
            identity: token + &location.unwrap_or_default(),
            verdict: verdicts.find(|known| known.name() == verdict),
            other_namespace: user.filter(|user| user != namespace),
        })
    }

    /// Whether only an operator's command can make this the service's database.
    pub(super) fn needs_command(&self) -> bool {
        let was_refused = self.verdict == Some(Verdict::Refused) && !self.is_in_memory;
        was_refused || self.other_namespace.is_some()
    }

    /// Keeps a verdict for the next start, at which the store may be down or have lost its keys.
    /// `database` is `None` for Kafka.
    pub(super) async fn save(
        &mut self,
        database: Option<&Database>,
        namespace: &str,
        verdict: Verdict,
    ) -> Result<()> {
        if self.other_namespace.is_some() && verdict == Verdict::Refused {
            return Ok(());
        }

        let is_known = self.verdict.replace(verdict) == Some(verdict);
        let changes_namespace = self.other_namespace.take().is_some();
        let Some(database) = database.filter(|it| it.store().is_none()) else {
            return Ok(());
        };
        if is_known && !changes_namespace {
            return Ok(());
        }

        let database = database.patient();
        let mut session = database.acquire(Access::Write).await?;
        if changes_namespace {
            let update = "UPDATE catena_namespaces SET namespace = ? WHERE owner = ?";
            let values = values![namespace, database.owner()];
            session.execute(update, values).await?;
        }

        let update = "UPDATE catena_identity SET verdict = ?";
        let values = values![verdict.name()];
        session.execute(update, values).await.map(drop)
    }
}

/// The namespace in which the service has used the database first.
async fn first_namespace(database: &Database, own: &str) -> Result<String> {
    let (owner, select) = (
        database.owner(),
        "SELECT namespace FROM catena_namespaces WHERE owner = ?",
    );
    loop {
        if let Some(row) = database.query(select, values![owner]).await?.first() {
            return row.text(0);
        }
        let insert = "INSERT INTO catena_namespaces (owner, namespace) VALUES (?, ?)";
        database.insert_new(insert, values![owner, own]).await?;
    }
}

/// The random token of a database. It is created if the database has none.
pub(crate) async fn token(database: &Database) -> Result<String> {
    Ok(read_or_create(database).await?.token)
}

async fn read_or_create(database: &Database) -> Result<Stored> {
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
    row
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
pub(crate) fn file_location(database: &Database) -> Option<String> {
    let Pools::Sqlite { writer, .. } = database.pools() else {
        return None;
    };
    let inode = fs::metadata(writer.path()).ok()?.ino();
    Some(format!("-{}-{inode}", boot_id()))
}

/// Tells this machine from others, until it restarts.
pub fn boot_id() -> String {
    catena_util::platform::boot_id()
}
