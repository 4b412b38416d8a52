//! Service `catena.audit.v1.Audit`, and the peer method with which a search reaches all members.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use catena_audit::{
    Gap, Query, RECORDS_MAX, REPORT_METHOD, REPORT_RECORDS_MAX, Record, SEARCH_METHOD, SearchResult,
};
use catena_raft::{CUSTOM_METHOD_MIN, Handler};
use catena_runtime::{BoxFuture, NetError};
use catena_store::{Member, Operation};
use catena_util::task::join_all;
use serde::{Serialize, de::DeserializeOwned};
use tonic::Status;

use super::recorder::Recorder;
use crate::{auth::Caller, error::to_status, server::Server};

/// Peer method that answers a query with the records of one member, both as JSON.
const SEARCH: u32 = CUSTOM_METHOD_MIN + 30;

/// How long a search waits for a member. It is shorter than the timeout of Catena's client.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(8);

const OFF: &str = "its audit log is off; --audit-log-dir or `catena cluster update` turns it on";

impl Server {
    /// Handles a call of the method with this path.
    pub(crate) async fn call_audit(
        self: &Arc<Self>,
        caller: &Caller,
        path: &str,
        json: &[u8],
    ) -> Result<Bytes, Status> {
        match path {
            SEARCH_METHOD => Ok(encode(&self.search_cluster(caller, decode(json)?).await?)),
            REPORT_METHOD => self.accept_report(caller, json).map(|()| encode(&())),
            catena_audit::clients::METHOD => self.list_clients(caller).await,
            _ => Err(Status::unimplemented(format!("unknown method {path}"))),
        }
    }

    fn accept_report(&self, caller: &Caller, json: &[u8]) -> Result<(), Status> {
        let recorder = Recorder::new(self, caller).ok_or_else(|| Status::unimplemented(OFF))?;
        // A record takes a hundred times more memory than `{}`, so the list is counted first.
        if decode::<Vec<serde::de::IgnoredAny>>(json)?.len() > REPORT_RECORDS_MAX {
            let text = format!("a report has at most {REPORT_RECORDS_MAX} records");
            return Err(Status::invalid_argument(text));
        }

        for record in decode::<Vec<Record<'_>>>(json)? {
            recorder.append(Record {
                reported: true,
                revision: None,
                ..record
            });
        }
        recorder.audit.log.flush();
        Ok(())
    }

    /// Needs no quorum, so that it also works in the outage that is being investigated.
    async fn search_cluster(&self, caller: &Caller, query: Query) -> Result<SearchResult, Status> {
        let all_keys = pb::RangeRequest {
            key: Bytes::from_static(b"\0"),
            range_end: Bytes::from_static(b"\0"),
            ..pb::RangeRequest::default()
        };

        // `authorize` would record a refusal as one for every key.
        let identity = self.authorize(caller, Operation::Inspect).await;
        let operation = Operation::Range(&all_keys);
        identity
            .and_then(|identity| {
                self.reader
                    .authorize(&identity, operation)
                    .map_err(to_status)
            })
            .inspect_err(|refusal| {
                self.audit_refusal(caller, "audit-search", (&[], &[]), refusal)
            })?;

        if query.limit > RECORDS_MAX {
            let text = format!("a search returns at most {RECORDS_MAX} records");
            return Err(Status::invalid_argument(text));
        }

        let members = self.reader.members();
        // A member without a name has never served a client.
        let started = members.present.values().filter(|it| !it.name.is_empty());
        let searches = Vec::from_iter(started.map(|member| self.search_member(member, &query)));
        let mut all = SearchResult::default();
        for found in join_all(searches).await {
            all.merge(found, query.limit);
        }

        for id in members.removed.iter().map(|id| format!("{id:x}")) {
            if !all.writers.contains(&id) {
                let text = "its records are missing: it was removed from the cluster";
                all.gaps.push(Gap::new(&id, text.to_owned()));
            }
        }
        Ok(all)
    }

    async fn search_member(&self, member: &Member, query: &Query) -> SearchResult {
        let found = if member.id == self.node.member_id() {
            let search = self.with_timeout(MEMBER_TIMEOUT, self.search_own(query.clone()));
            search.await.ok_or(NetError::Timeout)
        } else {
            let call = (self.node).call_member(member.id, SEARCH, encode(query), MEMBER_TIMEOUT);
            call.await.and_then(|json| decode(&json).map_err(refused))
        };

        found.unwrap_or_else(|error| {
            let reason = match error {
                NetError::Timeout => format!("it has not answered within {MEMBER_TIMEOUT:?}"),
                error => error.to_string(),
            };
            SearchResult::unavailable(&member.name, reason)
        })
    }

    async fn search_own(&self, mut query: Query) -> SearchResult {
        let name = &self.config.name;
        let Some(audit) = &self.audit else {
            return SearchResult::unavailable(name, OFF);
        };
        query.limit = query.limit.min(RECORDS_MAX);
        let permit = audit.searches.clone().acquire_owned().await;
        let log = audit.log.clone();
        let found = self.run_blocking("audit-search", move || {
            let _held = permit;
            log.search(&query)
        });
        let stopped = |status: Status| SearchResult::unavailable(name, status.message());
        found.await.unwrap_or_else(stopped)
    }
}

/// Answers the searches of other members from now on.
pub(crate) fn register_handler(server: &Arc<Server>) {
    let handler = SearchHandler(Arc::downgrade(server));
    server.node.register_handler(SEARCH, Arc::new(handler));
}

struct SearchHandler(Weak<Server>);

impl Handler for SearchHandler {
    fn call(&self, _from: u64, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            let stopped = || NetError::Refused("the member has stopped".to_owned());
            let server = self.0.upgrade().ok_or_else(stopped)?;
            let found = server.search_own(decode(&body).map_err(refused)?).await;
            Ok(encode(&found))
        })
    }
}

fn refused(status: Status) -> NetError {
    NetError::Refused(status.message().to_owned())
}

fn encode(value: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(value);
    json.expect("messages have only texts and numbers").into()
}

fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Status> {
    serde_json::from_slice(json).map_err(|error| Status::invalid_argument(error.to_string()))
}
