//! Malformed messages and invalid or excessive metadata.
//!
//! None of them may break the connection: all calls of a case use the same one.

use anyhow::{Context, Result, ensure};
use catena_api::{errors, etcd::etcdserverpb as pb};
use framework::message::{put, range};
use prost::Message;
use tonic::Code;

use crate::{
    raw::{grpc::Caller, http2::envelope},
    testbed::{Case, Testbed, case},
};

const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";
const TXN: &str = "/etcdserverpb.KV/Txn";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

pub(crate) const CASES: &[Case] = &[
    case!(malformed_protobuf_is_refused),
    case!(contradictory_grpc_prefixes_are_refused),
    case!(invalid_compression_is_refused),
    case!(invalid_metadata_becomes_no_metric_label),
    case!(unknown_methods_are_unimplemented),
];

/// The key of a protobuf field: its number and wire type.
fn key(field: u8, wire_type: u8) -> u8 {
    field << 3 | wire_type
}

/// Malformed messages, each with a description.
fn malformed() -> Vec<(&'static str, Vec<u8>)> {
    let group = |depth: usize| {
        let open = vec![key(15, 3); depth];
        [open, vec![key(15, 4); depth]].concat()
    };
    vec![
        ("a key of field 0", vec![0, 1]),
        ("a varint that never ends", vec![0xff; 64]),
        ("a length beyond the end", vec![key(1, 2), 200, b'x']),
        (
            "a length of 2^63",
            vec![
                key(1, 2),
                0xff,
                0xff,
                0xff,
                0xff,
                0xff,
                0xff,
                0xff,
                0xff,
                0x7f,
            ],
        ),
        ("a number where bytes are due", vec![key(1, 0), 5]),
        ("bytes where a number is due", vec![key(3, 2), 1, b'x']),
        ("a wire type that does not exist", vec![key(1, 6), 0]),
        ("a group that never ends", vec![key(15, 3)]),
        ("an end without a group", vec![key(15, 4)]),
        ("10,000 nested groups", group(10_000)),
        ("500,000 nested groups", group(500_000)),
    ]
}

async fn malformed_protobuf_is_refused(testbed: &Testbed) -> Result<()> {
    let mut caller = Caller::new(&testbed.address()).await?;
    for path in [RANGE, PUT, TXN, WATCH, "/etcdserverpb.Lease/LeaseKeepAlive"] {
        for (name, message) in malformed() {
            let answer = caller.call(path, &[], envelope(&message)).await?;
            let status = answer.status.with_context(|| format!("{path}: {name}"))?;
            let is_expected = match status.code() {
                Code::Internal | Code::InvalidArgument => true,
                // A malformed message on a watch stream cancels the stream, as in etcd.
                Code::Cancelled => path == WATCH,
                // In some requests field 3 is not a number or does not exist. Unknown fields are
                // skipped. In a renewal, field 1 is a number.
                Code::Ok => {
                    name == "bytes where a number is due"
                        || (name == "a number where bytes are due" && path.contains("Lease"))
                }
                _ => false,
            };
            ensure!(is_expected, "{path}: {name}: {status:?}");
        }
    }
    bad_utf8(&mut caller).await
}

/// Invalid UTF-8 in a string field, the peer URL of a new member.
async fn bad_utf8(caller: &mut Caller) -> Result<()> {
    let message = [&[key(1, 2), 2][..], &[0xc3, 0x28]].concat();
    let answer = caller
        .call("/etcdserverpb.Cluster/MemberAdd", &[], envelope(&message))
        .await?;
    let status = answer.status.context("a status")?;
    ensure!(
        matches!(status.code(), Code::Internal | Code::InvalidArgument),
        "{status:?}"
    );
    Ok(())
}

