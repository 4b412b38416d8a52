//! [`Ledger`]: the gRPC service through which the reconciliation reads reservations and charges.

use catena_api::ledger::{
    AuditRequest, AuditResponse, Entry, ListEntriesRequest, ListEntriesResponse, State,
    ledger_server,
};
use catena_app::module::SharedKey;
use catena_data::{Column, Database, FromRow, Row, Value, row, values};
use catena_middleware::{Error, Result};
use tonic::{Request, Response};

use super::{RpcResult, requests::split};

/// The most entries in one response.
pub(crate) const ENTRIES_MAX: i32 = 1000;

/// The metadata in which the notification service says since when it has all results, in
/// milliseconds since 1970.
pub(crate) const COMPLETE_SINCE: &str = "catena-complete-since";

row! { struct EntryRow { order_id: i64, state: i32, amount: i64 } }
row! { struct Difference { name: String, expected: i64, found: i64 } }

pub(crate) struct Ledger {
    pub(crate) database: Database,
    pub(crate) key: SharedKey,
    /// A query for order id, state and amount. Its parameters are the id after which it begins, and
    /// the number of rows.
    pub(crate) list: &'static str,
    pub(crate) audits: Vec<Audit>,
}

/// A query for rows that need a person. One statement sees one state of the database.
pub(crate) struct Audit {
    pub(crate) query: String,
    /// The sentence for a row. It begins with the name of a product or a user.
    pub(crate) describe: fn(&Row) -> Result<String>,
}

impl Audit {
    /// `query` finds everything that does not add up: its name, the expected and the found amount.
    pub(crate) fn of_sums(query: String) -> Self {
        let describe = |row: &Row| {
            let row = Difference::from_row(row)?;
            Ok(format!(
                "{}: {} received, but {} accounted for",
                row.name, row.expected, row.found
            ))
        };
        Self { query, describe }
    }
}

#[tonic::async_trait]
impl ledger_server::Ledger for Ledger {
    async fn list(&self, request: Request<ListEntriesRequest>) -> RpcResult<ListEntriesResponse> {
        let (call, request) = split(request);
        self.key.check(&call).await?;
        let rows = self
            .database
            .query(
                self.list,
                values![request.after, request.limit.clamp(1, ENTRIES_MAX)],
            )
            .await?;
        let entries = rows.iter().map(entry).collect::<Result<_>>()?;
        Ok(Response::new(ListEntriesResponse { entries }))
    }

    async fn audit(&self, request: Request<AuditRequest>) -> RpcResult<AuditResponse> {
        self.key.check(&split(request).0).await?;
        let mut differences = Vec::new();
        for Audit { query, describe } in &self.audits {
            for row in self.database.query(query, values![]).await? {
                differences.push(describe(&row)?);
            }
        }
        Ok(Response::new(AuditResponse { differences }))
    }
}

fn entry(row: &Row) -> Result<Entry> {
    let row = EntryRow::from_row(row)?;
    Ok(Entry {
        order_id: row.order_id,
        state: row.state,
        amount: row.amount,
    })
}

/// The state of a reservation or a charge. Tables have the numbers of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryState {
    Held = State::Held as isize,
    Taken = State::Taken as isize,
    Refused = State::Refused as isize,
    Returned = State::Returned as isize,
}

impl Column for EntryState {
    fn read(row: &Row, index: usize) -> Result<Self> {
        let number = row.integer(index)?;
        let mut states = [Self::Held, Self::Taken, Self::Refused, Self::Returned].into_iter();
        let state = states.find(|state| *state as i64 == number);
        state.ok_or_else(|| Error::internal(format!("unknown state {number}")))
    }
}

impl From<EntryState> for Value {
    fn from(state: EntryState) -> Self {
        (state as i64).into()
    }
}
