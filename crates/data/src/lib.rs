//! Databases of services: SQLite, MariaDB, PostgreSQL or the replicated store, by the scheme of
//! the URL. The module `identity` keeps all instances of a service on one database.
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
//! | PostgreSQL | `statement_timeout` |
//! | the store | the call is cancelled |
//!
//! While SQLite waits for another process' lock, it adds up its pauses instead of reading the
//! clock. So it may wait up to 100 ms too long, and a write may then succeed although its client
//! was told that the deadline has passed. As everywhere, the outcome of a write whose deadline has
//! passed is unknown.
//!
//! **SQLite** has one writer and concurrent readers (WAL mode). Writes wait here for the writer, in
//! order of arrival, instead of competing for the file's lock. Acknowledged writes are on
//! disk (`synchronous=FULL`). Each write is a single statement, which takes the write lock at its
//! start, as `BEGIN IMMEDIATE` would. There are no transactions that start with a read.
//!
//! **Commits.** A write that returns rows must be read to its end, with `fetch_all`. SQLite and
//! MariaDB can return the rows before they commit. `fetch_one` and `fetch_optional` stop at the
//! first row, so they would acknowledge a write whose commit then fails.
//!
//! MariaDB and PostgreSQL need the feature `database-servers`, because they take a minute to
//! compile.
//!
//! Statements are not logged; the log line of their request covers them.
//!
//! Items that this documentation does not show are for the built-in services, and may change.

mod connection;
mod error;
mod identity;
mod open;
mod pools;
#[cfg_attr(not(feature = "database-servers"), path = "no_servers.rs")]
mod servers;
mod sqlite_pool;
mod store;

#[doc(hidden)]
pub use connection::{Connection, Statement};
#[doc(hidden)]
pub use error::database_error;
pub use error::{DB_POOL_EXHAUSTED, DB_UNAVAILABLE};
#[doc(hidden)]
pub use identity::{Admission, IdentityGuard};
pub use open::OpenError;
#[doc(hidden)]
pub use open::Schema;
#[doc(hidden)]
pub use pools::Access;
pub use pools::Database;
#[doc(hidden)]
pub use store::StoreDatabase;
