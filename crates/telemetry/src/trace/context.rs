//! [`SpanContext`]: the ids that travel with calls and messages.

use std::sync::Arc;

use super::Sw8;

/// The flag of a sampled trace.
const SAMPLED: u8 = 1;

/// This flag, and the one for a random trace id. Other flags must not be passed on.
const KNOWN_FLAGS: u8 = SAMPLED | 2;

/// Identifies a span in other processes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpanContext {
    /// The id of the trace; 0 for work that belongs to no trace.
    pub trace: u128,
    /// The id of the span.
    pub span: u64,
    /// The flags of W3C Trace Context.
    pub flags: u8,
    /// The header `tracestate`, which is passed on.
    pub state: Option<Arc<str>>,
    /// SkyWalking's header, if the caller has sent it.
    pub sw8: Option<Arc<Sw8>>,
}

impl SpanContext {
    /// Whether the trace is sampled.
    pub fn is_sampled(&self) -> bool {
        self.flags & SAMPLED != 0
    }

    pub(super) fn new(trace: u128, span: u64, is_sampled: bool) -> Self {
        Self {
            trace,
            span,
            flags: u8::from(is_sampled),
            ..Self::default()
        }
    }

    /// Parses the header `traceparent` of W3C Trace Context.
    pub fn from_traceparent(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let version = hex(parts.next()?, 2)?;
        let context = Self {
            trace: hex(parts.next()?, 32)?,
            span: hex(parts.next()?, 16)?.try_into().ok()?,
            flags: hex(parts.next()?, 2)? as u8 & KNOWN_FLAGS,
            ..Self::default()
        };
        // Later versions may append parts; version 0 must not have any.
        let is_complete = version != 0 || parts.next().is_none();
        context.valid().filter(|_| is_complete && version != 0xff)
    }

    /// Parses Zipkin's header `b3`.
    pub fn from_b3(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        Self::from_b3_parts(parts.next()?, parts.next()?, parts.next())
    }

    /// Parses the headers `X-B3-TraceId`, `X-B3-SpanId` and `X-B3-Sampled`. A trace without a
    /// decision is sampled.
    pub fn from_b3_parts(trace: &str, span: &str, sampled: Option<&str>) -> Option<Self> {
        let trace = hex(trace, 32).or_else(|| hex(trace, 16))?;
        let is_sampled = !matches!(sampled, Some("0" | "false"));
        Self::new(trace, hex(span, 16)?.try_into().ok()?, is_sampled).valid()
    }

    /// Combines the context from other headers, if there is one, with SkyWalking's header `sw8`.
    pub fn with_sw8(context: Option<Self>, header: Option<&str>) -> Option<Self> {
        let Some(sw8) = header.and_then(Sw8::parse) else {
            return context;
        };
        let own = sw8.context();
        let context = context.unwrap_or_else(|| own.clone());
        // A proxy that does not know the header passes on that of an earlier caller.
        let sw8 = (context.trace == own.trace).then(|| Arc::new(sw8));
        Self { sw8, ..context }.valid()
    }

    /// The value of the header `traceparent`.
    pub fn traceparent(&self) -> String {
        format!(
            "00-{:032x}-{:016x}-{:02x}",
            self.trace, self.span, self.flags
        )
    }

    /// The names and values of the headers that carry this context.
    pub fn headers(&self) -> Vec<(&'static str, String)> {
        let headers = [
            ("traceparent", (self.trace != 0).then(|| self.traceparent())),
            ("tracestate", self.state.as_deref().map(str::to_owned)),
            ("sw8", self.sw8.as_deref().map(Sw8::header)),
        ];
        let present = |(name, text): (_, Option<String>)| Some((name, text?));
        headers.into_iter().filter_map(present).collect()
    }

    /// Zipkin's headers for a sampled span. Some libraries read only the single header, and others
    /// only the three.
    pub(super) fn b3_headers(&self) -> [(&'static str, String); 4] {
        let (trace, span) = (
            format!("{:032x}", self.trace),
            format!("{:016x}", self.span),
        );
        [
            ("b3", format!("{trace}-{span}-1")),
            ("x-b3-traceid", trace),
            ("x-b3-spanid", span),
            ("x-b3-sampled", "1".to_owned()),
        ]
    }

    fn valid(self) -> Option<Self> {
        (self.trace != 0 && self.span != 0).then_some(self)
    }
}

/// Parses exactly `digits` lower-case hexadecimal digits.
pub(super) fn hex(text: &str, digits: usize) -> Option<u128> {
    let is_digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    if text.len() != digits || !text.bytes().all(is_digit) {
        return None;
    }
    u128::from_str_radix(text, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn b3_has_long_or_short_trace_ids_and_an_optional_decision() {
        let (trace, span) = ("80f198ee56343ba864fe8b2a57d3eff7", "e457b5a2e4d86bd1");
        let read = |text: String| SpanContext::from_b3(&text).map(|it| it.traceparent());
        let expected = |trace: &str, flags| Some(format!("00-{trace:0>32}-{span}-{flags}"));
        assert_eq!(read(format!("{trace}-{span}")), expected(trace, "01"));
        assert_eq!(read(format!("{trace}-{span}-0")), expected(trace, "00"));
        assert_eq!(
            read(format!("{span}-{span}-d-{span}")),
            expected(span, "01")
        );
        for invalid in ["0", "", "-", "0000000000000000-e457b5a2e4d86bd1"] {
            assert_eq!(read(invalid.to_owned()), None, "{invalid}");
        }
    }
}
