//! Statements and transactions that work on every kind of SQL database.

mod dialect;
mod from_row;
mod journal;
mod row;
mod session;
mod statement;
mod tables;
mod trace;
mod transaction;
mod value;

pub(crate) use dialect::{Dialect, bytes_as_hex, mysql_time_limit};
pub use from_row::{Column, FromRow, Json};
pub(crate) use journal::Journal;
pub use row::Row;
pub use session::Session;
pub(crate) use statement::{Mode, Outcome, Statement};
pub use tables::{ColumnType, ShardedTable, Tables};
pub use trace::StatementTrace;
pub use transaction::Transaction;
pub use value::Value;
