//! Databases of services: SQLite, MySQL, MariaDB or PostgreSQL, by the scheme of the URL.
//!
//! The [`guide`] has examples of migrations, queries, transactions and shards.
//!
//! | you want to | look at |
//! |---|---|
//! | open a database and migrate it | [`Database::connect`], [`Tables`] |
//! | run statements | [`Database::query`], [`Database::begin`], [`values!`] |
//! | publish a message together with a change | [`Transaction::publish`] |
//! | do something exactly once | [`Transaction::first_time`] |
//! | wake a task after a commit | [`Transaction::signal`], [`Database::listen`] |
//! | cache the answers of another service | [`Cache`] |
//! | make unique ids that grow with time | [`Ids`] |
//! | spread rows over several databases | [`Shards`] |
//!
//! **Portable statements.** Parameters are written as `?`. These placeholders stand for the SQL in
//! which the databases differ; quoted text is not changed:
//!
//! | placeholder | meaning |
//! |---|---|
//! | `{key}` | a column type: text of up to 512 bytes for keys and indexes, compared byte by byte |
//! | `{text}`, `{bytes}` | column types: text and bytes of any length |
//! | `{id}`, `{serial}` | column types: an integer primary key that the service assigns, or the database |
//! | `{integer}` | the type in `CAST(SUM(x) AS {integer})`; columns have the type `BIGINT` |
//! | `{for update}`, `{for share}` | at the end of a query, locks its rows until the commit |
//!
//! The user service can also keep its data in the replicated store. The module `identity` keeps all
//! instances of a service on one database.
//!
//! **Deadlines.** A connection is acquired for one request. Its statements get the remaining time
//! of the request's deadline, and the database itself ends them, so that an abandoned request
//! leaves no statement running. For example, a request with 300 ms left on MariaDB starts with
//! `SET max_statement_time = 0.300`.
//!
//! | database | mechanism |
//! |---|---|
//! | SQLite | a progress handler in its virtual machine, and `busy_timeout` while it waits for a lock |
//! | MariaDB | `max_statement_time` |
//! | MySQL | `max_execution_time` for queries, and `innodb_lock_wait_timeout` in whole seconds |
//! | PostgreSQL | `statement_timeout` |
//! | the store | the call is cancelled |
//!
//! With [`Database::query`] and in a [`Transaction`], the caller stops waiting at the deadline, and a
//! database server ends the statement after 5 seconds.
//!
//! While SQLite waits for another process' lock, it adds up its pauses instead of reading the
//! clock. So it may wait up to 100 ms too long, and a write may then succeed although its client
//! was told that the deadline has passed. As everywhere, the outcome of a write whose deadline has
//! passed is unknown.
//!
//! **SQLite** has one writer and concurrent readers (WAL mode). Writes wait here for the writer, in
//! order of arrival, instead of competing for the file's lock. Acknowledged writes are on
//! disk (`synchronous=FULL`). A write takes the file's lock at its start, and so does a
//! transaction (`BEGIN IMMEDIATE`).
//!
//! Database servers need the feature `database-servers`, because they take a minute to
//! compile.
//!
//! Statements are not logged; the log line of their request covers them. Their spans have the SQL
//! without its values.
//!
//! Items that this documentation does not show are for the built-in services, and may change.

mod barrier;
mod cache;
mod connection;
mod error;
mod hash;
mod identity;
mod ids;
mod lease;
mod lease_locks;
mod message;
mod message_trace;
mod open;
#[doc(hidden)]
pub mod outbox;
mod pools;
mod presence;
#[cfg_attr(not(feature = "database-servers"), path = "no_servers.rs")]
mod servers;
mod shards;
mod signal;
mod sql;
mod sqlite;
mod store;

#[cfg(all(doc, not(doctest)))]
#[doc = include_str!("guide.md")]
pub mod guide {}

pub use cache::{Cache, Cached};
pub use catena_redis::{Redis, RedisUrl};
pub use catena_util::{millis, now_ms};
use connection::Connection;
use error::database_error;
#[doc(hidden)]
pub use error::is_duplicate;
pub use error::{DB_BUSY, DB_NOT_WRITABLE, DB_POOL_EXHAUSTED, DB_UNAVAILABLE, is_transient};
#[doc(hidden)]
pub use hash::murmur2;
#[doc(hidden)]
pub use identity::{
    Admission, DatabaseKeys, FileProgress, Identity, IdentityGuard, Progress, Replacement, boot_id,
    token_of,
};
pub use ids::Ids;
#[doc(hidden)]
pub use lease::{Lease, is_running as is_lease_running};
pub use message::{INVALID_MESSAGE, Message};
#[doc(hidden)]
pub use message::{NAMESPACE_PREFIX, check_name};
#[doc(hidden)]
pub use message_trace::QUEUE;
pub use open::OpenError;
#[doc(hidden)]
pub use open::sqlite_file;
#[doc(hidden)]
pub use pools::Access;
pub use pools::Database;
#[doc(hidden)]
pub use presence::Presence;
pub use shards::{BUCKET_MOVING, Bucket, Shards};
#[doc(hidden)]
pub use shards::{Coverage, ShardGuard};
pub use signal::Listener;
#[doc(hidden)]
pub use sql::{Column, FromRow, Json, Session, StatementTrace};
pub use sql::{ColumnType, Row, ShardedTable, Tables, Transaction, Value};
#[doc(hidden)]
pub use store::StoreDatabase;
