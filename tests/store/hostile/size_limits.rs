//! Requests and transactions at each size limit and just beyond it.

use anyhow::{Result, ensure};
use catena_api::{errors, etcd::etcdserverpb as pb};
use framework::message::{Op, get, put, txn};
use prost::Message;
use tonic::{Code, Status};

use crate::testbed::{Case, Testbed, case};

/// The default of `--max-request-bytes`.
const REQUEST_BYTES_MAX: usize = 1_572_864;

/// Bytes that etcd adds to a request before it checks the size.
const ENVELOPE_BYTES: usize = 18;

/// Bytes by which a gRPC message may exceed `--max-request-bytes`.
const OVERHEAD_BYTES: usize = 512 << 10;

/// The maximum nesting depth of a transaction, itself included. Every decoder accepts this depth.
const DEPTH_MAX: usize = 49;

pub(crate) const CASES: &[Case] = &[
    case!(request_size_is_limited),
    case!(message_size_is_limited),
    case!(max_request_bytes_sets_the_limits).fresh(&["--max-request-bytes", "1000"]),
    case!(transaction_depth_is_limited),
    case!(transaction_depth_of_reads_is_limited),
    case!(wide_transactions_are_checked_in_linear_time).fresh(&["--max-txn-ops", "100000"]),
];

fn put_of(bytes: usize) -> pb::PutRequest {
    // The fields around the value have a constant size for neighbouring lengths, except at 2^21,
    // where no request has exactly `bytes` bytes.
    (bytes - 20..bytes)
        .map(|length| put("k", vec![7; length]))
        .find(|request| request.encoded_len() == bytes)
        .unwrap_or_else(|| put("k", vec![7; bytes]))
}

fn refused<T>(answer: Result<T, Status>, code: Code, text: &str) -> Result<()> {
    let Err(status) = answer else {
        anyhow::bail!("not refused");
    };
    ensure!(
        (status.code(), status.message()) == (code, text),
        "{status:?}"
    );
    Ok(())
}

async fn request_size_is_limited(testbed: &Testbed) -> Result<()> {
    let client = testbed.client()?;
    let most = REQUEST_BYTES_MAX - ENVELOPE_BYTES;
    client.put_with(put_of(most)).await?;
    let error = errors::REQUEST_TOO_LARGE;
    refused(
        client.put_with(put_of(most + 1)).await,
        error.code,
        error.text,
    )
}

async fn message_size_is_limited(testbed: &Testbed) -> Result<()> {
    let client = testbed.client()?;
    let most = REQUEST_BYTES_MAX + OVERHEAD_BYTES;
    let error = errors::REQUEST_TOO_LARGE;
    refused(client.put_with(put_of(most)).await, error.code, error.text)?;
    for beyond in [most + 8, 64 << 20] {
        let text = format!("grpc: received message larger than max ({beyond} vs. {most})");
        refused(
            client.put_with(put_of(beyond)).await,
            Code::ResourceExhausted,
            &text,
        )?;
    }
    Ok(())
}

async fn max_request_bytes_sets_the_limits(testbed: &Testbed) -> Result<()> {
    let client = testbed.client()?;
    client.put_with(put_of(1000 - ENVELOPE_BYTES)).await?;
    let error = errors::REQUEST_TOO_LARGE;
    refused(
        client.put_with(put_of(1001 - ENVELOPE_BYTES)).await,
        error.code,
        error.text,
    )
}

/// `depth` nested transactions, the innermost with the operation `op`.
fn nested(depth: usize, op: pb::RequestOp) -> pb::TxnRequest {
    let innermost = txn(vec![], vec![op], vec![]);
    (1..depth).fold(innermost, |inner, _| txn(vec![], vec![inner.op()], vec![]))
}

/// A transaction of the maximum depth is applied. Deeper ones are refused with the same error,
/// whether or not they can be decoded.
async fn transaction_depth_is_limited(testbed: &Testbed) -> Result<()> {
    let client = testbed.client()?;
    client.txn(nested(DEPTH_MAX, put("deep", "v").op())).await?;
    ensure!(client.get("deep").await?.kvs.len() == 1);
    let error = errors::TOO_MANY_OPS;
    for depth in [DEPTH_MAX + 1, DEPTH_MAX + 2, 60, 128, 1000] {
        let answer = client.txn(nested(depth, put("deeper", "v").op())).await;
        refused(answer, error.code, error.text)?;
    }
    ensure!(client.get("deeper").await?.kvs.is_empty());
    Ok(())
}

/// The response to a read is nested one level deeper than its request, and can still be decoded at
/// the maximum depth.
async fn transaction_depth_of_reads_is_limited(testbed: &Testbed) -> Result<()> {
    let client = testbed.client()?;
    client.put("deep", "v").await?;
    client.txn(nested(DEPTH_MAX, get("deep").op())).await?;
    let error = errors::TOO_MANY_OPS;
    let answer = client.txn(nested(DEPTH_MAX + 1, get("deep").op())).await;
    refused(answer, error.code, error.text)
}

/// The check for duplicate keys among tens of thousands of deletions and puts does not take
/// quadratic time.
async fn wide_transactions_are_checked_in_linear_time(testbed: &Testbed) -> Result<()> {
    let client = testbed.client()?;
    let deletions = (0..20_000).map(|n| framework::message::delete(format!("a{n}"), "").op());
    let puts = (0..20_000).map(|n| put(format!("b{n}"), "v").op());
    let mut ops: Vec<_> = deletions.chain(puts).collect();
    client.txn(txn(vec![], ops.clone(), vec![])).await?;
    ops.push(put("a7", "v").op());
    let error = errors::DUPLICATE_KEY;
    refused(
        client.txn(txn(vec![], ops, vec![])).await,
        error.code,
        error.text,
    )
}
