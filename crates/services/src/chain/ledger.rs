//! [`Ledger`]: the gRPC service through which the reconciliation reads reservations and charges.

use catena_api::ledger::{
    AuditRequest, AuditResponse, Entry, ListEntriesRequest, ListEntriesResponse, ledger_server,
};
use catena_app::module::SharedKey;
use catena_data::{Database, Row, values};
use catena_middleware::Result;
use tonic::{Request, Response};

use super::{RpcResult, requests::split};

/// The most entries in one response.
const ENTRIES_MAX: i32 = 1000;

pub(crate) struct Ledger {
    pub(crate) database: Database,
    pub(crate) key: SharedKey,
    /// A query for order id, state and amount. Its parameters are the id after which it begins, and
    /// the number of rows.
    pub(crate) list: &'static str,
    /// A query for everything that does not add up: its name, the expected and the found amount. One
    /// statement sees one state of the database.
    pub(crate) audit: &'static str,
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
        let describe = |row: &Row| {
            Ok(format!(
                "{}: {} received, but {} accounted for",
                row.text(0)?,
                row.integer(1)?,
                row.integer(2)?
            ))
        };
        let rows = self.database.query(self.audit, values![]).await?;
        let differences = rows.iter().map(describe).collect::<Result<_>>()?;
        Ok(Response::new(AuditResponse { differences }))
    }
}

fn entry(row: &Row) -> Result<Entry> {
    Ok(Entry {
        order_id: row.integer(0)?,
        state: row.integer(1)? as i32,
        amount: row.integer(2)?,
    })
}

/// The states of reservations and charges in tables.
pub(crate) mod entries {
    use catena_api::ledger::State;

    pub(crate) const HELD: i64 = State::Held as i64;
    pub(crate) const TAKEN: i64 = State::Taken as i64;
    pub(crate) const REFUSED: i64 = State::Refused as i64;
    pub(crate) const RETURNED: i64 = State::Returned as i64;
}