/// The five-byte gRPC prefix (flag and length) contradicts the message after it.
async fn contradictory_grpc_prefixes_are_refused(testbed: &Testbed) -> Result<()> {
    let mut caller = Caller::new(&testbed.address()).await?;
    let request = range("a", "b").encode_to_vec();
    let mut claims_more = envelope(&request);
    claims_more[1..5].copy_from_slice(&u32::MAX.to_be_bytes());

    let cut_short = envelope(&request)[..6].to_vec();
    let odd_flag = [&[9][..], &envelope(&request)[1..]].concat();
    let twice = [envelope(&request), envelope(&request)].concat();
    let bodies = [
        ("4 GiB claimed", claims_more, Code::ResourceExhausted),
        ("cut short", cut_short, Code::Internal),
        ("an odd flag", odd_flag, Code::Internal),
        ("nothing at all", Vec::new(), Code::Internal),
        ("two requests", twice, Code::Internal),
    ];

    for (name, body, code) in bodies {
        let answer = caller.call(RANGE, &[], body).await?;
        let status = answer.status.with_context(|| name.to_owned())?;
        // Not every server checks for a second request.
        let is_expected =
            status.code() == code || (name == "two requests" && status.code() == Code::Ok);
        ensure!(is_expected, "{name}: {status:?}");
    }
    Ok(())
}

/// Messages that are not compressed as announced, or in a way that the server does not support.
async fn invalid_compression_is_refused(testbed: &Testbed) -> Result<()> {
    let mut caller = Caller::new(&testbed.address()).await?;
    let mut body = envelope(&vec![0; 1 << 20]);
    body[0] = 1;

    for (encoding, code) in [
        ("gzip", Code::Internal),
        ("zstd", Code::Unimplemented),
        ("bomb", Code::Unimplemented),
    ] {
        let headers = [("grpc-encoding", encoding.as_bytes())];
        let answer = caller.call(PUT, &headers, body.clone()).await?;
        let status = answer.status.context("a status")?;
        ensure!(status.code() == code, "{encoding}: {status:?}");
    }

    // The compressed flag is set, but no encoding is given.
    let answer = caller.call(PUT, &[], body).await?;
    let status = answer.status.context("a status")?;
    ensure!(status.code() == Code::Internal, "{status:?}");
    Ok(())
}

/// Client versions that are not text are refused, and unknown ones do not become metric labels.
async fn invalid_metadata_becomes_no_metric_label(testbed: &Testbed) -> Result<()> {
    let mut caller = Caller::new(&testbed.address()).await?;
    let body = envelope(&put("k", "v").encode_to_vec());
    let version = [("client-api-version", &[0xff, 0xfe][..])];
    let answer = caller.call(PUT, &version, body.clone()).await?;
    let status = answer.status.context("a status")?;
    let error = errors::INVALID_CLIENT_API_VERSION;
    ensure!(
        (status.code(), status.message()) == (error.code, error.text),
        "{status:?}"
    );

    for number in 0..2000 {
        let version = format!("made-up-{number}");
        let headers = [("client-api-version", version.as_bytes())];
        caller.call(PUT, &headers, body.clone()).await?;
    }

    let metrics = framework::http_get(&testbed.address(), "/metrics")
        .await?
        .body;
    let labels = metrics
        .matches("etcd_server_client_requests_total{")
        .count();
    ensure!(labels < 100, "clients created {labels} time series");

    for timeout in ["99999999999S", "-1S", "soon"] {
        let headers = [("grpc-timeout", timeout.as_bytes())];
        let answer = caller.call(PUT, &headers, body.clone()).await?;
        ensure!(answer.http == 200 || answer.http == 400, "{answer:?}");
    }
    Ok(())
}

async fn unknown_methods_are_unimplemented(testbed: &Testbed) -> Result<()> {
    let mut caller = Caller::new(&testbed.address()).await?;
    let message = envelope(&pb::RangeRequest::default().encode_to_vec());
    for path in [
        "/",
        "/etcdserverpb.KV/Nothing",
        "/nobody.Nothing/Never",
        "/a/b/c",
    ] {
        let answer = caller.call(path, &[], message.clone()).await?;
        let status = answer.status.context("a status")?;
        ensure!(status.code() == Code::Unimplemented, "{path}: {status:?}");
    }
    Ok(())
}
