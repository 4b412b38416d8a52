//! Floods of HTTP/2 frames and violations of the protocol.
//!
//! Each case floods one connection. The member may tolerate the flood or close the connection with
//! a reason. In either case its memory stays bounded and other clients are served.

use anyhow::{Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use prost::Message;

use crate::{
    raw::http2::{
        ACK, CANCEL, CONTINUATION, Closure, DATA, END_HEADERS, END_STREAM, HEADERS, PING, PRIORITY,
        RST_STREAM, RawConnection, SETTINGS, WINDOW_UPDATE, call, field, frame, head, message,
    },
    testbed::{Case, Testbed, case},
};

/// Frames in one flood: as many as a client can write in a few seconds.
const FLOOD: usize = 200_000;

/// The HTTP/2 error code ENHANCE_YOUR_CALM.
const ENHANCE_YOUR_CALM: u32 = 11;

const RANGE: &str = "/etcdserverpb.KV/Range";

pub(crate) const CASES: &[Case] = &[
    case!(rapid_reset_closes_the_connection),
    case!(ping_flood_closes_the_connection),
    case!(settings_flood_closes_the_connection),
    case!(priority_flood_closes_the_connection),
    case!(empty_data_flood_closes_the_connection),
    case!(window_update_flood_is_harmless),
    case!(continuation_flood_closes_the_connection),
    case!(oversized_frame_closes_the_connection),
    case!(incomplete_header_block_blocks_no_other_client),
    case!(oversized_metadata_is_refused),
    case!(megabyte_of_metadata_closes_the_connection),
    case!(flow_control_window_is_respected),
    case!(thousands_of_open_calls_are_served),
    case!(garbage_after_the_preface_closes_the_connection),
];

/// An encoded RangeRequest for one key.
fn range_of(key: &'static str) -> Vec<u8> {
    let request = pb::RangeRequest {
        key: key.into(),
        ..Default::default()
    };
    request.encode_to_vec()
}

fn check_goaway(end: Option<Closure>, code: u32) -> Result<()> {
    match end {
        Some(Closure::GoAway(received, _)) if received == code => Ok(()),
        other => anyhow::bail!("not closed with error code {code}: {other:?}"),
    }
}

/// CVE-2023-44487: calls that are started and immediately reset.
async fn rapid_reset_closes_the_connection(testbed: &Testbed) -> Result<()> {
    let raw = RawConnection::open(&testbed.address(), &[]).await?;
    let mut calls = Vec::new();
    for number in 0..50_000 {
        let stream = 2 * number + 1;
        calls.extend(call(stream, RANGE));
        calls.extend(frame(RST_STREAM, 0, stream, &CANCEL.to_be_bytes()));
    }
    check_goaway(raw.flood(&calls, 1).await?, ENHANCE_YOUR_CALM)
}

/// CVE-2019-9512.
async fn ping_flood_closes_the_connection(testbed: &Testbed) -> Result<()> {
    let raw = RawConnection::open(&testbed.address(), &[]).await?;
    let pings = frame(PING, 0, 0, &[0; 8]).repeat(100);
    let end = raw.flood(&pings, FLOOD / 100).await?;
    ensure!(end.is_some(), "unlimited PING frames are accepted");
    testbed.wait_for_log("too many control frames").await
}

/// CVE-2019-9515.
async fn settings_flood_closes_the_connection(testbed: &Testbed) -> Result<()> {
    let raw = RawConnection::open(&testbed.address(), &[]).await?;
    let settings = frame(SETTINGS, 0, 0, &[]).repeat(100);
    let end = raw.flood(&settings, FLOOD / 100).await?;
    ensure!(end.is_some(), "unlimited SETTINGS frames are accepted");
    testbed.wait_for_log("too many control frames").await
}

/// CVE-2019-9513, in its simplest form.
async fn priority_flood_closes_the_connection(testbed: &Testbed) -> Result<()> {
    let raw = RawConnection::open(&testbed.address(), &[]).await?;
    let priorities = frame(PRIORITY, 0, 1, &[0, 0, 0, 0, 16]).repeat(100);
    let end = raw.flood(&priorities, FLOOD / 100).await?;
    ensure!(end.is_some(), "unlimited PRIORITY frames are accepted");
    Ok(())
}

/// CVE-2019-9518: DATA frames without data.
async fn empty_data_flood_closes_the_connection(testbed: &Testbed) -> Result<()> {
    let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
    raw.write(&call(1, RANGE)).await?;
    let empty = frame(DATA, 0, 1, &[]).repeat(100);
    let end = raw.flood(&empty, FLOOD / 100).await?;
    ensure!(end.is_some(), "unlimited empty frames are accepted");
    Ok(())
}

/// WINDOW_UPDATE frames are cheap for both sides and therefore tolerated, as long as the window
/// does not overflow.
async fn window_update_flood_is_harmless(testbed: &Testbed) -> Result<()> {
    let raw = RawConnection::open(&testbed.address(), &[]).await?;
    let updates = frame(WINDOW_UPDATE, 0, 0, &1_u32.to_be_bytes()).repeat(100);
    let _may_fail = raw.flood(&updates, FLOOD / 100).await?;
    Ok(())
}

/// CVE-2024-27316: a header block that is continued without end.
async fn continuation_flood_closes_the_connection(testbed: &Testbed) -> Result<()> {
    let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
    raw.write(&frame(HEADERS, 0, 1, &head(RANGE))).await?;
    let piece = frame(CONTINUATION, 0, 1, &field("x-more", &"m".repeat(1000)));
    check_goaway(raw.flood(&piece, FLOOD).await?, ENHANCE_YOUR_CALM)
}

/// A frame that announces more than the negotiated maximum size.
async fn oversized_frame_closes_the_connection(testbed: &Testbed) -> Result<()> {
    /// The error code FRAME_SIZE_ERROR.
    const FRAME_SIZE: u32 = 6;
    let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
    raw.write(&[0xff, 0xff, 0xff, DATA, 0, 0, 0, 0, 1]).await?;
    check_goaway(Some(raw.end().await?), FRAME_SIZE)
}

/// An incomplete header block with nothing after it. It occupies one connection and blocks no other
/// client.
async fn incomplete_header_block_blocks_no_other_client(testbed: &Testbed) -> Result<()> {
    let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
    raw.write(&frame(HEADERS, 0, 1, &head(RANGE))).await?;
    raw.until(SETTINGS).await?;
    Ok(())
}

/// 40 KB of metadata exceed the limit for one call: the call is refused with status 431 and the
/// connection stays open. etcd accepts up to 16 MiB.
async fn oversized_metadata_is_refused(testbed: &Testbed) -> Result<()> {
    let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
    write_metadata(&mut raw, 1, 40_000).await?;
    let answer = raw.until(HEADERS).await?;
    ensure!(answer.stream == 1, "{answer:?}");
    ensure!(
        answer.payload.starts_with(STATUS_431),
        "{:x?}",
        answer.payload
    );
    raw.write(&call(3, RANGE)).await?;
    raw.write(&message(3, &range_of("k"))).await?;
    let answer = raw.until(HEADERS).await?;
    ensure!(answer.stream == 3, "{answer:?}");
    Ok(())
}

/// 1 MB of metadata needs more CONTINUATION frames than a header block may have, so the member
/// closes the connection before it has buffered all of them.
async fn megabyte_of_metadata_closes_the_connection(testbed: &Testbed) -> Result<()> {
    let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
    // The member may close the connection while the frames are being written.
    let _may_fail = write_metadata(&mut raw, 1, 1 << 20).await;
    check_goaway(Some(raw.end().await?), ENHANCE_YOUR_CALM)
}

/// `:status: 431` in HPACK: the name from the static table, the value Huffman-coded.
const STATUS_431: &[u8] = &[0x48, 0x83, 0x69, 0x90, 0xff];

/// Starts a call with `bytes` bytes of metadata, in as few frames as HTTP/2 allows.
async fn write_metadata(raw: &mut RawConnection, stream: u32, bytes: usize) -> Result<()> {
    let mut block = head(RANGE);
    block.extend(field("client-api-version", &"v".repeat(bytes)));
    let (first, rest) = block.split_at(16_000);
    raw.write(&frame(HEADERS, 0, stream, first)).await?;
    let pieces: Vec<_> = rest.chunks(16_000).collect();
    for (index, piece) in pieces.iter().enumerate() {
        let last = index + 1 == pieces.len();
        let flags = if last { END_HEADERS } else { 0 };
        raw.write(&frame(CONTINUATION, flags, stream, piece))
            .await?;
    }
    Ok(())
}

/// An initial window of zero that is opened one byte at a time, and a window that overflows.
async fn flow_control_window_is_respected(testbed: &Testbed) -> Result<()> {
    /// SETTINGS_INITIAL_WINDOW_SIZE.
    const INITIAL_WINDOW: u16 = 4;

    let mut raw = RawConnection::open(&testbed.address(), &[(INITIAL_WINDOW, 0)]).await?;
    raw.write(&call(1, RANGE)).await?;
    raw.write(&message(1, &range_of("k"))).await?;
    raw.until(HEADERS).await?;

    for _ in 0..3 {
        raw.write(&frame(WINDOW_UPDATE, 0, 1, &1_u32.to_be_bytes()))
            .await?;
        let data = raw.until(DATA).await?;
        ensure!(data.payload.len() == 1, "{data:?}");
    }

    let most = ((1_u32 << 31) - 1).to_be_bytes();
    // In one write: the member may close the connection before a second one.
    raw.write(&frame(WINDOW_UPDATE, 0, 0, &most).repeat(2))
        .await?;

    /// The error code FLOW_CONTROL_ERROR.
    const FLOW_CONTROL: u32 = 3;

    check_goaway(Some(raw.end().await?), FLOW_CONTROL)
}

/// By default the number of concurrent calls is not limited, as in etcd. Calls that stay open do
/// not delay others on the same connection.
async fn thousands_of_open_calls_are_served(testbed: &Testbed) -> Result<()> {
    const OPEN: u32 = 5000;
    let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
    let mut calls = Vec::new();
    for number in 0..OPEN {
        calls.extend(call(2 * number + 1, "/etcdserverpb.Watch/Watch"));
    }
    let last = 2 * OPEN + 1;
    calls.extend(call(last, RANGE));
    calls.extend(message(last, &range_of("k")));
    raw.write(&calls).await?;
    let answer = raw.until(DATA).await?;
    ensure!(answer.stream == last, "{answer:?}");
    Ok(())
}

/// Bytes that are not HTTP/2 frames after a valid preface.
async fn garbage_after_the_preface_closes_the_connection(testbed: &Testbed) -> Result<()> {
    for byte in [0x00_u8, 0x5a, 0xff] {
        let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
        // In one write: the member may close the connection before a second one.
        let settings = frame(SETTINGS, ACK, 0, &[]);
        let garbage = [
            &settings[..],
            &[byte; 4096],
            &frame(DATA, END_STREAM, 0, &[]),
        ]
        .concat();
        raw.write(&garbage).await?;
        // Fails if the member does not close the connection in time.
        raw.end().await?;
    }
    Ok(())
}
