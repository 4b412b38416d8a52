//! Distributed tracing with W3C Trace Context.
//!
//! A request with a valid `traceparent` header continues that trace. Any other request starts a new
//! trace, as the standard requires for an invalid header (for example, zero ids or version `ff`).
//! Each process adds its own span, which is the parent of the spans of outgoing calls. The client
//! gets the trace id in `x-trace-id`. For example:
//!
//! ```text
//! traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01
//!              │  trace id                         parent span id   flags
//!              version
//! ```
//!
//! Without `traceparent`, the headers of Zipkin (B3) and SkyWalking (`sw8`) are read.

use std::fmt;

use catena_telemetry::trace::{Span, SpanContext, SpanKind, Tracer};
use http::{HeaderMap, HeaderName, HeaderValue};

use super::headers::contains;

/// The header that identifies trace and parent span.
pub const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// The header for vendor-specific data, which is passed on.
pub const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// The response header with the trace id.
pub const TRACE_ID: HeaderName = HeaderName::from_static("x-trace-id");

const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";

/// A span of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    trace: u128,
    span: u64,
    parent: Option<u64>,
    flags: u8,
    state: Option<HeaderValue>,
}

/// The id of a trace, displayed as 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceId(u128);

impl TraceId {
    /// The value of [`TRACE_ID`].
    pub(crate) fn header_value(self) -> HeaderValue {
        let mut digits = [0; 32];
        write_hex(&self.0.to_be_bytes(), &mut digits);
        let mut value = HeaderValue::from_bytes(&digits).expect("digits are valid in a header");
        // The value never repeats. This keeps it out of HPACK's table, where it would displace other values.
        value.set_sensitive(true);
        value
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The id of a span, displayed as 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpanId(u64);

impl fmt::Display for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Trace {
    /// The span of a request with these headers.
    pub fn begin(headers: &HeaderMap) -> Self {
        Self::of(&Tracer::default().accept(parent(headers), SpanKind::Server))
    }

    /// The ids of a span.
    pub(crate) fn of(span: &Span) -> Self {
        let context = span.context();
        Self {
            trace: context.trace,
            span: context.span,
            parent: span.parent(),
            flags: context.flags,
            state: context.state.as_deref().and_then(|it| it.try_into().ok()),
        }
    }

    /// The trace id.
    pub fn id(&self) -> TraceId {
        TraceId(self.trace)
    }

    /// The span id.
    pub fn span_id(&self) -> SpanId {
        SpanId(self.span)
    }

    /// The id of the parent span, if there is one.
    pub fn parent_id(&self) -> Option<SpanId> {
        self.parent.map(SpanId)
    }

    /// Adds this span to the headers of an outgoing call, as the parent of the call's span. Replaces the
    /// trace headers that a forwarded request has already.
    pub fn inject(&self, headers: &mut HeaderMap) {
        let mut text = *b"00-00000000000000000000000000000000-0000000000000000-00";
        write_hex(&self.trace.to_be_bytes(), &mut text[3..35]);
        write_hex(&self.span.to_be_bytes(), &mut text[36..52]);
        write_hex(&[self.flags], &mut text[53..]);
        let value =
            HeaderValue::from_bytes(&text).expect("digits and dashes are valid in a header");
        headers.insert(TRACEPARENT, value);
        if let Some(state) = &self.state {
            headers.insert(TRACESTATE, state.clone());
        } else if contains(headers, &TRACESTATE) {
            headers.remove(TRACESTATE);
        }
    }
}

/// Writes two digits for each byte. Every request needs this, and the formatting of the standard
/// library is slower.
fn write_hex(bytes: &[u8], digits: &mut [u8]) {
    let (pairs, _odd_digit) = digits.as_chunks_mut::<2>();
    for (pair, byte) in pairs.iter_mut().zip(bytes) {
        pair[0] = HEX_DIGITS[usize::from(byte >> 4)];
        pair[1] = HEX_DIGITS[usize::from(byte & 15)];
    }
}

/// The span of the caller.
pub(crate) fn parent(headers: &HeaderMap) -> Option<SpanContext> {
    const B3: HeaderName = HeaderName::from_static("b3");
    const B3_TRACE: HeaderName = HeaderName::from_static("x-b3-traceid");
    const SW8: HeaderName = HeaderName::from_static("sw8");

    let header = |name: HeaderName| {
        if !contains(headers, &name) {
            return None;
        }
        let mut values = headers.get_all(name).iter();
        let text = values.next()?.to_str().ok()?;
        values.next().is_none().then_some(text)
    };

    let w3c = header(TRACEPARENT).and_then(SpanContext::from_traceparent);
    let states = || {
        headers
            .get_all(TRACESTATE)
            .iter()
            .map(HeaderValue::as_bytes)
    };
    let w3c = w3c.map(|parent| parent.with_state(states()));

    let b3 = || {
        if let Some(text) = header(B3) {
            return SpanContext::from_b3(text);
        }
        let trace = header(B3_TRACE)?;
        let span = header(HeaderName::from_static("x-b3-spanid"))?;
        SpanContext::from_b3_parts(trace, span, header(HeaderName::from_static("x-b3-sampled")))
    };
    SpanContext::with_sw8(w3c.or_else(b3), header(SW8))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "0af7651916cd43dd8448eb211c80319c";

    fn of(traceparent: &str) -> Trace {
        let mut headers = HeaderMap::new();
        headers.insert(TRACEPARENT, traceparent.parse().unwrap());
        headers.insert(TRACESTATE, "vendor=1".parse().unwrap());
        Trace::begin(&headers)
    }

    #[test]
    fn a_valid_traceparent_is_continued() {
        let trace = of(&format!("00-{ID}-b7ad6b7169203331-00"));
        assert_eq!(trace.id().to_string(), ID);
        assert_eq!(trace.parent_id().unwrap().to_string(), "b7ad6b7169203331");
        let mut out = HeaderMap::new();
        trace.inject(&mut out);
        assert_eq!(out[TRACEPARENT], format!("00-{ID}-{}-00", trace.span_id()));
        assert_eq!(out[TRACESTATE], "vendor=1");
        let later = of(&format!("01-{ID}-b7ad6b7169203331-01-more"));
        assert_eq!(later.id(), trace.id());
        of(&format!("00-{ID}-b7ad6b7169203331-ff")).inject(&mut out);
        assert!(out[TRACEPARENT].as_bytes().ends_with(b"-03"));
    }

    #[test]
    fn several_tracestate_headers_form_one_list() {
        let sent = |states: &[&str]| {
            let mut headers = HeaderMap::new();
            let parent = format!("00-{ID}-b7ad6b7169203331-00");
            headers.insert(TRACEPARENT, parent.parse().unwrap());
            for state in states {
                headers.append(TRACESTATE, state.parse().unwrap());
            }
            let mut out = HeaderMap::new();
            Trace::begin(&headers).inject(&mut out);
            out.get(TRACESTATE)
                .map(|state| state.to_str().unwrap().to_owned())
        };

        assert_eq!(sent(&["a=1,b=2", "", "c=3"]).unwrap(), "a=1,b=2,c=3");
        assert_eq!(
            [sent(&[]), sent(&[""]), sent(&["a=1", "b"])],
            [None, None, None]
        );
    }

    #[test]
    fn an_invalid_traceparent_starts_a_new_trace() {
        for text in [
            format!("ff-{ID}-b7ad6b7169203331-01"),
            format!("00-{ID}-b7ad6b7169203331-01-more"),
            format!("00-{ID}-0000000000000000-01"),
            format!("00-{}-b7ad6b7169203331-01", "0".repeat(32)),
            format!("00-{}-b7ad6b7169203331-01", ID.to_uppercase()),
            format!("00-{ID}-b7ad6b716920333-01"),
            format!("00-{ID}"),
            String::new(),
        ] {
            let trace = of(&text);
            let id = trace.id().to_string();
            assert!(id != ID && trace.parent_id().is_none(), "{text}");
            assert_eq!(id.len(), 32);
            // The state belongs to the other trace.
            let mut forwarded = HeaderMap::new();
            forwarded.insert(TRACESTATE, "vendor=1".parse().unwrap());
            trace.inject(&mut forwarded);
            assert!(!forwarded.contains_key(TRACESTATE), "{text}");
        }
    }
}
