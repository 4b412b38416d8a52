//! [`Incarnation`]: tells a table from a restored copy of itself, without looking at its rows.
//!
//! A restore brings back an earlier state of the rows, so they cannot show it. But loading a dump creates the
//! table again, and replacing the files of a database needs a restart. A replica is another server.
//!
//! | database | the table was created again | the files may have been replaced |
//! |---|---|---|
//! | PostgreSQL | the number of its file | the server's start time |
//! | MySQL, MariaDB | its creation time | the server's id and start time, the upper bits of `UUID_SHORT()` |
//! | SQLite | the number of changes to the schema, other than additions | the file's location, and the creation time of its `-shm` file |
//!
//! A restart, a migration and `VACUUM FULL` also begin a new incarnation. Deleting the rows and loading only
//! them again does not.

use std::{fmt, fs, str::FromStr};

use catena_middleware::error::Result;

use super::{Dialect, Session};
use crate::{Database, identity::file_location, murmur2, pools::Pools, values};

const IN_POSTGRES: &str =
    "SELECT CONCAT_WS(' ', pg_relation_filenode(to_regclass(?)), pg_postmaster_start_time())
    WHERE NOT pg_is_in_recovery()";

const IN_MYSQL: &str = "SELECT CAST(CONCAT_WS(' ', create_time, UUID_SHORT() >> 24) AS CHAR),
        CAST(@@auto_increment_increment AS SIGNED)
    FROM information_schema.tables
    WHERE table_schema = DATABASE() AND table_name = ? AND CAST(@@read_only AS CHAR) IN ('0', 'OFF')";

/// Services create some of their tables while others already serve from the same file.
const IN_SQLITE: &str =
    "SELECT CAST(schema_version - (SELECT COUNT(sql) FROM sqlite_master) AS TEXT)
    FROM pragma_schema_version";

/// A hash of facts about a table that a restore changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incarnation {
    hash: u32,
    /// Whether the server is one of several primaries, as in Galera. Each has its own incarnation then.
    pub has_peers: bool,
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.has_peers { "+" } else { "" };
        write!(f, "{:08x}{suffix}", self.hash)
    }
}

impl FromStr for Incarnation {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self {
            hash: u32::from_str_radix(text.trim_end_matches('+'), 16)?,
            has_peers: text.ends_with('+'),
        })
    }
}

impl Session<'_> {
    /// The present incarnation of a table. `None` on a replica that is read-only, and behind
    /// ShardingSphere-Proxy, which hides the server's catalogue.
    pub async fn incarnation(&mut self, table: &str) -> Result<Option<Incarnation>> {
        let dialect = self.database.dialect();
        let rows = match dialect {
            Dialect::Postgres => self.query(IN_POSTGRES, values![table]).await?,
            Dialect::MySql if self.database.is_sharding_proxy() => return Ok(None),
            Dialect::MySql => self.query(IN_MYSQL, values![table]).await?,
            Dialect::Sqlite => self.query(IN_SQLITE, values![]).await?,
        };
        let Some(row) = rows.first() else {
            return Ok(None);
        };

        let facts = row.text(0)? + &file_facts(self.database).unwrap_or_default();
        Ok(Some(Incarnation {
            hash: murmur2(facts.as_bytes()),
            // Several primaries take turns with the ids.
            has_peers: dialect == Dialect::MySql && row.integer(1)? > 1,
        }))
    }
}

/// SQLite deletes the `-shm` file when the last connection closes. After a crash, whoever replaces the
/// database must delete it. A few file systems have no creation times.
fn file_facts(database: &Database) -> Option<String> {
    let Pools::Sqlite { writer, .. } = database.pools() else {
        return None;
    };
    let mut shm = fs::canonicalize(writer.path()).ok()?.into_os_string();
    shm.push("-shm");
    let created = fs::metadata(shm).and_then(|file| file.created()).ok();
    Some(format!("{} {created:?}", file_location(database)?))
}
