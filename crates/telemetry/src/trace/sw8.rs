//! [`Sw8`]: the trace header of SkyWalking's agents.
//!
//! It has eight parts, separated by dashes; the texts are in base64:
//! `SAMPLED-TRACE-SEGMENT-SPAN-SERVICE-INSTANCE-ENDPOINT-ADDRESS`.

use base64::{Engine, prelude::BASE64_STANDARD};

use super::{SpanContext, context::hex};

/// The longest header that SkyWalking's protocol allows.
const BYTES_MAX: usize = 2048;

/// Describes the caller to SkyWalking, which draws its topology from these names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sw8 {
    /// Whether the trace is sampled.
    pub is_sampled: bool,
    /// The id of the trace, which can be any text.
    pub trace: String,
    /// The id of the caller's segment.
    pub segment: String,
    /// The number of the caller's span in its segment.
    pub span: u32,
    /// The calling service.
    pub service: String,
    /// The calling instance.
    pub instance: String,
    /// The operation that makes the call.
    pub endpoint: String,
    /// The caller's name for the called service.
    pub address: String,
}

impl Sw8 {
    /// Parses the header.
    pub fn parse(header: &str) -> Option<Self> {
        let text = |part: &str| String::from_utf8(BASE64_STANDARD.decode(part).ok()?).ok();
        let mut parts = header.split('-').filter(|_| header.len() <= BYTES_MAX);
        Some(Self {
            is_sampled: parts.next()? == "1",
            trace: text(parts.next()?)?,
            segment: text(parts.next()?)?,
            span: parts.next()?.parse().ok()?,
            service: text(parts.next()?)?,
            instance: text(parts.next()?)?,
            endpoint: text(parts.next()?)?,
            address: text(parts.next()?)?,
        })
    }

    /// The value of the header.
    pub fn header(&self) -> String {
        let encode = |text: &str| BASE64_STANDARD.encode(text);
        let parts = [
            u8::from(self.is_sampled).to_string(),
            encode(&self.trace),
            encode(&self.segment),
            self.span.to_string(),
            encode(&self.service),
            encode(&self.instance),
            encode(&self.endpoint),
            encode(&self.address),
        ];
        parts.join("-")
    }

    /// The same span with the ids of W3C Trace Context.
    pub(super) fn context(&self) -> SpanContext {
        let span = Self::span_id(&self.segment, self.span);
        SpanContext::new(Self::trace_id(&self.trace), span, self.is_sampled)
    }

    /// The id of a trace in W3C Trace Context. An id in another format is hashed.
    pub fn trace_id(trace: &str) -> u128 {
        hex(trace, 32).unwrap_or_else(|| fnv(trace))
    }

    /// The id of a span in W3C Trace Context. A span of Catena is a segment that has the span's id.
    pub fn span_id(segment: &str, span: u32) -> u64 {
        let own = hex(segment, 16).filter(|_| span == 0);
        own.unwrap_or_else(|| fnv(&format!("{segment}-{span}"))) as u64
    }
}

/// FNV-1a with 128 bits. All processes must compute the same value.
fn fnv(text: &str) -> u128 {
    const OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = (1 << 88) + 0x13b;
    let add = |hash: u128, byte: u8| (hash ^ u128::from(byte)).wrapping_mul(PRIME);
    text.bytes().fold(OFFSET, add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_of_any_format_always_gives_the_same_trace() {
        let header = "1-YS4xLjI=-c2Vn-3-c2hvcA==-aG9zdA==-L2J1eQ==-Z2F0ZXdheTo4MA==";
        let sw8 = Sw8::parse(header).unwrap();
        assert_eq!((&*sw8.trace, sw8.span, &*sw8.service), ("a.1.2", 3, "shop"));
        assert_eq!(sw8.header(), header);
        let context = SpanContext::with_sw8(None, Some(header)).unwrap();
        assert!(context.is_sampled() && context.sw8.is_some());
        // The next service gets both headers.
        let next = SpanContext::from_traceparent(&context.traceparent());
        assert_eq!(SpanContext::with_sw8(next, Some(header)), Some(context));
        let other = Some(SpanContext::new(1, 2, true));
        assert_eq!(SpanContext::with_sw8(other.clone(), Some(header)), other);
        assert_eq!(SpanContext::with_sw8(None, Some("1-YS4xLjI=-c2Vn")), None);
    }
}
