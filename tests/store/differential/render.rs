//! Responses as text that can be compared.
//!
//! Cluster ids, member ids and raft terms are omitted, because they differ between clusters. Where
//! etcd does not specify a result completely, the text is normalized.

use std::fmt::Write;

use bytes::Bytes;
use catena_api::{
    KeyValue, KeyValueView,
    etcd::etcdserverpb::{
        RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
        request_op::Request, response_op::Response,
    },
};
use tonic::Status;

/// The response of one instance to one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ResponseText {
    /// The text that is compared.
    pub(crate) text: String,
    /// The revision in the header, if there is one.
    pub(crate) revision: Option<i64>,
}

impl ResponseText {
    pub(crate) fn new(header: Option<ResponseHeader>, text: impl Into<String>) -> Self {
        let revision = header.map(|header| header.revision);
        let mut rendered = Self {
            text: text.into(),
            revision,
        };
        // Formatting into a string never fails.
        let _ = write!(rendered.text, " at {revision:?}");
        rendered
    }

    pub(crate) fn failed(&self) -> bool {
        self.revision.is_none()
    }
}

impl From<Status> for ResponseText {
    fn from(status: Status) -> Self {
        let text = format!("error {:?}: {}", status.code(), status.message());
        Self {
            text,
            revision: None,
        }
    }
}

/// Describes the response of a range. The order of pairs with equal sort values is not specified,
/// so they are sorted by key. If a limit cuts such a group, any of its pairs may be returned, so
/// only their number is compared.
pub(crate) fn range(request: &RangeRequest, response: &RangeResponse) -> String {
    let mut kvs = response.kvs.clone();
    if request.keys_only {
        // The difference `lease-of-keys-only` of the conformance suite.
        let without_lease = |kv: &KeyValue| {
            KeyValueView {
                lease: 0,
                ..kv.view()
            }
            .encode()
        };
        kvs = kvs.iter().map(without_lease).collect();
    }

    let mut cut = 0;
    if request.sort_target != 0 {
        group_ties(request, &mut kvs);
        if response.more
            && let Some(last) = kvs.last().map(|kv| sort_value(request, kv))
        {
            cut = kvs
                .iter()
                .filter(|kv| sort_value(request, kv) == last)
                .count();
            kvs.truncate(kvs.len() - cut);
        }
    }

    format!(
        "{kvs:?} and {cut} of ties, more {}, count {}",
        response.more, response.count
    )
}

/// Sorts pairs with equal sort values by key. The order of the groups is unchanged. If a keys-only
/// response is sorted by value, the values are unknown, so all pairs form one group.
fn group_ties(request: &RangeRequest, kvs: &mut [KeyValue]) {
    let mut start = 0;
    while start < kvs.len() {
        let value = sort_value(request, &kvs[start]);
        let end = kvs[start..]
            .iter()
            .take_while(|kv| sort_value(request, kv) == value)
            .count()
            + start;
        kvs[start..end].sort_by_key(KeyValue::key);
        start = end;
    }
}

fn sort_value(request: &RangeRequest, kv: &KeyValue) -> (i64, Bytes) {
    let view = kv.view();
    match request.sort_target {
        1 => (view.version, Bytes::new()),
        2 => (view.create_revision, Bytes::new()),
        3 => (view.mod_revision, Bytes::new()),
        4 => (0, view.value),
        _ => (0, view.key),
    }
}

/// Describes the response of a transaction. The request is needed to know how its ranges are
/// sorted.
pub(crate) fn txn(request: &TxnRequest, response: &TxnResponse) -> String {
    let branch = if response.succeeded {
        &request.success
    } else {
        &request.failure
    };

    let mut text = format!("txn {} [", response.succeeded);
    for (index, answer) in response.responses.iter().enumerate() {
        let rendered = match &answer.response {
            Some(Response::ResponseRange(answer)) => inner_range(branch.get(index), answer),
            Some(Response::ResponseTxn(answer)) => inner_txn(branch.get(index), answer),
            Some(Response::ResponsePut(answer)) => format!("{answer:?}"),
            Some(Response::ResponseDeleteRange(answer)) => format!("{answer:?}"),
            None => "nothing".to_owned(),
        };
        text += &rendered;
        text += "; ";
    }
    text + "]"
}

fn inner_range(op: Option<&RequestOp>, answer: &RangeResponse) -> String {
    match op.and_then(|op| op.request.as_ref()) {
        Some(Request::RequestRange(request)) => {
            format!("{} in {:?}", range(request, answer), answer.header)
        }
        other => format!("a range for {other:?}"),
    }
}

fn inner_txn(op: Option<&RequestOp>, answer: &TxnResponse) -> String {
    match op.and_then(|op| op.request.as_ref()) {
        Some(Request::RequestTxn(request)) => {
            format!("{} in {:?}", txn(request, answer), answer.header)
        }
        other => format!("a txn for {other:?}"),
    }
}
