//! The formats of the access log.

use std::{
    cell::RefCell,
    io::{self, Write},
    net::SocketAddr,
};

use catena_telemetry::log::timestamp;
use catena_util::since_1970;
use chrono::DateTime;
use serde::Serialize;

use super::Outcome;
use crate::{RequestContext, gateway_request::GatewayRequest};

/// The format of an access log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AccessFormat {
    /// One object for each request.
    #[default]
    Json,
    /// The format `combined` of nginx and Apache.
    Combined,
}

/// A request that has ended.
pub(super) struct AccessLine<'a> {
    pub(super) context: &'a RequestContext,
    pub(super) request: &'a GatewayRequest,
    pub(super) outcome: &'a Outcome,
    pub(super) peer: Option<SocketAddr>,
}

impl AccessLine<'_> {
    pub(super) fn write(&self, format: AccessFormat, out: &mut Vec<u8>) -> io::Result<()> {
        match format {
            AccessFormat::Json => self.write_json(out),
            AccessFormat::Combined => self.write_combined(out),
        }
    }

    /// The fields have the same names as in the log of the process.
    fn write_json(&self, out: &mut Vec<u8>) -> io::Result<()> {
        let Self {
            context,
            request,
            outcome,
            peer,
        } = self;

        write!(out, r#"{{"ts":"{}""#, timestamp(since_1970()))?;
        field(out, "peer", *peer)?;
        field(out, "user", request.user())?;
        field(out, "host", request.host())?;
        field(out, "method", Some(context.method().as_str()))?;
        field(out, "path", Some(request.target()))?;
        field(out, "route", Some(context.route_name()))?;
        field(out, "status", Some(outcome.status))?;
        field(out, "grpc-status", outcome.grpc.map(|code| code as i32))?;
        field(out, "reason", context.error().map(|error| error.reason))?;

        field(out, "bytes", Some(outcome.bytes))?;
        field(
            out,
            "duration-ms",
            Some(outcome.duration.as_micros() as f64 / 1000.0),
        )?;
        field(out, "instance", request.instance())?;
        field(out, "referer", request.referer())?;
        field(out, "user-agent", request.user_agent())?;
        writeln!(out, r#","trace-id":"{}"}}"#, context.trace().id())
    }

    fn write_combined(&self, out: &mut Vec<u8>) -> io::Result<()> {
        let Self {
            context,
            request,
            outcome,
            peer,
        } = self;
        match peer {
            Some(peer) => write!(out, "{} - ", peer.ip().to_canonical())?,
            None => out.extend(b"- - "),
        }

        // This field has no quotes, so a space would end it.
        escape(out, request.user(), b'!')?;
        write_time(out);
        write!(out, "\"{} ", context.method())?;
        escape(out, Some(&request.target()), b'!')?;
        write!(
            out,
            " {:?}\" {} {} \"",
            request.version, outcome.status, outcome.bytes
        )?;

        escape(out, request.referer().as_deref(), b' ')?;
        out.extend(b"\" \"");
        escape(out, request.user_agent().as_deref(), b' ')?;
        out.write_all(b"\"\n")
    }
}

fn field(out: &mut Vec<u8>, name: &str, value: Option<impl Serialize>) -> io::Result<()> {
    if let Some(value) = value {
        for part in [",\"", name, "\":"] {
            out.extend(part.as_bytes());
        }
        serde_json::to_writer(out, &value)?;
    }
    Ok(())
}

/// Writes a text as nginx does: quotes, backslashes, and bytes outside `lowest..='~'` become `\xNN`.
fn escape(out: &mut Vec<u8>, text: Option<&str>, lowest: u8) -> io::Result<()> {
    for byte in text.unwrap_or("-").bytes() {
        match (lowest..=b'~').contains(&byte) && byte != b'"' && byte != b'\\' {
            true => out.push(byte),
            false => write!(out, "\\x{byte:02X}")?,
        }
    }
    Ok(())
}

/// Each thread formats the time once a second.
fn write_time(out: &mut Vec<u8>) {
    thread_local! {
        static LAST: RefCell<(u64, String)> = RefCell::default();
    }
    let now = since_1970().as_secs();
    LAST.with_borrow_mut(|(second, text)| {
        if *second != now {
            let time = DateTime::from_timestamp(now.cast_signed(), 0).unwrap_or_default();
            (*second, *text) = (now, time.format(" [%d/%b/%Y:%T +0000] ").to_string());
        }
        out.extend(text.as_bytes());
    });
}
