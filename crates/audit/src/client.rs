//! The calls of the gRPC service `catena.audit.v1.Audit`.

use catena_client::{Error, Kv, Result, Retry};
use serde::Serialize;
use tonic::{Code, Status};

use crate::{Query, Record, SearchResult};

/// The path of the method behind [`search`].
pub const SEARCH_METHOD: &str = "/catena.audit.v1.Audit/Search";

/// The path of the method behind [`report`].
pub const REPORT_METHOD: &str = "/catena.audit.v1.Audit/Report";

/// The most records in a report. With texts of full length, they fit in a request of 1.5 MiB.
pub const REPORT_RECORDS_MAX: usize = 64;

/// Searches the records of all members.
pub async fn search(kv: &dyn Kv, query: &Query) -> Result<SearchResult> {
    let answer = kv.call_extension(SEARCH_METHOD, Retry::Always, to_json(query).into());
    let answer = answer.await.map_err(|error| match error.code() {
        Code::Unimplemented => {
            let text = "this needs Catena's store; the member that has answered is an etcd";
            Status::unimplemented(text).into()
        }
        _ => error,
    })?;
    serde_json::from_slice(&answer).map_err(|error| Status::internal(error.to_string()).into())
}

/// Has a member record what has happened outside the store. The member adds the time, and the
/// identity of the caller.
pub async fn report(kv: &dyn Kv, records: &[Record<'_>]) -> Result<()> {
    let sent = kv.call_extension(REPORT_METHOD, Retry::IfUnsent, to_json(records).into());
    sent.await.map(drop)
}

/// Whether a report has failed because the member keeps no audit log.
pub fn is_off(error: &Error) -> bool {
    error.code() == Code::Unimplemented
}

fn to_json(value: impl Serialize) -> Vec<u8> {
    serde_json::to_vec(&value).expect("queries and records have only texts and numbers")
}
